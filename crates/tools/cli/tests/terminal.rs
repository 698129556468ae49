//! Tests of the prompt on a pseudo-terminal: hints, TAB, Ctrl-R and `~/.redisclirc`.
//!
//! The test binary runs itself on the terminal as the client. The server is a thread of the test.

#![allow(clippy::unwrap_used, reason = "this file is a test without the standard harness")]

use resp::{Arguments, Limits, Parser, Progress};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, channel};
use std::thread::spawn;
use std::time::Duration;

/// The environment variable that makes this binary run as the client.
const IS_CLIENT: &str = "TEST_IS_CLIENT";
/// The timeout for expected output.
const TIMEOUT: Duration = Duration::from_secs(20);

fn main() {
    if std::env::var_os(IS_CLIENT).is_some() {
        let words: Vec<_> = std::env::args_os().skip(1).collect();
        std::process::exit(cli::run("redis-cli", &words));
    }
    preferences_are_read_first();
    arguments_are_shown_and_names_completed();
    history_is_searchable();
    pasted_lines_are_run_one_by_one();
}

/// A client running on a pseudo-terminal.
struct Terminal {
    client: Child,
    keys: File,
    screen: Receiver<Vec<u8>>,
    output: String,
}

impl Terminal {
    /// Starts a client with `preferences` as its `.redisclirc`.
    fn open(home: &tempfile::TempDir, preferences: &str) -> Terminal {
        std::fs::write(home.path().join(".redisclirc"), preferences).unwrap();
        let keys = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&keys).unwrap();
        unlockpt(&keys).unwrap();
        let name = ptsname(&keys, Vec::new()).unwrap().into_string().unwrap();
        let end = || File::options().read(true).write(true).open(&name).unwrap();
        let client = Command::new(std::env::current_exe().unwrap())
            .args(["-p", &server().to_string()])
            .env_clear()
            .env(IS_CLIENT, "1")
            .env("HOME", home.path())
            .env("TERM", "xterm")
            .stdin(end())
            .stdout(end())
            .stderr(end())
            .spawn()
            .unwrap();
        let (show, screen) = channel();
        let mut shown = File::from(keys.try_clone().unwrap());
        spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = shown.read(&mut bytes) {
                let _ = show.send(bytes[..count].to_vec());
            }
        });
        Terminal { client, keys: File::from(keys), screen, output: String::new() }
    }

    fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).unwrap();
    }

    /// Waits until `text` is displayed, and returns the output up to that point.
    fn expect(&mut self, text: &str) -> String {
        loop {
            if let Some(at) = self.output.find(text) {
                let rest = self.output.split_off(at + text.len());
                return std::mem::replace(&mut self.output, rest);
            }
            let Ok(bytes) = self.screen.recv_timeout(TIMEOUT) else {
                panic!("waited in vain for {text:?}; shown was {:?}", self.output)
            };
            self.output.push_str(&String::from_utf8_lossy(&bytes));
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.client.kill();
        let _ = self.client.wait();
    }
}

/// Starts a mock server that echoes every request and documents two commands.
fn server() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    spawn(move || listener.incoming().flatten().for_each(serve));
    port
}

fn serve(mut stream: TcpStream) {
    let mut parser = Parser::new();
    let mut arguments = Arguments::new();
    let mut buffer = Vec::new();
    loop {
        match parser.parse(&buffer, &Limits::default(), &mut arguments).unwrap() {
            Progress::Complete { consumed } => {
                let words: Vec<String> = arguments
                    .iter(&buffer)
                    .map(|word| String::from_utf8_lossy(word).into_owned())
                    .collect();
                buffer.drain(..consumed);
                let reply = match words.join(" ").as_str() {
                    "COMMAND DOCS" => docs(),
                    other => format!("+answer to {other}\r\n"),
                };
                stream.write_all(reply.as_bytes()).unwrap();
            }
            Progress::Empty { consumed } => drop(buffer.drain(..consumed)),
            Progress::Incomplete { .. } => {
                let mut bytes = [0; 4096];
                match stream.read(&mut bytes) {
                    Ok(count) if count > 0 => buffer.extend_from_slice(&bytes[..count]),
                    _ => return,
                }
            }
        }
    }
}

/// Returns the COMMAND DOCS reply for GET and SET.
fn docs() -> String {
    let argument = |name: &str| format!("*4\r\n+name\r\n+{name}\r\n+type\r\n+string\r\n");
    let command = |name: &str, arguments: &[&str]| {
        let list: String = arguments.iter().map(|name| argument(name)).collect();
        format!("+{name}\r\n*2\r\n+arguments\r\n*{}\r\n{list}", arguments.len())
    };
    format!("*4\r\n{}{}", command("get", &["key"]), command("set", &["key", "value"]))
}

fn preferences_are_read_first() {
    let home = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(&home, ":set nohints\n:set colours\nbogus\n");
    terminal.expect(".redisclirc: unknown redis-cli preference 'colours'");
    terminal.expect(".redisclirc: unknown redis-cli internal command 'bogus'");
    terminal.expect("> ");
    terminal.press("set k\r");
    let shown = terminal.expect("answer to set k");
    assert!(!shown.contains("value"), "{shown:?}");
    terminal.expect("> ");
    terminal.press(":set hints\r");
    terminal.expect("> ");
    terminal.press("set k");
    terminal.expect("\x1b[90m value\x1b[0m");
}

fn arguments_are_shown_and_names_completed() {
    let home = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(&home, "");
    terminal.expect("> ");
    terminal.press("set ");
    terminal.expect("\x1b[90mkey value\x1b[0m");
    terminal.press("k ");
    terminal.expect("\x1b[90mvalue\x1b[0m");
    terminal.press("v\r");
    terminal.expect("answer to set k v");
    terminal.expect("> ");
    terminal.press("ge\t k\r");
    terminal.expect("answer to GET k");
}

fn history_is_searchable() {
    let home = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(&home, "");
    for line in ["echo one", "ping two"] {
        terminal.expect("> ");
        terminal.press(&format!("{line}\r"));
        terminal.expect(&format!("answer to {line}"));
    }
    terminal.expect("> ");
    // Ctrl-R
    terminal.press("\x12ech");
    terminal.expect("echo one");
    terminal.press("\r");
    terminal.expect("answer to echo one");
    drop(terminal);
    let mut later = Terminal::open(&home, "");
    later.expect("> ");
    later.press("\x12two");
    later.expect("ping two");
    later.press("\r");
    later.expect("answer to ping two");
}

fn pasted_lines_are_run_one_by_one() {
    let home = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(&home, "");
    terminal.expect("> ");
    terminal.press("echo one\recho two\recho three\r");
    for line in ["one", "two", "three"] {
        terminal.expect(&format!("answer to echo {line}"));
    }
}
