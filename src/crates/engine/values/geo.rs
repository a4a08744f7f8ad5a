//! Encodes coordinates as sorted set scores, and searches them by shape.
//!
//! Used by the geo commands. A score identifies a cell of a 2^26 by 2^26 grid by its interleaved
//! latitude and longitude bits, so nearby places usually have close scores. The formulas and their
//! order of operations match Redis, so distances and results on the edge of a shape are
//! bit-identical.
//!
//! Files: `cell` has the grid and neighbouring cells, `sphere` distances, `shape` circles, boxes
//! and their covering cells, and `polygon` polygons.

mod cell;
mod polygon;
mod shape;
mod sphere;

pub use cell::{Cell, STEPS_MAX};
pub(crate) use polygon::Polygon;
pub(crate) use shape::Region;
pub use shape::{Area, Shape};
pub use sphere::distance_m;

/// The maximum absolute latitude, which is that of the Web Mercator projection.
pub const LATITUDE_MAX: f64 = 85.051_128_78;
/// The maximum absolute longitude.
pub const LONGITUDE_MAX: f64 = 180.0;

/// A place, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Place {
    /// East of Greenwich.
    pub longitude: f64,
    /// North of the equator.
    pub latitude: f64,
}

impl Place {
    /// Creates a place. `None` if a coordinate is out of range.
    pub fn new(longitude: f64, latitude: f64) -> Option<Self> {
        let is_on_map = longitude.abs() <= LONGITUDE_MAX && latitude.abs() <= LATITUDE_MAX;
        is_on_map.then_some(Self {
            longitude,
            latitude,
        })
    }

    /// The score of the cell that it is in.
    pub fn score(self) -> f64 {
        Cell::of(self, STEPS_MAX, LATITUDE_MAX).first_score()
    }

    /// The centre of the cell that a score encodes. Every score decodes to some cell.
    pub fn of_score(score: f64) -> Self {
        let cell = Cell {
            bits: bits_of(score),
            steps: STEPS_MAX,
        };
        let (west, east) = cell.longitudes();
        let (south, north) = cell.latitudes();
        let middle = |one: f64, two: f64, max: f64| ((one + two) / 2.0).clamp(-max, max);
        Self {
            longitude: middle(west, east, LONGITUDE_MAX),
            latitude: middle(south, north, LATITUDE_MAX),
        }
    }

    /// The standard geohash, whose latitudes span ±90°. The last of its eleven characters is always
    /// 0, because 52 bits fill only ten.
    pub fn geohash(self) -> [u8; 11] {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = Cell::of(self, STEPS_MAX, 90.0).bits;
        std::array::from_fn(|at| {
            let index = 47_usize
                .checked_sub(5 * at)
                .map_or(0, |shift| bits >> shift & 0x1f);
            ALPHABET[usize::try_from(index).expect("five bits")]
        })
    }
}

/// Converts a score to `u64`. A sorted set may hold scores that are not geohashes, so this
/// reproduces the result of Redis's C cast for out-of-range values too.
fn bits_of(score: f64) -> u64 {
    const HALF: f64 = 9_223_372_036_854_775_808.0;
    let truncated = |number: f64| {
        if (-HALF..HALF).contains(&number) {
            number as i64
        } else {
            i64::MIN
        }
    };
    if score < HALF {
        truncated(score).cast_unsigned()
    } else {
        truncated(score - HALF).cast_unsigned() ^ (1 << 63)
    }
}

#[cfg(test)]
mod tests;
