//! The shapes of GEOSHAPE fields. They instantiate much generic code of `geo`, which this crate compiles in parallel with `search`.
//!
//! Shapes are related in the plane. On a sphere, an edge of a polygon takes the shorter way around, and is approximated
//! by short lines. The longitudes of a polygon that crosses the antimeridian continue above 180, so two shapes are also
//! compared with either one moved east by a full turn.

use geo::{
    BooleanOps, BoundingRect, Coord, CoordsIter, Geometry, Haversine, InterpolatePoint, Intersects,
    Length, LineString, Polygon, Rect, Relate, Translate,
};
use std::borrow::Cow;
use wkt::TryFromWkt;

/// The maximum size of a shape in WKT.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The length of the straight lines that approximate a great circle, unless that takes too many.
const ARC_METERS: f64 = 20_000.0;
const ARCS_MAX: f64 = 10_000.0;
/// The degrees of longitude around the Earth.
const TURN: f64 = 360.0;

/// The relations between the shape of a document and that of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The document's shape contains the other.
    Contains,
    /// The query's shape contains the other.
    Within,
    /// They have no point in common.
    Disjoint,
    /// They have a point in common.
    Intersects,
}

/// A point or a polygon.
#[derive(Clone, Debug)]
pub struct Shape {
    geometry: Geometry,
    bounds: Rect,
    is_spherical: bool,
}

/// The reason why a text is not a valid shape.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidShape(&'static str);

type Result<T> = std::result::Result<T, InvalidShape>;

impl Shape {
    /// Parses WKT. On a sphere, the edges of a polygon are great circles.
    ///
    /// # Errors
    /// Returns an error unless the text is a valid point or polygon.
    pub fn parse(text: &[u8], is_spherical: bool) -> Result<Shape> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(InvalidShape("the text is longer than 1 MB"));
        }
        let text = String::from_utf8_lossy(text.trim_ascii()).to_ascii_uppercase();
        // Collections nest, and their parser recurses.
        if !text.starts_with("POINT") && !text.starts_with("POLYGON") {
            return Err(InvalidShape("expected POINT or POLYGON"));
        }
        let mut geometry =
            Geometry::try_from_wkt_str(&text).map_err(|_| InvalidShape("malformed WKT"))?;
        let (x_max, y_max) = if is_spherical { (180.0, 90.0) } else { (1e100, 1e100) };
        let is_valid = |point: Coord| point.x.abs() <= x_max && point.y.abs() <= y_max;
        if !geometry.coords_iter().all(is_valid) {
            return Err(InvalidShape("a coordinate is out of range"));
        }
        if let Geometry::Polygon(polygon) = &mut geometry {
            let rings = || polygon.interiors().iter().chain([polygon.exterior()]);
            if rings().any(|ring| ring.0.len() < 4) {
                return Err(InvalidShape("a ring has fewer than 3 corners"));
            }
            if is_spherical {
                let length: f64 = rings().map(|ring| Haversine.length(ring)).sum();
                *polygon = flatten(polygon, ARC_METERS.max(length / ARCS_MAX))?;
            }
        }
        let bounds = geometry.bounding_rect().ok_or(InvalidShape("the shape is empty"))?;
        Ok(Shape { geometry, bounds, is_spherical })
    }

    /// Returns the number of corners.
    pub fn corners(&self) -> usize {
        self.geometry.coords_count()
    }

    /// Returns the degrees by which this shape and `other` can be moved east so that their bounds meet.
    fn shifts(&self, other: &Shape) -> impl Iterator<Item = (f64, f64)> {
        let all = [(0.0, 0.0), (TURN, 0.0), (0.0, TURN)].into_iter();
        all.take(if self.is_spherical { 3 } else { 1 }).filter(|&(own, others)| {
            self.bounds.translate(own, 0.0).intersects(&other.bounds.translate(others, 0.0))
        })
    }

    fn shifted(&self, degrees: f64) -> Cow<'_, Geometry> {
        if degrees == 0.0 {
            Cow::Borrowed(&self.geometry)
        } else {
            Cow::Owned(self.geometry.translate(degrees, 0.0))
        }
    }

    /// Returns whether the bounding boxes of the shapes meet.
    pub fn is_near(&self, other: &Shape) -> bool {
        self.shifts(other).next().is_some()
    }

    /// Returns whether this shape has `relation` to `query`.
    pub fn relates(&self, relation: Relation, query: &Shape) -> bool {
        let mut pairs =
            self.shifts(query).map(|(own, other)| (self.shifted(own), query.shifted(other)));
        match relation {
            Relation::Intersects => pairs.any(|(own, other)| own.intersects(&*other)),
            Relation::Disjoint => !self.relates(Relation::Intersects, query),
            Relation::Contains => {
                pairs.any(|(own, other)| {
                    own.intersects(&*other) && own.relate(&*other).is_contains()
                }) || self.contains_across_seam(query)
            }
            Relation::Within => query.relates(Relation::Contains, self),
        }
    }

    /// Returns whether this shape is a band around the Earth that contains `other` where its two ends meet.
    fn contains_across_seam(&self, other: &Shape) -> bool {
        let Geometry::Polygon(band) = &self.geometry else { return false };
        let seam = self.bounds.max().x;
        let is_on_seam =
            |shift: &f64| (other.bounds.min().x..=other.bounds.max().x).contains(&(seam - shift));
        let is_band = self.is_spherical && self.bounds.width() >= TURN && self.is_near(other);
        is_band
            && [0.0, TURN].into_iter().find(is_on_seam).is_some_and(|shift| {
                band.union(&band.translate(TURN, 0.0)).relate(&*other.shifted(shift)).is_contains()
            })
    }
}

/// Converts a polygon on the sphere to one in the plane, whose lines are at most `arc_meters` long.
fn flatten(polygon: &Polygon, arc_meters: f64) -> Result<Polygon> {
    let exterior = continuous(polygon.exterior(), -TURN / 2.0)?;
    let west = exterior.iter().map(|corner| corner.x).fold(f64::INFINITY, f64::min);
    let hole = |ring| Ok(densify(&continuous(ring, west)?, arc_meters));
    let holes = polygon.interiors().iter().map(hole).collect::<Result<_>>()?;
    Ok(Polygon::new(densify(&exterior, arc_meters), holes))
}

/// Returns the corners of `ring` without jumps in longitude. The westernmost is less than a turn east of `west`.
#[expect(clippy::cast_possible_truncation, reason = "a sign is 1 or -1")]
fn continuous(ring: &LineString, west: f64) -> Result<Vec<Coord>> {
    let with_turns = |has_full_edges: bool| {
        let mut turns = vec![0];
        for edge in ring.lines() {
            let is_full = has_full_edges && edge.dx().abs() >= TURN;
            let jumps = edge.dx().abs() > TURN / 2.0 && !is_full;
            turns.push(turns.last()? - if jumps { edge.dx().signum() as i32 } else { 0 });
        }
        // A ring that does not return to its first longitude goes around a pole.
        turns.last().filter(|&&last| last == 0)?;
        let corners = |extra: f64| {
            let turned = move |(corner, &turns): (&Coord, &i32)| Coord {
                x: corner.x + (f64::from(turns) + extra) * TURN,
                y: corner.y,
            };
            ring.coords().zip(&turns).map(turned).collect::<Vec<_>>()
        };
        let bounds = LineString(corners(0.0)).bounding_rect()?;
        Some((corners(-((bounds.min().x - west) / TURN).floor()), bounds.width()))
    };
    // An edge from -180 to 180 has no length, unless the ring is valid only if that edge goes around the Earth.
    match with_turns(false).filter(|(_, width)| *width > 0.0).or_else(|| with_turns(true)) {
        Some((corners, width)) if width <= TURN => Ok(corners),
        Some(_) => Err(InvalidShape("a ring spans more than 360 degrees of longitude")),
        None => Err(InvalidShape("a ring encloses a pole")),
    }
}

/// Adds corners along the great circle of each edge.
fn densify(corners: &[Coord], arc_meters: f64) -> LineString {
    let mut all = Vec::with_capacity(corners.len());
    for (&start, &end) in corners.iter().zip(corners.iter().skip(1)) {
        all.push(start);
        // Meridians and the equator are straight in the plane, and rounding would only bend them.
        if (end.x - start.x) % TURN == 0.0 || (start.y == 0.0 && end.y == 0.0) {
            continue;
        }
        let middle = start.x.midpoint(end.x);
        let points = Haversine.points_along_line(start.into(), end.into(), arc_meters, false);
        let points =
            points.map(|point| point.0).filter(|point| point.x.is_finite() && point.y.is_finite());
        all.extend(
            points.map(|Coord { x, y }| Coord { x: x + ((middle - x) / TURN).round() * TURN, y }),
        );
    }
    all.extend(corners.last());
    LineString(all)
}

#[cfg(test)]
mod tests {
    use super::{Relation, Shape};

    const FIJI: &str = "POLYGON((176 -20, -178 -20, -178 -15, 176 -15, 176 -20))";
    const FIJI_FROM_EAST: &str = "POLYGON((-178 -20, -178 -15, 176 -15, 176 -20, -178 -20))";
    const WITH_HOLE: &str =
        "POLYGON((170 -9, -170 -9, -170 9, 170 9, 170 -9), (-175 -1, -173 -1, -174 1, -175 -1))";
    const WITH_SEAM: &str = "POLYGON((170 0, 180 0, -180 0, -170 0, -170 9, 170 9, 170 0))";
    const WORLD: &str = "POLYGON((-180 -90, 180 -90, 180 90, -180 90, -180 -90))";
    const NORTH: &str = "POLYGON((-180 -17, 180 -17, 180 90, -180 90, -180 -17))";

    #[test]
    fn shapes_are_related_across_the_antimeridian() {
        for (outer, inner, contains, intersects) in [
            (FIJI, "POINT(178.44 -18.14)", true, true),
            (FIJI, "POINT(-179 -18)", true, true),
            (FIJI, "POINT(180 -18)", true, true),
            (FIJI, "POINT(-180 -18)", true, true),
            (FIJI, "POINT(31.05 -17.83)", false, false),
            (FIJI, "POINT(-177 -18)", false, false),
            (FIJI, FIJI_FROM_EAST, true, true),
            (FIJI, "POLYGON((179 -18, -179 -18, -179 -17, 179 -18))", true, true),
            (FIJI, "POLYGON((-179 -18, -170 -18, -170 -17, -179 -18))", false, true),
            (FIJI_FROM_EAST, "POINT(177 -18)", true, true),
            (WITH_HOLE, "POINT(-174 0)", false, false),
            (WITH_HOLE, "POINT(-172 0)", true, true),
            (WITH_SEAM, "POINT(-175 5)", true, true),
            (WITH_SEAM, "POINT(0 5)", false, false),
            (WORLD, "POINT(31 -17)", true, true),
            (WORLD, FIJI, true, true),
            (NORTH, FIJI, false, true),
            ("POINT(180 5)", "POINT(-180 5)", true, true),
            // The great circle between the northern corners reaches latitude 67.8.
            ("POLYGON((135 0, -135 0, -135 60, 135 60, 135 0))", "POINT(-179 67)", true, true),
            ("POLYGON((135 0, -135 0, -135 60, 135 60, 135 0))", "POINT(-179 68)", false, false),
        ] {
            let [one, other] =
                [outer, inner].map(|text| Shape::parse(text.as_bytes(), true).unwrap());
            let results = [
                one.relates(Relation::Contains, &other),
                other.relates(Relation::Within, &one),
                one.relates(Relation::Intersects, &other),
                other.relates(Relation::Disjoint, &one),
            ];
            assert_eq!(results, [contains, contains, intersects, !intersects], "{outer} {inner}");
        }
    }

    #[test]
    fn flat_shapes_do_not_wrap() {
        let [area, point] =
            [FIJI, "POINT(31 -17)"].map(|text| Shape::parse(text.as_bytes(), false).unwrap());
        assert!(point.relates(Relation::Within, &area));
    }

    #[test]
    fn a_ring_around_a_pole_is_rejected() {
        assert!(Shape::parse(b"POLYGON((0 80, 120 80, -120 80, 0 80))", true).is_err());
    }
}
