//! Compares the output of `redoubt cli` with that of redis-cli 7.0.15 byte for byte, and tests the interactive prompt.

use super::CaseContext;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::wait;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;

/// The timeout for a response from the CLI.
const REPLY_MS: u64 = 10_000;

/// The commands that run with each output format.
const COMMANDS: [&str; 14] = [
    "get s",
    "get none",
    "get bytes",
    "incr h",
    "dbsize",
    "hgetall none",
    "lrange l 0 11",
    "hmget h f1 none",
    "zrange z 0 1 withscores",
    "xrange x - +",
    "config get maxmemory*",
    "ping",
    "none",
    "set s value",
];
const FORMATS: [&str; 11] = [
    "",
    "--raw",
    "--no-raw",
    "--csv",
    "--json",
    "--quoted-json",
    "-3",
    "-3 --json",
    "-3 --csv",
    "-3 --no-raw",
    "-2 --json",
];
/// Shell command lines, without the CLI's name and port.
const LINES: [&str; 56] = [
    "-e incr h",
    "-e get s",
    "-n 3 dbsize",
    "-n 99 dbsize",
    "-r 3 ping",
    "-r 2 -i 0.1 ping",
    "-a wrong ping",
    "-a wrong --no-auth-warning ping",
    "--user who --pass wrong ping",
    "-x set in < lines",
    "-X TAG set in TAG < lines",
    "-X TAG set in v < lines",
    "< lines",
    "-e < lines",
    "--no-raw < lines",
    "--csv < lines",
    "-d -- lrange l 0 3",
    "-d , lrange l 0 3",
    r"-D '\n\n' lrange l 0 3",
    "--quoted-input get '\"s\"'",
    "--quoted-input get '\"s'",
    "--scan",
    "--scan --pattern 'k:1*'",
    "--scan --quoted-pattern '\"k:1*\"'",
    "--scan --pattern none",
    "--bigkeys",
    "--memkeys",
    "--memkeys --memkeys-samples 2",
    "--hotkeys",
    "--pipe < requests",
    "--pipe < refused",
    "--pipe --pipe-timeout 1 < /dev/null",
    "--latency",
    "--latency -i 1",
    "--latency --csv",
    "--latency --raw",
    "--rdb out.rdb",
    "--rdb none/out.rdb",
    "--functions-rdb out.rdb",
    "--eval program.lua s , argument",
    "--eval program.lua",
    "--eval refused.lua",
    "--eval none.lua",
    "--none",
    "-u http://host",
    "-u redis://127.0.0.1:$PORT/3 dbsize",
    "--show-pushes no ping",
    "--verbose ping",
    "-c get s",
    "-s none.sock ping",
    "-p 1 ping",
    "-h host.invalid ping",
    "info none",
    "object help",
    "multi",
    "--cluster help",
];
/// The input files of those command lines.
const FILES: [(&str, &str); 5] = [
    ("lines", "set in 1\nget in\nincr in\nnone\n\nget \"a b\"\n"),
    ("requests", "*3\r\n$3\r\nSET\r\n$2\r\nin\r\n$1\r\n1\r\n*2\r\n$4\r\nINCR\r\n$2\r\nin\r\n"),
    ("refused", "*2\r\n$4\r\nNONE\r\n$1\r\nv\r\n*2\r\n$4\r\nLPOP\r\n$1\r\ns\r\n"),
    ("program.lua", "return {KEYS[1], ARGV[1], redis.call('get', 's')}"),
    ("refused.lua", "return redis.call('none')"),
];

/// Checks that both CLIs produce the same output and exit status, against both a Redoubt and a Redis server.
pub fn lines(context: &CaseContext) -> Outcome {
    for (name, text) in FILES {
        fs::write(context.directory.join(name), text)?;
    }
    let replies = FORMATS.iter().flat_map(|format| COMMANDS.map(|line| format!("{format} {line}")));
    let lines: Vec<_> = replies.chain(LINES.map(str::to_owned)).collect();
    let mut findings = Vec::new();
    for queried in [&context.redoubt, &context.redis] {
        let server = filled(queried, context)?;
        let mut compare = |line: &str,
                           capture: &dyn Fn(&Program) -> Outcome<[String; 3]>|
         -> Outcome {
            let redis = capture(&context.redis)?;
            let redoubt = capture(&context.redoubt)?;
            if redis != redoubt {
                let server = queried.label();
                findings
                    .push(format!("{line}, against {server}: {redoubt:?} instead of {redis:?}"));
            }
            Ok(())
        };
        for line in &lines {
            compare(line, &|program| capture(program, context, server.port, line))?;
        }
        // A snapshot contains its replication offset, and its size is compared. Redis starts counting at its first
        // replica.
        follow(&context.redis, context, &server)?;
        server.wire()?.ok(&["SET", "s", &"v".repeat(1 << 16)])?;
        for diskless in ["yes", "no"] {
            server.wire()?.ok(&["CONFIG", "SET", "repl-diskless-sync", diskless])?;
            compare("--replica", &|program| follow(program, context, &server))?;
        }
    }
    ensure(findings.is_empty(), || findings.join("\n"))
}

/// Runs the CLI with `--replica` until the server closes the connection. Returns its exit status, output and errors.
fn follow(program: &Program, context: &CaseContext, server: &Node) -> Outcome<[String; 3]> {
    let mut client = program.client().ok_or_else(|| Failure::new("no redis-cli").missing())?;
    let [printed, errors] = ["said", "errors"].map(|name| context.directory.join(name));
    client.args(["-p", &server.port.to_string(), "--replica"]);
    client.stdin(Stdio::null()).stdout(File::create(&printed)?).stderr(File::create(&errors)?);
    let mut process = Process::spawn(client)?;
    wait::until("a replica", REPLY_MS, || {
        server.info("replication", "slave0").contains("state=online").then_some(())
    })?;
    let mut wire = server.wire()?;
    for arguments in [&["SET", "in", "a \"b\""][..], &["SELECT", "3"], &["RPUSH", "last", "1", "2"]]
    {
        wire.ok(arguments)?;
    }
    wire.ok(&["DEL", "last"])?;
    let shown = || fs::read_to_string(&printed).is_ok_and(|text| text.contains("\"DEL\""));
    wait::until("the last change", REPLY_MS, || shown().then_some(()))?;
    wire.ok(&["CLIENT", "KILL", "TYPE", "replica"])?;
    let status = process.wait(REPLY_MS)?;
    Ok([status.to_string(), fs::read_to_string(printed)?, fs::read_to_string(errors)?])
}

/// Starts a server of `program` with data of several types.
fn filled(program: &Program, context: &CaseContext) -> Outcome<Node> {
    // Without pings, the replication stream contains only the writes.
    let settings =
        ["maxmemory-policy allkeys-lfu", "repl-ping-replica-period 3600"].map(str::to_owned);
    // The path must not contain a space, which Redis rejects in `dir`.
    let directory = context.directory.join(program.label().replace(' ', "-"));
    let server = Node::server(program, &directory, ports::free(1)?, &settings)?;
    let mut wire = server.wire()?;
    for number in 0..60 {
        let text = number.to_string();
        let many = "v".repeat(number);
        wire.ok(&["SET", &format!("k:{text}"), &many])?;
        wire.ok(&["HSET", "h", &format!("f{text}"), &text])?;
        wire.ok(&["ZADD", "z", &text, &format!("m{text}")])?;
        wire.ok(&["RPUSH", "l", &text])?;
    }
    wire.ok(&["SET", "s", "value"])?;
    wire.ok(&["SET", "in", "1"])?;
    wire.ok(&["SET", "bytes", "a\nb\"\u{1}"])?;
    wire.ok(&["XADD", "x", "1-1", "f", "v"])?;
    Ok(server)
}

/// Runs the CLI in a shell and returns its exit status, output and errors. For modes with variable output, numbers are
/// masked, explanations are omitted and lines are sorted.
fn capture(
    program: &Program,
    context: &CaseContext,
    port: u16,
    line: &str,
) -> Outcome<[String; 3]> {
    let client = program.client().ok_or_else(|| Failure::new("no redis-cli").missing())?;
    let mut shell = Command::new("sh");
    let variables = client.get_envs().filter_map(|(name, value)| Some((name, value?)));
    shell.envs(variables).env("PORT", port.to_string());
    shell.args(["-c", &format!("\"$@\" {line}"), "sh"]).arg(client.get_program());
    shell.args(client.get_args()).args(["-p", &port.to_string()]);
    let output = shell.current_dir(&context.directory).stdin(Stdio::null()).output()?;
    let texts = [output.stdout, output.stderr].map(|bytes| {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if !line.starts_with("--") || FORMATS[1..6].iter().any(|format| line.starts_with(format)) {
            return text;
        }
        let mut lines: Vec<String> =
            text.lines().filter(|line| !is_explanation(line)).map(mask_numbers).collect();
        lines.sort_unstable();
        lines.join("\n")
    });
    let [printed, errors] = texts;
    Ok([output.status.to_string(), printed, errors])
}

/// Returns whether a line is an explanation for human readers, which each CLI words differently: a comment before a
/// report, or one of the closing notes of `--cluster help`. The help for placement rules, which only Redoubt has, is one too.
pub(super) fn is_explanation(line: &str) -> bool {
    line.starts_with("# ")
        || line.starts_with("  --cluster-yes  ")
        || line.contains("set-placement")
        || line.contains("--cluster-placement")
        || line
            .contains("check, fix, reshard, del-node, set-timeout, info, rebalance, call, import")
}

/// Replaces each number with `N`.
fn mask_numbers(line: &str) -> String {
    let mut text = String::new();
    for character in line.chars() {
        let is_number = character.is_ascii_digit() || (character == '.' && text.ends_with('N'));
        if !is_number {
            text.push(character);
        } else if !text.ends_with('N') {
            text.push('N');
        }
    }
    text
}

/// Keyboard input, and the text that must then appear on the terminal.
const TYPED: [(&str, &str); 13] = [
    ("set s", "value [NX|XX"),
    (" 1\r", "OK"),
    ("GETR\t", "GETRANGE"),
    ("\u{15}get s\r", "\"1\""),
    ("multi\r", "(TX)> "),
    ("discard\r", "OK"),
    ("subscribe channel\r", "(integer) 1"),
    ("\u{3}", "> "),
    ("monitor\r", "OK"),
    ("\u{3}", "> "),
    ("\u{12}get", "get s"),
    ("\r", "\"1\""),
    ("select 3\r", "[3]> "),
];

/// Checks hints, completion, history search, and leaving SUBSCRIBE and MONITOR with Ctrl-C on a terminal.
pub fn prompt(context: &CaseContext) -> Outcome {
    let server = filled(&context.redoubt, context)?;
    let client = context.redoubt.client().ok_or_else(|| Failure::new("cannot find the CLI"))?;
    let program = client.get_program().to_string_lossy().into_owned();
    // `script` from util-linux provides a pseudo-terminal.
    let mut command = Command::new("script");
    let line = format!("exec '{program}' cli -p {}", server.port);
    command.args(["--quiet", "--flush", "--return", "--command", &line, "/dev/null"]);
    command.env("TERM", "xterm").env("REDISCLI_HISTFILE", context.directory.join("history"));
    let mut process = Process::piped(command, &context.directory.join("terminal.log"))?;
    let missing = || Failure::new("the child process has no pipe");
    let mut keys = process.input().ok_or_else(missing)?;
    let mut screen = process.output().ok_or_else(missing)?;
    let (sender, shown) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = [0; 4096];
        while let Ok(count @ 1..) = screen.read(&mut bytes) {
            if sender.send(String::from_utf8_lossy(&bytes[..count]).into_owned()).is_err() {
                return;
            }
        }
    });
    for (typed, expected) in [("", "> ")].into_iter().chain(TYPED) {
        keys.write_all(typed.as_bytes())?;
        keys.flush()?;
        let mut seen = String::new();
        let found = wait::until(expected, REPLY_MS, || {
            seen.extend(shown.try_iter());
            seen.contains(expected).then_some(())
        });
        found.map_err(|failure| Failure::new(format!("{typed:?}: {failure}: {seen:?}")))?;
    }
    keys.write_all(b"quit\r")?;
    let status = process.wait(REPLY_MS)?;
    ensure(status.success(), || format!("the CLI exited with {status}"))
}
