//! TS.CREATE and TS.ALTER, and the creation of a series by its first sample.
//!
//! A creation is replicated with all parameters and rules, so that it does not depend on the settings of a replica.

use super::rows::{
    CHUNK_SIZE, DUPLICATE_POLICY, ENCODING, IGNORE, INSERTS, KEY, LABELS, RETENTION, ROW, UPDATES,
    command,
};
use crate::error::Error;
use crate::keywords::Keywords;
use crate::labels::Labels;
use crate::options::Options;
use crate::rule::Rule;
use crate::series::{Ignore, Parameters, Series};
use crate::{links, settings};
use engine::effects::Event;
use engine::{Args, Command, CommandResult, Context};
use keyspace::Slot;
use spec::{Category, CommandSpec, Flag, ReplyShape};

pub(super) const CREATE: Command = command(
    CommandSpec {
        name: "ts.create",
        summary: "Creates a time series.",
        flags: &[Flag::Write, Flag::DenyOom],
        categories: &[Category::Fast],
        keys: INSERTS,
        args: &[KEY, RETENTION, ENCODING, CHUNK_SIZE, DUPLICATE_POLICY, IGNORE, LABELS],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    create,
);

pub(super) const ALTER: Command = command(
    CommandSpec {
        name: "ts.alter",
        summary: "Changes the parameters or replaces the labels of a time series.",
        complexity: "O(N) in the number of labels.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: UPDATES,
        args: &[KEY, RETENTION, CHUNK_SIZE, DUPLICATE_POLICY, IGNORE, LABELS],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    alter,
);

fn create(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let options = Options::parse(&Keywords::new(cx, args))?;
    if cx.keys.peek(key).is_some() {
        return Err(Error::KeyExists.into());
    }
    insert(cx, options.create(key, cx.node.settings()));
    cx.effects.changed(cx.keys.db, key, Event::Extension(&"ts.create"));
    cx.reply.ok();
    Ok(())
}

fn alter(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let options = Options::parse(&Keywords::new(cx, args))?;
    links::existing(&mut cx.keys, key)?;
    cx.keys.edit_extension(key, |series: &mut Series| {
        series.parameters = options.over(series.parameters);
        if let Some(labels) = options.labels {
            series.labels = labels;
        }
    })?;
    cx.effects.changed(cx.keys.db, key, Event::Extension(&"ts.alter"));
    cx.reply.ok();
    Ok(())
}

/// Stores a new series and logs its creation.
fn insert(cx: &mut Context<'_>, series: Series) {
    let Parameters { retention, chunk_size, duplicate_policy, ignore } = series.parameters;
    let options = format!(
        "RETENTION {retention} ENCODING {} CHUNK_SIZE {chunk_size} DUPLICATE_POLICY {} IGNORE {} {:?}",
        series.samples.encoding().name(),
        duplicate_policy.map_or("block", |policy| policy.name()),
        ignore.time,
        ignore.value,
    );
    let key = series.key.clone();
    let mut words: Vec<&[u8]> = vec![b"TS.CREATE", &key];
    words.extend(options.split(' ').map(str::as_bytes));
    words.extend((!series.labels.is_empty()).then_some(&b"LABELS"[..]));
    words.extend(series.labels.iter().flat_map(<[&[u8]; 2]>::from));
    cx.effects.log_instead(cx.keys.db, &words);
    cx.keys.put_extension(&key, series);
}

/// Creates the series for a sample whose key does not exist, with the rules of `ts-compaction-policy`.
pub(super) fn create_implicitly(
    cx: &mut Context<'_>,
    key: &[u8],
    keywords: &Keywords<'_>,
) -> Result<(), Error> {
    let settings = cx.node.settings();
    let series = Options::parse(keywords)?.create(key, settings);
    let policy = settings::compaction_policy(settings);
    let labels = if policy.is_empty() { Labels::default() } else { series.labels.clone() };
    insert(cx, series);
    for rule in policy {
        let destination = rule.destination(key);
        if cx.node.data().slots().is_on() && Slot::of(key) != Slot::of(&destination) {
            tracing::warn!(
                "Cannot apply ts-compaction-policy: the key of the time series has no hash tag"
            );
            continue;
        }
        // The shard is not locked only if the setting has just changed.
        if !links::is_locked(&mut cx.keys, &destination) || cx.keys.peek(&destination).is_some() {
            tracing::warn!("Cannot apply ts-compaction-policy: the destination key already exists");
            continue;
        }
        let name = rule.aggregator.name().to_uppercase();
        let [duration, alignment] =
            [rule.grid.duration, rule.grid.alignment].map(|number| number.to_string());
        let name = name.as_bytes();
        let duration = duration.as_bytes();
        let labels = labels
            .iter()
            .chain([(&b"aggregation"[..], name), (b"time_bucket", duration)])
            .collect();
        let parameters = Parameters {
            retention: rule.retention,
            ignore: Ignore::default(),
            ..settings::parameters(settings)
        };
        insert(cx, Series::new(&destination, settings::encoding(settings), parameters, labels));
        links::link(&mut cx.keys, key, Rule::new(&destination, rule.aggregator, rule.grid));
        let words = [
            b"TS.CREATERULE",
            key,
            &destination,
            b"AGGREGATION",
            name,
            duration,
            alignment.as_bytes(),
        ];
        cx.effects.log_instead(cx.keys.db, &words);
    }
    Ok(())
}
