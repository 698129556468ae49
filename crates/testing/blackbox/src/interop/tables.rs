//! Checks the names that tools depend on: INFO fields, settings, COMMAND entries and CLIENT LIST fields. Each name in
//! Redis 8.8 must exist in Redoubt if the feature is implemented.

use super::CaseContext;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wire::{ValueExt, Wire};
use resp::Value;
use std::collections::BTreeSet;

/// INFO fields that do not apply to Redoubt.
const INFO_NOT_APPLICABLE: [&str; 2] = ["gcc_version", "monotonic_clock"];

fn both(context: &CaseContext) -> Outcome<[Node; 2]> {
    let server = |program: &Program, name: &str| {
        Node::server(program, &context.directory.join(name), ports::free(1)?, &[])
    };
    Ok([server(&context.redoubt, "redoubt")?, server(&context.redis, "redis")?])
}

fn nothing_missing(redoubt: &BTreeSet<String>, redis: &BTreeSet<String>) -> Outcome {
    let missing: Vec<&String> = redis.difference(redoubt).collect();
    ensure(!redis.is_empty() && missing.is_empty(), || format!("missing: {missing:?}"))
}

/// Compares the fields of every INFO section.
pub fn info(context: &CaseContext) -> Outcome {
    let [redoubt, redis] = both(context)?;
    let fields = |node: &Node| -> Outcome<BTreeSet<String>> {
        let mut wire = node.wire()?;
        wire.ok(&["SET", "a", "1", "EX", "1000"])?;
        let text = wire.ok(&["INFO", "everything"])?.text();
        let mut fields = BTreeSet::new();
        let mut section = String::new();
        for line in text.lines() {
            if let Some(name) = line.strip_prefix("# ") {
                name.trim_end().clone_into(&mut section);
            } else if let Some((name, _)) = line.split_once(':') {
                // Per-command lines exist only for commands that have been called.
                let is_fixed = !name.starts_with("cmdstat_") && !name.starts_with("latency_perc");
                if is_fixed && !INFO_NOT_APPLICABLE.contains(&name) {
                    fields.insert(format!("{section}: {name}"));
                }
            }
        }
        Ok(fields)
    };
    nothing_missing(&fields(&redoubt)?, &fields(&redis)?)
}

/// Compares the names of all settings.
pub fn settings(context: &CaseContext) -> Outcome {
    let [redoubt, redis] = both(context)?;
    let names = |node: &Node| -> Outcome<BTreeSet<String>> {
        let reply = node.wire()?.ok(&["CONFIG", "GET", "*"])?;
        Ok(reply.items().chunks(2).map(|pair| pair[0].text()).collect())
    };
    nothing_missing(&names(&redoubt)?, &names(&redis)?)
}

/// Compares the fields of CLIENT LIST.
pub fn client_list(context: &CaseContext) -> Outcome {
    let [redoubt, redis] = both(context)?;
    let names = |node: &Node| -> Outcome<BTreeSet<String>> {
        let text = node.query(&["CLIENT", "LIST"])?;
        let arguments = text.lines().next().unwrap_or_default().split(' ');
        Ok(arguments
            .filter_map(|word| word.split_once('='))
            .map(|(name, _)| name.to_owned())
            .collect())
    };
    nothing_missing(&names(&redoubt)?, &names(&redis)?)
}

/// Compares the arity, flags and key positions of every command that both servers have.
pub fn commands(context: &CaseContext) -> Outcome {
    let [redoubt, redis] = both(context)?;
    let names = |node: &Node| -> Outcome<BTreeSet<String>> {
        Ok(node.wire()?.ok(&["COMMAND", "LIST"])?.items().iter().map(Value::text).collect())
    };
    let here = names(&redoubt)?;
    let there = names(&redis)?;
    let mut redoubt = redoubt.wire()?;
    let mut redis = redis.wire()?;
    let mut differences = Vec::new();
    for name in here.intersection(&there).filter(|name| !name.contains('|')) {
        let a = row(&mut redoubt, name)?;
        let b = row(&mut redis, name)?;
        if a != b {
            differences.push(format!("{name}: {a} against {b}"));
        }
    }
    ensure(differences.is_empty(), || differences.join("\n  "))
}

/// Returns whether the manual lists that Redoubt's `command` does not have `flag`.
fn is_omitted(command: &str, flag: &str) -> bool {
    matches!(
        (command, flag),
        ("wait" | "waitaof", "blocking")
            | ("subscribe" | "psubscribe" | "ssubscribe", "denyoom")
            | (_, "module")
    )
}

fn row(wire: &mut Wire, name: &str) -> Outcome<String> {
    let reply = wire.ok(&["COMMAND", "INFO", name])?;
    let row = reply.items().first().map(Value::items).unwrap_or_default();
    let number = |at: usize| row.get(at).and_then(Value::as_integer).unwrap_or(i64::MIN);
    let mut flags: BTreeSet<String> =
        row.get(2).map(Value::items).unwrap_or_default().iter().map(Value::text).collect();
    flags.retain(|flag| !is_omitted(name, flag));
    Ok(format!("arity {}, {flags:?}, keys {} {} {}", number(1), number(3), number(4), number(5)))
}
