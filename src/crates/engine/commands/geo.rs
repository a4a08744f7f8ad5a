//! Geospatial commands on sorted sets whose scores are geohashes.
//!
//! - `add`: GEOADD
//! - `read`: GEODIST, GEOHASH, GEOPOS
//! - `search`, `search_options`: GEOSEARCH, GEORADIUS and their arguments
//! - `found`, `nearest`: search results and their sorting
//! - `units`: distance units

mod add;
mod found;
mod nearest;
mod read;
mod search;
mod search_options;
mod units;

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Command;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::values::geo::Place;

/// The geospatial commands.
pub const COMMANDS: &[Command<Handler>] = &[
    add::GEOADD,
    read::GEODIST,
    read::GEOHASH,
    read::GEOPOS,
    search::GEORADIUS,
    search::GEORADIUS_RO,
    search::GEORADIUSBYMEMBER,
    search::GEORADIUSBYMEMBER_RO,
    search::GEOSEARCH,
    search::GEOSEARCHSTORE,
];

/// Reads a longitude and a latitude.
fn read_place(args: &mut Args<'_>) -> Result<Place, CommandError> {
    let (longitude, latitude) = (args.next_f64()?, args.next_f64()?);
    Place::new(longitude, latitude).ok_or_else(|| {
        let text = |degrees: f64| format!("{degrees:.6}").into_boxed_str();
        CommandError::NotOnMap(text(longitude), text(latitude))
    })
}

fn write_place(reply: &mut Reply, place: Place) {
    reply.array(2);
    reply.double(place.longitude);
    reply.double(place.latitude);
}

/// Writes a distance with four decimal places.
fn write_distance(reply: &mut Reply, distance: f64) {
    reply.bulk_display(format_args!("{distance:.4}"));
}

#[cfg(test)]
mod tests;
