//! Derives command shapes from the reply of Redis to `COMMAND DOCS`, so that no command or option is left out.
//!
//! Some shapes are malformed on purpose, to compare which arguments are accepted and which error comes first. A
//! malformed shape never moves a value into another role, because a count in the place of a timeout would block.

use base::random::Random;
use harness::failure::{Outcome, ensure};
use harness::wire::{ValueExt, Wire};
use resp::Value;

/// The groups of commands that work on keys, each with the pool of its keys.
const GROUPS: [(&str, &str); 11] = [
    ("array", "$array"),
    ("bitmap", "$string"),
    ("generic", "$any"),
    ("geo", "$geo"),
    ("hash", "$hash"),
    ("hyperloglog", "$log"),
    ("list", "$list"),
    ("set", "$set"),
    ("sorted-set", "$zset"),
    ("stream", "$stream"),
    ("string", "$string"),
];

/// The commands that involve other servers, have effects that depend on chance or on the clock, or report on internals.
const EXCLUDED: [&str; 8] =
    ["migrate", "wait", "waitaof", "spop", "xidmprecord", "pfdebug", "pfselftest", "arinfo"];

/// The comparison markers of the commands whose replies are not fully specified; see [`super::generator`].
const MARKERS: [(&str, &str); 3] = [
    (
        "~",
        "dump hrandfield hscan object|encoding object|freq object|help object|idletime object|refcount \
         randomkey scan srandmember sscan xgroup|help xinfo|help zrandmember zscan",
    ),
    (
        "=",
        "georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch hkeys hvals keys sdiff \
         sinter smembers sunion",
    ),
    (
        "@",
        "expiretime hexpiretime hpexpiretime hpttl httl pexpiretime pttl ttl xinfo|consumers xpending \
         xreadgroup",
    ),
];

/// The values of arguments, as a command or group, the names of the arguments, and a shape. The first row that matches
/// applies, and an empty command matches all.
const VALUES: &[(&str, &str, &str)] = &[
    ("argrep", "start end", "(-|+|$count)"),
    ("argrep", "string pattern", "$pattern"),
    ("array", "index start end size", "$small"),
    ("bitcount", "start end", "$index"),
    ("bitmap", "encoding", "(u8|i5|u63|i64|u64|i0)"),
    ("bitmap", "offset", "($bit|#$slot)"),
    ("bitpos", "bit", "(0|1|0|1|2)"),
    // Not for SET, to which Redis sends two replies if it has GET and a malformed digest.
    ("delex", "ifdeq-digest ifdne-digest", "($digest|0|zzzzzzzzzzzzzzzz)"),
    ("geo", "latitude longitude", "$degrees"),
    ("geo", "radius width height", "$radius"),
    ("hrandfield", "count", "$offset"),
    ("increx", "lowerbound upperbound", "($integer|$float)"),
    // Redis truncates a larger index to 32 bits, and overwrites another element.
    ("lset", "index", "$offset"),
    // A key that is set with a past time expires at an unspecified moment.
    ("msetex", "unix-time-seconds", "(4102444800|0|x)"),
    ("msetex", "unix-time-milliseconds", "(4102444800000|-1)"),
    ("restore", "ttl", "(0|-1|$span)"),
    ("scan", "type", "(string|zset|ARRAY)"),
    ("setbit", "value", "(0|1|0|1|2)"),
    ("setrange", "offset", "$bit"),
    ("srandmember", "count", "$offset"),
    ("xadd", "threshold", "($seq|$id)"),
    ("xclaim", "ms", "(0|-1|x)"),
    ("xread", "milliseconds", "(1|1|-1|x)"),
    ("xread", "id", "($id|\\$|+|>)"),
    ("xreadgroup", "milliseconds", "(1|1|-1|x)"),
    ("xreadgroup", "id", "(>|>|$id|\\$)"),
    ("xtrim", "threshold", "($seq|$id)"),
    ("stream", "start end", "$range"),
    ("stream", "id last-id lastid max-deleted-id stream-id", "$id"),
    ("stream", "min-idle-time", "(0|0|0|4102444800000|-1|x)"),
    ("stream", "pid iid", "$field"),
    ("zincrby", "increment", "$score"),
    ("zrandmember", "count", "$offset"),
    ("", "by-pattern", "nosort"),
    ("", "get-pattern", "(#|string-*|hash-*->a)"),
    ("", "consumer", "$consumer"),
    ("", "cursor", "(0|0|0|7|-1|$odd)"),
    ("", "db destination-db", "(0|1|2|7|-1|x|100|4102444800)"),
    ("", "field", "$field"),
    ("", "group", "$group"),
    ("", "ifdeq-digest ifdne-digest", "$digest"),
    ("", "element member member1 member2 pivot", "$element"),
    ("", "index start stop end offset rank", "$index"),
    ("", "count limit len num-matches entriesread entries-added min-match-len", "$count"),
    ("", "milliseconds seconds", "$span"),
    ("", "score", "$score"),
    ("", "timeout", "(0.001|0.001|0.001|-1|x|1e300)"),
    ("", "weight", "$weight"),
];

/// The commands that take ranges of members, which are defined only for equal scores.
const LEXICOGRAPHIC: [&str; 4] = ["zlexcount", "zrangebylex", "zremrangebylex", "zrevrangebylex"];

/// The documented commands.
pub struct Grammar {
    commands: Vec<Command>,
}

struct Command {
    /// The name in lowercase, with `|` before a subcommand.
    name: String,
    group: String,
    keys: &'static str,
    arguments: Vec<Value>,
}

impl Grammar {
    /// Reads the commands of the server behind `wire`, which must use RESP2.
    ///
    /// # Errors
    /// Returns an error if the connection fails, or a group has no commands.
    pub fn read(wire: &mut Wire) -> Outcome<Grammar> {
        let docs = wire.ok(&["COMMAND", "DOCS"])?;
        let mut commands = Vec::new();
        for entry in docs.items().chunks(2) {
            let subcommands = list(&entry[1], "subcommands");
            let entries = if subcommands.is_empty() { entry } else { subcommands };
            commands.extend(entries.chunks(2).filter_map(Command::new));
        }
        for (group, _) in GROUPS {
            let is_documented = commands.iter().any(|command| command.group == group);
            ensure(is_documented, || format!("COMMAND DOCS has no command in the group {group}"))?;
        }
        // The order of the reply differs from one process to the next.
        commands.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Grammar { commands })
    }

    /// Returns the shape of a random command.
    pub fn shape(&self, random: &mut Random) -> String {
        let command = &self.commands[below(random, self.commands.len())];
        let repetitions = 1 + below(random, 3);
        let is_malformed = random.one_in(5);
        let mut walk = Walk { command, random, repetitions, is_malformed };
        let mut parts = walk.sequence(&command.arguments);
        if is_malformed && random.one_in(4) {
            parts.push("x".to_owned());
        }
        if parts.iter().any(|part| part.contains("ACKED")) && has_word("xadd xtrim", &command.name)
        {
            "$queue".clone_into(&mut parts[0]);
        }
        let is_marked = |(_, names): &&(&str, &str)| has_word(names, &command.name);
        let marker = match MARKERS.iter().find(is_marked) {
            Some((marker, _)) => marker,
            None if command.name == "hgetall" => "%",
            // The members of a set have no order.
            None if parts.iter().any(|part| part.contains("nosort")) => "=",
            None => "",
        };
        format!("{marker} {} {}", command.name.replace('|', " ").to_uppercase(), parts.join(" "))
    }
}

impl Command {
    fn new(entry: &[Value]) -> Option<Command> {
        let [name, docs] = entry else { return None };
        let name = name.text();
        let group = docs.field("group");
        let (_, keys) = GROUPS.iter().find(|(known, _)| *known == group)?;
        let keys = match name.as_str() {
            name if EXCLUDED.contains(&name) => return None,
            name if LEXICOGRAPHIC.contains(&name) => "$flat",
            "sort" | "sort_ro" => "$list",
            _ => keys,
        };
        Some(Command { name, group, keys, arguments: list(docs, "arguments").to_vec() })
    }
}

/// A random path through the arguments of one command.
struct Walk<'a> {
    command: &'a Command,
    random: &'a mut Random,
    /// The length of every list in the command, so that keys, weights and IDs correspond.
    repetitions: usize,
    is_malformed: bool,
}

impl Walk<'_> {
    /// Returns one part for each of `arguments` that is given.
    fn sequence(&mut self, arguments: &[Value]) -> Vec<String> {
        let mut parts: Vec<String> = Vec::new();
        let mut was_option = false;
        for argument in arguments {
            let is_optional = has_flag(argument, "optional");
            if is_optional && !self.random.one_in(3) {
                continue;
            }
            let is_option = is_keyword(argument);
            let part = self.argument(argument);
            // Redoubt refuses a second destination, which the key specifications of Redis miss, and conflicting
            // conditions of SET in any order. It lets XGROUP repeat its options.
            let is_repeatable = !part.starts_with("STORE")
                && !part.starts_with("IF")
                && !self.command.name.starts_with("xgroup");
            parts.push(part);
            if is_option && was_option && self.errs(3) {
                let last = parts.len() - 1;
                parts.swap(last - 1, last);
            }
            // The second may be another alternative, which conflicts with the first.
            if is_option && is_repeatable && self.errs(4) {
                parts.push(self.argument(argument));
            }
            was_option = is_option;
        }
        parts
    }

    fn argument(&mut self, argument: &Value) -> String {
        let count = if has_flag(argument, "multiple") { self.repetitions } else { 1 };
        let token = argument.field("token");
        let mut words = Vec::new();
        for number in 0..count {
            if !token.is_empty() && (number == 0 || has_flag(argument, "multiple_token")) {
                words.push(token.replace('$', "\\$"));
            }
            words.push(self.value(argument));
        }
        words.join(" ")
    }

    fn value(&mut self, argument: &Value) -> String {
        let name = argument.field("name");
        let children = list(argument, "arguments");
        match argument.field("type").as_str() {
            "block" => self.sequence(children).join(" "),
            "oneof" => {
                // An automatic stream ID depends on the clock.
                let choices: Vec<_> =
                    children.iter().filter(|child| child.field("token") != "*").collect();
                let choice = choices[below(self.random, choices.len())];
                self.argument(choice)
            }
            "pure-token" => String::new(),
            "key" => self.command.keys.to_owned(),
            _ if ["numkeys", "numfields", "numids"].contains(&name.as_str()) => self.count(),
            kind => self.scalar(&name, kind).to_owned(),
        }
    }

    fn count(&mut self) -> String {
        if self.errs(3) { "(0|-1|x|9|4102444800)".to_owned() } else { self.repetitions.to_string() }
    }

    fn scalar(&self, name: &str, kind: &str) -> &'static str {
        let command = self.command;
        let is_range = command.group == "sorted-set" && has_word("min max start stop", name);
        match command.name.as_str() {
            lexicographic if is_range && LEXICOGRAPHIC.contains(&lexicographic) => return "$lex",
            "zrange" | "zrangestore" if is_range => return "($index|$bound)",
            _ if is_range && kind == "double" => return "$bound",
            _ => {}
        }
        let applies = |(scope, names, _): &&(&str, &str, &str)| {
            ["", &command.name, &command.group].contains(scope) && has_word(names, name)
        };
        match (VALUES.iter().find(applies), kind) {
            (Some((_, _, shape)), _) => shape,
            (None, "integer") => "$integer",
            (None, "double") => "$float",
            (None, "unix-time") if name.ends_with("milliseconds") => "$instant",
            (None, "unix-time") => "$date",
            (None, "pattern") => "$pattern",
            (None, _) => "$text",
        }
    }

    /// Returns whether to make a mistake here, which a malformed command does once in `times`.
    fn errs(&mut self, times: u64) -> bool {
        self.is_malformed && self.random.one_in(times)
    }
}

/// Returns whether `argument` always starts with a keyword.
fn is_keyword(argument: &Value) -> bool {
    !argument.field("token").is_empty()
        || argument.field("type") == "oneof" && list(argument, "arguments").iter().all(is_keyword)
}

fn has_flag(argument: &Value, flag: &str) -> bool {
    list(argument, "flags").iter().any(|found| found.text() == flag)
}

fn has_word(words: &str, word: &str) -> bool {
    words.split(' ').any(|found| found == word)
}

fn list<'a>(map: &'a Value, name: &str) -> &'a [Value] {
    let pair = map.items().chunks_exact(2).find(|pair| pair[0].text() == name);
    pair.map_or(&[], |pair| pair[1].items())
}

fn below(random: &mut Random, len: usize) -> usize {
    usize::try_from(random.below(len as u64)).unwrap_or(0)
}
