//! `redoubt cli` beside redis-cli 7.0.15: what scripts read of it, byte for byte, and the prompt on a terminal.

use super::Stage;
use crate::failure::{Failure, Outcome, ensure};
use crate::node::Node;
use crate::process::Process;
use crate::program::Program;
use crate::wait;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;

/// How long the prompt may take to answer.
const ANSWER_MS: u64 = 10_000;

/// Each way to write replies is tried with each of these.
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
/// The rest of a shell's line behind the client and its port.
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
/// What is in the files that they read.
const FILES: [(&str, &str); 5] = [
    ("lines", "set in 1\nget in\nincr in\nnone\n\nget \"a b\"\n"),
    ("requests", "*3\r\n$3\r\nSET\r\n$2\r\nin\r\n$1\r\n1\r\n*2\r\n$4\r\nINCR\r\n$2\r\nin\r\n"),
    ("refused", "*2\r\n$4\r\nNONE\r\n$1\r\nv\r\n*2\r\n$4\r\nLPOP\r\n$1\r\ns\r\n"),
    ("program.lua", "return {KEYS[1], ARGV[1], redis.call('get', 's')}"),
    ("refused.lua", "return redis.call('none')"),
];

/// Both clients say and end alike, asked one after the other, whichever server they ask.
pub fn lines(stage: &Stage) -> Outcome {
    for (name, text) in FILES {
        fs::write(stage.folder.join(name), text)?;
    }
    let replies = FORMATS.iter().flat_map(|format| COMMANDS.map(|line| format!("{format} {line}")));
    let lines: Vec<_> = replies.chain(LINES.map(str::to_owned)).collect();
    let mut findings = Vec::new();
    for asked in [&stage.ours, &stage.stock] {
        let server = filled(asked, stage)?;
        let mut compare = |line: &str, say: &dyn Fn(&Program) -> Outcome<[String; 3]>| -> Outcome {
            let (stock, ours) = (say(&stage.stock)?, say(&stage.ours)?);
            if stock != ours {
                let server = asked.label();
                findings.push(format!("{line}, of {server}: {ours:?} instead of {stock:?}"));
            }
            Ok(())
        };
        for line in &lines {
            compare(line, &|program| say(program, stage, server.port, line))?;
        }
        // A snapshot says where in the stream it was cut, and its size is compared. Stock counts from the first replica on.
        follow(&stage.stock, stage, &server)?;
        server.wire()?.ok(&["SET", "s", &"v".repeat(1 << 16)])?;
        for diskless in ["yes", "no"] {
            server.wire()?.ok(&["CONFIG", "SET", "repl-diskless-sync", diskless])?;
            compare("--replica", &|program| follow(program, stage, &server))?;
        }
    }
    ensure(findings.is_empty(), || findings.join("\n"))
}

/// What a client ends with and says that is shown what replicas are sent, until the server closes its connection.
fn follow(program: &Program, stage: &Stage, server: &Node) -> Outcome<[String; 3]> {
    let mut client = program.client().ok_or_else(|| Failure::new("no redis-cli").missing())?;
    let [said, errors] = ["said", "errors"].map(|name| stage.folder.join(name));
    client.args(["-p", &server.port.to_string(), "--replica"]);
    client.stdin(Stdio::null()).stdout(File::create(&said)?).stderr(File::create(&errors)?);
    let mut process = Process::spawn(client)?;
    wait::until("a replica", ANSWER_MS, || {
        server.info("replication", "slave0").contains("state=online").then_some(())
    })?;
    let mut wire = server.wire()?;
    for words in [&["SET", "in", "a \"b\""][..], &["SELECT", "3"], &["RPUSH", "last", "1", "2"]] {
        wire.ok(words)?;
    }
    wire.ok(&["DEL", "last"])?;
    let shown = || fs::read_to_string(&said).is_ok_and(|text| text.contains("\"DEL\""));
    wait::until("the last change", ANSWER_MS, || shown().then_some(()))?;
    wire.ok(&["CLIENT", "KILL", "TYPE", "replica"])?;
    let status = process.wait(ANSWER_MS)?;
    Ok([status.to_string(), fs::read_to_string(said)?, fs::read_to_string(errors)?])
}

/// A server of `program` with some of everything.
fn filled(program: &Program, stage: &Stage) -> Outcome<Node> {
    // Nothing but what is written is told to replicas.
    let settings =
        ["maxmemory-policy allkeys-lfu", "repl-ping-replica-period 3600"].map(str::to_owned);
    // Stock takes no name with a blank there.
    let folder = stage.folder.join(program.label().replace(' ', "-"));
    let server = Node::server(program, &folder, ports::free(1)?, &settings)?;
    let mut wire = server.wire()?;
    for number in 0..60 {
        let (text, many) = (number.to_string(), "v".repeat(number));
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

/// What a client ends with and says in a shell. Figures of the moment are taken for alike, and so is the order of lines where
/// stock's follows from chance.
fn say(program: &Program, stage: &Stage, port: u16, line: &str) -> Outcome<[String; 3]> {
    let client = program.client().ok_or_else(|| Failure::new("no redis-cli").missing())?;
    let mut shell = Command::new("sh");
    let variables = client.get_envs().filter_map(|(name, value)| Some((name, value?)));
    shell.envs(variables).env("PORT", port.to_string());
    shell.args(["-c", &format!("\"$@\" {line}"), "sh"]).arg(client.get_program());
    shell.args(client.get_args()).args(["-p", &port.to_string()]);
    let output = shell.current_dir(&stage.folder).stdin(Stdio::null()).output()?;
    let texts = [output.stdout, output.stderr].map(|bytes| {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if !line.starts_with("--") || FORMATS[1..6].iter().any(|format| line.starts_with(format)) {
            return text;
        }
        let mut lines: Vec<String> = text.lines().map(without_figures).collect();
        lines.sort_unstable();
        lines.join("\n")
    });
    let [said, errors] = texts;
    Ok([output.status.to_string(), said, errors])
}

/// `N` in the place of each number.
fn without_figures(line: &str) -> String {
    let mut text = String::new();
    for letter in line.chars() {
        let is_figure = letter.is_ascii_digit() || (letter == '.' && text.ends_with('N'));
        if !is_figure {
            text.push(letter);
        } else if !text.ends_with('N') {
            text.push('N');
        }
    }
    text
}

/// What is typed, and what must stand on the terminal then.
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

/// On a terminal there are hints, completion, a history that is searched, and a way back from what has no end.
pub fn prompt(stage: &Stage) -> Outcome {
    let server = filled(&stage.ours, stage)?;
    let client = stage.ours.client().ok_or_else(|| Failure::new("no client"))?;
    let program = client.get_program().to_string_lossy().into_owned();
    // Util-linux's `script` has terminals for others.
    let mut command = Command::new("script");
    let line = format!("exec '{program}' cli -p {}", server.port);
    command.args(["--quiet", "--flush", "--return", "--command", &line, "/dev/null"]);
    command.env("TERM", "xterm").env("REDISCLI_HISTFILE", stage.folder.join("history"));
    let mut process = Process::piped(command, &stage.folder.join("terminal.log"))?;
    let missing = || Failure::new("no pipe");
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
        let found = wait::until(expected, ANSWER_MS, || {
            seen.extend(shown.try_iter());
            seen.contains(expected).then_some(())
        });
        found.map_err(|failure| Failure::new(format!("{typed:?}: {failure}: {seen:?}")))?;
    }
    keys.write_all(b"quit\r")?;
    let status = process.wait(ANSWER_MS)?;
    ensure(status.success(), || format!("it ended with {status}"))
}
