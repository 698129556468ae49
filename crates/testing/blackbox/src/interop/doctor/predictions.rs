//! Compares the verdict of `doctor` on broken groups with what happens when their primary is killed.

use super::{CaseContext, Doctor};
use harness::deployment::{Deployment, NODES, Options};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::wire::{ValueExt, Wire};
use harness::{parallel, wait};
use std::fs;

const PASSWORD: &str = "secret";
/// Long enough that a busy host causes no unplanned failover. The exit of a process is detected at once.
const DOWN_AFTER_MS: u64 = 8_000;
/// How long a failover may take that must succeed, and how long one is observed that must not.
const SUCCESS_MS: u64 = 90_000;
const FAILURE_MS: u64 = 6_000;
/// The timeout for a finding, and for a write.
const FINDING_MS: u64 = 60_000;
const WRITE_MS: u64 = 3_000;
const CONCURRENCY: usize = 4;
const LIBRARY: &str = "#!lua name=app\nredis.register_function('one', function() return 1 end)";

/// What a step of a fault applies to. The first node is the primary.
#[derive(Clone, Copy)]
enum Step {
    /// Commands for the servers of these nodes, separated by semicolons.
    Servers(&'static [u16], &'static str),
    /// The same, for replicas that must be made writable first.
    Diverge(&'static str),
    Sentinels(&'static str),
    DeleteDirectories,
    KillNode(u16),
}
use Step::{DeleteDirectories, Diverge, KillNode, Sentinels, Servers};

const PRIMARY: &[u16] = &[0];
const REPLICAS: &[u16] = &[1, 2];
const ALL: &[u16] = &[0, 1, 2];

/// Each fault, after the finding that must report it.
const FAULTS: &[(Option<&str>, Step)] = &[
    (None, Servers(ALL, "PING")),
    // A rotation that is complete.
    (None, Servers(ALL, "ACL SETUSER default >next; CONFIG SET masterauth next; CONFIG REWRITE")),
    (Some("masterauth-rejected"), Servers(REPLICAS, "CONFIG SET masterauth outdated")),
    (Some("masterauth-rejected"), Servers(PRIMARY, "CONFIG SET masterauth old; CONFIG REWRITE")),
    (Some("no-masterauth"), Servers(PRIMARY, "CONFIG SET masterauth ; CONFIG REWRITE")),
    (Some("sentinel-not-permitted"), Servers(ALL, "ACL SETUSER sentinel -slaveof -replicaof")),
    (Some("sentinel-cut-off"), Servers(ALL, "ACL SETUSER sentinel resetpass >new; CONFIG REWRITE")),
    (Some("sentinel-cut-off"), Sentinels("SENTINEL SET mymaster auth-pass mistyped")),
    (Some("replica-data-differs"), Diverge("FUNCTION DELETE app")),
    (Some("replica-data-differs"), Diverge("FT.DROPINDEX orders")),
    (Some("replica-data-differs"), Diverge("DEL order")),
    (Some("replica-without-aof"), Servers(REPLICAS, "CONFIG SET appendonly no")),
    (Some("smaller-replica"), Servers(REPLICAS, "CONFIG SET maxmemory 20mb")),
    (Some("directory-deleted"), DeleteDirectories),
    (Some("writes-paused"), Servers(PRIMARY, "CLIENT PAUSE 600000 WRITE")),
    (Some("no-quorum"), Sentinels("SENTINEL SET mymaster quorum 4")),
    (Some("nobody-to-promote"), Servers(REPLICAS, "CONFIG SET replica-priority 0")),
    (Some("sentinel-lost"), KillNode(2)),
    (Some("too-few-replicas"), Servers(ALL, "CONFIG SET min-replicas-to-write 3")),
    (Some("replica-users-differ"), Servers(REPLICAS, "ACL DELUSER app")),
    (Some("import-exclusive"), Servers(REPLICAS, "CONFIG SET import-exclusive yes")),
    (
        Some("replica-cut-off"),
        Servers(REPLICAS, "CONFIG SET masterauth mistyped; CLIENT KILL TYPE master"),
    ),
];

/// Runs all faults, each in its own group.
pub fn agree_with_failovers(context: &CaseContext) -> Outcome {
    let doctor = Doctor { password: Some(PASSWORD), ..Doctor::new(context)? };
    let mut failures = Vec::new();
    let check = |(row, &(finding, step))| {
        compare(&doctor, row, finding, step).during(|| format!("row {row}, {finding:?}"))
    };
    parallel::run(FAULTS.iter().enumerate().collect(), CONCURRENCY, check, |outcome| {
        failures.extend(outcome.err().map(|failure| failure.to_string()));
    });
    ensure(failures.is_empty(), || failures.join("\n"))
}

fn compare(doctor: &Doctor<'_>, row: usize, finding: Option<&str>, step: Step) -> Outcome {
    let mut group = start(doctor, row)?;
    let ports = [group.port, group.port + 1, group.sentinel_port];
    doctor.await_healthy(&ports)?;
    inject(&mut group, step)?;
    let Some(finding) = finding else {
        doctor.await_healthy(&ports)?;
        return fail_over(&mut group, SUCCESS_MS);
    };
    let mut found = doctor.find(&ports, finding);
    let _ = wait::until(finding, FINDING_MS, || {
        if found.is_err() {
            found = doctor.find(&ports, finding);
        }
        found.is_ok().then_some(())
    });
    found?;
    ensure(fail_over(&mut group, FAILURE_MS).is_err(), || "the failover is flawless".to_owned())
}

fn start(doctor: &Doctor<'_>, row: usize) -> Outcome<Deployment> {
    let settings = [
        "appendonly yes",
        "maxmemory 200mb",
        "io-threads 1",
        "slowlog-log-slower-than -1",
        "user app on >app ~* +@all",
        "user sentinel on >watch allchannels +@all",
        "sentinel auth-user mymaster sentinel",
        "sentinel auth-pass mymaster watch",
    ];
    let options = Options {
        settings: settings.map(str::to_owned).into(),
        passwords: Some((PASSWORD.to_owned(), PASSWORD.to_owned())),
        down_after_ms: DOWN_AFTER_MS,
        prepare: |wire| {
            wire.ok(&["FUNCTION", "LOAD", LIBRARY])?;
            run(wire, "FT.CREATE orders SCHEMA item TAG; HSET order item book")
        },
        ..Options::default()
    };
    let directory = doctor.directory.join(format!("row-{row}"));
    let group = Deployment::start(doctor.program, &directory, &options)?;
    group.watch_closely()?;
    Ok(group)
}

fn run(wire: &mut Wire, lines: &str) -> Outcome {
    lines.split("; ").try_for_each(|line| wire.ok(&line.split(' ').collect::<Vec<_>>()).map(drop))
}

fn inject(group: &mut Deployment, step: Step) -> Outcome {
    match step {
        Servers(nodes, lines) => {
            nodes.iter().try_for_each(|&node| run(&mut group.server(node)?, lines))
        }
        Diverge(line) => REPLICAS.iter().try_for_each(|&node| {
            let read_only = "CONFIG SET replica-read-only";
            run(&mut group.server(node)?, &format!("{read_only} no; {line}; {read_only} yes"))
        }),
        Sentinels(line) => (0..NODES).try_for_each(|node| run(&mut group.sentinel(node)?, line)),
        DeleteDirectories => {
            group.nodes[1..].iter().try_for_each(|node| Ok(fs::remove_dir_all(&node.directory)?))
        }
        KillNode(node) => group.kill(node),
    }
}

/// Kills the primary, and fails unless applications could write before, and find everything as it was afterward.
fn fail_over(group: &mut Deployment, limit_ms: u64) -> Outcome {
    run(&mut Wire::open(group.port, WRITE_MS, Some(PASSWORD))?, "SET before 1")?;
    group.kill(0)?;
    let mut last = Err(Failure::new("no attempt"));
    let mut is_restarted = false;
    let _ = wait::until("a flawless failover", limit_ms, || {
        last = successor(group).and_then(|node| {
            if !std::mem::replace(&mut is_restarted, true) {
                group.restart(0)?;
            }
            require_whole(group, node)
        });
        last.is_ok().then_some(())
    });
    last
}

fn successor(group: &Deployment) -> Outcome<u16> {
    let address = group.sentinel(1)?.ok(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"])?;
    let port: u16 = address.items().get(1).map(ValueExt::text).unwrap_or_default().parse()?;
    ensure(port != group.port, || "no replica is promoted".to_owned())?;
    Ok(port - group.port)
}

/// Requires the data, definitions, users, persistence, capacity and redundancy that the group had.
fn require_whole(group: &Deployment, primary: u16) -> Outcome {
    let mut wire = group.server(primary)?;
    run(&mut wire, "AUTH app app; SET after 1; FCALL one 0; FT.INFO orders; SAVE")?;
    let view = group.sentinel(primary)?.ok(&["SENTINEL", "REPLICAS", "mymaster"])?;
    let monitored = view.items().iter().filter(|replica| replica.field("flags") == "slave");
    let facts = [
        wire.ok(&["HGET", "order", "item"])?.text(),
        wire.ok(&["WAIT", "2", "200"])?.text(),
        wire.info("persistence", "aof_enabled")?,
        wire.info("memory", "maxmemory")?,
        monitored.count().to_string(),
    ];
    ensure(facts == ["book", "2", "1", "209715200", "2"], || format!("{facts:?}"))
}
