//! `JSON.SET`, `JSON.MSET` and `JSON.MERGE`: store values.

use super::replicate::{Changes, is_numeric_element, is_portable};
use super::{GROW, KEY, PATH, arity, budget, text};
use crate::document::{Document, Edit};
use crate::error::JsonError;
use crate::location::{Location, Step, retain_outermost};
use crate::number::Precision;
use crate::packed::{self, Shape};
use crate::path::{Budget, Path};
use crate::store::{self, Plan};
use crate::value::{DEPTH_LIMIT, Value};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, KeyFlag, KeySpec, ReplyShape};

const VALUE: Arg = Arg::bytes("json");
const FORMAT: Arg = Arg::bytes("format").token("FORMAT").optional();
const PRECISIONS: &[Arg] = &[
    Arg::word("bf16", "BF16"),
    Arg::word("fp16", "FP16"),
    Arg::word("fp32", "FP32"),
    Arg::word("fp64", "FP64"),
];

const ROW: CommandSpec = CommandSpec {
    complexity: "O(M+N), where M is the size of the values that are visited or replaced and N that of the new values.",
    keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
    reply: &[ReplyShape::Status("OK"), ReplyShape::Null("Nothing was stored.")],
    ..GROW
};

pub(super) const SET: Command = Command {
    spec: CommandSpec {
        name: "json.set",
        summary: "Sets the values at a path, or adds a member to an object.",
        args: &[
            KEY,
            PATH,
            VALUE,
            Arg::one_of("condition", &[Arg::word("nx", "NX"), Arg::word("xx", "XX")]).optional(),
            Arg::one_of("fpha", PRECISIONS).token("FPHA").optional(),
            FORMAT,
        ],
        ..ROW
    },
    run: set,
    subcommands: &[],
};

pub(super) const MSET: Command = Command {
    spec: CommandSpec {
        name: "json.mset",
        since: "2.6.0",
        summary: "Atomically sets values in one or more keys.",
        keys: &[KeySpec::range(1, -1, 3, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[Arg::block("triplet", &[KEY, PATH, VALUE]).multiple()],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: mset,
    subcommands: &[],
};

pub(super) const MERGE: Command = Command {
    spec: CommandSpec {
        name: "json.merge",
        since: "2.6.0",
        summary: "Applies a JSON merge patch (RFC 7396) to the values at a path.",
        args: &[KEY, PATH, VALUE, FORMAT],
        ..ROW
    },
    run: merge,
    subcommands: &[],
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Always,
    IfAbsent,
    IfPresent,
}

/// The values to replace or, if there is a name, the objects to add that member to.
#[derive(Default)]
struct Destinations {
    locations: Vec<Location>,
    name: Option<Vec<u8>>,
}

impl Destinations {
    fn find(
        root: Value<'_>,
        path: &str,
        condition: Condition,
        mut budget: Budget<'_>,
    ) -> Result<Destinations, CommandError> {
        let mut path = Path::parse(path)?;
        if condition == Condition::IfAbsent && !path.is_static() {
            return Err(JsonError::NotStatic.into());
        }
        let locations = path.locate(root, &mut budget)?;
        match (condition, locations.is_empty()) {
            (Condition::IfAbsent, false) => Ok(Destinations::default()),
            (Condition::IfPresent, _) | (_, false) => Ok(Destinations { locations, name: None }),
            _ if !path.is_static() => Err(JsonError::NotStatic.into()),
            _ => {
                let name = Some(path.pop_name().ok_or(JsonError::PathIndex)?.to_vec());
                Ok(Destinations { locations: path.locate(root, &mut budget)?, name })
            }
        }
    }

    /// Checks that `value` can be stored at every destination, and returns the size of the additional copies.
    fn check(&self, cx: &Context<'_>, value: Value<'_>) -> Result<usize, CommandError> {
        let depth = value.depth() + usize::from(self.name.is_some());
        let is_too_deep =
            self.locations.iter().any(|location| location.len() + depth >= DEPTH_LIMIT);
        if is_too_deep && !cx.session.is_replaying {
            return Err(JsonError::Depth.into());
        }
        cx.budget.allow_input(value.size());
        let bytes = self.locations.len().saturating_sub(1).saturating_mul(value.size());
        cx.budget.reserve(bytes)?;
        Ok(bytes)
    }

    /// Stores `value`, and returns whether it was stored anywhere. A replayed command skips the destinations where it would
    /// nest too deeply, as Redis and older releases do.
    fn store(
        mut self,
        cx: &mut Context<'_>,
        key: &[u8],
        value: Value<'_>,
        mut changes: Changes<'_>,
    ) -> Result<bool, CommandError> {
        retain_outermost(&mut self.locations);
        let depth = value.depth() + usize::from(self.name.is_some());
        store::declare_overwrite(&mut cx.keys, key, &self.locations, self.name.as_deref());
        let is_stored = store::update(&mut cx.keys, key, &self.locations, |target, plan| {
            match &self.name {
                _ if target.location.len() + depth >= DEPTH_LIMIT => return Ok(()),
                None => plan.push(target.location, Edit::Replace(value)),
                Some(name)
                    if target.value.object().is_some_and(|all| all.member(name).is_none()) =>
                {
                    plan.push(target.location, Edit::Add(name, value));
                }
                Some(_) => return Ok(()),
            }
            changes.record(target);
            Ok(())
        })?;
        changes.log(cx, key, &self.locations, self.name.as_deref());
        Ok(is_stored)
    }
}

fn is_bson(args: &mut Args<'_>) -> Result<bool, CommandError> {
    match text(args)? {
        "STRING" | "JSON" => Ok(false),
        "BSON" => Ok(true),
        _ => Err(JsonError::InputFormat.into()),
    }
}

fn parse(
    value: &str,
    is_bson: bool,
    precision: Option<Precision>,
) -> Result<Document, CommandError> {
    if !is_bson {
        return Ok(Document::parse(value, precision)?);
    }
    let json = Document::from_bson(value.as_bytes()).ok_or(JsonError::Bson)?.root().to_json();
    Ok(Document::parse(&String::from_utf8_lossy(&json), precision)?)
}

fn finish(cx: &mut Context<'_>, key: &[u8], is_stored: bool, event: &'static &'static str) {
    if is_stored {
        cx.effects.changed(cx.keys.db, key, Event::Extension(event));
        cx.reply.ok();
    } else {
        cx.reply.null();
    }
}

fn set(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = text(args)?;
    let value = text(args)?;
    let mut condition = Condition::Always;
    let mut bson = false;
    let mut precision = None;
    while args.left() > 0 {
        if condition == Condition::Always && args.take_token("NX") {
            condition = Condition::IfAbsent;
        } else if condition == Condition::Always && args.take_token("XX") {
            condition = Condition::IfPresent;
        } else if args.take_token("FORMAT") {
            bson = is_bson(args)?;
        } else if args.take_token("FPHA") {
            precision = Some(match text(args)?.to_ascii_uppercase().as_str() {
                "FP16" => Precision::F16,
                "BF16" => Precision::Bf16,
                "FP32" => Precision::F32,
                "FP64" => Precision::F64,
                _ => return Err(JsonError::Precision.into()),
            });
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let root = store::peek(&mut cx.keys, key)?;
    let value = parse(value, bson, precision)?;
    let is_stored = match (root, condition, Path::is_root(path)) {
        (None, Condition::IfPresent, _) | (Some(_), Condition::IfAbsent, true) => false,
        (_, _, true) => {
            store::replace(&mut cx.keys, key, value);
            true
        }
        (None, ..) => return Err(JsonError::NotRoot.into()),
        (Some(root), ..) => {
            let budget = budget(cx.budget, cx.session.is_replaying, root);
            let destinations = Destinations::find(root, path, condition, budget)?;
            destinations.check(cx, value.root())?;
            destinations.store(cx, key, value.root(), Changes::new(args.request(), path))?
        }
    };
    finish(cx, key, is_stored, &"json.set");
    Ok(())
}

/// Every path is evaluated before the first value is stored.
fn mset(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !args.left().is_multiple_of(3) {
        return Err(arity(args));
    }
    let mut writes = Vec::with_capacity(args.left() / 3);
    let mut growth = 0_usize;
    let mut copied_bytes = 0;
    // Another primary repeats the edits of each key on their own.
    let request = args.request();
    let mut is_verbatim = !cx.keys.is_recording();
    while let Some(key) = args.next() {
        let root = store::peek(&mut cx.keys, key)?;
        let path = text(args)?;
        is_verbatim &= is_portable(path);
        let destinations = if Path::is_root(path) {
            None
        } else {
            let root = root.ok_or(JsonError::NotRoot)?;
            let budget = budget(cx.budget, cx.session.is_replaying, root);
            Some(Destinations::find(root, path, Condition::Always, budget)?)
        };
        let value = Document::parse(text(args)?, None)?;
        if let Some(destinations) = &destinations {
            copied_bytes += destinations.check(cx, value.root())?;
            cx.budget.reserve(copied_bytes)?;
        }
        // Checked with a margin for the overhead of a tree, so that no write fails after another has succeeded.
        let copies = destinations.as_ref().map_or(0, |all| all.locations.len());
        if copies > 1 {
            growth = growth.max(copies.saturating_mul(2 * value.size() + 128));
        }
        writes.push((key, destinations, value));
    }
    if growth > cx.keys.string_bytes_max() {
        return Err(JsonError::Growth.into());
    }
    for ((key, destinations, value), value_at) in writes.into_iter().zip((3..).step_by(3)) {
        if let Some(destinations) = destinations {
            let changes = if is_verbatim {
                Changes::new(request, "$")
            } else {
                Changes::of_part(request, b"JSON.SET", value_at..value_at + 1)
            };
            if !destinations.store(cx, key, value.root(), changes)? {
                continue;
            }
        } else {
            store::replace(&mut cx.keys, key, value);
            if !is_verbatim {
                let command = [b"JSON.SET", key, b"$", request.argument(value_at)];
                cx.effects.log_instead(cx.keys.db, &command);
            }
        }
        cx.effects.changed(cx.keys.db, key, Event::Extension(&"json.mset"));
    }
    cx.reply.ok();
    Ok(())
}

fn merge(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = text(args)?;
    let value = text(args)?;
    let mut bson = false;
    while args.take_token("FORMAT") {
        bson = is_bson(args)?;
    }
    args.end()?;
    let root = store::peek(&mut cx.keys, key)?;
    let document = parse(value, bson, None)?;
    let Some(root) = root else {
        if !Path::is_root(path) {
            return Err(JsonError::NotRoot.into());
        }
        store::put(&mut cx.keys, key, document);
        finish(cx, key, true, &"json.merge");
        return Ok(());
    };
    let patch = document.root();
    let budget = budget(cx.budget, cx.session.is_replaying, root);
    let destinations = Destinations::find(root, path, Condition::Always, budget)?;
    destinations.check(cx, patch)?;
    let depth = patch.depth();
    let mut is_merged = false;
    let mut changes = Changes::new(args.request(), path);
    if destinations.name.is_some() {
        is_merged = destinations.store(cx, key, patch, changes)?;
    } else {
        store::update(&mut cx.keys, key, &destinations.locations, |target, plan| {
            if target.location.len() + depth < DEPTH_LIMIT {
                plan_merge(plan, &mut target.location.to_vec(), target.value, patch);
                is_merged = true;
                if is_numeric_element(target) {
                    changes.record_result(target, without_nulls(patch).root());
                } else {
                    changes.record(target);
                }
            }
            Ok(())
        })?;
        changes.log(cx, key, &destinations.locations, None);
    }
    finish(cx, key, is_merged, &"json.merge");
    Ok(())
}

/// Plans an edit for each member of `patch`, so that a merge does not cost the size of `old`.
fn plan_merge<'a>(plan: &mut Plan<'a>, location: &mut Location, old: Value<'_>, patch: Value<'a>) {
    let (Value::Object(old), Value::Object(patch)) = (old, patch) else {
        return plan.store(location, None, without_nulls(patch));
    };
    for (name, value) in patch.items() {
        match (old.member(name), value) {
            (None, Value::Null) => {}
            (Some(_), Value::Null) => plan.push(location, Edit::Remove(Step::Name(name.into()))),
            (None, _) => plan.store(location, Some(name), without_nulls(value)),
            (Some(member), _) => {
                location.push(Step::Name(name.into()));
                plan_merge(plan, location, member, value);
                location.pop();
            }
        }
    }
}

/// Returns the result of merging `patch` into a value that is not an object.
fn without_nulls(patch: Value<'_>) -> Document {
    fn push(out: &mut Vec<u8>, patch: Value<'_>) {
        let Value::Object(object) = patch else { return packed::push_value(out, patch) };
        let start = packed::open(out);
        let mut count = 0;
        for (name, value) in object.items().filter(|(_, value)| *value != Value::Null) {
            packed::push_name(out, name);
            push(out, value);
            count += 1;
        }
        packed::close(out, start, Shape::Object, count);
    }
    let mut out = Vec::new();
    push(&mut out, patch);
    Document::from_packed(out)
}
