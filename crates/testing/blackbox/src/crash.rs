//! `cargo xtask crash`: kills a server that has `appendfsync always` with SIGKILL while 50 clients write.
//!
//! Each client increments its own key with pipelined writes and records what was acknowledged. The kill occurs at a
//! random time, sometimes during an AOF rewrite or a full sync. The server then restarts from its files, and every key
//! must have at least the last acknowledged value. The replica is killed too, and must also restart.
//!
//! Killing a process preserves the page cache. Power loss is simulated with an in-memory disk in
//! `crates/server/commands/tests/durability.rs`.

use crate::counters;
use crate::interop::CaseContext;
use base::random::Random;
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::subject::Subject;
use harness::{wait, workspace, writer};
use std::time::Duration;

/// The number of writing connections.
const CLIENTS: usize = 50;
/// The pipeline depth of each connection.
const DEPTH: u64 = 8;
/// The number of kills in `cargo xtask test`.
const SHORT: u32 = 30;
/// The maximum duration of writing before a kill.
const WRITE_MS_MAX: u64 = 400;

/// The settings of both servers. A snapshot takes about 500 ms, so that kills occur during snapshots.
const SETTINGS: [&str; 4] =
    ["appendonly yes", "appendfsync always", "rdb-key-save-delay 20", "enable-debug-command yes"];
/// The number of filler keys.
const KEYS: &str = "20000";

/// The totals over all cycles.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    acknowledged: u64,
    rewriting: u32,
    syncing: u32,
}

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    subject: Subject,
    /// The number of kills
    #[arg(long, default_value_t = SHORT)]
    cycles: u32,
    /// The random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Enable encryption at rest
    #[arg(long = "encrypted")]
    is_encrypted: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if the program is missing, a server fails to start, or an acknowledged write is lost.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { subject, cycles, seed, is_encrypted } = arguments;
    cycles_of(&subject.resolve()?, cycles, seed, is_encrypted)
}

/// Runs the short version for `cargo xtask test`.
///
/// # Errors
/// See [`task`].
pub fn short(context: &CaseContext) -> Outcome {
    cycles_of(&context.redoubt, SHORT, 1, false)
}

/// Runs `cycles` cycles on the same files.
fn cycles_of(program: &Program, cycles: u32, seed: u64, is_encrypted: bool) -> Outcome {
    let directory = workspace::scratch("crash")?;
    let port = ports::free(2)?;
    let mut settings = SETTINGS.map(str::to_owned).to_vec();
    if is_encrypted {
        let key_file = directory.join("keys");
        std::fs::write(&key_file, "a".repeat(64))?;
        settings.push(format!("encryption-key-file \"{}\"", key_file.display()));
    }
    let mut primary = Node::server(program, &directory.join("primary"), port, &settings)?;
    let mut replica = Node::server(program, &directory.join("replica"), port + 1, &settings)?;
    let mut random = Random::from_seed(seed);
    primary.query(&["DEBUG", "POPULATE", KEYS])?;
    primary.query(&["BGREWRITEAOF"])?;
    let mut counts = vec![0; CLIENTS];
    let mut totals = Totals::default();
    for cycle in 0..cycles {
        let context = || format!("cycle {cycle} of seed {seed}, {}", primary_log(&directory));
        let acknowledged = one(&primary, &mut replica, &counts, &mut random, &mut totals);
        let acknowledged = acknowledged.during(context)?;
        primary.kill();
        replica.kill();
        primary.start().during(context)?;
        replica.start().during(context)?;
        counts = counters::read(&primary, CLIENTS).during(context)?;
        for (client, (held, acknowledged)) in counts.iter().zip(&acknowledged).enumerate() {
            ensure(held >= acknowledged, || {
                format!("{}: client {client} wrote {acknowledged}, found {held}", context())
            })?;
        }
        totals.acknowledged += acknowledged.iter().sum::<u64>();
    }
    // DEBUG POPULATE has stored this value.
    let has_plaintext = std::process::Command::new("grep")
        .args(["-rq", "value:1234"])
        .arg(&directory)
        .status()?
        .success();
    ensure(!(is_encrypted && has_plaintext), || {
        format!("{} contains a plain value", directory.display())
    })?;
    ensure(totals.acknowledged > 0 && (totals.rewriting > 0 || cycles < SHORT), || {
        "no kill occurred during a write or a rewrite, so nothing was tested".to_owned()
    })?;
    println!(
        "{cycles} kills of seed {seed}: 0 of {} acknowledged counts lost, every start succeeded; {} kills \
         were in a rewrite, {} in a full sync",
        totals.acknowledged, totals.rewriting, totals.syncing
    );
    Ok(())
}

fn primary_log(directory: &std::path::Path) -> String {
    format!("log {}", directory.join("primary/server.log").display())
}

/// Writes for a random time and kills the server during the writes. Returns each client's last acknowledged value.
fn one(
    primary: &Node,
    replica: &mut Node,
    counts: &[u64],
    random: &mut Random,
    totals: &mut Totals,
) -> Outcome<Vec<u64>> {
    let span = Duration::from_millis(random.below(WRITE_MS_MAX));
    let rewrites = random.one_in(2);
    let syncs = random.one_in(3);
    let process_id =
        primary.info("server", "process_id").parse().during(|| "a process id".to_owned())?;
    let clients = counters::start(primary, counts, DEPTH)?;
    if syncs {
        // A replica with an unknown replication history needs a full sync.
        replica.query(&["REPLICAOF", "NO", "ONE"])?;
        replica.query(&["SET", "stray", "1"])?;
        replica.query(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    }
    wait::pause(span);
    if rewrites {
        // This fails harmlessly if a rewrite is already running.
        primary.wire()?.call(&["BGREWRITEAOF"])?;
        wait::pause(Duration::from_millis(random.below(30)));
        totals.rewriting +=
            u32::from(primary.info("persistence", "aof_rewrite_in_progress") == "1");
    }
    if syncs {
        let syncs_now = replica.info("replication", "master_sync_in_progress") == "1";
        totals.syncing += u32::from(syncs_now);
    }
    harness::process::signal_process(process_id, rustix::process::Signal::KILL);
    let writes = writer::stop_all(clients)?;
    Ok(counts
        .iter()
        .zip(writes)
        .map(|(count, writes)| count + writes.acknowledged() * DEPTH)
        .collect())
}
