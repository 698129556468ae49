//! `cargo xtask backups`: the server, the store and the backup are killed with -9 while clients write.
//!
//! Each client counts up its own key, and notes when that was acknowledged. At drawn moments one of the three dies; it
//! comes back, or does not; in the end the server dies with its disk. The newest backup that is listed is then restored
//! into a new server, which must know all that was acknowledged more than a second before things went wrong, and with
//! which the next cycle goes on. New snapshots are made all the while, and old ones removed.

mod memory;
pub mod place;
mod stores;

use crate::arguments::Arguments;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::node::Node;
use crate::process::Process;
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::wire::{Reading, Wire};
use crate::{run, wait, workspace};
use base::random::Random;
use base::{Millis, clock};
use place::{Kind, Place};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fs, sync::Arc};

/// Connections that write.
const CLIENTS: usize = 8;
/// Cycles with each kind of store, unless somebody asks for another number.
const SHORT: u32 = 4;
/// The kinds of store, by their names in `--store`.
const STORES: [(Kind, &str); 3] =
    [(Kind::Folder, "directory"), (Kind::S3, "s3"), (Kind::Azure, "azure")];
/// The longest between two things that go wrong.
const PAUSE_MS_MAX: u64 = 1_500;
/// What may be missing of the time before things went wrong, as is promised.
const LOST_MS_MAX: u64 = 1_000;
/// How long a new backup may take until it has everything.
const KEPT_MS: u64 = 60_000;
/// Keys beside the clients'. They take half a second to save, so that kills meet snapshots.
const KEYS: &str = "20000";
const SETTINGS: [&str; 3] = ["appendonly yes", "rdb-key-save-delay 20", "enable-debug-command yes"];
/// A new snapshot every so often, and the old ones for longer than a restore takes.
const OPTIONS: [&str; 4] = ["--every", "3s", "--keep", "20s"];

/// Runs the task.
///
/// # Errors
/// When a backup does not restore, or lacks something.
pub fn task(mut arguments: Arguments) -> Outcome {
    let path = arguments.text("--program")?;
    let cycles = arguments.number("--cycles", SHORT)?;
    let seed = arguments.number("--seed", 1)?;
    let gigabytes = arguments.number("--gigabytes", 0)?;
    let only = arguments.text("--store")?;
    let uses_mocks = arguments.flag("--mocks");
    arguments.finish()?;
    let is_selected = |(_, name): &(Kind, &str)| only.as_deref().is_none_or(|only| only == *name);
    let stores: Vec<_> = STORES.into_iter().filter(is_selected).collect();
    ensure(!stores.is_empty(), || "--store must be directory, s3 or azure".to_owned())?;
    let program = Program::chosen(path.as_deref(), "redoubt")?;
    if uses_mocks {
        return stores::run(&program);
    }
    if gigabytes > 0 {
        return memory::play(&program, gigabytes);
    }
    let mut verdicts = Verdicts::default();
    play(&program, &stores, cycles, seed, &mut verdicts);
    verdicts.finish()
}

/// Runs `cycles` cycles with each of the `stores`.
fn play(
    program: &Program,
    stores: &[(Kind, &str)],
    cycles: u32,
    seed: u64,
    verdicts: &mut Verdicts,
) {
    for &(kind, name) in stores {
        let played = workspace::scratch(&format!("backups-{name}")).and_then(|folder| {
            let mut drill = Drill::start(program, kind, &folder, seed)?;
            (0..cycles).try_for_each(|cycle| {
                let context = || format!("cycle {cycle} of seed {seed}, {}", folder.display());
                drill.cycle(cycle).during(context)
            })?;
            let Sum { acknowledged, lost_ms, early } = drill.sum;
            println!(
                "  {name}: {cycles} restores, {early} of them from before a snapshot was whole; \
                 {acknowledged} writes acknowledged; at most {lost_ms} ms of them missing"
            );
            Ok(())
        });
        verdicts.outcome(&format!("backups survive kill -9: {name}"), played);
    }
}

/// What came of all cycles.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    acknowledged: usize,
    /// The most that was missing, by time.
    lost_ms: u64,
    /// Kills before the cycle's backup was whole.
    early: u32,
}

struct Drill {
    program: Program,
    folder: PathBuf,
    place: Place,
    server: Node,
    keeper: Option<Process>,
    random: Random,
    /// What each client's key holds at the beginning of a cycle.
    counts: Vec<u64>,
    sum: Sum,
}

/// A client: when each count behind the first was acknowledged.
type Client = JoinHandle<Vec<Millis>>;

impl Drill {
    fn start(program: &Program, kind: Kind, folder: &Path, seed: u64) -> Outcome<Drill> {
        let place = Place::start(kind, &folder.join("store"))?;
        let settings = SETTINGS.map(str::to_owned);
        let server = Node::server(program, &folder.join("server"), ports::free(1)?, &settings)?;
        server.ask(&["DEBUG", "POPULATE", KEYS])?;
        let mut drill = Drill {
            program: program.clone(),
            folder: folder.to_path_buf(),
            place,
            server,
            keeper: None,
            random: Random::from_seed(seed),
            counts: vec![0; CLIENTS],
            sum: Sum::default(),
        };
        // There has to be one before the first can be lost.
        drill.keep()?;
        drill.is_kept()?;
        Ok(drill)
    }

    fn backup(&self, words: &[&str]) -> std::process::Command {
        let mut command = self.program.command();
        command.args(["backup", words[0], &self.place.name()]).args(&words[1..]);
        command.envs(self.place.variables());
        command
    }

    /// Starts the backup, unless it runs.
    fn keep(&mut self) -> Outcome {
        if self.keeper.is_none() {
            let address = format!("127.0.0.1:{}", self.server.port);
            let mut command = self.backup(&["run", &address]);
            command.args(OPTIONS);
            self.keeper = Some(Process::start(command, &self.folder.join("backup.log"))?);
        }
        Ok(())
    }

    /// Waits until everything is in the store.
    fn is_kept(&self) -> Outcome {
        let mut wire = self.server.wire()?;
        wait::until("a backup that has everything", KEPT_MS, || {
            wire.ok(&["SET", "probe", "1"]).ok()?;
            (wire.ok(&["WAIT", "1", "1000"]).ok()?.text() == "1").then_some(())
        })
    }

    fn pause(&mut self) {
        wait::pause(Duration::from_millis(self.random.below(PAUSE_MS_MAX)));
    }

    /// Writes, lets things go wrong, and goes on with what the backup has.
    fn cycle(&mut self, cycle: u32) -> Outcome {
        let ends = Arc::new(AtomicBool::new(false));
        let clients: Vec<Client> = (0..CLIENTS)
            .map(|client| {
                let (wire, ends) = (self.server.wire()?, Arc::clone(&ends));
                let count = self.counts[client];
                Ok(thread::spawn(move || count_up(wire, client, count, &ends)))
            })
            .collect::<Outcome<_>>()?;
        self.keep()?;
        let is_early = self.random.one_in(4);
        if !is_early {
            self.is_kept()?;
        }
        self.pause();
        let wrong_since = self.let_die(is_early)?;
        self.server.kill();
        ends.store(true, Ordering::SeqCst);
        // The other half of them finds the next server by itself.
        if self.random.one_in(2) {
            self.keeper = None;
        }
        let acknowledged = clients
            .into_iter()
            .map(|client| client.join().map_err(|_| Failure::new("a client's thread panicked")))
            .collect::<Outcome<Vec<_>>>()?;
        self.place.revive()?;
        self.restore(cycle)?;
        let found = held(&self.server)?;
        for (client, (found, times)) in found.iter().zip(&acknowledged).enumerate() {
            let begin = self.counts[client];
            ensure(*found >= begin, || {
                format!("client {client} had {begin} at the beginning, {found} are restored")
            })?;
            self.sum.acknowledged += times.len();
            let missing = usize::try_from(found - begin).ok().and_then(|count| times.get(count));
            if let Some(missing) = missing.filter(|_| !is_early) {
                let lost_ms = wrong_since.since(*missing).0;
                self.sum.lost_ms = self.sum.lost_ms.max(lost_ms);
                ensure(lost_ms <= LOST_MS_MAX, || {
                    format!("client {client} lacks a write that was {lost_ms} ms old")
                })?;
            }
        }
        self.sum.early += u32::from(is_early);
        self.counts = found;
        Ok(())
    }

    /// Perhaps the backup or the store dies, and perhaps comes back. Gives the time since which nothing more is kept.
    fn let_die(&mut self, is_early: bool) -> Outcome<Millis> {
        let fault = self.random.below(3);
        let dies = clock::monotonic();
        match fault {
            0 => return Ok(dies),
            1 => self.keeper = None,
            _ => self.place.kill(),
        }
        self.pause();
        if self.random.one_in(2) {
            return Ok(dies);
        }
        self.place.revive()?;
        self.keep()?;
        if !is_early {
            self.is_kept()?;
        }
        self.pause();
        Ok(clock::monotonic())
    }

    /// A new server with what the newest backup has, in the place of the dead one.
    fn restore(&mut self, cycle: u32) -> Outcome {
        let folder = self.folder.join(format!("restored-{cycle}"));
        run::output(self.backup(&["restore"]).arg(&folder))?;
        let settings = SETTINGS.map(str::to_owned);
        let old = self.server.folder.clone();
        self.server = Node::server(&self.program, &folder, self.server.port, &settings)?;
        Ok(fs::remove_dir_all(old)?)
    }
}

/// Counts up a key until the server is gone; gives when each count was acknowledged.
fn count_up(mut wire: Wire, client: usize, mut count: u64, ends: &AtomicBool) -> Vec<Millis> {
    let (key, mut times) = (format!("client:{client}"), Vec::new());
    while !ends.load(Ordering::SeqCst) {
        count += 1;
        if wire.ok(&["SET", &key, &count.to_string()]).is_err() {
            break;
        }
        times.push(clock::monotonic());
    }
    times
}

/// What each client's key holds.
fn held(server: &Node) -> Outcome<Vec<u64>> {
    let mut wire = server.wire()?;
    let get = |client: usize| Ok(wire.ok(&["GET", &format!("client:{client}")])?.text());
    let texts: Vec<String> = (0..CLIENTS).map(get).collect::<Outcome<_>>()?;
    Ok(texts.iter().map(|text| text.parse().unwrap_or(0)).collect())
}
