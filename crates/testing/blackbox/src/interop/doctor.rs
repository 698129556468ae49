//! Tests `redoubt doctor` on live servers: each case causes a problem, which `doctor` must report and its suggested
//! commands must fix.

pub mod predictions;

use super::CaseContext;
use harness::deployment::{Deployment, NODES, Options};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::wire::ValueExt;
use harness::{run, wait};
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The timeout for a fix to take effect. `repeated-full-syncs` remains until the link has been up for 60 s.
const FIXED_MS: u64 = 120_000;
/// The timeout for a problem to appear.
const TROUBLE_MS: u64 = 30_000;
/// The timeout for a cluster to become ready.
const READY_MS: u64 = 60_000;
/// The number of nodes in a cluster.
const CLUSTER: u16 = 6;

/// Runs all problems with Redoubt servers and sentinels.
pub fn fixes_redoubt(context: &CaseContext) -> Outcome {
    let doctor = Doctor::new(context)?;
    endless_full_sync(&doctor, &context.redoubt)?;
    of_any_server(&doctor, &context.redoubt)
}

/// Runs the problems that can also be fixed on Redis.
pub fn fixes_redis(context: &CaseContext) -> Outcome {
    let doctor = Doctor::new(context)?;
    diverged_redis_replica(&doctor, context)?;
    of_any_server(&doctor, &context.redis)
}

fn of_any_server(doctor: &Doctor<'_>, servers: &Program) -> Outcome {
    two_primaries(doctor, servers)?;
    full_resyncs(doctor, servers)?;
    full_memory(doctor, servers)?;
    slow_commands(doctor, servers)?;
    lost_primary(doctor, servers)
}

/// Checks that `doctor` reports nothing for a group or cluster created by `redoubt up`.
pub fn finds_nothing_wrong(context: &CaseContext) -> Outcome {
    let doctor = Doctor::new(context)?;
    let group =
        Deployment::up(&context.redoubt, &context.directory.join("group"), &Options::default())?;
    for port in [group.port, group.sentinel_port + 1] {
        let found = doctor.diagnose_despite_load(port)?;
        ensure(found.is_empty(), || format!("a healthy group: {found:?}"))?;
    }
    drop(group);
    let port = ports::free(CLUSTER)?;
    let mut command = context.redoubt.command();
    command
        .args(["up", "--cluster", "--endpoint-port", "0", "--port", &port.to_string()])
        .current_dir(&context.directory);
    let log = context.directory.join("cluster.log");
    let _up = Process::start(command, &log)?.with_graceful_stop();
    wait::until("a cluster", READY_MS, || {
        fs::read_to_string(&log).is_ok_and(|text| text.contains("cluster ready")).then_some(())
    })?;
    let found = doctor.diagnose_despite_load(port + 4)?;
    ensure(found.is_empty(), || format!("a healthy cluster: {found:?}"))
}

/// A finding of `doctor`.
#[derive(Debug)]
struct Finding {
    name: String,
    commands: Vec<String>,
}

struct Doctor<'s> {
    program: &'s Program,
    directory: PathBuf,
    /// The password of the servers and sentinels.
    password: Option<&'s str>,
}

impl<'s> Doctor<'s> {
    /// Links `redoubt` into the case's directory, where the suggested commands can find it.
    fn new(context: &'s CaseContext) -> Outcome<Doctor<'s>> {
        symlink(context.redoubt.command().get_program(), context.directory.join("redoubt"))?;
        Ok(Doctor {
            program: &context.redoubt,
            directory: context.directory.clone(),
            password: None,
        })
    }

    /// Runs `doctor` on `ports` and returns its findings.
    fn diagnose(&self, ports: &[u16]) -> Outcome<Vec<Finding>> {
        let mut command = self.program.command();
        command.args(["doctor", "--json"]).envs(self.password.map(|it| ("REDISCLI_AUTH", it)));
        command.args(ports.iter().map(|port| format!("127.0.0.1:{port}")));
        let output = command.stdin(Stdio::null()).output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let findings: Vec<Finding> = text.split("{\"name\":").skip(1).map(finding).collect();
        let expected = i32::from(!findings.is_empty());
        ensure(output.status.code() == Some(expected), || format!("{}: {text}", output.status))?;
        Ok(findings)
    }

    /// Like [`Doctor::diagnose`], without slow commands. On a loaded host, any command can enter the slow log.
    fn diagnose_despite_load(&self, port: u16) -> Outcome<Vec<Finding>> {
        let mut found = self.diagnose(&[port])?;
        found.retain(|finding| finding.name != "slow-commands");
        Ok(found)
    }

    /// Returns the finding `name`, which must be reported.
    fn find(&self, ports: &[u16], name: &str) -> Outcome<Finding> {
        let found = self.diagnose(ports)?;
        let reply = format!("{name} was not reported: {found:?}");
        found.into_iter().find(|finding| finding.name == name).ok_or_else(|| Failure::new(reply))
    }

    /// Runs the suggested commands of the finding `name`, and waits until no finding remains.
    fn fix(&self, ports: &[u16], name: &str) -> Outcome {
        for command in self.find(ports, name)?.commands {
            self.follow(&command)?;
        }
        self.await_healthy(ports)
    }

    /// Runs a command that `doctor` has suggested.
    fn follow(&self, command: &str) -> Outcome {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).current_dir(&self.directory);
        shell.env("PATH", format!("{}:{path}", self.directory.display()));
        let reply = run::output(&mut shell)?;
        ensure(!reply.starts_with("ERR") && !reply.starts_with('-'), || {
            format!("{command}: {reply}")
        })
    }

    fn await_healthy(&self, ports: &[u16]) -> Outcome {
        let mut last = String::new();
        let well = wait::until("all findings to clear", FIXED_MS, || {
            let found = self.diagnose(ports).ok()?;
            last = format!("{found:?}");
            // On a loaded host any command can enter the slow log. Only the finding for KEYS has a second command.
            for finding in found.iter().filter(|finding| finding.name == "slow-commands") {
                if let [reset] = &finding.commands[..] {
                    self.follow(reset).ok()?;
                }
            }
            found.is_empty().then_some(())
        });
        well.map_err(|failure| Failure::new(format!("{failure}: {last}")))
    }
}

/// Parses a finding from the JSON text after its `"name":`.
fn finding(text: &str) -> Finding {
    let string = |text: &str| {
        // The string ends at the first unescaped quote.
        let mut characters = text.chars().skip(1);
        let mut word = String::new();
        while let Some(character) = characters.next().filter(|character| *character != '"') {
            word.extend(if character == '\\' { characters.next() } else { Some(character) });
        }
        word
    };
    // The steps are listed twice: under the legacy key and then under `fix`.
    let steps = text.split_once("\"fix\":").map_or("", |(_, steps)| steps);
    let commands = steps.split("\"command\":").skip(1).filter(|text| text.starts_with('"'));
    Finding { name: string(text), commands: commands.map(string).collect() }
}

/// Starts a primary and `replicas` replicas, each with `settings`.
fn servers(
    doctor: &Doctor<'_>,
    program: &Program,
    name: &str,
    replicas: usize,
    settings: &[String],
) -> Outcome<Vec<Node>> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 0..=replicas {
        let directory = doctor.directory.join(format!("{name}-{number}"));
        let node = Node::server(program, &directory, ports::free(1)?, settings)?;
        if let Some(primary) = nodes.first() {
            node.follow(primary.port)?;
        }
        nodes.push(node);
    }
    Ok(nodes)
}

/// A replica is promoted manually while the old primary still accepts writes.
fn two_primaries(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let nodes = servers(doctor, program, "two", 1, &[])?;
    let [old, new] = &nodes[..] else { return Err(Failure::new("expected two servers")) };
    new.query(&["REPLICAOF", "NO", "ONE"])?;
    for number in 0..100 {
        old.query(&["SET", &format!("lost:{number}"), "v"])?;
    }
    new.query(&["SET", "kept", "v"])?;
    doctor.fix(&[old.port, new.port], "two-primaries")?;
    old.linked()?;
    let size = old.query(&["DBSIZE"])?;
    ensure(size == "1", || format!("the old primary holds {size} keys"))?;
    let saved = doctor.directory.join(format!("only-127.0.0.1-{}.rdb", old.port));
    ensure(saved.is_file(), || format!("{} does not exist", saved.display()))
}

/// A Redis replica of a Redoubt primary has the same users and data, then skips a command, and then changes its history.
fn diverged_redis_replica(doctor: &Doctor<'_>, context: &CaseContext) -> Outcome {
    let settings = [
        "repl-diskless-sync-delay 0",
        "enable-debug-command yes",
        "user app on >pw ~* +@all -@dangerous +info",
    ]
    .map(str::to_owned);
    let primary = servers(doctor, &context.redoubt, "skipped", 0, &settings)?.remove(0);
    let replica = servers(doctor, &context.redis, "skipping", 0, &settings)?.remove(0);
    primary.query(&["ZADD", "scores", "0.1", "a"])?;
    replica.follow(primary.port)?;
    let ports = [primary.port];
    doctor.await_healthy(&ports)?;
    primary.query(&["JSON.SET", "order", "$", "{}"])?;
    doctor.find(&ports, "replica-data-differs")?;
    doctor.find(&ports, "replica-skipped-commands")?;
    replica.query(&["DEBUG", "CHANGE-REPL-ID"])?;
    doctor.find(&ports, "replica-history-differs").map(drop)
}

/// Two replicas fall behind by more than the primary's backlog.
fn full_resyncs(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let mut nodes = servers(doctor, program, "syncs", 2, &["repl-backlog-size 16kb".to_owned()])?;
    let (primary, replicas) = nodes.split_at_mut(1);
    let primary = &primary[0];
    let number = |section, name| primary.info(section, name).parse::<u64>().unwrap_or(0);
    // A replica reports its link as up before the primary has finished the first sync. An acknowledged write proves both.
    let mut wire = primary.wire()?;
    wire.ok(&["SET", "small", "v"])?;
    wait::until("both replicas online", TROUBLE_MS, || {
        (wire.ok(&["WAIT", "2", "100"]).ok()?.text() == "2").then_some(())
    })?;
    for node in &mut *replicas {
        node.process().into_iter().for_each(|process| process.signal(Signal::STOP));
    }
    // Redis trims its backlog in steps, and never beyond the offset of a connected replica.
    let offset = number("replication", "master_repl_offset");
    let value = "v".repeat(1 << 20);
    wait::until("a backlog without the replicas' offset", TROUBLE_MS, || {
        wire.ok(&["CLIENT", "KILL", "TYPE", "replica"]).ok()?;
        wire.ok(&["SET", "large", &value]).ok()?;
        (number("replication", "repl_backlog_first_byte_offset") > offset + 1).then_some(())
    })?;
    // Redis also counts the first sync of each replica as a refused partial sync.
    let expected = number("stats", "sync_partial_err") + 2;
    for node in replicas {
        node.process().into_iter().for_each(|process| process.signal(Signal::CONT));
    }
    let refused = || number("stats", "sync_partial_err");
    wait::until("full syncs", TROUBLE_MS, || (refused() >= expected).then_some(())).during(
        || {
            let accepted = number("stats", "sync_partial_ok");
            format!("partial syncs: {accepted} accepted, {} of {expected} refused", refused())
        },
    )?;
    nodes[1..].iter().try_for_each(Node::linked)?;
    doctor.fix(&[nodes[0].port], "full-resyncs")?;
    let name = "repl-backlog-size";
    let size = nodes[1].wire()?.ok(&["CONFIG", "GET", name])?.field(name);
    ensure(size != "16384", || "the replica keeps a small backlog".to_owned())
}

/// The writes during each full sync exceed the replica's output buffer limit.
fn endless_full_sync(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let settings = [
        "client-output-buffer-limit replica 2mb 0 0",
        "repl-diskless-sync-delay 0",
        // With 1,000 keys, no full sync completes in time.
        "rdb-key-save-delay 100000",
    ];
    let primary = servers(doctor, program, "busy", 0, &settings.map(str::to_owned))?.remove(0);
    let replica = servers(doctor, program, "fresh", 0, &[])?.remove(0);
    let mut wire = primary.wire()?;
    let value = "v".repeat(100_000);
    for number in 0..1000 {
        wire.ok(&["SET", &format!("key:{number}"), "v"])?;
    }
    replica.query(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    wait::until("a third full sync", TROUBLE_MS, || {
        wire.ok(&["SET", "large", &value]).ok()?;
        (primary.info("stats", "sync_full") == "3").then_some(())
    })?;
    for command in doctor.find(&[primary.port], "endless-full-sync")?.commands {
        doctor.follow(&command)?;
    }
    // The replica is healthy only after its sync, which would otherwise take 100 s.
    primary.query(&["CONFIG", "SET", "rdb-key-save-delay", "0"])?;
    doctor.await_healthy(&[primary.port])
}

/// Writes are rejected because `maxmemory` is reached.
fn full_memory(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let nodes = servers(doctor, program, "memory", 0, &["maxmemory 40mb".to_owned()])?;
    let mut wire = nodes[0].wire()?;
    let value = "v".repeat(100_000);
    let refused = (0..1000).find_map(|number| {
        let answer = wire.call(&["SET", &format!("key:{number}"), &value]).ok()?;
        answer.as_error().map(std::borrow::Cow::into_owned)
    });
    let refused = refused.unwrap_or_default();
    ensure(refused.starts_with("OOM"), || format!("the memory is not full: {refused}"))?;
    doctor.fix(&[nodes[0].port], "memory-full")?;
    nodes[0].query(&["SET", "more", &value]).map(drop)
}

/// KEYS runs over many keys.
fn slow_commands(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let nodes = servers(doctor, program, "slow", 0, &[])?;
    let mut wire = nodes[0].wire()?;
    for part in 0..500 {
        let pairs = (0..1000).flat_map(|number| [format!("key:{part}:{number}"), "v".to_owned()]);
        let arguments: Vec<String> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
        wire.pipeline(&[arguments])?;
    }
    wire.ok(&["KEYS", "nothing*"])?;
    doctor.fix(&[nodes[0].port], "slow-commands")?;
    let refused = wire.call(&["KEYS", "nothing*"])?;
    ensure(refused.as_error().is_some(), || "KEYS is still allowed".to_owned())
}

/// The primary is killed, and the sentinels' failure detection timeout is longer than the test.
fn lost_primary(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let options = Options { down_after_ms: 100_000, ..Options::default() };
    let directory = doctor.directory.join("lost");
    let mut group = Deployment::of_parts([program; 3], [program; 3], &directory, &options)?;
    let old = group.ready()?;
    let mut wire = group.server(old)?;
    wire.ok(&["SET", "k", "v"])?;
    let copies = wire.ok(&["WAIT", "2", "5000"])?.text();
    ensure(copies == "2", || format!("WAIT 2 returned {copies}"))?;
    group.kill(old)?;
    let other = (old + 1) % NODES;
    let ports = [group.port + other];
    // A process that is being killed can still accept a connection, which is a different finding.
    let finding =
        wait::until("primary-lost", TROUBLE_MS, || doctor.find(&ports, "primary-lost").ok())?;
    let command = finding.commands.first().ok_or_else(|| Failure::new("no command"))?;
    doctor.follow(command)?;
    wait::until("another primary", TROUBLE_MS, || {
        let found = doctor.diagnose(&ports).ok()?;
        found.iter().any(|finding| finding.name == "server-lost").then_some(())
    })?;
    // The first suggested fix is to restart the server.
    group.heal(old)?;
    doctor.await_healthy(&ports)
}
