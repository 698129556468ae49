//! The procedure of `docs/start/migrate-in-place.md`: a live group with its sentinels moves to Redoubt and back under writes.
//!
//! [`Group::migrate`] performs the manual's steps and nothing else. Keep the two in agreement.

use super::CaseContext;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::{Node, REPLY_MS};
use harness::program::{Kind, Program};
use harness::setup::peers::Peer;
use harness::wait;
use harness::wire::{ValueExt, Wire, shown};
use harness::writer::{Attempt, Pace, Writer};
use std::collections::HashSet;
use std::path::{Path, PathBuf};

/// Servers in a group.
const SERVERS: u16 = 2;
/// Sentinels in a group.
const SENTINELS: u16 = 3;
/// The original group, the Redoubt group, and the group after the way back.
const GENERATIONS: u16 = 3;
/// The deadline of each step.
const STEP_MS: u64 = 60_000;
/// Writes that must be acknowledged between two steps.
const WRITES_PER_STEP: u64 = 50;
/// The pause between two writes.
const PACE: Pace = Pace::every(2);

/// A command that creates data before the move, and a command that reads the data.
type Sample = (&'static str, &'static str);

const SAMPLES: &[Sample] = &[
    ("SET text value PXAT 4102444800000", "PEXPIRETIME text"),
    ("ZADD ranking 1.5 a 2 b", "ZRANGE ranking 0 -1 WITHSCORES"),
    ("XADD jobs 1-1 name first", "XRANGE jobs - +"),
    ("XGROUP CREATE jobs workers 0", "XPENDING jobs workers"),
    ("XREADGROUP GROUP workers one STREAMS jobs >", "XPENDING jobs workers"),
];
const FIELD_EXPIRY: &[Sample] =
    &[("HSETEX session PXAT 4102444800000 FIELDS 1 f v", "HPEXPIRETIME session FIELDS 1 f")];
const REDIS_8_TYPES: &[Sample] = &[
    ("VADD vectors VALUES 3 1 2 3 element", "VEMB vectors element"),
    ("ARSET array 5 element", "ARGET array 5"),
];

/// Moves a group of the peer to Redoubt and back while a client writes as an ACL user.
pub fn there_and_back(context: &CaseContext) -> Outcome {
    let first_sentinel = ports::free(GENERATIONS * SENTINELS)?;
    let generation = |number: u16| Generation {
        directory: context.directory.join(format!("group-{number}")),
        sentinel_port: first_sentinel + number * SENTINELS,
    };
    let original = Group::start(&context.redis, &generation(0), None)?;
    let primary = original.primary()?;
    for server in &original.servers {
        server.query(&["ACL", "SETUSER", "app", "on", ">secret", "~log", "+rpush"])?;
    }
    let samples = match context.peer {
        Peer::Redis7 => SAMPLES.to_vec(),
        Peer::Redis8 => [SAMPLES, FIELD_EXPIRY, REDIS_8_TYPES].concat(),
        Peer::Valkey9 => [SAMPLES, FIELD_EXPIRY].concat(),
    };
    for (write, _) in &samples {
        primary.query(&write.split(' ').collect::<Vec<_>>())?;
    }
    let before = read(primary, &samples)?;
    let client = start_client(first_sentinel);
    let returned =
        original.migrate(&context.redoubt, &generation(1), &client).and_then(|redoubt| {
            check_doctor(context, &redoubt)?;
            redoubt
                .migrate(&context.redis, &generation(2), &client)
                .during(|| "the way back".to_owned())
        });
    let returned =
        returned.during(|| format!("see the logs in {}", context.directory.display()))?;
    let acknowledged = client.stop()?.state;
    let primary = returned.primary()?;
    let log = primary.wire()?.ok(&["LRANGE", "log", "0", "-1"])?;
    let stored: HashSet<String> = log.items().iter().map(ValueExt::text).collect();
    let lost = acknowledged.iter().filter(|number| !stored.contains(*number)).count();
    ensure(lost == 0, || format!("{lost} of {} acknowledged writes are lost", acknowledged.len()))?;
    let after = read(primary, &samples)?;
    ensure(before == after, || format!("{before:?} came back as {after:?}"))
}

fn read(server: &Node, samples: &[Sample]) -> Outcome<Vec<String>> {
    let mut wire = server.wire()?;
    let read = |(_, line): &Sample| Ok(shown(&wire.ok(&line.split(' ').collect::<Vec<_>>())?));
    samples.iter().map(read).collect()
}

/// Checks that `doctor` reports no opaque keys.
fn check_doctor(context: &CaseContext, group: &Group) -> Outcome {
    if context.redoubt.kind != Kind::Redoubt {
        return Ok(());
    }
    let address = format!("127.0.0.1:{}", group.primary()?.port);
    let output = context.redoubt.command().args(["doctor", "--json", &address]).output()?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure(!report.contains("opaque-keys"), || format!("doctor reported {report}"))
}

/// The directory and the first sentinel port of a group.
struct Generation {
    directory: PathBuf,
    sentinel_port: u16,
}

/// Servers and sentinels of one product.
struct Group {
    kind: Kind,
    servers: Vec<Node>,
    sentinels: Vec<Node>,
}

impl Group {
    /// Starts a new group, or replicas and additional sentinels of the primary `source`.
    fn start(program: &Program, generation: &Generation, source: Option<&Node>) -> Outcome<Group> {
        let first_port = ports::free(SERVERS)?;
        let primary = source.map_or(first_port, |source| source.port);
        let users = source.map(users_of).transpose()?.unwrap_or_default();
        let mut servers = Vec::new();
        let mut sentinels = Vec::new();
        for port in first_port..first_port + SERVERS {
            let mut settings = users.clone();
            settings.extend((port != primary).then(|| format!("replicaof 127.0.0.1 {primary}")));
            let directory = generation.directory.join(format!("server-{port}"));
            servers.push(Node::server(program, &directory, port, &settings)?);
        }
        servers.iter().filter(|server| server.port != primary).try_for_each(Node::linked)?;
        for port in generation.sentinel_port..generation.sentinel_port + SENTINELS {
            sentinels.push(start_sentinel(program, &generation.directory, port, primary)?);
        }
        Ok(Group { kind: program.kind, servers, sentinels })
    }

    fn primary(&self) -> Outcome<&Node> {
        let is_primary = |server: &&Node| server.info("replication", "role") == "master";
        self.servers.iter().find(is_primary).ok_or_else(|| Failure::new("the group has no primary"))
    }

    /// Replaces this group with a group of `program`.
    fn migrate(
        self,
        program: &Program,
        generation: &Generation,
        client: &Writer<Vec<String>>,
    ) -> Outcome<Group> {
        client.await_writes(WRITES_PER_STEP, STEP_MS)?;
        let new = Group::start(program, generation, Some(self.primary()?))?;
        let sentinels = || self.sentinels.iter().chain(&new.sentinels);
        let coordinator = &(if new.kind == Kind::Redoubt { &new } else { &self }).sentinels[0];
        for server in &self.servers {
            server.query(&["CONFIG", "SET", "replica-priority", "0"])?;
        }
        for sentinel in sentinels() {
            wait::until("sentinels to discover each other", STEP_MS, || {
                (other_sentinels(sentinel) == Some(2 * SENTINELS - 1)).then_some(())
            })
            .during(|| {
                format!("port {} knows {:?} others", sentinel.port, other_sentinels(sentinel))
            })?;
        }
        wait::until("a sentinel to discover the new replicas", STEP_MS, || {
            let replicas =
                coordinator.wire().ok()?.ok(&["SENTINEL", "REPLICAS", "mymaster"]).ok()?;
            let is_ready = |replica: &&resp::Value| replica.field("master-link-status") == "ok";
            let ready = replicas.items().iter().filter(is_ready).count();
            (ready == usize::from(2 * SERVERS - 1)).then_some(())
        })?;
        client.await_writes(WRITES_PER_STEP, STEP_MS)?;
        coordinator.query(&["SENTINEL", "FAILOVER", "mymaster"])?;
        let port = wait::until("the new primary", STEP_MS, || new.primary().ok())?.port.to_string();
        for sentinel in sentinels() {
            wait::until("a sentinel that names the new primary", STEP_MS, || {
                (group_field(sentinel, "port") == port).then_some(())
            })?;
        }
        // The old servers replicate from the new primary, so that a rollback remains possible.
        wait::until("all replicas at the new primary", STEP_MS, || {
            let servers = self.servers.iter().chain(&new.servers);
            let is_attached = |server: &&Node| {
                server.info("replication", "master_port") == port
                    && server.info("replication", "master_link_status") == "up"
            };
            (servers.filter(is_attached).count() == usize::from(2 * SERVERS - 1)).then_some(())
        })?;
        client.await_writes(WRITES_PER_STEP, STEP_MS)?;
        drop(self);
        for sentinel in &new.sentinels {
            forget_stopped_sentinels(sentinel)?;
        }
        client.await_writes(WRITES_PER_STEP, STEP_MS)?;
        Ok(new)
    }
}

/// Resets `sentinel` until it has discovered only the running sentinels. A last hello message of a stopped one can
/// arrive after a reset.
fn forget_stopped_sentinels(sentinel: &Node) -> Outcome {
    let running = SENTINELS - 1;
    let mut result = Ok(());
    wait::until("a sentinel to forget the stopped sentinels", STEP_MS, || {
        let known = other_sentinels(sentinel)?;
        if known > running {
            result = sentinel.query(&["SENTINEL", "RESET", "mymaster"]).map(drop);
        }
        (known == running && answering_sentinels(sentinel) == Some(running)).then_some(())
    })?;
    result
}

fn other_sentinels(sentinel: &Node) -> Option<u16> {
    group_field(sentinel, "num-other-sentinels").parse().ok()
}

/// Returns the number of other sentinels that `sentinel` is connected to.
fn answering_sentinels(sentinel: &Node) -> Option<u16> {
    let others = sentinel.wire().ok()?.ok(&["SENTINEL", "SENTINELS", "mymaster"]).ok()?;
    let connected = others.items().iter().filter(|other| other.field("flags") == "sentinel");
    u16::try_from(connected.count()).ok()
}

/// Returns the `user` lines of a server's ACL users, which replication does not copy.
fn users_of(server: &Node) -> Outcome<Vec<String>> {
    Ok(server.wire()?.ok(&["ACL", "LIST"])?.items().iter().map(ValueExt::text).collect())
}

fn start_sentinel(program: &Program, directory: &Path, port: u16, primary: u16) -> Outcome<Node> {
    let settings = [
        format!("sentinel monitor mymaster 127.0.0.1 {primary} 2"),
        format!("sentinel parallel-syncs mymaster {}", 2 * SERVERS),
    ];
    Node::sentinel(program, &directory.join(format!("sentinel-{port}")), port, &settings)
}

/// Returns a field of SENTINEL MASTER, or an empty string if the sentinel does not reply.
fn group_field(sentinel: &Node, name: &str) -> String {
    let reply = sentinel.wire().and_then(|mut wire| wire.ok(&["SENTINEL", "MASTER", "mymaster"]));
    reply.map(|reply| reply.field(name)).unwrap_or_default()
}

/// Starts an application that appends increasing numbers to a list. Its state is the acknowledged numbers.
///
/// It queries the sentinels for the primary at the start, and again only after an error.
fn start_client(first_sentinel: u16) -> Writer<Vec<String>> {
    let mut connection = None;
    // A failed RPUSH may have taken effect, so its number is not used again.
    let mut number = 0_u64;
    Writer::with_state(Vec::new(), PACE, move |acknowledged, _| {
        number += 1;
        let Some(mut wire) = connection.take().or_else(|| connect(first_sentinel)) else {
            return Ok(Attempt::Failed("cannot connect to the primary".to_owned()));
        };
        if let Err(failure) = wire.ok(&["RPUSH", "log", &number.to_string()]) {
            return Ok(Attempt::Failed(failure.to_string()));
        }
        acknowledged.push(number.to_string());
        connection = Some(wire);
        Ok(Attempt::Acknowledged)
    })
}

/// Connects to the primary that the oldest running sentinel names.
fn connect(first_sentinel: u16) -> Option<Wire> {
    let mut ports = first_sentinel..first_sentinel + GENERATIONS * SENTINELS;
    let mut sentinel = ports.find_map(|port| Wire::open(port, REPLY_MS, None).ok())?;
    let address = sentinel.ok(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]).ok()?;
    let mut wire = Wire::open(address.items().get(1)?.text().parse().ok()?, REPLY_MS, None).ok()?;
    wire.ok(&["AUTH", "app", "secret"]).ok()?;
    Some(wire)
}
