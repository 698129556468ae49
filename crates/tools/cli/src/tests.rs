//! End-to-end tests of the client against a mock server on loopback. The expected output and exit codes are those of
//! redis-cli 7.0.15 for the same command line and replies.

mod modes;

use super::*;
use resp::{Arguments, Limits, Parser, Progress};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{Cursor, Write};
use std::net::{TcpListener, TcpStream};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, LazyLock, OnceLock};
use std::thread::spawn;

/// Returns the reply to a request, given as space-separated arguments. `None` closes the connection.
type Handler = fn(&str) -> Option<&'static str>;

/// A mock server that runs until the process exits, and the requests that it received.
struct Server {
    port: u16,
    requests: Receiver<String>,
}

fn server(handler: Handler) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, requests) = channel();
    spawn(move || {
        for stream in listener.incoming().flatten() {
            let sender = sender.clone();
            spawn(move || serve(stream, handler, &sender));
        }
    });
    Server { port, requests }
}

fn serve(mut stream: TcpStream, handler: Handler, sender: &Sender<String>) {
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
                let request = words.join(" ");
                let reply = handler(&request);
                let _ = sender.send(request);
                buffer.drain(..consumed);
                match reply {
                    Some(reply) => stream.write_all(reply.as_bytes()).unwrap(),
                    None => return,
                }
            }
            Progress::Empty { consumed } => drop(buffer.drain(..consumed)),
            Progress::Incomplete { .. } => {
                let mut bytes = [0; 4096];
                match stream.read(&mut bytes) {
                    Ok(read) if read > 0 => buffer.extend_from_slice(&bytes[..read]),
                    _ => return,
                }
            }
        }
    }
}

fn redis(request: &str) -> Option<&'static str> {
    Some(match request {
        "close" | "shutdown nosave" => return None,
        "get a" => "$1\r\n1\r\n",
        "hgetall h" => "*2\r\n$1\r\nf\r\n$1\r\nv\r\n",
        "nosuch" => "-ERR unknown command 'nosuch'\r\n",
        "info" => "$6\r\na:1\r\nb\r\n",
        "AUTH bad" => "-WRONGPASS invalid\r\n",
        "SELECT 99" => "-ERR DB index is out of range\r\n",
        "HELLO 3" => "-ERR unknown command 'HELLO'\r\n",
        "incr" => ":2\r\n",
        "multi" | "AUTH good" | "SELECT 3" => "+OK\r\n",
        "push" => ">2\r\n+x\r\n:1\r\n+OK\r\n",
        "subscribe c" => ">3\r\n+subscribe\r\n+c\r\n:1\r\n-ERR ends\r\n",
        "monitor" => "+OK\r\n+1.5 [0 lua] \"a\"\r\n-ERR ends\r\n",
        _ => "+PONG\r\n",
    })
}

/// A writer that records its output.
#[derive(Clone, Default)]
struct Sink(Rc<RefCell<Vec<u8>>>);

impl Sink {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.borrow()).into_owned()
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Exit code, standard output and standard error of a run.
type Run = (i32, String, String);

fn run_with(line: &str, input: &str, environment: &[(&str, &str)]) -> Run {
    let output = Sink::default();
    let errors = Sink::default();
    let mut console = Console {
        input: Box::new(Cursor::new(input.as_bytes().to_vec())),
        input_is_terminal: false,
        output: Box::new(output.clone()),
        output_is_terminal: false,
        errors: Box::new(errors.clone()),
        environment: environment
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect::<BTreeMap<_, _>>(),
    };
    let words: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
    let code = run_on(&mut console, "redis-cli", &words);
    (code, output.text(), errors.text())
}

fn run_line(server: &Server, line: &str, input: &str) -> Run {
    run_with(&format!("-p {} {line}", server.port), input, &[])
}

const UNSAFE: &str = "Warning: Using a password with '-a' or '-u' option on the command line interface \
                      may not be safe.\n";

#[test]
fn one_command_prints_its_reply() {
    let server = server(redis);
    let rows: &[(&str, &str, Run)] = &[
        ("get a", "", (0, "1\n".into(), String::new())),
        ("--no-raw get a", "", (0, "\"1\"\n".into(), String::new())),
        ("--no-raw info", "", (0, "a:1\r\nb".into(), String::new())),
        ("nosuch", "", (0, "ERR unknown command 'nosuch'\n\n".into(), String::new())),
        ("-e nosuch", "", (1, String::new(), "ERR unknown command 'nosuch'\n".into())),
        ("-r 2 incr", "", (0, "2\n2\n".into(), String::new())),
        ("-r 0 incr", "", (0, String::new(), String::new())),
        ("close", "", (1, String::new(), "Error: Server closed the connection\n".into())),
        ("shutdown nosave", "", (0, String::new(), String::new())),
        (
            "-n 99 ping",
            "",
            (0, "PONG\n".into(), "SELECT 99 failed: ERR DB index is out of range\n".into()),
        ),
        (
            "-a bad -n 99 ping",
            "",
            (0, "PONG\n".into(), format!("{UNSAFE}AUTH failed: WRONGPASS invalid\n")),
        ),
        ("-a good ping", "", (0, "PONG\n".into(), UNSAFE.into())),
        ("--no-auth-warning -a good ping", "", (0, "PONG\n".into(), String::new())),
        ("--askpass ping", "good\n", (0, "PONG\n".into(), String::new())),
        (
            "-3 ping",
            "",
            (0, "PONG\n".into(), "HELLO 3 failed: ERR unknown command 'HELLO'\n".into()),
        ),
        ("push", "", (0, "OK\n".into(), String::new())),
        ("--show-pushes yes push", "", (0, "x\n1\nOK\n".into(), String::new())),
        ("monitor", "", (0, "OK\n1.5 [0 lua] \"a\"\nERR ends\n\n".into(), String::new())),
        ("subscribe c", "", (0, "subscribe\nc\n1\nERR ends\n\n".into(), String::new())),
        ("--quoted-input get \"\\x61\"", "", (0, "1\n".into(), String::new())),
        ("--quoted-input get \"a", "", (1, "Invalid quoted string\n".into(), String::new())),
        ("-x get", "a", (0, "1\n".into(), String::new())),
        ("-X tag get tag", "a", (0, "1\n".into(), String::new())),
        (
            "-X tag get a",
            "a",
            (1, String::new(), "Using -X option but stdin tag not match.\n".into()),
        ),
    ];
    for (line, input, expected) in rows {
        assert_eq!(run_line(&server, line, input), *expected, "{line}");
    }
}

#[test]
fn lines_are_commands() {
    let server = server(redis);
    let rows: &[(&str, &str, &str, &str)] = &[
        ("", "", "", ""),
        ("", "ping\n\n  \nget a", "PONG\n1\n", ""),
        ("", "\u{feff}ping\nget a\n", "PONG\n1\n", ""),
        ("", "ping\rget a\r", "PONG\n1\n", ""),
        ("", "get a\n'pi\rng'", "1\nPONG\n", ""),
        ("", "set \"a b\n'x'y\nping\n", "Invalid argument(s)\nInvalid argument(s)\nPONG\n", ""),
        (
            "",
            "2 ping\n0 ping\n99999999999999999999 ping\n",
            "PONG\nPONG\nInvalid redis-cli repeat command option value.\nInvalid redis-cli repeat command option value.\n",
            "",
        ),
        ("", "ping\nquit\nping\n", "PONG\n", ""),
        ("-e", "nosuch\nping\n", "ERR unknown command 'nosuch'\n\nPONG\n", ""),
        ("", "close\nping\n", "PONG\n", "Error: Server closed the connection\n"),
        (
            "--no-raw",
            "hgetall h\n:set x\n:x\n",
            "1) \"f\"\n2) \"v\"\nunknown redis-cli preference 'x'\nunknown redis-cli internal command ':x'\n",
            "",
        ),
    ];
    for (line, input, output, errors) in rows {
        let expected = (0, (*output).to_owned(), (*errors).to_owned());
        assert_eq!(run_line(&server, line, input), expected, "{line} < {input:?}");
    }
}

#[test]
fn connection_refused_is_reported() {
    let port = ports::free(1).unwrap();
    let message = format!("Could not connect to Redis at 127.0.0.1:{port}: Connection refused\n");
    assert_eq!(run_with(&format!("-p {port} ping"), "", &[]), (1, String::new(), message.clone()));
    let twice = message.repeat(2);
    assert_eq!(run_with(&format!("-p {port}"), "ping\n", &[]), (0, String::new(), twice));
    let message = "Could not connect to Redis at /nosuch/s: No such file or directory\n";
    assert_eq!(run_with("-s /nosuch/s ping", "", &[]), (1, String::new(), message.into()));
}

#[test]
fn database_is_selected_again_after_reconnecting() {
    let server = server(redis);
    run_line(&server, "-n 3 -a good", "get a\nclose\nget a\n");
    let requests: Vec<String> = server.requests.try_iter().collect();
    let expected = ["AUTH good", "SELECT 3", "get a", "close", "AUTH good", "SELECT 3", "get a"];
    assert_eq!(requests, expected);
}

#[test]
fn password_is_read_from_the_environment() {
    let server = server(redis);
    let environment = [("REDISCLI_AUTH", "good")];
    let run = run_with(&format!("-p {} ping", server.port), "", &environment);
    assert_eq!(run, (0, "PONG\n".into(), String::new()));
    run_with(&format!("-p {} -a bad ping", server.port), "", &environment);
    let requests: Vec<String> = server.requests.try_iter().collect();
    assert_eq!(requests, ["AUTH good", "ping", "AUTH bad", "ping"]);
}

#[test]
fn password_file_takes_precedence_over_the_variable() {
    let server = server(redis);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "good\n").unwrap();
    let environment =
        [("REDISCLI_AUTH", "bad"), ("REDISCLI_AUTH_FILE", file.path().to_str().unwrap())];
    let run = run_with(&format!("-p {} ping", server.port), "", &environment);
    assert_eq!(run, (0, "PONG\n".into(), String::new()));
}

#[test]
fn redirects_are_followed_in_cluster_mode() {
    static OTHER: OnceLock<(String, String)> = OnceLock::new();
    let other = server(|request| Some(if request == "ASKING" { "+OK\r\n" } else { "+there\r\n" }));
    OTHER.get_or_init(|| {
        let to = |word: &str| format!("-{word} 12182 127.0.0.1:{}\r\n", other.port);
        (to("MOVED"), to("ASK"))
    });
    let first = server(|request| {
        let (moved, query) = OTHER.get()?;
        Some(if request.starts_with("get") { moved } else { query })
    });
    let there = (0, "there\n".to_owned(), String::new());
    assert_eq!(run_line(&first, "-c get foo", ""), there);
    assert_eq!(run_line(&first, "-c ask foo", ""), there);
    assert_eq!(other.requests.try_iter().collect::<Vec<_>>(), ["get foo", "ASKING", "ask foo"]);
    let message = format!("-> Redirected to slot [12182] located at 127.0.0.1:{}\n", other.port);
    let (_, output, _) = run_line(&first, "-c --no-raw", "get foo\nping\n");
    assert_eq!(output, format!("{message}there\nthere\n"));
    let (_, output, _) = run_line(&first, "get foo", "");
    assert!(output.starts_with("MOVED 12182 127.0.0.1:"), "{output}");
}

#[test]
fn redirect_loop_terminates() {
    static HERE: OnceLock<String> = OnceLock::new();
    let server = server(|_| HERE.get().map(String::as_str));
    HERE.get_or_init(|| format!("-MOVED 1 :{}\r\n", server.port));
    let (code, output, _) = run_line(&server, "-c get foo", "");
    assert_eq!((code, output), (0, format!("MOVED 1 :{}\n\n", server.port)));
}

#[test]
fn help_version_and_invalid_options() {
    assert_eq!(run_with("--version", "", &[]), (0, help::version(), String::new()));
    assert!(run_with("--help", "", &[]).1.contains("Usage: redis-cli [OPTIONS]"));
    let message = "Unrecognized option or bad number of args for: '--x'\n".to_owned();
    assert_eq!(run_with("--x", "", &[]), (1, String::new(), message));
}

#[test]
fn help_queries_the_server() {
    let server = server(|request| {
        Some(match request {
            "COMMAND DOCS get" => {
                "*2\r\n+get\r\n*8\r\n+summary\r\n+Gets.\r\n+since\r\n+1.0.0\r\n+group\r\n+string\r\n\
                 +arguments\r\n*1\r\n*4\r\n+name\r\n+key\r\n+type\r\n+key\r\n"
            }
            _ => "-ERR no\r\n",
        })
    });
    let message = "\n  \x1b[1mGET\x1b[0m \x1b[90mkey\x1b[0m\n  \x1b[33msummary:\x1b[0m Gets.\n  \x1b[33msince:\x1b[0m 1.0.0\n  \
                \x1b[33mgroup:\x1b[0m string\n\n";
    assert_eq!(run_line(&server, "help get", "").1, message);
    assert_eq!(run_line(&server, "", "? GET\n").1, message);
    assert!(run_line(&server, "help @string", "").1.starts_with("Help requires"));
}

#[test]
fn prompt_shows_the_connection_state() {
    let server = server(redis);
    let Ok(Request::Run(options)) = options::parse(&[], true) else { panic!("no options") };
    let mut console = Console { output: Box::new(Sink::default()), ..Console::of_process() };
    let mut session = Session::new(Options { port: server.port, ..*options }, Source::Lines);
    assert_eq!(session.prompt(), "not connected> ");
    let mut send = |line: &str| {
        let words: Vec<Vec<u8>> = line.split(' ').map(Into::into).collect();
        session.run(&mut console, &words, 1).unwrap();
        session.prompt()
    };
    let here = format!("127.0.0.1:{}", server.port);
    assert_eq!(send("ping"), format!("{here}> "));
    assert_eq!(send("SELECT 3"), format!("{here}[3]> "));
    assert_eq!(send("multi"), format!("{here}[3](TX)> "));
    assert_eq!(send("exec"), format!("{here}[3]> "));
    assert_eq!(send("reset"), format!("{here}> "));
}

#[test]
fn ctrl_c_interrupts_the_command_but_not_the_session() {
    static RECEIVED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
    let server = server(|request| {
        if matches!(request, "ping" | "SELECT 3") {
            return Some("+PONG\r\n");
        }
        // The command has been sent, so the client is waiting for a reply that never arrives.
        RECEIVED.store(true, Ordering::Release);
        Some(if request.starts_with("blpop") { "" } else { "+OK\r\n" })
    });
    let Ok(Request::Run(options)) = options::parse(&[], true) else { panic!("no options") };
    let mut console = Console { output: Box::new(Sink::default()), ..Console::of_process() };
    let options = Options { port: server.port, db: 3, ..*options };
    let mut session = Session::new(options, Source::Lines);
    session.interrupt = Some(interrupt::Interrupt::of_flag(Arc::clone(&RECEIVED)));
    for line in
        ["subscribe c", "psubscribe c*", "ssubscribe c", "monitor", "blpop k 0", "-1 ping x"]
    {
        let mut send = |line: &str, repeat: i64| {
            let words: Vec<Vec<u8>> = line.split(' ').map(Into::into).collect();
            session.catch_interrupt(true);
            session.run(&mut console, &words, repeat)
        };
        let (repeat, line) = line.strip_prefix("-1 ").map_or((1, line), |line| (-1, line));
        assert!(matches!(send(line, repeat), Err(CliError::Interrupted)), "{line}");
        // Reconnect as the REPL does, so that the prompt shows the address and database.
        session.catch_interrupt(false);
        session.connect(&mut console).unwrap();
        assert_eq!(session.prompt(), format!("127.0.0.1:{}[3]> ", server.port));
    }
}

/// Mocks a server with a Lua debugger.
#[allow(clippy::unnecessary_wraps, reason = "it must match `Handler`")]
fn debugger(request: &str) -> Option<&'static str> {
    Some(match request {
        "SCRIPT DEBUG yes" | "SCRIPT DEBUG sync" | "script debug yes" => "+OK\r\n",
        "EVAL wrong 0" => "*1\r\n+<endsession>\r\n-ERR Error compiling script\r\n",
        "eval 1 + 'x" => "*1\r\n+<error> ldb_eval:1: unfinished string\r\n",
        "s" => "*1\r\n+<endsession>\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n",
        "ping" => "+PONG\r\n",
        _ => "*2\r\n+* Stopped at 1, stop reason = step over\r\n+-> 1   return KEYS\r\n",
    })
}

const STARTED: &str = "Lua debugging session started. Commands:\n\
                       quit    -- Exit the debugger.\n\
                       restart -- Debug the script again from the start.\n\
                       help    -- List all debugger commands.\n\n";
const STOPPED: &str = "* Stopped at 1, stop reason = step over\n-> 1   return KEYS\n";
const ENDED: &str = "\n1) \"a\"\n2) \"b\"\n\n(Lua debugging session ended";

#[test]
fn scripts_are_run_and_debugged() {
    let server = server(debugger);
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(directory.path().join(name), text).unwrap();
        directory.path().join(name).display().to_string()
    };
    let script = file("a.lua", "return KEYS");
    let wrong = file("b.lua", "wrong");
    let run = |line: &str, input: &str| run_line(&server, line, input);
    assert_eq!(run(&format!("--eval {script} k l , v"), ""), (0, STOPPED.into(), String::new()));
    assert_eq!(server.requests.recv().unwrap(), "EVAL return KEYS 2 k l v");
    for (line, input, expected) in [
        (
            format!("--ldb --eval {script} , v"),
            "e 1 + 'x\ns\nping\n",
            format!(
                "{STARTED}{STOPPED}<error> ldb_eval:1: unfinished string\n{ENDED} -- dataset changes rolled \
                 back)\n\nPONG\n"
            ),
        ),
        (
            format!("--ldb-sync-mode --eval {script}"),
            "restart\ns\nquit\nping\n",
            format!("{STARTED}{STOPPED}\n{STARTED}{STOPPED}{ENDED})\n\n"),
        ),
        (
            format!("--ldb --eval {wrong}"),
            "ping\n",
            format!(
                "{STARTED}\nEval debugging session can't start:\n(error) ERR Error compiling script\n"
            ),
        ),
        (
            String::new(),
            "script debug yes\neval x 0\ns\n",
            format!("OK\n{STOPPED}{ENDED} -- dataset changes rolled back)\n\n"),
        ),
    ] {
        assert_eq!(run(&line, input), (0, expected, String::new()), "{line}");
    }
    let none = "Options --ldb and --ldb-sync-mode require --eval.\n";
    assert_eq!(run("--ldb", ""), (1, String::new(), none.into()));
    let absent = run("--eval /nosuch/file", "");
    let message = "Can't open file '/nosuch/file': No such file or directory\n";
    assert_eq!(absent, (1, String::new(), message.into()));
}
