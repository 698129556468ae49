//! The commands that read definitions and settings, and the deprecated ones that access documents.

use super::Target;
use crate::arguments::{Arguments, is, named};
use crate::clock::Clock;
use crate::error::{Code, Error, Result, show};
use crate::query::explain::explain;
use crate::schema::definition::Definition;
use crate::schema::locator::{Document, JsonFormat};
use crate::settings::LEGACY_NAMES;
use crate::state::State;
use crate::value::Value;
use engine::{Args, CommandError, CommandResult, Context};

pub(super) fn list(cx: &mut Context<'_>, _: &mut Args<'_>) -> CommandResult {
    let state = State::of(cx.node)?;
    let indexes = state.indexes();
    let names: Vec<_> = indexes.all.keys().filter(|(db, _)| *db == cx.keys.db).collect();
    if !names.is_empty() || !super::awaits_refresh(cx, state) {
        cx.reply.set(names.len());
        for (_, name) in names {
            cx.reply.bulk(name);
        }
    }
    Ok(())
}

/// Runs SEARCH.CLUSTERINFO.
pub(super) fn shards(cx: &mut Context<'_>, _: &mut Args<'_>) -> CommandResult {
    let disabled = || CommandError::text("ERR This instance has cluster support disabled");
    let all = cx.node.services().cluster().ok_or_else(disabled)?.shards();
    let shards = all.iter().filter(|shard| !shard.slots.is_empty()).filter_map(|shard| {
        let primary = shard.nodes.first()?;
        let ranges = shard.slots.ranges().into_iter();
        Some(Value::map([
            (
                "slots",
                ranges.flat_map(<[u16; 2]>::from).map(|slot| Value::Integer(slot.into())).collect(),
            ),
            ("id", shard.id.to_string().as_str().into()),
            ("host", primary.host.as_str().into()),
            ("port", Value::Integer(primary.port.into())),
        ]))
    });
    let shards: Value = shards.collect();
    Value::map([
        ("num_partitions", shards.items().len().into()),
        ("cluster_type", "redis_oss".into()),
        ("shards", shards),
    ])
    .write(&mut cx.reply);
    Ok(())
}

pub(super) fn dictionary(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let words = State::of(cx.node)?.dictionary(args.bytes()?).unwrap_or_default();
    cx.reply.set(words.len());
    words.iter().for_each(|word| cx.reply.bulk(word));
    Ok(())
}

pub(super) fn synonyms(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let Some(target) = Target::find(cx, args)? else { return Ok(()) };
    let definition = target.index.definition();
    let pairs = definition.synonyms.by_word.iter().flat_map(|(word, groups)| {
        [word[..].into(), groups.iter().map(|group| group[..].into()).collect()]
    });
    Value::Map(pairs.collect()).write(&mut cx.reply);
    Ok(())
}

/// Runs FT.EXPLAIN and FT.EXPLAINCLI, which accept the options of the other queries.
pub(super) fn plan(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let Some(target) = Target::find(cx, args)? else { return Ok(()) };
    let text = args.bytes()?;
    let mut common = target.common();
    let words = args.arguments().collect::<Vec<_>>();
    let mut arguments = Arguments(&words);
    while let Some(word) = arguments.next() {
        common.parse_option(&word.to_ascii_uppercase(), &mut arguments)?;
    }
    let mut lines =
        explain(&common.select(text, &target.clock)?.root, &common.definition, &target.clock)?;
    lines.push(String::new());
    if is(args.request().argument(0), "FT.EXPLAIN") {
        cx.reply.bulk(lines.join("\n"));
    } else {
        lines.iter().map(|line| Value::from(line.as_str())).collect::<Value>().write(&mut cx.reply);
    }
    Ok(())
}

/// Runs FT.CONFIG SET, which CONFIG SET has replaced.
pub(super) fn set_setting(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    let value = args.bytes()?;
    let setting = named(LEGACY_NAMES, name).ok_or_else(|| Code::Option.error("Invalid option"))?;
    let invalid =
        |_| Code::BadValue.error(format_args!("Invalid value for {}: {}", show(name), show(value)));
    cx.node.settings().set(&[(setting, value)]).map_err(invalid)?;
    cx.reply.ok();
    Ok(())
}

/// Runs FT.CONFIG GET.
pub(super) fn get_setting(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    let settings = cx.node.settings();
    let is_resp3 = cx.reply.is_resp3();
    let selected = LEGACY_NAMES.iter().filter(|(legacy, _)| name == b"*" || is(name, legacy));
    let values: Vec<_> = selected
        .filter_map(|(legacy, setting)| Some((legacy, settings.get(&[setting]).pop()?.1)))
        .collect();
    if is_resp3 {
        cx.reply.map(values.len());
    } else {
        cx.reply.array(values.len());
    }
    for (legacy, value) in values {
        if !is_resp3 {
            cx.reply.array(2);
        }
        cx.reply.simple(legacy);
        cx.reply.bulk(value);
    }
    Ok(())
}

fn definition(cx: &Context<'_>, args: &mut Args<'_>) -> Result<std::sync::Arc<Definition>> {
    let name = args.bytes()?;
    State::of(cx.node)?
        .index(cx.keys.db, name)
        .map(|index| index.definition())
        .ok_or_else(|| Error::no_index(name))
}

/// Runs FT.GET and FT.MGET.
pub(super) fn get(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let definition = definition(cx, args)?;
    let now = cx.now;
    if is(args.request().argument(0), "FT.MGET") {
        cx.reply.array(args.left());
    }
    let clock = Clock::untimed(cx.budget);
    while let Some(key) = args.next() {
        let document = cx
            .keys
            .find(key)
            .and_then(Document::of)
            .filter(|one| one.key_type() == definition.key_type && definition.covers(key));
        let fields = document.map(|one| one.all(now, JsonFormat::First, &clock)).transpose()?;
        let fields = fields.map_or(Value::Null, Value::from_iter);
        fields.measure(&clock)?;
        fields.write(&mut cx.reply);
    }
    Ok(())
}

/// Runs FT.DEL.
pub(super) fn delete(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    definition(cx, args)?;
    let key = args.key()?;
    let existed = cx.delete(key);
    if existed {
        cx.effects.log_instead(cx.keys.db, &[b"DEL", key]);
    }
    cx.reply.integer(existed.into());
    Ok(())
}
