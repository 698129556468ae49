//! Derives requests for all write commands from the command table, as `COMMAND` and `COMMAND DOCS` report it.
//!
//! A command has one *form* with only its required arguments, and one more for each option. A form is a line of words with the
//! placeholders [`KEY`], [`NEW`], [`TEXT`], [`DUMP`] and [`LIBRARY`].

use harness::failure::Outcome;
use harness::wire::{ValueExt, Wire};
use resp::Value;

pub(super) const KEY: &str = "<key>";
/// A name that has not been used yet.
pub(super) const NEW: &str = "<new>";
pub(super) const TEXT: &str = "<text>";
/// The payload of a string, for `RESTORE`.
pub(super) const DUMP: &str = "<dump>";
/// The source of a function library with a new name.
pub(super) const LIBRARY: &str = "<library>";

/// Valid values of the arguments for which `1` is invalid or has no lasting effect.
const VALUES: &[(&str, &str)] = &[
    ("aggregator", "sum"),
    ("encoding", "u8"),
    ("json-string", "\"x\""),
    ("milliseconds", "86400000"),
    ("path", "$..*"),
    ("seconds", "86400"),
    ("timeout", "0.001"),
    ("unix-time-milliseconds", "9000000000000"),
    ("unix-time-seconds", "9000000000"),
];

/// Further forms, for commands whose arguments depend on each other or on the data.
const FORMS: &[&str] = &[
    "_ft._aliasaddifnx <new> 1",
    "_ft._alterifnx 1 SCHEMA ADD <new> NUMERIC",
    "_ft.aliasupdate <new> 1",
    "_ft.create <new> SKIPINITIALSCAN PREFIX 1 none: SCHEMA 1 TEXT",
    "bf.reserve <new> 0.01 200000",
    "cf.reserve <new> 200000",
    "cms.initbydim <new> 10000 5",
    "cms.initbyprob <new> 0.0002 0.01",
    "copy <key> <new>",
    "ft._aliasaddifnx <new> 1",
    "ft._alterifnx 1 SCHEMA ADD <new> NUMERIC",
    "ft.aliasadd <new> 1",
    "ft.aliasupdate <new> 1",
    "ft.alter 1 SCHEMA ADD <new> NUMERIC",
    "ft.create <new> SKIPINITIALSCAN PREFIX 1 none: SCHEMA 1 TEXT",
    "function load <library>",
    "pfdebug TODENSE <key>",
    "rename <key> <text>",
    "restore <new> 0 <dump>",
    "restore-asking <new> 0 <dump>",
    "setrange <key> 200000 1",
    "sort <key> STORE <new>",
    "tdigest.create <new>",
    "topk.reserve <new> 1000",
    "ts.create <new> LABELS 1 <text>",
    "vadd <key> VALUES 1 1 <text>",
    "xadd <key> * 1 <text>",
    "xgroup create <key> <new> 0",
    "xreadgroup GROUP 1 <text> STREAMS <key> >",
    "xsetid <key> 9000000000000-1",
    "zremrangebylex <key> [1 [1",
];

/// The commands that connect to another server, or would end the workload by emptying the database.
const EXCLUDED: &[&str] = &["migrate", "flushall", "flushdb", "swapdb"];

/// A write command.
pub(super) struct WriteCommand {
    pub(super) name: String,
    pub(super) group: String,
    pub(super) forms: Vec<String>,
}

/// Returns the write commands of the server, sorted by group.
pub(super) fn read(wire: &mut Wire) -> Outcome<Vec<WriteCommand>> {
    let table = wire.ok(&["COMMAND"])?;
    let subcommands =
        table.items().iter().filter_map(|row| row.items().last()).flat_map(ValueExt::items);
    let mut commands = Vec::new();
    for row in table.items().iter().chain(subcommands) {
        let [name, _, flags, ..] = row.items() else { continue };
        let name = name.text().to_lowercase();
        if !contains(flags.items(), "write") || EXCLUDED.contains(&name.as_str()) {
            continue;
        }
        let reply = wire.ok(&["COMMAND", "DOCS", &name])?;
        let Some(docs) = reply.items().last() else { continue };
        let name = name.replace('|', " ");
        let group = name.split_once('.').map_or_else(
            || text(docs, "group"),
            |(prefix, _)| prefix.trim_start_matches('_').to_owned(),
        );
        let listed = FORMS.iter().filter(|form| form.starts_with(&format!("{name} ")));
        let derived =
            sequences(list(docs, "arguments")).into_iter().map(|rest| format!("{name} {rest}"));
        let forms = listed.map(|&form| form.to_owned()).chain(derived).collect();
        commands.push(WriteCommand { name, group, forms });
    }
    commands.sort_by(|one, other| (&one.group, &one.name).cmp(&(&other.group, &other.name)));
    Ok(commands)
}

/// Returns the line with only the required `arguments`, and then one for each other way to give one of them.
fn sequences(arguments: &[Value]) -> Vec<String> {
    let choices: Vec<_> = arguments.iter().map(choices).collect();
    let shortest: Vec<_> = choices.iter().map(|ways| ways[0].as_str()).collect();
    let mut lines = vec![shortest.join(" ")];
    for (at, ways) in choices.iter().enumerate() {
        for way in &ways[1..] {
            let mut words = shortest.clone();
            words[at] = way;
            lines.push(words.join(" "));
        }
    }
    lines
}

/// Returns the ways to give `argument`. The first omits it if it is optional.
fn choices(argument: &Value) -> Vec<String> {
    let name = text(argument, "name");
    let token = text(argument, "token");
    let known = VALUES.iter().find(|(known, _)| *known == name && token != "BLOCK");
    let values = match (text(argument, "type").as_str(), known) {
        ("oneof", _) => list(argument, "arguments").iter().flat_map(choices).collect(),
        ("block", _) => sequences(list(argument, "arguments")),
        ("pure-token", _) => vec![String::new()],
        ("key", _) => vec![KEY.to_owned()],
        (_, Some(&(_, value))) => vec![value.to_owned()],
        ("string", _) => vec![TEXT.to_owned()],
        _ => vec!["1".to_owned()],
    };
    let omitted = contains(list(argument, "flags"), "optional").then(String::new);
    omitted.into_iter().chain(values.iter().map(|value| format!("{token} {value}"))).collect()
}

fn field<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    map.items().chunks(2).find(|pair| pair[0].text() == name)?.get(1)
}

fn text(map: &Value, name: &str) -> String {
    field(map, name).map(ValueExt::text).unwrap_or_default()
}

fn list<'a>(map: &'a Value, name: &str) -> &'a [Value] {
    field(map, name).map_or(&[], ValueExt::items)
}

fn contains(flags: &[Value], name: &str) -> bool {
    flags.iter().any(|flag| flag.text() == name)
}
