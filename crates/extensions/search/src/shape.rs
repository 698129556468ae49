//! Points on the Earth, and the shapes of GEOSHAPE fields.

use crate::arguments::parse_float;
use crate::error::{Code, Result};
use geo::{
    BoundingRect, CoordsIter, Densify, Geometry, Haversine, Intersects, Length, Rect, Relate,
};
use values::geo::Position;
use wkt::TryFromWkt;

/// The maximum size of a shape in WKT.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The length of the straight lines that approximate a great circle, unless that takes too many.
const ARC_METERS: f64 = 20_000.0;
const ARCS_MAX: f64 = 10_000.0;

/// The units of a radius, in meters.
pub(crate) const UNITS: &[(&str, f64)] =
    &[("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];

/// The relations between the shape of a document and that of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Contains,
    Within,
    Disjoint,
    Intersects,
}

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

/// A point or a polygon.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    geometry: Geometry,
    bounds: Rect,
}

impl Shape {
    /// Parses WKT. On a sphere, the edges of a polygon are great circles.
    pub(crate) fn parse(text: &[u8], is_spherical: bool) -> Result<Shape> {
        let invalid =
            |reason: &str| Code::BadValue.error(format_args!("Invalid geoshape: {reason}"));
        if text.len() > TEXT_BYTES_MAX {
            return Err(invalid("the text is longer than 1 MB"));
        }
        let text = String::from_utf8_lossy(text.trim_ascii()).to_ascii_uppercase();
        // Collections nest, and their parser recurses.
        if !text.starts_with("POINT") && !text.starts_with("POLYGON") {
            return Err(invalid("expected POINT or POLYGON"));
        }
        let mut geometry =
            Geometry::try_from_wkt_str(&text).map_err(|_| invalid("malformed WKT"))?;
        let (x_max, y_max) = if is_spherical { (180.0, 90.0) } else { (1e100, 1e100) };
        let is_valid = |point: geo::Coord| point.x.abs() <= x_max && point.y.abs() <= y_max;
        if !geometry.coords_iter().all(is_valid) {
            return Err(invalid("a coordinate is out of range"));
        }
        if let Geometry::Polygon(polygon) = &mut geometry {
            let rings = || polygon.interiors().iter().chain([polygon.exterior()]);
            if rings().any(|ring| ring.0.len() < 4) {
                return Err(invalid("a ring has fewer than 3 corners"));
            }
            if is_spherical {
                let length: f64 = rings().map(|ring| Haversine.length(ring)).sum();
                *polygon = Haversine.densify(polygon, ARC_METERS.max(length / ARCS_MAX));
            }
        }
        let bounds = geometry.bounding_rect().ok_or_else(|| invalid("the shape is empty"))?;
        Ok(Shape { geometry, bounds })
    }

    /// Returns the number of corners.
    pub(crate) fn len(&self) -> usize {
        self.geometry.coords_count()
    }

    pub(crate) fn is_near(&self, other: &Shape) -> bool {
        self.bounds.intersects(&other.bounds)
    }

    /// Returns whether this shape has `relation` to `query`.
    pub(crate) fn relates(&self, relation: Relation, query: &Shape) -> bool {
        let meets = self.is_near(query) && self.geometry.intersects(&query.geometry);
        match relation {
            Relation::Intersects => meets,
            Relation::Disjoint => !meets,
            Relation::Contains => meets && self.geometry.relate(&query.geometry).is_contains(),
            Relation::Within => meets && self.geometry.relate(&query.geometry).is_within(),
        }
    }
}
