//! The syntax of points on the Earth, and of queries on GEO and GEOSHAPE fields.

use crate::arguments::parse_float;
use crate::error::{Code, Error, Result};
use geoshape::{InvalidShape, Relation};
use values::geo::Position;

/// The units of a radius, in meters.
pub(crate) const UNITS: &[(&str, f64)] =
    &[("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];

pub(crate) const RELATIONS: &[(&str, Relation)] = &[
    ("CONTAINS", Relation::Contains),
    ("WITHIN", Relation::Within),
    ("DISJOINT", Relation::Disjoint),
    ("INTERSECTS", Relation::Intersects),
];

/// Parses `longitude,latitude` or `longitude latitude`.
pub(crate) fn parse_position(text: &[u8]) -> Result<Position> {
    let text = text.trim_ascii();
    let at = text
        .iter()
        .position(|&byte| byte == b',')
        .or_else(|| text.iter().position(|&byte| byte == b' '));
    let position =
        at.and_then(|at| Position::new(parse_float(&text[..at])?, parse_float(&text[at + 1..])?));
    position.ok_or_else(|| Code::Geo.error("Invalid geo coordinates"))
}

impl From<InvalidShape> for Error {
    fn from(reason: InvalidShape) -> Error {
        Code::BadValue.error(format_args!("Invalid geoshape: {reason}"))
    }
}
