//! VSIM: returns the elements that are most similar to a vector or to another element.
//!
//! The handler takes a reference to the set and unlocks the shard before it searches. A concurrent write copies the
//! pages that it changes, so the search sees the set as it was when the command started.

use super::vector::{self, dimension_mismatch, invalid_vector};
use super::{EF_MAX, KEY, READ, invalid, is_single_threaded, positive, score, take_option};
use crate::Filter;
use crate::set::VectorSet;
use engine::budget::{Budget, Exceeded};
use engine::keys::extension_value;
use engine::{Args, Command, CommandError, CommandResult, Context};
use hnsw::Neighbor;
use resp::reply::Writer;
use spec::{Arg, CommandSpec, ReplyShape};
use values::string::parse_double;

const COUNT_DEFAULT: usize = 10;
const EF_DEFAULT: usize = 100;

/// The number of nodes that a filtered search explores per requested result, unless FILTER-EF is specified.
const FILTER_EFFORT_DEFAULT: usize = 100;

pub(super) const VSIM: Command = Command {
    spec: CommandSpec {
        name: "vsim",
        summary: "Returns the elements that are most similar to a vector or to another element.",
        complexity: "O(log N), where N is the number of elements.",

        args: &[
            KEY,
            Arg::one_of(
                "format",
                &[
                    Arg::word("ele", "ELE"),
                    Arg::word("fp32", "FP32"),
                    Arg::word("values", "VALUES"),
                ],
            ),
            Arg::bytes("vector_or_element"),
            Arg::word("withscores", "WITHSCORES").optional(),
            Arg::word("withattribs", "WITHATTRIBS").optional(),
            Arg::integer("count").token("COUNT").optional(),
            Arg::double("max_distance").token("EPSILON").optional(),
            Arg::integer("search-exploration-factor").token("EF").optional(),
            Arg::bytes("expression").token("FILTER").optional(),
            Arg::integer("max-filtering-effort").token("FILTER-EF").optional(),
            Arg::word("truth", "TRUTH").optional(),
            Arg::word("nothread", "NOTHREAD").optional(),
        ],
        reply: &[
            ReplyShape::Array("The elements, most similar first."),
            ReplyShape::Map("The elements with their scores or attributes, in RESP3."),
        ],
        ..READ
    },
    run: vsim,
    subcommands: &[],
};

#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the options are independent")]
struct Options<'a> {
    with_scores: bool,
    with_attributes: bool,
    is_exact: bool,
    holds_lock: bool,
    count: Option<usize>,
    epsilon: Option<f64>,
    ef: Option<usize>,
    filter: Option<Filter<'a>>,
    filter_effort: Option<usize>,
}

fn parse_query(args: &mut Args<'_>, set: &VectorSet) -> Result<Vec<f32>, CommandError> {
    let space = set.space;
    if args.take_token("ELE") {
        let node = set.names.find(args.bytes()?);
        let node = node.ok_or_else(|| CommandError::text("ERR element not found in set"))?;
        return Ok(space.decode(set.graph.vector(node)));
    }
    let values = vector::parse(args).ok_or_else(invalid_vector)?;
    match &set.projection {
        _ if values.len() == space.dimensions => Ok(values),
        Some(projection) => vector::project(projection, &values),
        None => Err(dimension_mismatch(values.len(), space.dimensions)),
    }
}

fn parse_options<'a>(args: &mut Args<'a>) -> Result<Options<'a>, CommandError> {
    let mut options = Options::default();
    while args.left() > 0 {
        if args.take_token("WITHSCORES") {
            options.with_scores = true;
        } else if args.take_token("WITHATTRIBS") {
            options.with_attributes = true;
        } else if args.take_token("TRUTH") {
            options.is_exact = true;
        } else if args.take_token("NOTHREAD") {
            options.holds_lock = true;
        } else if let Some(text) = take_option(args, "COUNT") {
            options.count = Some(positive(text, usize::MAX).ok_or_else(|| invalid("COUNT"))?);
        } else if let Some(text) = take_option(args, "EPSILON") {
            let epsilon = parse_double(text).filter(|&epsilon| epsilon > 0.0);
            options.epsilon = Some(epsilon.ok_or_else(|| invalid("EPSILON"))?);
        } else if let Some(text) = take_option(args, "EF") {
            options.ef = Some(positive(text, EF_MAX).ok_or_else(|| invalid("EF"))?);
        } else if let Some(text) = take_option(args, "FILTER-EF") {
            let effort = positive(text, usize::MAX).ok_or_else(|| invalid("FILTER-EF"))?;
            options.filter_effort = Some(effort);
        } else if let Some(text) = take_option(args, "FILTER") {
            let filter =
                Filter::compile(text).map_err(|error| CommandError::text(error.to_string()));
            options.filter = Some(filter?);
        } else {
            return Err(CommandError::text("ERR syntax error in VSIM command"));
        }
    }
    Ok(options)
}

fn search(
    set: &VectorSet,
    values: &[f32],
    options: &Options<'_>,
    budget: &Budget<'_>,
) -> Result<Vec<Neighbor>, Exceeded> {
    let query = set.space.encode(values);
    let count = options.count.unwrap_or(COUNT_DEFAULT);
    let ef = options.ef.unwrap_or(EF_DEFAULT).max(count);
    let mut spent = Ok(());
    let mut passes = |node| {
        let Some(filter) = &options.filter else { return true };
        let Some(json) = set.names.get(node).attributes.as_deref() else { return false };
        spent = spent.and_then(|()| budget.spend(filter.work(json)));
        spent.is_ok() && filter.matches(json)
    };
    let mut hits = if options.is_exact {
        set.graph.scan(query.view(), count, &mut passes)
    } else if options.filter.is_some() {
        let effort = options.filter_effort.unwrap_or(count.saturating_mul(FILTER_EFFORT_DEFAULT));
        set.graph.search_filtered(query.view(), ef, effort, &mut passes)
    } else {
        set.graph.search(query.view(), ef)
    };
    hits.truncate(count);
    if let Some(epsilon) = options.epsilon {
        hits.retain(|hit| f64::from(hit.distance()) / 2.0 <= epsilon);
    }
    spent.map(|()| hits)
}

fn write_hits(reply: &mut Writer<'_>, set: &VectorSet, hits: &[Neighbor], options: &Options<'_>) {
    let details = usize::from(options.with_scores) + usize::from(options.with_attributes);
    if reply.is_resp3() && details > 0 {
        reply.map(hits.len());
    } else {
        reply.array(hits.len() * (1 + details));
    }
    for hit in hits {
        let element = set.names.get(hit.node());
        reply.bulk(&element.name);
        if reply.is_resp3() && details > 1 {
            reply.array(details);
        }
        if options.with_scores {
            reply.double(score(hit.distance()));
        }
        match &element.attributes {
            _ if !options.with_attributes => {}
            Some(attributes) => reply.bulk(attributes),
            None => reply.null(),
        }
    }
}

fn vsim(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let Some(entry) = cx.keys.find(args.key()?) else {
        cx.reply.array(0);
        return Ok(());
    };
    let value = extension_value(entry).ok_or(CommandError::WrongType)?.clone();
    let set = value.get::<VectorSet>().ok_or(CommandError::WrongType)?;
    let values = parse_query(args, set)?;
    let options = parse_options(args)?;
    if !options.holds_lock && !is_single_threaded(cx) {
        cx.unlock_key();
    }
    let hits = search(set, &values, &options, cx.budget)?;
    write_hits(&mut cx.reply, set, &hits, &options);
    Ok(())
}
