//! Atomic slot migration between Redoubt and Redis 8.8 or Valkey 9.1, in one cluster.

use super::CaseContext;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::{Node, REPLY_MS};
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::shards::{self, LIMIT_MS};
use harness::wait;
use harness::wire::{ValueExt, Wire, shown};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fs, thread};

/// The slots that move, as the arguments of the commands. They contain the hash tags `b` and `c`, but not `a`.
const RANGES: [&str; 4] = ["3000", "3400", "7000", "7400"];
/// The number of elements above which Redis sends a key as commands instead of a payload.
const LARGE: usize = 600;
/// Commands that write a key, of which those with `N` are repeated, and a command that reads it.
const SAMPLES: [(&[&str], &str); 9] = [
    (&["SET KEY value EXAT 4000000000"], "EXPIRETIME KEY"),
    (&["HSET KEY f 1 g 2", "HEXPIREAT KEY 4000000000 FIELDS 1 f"], "HEXPIRETIME KEY FIELDS 2 f g"),
    (&["HSET KEY N N", "HEXPIREAT KEY 4000000000 FIELDS 1 N"], "HEXPIRETIME KEY FIELDS 2 1 600"),
    (&["RPUSH KEY a b 3", "EXPIREAT KEY 4000000000"], "EXPIRETIME KEY"),
    (&["RPUSH KEY N"], "LRANGE KEY 0 -1"),
    (&["SADD KEY N"], "SORT_RO KEY"),
    (&["ZADD KEY N N"], "ZRANGE KEY 0 -1 WITHSCORES"),
    (&["XADD KEY N f v"], "XRANGE KEY - +"),
    (&["XADD KEY 1 f v", "XGROUP CREATE KEY g 0", "XREADGROUP GROUP g c STREAMS KEY >"], "XPENDING KEY g"),
];
/// The list to which a client appends 0, 1, 2 and so on during the migrations.
const LIST: &str = "{c}written";

/// A primary of the peer and one of Redoubt, each with a replica of the same product.
struct Cluster {
    peer: Peer,
    nodes: Vec<Node>,
}

/// The indexes of the primaries. That of a replica is higher by 2.
const PEER: usize = 0;
const REDOUBT: usize = 1;

/// Moves slots to Redoubt and back under writes, and checks the data on the new primary and on its replica.
pub fn there_and_back(context: &CaseContext) -> Outcome {
    let cluster = Cluster::start(context)?;
    write_samples(&cluster.nodes[PEER])?;
    let expected = read_samples(&cluster.nodes[PEER])?;
    let (written, stops) = (AtomicUsize::new(0), AtomicBool::new(false));
    let migrate = |source: usize, target: usize| {
        thread::scope(|scope| {
            stops.store(false, Ordering::Relaxed);
            let writer = scope.spawn(|| append(cluster.nodes[source].port, &written, &stops));
            let await_writes = || {
                let goal = written.load(Ordering::Relaxed) + 100;
                let is_reached = || written.load(Ordering::Relaxed) >= goal || writer.is_finished();
                wait::until("writes", LIMIT_MS, || is_reached().then_some(()))
            };
            let moved = await_writes()
                .and_then(|()| cluster.migrate(source, target))
                .and_then(|()| await_writes());
            stops.store(true, Ordering::Relaxed);
            writer.join().map_err(|_| Failure::new("the writer panicked"))?.and(moved)
        })?;
        let (primary, replica) = (&cluster.nodes[target], &cluster.nodes[target + 2]);
        let check = |node| verify(node, &expected, written.load(Ordering::Relaxed));
        check(primary)?;
        wait::until("the replica", LIMIT_MS, || check(replica).ok()).or_else(|_| check(replica))?;
        await_keys(&cluster.nodes[source], "0")
    };
    migrate(PEER, REDOUBT).during(|| "to Redoubt".to_owned())?;
    migrate(REDOUBT, PEER).during(|| "back".to_owned())
}

/// An import that cannot apply a command fails, leaves no keys behind, and can be repeated.
pub fn failed_import(context: &CaseContext) -> Outcome {
    let cluster = Cluster::start(context)?;
    let (peer, redoubt) = (&cluster.nodes[PEER], &cluster.nodes[REDOUBT]);
    write_samples(peer)?;
    let expected = read_samples(peer)?;
    redoubt.query(&["CONFIG", "SET", "maxmemory", "1"])?;
    cluster.expect_failure(PEER, REDOUBT, "OOM")?;
    ensure(read_samples(peer)? == expected, || "the source has lost data".to_owned())?;
    redoubt.query(&["CONFIG", "SET", "maxmemory", "0"])?;
    let is_idle = || cluster.row(PEER).filter(|row| row.contains("\"failed\""));
    wait::until("the failure on the source", LIMIT_MS, is_idle)?;
    cluster.migrate(PEER, REDOUBT)?;
    verify(redoubt, &expected, 0)
}

/// Redoubt retains the slots if the peer cannot load one of their keys.
pub fn failed_export(context: &CaseContext) -> Outcome {
    let cluster = Cluster::start(context)?;
    let (peer, redoubt) = (&cluster.nodes[PEER], &cluster.nodes[REDOUBT]);
    cluster.migrate(PEER, REDOUBT)?;
    write_samples(redoubt)?;
    let expected = read_samples(redoubt)?;
    // Neither peer has the JSON module.
    redoubt.query(&["JSON.SET", "{b}json", "$", "1"])?;
    cluster.expect_failure(REDOUBT, PEER, "target")?;
    ensure(redoubt.query(&["JSON.DEL", "{b}json"])? == "1", || "the key is lost".to_owned())?;
    // Redis retries by itself.
    if cluster.peer == Peer::Valkey9 {
        cluster.begin(REDOUBT, PEER)?;
    }
    cluster.await_owner(PEER)?;
    verify(peer, &expected, 0)
}

/// The internal secret of a Redis node opens the handshake of a migration, and nothing else.
pub fn internal_secret(context: &CaseContext) -> Outcome {
    let mut ping = include_bytes!("../../../../protocols/cluster/tests/packets/ping-redis-8.8.bin").to_vec();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (id, secret) = (text(&ping[40..80]), text(&ping[ping.len() - 40..]));
    // The sender's client port and bus port become that of a listener that never replies.
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let other = listener.local_addr()?.port();
    for at in [10, 2248] {
        ping[at..at + 2].copy_from_slice(&other.to_be_bytes());
    }
    let (port, directory) = (ports::free(2)?, context.directory.join("redoubt"));
    fs::create_dir_all(&directory)?;
    let myself = format!("{} 127.0.0.1:{port}@{} myself,master", "f".repeat(40), port + 1);
    let file = format!("{myself} - 0 0 9 connected 0-16383\n{id} 127.0.0.1:{other}@{other} master - 0 0 0 connected\n");
    fs::write(directory.join("nodes.conf"), file)?;
    let node = Node::server(&context.redoubt, &directory, port, &shards::settings(port + 1))?;
    node.query(&["CONFIG", "SET", "requirepass", "password", "loglevel", "debug"])?;
    let replies = |lines: &[&[&str]]| -> Outcome<Vec<String>> {
        let mut wire = Wire::open(port, REPLY_MS, None)?;
        Ok(lines.iter().map(|line| wire.call(line).map_or("closed".to_owned(), |reply| shown(&reply))).collect())
    };
    let expect = |lines: &[&[&str]], starts: &[&str]| {
        let found = replies(lines)?;
        ensure(found.iter().zip(starts).all(|(reply, start)| reply.starts_with(start)), || format!("{found:?} instead of {starts:?}"))
    };
    let auth: &[&str] = &["AUTH", "internal connection", &secret];
    expect(&[auth], &["-WRONGPASS"])?;
    let mut bus = TcpStream::connect(("127.0.0.1", port + 1))?;
    bus.write_all(&ping)?;
    wait::until("the secret", LIMIT_MS, || expect(&[auth], &["+OK"]).ok())?;
    expect(&[auth, &["GET", "k"], &["PING"]], &["+OK", "-ERR The internal secret", "closed"])?;
    let conf: &[&str] = &["CLUSTER", "SYNCSLOTS", "CONF", "NODE-ID", &"a".repeat(40)];
    let sync: &[&str] = &["CLUSTER", "SYNCSLOTS", "SYNC", &id, "0", "1"];
    expect(&[auth, conf, sync], &["+OK", "+OK", "-ERR The target node is not"])?;
    expect(&[&["AUTH", "internal connection", "password"], sync], &["-WRONGPASS", "-NOAUTH"])?;
    expect(&[&["AUTH", "password"], sync], &["+OK", "-ERR CLUSTER SYNCSLOTS subcommands"])?;
    expect(&[&["AUTH", &secret], &["HELLO", "2", "AUTH", auth[1], &secret]], &["-WRONGPASS"; 2])?;
    for path in [node.log(), directory.join("nodes.conf")] {
        ensure(!fs::read_to_string(&path)?.contains(&secret), || format!("{} has the secret", path.display()))?;
    }
    Ok(())
}

impl Cluster {
    /// Starts the nodes. Redoubt owns slot 0, so that it remains a primary, and the peer owns the others.
    fn start(context: &CaseContext) -> Outcome<Cluster> {
        let mut nodes: Vec<Node> = Vec::new();
        let programs: [&Program; 2] = [&context.redis, &context.redoubt];
        for (at, program) in programs.into_iter().cycle().take(4).enumerate() {
            let port = ports::free(2)?;
            let mut settings = shards::settings(port + 1).to_vec();
            settings.push(format!("cluster-node-timeout {LIMIT_MS}"));
            let node = Node::server(program, &context.directory.join(at.to_string()), port, &settings)?;
            if let Some((first, last)) = [("1", "16383"), ("0", "0")].get(at) {
                node.query(&["CLUSTER", "ADDSLOTSRANGE", first, last])?;
                node.query(&["CLUSTER", "SET-CONFIG-EPOCH", &(at + 1).to_string()])?;
            }
            for other in &nodes {
                other.query(&["CLUSTER", "MEET", "127.0.0.1", &port.to_string(), &(port + 1).to_string()])?;
            }
            nodes.push(node);
        }
        shards::serve_everything(&nodes)?;
        for (primary, replica) in nodes.iter().zip(&nodes[2..]) {
            let id = primary.query(&["CLUSTER", "MYID"])?;
            wait::until("a known primary", LIMIT_MS, || replica.query(&["CLUSTER", "REPLICATE", &id]).ok())?;
            replica.linked()?;
        }
        Ok(Cluster { peer: context.peer, nodes })
    }

    /// Starts a migration with the command of the peer.
    fn begin(&self, source: usize, target: usize) -> Outcome {
        let (source, target) = (&self.nodes[source], &self.nodes[target]);
        if self.peer == Peer::Redis8 {
            return target.query(&[&["CLUSTER", "MIGRATION", "IMPORT"], &RANGES[..]].concat()).map(drop);
        }
        let node = ["NODE", &target.query(&["CLUSTER", "MYID"])?];
        source.query(&[&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"], &RANGES[..], &node].concat()).map(drop)
    }

    fn migrate(&self, source: usize, target: usize) -> Outcome {
        self.begin(source, target)?;
        self.await_owner(target)?;
        let is_done = |at| self.row(at).is_some_and(|row| row.contains("\"success\"") || row.contains("\"completed\""));
        wait::until("completion", LIMIT_MS, || (is_done(source) && is_done(target)).then_some(()))
    }

    /// Waits until all nodes report that `target` owns the slots.
    fn await_owner(&self, target: usize) -> Outcome {
        let id = self.nodes[target].query(&["CLUSTER", "MYID"])?;
        let agrees = |node: &Node| {
            let text = node.query(&["CLUSTER", "NODES"]).unwrap_or_default();
            let is_owner = |line: &str| line.contains(" 3000-3400 7000-7400") || line.contains(" 1-16383");
            text.lines().any(|line| line.starts_with(&id) && is_owner(line))
        };
        wait::until("the new owner", LIMIT_MS, || self.nodes.iter().all(agrees).then_some(()))
            .during(|| format!("the peer reports {:?}, Redoubt {:?}", self.row(PEER), self.row(REDOUBT)))
    }

    /// Starts a migration, and waits until Redoubt reports that it has failed with a message that contains `cause`.
    fn expect_failure(&self, source: usize, target: usize, cause: &str) -> Outcome {
        self.begin(source, target)?;
        let failure = || self.row(REDOUBT).filter(|row| row.contains("\"failed\""));
        let row = wait::until("a failure", LIMIT_MS, failure).during(|| format!("{:?}", self.row(REDOUBT)))?;
        let message = row.split("\"failed\"").nth(1).unwrap_or_default();
        ensure(message.contains(cause), || format!("{row} does not mention {cause}"))
    }

    /// Returns the status of a node's latest migration.
    fn row(&self, at: usize) -> Option<String> {
        let request: &[&str] = match self.peer {
            Peer::Redis8 => &["CLUSTER", "MIGRATION", "STATUS", "ALL"],
            _ => &["CLUSTER", "GETSLOTMIGRATIONS"],
        };
        self.nodes[at].wire().ok()?.ok(request).ok()?.items().first().map(shown)
    }
}

fn command(line: &str, sample: usize, number: usize) -> Vec<String> {
    let argument = |word| match word {
        "KEY" => format!("{{{}}}{sample}", ["b", "c"][sample % 2]),
        "N" => number.to_string(),
        word => word.to_owned(),
    };
    line.split(' ').map(argument).collect()
}

fn write_samples(node: &Node) -> Outcome {
    let mut wire = node.wire()?;
    for (sample, (lines, _)) in SAMPLES.into_iter().enumerate() {
        for line in lines {
            let count = if line.contains(" N") { LARGE } else { 1 };
            wire.pipeline(&(1..=count).map(|number| command(line, sample, number)).collect::<Vec<_>>())?;
        }
    }
    Ok(())
}

fn read_samples(node: &Node) -> Outcome<Vec<String>> {
    let mut wire = node.wire()?;
    wire.ok(&["READONLY"])?;
    let reads = SAMPLES.into_iter().enumerate().map(|(sample, (_, line))| command(line, sample, 0));
    Ok(wire.pipeline(&reads.collect::<Vec<_>>())?.iter().map(shown).collect())
}

/// Requires the samples and each of the `written` numbers, once and in order, to be on `node`.
fn verify(node: &Node, expected: &[String], written: usize) -> Outcome {
    for (found, expected) in read_samples(node)?.iter().zip(expected) {
        ensure(found == expected, || format!("{expected} became {found}"))?;
    }
    let mut wire = node.wire()?;
    wire.ok(&["READONLY"])?;
    let list = wire.ok(&["LRANGE", LIST, "0", "-1"])?;
    let is_complete = list.items().iter().map(ValueExt::text).eq((0..written).map(|one| one.to_string()));
    ensure(is_complete, || format!("{written} writes left {} elements", list.items().len()))
}

fn await_keys(node: &Node, count: &str) -> Outcome {
    let has_count = || node.query(&["DBSIZE"]).ok().filter(|keys| keys == count);
    wait::until("the deletion of the migrated keys", LIMIT_MS, has_count).map(drop)
}

/// Appends to [`LIST`] until `stops` is set. Follows MOVED, and fails on any other error.
fn append(port: u16, written: &AtomicUsize, stops: &AtomicBool) -> Outcome {
    let mut wire = Wire::open(port, LIMIT_MS, None)?;
    while !stops.load(Ordering::Relaxed) {
        let reply = wire.call(&["RPUSH", LIST, &written.load(Ordering::Relaxed).to_string()])?;
        let Some(error) = reply.as_error() else {
            written.fetch_add(1, Ordering::Relaxed);
            continue;
        };
        let moved = error.strip_prefix("MOVED ").and_then(|to| to.rsplit(':').next()?.parse().ok());
        wire = Wire::open(moved.ok_or_else(|| Failure::new(error.clone()))?, LIMIT_MS, None)?;
    }
    Ok(())
}
