//! Polygons for BYPOLYGON. As in Valkey, edges are straight lines in longitude and latitude, so none
//! crosses the antimeridian. Distances are measured from the centroid of the vertices.

use super::shape::{Bounds, Region, covering};
use super::sphere::{centroid, distance_m};
use super::{Cell, LATITUDE_MAX, Place};

/// Degrees that move a place from the northern edge of the map into the last row of cells.
const INSET: f64 = 1e-9;

/// A closed polygon. It may be concave or intersect itself.
#[derive(Clone, Debug)]
pub(crate) struct Polygon {
    vertices: Vec<Place>,
    centre: Place,
}

impl Polygon {
    pub(crate) fn new(vertices: Vec<Place>) -> Self {
        let centre = centroid(&vertices);
        Self { vertices, centre }
    }

    fn bounds(&self) -> Bounds {
        let longitudes = || self.vertices.iter().map(|vertex| vertex.longitude);
        let latitudes = || self.vertices.iter().map(|vertex| vertex.latitude);
        Bounds {
            west: longitudes().fold(f64::MAX, f64::min),
            east: longitudes().fold(f64::MIN, f64::max),
            south: latitudes().fold(f64::MAX, f64::min),
            north: latitudes().fold(f64::MIN, f64::max),
        }
    }

    /// The even-odd rule: a ray from the place to the east crosses an odd number of edges.
    fn contains(&self, place: Place) -> bool {
        let edges = self.vertices.iter().cycle().skip(1).zip(&self.vertices);
        let crossed = edges.filter(|(from, to)| {
            let spans = (from.latitude > place.latitude) != (to.latitude > place.latitude);
            let (width, height) = (to.longitude - from.longitude, to.latitude - from.latitude);
            spans
                && place.longitude
                    < width * (place.latitude - from.latitude) / height + from.longitude
        });
        crossed.count() % 2 == 1
    }
}

impl Region for Polygon {
    fn cells(&self) -> Vec<Cell> {
        let bounds = self.bounds();
        // The centroid of vertices around a pole may lie off the map.
        let centre = Place {
            latitude: self
                .centre
                .latitude
                .clamp(-LATITUDE_MAX, LATITUDE_MAX - INSET),
            ..self.centre
        };
        let mut reach_m = 0.0_f64;
        for longitude in [bounds.west, bounds.east] {
            for latitude in [bounds.south, bounds.north] {
                reach_m = reach_m.max(distance_m(
                    centre,
                    Place {
                        longitude,
                        latitude,
                    },
                ));
            }
        }
        covering(centre, bounds, reach_m)
    }

    fn distance_within(&self, place: Place) -> Option<f64> {
        self.contains(place).then(|| distance_m(self.centre, place))
    }
}
