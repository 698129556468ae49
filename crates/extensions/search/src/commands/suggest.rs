//! FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN.

use crate::arguments::{parse, parse_float};
use crate::error::{Code, Error};
use crate::suggestions::{Suggestion, Suggestions, trim};
use crate::text::pattern::BYTES_MAX;
use crate::value::Value;
use engine::effects::Event;
use engine::{Args, CommandError, CommandResult, Context};

pub(super) fn add(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let text = args.bytes()?;
    let score =
        parse_float(args.bytes()?).ok_or_else(|| CommandError::text("ERR invalid score"))? as f32;
    let mut increments = false;
    let mut payload = None;
    while let Some(word) = args.next() {
        match &word.to_ascii_uppercase()[..] {
            b"INCR" => increments = true,
            b"PAYLOAD" => payload = Some(args.bytes()?.to_vec()),
            _ => return Err(Error::unknown_argument(word).into()),
        }
    }
    if text.is_empty() || text.len() > BYTES_MAX {
        return Err(Code::Limit
            .error(format_args!("A suggestion must have 1 to {BYTES_MAX} bytes"))
            .into());
    }
    let insert = |all: &mut Suggestions| {
        let old = all.get(text).cloned().unwrap_or_default();
        all.insert(
            text,
            Suggestion {
                score: if increments { old.score + score } else { score },
                payload: payload.clone().unwrap_or(old.payload),
            },
        );
        all.len()
    };
    let len = cx.keys.edit_extension(key, insert)?.unwrap_or_else(|| {
        let mut all = Suggestions::default();
        let len = insert(&mut all);
        cx.keys.put_extension(key, all);
        len
    });
    cx.effects.changed(cx.keys.db, key, Event::Extension(&"ft.sugadd"));
    Value::from(len).write(&mut cx.reply);
    Ok(())
}

pub(super) fn delete(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let text = args.bytes()?;
    let len = cx
        .keys
        .read_extension::<Suggestions>(key)?
        .filter(|all| all.get(text).is_some())
        .map(Suggestions::len);
    if len == Some(1) {
        cx.delete(key);
    } else if len.is_some() {
        cx.keys.edit_extension(key, |all: &mut Suggestions| all.remove(text))?;
        cx.effects.changed(cx.keys.db, key, Event::Extension(&"ft.sugdel"));
    }
    cx.reply.integer(len.is_some().into());
    Ok(())
}

pub(super) fn length(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    Value::from(cx.keys.read_extension(args.key()?)?.map_or(0, Suggestions::len))
        .write(&mut cx.reply);
    Ok(())
}

pub(super) fn get(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let prefix = args.bytes()?;
    let mut is_fuzzy = false;
    let mut has_scores = false;
    let mut has_payloads = false;
    let mut count = 5;
    let mut trims = false;
    while let Some(word) = args.next() {
        match &word.to_ascii_uppercase()[..] {
            b"FUZZY" => is_fuzzy = true,
            b"WITHSCORES" => has_scores = true,
            b"WITHPAYLOADS" => has_payloads = true,
            b"MAX" => {
                count = parse(args.bytes()?)
                    .filter(|&count| count > 0)
                    .ok_or_else(|| Code::Argument.error("Invalid value for MAX"))?;
            }
            b"TRIM" => trims = true,
            b"OPTIMIZE" => {}
            _ => return Err(Error::unknown_argument(word).into()),
        }
    }
    if prefix.len() > BYTES_MAX {
        return Err(CommandError::text("Invalid query"));
    }
    let mut found = cx
        .keys
        .read_extension::<Suggestions>(key)?
        .map(|all| all.complete(prefix, is_fuzzy, count))
        .unwrap_or_default();
    if trims {
        trim(&mut found);
    }
    cx.reply.array(found.len() * (1 + usize::from(has_scores) + usize::from(has_payloads)));
    for (score, text, payload) in found {
        cx.reply.bulk(text);
        if has_scores {
            cx.reply.double(score.into());
        }
        if has_payloads {
            if payload.is_empty() { cx.reply.null() } else { cx.reply.bulk(payload) }
        }
    }
    Ok(())
}
