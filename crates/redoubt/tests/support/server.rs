//! The test harness: a server process and client connections to it.

use harness::node::Node;
use harness::program::{Kind, Program};
use resp::value::{Decoder, Value};
use rustix::process::{Pid, Signal, kill_process};
use std::borrow::Cow;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::process::Child;
use std::thread;
use tempfile::{TempDir, TempPath};

pub use base::poll::{TIMEOUT, wait_until};

/// The options for a test with a memory margin of a few MB. Each event loop retains about 35 KB of buffers after its first
/// connection, and every poll of a condition opens one.
pub const FEW_LOOPS: [&str; 2] = ["--io-threads", "2"];

/// The maximum number of start attempts, because another process may bind the port first.
const STARTS_MAX: usize = 20;

/// A process that a test has spawned itself, such as a tool. It is killed when it is dropped.
pub struct Process(pub Child);

impl Process {
    /// Sends the signal `name`, such as `TERM` or `INT`.
    pub fn signal(&self, name: &str) {
        kill_process(Pid::from_child(&self.0), signal_named(name)).unwrap();
    }
}

fn signal_named(name: &str) -> Signal {
    match name {
        "CONT" => Signal::CONT,
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        _ => panic!("unknown signal {name}"),
    }
}

/// Sends a signal to a process that a test has started indirectly. `process_id` is its ID from `INFO` or a PID file.
pub fn send_signal(process_id: &str, signal: Signal) -> rustix::io::Result<()> {
    kill_process(Pid::from_raw(process_id.trim().parse().unwrap()).unwrap(), signal)
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The output of a process, which is printed if the test fails.
struct Output(TempPath);

impl Output {
    fn text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.0).unwrap()).into_owned()
    }
}

#[allow(
    clippy::print_stdout,
    reason = "the test harness captures only output from the print macros"
)]
impl Drop for Output {
    fn drop(&mut self) {
        if thread::panicking() {
            println!("{}", self.text());
        }
    }
}

/// A server that is killed when it is dropped.
pub struct Server {
    /// The first field, so that the process is killed before its directory is deleted.
    node: Node,
    /// The first address that the server listens on.
    host: String,
    pub port: u16,
    pub dir: TempDir,
    output: Output,
}

impl Server {
    /// Starts a server with two event loops and `options`.
    pub fn start(options: &[&str]) -> Server {
        let started = Server::start_in(tempfile::tempdir().unwrap(), options);
        started
            .unwrap_or_else(|(_, output_text)| panic!("the server does not start: {output_text}"))
    }

    /// Starts a server in a directory that may contain data. Returns the directory and the server's output if it fails
    /// to start. The first option may be a configuration file.
    pub fn start_in(dir: TempDir, options: &[&str]) -> Result<Server, (TempDir, String)> {
        Server::start_under(&[], dir, options)
    }

    /// Like [`Server::start_in`], through a `wrapper` such as `env` or `prlimit`, which must replace itself with the server.
    pub fn start_under(
        wrapper: &[&str],
        dir: TempDir,
        options: &[&str],
    ) -> Result<Server, (TempDir, String)> {
        let program = Program::at(Kind::Redoubt, Path::new(Server::program())).unwrap();
        let program = program.under(wrapper.iter().map(ToString::to_string).collect());
        let has_file = options.first().is_some_and(|first| !first.starts_with('-'));
        let (file, options) = options.split_at(usize::from(has_file));
        let mut output_text = String::new();
        let option = |name| options.windows(2).find(|pair| pair[0] == name).map(|pair| pair[1]);
        let host = option("--bind").unwrap_or("127.0.0.1");
        // A server with a password returns LOADING only to authenticated clients.
        let auth = option("--requirepass").map_or(String::new(), |word| format!("AUTH {word}\r\n"));
        for _ in 0..STARTS_MAX {
            let free = || ports::free(1).unwrap();
            let port = option("--port").map_or_else(free, |port| port.parse().unwrap());
            let output = Output(tempfile::NamedTempFile::new().unwrap().into_temp_path());
            let arguments = command_line(file, port, options);
            let mut node =
                Node::with_arguments(&program, dir.path(), port, arguments, &output.0).unwrap();
            if wait_for(&mut node, host, &auth) {
                return Ok(Server { node, host: host.to_owned(), port, dir, output });
            }
            output_text = output.text();
            if !output_text.contains("Failed listening on port") {
                break;
            }
        }
        Err((dir, output_text))
    }

    /// Kills the process and returns its directory.
    pub fn kill(self) -> TempDir {
        self.dir
    }

    /// Returns what the server has logged so far.
    pub fn log(&self) -> String {
        self.output.text()
    }

    /// Waits until the server has logged `text`.
    pub fn wait_for_log(&self, text: &str) {
        wait_until(|| self.output.text().contains(text), || format!("no log line has {text:?}"));
    }

    /// Opens a connection.
    pub fn connect(&self) -> Client<TcpStream> {
        Client::connect(&self.host, self.port)
    }

    /// Returns the text that a status command replies. Repeats the command if a role change closes the connection.
    pub fn status(&self, command: &[&str]) -> String {
        let reply = base::poll::value(|| {
            let mut client = self.connect();
            client.stream.write_all(&request(command)).ok()?;
            client.try_reply().unwrap()
        });
        reply.as_text().or(reply.as_error()).unwrap().into_owned()
    }

    /// Returns the numeric `INFO` field `name`.
    pub fn info(&self, name: &str) -> u64 {
        self.infos([name])[0]
    }

    /// Returns the numeric fields `names` from a single `INFO` reply.
    pub fn infos<const N: usize>(&self, names: [&str; N]) -> [u64; N] {
        let text = self.status(&["info", "everything"]);
        names.map(|name| {
            let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name}:")));
            line.unwrap_or_else(|| panic!("no {name}")).parse().unwrap()
        })
    }

    /// Waits until `count` connections are blocked.
    pub fn wait_for_parked(&self, count: usize) {
        let mut client = self.connect();
        let is_held = |line: &&str| line.contains(" flags=b ") || line.contains(" flags=xb ");
        let mut held = || {
            let Value::Bulk(list) = client.call(&["client", "list"]) else { panic!("a list") };
            String::from_utf8(list).unwrap().lines().filter(is_held).count()
        };
        wait_until(|| held() == count, || format!("not {count} are held"));
    }

    /// Returns the path of the binary.
    pub fn program() -> &'static str {
        harness::variant::program().unwrap_or(env!("CARGO_BIN_EXE_redoubt"))
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.node.process_id().unwrap()
    }

    /// Returns the process title.
    pub fn title(&self) -> String {
        let shown = std::fs::read(format!("/proc/{}/cmdline", self.pid())).unwrap();
        String::from_utf8(shown).unwrap().trim_end_matches('\0').to_owned()
    }

    /// Sends a signal, such as `TERM`.
    pub fn signal(&self, name: &str) {
        send_signal(&self.pid().to_string(), signal_named(name)).unwrap();
    }

    /// Pauses the process until SIGCONT (`CONT`). All of its threads are stopped when this returns.
    pub fn freeze(&self) {
        assert!(harness::process::signal_process(self.pid().cast_signed(), Signal::STOP));
    }

    /// Waits for the process to exit. Returns the exit code, or `None` if a signal killed it.
    pub fn code(&mut self) -> Option<i32> {
        let process = self.node.process().unwrap();
        base::poll::value(|| process.ended()).code()
    }

    /// Returns the names of the files in the server's directory.
    pub fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir.path()).unwrap();
        entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect()
    }

    /// Waits until a file with the prefix `name` exists or, if `exists` is false, until none does.
    pub fn wait_for_file(&self, name: &str, exists: bool) {
        let found = || self.names().iter().any(|found| found.starts_with(name));
        wait_until(
            || found() == exists,
            || format!("expected the existence of {name} to be {exists}"),
        );
    }

    /// Waits until the thread `name` exists and `extract` returns `expected` for its status file.
    pub fn wait_for_thread(&self, name: &str, expected: &str, extract: impl Fn(&str) -> String) {
        let tasks = format!("/proc/{}/task", self.pid());
        let holds = || {
            std::fs::read_dir(&tasks).unwrap().flatten().any(|task| {
                let file = |file: &str| task.path().join(file).to_string_lossy().into_owned();
                let found = std::fs::read_to_string(file("comm")).unwrap_or_default();
                found.trim_end() == name && extract(&file("status")) == expected
            })
        };
        wait_until(holds, || format!("{name} is not on {expected}"));
    }

    /// Waits until the `INFO` field `name` satisfies `predicate`.
    pub fn wait_for_info_that(&self, name: &str, predicate: impl Fn(u64) -> bool) {
        wait_until(|| predicate(self.info(name)), || format!("{name} stays {}", self.info(name)));
    }

    /// Waits until the `INFO` field `name` equals `value`.
    pub fn wait_for_info(&self, name: &str, value: u64) {
        self.wait_for_info_that(name, |shown| shown == value);
    }
}

/// Returns the arguments of a server. `file` is its configuration file, if any, and `options` override the defaults.
fn command_line(file: &[&str], port: u16, options: &[&str]) -> Vec<String> {
    let port = port.to_string();
    let variant = harness::variant::options();
    let mut arguments = vec!["server"];
    arguments.extend(file);
    arguments.extend(["--port", &port, "--save", "", "--io-threads", "2"]);
    // Consecutive clients are on different event loops.
    arguments.extend(["--io-threads-always-active", "yes"]);
    arguments.extend(["--bind", "127.0.0.1", "--io-backend", crate::IO_BACKEND]);
    // A test of this timeout sets its own.
    arguments.extend(["--search-timeout", "60000"]);
    arguments.extend(variant.iter().map(String::as_str));
    arguments.extend(options);
    arguments.into_iter().map(str::to_owned).collect()
}

/// Waits until the server has loaded its data. Returns false if it exits instead.
fn wait_for(node: &mut Node, host: &str, auth: &str) -> bool {
    base::poll::value(|| {
        if node.process().unwrap().ended().is_some() {
            return Some(false);
        }
        let mut client = Client::new(TcpStream::connect((host, node.port)).ok()?);
        client.stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        // The server returns LOADING while it loads, and resets the connection if it exits.
        write!(client.stream, "{auth}PING\r\nQUIT\r\n").ok()?;
        let response = String::from_utf8_lossy(&client.rest()).into_owned();
        (!response.is_empty() && !response.contains("-LOADING")).then_some(true)
    })
}

/// A client connection.
pub struct Client<S> {
    pub stream: S,
    buffer: Vec<u8>,
}

impl<S: Read + Write> Client<S> {
    pub fn new(stream: S) -> Client<S> {
        Client { stream, buffer: Vec::new() }
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Reads the next reply.
    pub fn reply(&mut self) -> Value {
        self.try_reply().unwrap().expect("the connection closed before the reply")
    }

    /// Reads the next reply. Returns `None` if the connection is closed.
    pub fn try_reply(&mut self) -> io::Result<Option<Value>> {
        let mut decoder = Decoder::new();
        loop {
            if let Some((value, len)) = decoder.decode(&self.buffer).unwrap() {
                self.buffer.drain(..len);
                return Ok(Some(value));
            }
            let mut piece = vec![0; 64 << 10];
            let count = match self.stream.read(&mut piece) {
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => 0,
                other => other?,
            };
            if count == 0 {
                return Ok(None);
            }
            self.buffer.extend_from_slice(&piece[..count]);
        }
    }

    /// Sends a request and returns its reply.
    pub fn call(&mut self, args: &[&str]) -> Value {
        self.send(&request(args));
        self.reply()
    }

    /// Reads bytes and asserts that they equal `expected`.
    #[track_caller]
    pub fn expect(&mut self, expected: &[u8]) {
        while self.buffer.len() < expected.len() {
            let mut piece = vec![0; 64 << 10];
            let count = self.stream.read(&mut piece).unwrap();
            assert!(count > 0, "ended after {:?}", String::from_utf8_lossy(&self.buffer));
            self.buffer.extend_from_slice(&piece[..count]);
        }
        let rest = self.buffer.split_off(expected.len());
        let found = std::mem::replace(&mut self.buffer, rest);
        assert!(
            found == expected,
            "{:?} instead of {:?}",
            String::from_utf8_lossy(&found[..found.len().min(500)]),
            String::from_utf8_lossy(&expected[..expected.len().min(500)])
        );
    }

    /// Reads until the connection closes.
    pub fn rest(&mut self) -> Vec<u8> {
        let mut rest = std::mem::take(&mut self.buffer);
        match self.stream.read_to_end(&mut rest) {
            Err(error) if error.kind() != io::ErrorKind::ConnectionReset => panic!("{error}"),
            _ => rest,
        }
    }

    /// Sends `bytes` and reads until the connection closes.
    pub fn raw(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.send(bytes);
        self.rest()
    }
}

/// Sends a space-separated command and returns the reply as text.
pub fn ask(client: &mut Client<TcpStream>, line: &str) -> String {
    let args: Vec<&str> = line.split(' ').collect();
    let reply = client.call(&args);
    let text = reply.as_error().or(reply.as_text()).map(Cow::into_owned);
    text.unwrap_or_else(|| format!("{reply:?}"))
}

impl Client<TcpStream> {
    pub fn connect(host: &str, port: u16) -> Client<TcpStream> {
        let stream = TcpStream::connect((host, port)).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        Client::new(stream)
    }

    pub fn end_sending(&mut self) {
        self.stream.shutdown(Shutdown::Write).unwrap();
    }

    /// Sets `keys` keys.
    pub fn fill(&mut self, keys: u32) {
        for number in 0..keys {
            self.call(&["set", &number.to_string(), "v"]);
        }
    }

    /// Sets the configuration parameter `name`.
    pub fn set(&mut self, name: &str, value: &str) {
        assert_eq!(self.call(&["config", "set", name, value]), Value::Simple("OK".into()));
    }

    /// Returns the client ID.
    pub fn id(&mut self) -> String {
        let Value::Integer(id) = self.call(&["client", "id"]) else { panic!("an id") };
        id.to_string()
    }
}

/// Encodes a request as a RESP array.
pub fn request(args: &[&str]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", args.len()).into_bytes();
    for word in args {
        bytes.extend_from_slice(format!("${}\r\n{word}\r\n", word.len()).as_bytes());
    }
    bytes
}
