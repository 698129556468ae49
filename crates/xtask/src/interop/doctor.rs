//! `redoubt doctor` on live servers: a trouble is made, the doctor names it, and the commands that it prints mend it.

use super::Stage;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::group::{Group, NODES, Options};
use crate::node::Node;
use crate::process::Process;
use crate::program::Program;
use crate::wire::Reading;
use crate::{run, wait};
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// How long a remedy may take to work.
/// `repeated-full-syncs` remains until the link has been up for 60 s.
const MENDED_MS: u64 = 120_000;
/// How long a trouble may take to come about.
const TROUBLE_MS: u64 = 30_000;
/// How long a cluster may take to serve.
const READY_MS: u64 = 60_000;
/// Nodes of a cluster.
const CLUSTER: u16 = 6;

/// All troubles, with our servers and sentinels.
pub fn mends_redoubt(stage: &Stage) -> Outcome {
    let doctor = Doctor::new(stage)?;
    endless_full_sync(&doctor, &stage.ours)?;
    of_any_server(&doctor, &stage.ours)
}

/// The troubles that those of stock can be rid of.
pub fn mends_stock(stage: &Stage) -> Outcome {
    of_any_server(&Doctor::new(stage)?, &stage.stock)
}

fn of_any_server(doctor: &Doctor<'_>, servers: &Program) -> Outcome {
    two_primaries(doctor, servers)?;
    full_resyncs(doctor, servers)?;
    full_memory(doctor, servers)?;
    slow_commands(doctor, servers)?;
    lost_primary(doctor, servers)
}

/// Nothing is wrong with what `redoubt up` makes.
pub fn finds_nothing_wrong(stage: &Stage) -> Outcome {
    let doctor = Doctor::new(stage)?;
    let group = Group::start(&stage.ours, &stage.folder.join("group"), &Options::default())?;
    for port in [group.port, group.sentinel_port + 1] {
        let found = doctor.look(&[port])?;
        ensure(found.is_empty(), || format!("a healthy group: {found:?}"))?;
    }
    drop(group);
    let port = ports::free(CLUSTER)?;
    let mut command = stage.ours.command();
    command.args(["up", "--cluster", "--port", &port.to_string()]).current_dir(&stage.folder);
    let log = stage.folder.join("cluster.log");
    let _up = Process::start(command, &log)?.asking_first();
    wait::until("a cluster", READY_MS, || {
        fs::read_to_string(&log).is_ok_and(|text| text.contains("cluster ready")).then_some(())
    })?;
    let found = doctor.look(&[port + 4])?;
    ensure(found.is_empty(), || format!("a healthy cluster: {found:?}"))
}

/// What the doctor has found.
#[derive(Debug)]
struct Finding {
    name: String,
    commands: Vec<String>,
}

struct Doctor<'s> {
    program: &'s Program,
    folder: PathBuf,
}

impl<'s> Doctor<'s> {
    /// Its commands call `redoubt`, which has to be found.
    fn new(stage: &'s Stage) -> Outcome<Doctor<'s>> {
        symlink(stage.ours.command().get_program(), stage.folder.join("redoubt"))?;
        Ok(Doctor { program: &stage.ours, folder: stage.folder.clone() })
    }

    /// What is wrong with whoever is found through `ports`.
    fn look(&self, ports: &[u16]) -> Outcome<Vec<Finding>> {
        let mut command = self.program.command();
        command.args(["doctor", "--json"]);
        command.args(ports.iter().map(|port| format!("127.0.0.1:{port}")));
        let output = command.stdin(Stdio::null()).output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let findings: Vec<Finding> = text.split("{\"name\":").skip(1).map(finding).collect();
        let expected = i32::from(!findings.is_empty());
        ensure(output.status.code() == Some(expected), || format!("{}: {text}", output.status))?;
        Ok(findings)
    }

    /// The finding `name`, which must be there.
    fn find(&self, ports: &[u16], name: &str) -> Outcome<Finding> {
        let found = self.look(ports)?;
        let told = format!("{name} was not told: {found:?}");
        found.into_iter().find(|finding| finding.name == name).ok_or_else(|| Failure::new(told))
    }

    /// Does what is said of the finding `name`; nothing must be wrong then.
    fn mend(&self, ports: &[u16], name: &str) -> Outcome {
        for command in self.find(ports, name)?.commands {
            self.follow(&command)?;
        }
        self.is_well(ports)
    }

    /// Runs a command that it has printed.
    fn follow(&self, command: &str) -> Outcome {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).current_dir(&self.folder);
        shell.env("PATH", format!("{}:{path}", self.folder.display()));
        let told = run::output(&mut shell)?;
        ensure(!told.starts_with("ERR") && !told.starts_with('-'), || format!("{command}: {told}"))
    }

    fn is_well(&self, ports: &[u16]) -> Outcome {
        let mut last = String::new();
        let well = wait::until("health", MENDED_MS, || {
            let found = self.look(ports).ok()?;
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

/// A finding in the text behind its `"name":`.
fn finding(text: &str) -> Finding {
    let string = |text: &str| {
        // Up to the first quote that is not escaped.
        let mut letters = text.chars().skip(1);
        let mut word = String::new();
        while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
            word.extend(if letter == '\\' { letters.next() } else { Some(letter) });
        }
        word
    };
    let commands = text.split("\"command\":").skip(1).filter(|text| text.starts_with('"'));
    Finding { name: string(text), commands: commands.map(string).collect() }
}

/// A primary and as many replicas, each with `settings`.
fn servers(
    doctor: &Doctor<'_>,
    program: &Program,
    name: &str,
    replicas: usize,
    settings: &[String],
) -> Outcome<Vec<Node>> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 0..=replicas {
        let folder = doctor.folder.join(format!("{name}-{number}"));
        let node = Node::server(program, &folder, ports::free(1)?, settings)?;
        if let Some(primary) = nodes.first() {
            node.follow(primary.port)?;
        }
        nodes.push(node);
    }
    Ok(nodes)
}

/// A replica was promoted by hand, and the old primary goes on.
fn two_primaries(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let nodes = servers(doctor, program, "two", 1, &[])?;
    let [old, new] = &nodes[..] else { return Err(Failure::new("two servers")) };
    new.ask(&["REPLICAOF", "NO", "ONE"])?;
    for number in 0..100 {
        old.ask(&["SET", &format!("lost:{number}"), "v"])?;
    }
    new.ask(&["SET", "kept", "v"])?;
    doctor.mend(&[old.port, new.port], "two-primaries")?;
    old.linked()?;
    let size = old.ask(&["DBSIZE"])?;
    ensure(size == "1", || format!("the old primary holds {size} keys"))?;
    let saved = doctor.folder.join(format!("only-127.0.0.1-{}.rdb", old.port));
    ensure(saved.is_file(), || format!("{} is not there", saved.display()))
}

/// Two replicas lack more than the primary has kept.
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
    let (offset, value) = (number("replication", "master_repl_offset"), "v".repeat(1 << 20));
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
    doctor.mend(&[nodes[0].port], "full-resyncs")?;
    let name = "repl-backlog-size";
    let size = nodes[1].wire()?.ok(&["CONFIG", "GET", name])?.field(name);
    ensure(size != "16384", || "the replica keeps a small backlog".to_owned())
}

/// More is written during each full sync than memory may hold for the replica.
fn endless_full_sync(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let settings = [
        "client-output-buffer-limit replica 2mb 0 0",
        "repl-diskless-sync-delay 0",
        // With a thousand keys no copy ends in time.
        "rdb-key-save-delay 100000",
    ];
    let primary = servers(doctor, program, "busy", 0, &settings.map(str::to_owned))?.remove(0);
    let replica = servers(doctor, program, "fresh", 0, &[])?.remove(0);
    let (mut wire, value) = (primary.wire()?, "v".repeat(100_000));
    for number in 0..1000 {
        wire.ok(&["SET", &format!("key:{number}"), "v"])?;
    }
    replica.ask(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    wait::until("a third full sync", TROUBLE_MS, || {
        wire.ok(&["SET", "large", &value]).ok()?;
        (primary.info("stats", "sync_full") == "3").then_some(())
    })?;
    doctor.mend(&[primary.port], "endless-full-sync")
}

/// Writes are refused for want of memory.
fn full_memory(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let nodes = servers(doctor, program, "memory", 0, &["maxmemory 40mb".to_owned()])?;
    let (mut wire, value) = (nodes[0].wire()?, "v".repeat(100_000));
    let refused = (0..1000).find_map(|number| {
        let answer = wire.call(&["SET", &format!("key:{number}"), &value]).ok()?;
        answer.as_error().map(std::borrow::Cow::into_owned)
    });
    let refused = refused.unwrap_or_default();
    ensure(refused.starts_with("OOM"), || format!("the memory is not full: {refused}"))?;
    doctor.mend(&[nodes[0].port], "memory-full")?;
    nodes[0].ask(&["SET", "more", &value]).map(drop)
}

/// KEYS over many keys.
fn slow_commands(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let nodes = servers(doctor, program, "slow", 0, &[])?;
    let mut wire = nodes[0].wire()?;
    for part in 0..500 {
        let pairs = (0..1000).flat_map(|number| [format!("key:{part}:{number}"), "v".to_owned()]);
        let words: Vec<String> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
        wire.pipeline(&[words])?;
    }
    wire.ok(&["KEYS", "nothing*"])?;
    doctor.mend(&[nodes[0].port], "slow-commands")?;
    let refused = wire.call(&["KEYS", "nothing*"])?;
    ensure(refused.as_error().is_some(), || "KEYS is still allowed".to_owned())
}

/// A node dies, longer before its sentinels would notice than a test may take.
fn lost_primary(doctor: &Doctor<'_>, program: &Program) -> Outcome {
    let options = Options { down_after_ms: 100_000, ..Options::default() };
    let folder = doctor.folder.join("lost");
    let mut group = Group::of_parts([program; 3], [program; 3], &folder, &options)?;
    let old = group.ready()?;
    let mut wire = group.server(old)?;
    wire.ok(&["SET", "k", "v"])?;
    let copies = wire.ok(&["WAIT", "2", "5000"])?.text();
    ensure(copies == "2", || format!("WAIT 2 answered {copies}"))?;
    group.kill(old)?;
    let other = (old + 1) % NODES;
    let ports = [group.port + other];
    let finding = doctor.find(&ports, "primary-lost")?;
    let command = finding.commands.first().ok_or_else(|| Failure::new("no command"))?;
    doctor.follow(command)?;
    wait::until("another primary", TROUBLE_MS, || {
        let found = doctor.look(&ports).ok()?;
        found.iter().any(|finding| finding.name == "server-lost").then_some(())
    })?;
    // What it says first: to start it again.
    group.heal(old)?;
    doctor.is_well(&ports)
}
