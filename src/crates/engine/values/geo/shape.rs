//! Circles and boxes around a place, and the cells that cover them.

use super::cell::{Cell, STEPS_MAX};
use super::sphere::{degrees_along, degrees_of, distance_m};
use super::{LATITUDE_MAX, Place};

/// Half the width of the Mercator map at the equator, in metres.
const MAP_M: f64 = 20_037_726.37;

/// A part of the map that can be searched.
pub(crate) trait Region {
    /// The cells that cover it, in search order.
    fn cells(&self) -> Vec<Cell>;
    /// The distance of a place from its centre in metres, if the place lies within.
    fn distance_within(&self, place: Place) -> Option<f64>;
}

/// The shape of a search, in metres.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Shape {
    /// A circle.
    Circle {
        /// The radius.
        radius_m: f64,
    },
    /// A box whose sides run north and east.
    Box {
        /// From west to east.
        width_m: f64,
        /// From south to north.
        height_m: f64,
        /// The distance from the centre to a corner.
        corner_m: f64,
    },
}

/// A shape on the map.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Area {
    /// The centre.
    pub centre: Place,
    /// The shape and its size.
    pub shape: Shape,
}

/// A bounding box, in degrees.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) west: f64,
    pub(super) east: f64,
    pub(super) south: f64,
    pub(super) north: f64,
}

impl Area {
    /// The distance of a place from the centre in metres, if it is inside the area.
    pub fn distance_within(&self, place: Place) -> Option<f64> {
        match self.shape {
            Shape::Circle { radius_m } => {
                let distance = distance_m(self.centre, place);
                (distance <= radius_m).then_some(distance)
            }
            Shape::Box {
                width_m, height_m, ..
            } => {
                let south_or_north = Place {
                    longitude: place.longitude,
                    ..self.centre
                };
                let west_or_east = Place {
                    latitude: place.latitude,
                    ..self.centre
                };
                let is_within = distance_m(place, south_or_north) <= height_m / 2.0
                    && distance_m(place, west_or_east) <= width_m / 2.0;
                is_within.then(|| distance_m(self.centre, place))
            }
        }
    }

    /// The covering cells in search order: the centre cell, then the neighbours that are needed.
    pub fn cells(&self) -> Vec<Cell> {
        let reach_m = match self.shape {
            Shape::Circle { radius_m } => radius_m,
            Shape::Box { corner_m, .. } => corner_m,
        };
        covering(self.centre, self.bounds(), reach_m)
    }

    fn bounds(&self) -> Bounds {
        let (half_width_m, half_height_m) = match self.shape {
            Shape::Circle { radius_m } => (radius_m, radius_m),
            Shape::Box {
                width_m, height_m, ..
            } => (width_m / 2.0, height_m / 2.0),
        };
        let Place {
            longitude,
            latitude,
        } = self.centre;
        let rows = degrees_of(half_height_m);
        // A degree of longitude is shortest on the side nearer to the pole.
        let columns = if latitude < 0.0 {
            degrees_along(half_width_m, latitude - rows)
        } else {
            degrees_along(half_width_m, latitude + rows)
        };
        Bounds {
            west: longitude - columns,
            east: longitude + columns,
            south: latitude - rows,
            north: latitude + rows,
        }
    }
}

impl Region for Area {
    fn cells(&self) -> Vec<Cell> {
        Self::cells(self)
    }

    fn distance_within(&self, place: Place) -> Option<f64> {
        Self::distance_within(self, place)
    }
}

/// The cells that cover `bounds`, whose farthest point is `reach_m` from `centre`.
pub(super) fn covering(centre: Place, bounds: Bounds, reach_m: f64) -> Vec<Cell> {
    let mut steps = steps_for(centre, reach_m);
    let mut middle = Cell::of(centre, steps, LATITUDE_MAX);
    if steps > 1 && !reaches(middle, bounds) {
        steps -= 1;
        middle = Cell::of(centre, steps, LATITUDE_MAX);
    }
    let mut cells = vec![middle];
    for (east, north) in [
        (0, 1),
        (0, -1),
        (1, 0),
        (-1, 0),
        (1, 1),
        (-1, 1),
        (1, -1),
        (-1, -1),
    ] {
        // On the coarsest grid all cells are neighbours in more than one direction.
        if steps >= 2 && is_needless(middle, bounds, east, north) {
            continue;
        }
        let cell = middle.beside(east, north);
        // Two directions may wrap around to the same cell. Such duplicates are consecutive. As in
        // Redis, compare only with the previous cell, and never with the centre cell.
        if cells.len() == 1 || cells.last() != Some(&cell) {
            cells.push(cell);
        }
    }
    cells
}

/// Estimates the highest precision at which nine cells cover a shape.
fn steps_for(centre: Place, mut reach_m: f64) -> u32 {
    if reach_m == 0.0 {
        return STEPS_MAX;
    }
    let mut steps = 1_i32;
    while reach_m < MAP_M {
        reach_m *= 2.0;
        steps += 1;
    }
    // Two steps coarser covers most shapes. Go coarser still near the poles, where cells narrow.
    steps -= 2;
    let latitude = centre.latitude.abs();
    steps -= i32::from(latitude > 66.0) + i32::from(latitude > 80.0);
    u32::try_from(steps.max(1)).map_or(STEPS_MAX, |steps| steps.min(STEPS_MAX))
}

/// Whether the neighbours of `middle` reach the bounding box on all four sides.
fn reaches(middle: Cell, bounds: Bounds) -> bool {
    let north = middle.beside(0, 1).latitudes().1;
    let south = middle.beside(0, -1).latitudes().0;
    let east = middle.beside(1, 0).longitudes().1;
    let west = middle.beside(-1, 0).longitudes().0;
    let falls_short =
        north < bounds.north || south > bounds.south || east < bounds.east || west > bounds.west;
    !falls_short
}

/// Whether a neighbour can be skipped, because `middle` extends past the shape on its side.
fn is_needless(middle: Cell, bounds: Bounds, east: i8, north: i8) -> bool {
    let (west_edge, east_edge) = middle.longitudes();
    let (south_edge, north_edge) = middle.latitudes();
    (north < 0 && south_edge < bounds.south)
        || (north > 0 && north_edge > bounds.north)
        || (east < 0 && west_edge < bounds.west)
        || (east > 0 && east_edge > bounds.east)
}
