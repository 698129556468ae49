//! Tests with complete nodes in one process over loopback sockets, and with misbehaving primaries and replicas.

mod channels;
mod imports;
mod paused;
mod shared;
mod spills;
mod streams;
mod writable;

use super::Handle;
use crate::identity::Identity;
use base::disk::{Disk, SystemDisk};
use base::random::Random;
use base::{HostPort, Millis, Offset};
use conf::{ClassLimit, Settings};
use engine::args::OwnedRequest;
use engine::connections::client::{Class, Origin};
use engine::context::Outcome;
use engine::pipeline::{Worker, prepare};
use engine::services::ReplicationService;
use engine::{CommandTable, Node, NodeConfig, Session};
use keyspace::{DbId, StoredEntry};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

/// A test that takes longer than this has failed.
const TIMEOUT: Millis = Millis(90_000);

/// An in-process server.
struct Server {
    node: Arc<Node>,
    handle: Arc<Handle>,
    port: u16,
    loops: Vec<Arc<net::LoopHandle>>,
    threads: Vec<JoinHandle<()>>,
    dir: std::path::PathBuf,
}

fn settings() -> Settings {
    let settings = Settings::default();
    settings.repl_diskless_sync_delay.set(0);
    // A busy host must not break a link. A test of this timeout sets its own.
    settings.repl_timeout.set(3_600);
    settings.save.set(Arc::default());
    settings
}

impl Server {
    fn start(settings: Settings) -> Server {
        Server::start_on(settings, Arc::new(SystemDisk))
    }

    fn start_on(settings: Settings, disk: Arc<dyn Disk>) -> Server {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let port = ports::free(1).unwrap();
        settings.port.set(i64::from(port));
        settings.io_threads_always_active.set(true);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("redoubt-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        settings.dir.set(dir.to_str().unwrap().as_bytes().into());
        let listeners = net::Listeners::bind(&settings).unwrap();
        listeners.listen(&settings).unwrap();
        let net::Loops { loops, mailboxes, handles } = net::make_loops(2, listeners).unwrap();
        let identity = Identity::load_or_create(&dir, i64::from(port)).unwrap();
        let settings = Arc::new(settings);
        let node_id = Some(identity.node);
        let config = NodeConfig { settings, loops: 2, node_id, disk, ..NodeConfig::default() };
        let node = Arc::new(Node::with_config(CommandTable::new(&commands::all(), &[]), config));
        node.set_mailboxes(mailboxes);
        let handle = super::start(Arc::clone(&node), identity).unwrap();
        let threads = loops
            .into_iter()
            .map(|each| {
                let node = Arc::clone(&node);
                thread::spawn(move || each.run(&node, || ()).unwrap())
            })
            .collect();
        Server { node, handle, port, loops: handles, threads, dir }
    }

    fn client(&self) -> Client<'_> {
        Client::of(&self.node)
    }

    fn follow(&self, primary: Option<u16>) {
        let address = primary.map(|port| HostPort::new("127.0.0.1", port));
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        self.node
            .change_role(&exclusive, address, engine::role::Actor::Sentinel)
            .expect("a legal change");
    }

    fn is_linked(&self) -> bool {
        self.node.role().replication().is_link_up()
    }

    fn has_all_of(&self, primary: &Server) -> bool {
        self.is_linked() && self.node.role().log().end() == primary.node.role().log().end()
    }

    /// Returns all keys without a TTL, by database.
    fn dump(&self) -> BTreeMap<(DbId, Vec<u8>), Vec<u8>> {
        let mut data = BTreeMap::new();
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        self.node.data().keyspace().each_shard(|_, shard| {
            for (number, db) in shard.all_dbs() {
                for entry in db.iter().filter_map(StoredEntry::resident) {
                    let text = match engine::keys::Text::of(entry).unwrap() {
                        engine::keys::Text::Int(number) => number.to_string().into_bytes(),
                        engine::keys::Text::Bytes(bytes) => bytes.to_vec(),
                    };
                    data.insert((number, entry.key().to_vec()), text);
                }
            }
        });
        drop(exclusive);
        data
    }

    /// Returns the numbers of full syncs, accepted partial resyncs and rejected partial resyncs.
    fn syncs(&self) -> (u64, u64, u64) {
        let stats = self.node.telemetry().stats();
        (stats.sync_full.get(), stats.sync_partial_ok.get(), stats.sync_partial_err.get())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.loops.iter().for_each(|each| each.stop());
        for thread in std::mem::take(&mut self.threads) {
            let _ = thread.join();
        }
        self.handle.stop();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// A connection without a socket.
struct Client<'n> {
    node: &'n Node,
    worker: Worker<'n>,
    session: Session,
}

impl Client<'_> {
    fn of(node: &Node) -> Client<'_> {
        let session = Session::new(node.connections().connect(Origin::default()));
        Client { node, worker: Worker::new(node).unwrap(), session }
    }

    fn run(&mut self, line: &str) -> String {
        self.request(line.split(' ').map(str::as_bytes))
    }

    fn request<'w>(&mut self, words: impl Iterator<Item = &'w [u8]>) -> String {
        let owned = OwnedRequest::from_arguments(words);
        let request = owned.request();
        let prepared = prepare(self.node.table(), request);
        loop {
            let mut out = Vec::new();
            self.worker.enter();
            let outcome = self.worker.execute(&mut self.session, &prepared, request, &mut out);
            self.worker.leave();
            self.node.flush_log();
            if !matches!(outcome, Outcome::Parked) {
                return String::from_utf8(out).unwrap();
            }
            base::poll::pause();
        }
    }

    #[track_caller]
    fn check(&mut self, line: &str, expected: &str) {
        assert_eq!(self.run(line), expected, "{line}");
    }

    /// Runs a random write.
    fn write(&mut self, random: &mut Random) {
        let key = random.below(2000);
        let line = match random.below(8) {
            0 => format!("SELECT {}", random.below(4)),
            1 => format!("INCR n{key}"),
            2 => format!("DEL k{key}"),
            3 => format!("APPEND k{key} more"),
            4 => format!("MSET k{key} a l{key} b m{key} c"),
            _ => format!("SET k{key} {}", random.next_u64()),
        };
        self.run(&line);
    }
}

#[track_caller]
fn until(what: &str, done: impl Fn() -> bool) {
    base::poll::wait_until(done, || format!("timed out waiting until {what}"));
}

/// Writes on `primary` while `action` runs.
fn under_load<T>(primary: &Server, seed: u64, action: impl FnOnce() -> T) -> T {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = primary.client();
            let mut random = Random::from_seed(seed);
            while !stop.load(Ordering::Acquire) {
                client.write(&mut random);
                base::poll::pause();
            }
        });
        // The scope waits for the writer, also when the action fails.
        let result = panic::catch_unwind(AssertUnwindSafe(action));
        stop.store(true, Ordering::Release);
        result.unwrap_or_else(|payload| panic::resume_unwind(payload))
    })
}

#[track_caller]
fn check_equal(primary: &Server, replica: &Server) {
    until("the replica has everything", || replica.has_all_of(primary));
    let local = primary.dump();
    let remote = replica.dump();
    assert!(local == remote, "{} keys and {} keys differ", local.len(), remote.len());
}

#[test]
fn a_replica_gets_everything_while_writes_go_on() {
    for diskless in [true, false] {
        let with = settings();
        with.repl_diskless_sync.set(diskless);
        let primary = Server::start(with);
        let replica = Server::start(settings());
        let mut client = replica.client();
        client.check("SET lost forever", "+OK\r\n");
        under_load(&primary, 1, || {
            replica.follow(Some(primary.port));
            until("the link is up", || replica.is_linked());
            let end = primary.node.role().log().end() + 100_000;
            until("the stream advances", || replica.node.role().log().end() > end);
        });
        check_equal(&primary, &replica);
        assert_eq!(primary.syncs().0, 1);
        client.check("GET lost", "$-1\r\n");
        let known = |server: &Server| {
            let state = server.node.role().replication().state();
            (state.history().replid, state.group())
        };
        assert_eq!(known(&primary), known(&replica));
    }
}

#[test]
fn a_broken_link_resumes_with_a_partial_resync() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    under_load(&primary, 2, || {
        for round in 1..=3 {
            let link = replica.handle.shared.link_client.load(Ordering::Acquire);
            replica.handle.kill_link(link);
            until("a partial resync", || primary.syncs().1 == round);
            until("the link is up", || replica.is_linked());
        }
    });
    check_equal(&primary, &replica);
    assert_eq!(primary.syncs(), (1, 3, 0));
}

#[test]
fn siblings_resume_from_the_promoted_replica() {
    let [primary, failover_target, sibling] = [(); 3].map(|()| Server::start(settings()));
    failover_target.follow(Some(primary.port));
    sibling.follow(Some(primary.port));
    until("the links are up", || failover_target.is_linked() && sibling.is_linked());
    under_load(&primary, 3, || {
        let end = primary.node.role().log().end() + 50_000;
        until("the stream advances", || {
            failover_target.node.role().log().end() > end && sibling.node.role().log().end() > end
        });
    });
    check_equal(&primary, &failover_target);
    check_equal(&primary, &sibling);
    let epoch = failover_target.node.role().replication().state().epoch();
    failover_target.follow(None);
    assert_eq!(failover_target.node.role().replication().state().epoch(), epoch + 1);
    failover_target.client().check("SET by heir", "+OK\r\n");
    sibling.follow(Some(failover_target.port));
    primary.follow(Some(failover_target.port));
    check_equal(&failover_target, &sibling);
    check_equal(&failover_target, &primary);
    assert_eq!(failover_target.syncs(), (0, 2, 0));
    primary.client().check("GET by", "$4\r\nheir\r\n");
}

#[test]
fn a_request_to_take_over_ends_with_its_connection() {
    let [primary, failover_target] = [(); 2].map(|()| Server::start(settings()));
    failover_target.follow(Some(primary.port));
    until("the link is up", || failover_target.is_linked());
    let replid = failover_target.node.role().replication().state().history().replid;
    // Part of the stream is missing, so the reply is delayed.
    let next = failover_target.node.role().log().end() + 1000;
    let mut socket = TcpStream::connect(("127.0.0.1", failover_target.port)).unwrap();
    socket.write_all(format!("PSYNC {replid} {next} FAILOVER\r\n").as_bytes()).unwrap();
    until("it asks", || {
        failover_target
            .node
            .connections()
            .clients()
            .all()
            .iter()
            .any(|info| info.class() == Class::Replica)
    });
    socket.shutdown(std::net::Shutdown::Write).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    assert_eq!(answer, "-ERR The request has been withdrawn.\r\n");
    assert!(failover_target.node.role().is_replica());
}

#[test]
fn a_replica_of_a_replica_follows_through_a_promotion() {
    let [primary, middle, last] = [(); 3].map(|()| Server::start(settings()));
    middle.follow(Some(primary.port));
    until("the link is up", || middle.is_linked());
    last.follow(Some(middle.port));
    until("the link is up", || last.is_linked());
    under_load(&primary, 4, || {
        let end = primary.node.role().log().end() + 50_000;
        until("the stream advances", || last.node.role().log().end() > end);
        middle.follow(None);
    });
    under_load(&middle, 5, || {
        let end = middle.node.role().log().end() + 50_000;
        until("the stream advances", || last.node.role().log().end() > end);
    });
    check_equal(&middle, &last);
    assert_eq!(middle.syncs().0, 1);
}

#[test]
fn a_replica_passes_the_selected_database_to_its_replicas() {
    let [primary, middle, last] = [(); 3].map(|()| Server::start(settings()));
    middle.follow(Some(primary.port));
    until("the link is up", || middle.is_linked());
    let mut client = primary.client();
    client.check("SELECT 3", "+OK\r\n");
    client.check("SET a 1", "+OK\r\n");
    until("the stream selects the database", || middle.has_all_of(&primary));
    last.follow(Some(middle.port));
    until("the link is up", || last.is_linked());
    // No SELECT precedes this write, so only the snapshot determines its database.
    client.check("SET b 2", "+OK\r\n");
    check_equal(&primary, &middle);
    check_equal(&primary, &last);
    assert!(last.dump().contains_key(&(DbId::client(3), b"b".to_vec())));
}

#[test]
fn a_transaction_is_applied_atomically() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = primary.client();
            while !stop.load(Ordering::Acquire) {
                for line in ["MULTI", "INCR one", "INCR other", "EXEC"] {
                    client.run(line);
                }
            }
        });
        let mut client = replica.client();
        let look = |client: &mut Client<'_>| {
            let reply = client.run("MGET one other");
            let values: Vec<_> =
                reply.split("\r\n").filter(|s| !s.starts_with(['*', '$'])).collect();
            assert!(values.len() < 2 || values[0] == values[1], "{reply}");
        };
        until("much has been applied", || replica.node.role().log().end() > Offset(200_000));
        for _ in 0..2_000 {
            look(&mut client);
        }
        replica.follow(None);
        look(&mut client);
        stop.store(true, Ordering::Release);
    });
}

/// Opens a raw connection that sends a replica's handshake.
fn raw_replica(primary: &Server) -> BufReader<TcpStream> {
    let mut socket = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
    let hello = "REPLCONF listening-port 1 capa eof capa psync2\r\nPSYNC ? -1\r\n";
    socket.write_all(hello.as_bytes()).unwrap();
    let mut reader = BufReader::new(socket);
    let mut line = String::new();
    reader.read_line(&mut line).unwrap();
    assert_eq!(line, "+OK\r\n");
    line.clear();
    reader.read_line(&mut line).unwrap();
    assert!(line.starts_with("+FULLRESYNC "), "{line}");
    reader
}

#[test]
fn valkey_gets_a_snapshot_in_its_own_format() {
    let with = settings();
    with.repl_diskless_sync_delay.set(0);
    let primary = Server::start(with);
    primary.client().check("HSET h f v", ":1\r\n");
    primary.client().check("HPEXPIREAT h 4102444800000 FIELDS 1 f", "*1\r\n:1\r\n");
    for (version, form) in [("9.1.2", 80), ("8.1.0", 10), ("9.1.2 capa redis-rdb", 10)] {
        let mut socket = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
        let hello = format!("REPLCONF capa eof version {version}\r\nPSYNC ? -1\r\n");
        socket.write_all(hello.as_bytes()).unwrap();
        let mut reader = BufReader::new(socket);
        let mut line = Vec::new();
        while !line.starts_with(b"$EOF:") {
            line.clear();
            reader.read_until(b'\n', &mut line).unwrap();
        }
        let mut loader = rdb::Loader::new(reader);
        while loader.next_item().unwrap().is_some() {}
        assert_eq!(loader.version(), form);
    }
}

#[test]
fn a_stalled_replica_is_dropped_without_blocking_others() {
    let with = settings();
    let limit = ClassLimit { hard_bytes: 4 << 20, soft_bytes: 0, soft_seconds: 0 };
    with.client_output_buffer_limit.set(Arc::new([limit; 3]));
    let primary = Server::start(with);
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    let mut lazy = raw_replica(&primary);
    let mut piece = Vec::new();
    while !piece.ends_with(b"\n") {
        lazy.read_until(b'\n', &mut piece).unwrap();
    }
    assert!(piece.starts_with(b"$EOF:"), "{piece:?}");
    let value = "x".repeat(100_000);
    let mut client = primary.client();
    let dropped = || primary.node.telemetry().stats().output_buffer_limit_disconnections.get() > 0;
    let began = base::clock::monotonic();
    let mut written = 0;
    while !dropped() {
        assert!(base::clock::monotonic().since(began) < TIMEOUT, "not dropped");
        client.run(&format!("SET big{} {value}", written % 10));
        written += 1;
        until("the other replica advances", || replica.has_all_of(&primary));
    }
    assert!(written > 40, "the limit is 4 MiB, {written} times 100,000 bytes were written");
    check_equal(&primary, &replica);
    assert_eq!(primary.node.telemetry().stats().output_buffer_limit_disconnections.get(), 1);
}

/// A primary whose replies are scripted by the test.
struct FakePrimary {
    listener: TcpListener,
    port: u16,
}

impl FakePrimary {
    fn new() -> FakePrimary {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        FakePrimary { listener, port }
    }

    /// Accepts a replica and handles its handshake up to PSYNC. Returns the connection and the PSYNC arguments.
    fn accept(&self) -> (BufReader<TcpStream>, Vec<String>) {
        let mut reader = BufReader::new(self.listener.accept().unwrap().0);
        loop {
            let words = read_request(&mut reader);
            let answer: &[u8] = match words[0].as_str() {
                "PING" => b"+PONG\r\n",
                "PSYNC" => return (reader, words),
                _ => b"+OK\r\n",
            };
            reader.get_mut().write_all(answer).unwrap();
        }
    }

    /// Sends the replica an empty data set at `offset`.
    fn full_sync(reader: &mut BufReader<TcpStream>, offset: u64) {
        let writer = rdb::Writer::begin(Vec::new(), rdb::Options::default()).unwrap();
        FakePrimary::send_snapshot(reader, offset, &writer.finish().unwrap());
    }

    fn send_snapshot(reader: &mut BufReader<TcpStream>, offset: u64, snapshot: &[u8]) {
        let id = "a".repeat(40);
        let head = format!("+FULLRESYNC {id} {offset}\r\n${}\r\n", snapshot.len());
        reader.get_mut().write_all(&[head.as_bytes(), snapshot].concat()).unwrap();
    }
}

fn read_request(reader: &mut BufReader<TcpStream>) -> Vec<String> {
    let mut number = || -> usize {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        line.trim_start_matches(['*', '$']).trim_end().parse().unwrap()
    };
    let count = number();
    let mut words = Vec::new();
    for _ in 0..count {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let length: usize = line[1..].trim_end().parse().unwrap();
        let mut word = vec![0; length + 2];
        reader.read_exact(&mut word).unwrap();
        words.push(String::from_utf8_lossy(&word[..length]).into_owned());
    }
    words
}

const SET_A: &str = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
const SET_B: &str = "*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$1\r\n2\r\n";
const MULTI: &str = "*1\r\n$5\r\nMULTI\r\n";
const EXEC: &str = "*1\r\n$4\r\nEXEC\r\n";

#[test]
fn a_command_that_cannot_be_applied_forces_a_full_sync() {
    let primary = FakePrimary::new();
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    for (offset, bad) in [
        (100, "*1\r\n$3\r\nFOO\r\n"),
        (200, "*2\r\n$4\r\nINCR\r\n$1\r\nt\r\n"),
        (300, "*1\r\n$4\r\nEXEC\r\n"),
    ] {
        let (mut reader, words) = primary.accept();
        assert_eq!(words[1..], ["?", "-1"], "{bad}");
        FakePrimary::full_sync(&mut reader, offset);
        let text = "*3\r\n$3\r\nSET\r\n$1\r\nt\r\n$4\r\ntext\r\n";
        reader.get_mut().write_all([text, bad, SET_A].concat().as_bytes()).unwrap();
        let end = Offset(offset + text.len() as u64);
        let has_failed =
            || replica.node.data().failure().has_failed() && replica.node.role().log().end() == end;
        until("the bad command is seen", has_failed);
        replica.client().check("GET a", "$-1\r\n");
    }
    let (mut reader, words) = primary.accept();
    assert_eq!(words[1..], ["?", "-1"]);
    FakePrimary::full_sync(&mut reader, 500);
    reader.get_mut().write_all(SET_A.as_bytes()).unwrap();
    until("a good stream is applied", || {
        replica.node.role().log().end().0 == 500 + SET_A.len() as u64
    });
    replica.client().check("GET a", "$1\r\n1\r\n");
    until("the link is up", || replica.is_linked());
    let info = replica.client().run("INFO replication");
    for field in [
        "replica_apply_errors:3\r\n",
        "replica_last_apply_error:EXEC: EXEC without MULTI\r\n",
        "master_link_repeated_full_syncs:3\r\n",
    ] {
        assert!(info.contains(field), "{field}: {info}");
    }
    assert!(!info.contains("replica_data_incomplete"), "{info}");
}

#[test]
fn a_partial_transaction_is_dropped_on_promotion_and_requested_again_on_reconnect() {
    let primary = FakePrimary::new();
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    let (mut reader, _) = primary.accept();
    FakePrimary::full_sync(&mut reader, 0);
    reader.get_mut().write_all([SET_A, MULTI, SET_B].concat().as_bytes()).unwrap();
    let border = Offset(SET_A.len() as u64);
    until("the complete commands are applied", || replica.node.role().log().end() == border);
    drop(reader);
    let (mut reader, words) = primary.accept();
    assert_eq!(words[1..], ["a".repeat(40), (border.0 + 1).to_string()]);
    let go_on = ["+CONTINUE\r\n", MULTI, SET_B, EXEC, MULTI, SET_A].concat();
    reader.get_mut().write_all(go_on.as_bytes()).unwrap();
    let border = border + (MULTI.len() + SET_B.len() + EXEC.len()) as u64;
    until("the transaction is applied", || replica.node.role().log().end() == border);
    replica.client().check("DEL a", "-READONLY You can't write against a read only replica.\r\n");
    replica.follow(None);
    let state = replica.node.role().replication().state();
    assert_eq!(state.history().second_offset, Some(border));
    drop(state);
    assert_eq!(replica.node.role().log().end(), border);
    // Data that arrives from now on is discarded.
    let _ = reader.get_mut().write_all([EXEC, SET_B].concat().as_bytes());
    replica.client().check("SET mine 1", "+OK\r\n");
    replica.client().check("MGET a b", "*2\r\n$1\r\n1\r\n$1\r\n2\r\n");
}

#[test]
fn a_getack_is_answered_without_its_own_bytes() {
    let primary = FakePrimary::new();
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    let (mut reader, _) = primary.accept();
    FakePrimary::full_sync(&mut reader, 0);
    let getack = "*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
    reader.get_mut().write_all([SET_A, getack, SET_B].concat().as_bytes()).unwrap();
    loop {
        let words = read_request(&mut reader);
        assert_eq!(words[..2], ["REPLCONF", "ACK"]);
        let acked: usize = words[2].parse().unwrap();
        if acked > 0 {
            assert!(
                acked == SET_A.len() || acked == SET_A.len() + getack.len() + SET_B.len(),
                "{acked}"
            );
            break;
        }
    }
}

#[test]
fn a_broken_transfer_leaves_the_old_data() {
    let primary = FakePrimary::new();
    let replica = Server::start(settings());
    replica.client().check("SET old value", "+OK\r\n");
    replica.follow(Some(primary.port));
    for broken in [&b"$100\r\nREDIS0009"[..], b"$20\r\nREDIS0009 but not really", b"$0\r\n"] {
        let (mut reader, _) = primary.accept();
        let head = format!("+FULLRESYNC {} 7\r\n", "b".repeat(40));
        reader.get_mut().write_all(&[head.as_bytes(), broken].concat()).unwrap();
        drop(reader);
    }
    // The replica reconnects and still has its old data.
    let (_reader, words) = primary.accept();
    assert_eq!(words[0], "PSYNC");
    assert_ne!(words[1], "b".repeat(40));
    replica.client().check("GET old", "$5\r\nvalue\r\n");
}

#[test]
fn an_older_primary_is_refused_until_the_grace_period_ends() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    replica.follow(None);
    replica.client().check("SET mine 1", "+OK\r\n");
    let began = base::clock::monotonic();
    replica.follow(Some(primary.port));
    until("the order is obeyed", || replica.is_linked());
    assert!(base::clock::monotonic().since(began) >= Millis(10_000));
    check_equal(&primary, &replica);
}

#[test]
fn wait_returns_promptly() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the replica is online", || {
        primary
            .node
            .role()
            .replication()
            .state()
            .replicas
            .iter()
            .any(engine::role::replication::ReplicaRow::is_online)
    });
    let mut socket = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
    let mut reader = BufReader::new(socket.try_clone().unwrap());
    let began = base::clock::monotonic();
    for round in 0..50 {
        socket.write_all(format!("SET k {round}\r\nWAIT 1 0\r\n").as_bytes()).unwrap();
        let mut lines = String::new();
        reader.read_line(&mut lines).unwrap();
        reader.read_line(&mut lines).unwrap();
        assert_eq!(lines, "+OK\r\n:1\r\n");
    }
    // Unsolicited acknowledgements arrive only once per second.
    assert!(base::clock::monotonic().since(began) < Millis(45_000));
}
