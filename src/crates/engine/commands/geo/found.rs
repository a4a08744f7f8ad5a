//! Search results: the members within a shape, in reply order.

use std::cmp::Ordering;

use holdfast_resp::Reply;

use super::nearest::sort_first;
use super::search_options::{Form, Options};
use super::units::Unit;
use super::{write_distance, write_place};
use crate::args::Args;
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::keyspace::Key;
use crate::values::direction::Direction;
use crate::values::geo::{Cell, Place, Region};
use crate::values::sorted_set::{SortedSet, SortedSetRef};

/// A member within the shape.
struct Point {
    member: Vec<u8>,
    score: f64,
    place: Place,
    distance_m: f64,
}

/// The outcome of a search.
pub(super) struct Found<'a> {
    pub(super) options: Options<'a>,
    points: Vec<Point>,
    unit: Unit,
}

impl<'a> Found<'a> {
    /// Parses the arguments after the key and runs the search.
    pub(super) fn search(
        context: &ReadContext<'_>,
        key: Key<'_>,
        args: &mut Args<'a>,
        form: Form,
    ) -> Result<Self, CommandError> {
        let set = context.get::<SortedSet>(key)?;
        let options = Options::read(args, form, set)?;
        let (points, unit) = match (set, options.area(), &options.polygon) {
            (Some(set), Some((area, unit)), _) => (find(set, &area, &options), unit),
            (Some(set), _, Some(polygon)) => (find(set, polygon, &options), Unit::METRE),
            _ => (Vec::new(), Unit::METRE),
        };
        Ok(Self {
            options,
            points,
            unit,
        })
    }

    /// A member's distance from the centre, in the requested unit.
    fn distance(&self, point: &Point) -> f64 {
        self.unit.of_metres(point.distance_m)
    }

    /// The members to store, scored by geohash or by distance.
    pub(super) fn into_elements(self) -> Vec<(Vec<u8>, f64)> {
        let (unit, stores_distances) = (self.unit, self.options.stores_distances);
        let element = |point: Point| match stores_distances {
            true => (point.member, unit.of_metres(point.distance_m)),
            false => (point.member, point.score),
        };
        self.points.into_iter().map(element).collect()
    }

    /// Replies with the members and their requested details.
    pub(super) fn write(&self, reply: &mut Reply) {
        let options = &self.options;
        let details = [
            options.with_distance,
            options.with_score,
            options.with_place,
        ];
        let details_count = details.into_iter().filter(|&wanted| wanted).count();
        reply.array(self.points.len());
        for point in &self.points {
            if details_count > 0 {
                reply.array(1 + details_count);
            }
            reply.bulk(&point.member);
            if options.with_distance {
                write_distance(reply, self.distance(point));
            }
            if options.with_score {
                reply.integer(point.score as i64);
            }
            if options.with_place {
                write_place(reply, point.place);
            }
        }
    }
}

/// The members in the area, sorted and limited according to the options.
fn find(set: SortedSetRef<'_>, area: &impl Region, options: &Options<'_>) -> Vec<Point> {
    let enough = options.count.filter(|_| options.any).unwrap_or(usize::MAX);
    let mut points = Vec::new();
    for cell in area.cells() {
        if points.len() < enough {
            find_in_cell(set, area, cell, enough, &mut points);
        }
    }
    let wanted = options.count.unwrap_or(usize::MAX);
    match options.order {
        None => {}
        Some(Direction::Forward) => sort_first(&mut points, wanted, &nearer),
        Some(Direction::Backward) => sort_first(&mut points, wanted, &|one, two| nearer(two, one)),
    }
    points.truncate(wanted);
    points
}

fn nearer(one: &Point, two: &Point) -> Ordering {
    one.distance_m.total_cmp(&two.distance_m)
}

fn find_in_cell(
    set: SortedSetRef<'_>,
    area: &impl Region,
    cell: Cell,
    enough: usize,
    points: &mut Vec<Point>,
) {
    for (member, score) in set.between_scores(cell.first_score(), cell.end_score()) {
        let place = Place::of_score(score);
        if let Some(distance_m) = area.distance_within(place) {
            points.push(Point {
                member: member.to_vec(),
                score,
                place,
                distance_m,
            });
            if points.len() >= enough {
                return;
            }
        }
    }
}
