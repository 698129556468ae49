//! TS.CREATERULE and TS.DELETERULE. Rules cannot be chained: a series is either a source or the destination of one rule.

use super::rows::{ROW, command};
use crate::aggregator::Grid;
use crate::error::Error;
use crate::keywords::Keywords;
use crate::links::{self, Shared};
use crate::number::parse_timestamp;
use crate::range::parse_aggregators;
use crate::rule::Rule;
use engine::effects::Event;
use engine::{Args, Command, CommandResult, Context, Keys};
use spec::{Arg, Category, CommandSpec, Flag, KeyFlag, KeySpec, ReplyShape};

const SOURCE: Arg = Arg::key("sourceKey");
const DESTINATION: Arg = Arg::key("destKey");

pub(super) const CREATERULE: Command = command(
    CommandSpec {
        name: "ts.createrule",
        summary: "Creates a compaction rule, which aggregates new samples into another time series.",
        flags: &[Flag::Write, Flag::Fast, Flag::FollowsLinks, Flag::LinksKeys],
        keys: &[
            KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update]),
            KeySpec::one(2, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update]),
        ],
        args: &[
            SOURCE,
            DESTINATION,
            Arg::bytes("aggregator").token("AGGREGATION"),
            Arg::integer("bucketDuration"),
            Arg::integer("alignTimestamp").optional(),
        ],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    create_rule,
);

pub(super) const DELETERULE: Command = command(
    CommandSpec {
        name: "ts.deleterule",
        summary: "Deletes a compaction rule. The destination retains its samples.",
        flags: &[Flag::Write, Flag::FollowsLinks, Flag::FreesMemory],
        categories: &[Category::Fast],
        keys: &[
            KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update]),
            KeySpec::one(2, &[KeyFlag::ReadWrite, KeyFlag::Update]),
        ],
        args: &[SOURCE, DESTINATION],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    delete_rule,
);

fn parse_rule(destination: &[u8], keywords: &Keywords<'_>) -> Result<Rule, Error> {
    let words = keywords
        .after("AGGREGATION")
        .filter(|_| keywords.words.len() <= 4)
        .ok_or(keywords.arity())?;
    let (aggregators, duration) = parse_aggregators(words)?;
    let alignment = words.get(2).map_or(Some(0), |text| parse_timestamp(text));
    let grid = Grid { duration, alignment: alignment.ok_or(Error::Unparsable("alignTimestamp"))? };
    let [aggregator] = aggregators[..] else { return Err(Error::SeveralAggregators) };
    Ok(Rule::new(destination, aggregator, grid))
}

/// Returns whether the series at `key` is a source, and whether it is a destination.
fn roles(keys: &mut Keys<'_>, key: &[u8]) -> Result<(bool, bool), Error> {
    let series = Shared::of(keys.peek(key).ok_or(Error::NoKey)?).ok_or(Error::WrongType)?;
    let is_source = series.rules.iter().any(|rule| links::is_valid(keys, key, rule));
    Ok((is_source, links::incoming(keys, key, &series).is_some()))
}

fn create_rule(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let source = args.key()?;
    let destination = args.key()?;
    let rule = parse_rule(destination, &Keywords::new(cx, args))?;
    if source == destination {
        return Err(Error::RuleToItself.into());
    }
    if let (_, true) = roles(&mut cx.keys, source)? {
        return Err(Error::HasRule("source", "source").into());
    }
    match roles(&mut cx.keys, destination)? {
        (true, _) => return Err(Error::HasRule("destination", "dst").into()),
        (_, true) => return Err(Error::HasRule("destination", "src").into()),
        _ => {}
    }
    links::prune(&mut cx.keys, source)?;
    links::prune(&mut cx.keys, destination)?;
    links::link(&mut cx.keys, source, rule);
    cx.effects.changed(cx.keys.db, source, Event::Extension(&"ts.createrule:src"));
    cx.effects.notify(cx.keys.db, destination, Event::Extension(&"ts.createrule:dest"));
    cx.reply.ok();
    Ok(())
}

fn delete_rule(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let source = args.key()?;
    let destination = args.key()?;
    let rule = links::existing(&mut cx.keys, source)?.rule_to(destination).cloned();
    if !rule.is_some_and(|rule| links::is_valid(&mut cx.keys, source, &rule)) {
        return Err(Error::NoRule.into());
    }
    links::edit(&mut cx.keys, source, |series| {
        series.rules.retain(|rule| *rule.destination != *destination);
    });
    links::edit(&mut cx.keys, destination, |series| series.source = None);
    cx.effects.changed(cx.keys.db, source, Event::Extension(&"ts.deleterule:src"));
    cx.effects.notify(cx.keys.db, destination, Event::Extension(&"ts.deleterule:dest"));
    cx.reply.ok();
    Ok(())
}
