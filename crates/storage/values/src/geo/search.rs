//! Geospatial searches: the score ranges to read, and the test for whether a position is within the shape.
//!
//! The cell size is chosen so that the center cell and its 8 neighbors cover the search area. Neighbors outside the
//! area's bounding box are skipped.

use super::position::{
    Borders, Cell, EARTH_RADIUS, Position, STEPS_MAX, degrees, latitude_distance, radians,
};
use std::ops::Range;

/// Half the length of the equator in the Mercator projection, in meters.
const MERCATOR_MAX: f64 = 20_037_726.37;
/// An upper bound on the rounding error of a distance.
const ROUNDING_METERS: f64 = 1.0;

/// The search area, in the unit of the search.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Shape {
    /// A circle around the center.
    Circle {
        /// The radius of the circle.
        radius: f64,
    },
    /// A box around the center, aligned with meridians and parallels.
    Box {
        /// The extent from east to west.
        width: f64,
        /// The extent from north to south.
        height: f64,
    },
}

/// A search.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Search {
    /// The center of the search area.
    pub center: Position,
    /// The shape of the search area.
    pub shape: Shape,
    /// The length of the shape's unit, in meters.
    pub unit: f64,
}

impl Search {
    /// Returns the distance to `position` in meters if it is within the shape.
    pub fn reach(&self, position: Position) -> Option<f64> {
        match self.shape {
            Shape::Circle { radius } => {
                // The distance along a meridian is a lower bound that needs no trigonometry.
                let least = latitude_distance(position.latitude, self.center.latitude);
                if least > radius * self.unit + ROUNDING_METERS {
                    return None;
                }
                let distance = self.center.distance(position);
                (distance <= radius * self.unit).then_some(distance)
            }
            Shape::Box { width, height } => {
                let parallel = Position { latitude: position.latitude, ..self.center };
                let is_beyond = latitude_distance(position.latitude, self.center.latitude)
                    > height * self.unit / 2.0
                    || position.distance(parallel) > width * self.unit / 2.0;
                (!is_beyond).then(|| self.center.distance(position))
            }
        }
    }

    /// Returns the bounding box of the search area.
    fn bounds(&self) -> Borders {
        let (width, height) = match self.shape {
            Shape::Circle { radius } => (radius * self.unit, radius * self.unit),
            Shape::Box { width, height } => (self.unit * (width / 2.0), self.unit * (height / 2.0)),
        };
        let Position { longitude, latitude } = self.center;
        let latitudes = degrees(height / EARTH_RADIUS);
        // Meridians are closest together on the edge that is nearer to the pole.
        let nearest = if latitude < 0.0 { latitude - latitudes } else { latitude + latitudes };
        let longitudes = degrees(width / EARTH_RADIUS / radians(nearest).cos());
        Borders {
            west: longitude - longitudes,
            east: longitude + longitudes,
            south: latitude - latitudes,
            north: latitude + latitudes,
        }
    }

    /// Estimates the number of bits per coordinate of the grid from the size of the shape.
    fn estimated_steps(&self) -> u32 {
        let mut range = self.unit
            * match self.shape {
                Shape::Circle { radius } => radius,
                Shape::Box { width, height } => {
                    let width = width / 2.0;
                    let height = height / 2.0;
                    (width * width + height * height).sqrt()
                }
            };
        if range == 0.0 {
            return STEPS_MAX;
        }
        let mut steps: u32 = 1;
        while range < MERCATOR_MAX {
            range *= 2.0;
            steps += 1;
        }
        // Subtract 2 so that the range is covered in most cases, and more near the poles.
        let latitude = self.center.latitude.abs();
        let less = 2 + u32::from(latitude > 66.0) + u32::from(latitude > 80.0);
        steps.saturating_sub(less).clamp(1, STEPS_MAX)
    }

    /// Returns the center cell, sized so that it and its neighbors cover the bounding box.
    fn square(&self, bounds: &Borders) -> Cell {
        let steps = self.estimated_steps();
        let cell = self.center.cell(steps);
        let is_too_small = cell.moved(0, 1).borders().north < bounds.north
            || cell.moved(0, -1).borders().south > bounds.south
            || cell.moved(1, 0).borders().east < bounds.east
            || cell.moved(-1, 0).borders().west > bounds.west;
        if steps > 1 && is_too_small { self.center.cell(steps - 1) } else { cell }
    }

    /// Returns the score ranges to read, in the order in which results are returned.
    pub fn ranges(&self) -> Vec<Range<u64>> {
        let bounds = self.bounds();
        let cell = self.square(&bounds);
        let borders = cell.borders();
        // With 1 bit per coordinate, a cell has the same neighbor on both sides.
        let leaves_out = cell.steps >= 2;
        let no_south = leaves_out && borders.south < bounds.south;
        let no_north = leaves_out && borders.north > bounds.north;
        let no_west = leaves_out && borders.west < bounds.west;
        let no_east = leaves_out && borders.east > bounds.east;
        let mut ranges = Vec::with_capacity(ORDER.len());
        let mut last: Option<Cell> = None;
        for (at, (east, north)) in ORDER.into_iter().enumerate() {
            let is_out = (north < 0 && no_south)
                || (north > 0 && no_north)
                || (east < 0 && no_west)
                || (east > 0 && no_east);
            let neighbour = cell.moved(east, north);
            // With large cells, the same neighbor can occur on both sides.
            if is_out || last.is_some_and(|last| last.hash() == neighbour.hash()) {
                continue;
            }
            ranges.push(neighbour.scores());
            last = (at > 0).then_some(neighbour);
        }
        ranges
    }
}

/// The (east, north) offsets of the cells, in the order in which Redis returns results.
const ORDER: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

impl Cell {
    /// Returns the cell at the given offset to the east and north, wrapping around the grid.
    fn moved(self, east: i32, north: i32) -> Cell {
        let mask = (1 << self.steps) - 1;
        let moved = |at: u32, by: i32| if by == 0 { at } else { at.wrapping_add_signed(by) & mask };
        Cell {
            longitude: moved(self.longitude, east),
            latitude: moved(self.latitude, north),
            steps: self.steps,
        }
    }

    /// Returns the range of scores that the cell covers.
    pub(super) fn scores(self) -> Range<u64> {
        let shift = 2 * (STEPS_MAX - self.steps);
        self.hash() << shift..(self.hash() + 1) << shift
    }
}
