//! Code shared by all geo searches: option parsing, searching, sorting, replying and storing.

use super::coordinates::{circle, position, rectangle, write_distance, write_position};
use super::store;
use engine::effects::Event;
use engine::{Args, CommandError, CommandResult, Context};
use spec::Arg;
use values::geo::{Polygon, Position, Search, Shape};
use values::{SortedSet, SortedSetRef};

/// The specification of ASC and DESC.
pub(super) const ORDER: Arg =
    Arg::one_of("order", &[Arg::word("asc", "ASC"), Arg::word("desc", "DESC")]).optional();
/// The specification of COUNT.
pub(super) const COUNT: Arg = Arg::block(
    "count",
    &[Arg::integer("count").token("COUNT"), Arg::word("any", "ANY").optional()],
)
.optional();
/// The specifications of the options that add details to each member in the reply.
pub(super) const WITHCOORD: Arg = Arg::word("withcoord", "WITHCOORD").optional();
pub(super) const WITHDIST: Arg = Arg::word("withdist", "WITHDIST").optional();
pub(super) const WITHHASH: Arg = Arg::word("withhash", "WITHHASH").optional();

/// The search command being run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchCommand {
    /// GEORADIUS or GEORADIUSBYMEMBER; their read-only variants do not store.
    Radius { by_member: bool, stores: bool },
    /// GEOSEARCH or GEOSEARCHSTORE.
    Search { stores: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Nearest,
    Farthest,
}

/// The destination for the result.
#[derive(Clone, Copy, Debug)]
struct Store<'a> {
    key: &'a [u8],
    /// Scores are distances rather than geohashes.
    distances: bool,
}

impl Store<'_> {
    fn score(self, found: &GeoMatch) -> f64 {
        if self.distances { found.distance } else { found.score }
    }
}

/// The center of a search. `None` if it is a member and the key does not exist.
type Center = Option<Position>;

/// A parsed search request.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "each is an option of its own")]
struct Query<'a> {
    center: Option<Center>,
    shape: Option<(Shape, f64)>,
    /// Replaces the center and the shape.
    polygon: Option<Polygon>,
    /// Whether the center is given as longitude and latitude rather than as a member.
    at_coordinates: bool,
    with_distance: bool,
    with_hash: bool,
    with_position: bool,
    any: bool,
    count: Option<usize>,
    order: Option<Order>,
    store: Option<Store<'a>>,
    stored: [bool; 2],
}

/// A member that matches the search.
#[derive(Debug)]
struct GeoMatch {
    member: Vec<u8>,
    score: f64,
    point: Position,
    /// The distance from the center, in the unit of the search.
    distance: f64,
}

/// Runs a search.
pub(super) fn run(cx: &mut Context<'_>, args: &mut Args<'_>, form: SearchCommand) -> CommandResult {
    let destination =
        if form == (SearchCommand::Search { stores: true }) { Some(args.key()?) } else { None };
    let source = args.key()?;
    let set = cx.keys.read::<SortedSet>(source)?;
    let store = destination.map(|key| Store { key, distances: false });
    let mut query = Query { store, ..Query::default() };
    query.parse(args, form, set)?;
    query.check(args, form)?;
    let found = set.map(|set| query.find(set)).unwrap_or_default();
    let Some(store) = query.store else {
        query.write_reply(cx, &found);
        return Ok(());
    };
    let members = found.iter().map(|one| (&one.member[..], store.score(one)));
    if !query.is_repeatable() {
        store::log_result(cx, store.key, members.clone())?;
    }
    let event = match form {
        SearchCommand::Radius { .. } => Event::GeoRadiusStore,
        SearchCommand::Search { .. } => Event::GeoSearchStore,
    };
    store::replace(cx, store.key, members, event);
    cx.reply.integer(crate::count::count(found.len()));
    Ok(())
}

/// Parses the number of vertices and their coordinates.
fn polygon(args: &mut Args<'_>) -> Result<Polygon, CommandError> {
    let count = args.integer().map_err(|_| CommandError::text("ERR invalid number of vertices"))?;
    let count = usize::try_from(count).ok().filter(|count| (3..=args.left() / 2).contains(count));
    let text = "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices";
    let count = count.ok_or_else(|| CommandError::text(text))?;
    Ok(Polygon::new((0..count).map(|_| position(args)).collect::<Result<_, _>>()?))
}

fn position_of(set: SortedSetRef<'_>, member: &[u8]) -> Result<Position, CommandError> {
    set.score(member)
        .map(Position::of_score)
        .ok_or_else(|| CommandError::text("ERR could not decode requested zset member"))
}

impl<'a> Query<'a> {
    fn parse(
        &mut self,
        args: &mut Args<'a>,
        form: SearchCommand,
        set: Option<SortedSetRef<'_>>,
    ) -> CommandResult {
        match form {
            SearchCommand::Radius { by_member: false, .. } => {
                self.center = Some(Some(position(args)?));
                self.shape = Some(circle(args)?);
            }
            SearchCommand::Radius { by_member: true, .. } => {
                let member = args.bytes()?;
                self.center = Some(set.map(|set| position_of(set, member)).transpose()?);
                if set.is_some() {
                    self.shape = Some(circle(args)?);
                } else {
                    let _radius = args.bytes()?;
                    let _unit = args.bytes()?;
                }
            }
            SearchCommand::Search { .. } => {}
        }
        while args.left() > 0 {
            let taken = self.take_result_option(args)?
                || match form {
                    SearchCommand::Radius { stores, .. } => stores && self.take_store(args)?,
                    SearchCommand::Search { stores } => self.take_area(args, set, stores)?,
                };
            if !taken {
                return Err(CommandError::Syntax);
            }
        }
        Ok(())
    }

    /// Consumes an option common to all searches.
    fn take_result_option(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        if args.take_token("WITHDIST") {
            self.with_distance = true;
        } else if args.take_token("WITHHASH") {
            self.with_hash = true;
        } else if args.take_token("WITHCOORD") {
            self.with_position = true;
        } else if args.take_token("ANY") {
            self.any = true;
        } else if args.take_token("ASC") {
            self.order = Some(Order::Nearest);
        } else if args.take_token("DESC") {
            self.order = Some(Order::Farthest);
        } else if args.take_token("COUNT") {
            let count = args.integer()?;
            let count = usize::try_from(count).ok().filter(|count| *count > 0);
            self.count = Some(count.ok_or_else(|| CommandError::text("ERR COUNT must be > 0"))?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Consumes STORE or STOREDIST of the GEORADIUS commands. If both are given, the last one wins. Repeating one is an
    /// error, because only the first key of each is declared.
    fn take_store(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        let distances = if args.take_token("STORE") {
            false
        } else if args.take_token("STOREDIST") {
            true
        } else {
            return Ok(false);
        };
        self.store = Some(Store { key: args.key()?, distances });
        if std::mem::replace(&mut self.stored[usize::from(distances)], true) {
            return Err(CommandError::Syntax);
        }
        Ok(true)
    }

    /// Consumes a center, shape or STOREDIST option of the GEOSEARCH commands.
    fn take_area(
        &mut self,
        args: &mut Args<'a>,
        set: Option<SortedSetRef<'_>>,
        stores: bool,
    ) -> Result<bool, CommandError> {
        let by_member = self.center.is_some() && !self.at_coordinates;
        let is_box = matches!(self.shape, Some((Shape::Box { .. }, _)));
        let has_area = self.center.is_some() || self.shape.is_some();
        if args.left() > 2 && !has_area && args.take_token("BYPOLYGON") {
            self.polygon = Some(polygon(args)?);
        } else if stores && args.take_token("STOREDIST") {
            self.store = self.store.map(|store| Store { distances: true, ..store });
        } else if self.polygon.is_some() {
            return Ok(false);
        } else if args.left() > 1 && !self.at_coordinates && args.take_token("FROMMEMBER") {
            let member = args.bytes()?;
            self.center = Some(set.map(|set| position_of(set, member)).transpose()?);
        } else if args.left() > 2 && !by_member && args.take_token("FROMLONLAT") {
            self.center = Some(Some(position(args)?));
            self.at_coordinates = true;
        } else if args.left() > 2 && !is_box && args.take_token("BYRADIUS") {
            self.shape = Some(circle(args)?);
        } else if args.left() > 3 && (is_box || self.shape.is_none()) && args.take_token("BYBOX") {
            self.shape = Some(rectangle(args)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Rejects conflicting or missing options.
    fn check(&self, args: &Args<'_>, form: SearchCommand) -> CommandResult {
        let refused = |text: String| Err(CommandError::text(text));
        if self.store.is_some() && (self.with_distance || self.with_hash || self.with_position) {
            let subject = match form {
                SearchCommand::Radius { .. } => "STORE option in GEORADIUS",
                SearchCommand::Search { .. } => "GEOSEARCHSTORE",
            };
            return refused(format!(
                "ERR {subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            ));
        }
        let name = String::from_utf8_lossy(args.request().argument(0));
        let is_search = matches!(form, SearchCommand::Search { .. }) && self.polygon.is_none();
        if is_search && self.center.is_none() {
            return refused(format!(
                "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}"
            ));
        }
        if is_search && self.shape.is_none() {
            return refused(format!(
                "ERR exactly one of BYRADIUS and BYBOX can be specified for {name}"
            ));
        }
        if self.any && self.count.is_none() {
            return refused("ERR the ANY argument requires COUNT argument".to_owned());
        }
        Ok(())
    }

    /// Returns whether any replica stores the same result if it repeats the search. The last digit of a distance depends
    /// on the C library, `COUNT` can choose among members at equal distance, and Redis has no polygons.
    fn is_repeatable(&self) -> bool {
        let stores_distances = self.store.is_some_and(|store| store.distances);
        !stores_distances && self.count.is_none() && self.polygon.is_none()
    }

    /// Returns the members within the shape, in reply order.
    fn find(&self, set: SortedSetRef<'_>) -> Vec<GeoMatch> {
        let search = self.center.flatten().zip(self.shape);
        let search = search.map(|(center, (shape, unit))| Search { center, shape, unit });
        let (ranges, unit) = match (&self.polygon, search) {
            (Some(polygon), _) => (polygon.ranges(), 1.0),
            (None, Some(search)) => (search.ranges(), search.unit),
            (None, None) => return Vec::new(),
        };
        let reach = |point| match &self.polygon {
            Some(polygon) => polygon.reach(point),
            None => search?.reach(point),
        };
        let limit = self.count.filter(|_| self.any).unwrap_or(usize::MAX);
        let mut found = Vec::new();
        for range in ranges {
            store::each_in(set, range, |member, score| {
                let point = Position::of_score(score);
                if let Some(metres) = reach(point) {
                    let distance = metres / unit;
                    found.push(GeoMatch { member: member.to_vec(), score, point, distance });
                }
                found.len() < limit
            });
            if found.len() >= limit {
                break;
            }
        }
        // COUNT without an order returns the nearest members, unless ANY is given.
        let nearest = (self.count.is_some() && !self.any).then_some(Order::Nearest);
        match self.order.or(nearest) {
            Some(Order::Nearest) => found.sort_by(|a, b| a.distance.total_cmp(&b.distance)),
            Some(Order::Farthest) => found.sort_by(|a, b| b.distance.total_cmp(&a.distance)),
            None => {}
        }
        found.truncate(self.count.unwrap_or(usize::MAX));
        found
    }

    fn write_reply(&self, cx: &mut Context<'_>, found: &[GeoMatch]) {
        let details = [self.with_distance, self.with_hash, self.with_position];
        let details = details.into_iter().filter(|requested| *requested).count();
        cx.reply.array(found.len());
        for one in found {
            if details > 0 {
                cx.reply.array(details + 1);
            }
            cx.reply.bulk(&one.member);
            if self.with_distance {
                write_distance(cx, one.distance);
            }
            if self.with_hash {
                cx.reply.integer(hash_of(one.score));
            }
            if self.with_position {
                write_position(cx, one.point);
            }
        }
    }
}

#[allow(clippy::cast_possible_truncation, reason = "geohash scores fit; casts saturate")]
fn hash_of(score: f64) -> i64 {
    score as i64
}

#[cfg(test)]
mod tests;
