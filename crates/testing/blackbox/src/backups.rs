//! `cargo xtask backups`: kills the server, the store and the backup process with SIGKILL while clients write.
//!
//! Each client increments its own key and records when each write was acknowledged. At a random time the backup process
//! or the store may be killed, and may be restarted. Finally the server is killed and its disk is discarded. The newest
//! listed backup is then restored into a new server, which must contain every write that was acknowledged more than 1 s
//! before the fault. The next cycle uses that server. Snapshots are created and pruned throughout.

mod memory;
mod mocks;
pub mod store;

use crate::counters;
use base::random::Random;
use base::{Millis, clock};
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::{run, wait, workspace, writer};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use store::{Kind, Store};

/// The number of writing connections.
const CLIENTS: usize = 8;
/// The default number of cycles for each kind of store.
const SHORT: u32 = 4;
/// The kinds of store, by their names in `--store`.
const STORES: [(Kind, &str); 3] =
    [(Kind::Directory, "directory"), (Kind::S3, "s3"), (Kind::Azure, "azure")];
/// The maximum delay between two faults.
const PAUSE_MS_MAX: u64 = 1_500;
/// The documented recovery point objective: writes this recent at the time of a fault may be lost.
const LOST_MS_MAX: u64 = 1_000;
/// The timeout for a new backup to catch up with the server.
const CATCH_UP_MS: u64 = 60_000;
/// The number of filler keys. Saving them takes about 500 ms, so that kills occur during snapshots.
const KEYS: &str = "20000";
const SETTINGS: [&str; 3] = ["appendonly yes", "rdb-key-save-delay 20", "enable-debug-command yes"];
/// Frequent snapshots, retained for longer than a restore takes.
const OPTIONS: [&str; 4] = ["--every", "3s", "--keep", "20s"];

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// The number of kills per store
    #[arg(long, default_value_t = SHORT)]
    cycles: u32,
    /// The random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Instead, measure the peak memory use of a backup of this size
    #[arg(long, default_value_t = 0)]
    gigabytes: u64,
    /// Use only one store: directory, s3 or azure
    #[arg(long = "store")]
    only: Option<String>,
    /// Instead, test with mocks of object stores and credential services; requires root
    #[arg(long = "mocks")]
    uses_mocks: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a backup cannot be restored or is missing writes.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { binary, cycles, seed, gigabytes, only, uses_mocks } = arguments;
    let is_selected = |(_, name): &(Kind, &str)| only.as_deref().is_none_or(|only| only == *name);
    let stores: Vec<_> = STORES.into_iter().filter(is_selected).collect();
    ensure(!stores.is_empty(), || "--store must be directory, s3 or azure".to_owned())?;
    let program = binary.resolve()?;
    if uses_mocks {
        return mocks::run(&program);
    }
    if gigabytes > 0 {
        return memory::execute(&program, gigabytes);
    }
    let mut verdicts = Verdicts::default();
    execute(&program, &stores, cycles, seed, &mut verdicts);
    verdicts.finish()
}

/// Runs `cycles` cycles with each of the `stores`.
fn execute(
    program: &Program,
    stores: &[(Kind, &str)],
    cycles: u32,
    seed: u64,
    verdicts: &mut Verdicts,
) {
    for &(kind, name) in stores {
        let result = workspace::scratch(&format!("backups-{name}")).and_then(|directory| {
            let mut drill = Drill::start(program, kind, &directory, seed)?;
            (0..cycles).try_for_each(|cycle| {
                let context = || format!("cycle {cycle} of seed {seed}, {}", directory.display());
                drill.cycle(cycle).during(context)
            })?;
            let Totals { acknowledged, lost_ms, early } = drill.totals;
            println!(
                "  {name}: {cycles} restores, {early} of them from before a snapshot was complete; \
                 {acknowledged} writes acknowledged; at most {lost_ms} ms of them missing"
            );
            Ok(())
        });
        verdicts.outcome(&format!("backups survive kill -9: {name}"), result);
    }
}

/// The totals over all cycles.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    acknowledged: usize,
    /// The age of the oldest lost write at the time of its fault.
    lost_ms: u64,
    /// The number of kills that occurred before the cycle's backup was complete.
    early: u32,
}

struct Drill {
    program: Program,
    directory: PathBuf,
    store: Store,
    server: Node,
    backup_process: Option<Process>,
    random: Random,
    /// The value of each client's key at the start of the cycle.
    counts: Vec<u64>,
    totals: Totals,
}

impl Drill {
    fn start(program: &Program, kind: Kind, directory: &Path, seed: u64) -> Outcome<Drill> {
        let store = Store::start(kind, &directory.join("store"))?;
        let settings = SETTINGS.map(str::to_owned);
        let server = Node::server(program, &directory.join("server"), ports::free(1)?, &settings)?;
        server.query(&["DEBUG", "POPULATE", KEYS])?;
        let mut drill = Drill {
            program: program.clone(),
            directory: directory.to_path_buf(),
            store,
            server,
            backup_process: None,
            random: Random::from_seed(seed),
            counts: vec![0; CLIENTS],
            totals: Totals::default(),
        };
        // A backup must exist before the first server is lost.
        drill.start_backup()?;
        drill.await_backup()?;
        Ok(drill)
    }

    fn backup(&self, arguments: &[&str]) -> std::process::Command {
        let mut command = self.program.command();
        command.args(["backup", arguments[0], &self.store.name()]).args(&arguments[1..]);
        command.envs(self.store.variables());
        command
    }

    /// Starts the backup process unless it is running.
    fn start_backup(&mut self) -> Outcome {
        if self.backup_process.is_none() {
            let address = format!("127.0.0.1:{}", self.server.port);
            let mut command = self.backup(&["run", &address]);
            command.args(OPTIONS);
            self.backup_process =
                Some(Process::start(command, &self.directory.join("backup.log"))?);
        }
        Ok(())
    }

    /// Waits until the store has a snapshot, and the log of the writes during that snapshot.
    fn await_backup(&self) -> Outcome {
        let mut wire = self.server.wire()?;
        // The snapshot itself may contain the first probe.
        ["a snapshot in the store", "the backup to catch up"].into_iter().try_for_each(|what| {
            wire.ok(&["SET", "probe", "1"])?;
            let end = wire.info("replication", "master_repl_offset")?.parse().unwrap_or(u64::MAX);
            wait::until(what, CATCH_UP_MS, || {
                let row = wire.info("replication", "slave0").ok()?;
                let stored = row.split(',').find_map(|column| column.strip_prefix("offset="))?;
                (stored.parse::<u64>().ok()? >= end).then_some(())
            })
        })
    }

    fn pause(&mut self) {
        wait::pause(Duration::from_millis(self.random.below(PAUSE_MS_MAX)));
    }

    /// Runs one cycle: writes, injects faults, and restores the backup into a new server.
    fn cycle(&mut self, cycle: u32) -> Outcome {
        let clients = counters::start(&self.server, &self.counts, 1)?;
        self.start_backup()?;
        let is_early = self.random.one_in(4);
        if !is_early {
            self.await_backup()?;
        }
        self.pause();
        let wrong_since = self.inject_fault(is_early)?;
        self.server.kill();
        // Otherwise the backup process has to reconnect to the next server by itself.
        if self.random.one_in(2) {
            self.backup_process = None;
        }
        let acknowledged = writer::stop_all(clients)?;
        self.store.ensure_running()?;
        self.restore(cycle)?;
        let found = counters::read(&self.server, CLIENTS)?;
        for (client, (found, writes)) in found.iter().zip(&acknowledged).enumerate() {
            let times = &writes.times;
            let begin = self.counts[client];
            ensure(*found >= begin, || {
                format!("client {client} started at {begin}, but {found} was restored")
            })?;
            self.totals.acknowledged += times.len();
            let missing = usize::try_from(found - begin).ok().and_then(|count| times.get(count));
            if let Some(missing) = missing.filter(|_| !is_early) {
                let lost_ms = wrong_since.since(*missing).0;
                self.totals.lost_ms = self.totals.lost_ms.max(lost_ms);
                ensure(lost_ms <= LOST_MS_MAX, || {
                    format!("client {client} lost a write that was {lost_ms} ms old")
                })?;
            }
        }
        self.totals.early += u32::from(is_early);
        self.counts = found;
        Ok(())
    }

    /// Randomly kills the backup process or the store, and randomly restarts it. Returns the time after which writes
    /// may not have been backed up.
    fn inject_fault(&mut self, is_early: bool) -> Outcome<Millis> {
        let fault = self.random.below(3);
        let dies = clock::monotonic();
        match fault {
            0 => return Ok(dies),
            1 => self.backup_process = None,
            _ => self.store.kill(),
        }
        self.pause();
        if self.random.one_in(2) {
            return Ok(dies);
        }
        self.store.ensure_running()?;
        self.start_backup()?;
        if !is_early {
            self.await_backup()?;
        }
        self.pause();
        Ok(clock::monotonic())
    }

    /// Replaces the killed server with one that is restored from the newest backup.
    fn restore(&mut self, cycle: u32) -> Outcome {
        let directory = self.directory.join(format!("restored-{cycle}"));
        run::output(self.backup(&["restore"]).arg(&directory))?;
        let settings = SETTINGS.map(str::to_owned);
        let old = self.server.directory.clone();
        self.server = Node::server(&self.program, &directory, self.server.port, &settings)?;
        Ok(fs::remove_dir_all(old)?)
    }
}
