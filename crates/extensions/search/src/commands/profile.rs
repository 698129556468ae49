//! FT.PROFILE. After the query, each node of its tree is evaluated alone, to measure its time and its matches.

use super::Target;
use super::aggregate::Aggregate;
use super::hybrid::Hybrid;
use super::search::Search;
use crate::arguments::{Arguments, is};
use crate::clock::Clock;
use crate::error::{Code, Result};
use crate::execution::Query;
use crate::query::explain::explain;
use crate::query::matcher::Matcher;
use crate::query::{Kind, Node};
use crate::run::Run;
use crate::table::Table;
use crate::value::Value;
use base::clock::monotonic_us;
use resp::reply::Writer;

pub(super) struct Profile {
    query: Box<dyn Query>,
    parsing_time: Value,
    /// The children of a union are only counted.
    is_limited: bool,
}

fn milliseconds_since(start_us: u64) -> Value {
    Value::Number(monotonic_us().saturating_sub(start_us) as f64 / 1000.0)
}

impl Profile {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<Profile> {
        let start_us = monotonic_us();
        let kind = arguments.word("FT.PROFILE")?;
        let is_limited = arguments.take("LIMITED");
        if !arguments.take("QUERY") {
            return Code::Argument.fail("The QUERY keyword is expected");
        }
        let query: Box<dyn Query> = match kind {
            _ if is(kind, "SEARCH") => Box::new(Search::parse(target, arguments)?),
            _ if is(kind, "AGGREGATE") => Box::new(Aggregate::parse(target, arguments)?),
            _ if is(kind, "HYBRID") => Box::new(Hybrid::parse(target, arguments)?),
            _ => return Code::Argument.fail("No `SEARCH`, `AGGREGATE`, or `HYBRID` provided"),
        };
        Ok(Profile { query, parsing_time: milliseconds_since(start_us), is_limited })
    }

    fn measure(&self, matcher: &Matcher<'_>, node: &Node) -> Result<Value> {
        let start_us = monotonic_us();
        let matches = matcher.count_all(&matcher.plan(node, false)?)?;
        let time = milliseconds_since(start_us);
        let kind = match node.kind {
            Kind::Nothing => "EMPTY",
            Kind::All => "WILDCARD",
            Kind::Term(_) | Kind::Expansion(_) => "TEXT",
            Kind::Pattern(_) | Kind::Or => "UNION",
            Kind::And | Kind::Phrase => "INTERSECT",
            Kind::Not => "NOT",
            Kind::Optional => "OPTIONAL",
            Kind::Tags(_) => "TAG",
            Kind::Range(..) => "NUMERIC",
            Kind::Circle(..) => "GEO",
            Kind::Shape(..) => "GEO-SHAPE",
            Kind::Missing(_) => "MISSING",
            Kind::Keys(_) => "ID-LIST",
            Kind::Vector(_) => "VECTOR",
        };
        let is_leaf = node.children.is_empty() || kind == "TAG";
        let detail = match node.children.len() {
            _ if is_leaf => (
                "Term",
                explain(node, matcher.definition, matcher.clock)?
                    .iter()
                    .map(|line| line.trim())
                    .collect::<Vec<_>>()
                    .join(" ")
                    .as_str()
                    .into(),
            ),
            count if self.is_limited && kind == "UNION" => (
                "Child iterators",
                format!("The number of iterators in the union is {count}").as_str().into(),
            ),
            _ => (
                "Child iterators",
                node.children
                    .iter()
                    .map(|child| self.measure(matcher, child))
                    .collect::<Result<_>>()?,
            ),
        };
        Ok(Value::map([
            ("Type", kind.into()),
            ("Time", time),
            ("Number of reading operations", matches.into()),
            detail,
        ]))
    }
}

impl Query for Profile {
    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let start_us = monotonic_us();
        let mut table = self.query.collect(run)?;
        let time = milliseconds_since(start_us);
        let selections = self.query.selections();
        let (view, _) = run.open(&selections, 0)?;
        let trees = selections.iter().map(|one| self.measure(&run.matcher(&view, one), &one.root));
        let mut trees = trees.collect::<Result<Vec<_>>>()?;
        let pipeline = Value::map([
            ("Type", "Pipeline".into()),
            ("Time", time.clone()),
            ("Results processed", table.rows.len().into()),
        ]);
        table.profiles.push(Value::map([
            ("Total profile time", time),
            ("Parsing time", self.parsing_time.clone()),
            (
                "Iterators profile",
                if trees.len() == 1 { trees.remove(0) } else { Value::from_iter(trees) },
            ),
            ("Result processors profile", Value::from_iter([pipeline])),
        ]));
        Ok(table)
    }

    fn reply(&self, mut table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        let shards = Value::from_iter(std::mem::take(&mut table.profiles));
        if out.is_resp3() {
            out.map(2);
            out.simple("Results");
        } else {
            out.array(2);
        }
        self.query.reply(table, clock, out)?;
        if out.is_resp3() {
            out.simple("Profile");
        }
        Value::map([("Shards", shards), ("Coordinator", Value::map([]))]).write(out);
        Ok(())
    }

    fn timeout_ms(&self) -> u64 {
        self.query.timeout_ms()
    }

    fn has_warnings(&self, is_resp3: bool) -> bool {
        self.query.has_warnings(is_resp3)
    }
}
