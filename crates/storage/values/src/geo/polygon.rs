//! Searches within a polygon, whose edges are straight lines in the plane of longitude and latitude.
//!
//! Source: Valkey documentation, "GEOSEARCH"; the even-odd rule; behavior observed with Valkey 9.1.

use super::position::{Cell, Position, STEPS_MAX, degrees, radians};
use std::ops::Range;

/// The maximum number of cells per coordinate that cover the bounding box.
const CELLS_MAX: u32 = 4;

/// A polygon.
#[derive(Clone, Debug, PartialEq)]
pub struct Polygon {
    vertices: Vec<Position>,
    center: Position,
}

impl Polygon {
    /// Creates a polygon. Its center is the mean direction of the vertices from the center of the Earth.
    pub fn new(vertices: Vec<Position>) -> Polygon {
        let mut x = 0.0;
        let mut y = 0.0;
        let mut z = 0.0;
        for vertex in &vertices {
            let (longitude, latitude) = (radians(vertex.longitude), radians(vertex.latitude));
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        let (longitude, latitude) = (f64::atan2(y, x), f64::atan2(z, f64::hypot(x, y)));
        let center = Position { longitude: degrees(longitude), latitude: degrees(latitude) };
        Polygon { vertices, center }
    }

    /// Returns the distance from the center to `position` in meters if it is within the polygon. O(vertices).
    pub fn reach(&self, position: Position) -> Option<f64> {
        let edges = self.vertices.iter().zip(self.vertices.iter().cycle().skip(1));
        let crossed = edges.filter(|(from, to)| {
            let share = (position.latitude - from.latitude) / (to.latitude - from.latitude);
            (from.latitude > position.latitude) != (to.latitude > position.latitude)
                && position.longitude < from.longitude + share * (to.longitude - from.longitude)
        });
        (crossed.count() % 2 == 1).then(|| self.center.distance(position))
    }

    /// Returns the score ranges that cover the bounding box.
    pub fn ranges(&self) -> Vec<Range<u64>> {
        let corner = |pick: fn(f64, f64) -> f64| {
            self.vertices.iter().copied().reduce(|one, other| Position {
                longitude: pick(one.longitude, other.longitude),
                latitude: pick(one.latitude, other.latitude),
            })
        };
        let Some((low, high)) = corner(f64::min).zip(corner(f64::max)) else { return Vec::new() };
        let mut grids = (1..=STEPS_MAX).rev().map(|steps| (low.cell(steps), high.cell(steps)));
        let grid = grids.find(|(low, high)| {
            high.longitude - low.longitude < CELLS_MAX && high.latitude - low.latitude < CELLS_MAX
        });
        let cells = grid.into_iter().flat_map(|(low, high)| {
            (low.longitude..=high.longitude).flat_map(move |longitude| {
                (low.latitude..=high.latitude).map(move |latitude| Cell {
                    longitude,
                    latitude,
                    steps: low.steps,
                })
            })
        });
        let mut ranges: Vec<_> = cells.map(Cell::scores).collect();
        ranges.sort_by_key(|range| range.start);
        ranges
    }
}
