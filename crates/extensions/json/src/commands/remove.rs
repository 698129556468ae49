//! `JSON.DEL`, `JSON.FORGET` and `JSON.CLEAR`: remove values or their contents.

use super::replicate::{Changes, is_numeric_element};
use super::{WRITE, arity, locate, optional_path, signed};
use crate::document::{Document, Edit};
use crate::location::retain_outermost;
use crate::number::Number;
use crate::packed::{self, Shape};
use crate::path::Path;
use crate::store;
use crate::value::{Container, Value};
use engine::effects::Event;
use engine::{Args, Command, CommandResult, Context};
use spec::{CommandSpec, Flag, ReplyShape};

const ROW: CommandSpec = CommandSpec {
    complexity: "O(N), where N is the size of the values that the path visits or removes.",
    reply: &[ReplyShape::Integer("The number of values that were affected.")],
    flags: &[Flag::Write, Flag::FreesMemory],
    ..WRITE
};

pub(super) const DEL: Command = Command {
    spec: CommandSpec {
        name: "json.del",
        summary: "Deletes the values at a path, and the key if its root becomes empty.",
        ..ROW
    },
    run: del,
    subcommands: &[],
};

pub(super) const FORGET: Command = Command {
    spec: CommandSpec { name: "json.forget", summary: "An alias of JSON.DEL.", ..ROW },
    run: del,
    subcommands: &[],
};

pub(super) const CLEAR: Command = Command {
    spec: CommandSpec {
        name: "json.clear",
        since: "2.0.0",
        summary: "Empties the arrays and objects at a path, and sets its numbers to 0.",
        ..ROW
    },
    run: clear,
    subcommands: &[],
};

fn del(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = optional_path(args)?;
    let exists = store::peek(&mut cx.keys, key)?.is_some();
    let mut count = usize::from(exists && Path::is_root(path));
    let mut locations = Vec::new();
    let mut changes = Changes::new(args.request(), path);
    if exists && !Path::is_root(path) {
        locations = locate(cx, key, path)?;
        retain_outermost(&mut locations);
        store::declare_overwrite(&mut cx.keys, key, &locations, None);
        store::update(&mut cx.keys, key, &locations, |target, plan| {
            if let Some((last, parent)) = target.location.split_last() {
                plan.push(parent, Edit::Remove(last.clone()));
                changes.record(target);
                count += 1;
            }
            Ok(())
        })?;
    }
    if count > 0 {
        let root = store::peek(&mut cx.keys, key)?.and_then(Value::container);
        if (Path::is_root(path) || root.is_some_and(Container::is_empty))
            && let Some(entry) = cx.keys.remove(key)
        {
            let is_lazy = cx.node.settings().lazyfree_lazy_server_del.get();
            cx.node.memory().lazyfree().entry(entry, is_lazy);
        }
        cx.effects.changed(cx.keys.db, key, Event::Extension(&"json.del"));
        changes.log(cx, key, &locations, None);
    }
    cx.reply.integer(signed(count));
    Ok(())
}

fn clear(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if args.left() > 2 {
        return Err(arity(args));
    }
    let key = args.key()?;
    let path = optional_path(args)?;
    let locations = locate(cx, key, path)?;
    let mut count = 0;
    let mut changes = Changes::new(args.request(), path);
    let is_edited = store::update(&mut cx.keys, key, &locations, |target, plan| {
        let mut empty = Vec::new();
        match target.value {
            Value::Number(number) if number.to_f64() != 0.0 => {
                packed::push_number(&mut empty, Number::Integer(0));
            }
            Value::Array(all) if !all.is_empty() => {
                packed::push_header(&mut empty, Shape::Array, 0, 0);
            }
            Value::Object(all) if !all.is_empty() => {
                packed::push_header(&mut empty, Shape::Object, 0, 0);
            }
            _ => return Ok(()),
        }
        let empty = Document::from_packed(empty);
        if is_numeric_element(target) {
            changes.record_result(target, empty.root());
        } else {
            changes.record(target);
        }
        plan.store(target.location, None, empty);
        count += 1;
        Ok(())
    })?;
    if is_edited {
        cx.effects.changed(cx.keys.db, key, Event::Extension(&"json.clear"));
        changes.log(cx, key, &locations, None);
    }
    cx.reply.integer(count);
    Ok(())
}
