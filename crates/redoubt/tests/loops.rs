//! Runs one event loop in this process, with test commands in addition to the real ones. This tests
//! what happens between two requests of one batch without depending on the timing of a second
//! thread.
#![allow(clippy::unwrap_used, reason = "tests")]

use base::disk::Disk;
use base::disk::memory::{Fault, MemoryDisk};
use base::{Millis, Offset};
use cluster::{Endpoint, Owner, Routes};
use conf::{AppendFsync, Settings};
use engine::connections::copies::Copies;
use engine::connections::session::Blocked;
use engine::context::Outcome;
use engine::role::barrier::PropagationLimit;
use engine::{Args, Command, CommandResult, Context, Node};
use net::{LoopHandle, Loops};
use persist::append_only;
use spec::CommandSpec;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Barrier, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// The timeout for every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Serializes the tests that hold replies. The clock is shared by the process, so a test that
/// advances it would make another test's held reply time out.
#[allow(clippy::disallowed_types, reason = "held around ranked locks of every rank")]
fn exclusive_clock() -> MutexGuard<'static, ()> {
    static CLOCK: std::sync::Mutex<()> = std::sync::Mutex::new(());
    CLOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The barrier at which the event loop and its test synchronize, twice.
static STALL: Barrier = Barrier::new(2);

/// Stalls the event loop between two waits on the barrier.
static STALLS: Command = test_command("stall", |cx, _| {
    STALL.wait();
    STALL.wait();
    cx.reply.ok();
    Ok(())
});

/// Waits for replica acknowledgements that have arrived before the event loop registers the wait.
static WAITS: Command = test_command("waits", |cx, _| {
    cx.session.blocked = Some(Blocked::Replicas {
        copies: Copies::Held(0),
        offset: base::Offset(0),
        deadline: None,
    });
    *cx.outcome = Outcome::Blocked;
    Ok(())
});

const fn test_command(
    name: &'static str,
    run: fn(&mut Context<'_>, &mut Args<'_>) -> CommandResult,
) -> Command {
    Command { spec: CommandSpec { name, ..CommandSpec::EMPTY }, run, subcommands: &[] }
}

/// A server with one event loop and no background services.
struct Server {
    node: Arc<Node>,
    handle: Arc<LoopHandle>,
    thread: Option<JoinHandle<()>>,
    dir: tempfile::TempDir,
}

impl Server {
    fn start() -> Server {
        Server::with(Settings::default(), &MemoryDisk::default())
    }

    /// Starts a server with an append-only file on `disk`.
    fn with_file(policy: AppendFsync, disk: &MemoryDisk) -> Server {
        let settings = Settings::default();
        settings.appendonly.set(true);
        settings.appendfsync.set(policy);
        settings.dir.set(b"/data"[..].into());
        let server = Server::with(settings, disk);
        append_only::start(&server.node, None).unwrap();
        server
    }

    fn with(settings: Settings, disk: &MemoryDisk) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let settings = Arc::new(settings);
        settings.port.set(0);
        settings.unixsocket.set(path(&dir).to_string_lossy().as_bytes().into());
        let bound = net::Listeners::bind(&settings).unwrap();
        bound.listen(&settings).unwrap();
        let Loops { mut loops, mailboxes, handles } = net::make_loops(1, bound).unwrap();
        let mut commands = commands::all();
        commands.extend([&STALLS, &WAITS]);
        let node = Node::new(Arc::default(), &commands, 1);
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let node = Arc::new(node.another(settings, disk, 1));
        node.set_mailboxes(mailboxes);
        let only = loops.pop().unwrap();
        let of_loop = Arc::clone(&node);
        let thread = std::thread::spawn(move || only.run(&of_loop, || ()).unwrap());
        Server { node, handle: Arc::clone(&handles[0]), thread: Some(thread), dir }
    }

    /// Waits until writes are rejected because of the disk failure.
    fn wait_for_refusal(&self) {
        base::poll::until(|| self.node.active_gates() & engine::gates::FILE != 0);
    }

    fn connect(&self) -> UnixStream {
        let stream = UnixStream::connect(path(&self.dir)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.handle.stop();
        let ended = self.thread.take().map(JoinHandle::join);
        assert!(std::thread::panicking() || matches!(ended, Some(Ok(()))));
    }
}

fn path(dir: &tempfile::TempDir) -> std::path::PathBuf {
    dir.path().join("socket")
}

/// Sends inline commands and checks their replies.
#[track_caller]
fn expect(stream: &mut UnixStream, lines: &str, expected: &str) {
    stream.write_all(lines.as_bytes()).unwrap();
    expect_replies(stream, expected);
}

#[track_caller]
fn expect_replies(stream: &mut UnixStream, expected: &str) {
    let mut found = vec![0; expected.len()];
    let got = stream.read_exact(&mut found);
    assert_eq!((String::from_utf8_lossy(&found), got.is_ok()), (expected.into(), true));
}

/// This server rejects a migration immediately, so the wait ends within the request batch that started it.
#[test]
fn a_request_after_a_wait_that_ends_immediately_runs_once() {
    let server = Server::start();
    let mut client = server.connect();
    expect(&mut client, "client tracking on\r\nset k v\r\n", "+OK\r\n+OK\r\n");
    let refused = "-IOERR error or timeout connecting to the client\r\n";
    let lines = "migrate 127.0.0.1 1 k 0 1000\r\nincr n\r\n";
    expect(&mut client, lines, &format!("{refused}:1\r\n"));
    expect(&mut client, "get n\r\n", "$1\r\n1\r\n");
}

#[test]
fn a_killed_client_runs_no_request_after_the_kill_reply() {
    let server = Server::start();
    let [mut stalls, mut kills, mut killed] = [(); 3].map(|()| server.connect());
    killed.write_all(b"client id\r\n").unwrap();
    let mut id = [0; 4];
    killed.read_exact(&mut id).unwrap();
    let id = String::from_utf8_lossy(&id).trim().trim_start_matches(':').to_owned();
    stalls.write_all(b"stall\r\n").unwrap();
    STALL.wait();
    // Both requests are pending, in this order, at the event loop's next iteration.
    kills.write_all(format!("client kill id {id}\r\nget n\r\n").as_bytes()).unwrap();
    killed.write_all(b"incr n\r\nincr n\r\n").unwrap();
    STALL.wait();
    expect_replies(&mut stalls, "+OK\r\n");
    expect_replies(&mut kills, ":1\r\n$-1\r\n");
    assert!(!matches!(killed.read(&mut [0]), Ok(1)), "a killed client received a reply");
    expect(&mut kills, "get n\r\n", "$-1\r\n");
}

#[test]
fn clients_are_notified_when_a_slot_moves_to_another_node() {
    let server = Server::start();
    server.node.enter_cluster();
    let other = Endpoint { host: "127.0.0.1".into(), port: 7002, tls_port: 0 };
    let mut routes = Routes { is_down: false, nodes: vec![other], ..Routes::default() };
    routes.owners.fill(Owner::Me);
    server.node.set_routes(routes.clone(), ());
    let [mut waits, mut listens] = [(); 2].map(|()| server.connect());
    let confirmed = "*3\r\n$10\r\nssubscribe\r\n$3\r\nfoo\r\n:1\r\n";
    expect(&mut listens, "ssubscribe foo\r\n", confirmed);
    waits.write_all(b"blpop foo 0\r\n").unwrap();
    base::poll::until(|| server.node.connections().waiters().any());
    // The slot of `foo`, according to the documentation of CLUSTER KEYSLOT.
    routes.owners[12182] = Owner::Other(0);
    server.node.set_routes(routes, ());
    expect_replies(&mut waits, "-MOVED 12182 127.0.0.1:7002\r\n");
    expect_replies(&mut listens, "*3\r\n$12\r\nsunsubscribe\r\n$3\r\nfoo\r\n:0\r\n");
    expect(&mut listens, "get foo\r\n", "-MOVED 12182 127.0.0.1:7002\r\n");
}

#[test]
fn earlier_acknowledgements_end_a_wait() {
    let server = Server::start();
    expect(&mut server.connect(), "waits\r\n", ":0\r\n");
}

#[test]
fn held_replies_are_not_sent_when_the_event_loop_stops() {
    let _clock = exclusive_clock();
    let server = Server::start();
    server.node.role().barrier().publish(PropagationLimit::Appended, Some(Offset(0)));
    let mut writes = server.connect();
    let mut reads = server.connect();
    writes.write_all(b"set k v\r\n").unwrap();
    base::poll::until(|| {
        let mut reply = [0; 4];
        reads.write_all(b"exists k\r\n").unwrap();
        reads.read_exact(&mut reply).unwrap();
        reply == *b":1\r\n"
    });
    drop(server);
    assert_eq!(writes.read(&mut [0; 8]).unwrap(), 0, "nothing but the end");
}

/// Sends a command and returns its reply.
fn ask(server: &Server, line: &str) -> String {
    let mut stream = server.connect();
    let mut reply = Vec::new();
    stream.write_all(format!("{line}\r\nquit\r\n").as_bytes()).unwrap();
    stream.read_to_end(&mut reply).unwrap();
    String::from_utf8_lossy(&reply).strip_suffix("+OK\r\n").unwrap().to_owned()
}

#[test]
fn a_full_disk_stops_only_writes() {
    const POLICIES: [AppendFsync; 3] =
        [AppendFsync::Always, AppendFsync::Everysec, AppendFsync::No];
    let _clock = exclusive_clock();
    // If truncation and fsync fail as well, the file becomes unusable.
    for fault in [Fault::Full, Fault::From(1, std::io::ErrorKind::StorageFull)] {
        for policy in POLICIES {
            let what = format!("{policy:?}, {fault:?}");
            let disk = MemoryDisk::default();
            let server = Server::with_file(policy, &disk);
            let mut reads = server.connect();
            let mut writes = server.connect();
            expect(&mut reads, "set k v\r\n", "+OK\r\n");
            disk.set_fault(Some(fault));
            writes.write_all(b"set k w\r\nget k\r\n").unwrap();
            server.wait_for_refusal();
            expect(&mut reads, "get k\r\n", "$1\r\nw\r\n");
            assert!(ask(&server, "info").starts_with('$'), "{what}");
            assert!(ask(&server, "ping").starts_with("-MISCONF"), "{what}");
            assert!(ask(&server, "set k x").starts_with("-MISCONF"), "{what}");
            disk.set_fault(None);
            expect_replies(&mut writes, "+OK\r\n$1\r\nw\r\n");
            base::poll::until(|| ask(&server, "set k x") == "+OK\r\n");
            append_only::stop(&server.node).unwrap();
        }
    }
}

#[test]
fn a_write_that_never_reaches_the_disk_closes_its_connection_without_a_reply() {
    let _clock = exclusive_clock();
    let disk = MemoryDisk::default();
    let server = Server::with_file(AppendFsync::Always, &disk);
    disk.set_fault(Some(Fault::Full));
    let mut reads = server.connect();
    let mut writes = server.connect();
    writes.write_all(b"set k v\r\n").unwrap();
    server.wait_for_refusal();
    let ended = std::thread::spawn(move || writes.read(&mut [0; 8]));
    base::poll::until(|| {
        base::clock::pass(Millis(1_000));
        expect(&mut reads, "get k\r\n", "$1\r\nv\r\n");
        ended.is_finished()
    });
    assert_eq!(ended.join().unwrap().unwrap(), 0, "nothing but the end");
    disk.set_fault(None);
    append_only::stop(&server.node).unwrap();
}

#[test]
fn a_hung_disk_stops_only_writes() {
    let _clock = exclusive_clock();
    let disk = MemoryDisk::default();
    let server = Server::with_file(AppendFsync::Always, &disk);
    let mut reads = server.connect();
    let mut writes = server.connect();
    expect(&mut reads, "set k v\r\n", "+OK\r\n");
    disk.hold_syncs(Some(".incr"));
    writes.write_all(b"set k w\r\n").unwrap();
    base::poll::until(|| disk.is_held());
    base::clock::pass(Millis(3_000));
    expect(&mut reads, "get k\r\n", "$1\r\nw\r\n");
    assert_eq!(ask(&server, "ping"), "+PONG\r\n");
    disk.hold_syncs(None);
    expect_replies(&mut writes, "+OK\r\n");
    append_only::stop(&server.node).unwrap();
}
