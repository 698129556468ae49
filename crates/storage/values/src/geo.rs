//! Geographic positions, stored as the scores of a sorted set.
//!
//! A score is a 52-bit geohash: longitude and latitude are each scaled to 26 bits and interleaved, with the longitude
//! in the odd bits. Nearby positions therefore mostly have similar scores, and a search reads a few score ranges
//! ([`Search::ranges`]) and filters the members by distance. All computations match Redis bit for bit, so results,
//! their order and stored distances are identical.
//!
//! Source: Redis documentation, "Geospatial"; G. Niemeyer's geohash; haversine formula; behavior observed with Redis
//! 7.0.15.

mod polygon;
mod position;
mod search;

pub use polygon::Polygon;
pub use position::{LATITUDE_MAX, LONGITUDE_MAX, Position};
pub use search::{Search, Shape};

#[cfg(test)]
mod tests;
