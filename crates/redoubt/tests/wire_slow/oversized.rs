//! Sends every command of the table oversized, deeply nested and repeated arguments. The server must reply to each
//! request without a panic, and stay below a memory cap.
//!
//! A command's row yields its shortest request, and one more for each option. Each argument of those is then varied on
//! its own, so that the rest of the request stays valid and reaches the code that uses the argument.

use crate::support::budget::peak_bytes;
use crate::support::server::{Server, request};
use engine::Command;
use spec::{Arg, ArgKind, Flag};
use std::io::{ErrorKind, Read, Write};
use std::ops::Range;

/// The resident memory that the server may add. It is below the size of a reply that repeats a large value.
const MEMORY_CAP_BYTES: u64 = 160 << 20;
const LARGE_BYTES: usize = 256 << 10;
const REPETITIONS: usize = 1_000;
const LEVELS: usize = 20_000;

/// The commands whose purpose is to stop the server, pause it, or connect to another one.
const EXCLUDED: [&str; 6] =
    ["shutdown", "client pause", "replicaof", "slaveof", "migrate", "failover"];

const NUMBERS: [&str; 4] = ["9223372036854775807", "-9223372036854775807", "2000000000", "-60000"];

/// Nested and chained texts in each syntax: a prefix, a repeated opening, the center, a repeated closing and a suffix.
const NESTINGS: [[&str; 5]; 9] = [
    ["", "(", "1", ")", ""],
    ["", "[", "1", "]", ""],
    ["", "-", "1", "", ""],
    ["", "1+", "1", "", ""],
    ["", "*x", "y", "", ""],
    ["$", "..*", "", "", ""],
    ["$[?", "(", "@", ")", "]"],
    ["$[?", "@||", "@", "", "]"],
    ["return ", "{", "1", "}", ""],
];

/// The commands that create the key `k` for each group. `LARGE` stands for a large string.
const DATA: &[(&str, &str)] = &[
    ("array", "arset k 1 LARGE"),
    ("bitmap", "setbit k 1000 1"),
    ("generic", "rpush k 1 2; set 1 LARGE"),
    ("geo", "geoadd k 1 1 1 1 1 LARGE"),
    ("hash", "hset k 1 LARGE"),
    ("hyperloglog", "pfadd k 1"),
    ("list", "rpush k 1 LARGE"),
    ("set", "sadd k 1 LARGE"),
    ("sorted-set", "zadd k 1 1 1 LARGE"),
    ("stream", "xadd k 1 1 LARGE; xgroup create k 1 0; xreadgroup group 1 1 streams k >"),
    ("string", "set k LARGE"),
    ("json", r#"json.set k $ [[[1]],{"a":"LARGE"}]"#),
    ("timeseries", "ts.add k 1 1 labels a 1 b LARGE; ts.add k 2000000000 1"),
    ("bloom", "bf.add k 1"),
    ("cuckoo", "cf.add k 1"),
    ("cms", "cms.initbydim k 100 10"),
    ("topk", "topk.reserve k 2; topk.add k 1"),
    ("tdigest", "tdigest.create k; tdigest.add k 1 2"),
    ("vectorset", "vadd k values 1 1 1; vadd k values 1 2 LARGE"),
    ("search", "ft.create 1 schema t text n numeric; hset k t hello n 1 body LARGE"),
];

/// Valid values of the arguments for which `1` is not valid.
const VALUES: [(&str, &str); 11] = [
    ("aggregator", "sum"),
    ("aggregators", "sum"),
    ("encoding", "u8"),
    ("filterExpr", "a=1"),
    ("json-string", "\"x\""),
    ("path", "$..*"),
    ("query", "hello"),
    ("reducer", "sum"),
    ("script", "return ARGV"),
    ("toTimestamp", "+"),
    ("vector", "1111"),
];

/// Options that the rows do not describe, between the words before and after them.
const OPTIONS: &[(&str, &str, &[&str], &str)] = &[
    ("ft.create", "new", &["FILTER 1", "PREFIX 1 k", "STOPWORDS 1 a"], "SCHEMA t TEXT"),
    (
        "ft.create",
        "new SCHEMA",
        &["t TEXT", "v VECTOR HNSW 8 TYPE FLOAT32 DIM 1 M 4 DISTANCE_METRIC L2"],
        "",
    ),
    (
        "ft.search",
        "1 hello",
        &[
            "RETURN 1 body",
            "HIGHLIGHT TAGS a b",
            "SUMMARIZE FRAGS 1 LEN 1",
            "LIMIT 0 1",
            "PARAMS 2 a b",
            "FILTER n 0 1",
            "SLOP 1",
        ],
        "",
    ),
    (
        "ft.aggregate",
        "1 * LOAD *",
        &[
            "APPLY format('%s%s',@body,@body) AS body",
            "FILTER @n",
            "SORTBY 1 @body MAX 1",
            "GROUPBY 1 @n REDUCE TOLIST 1 @body AS body",
            "GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @n 1",
            "WITHCURSOR COUNT 1",
        ],
        "",
    ),
];

/// The arguments of a valid request, and those among them that are varied.
struct Template {
    words: Vec<String>,
    varied: Range<usize>,
}

impl Template {
    fn new(words: Vec<String>) -> Template {
        Template { varied: 0..words.len(), words }
    }

    fn between(self, before: &[String], after: &[String]) -> Template {
        let varied = self.varied.start + before.len()..self.varied.end + before.len();
        Template { words: [before, &self.words, after].concat(), varied }
    }

    /// Returns the requests in which an argument is replaced by one of `texts` or [`NUMBERS`], or a few are repeated.
    fn variants<'a>(&'a self, texts: &'a [String], count: &'a str) -> Vec<Vec<&'a str>> {
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        let replace = |range: Range<usize>, new: &[&'a str]| {
            [&words[..range.start], new, &words[range.end..]].concat()
        };
        let mut variants = Vec::new();
        for at in self.varied.clone() {
            let is_keyword = words[at].starts_with(char::is_uppercase);
            if words[at] != "k" && !is_keyword {
                let values = texts.iter().map(String::as_str).chain(NUMBERS);
                variants.extend(values.map(|value| replace(at..at + 1, &[value])));
            }
            let mut ends = vec![at + 1, self.varied.end];
            ends.dedup();
            for end in ends {
                let mut repeated = replace(at..end, &words[at..end].repeat(REPETITIONS));
                variants.push(repeated.clone());
                if at > 0 && words[at - 1] == "1" {
                    repeated[at - 1] = count;
                    variants.push(repeated);
                }
            }
        }
        variants
    }
}

/// Returns the template with only the required `args`, and then one for each other way to give one of them.
fn templates(args: &[Arg]) -> Vec<Template> {
    let required = |args: &[Arg]| -> Vec<String> {
        args.iter()
            .filter(|arg| !arg.optional)
            .flat_map(|arg| forms(arg).swap_remove(0).words)
            .collect()
    };
    let mut all = vec![Template::new(required(args))];
    for (at, arg) in args.iter().enumerate() {
        let before = required(&args[..at]);
        let after = required(&args[at + 1..]);
        let others = forms(arg).into_iter().skip(usize::from(!arg.optional));
        all.extend(others.map(|form| form.between(&before, &after)));
    }
    all
}

/// Returns the ways to give `arg`.
fn forms(arg: &Arg) -> Vec<Template> {
    let value = VALUES.iter().find(|(name, _)| *name == arg.name).map_or("1", |(_, value)| value);
    let values = match arg.kind {
        ArgKind::OneOf(choices) => choices.iter().flat_map(forms).collect(),
        ArgKind::Block(parts) => templates(parts),
        ArgKind::Word => vec![Template::new(Vec::new())],
        ArgKind::Key => vec![Template::new(split("k"))],
        ArgKind::Pattern => vec![Template::new(split("*"))],
        _ => vec![Template::new(vec![value.to_owned()])],
    };
    let token = split(arg.token.unwrap_or_default());
    let mut forms: Vec<_> = values.into_iter().map(|value| value.between(&token, &[])).collect();
    forms[0].varied.start = 0;
    forms
}

fn split(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// Sends `words` on a new connection, and returns the reply.
fn exchange(server: &Server, command: &Command, words: &[&str]) -> Vec<u8> {
    let mut bytes = request(words);
    if command.spec.flags.contains(&Flag::Blocking) || words[0].starts_with("wait") {
        bytes = [b"MULTI\r\n", &*bytes, b"EXEC\r\n"].concat();
    }
    bytes.extend(b"QUIT\r\n");
    let mut stream = server.connect().stream;
    let mut reply = Vec::new();
    let result = stream.write_all(&bytes).and_then(|()| match words[0] {
        // A replica's connection stays open.
        "sync" | "psync" => stream.read(&mut [0]),
        _ => stream.read_to_end(&mut reply),
    });
    let has_timed_out = result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    assert!(!has_timed_out, "no reply to {}", abbreviate(words));
    reply
}

fn abbreviate(words: &[&str]) -> String {
    let start: Vec<_> = words.iter().take(16).map(|word| format!("{word:.24}")).collect();
    format!("{} ({} arguments)", start.join(" "), words.len())
}

/// Sends all variants of the command `name`.
fn check(server: &Server, cap_bytes: u64, name: &str, command: &Command, texts: &[String]) {
    let mut client = server.connect();
    let large = &texts[0];
    let data = DATA.iter().filter(|(group, _)| *group == command.spec.group.name());
    let lines = ["flushdb"].into_iter().chain(data.flat_map(|(_, lines)| lines.split("; ")));
    let setup: Vec<Vec<_>> = lines
        .map(|line| line.split(' ').map(|word| word.replace("LARGE", large)).collect())
        .collect();
    let mut all = templates(command.spec.args);
    for (_, before, options, after) in OPTIONS.iter().filter(|option| option.0 == name) {
        all.extend(
            options
                .iter()
                .map(|option| Template::new(split(option)).between(&split(before), &split(after))),
        );
    }
    let count = REPETITIONS.to_string();
    let mut needs_setup = true;
    for arguments in all.iter().flat_map(|template| template.variants(texts, &count)) {
        for words in setup.iter().filter(|_| needs_setup) {
            let reply = client.call(&words.iter().map(String::as_str).collect::<Vec<_>>());
            assert!(!reply.is_error(), "{} for {name}: {reply:?}", words[0]);
        }
        let mut words: Vec<&str> = name.split(' ').chain(arguments).collect();
        let mut reply = exchange(server, command, &words);
        let contains = |reply: &[u8], text| {
            String::from_utf8_lossy(&reply[..reply.len().min(100)]).contains(text)
        };
        if words.get(1) == Some(&"k") && contains(&reply, "exists") {
            words[1] = "new";
            reply = exchange(server, command, &words);
        }
        assert!(!contains(&reply, "internal error"), "{} panics", abbreviate(&words));
        let peak = peak_bytes(server).unwrap_or_else(|| panic!("{} aborts", abbreviate(&words)));
        assert!(peak < cap_bytes, "{} takes {} MB", abbreviate(&words), peak >> 20);
        needs_setup = command.spec.flags.contains(&Flag::Write) && !reply.starts_with(b"-");
    }
}

fn check_all(commands: impl IntoIterator<Item = &'static Command>) {
    // Each further event loop would raise the peak when it gets its first client.
    let options = "--maxmemory 32mb --maxmemory-request 4mb --request-work-limit 1000000 --proto-max-bulk-len 8mb \
                   --repl-diskless-sync-delay 0 --loglevel nothing --io-threads 2";
    let server = Server::start(&options.split(' ').collect::<Vec<_>>());
    let cap_bytes = peak_bytes(&server).unwrap() + MEMORY_CAP_BYTES;
    let mut texts = vec!["x".repeat(LARGE_BYTES)];
    texts.extend(NESTINGS.map(|[prefix, opening, center, closing, suffix]| {
        [prefix, &opening.repeat(LEVELS), center, &closing.repeat(LEVELS), suffix].concat()
    }));
    for command in commands {
        let name = command.spec.name;
        let subcommands =
            command.subcommands.iter().map(|one| (format!("{name} {}", one.spec.name), &**one));
        for (name, command) in subcommands.chain([(name.to_owned(), command)]) {
            if !EXCLUDED.contains(&&*name) {
                check(&server, cap_bytes, &name, command, &texts);
            }
        }
    }
    assert!(server.connect().call(&["set", "last", "1"]).is_status("OK"));
}

#[test]
fn no_core_command_aborts_or_hangs_the_server() {
    check_all(commands::all());
}

#[test]
fn no_command_of_an_extension_aborts_or_hangs_the_server() {
    check_all(bundle::registry().commands());
}
