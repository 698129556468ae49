//! `redoubt backup`: a group's data and every change of them, outside of its servers.
//!
//! [`run`] follows the group as a replica does and keeps what comes ([`chain`], [`log`]); [`archive`] says what lies where
//! in a store ([`store`]). [`restore`] makes files for a server of that; a server of our own tries them ([`trial`]), from
//! which [`servers`] that run are filled. A [`cluster`] has a folder for each shard, and [`maps`] of whose slots are whose,
//! by which a restore [`gather`]s the keys.
//!
//! Invariants: what is in a store is whole and never changed; a backup is listed once its snapshot is whole; memory does
//! not grow with the data.

mod archive;
mod chain;
mod cluster;
mod gather;
mod log;
mod maps;
mod options;
mod progress;
mod restore;
mod run;
mod servers;
mod store;
mod told;
mod trial;
mod watermark;

use archive::{Backup, Verified};
use base::{Millis, clock};
use chrono::DateTime;
use maps::Map;
use options::{Asked, Options, Target, Task};
use servers::Servers;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use store::{Store, Within};
use trial::Trial;
use wireclient::{Way, bytes};

/// What is said of a time that no backup leads to.
const NO_BACKUP: &str = "there is no backup of that time";

/// Exit code for a command line that cannot be used.
const UNUSABLE: i32 = 2;

/// Runs the program, called as `program`; gives the exit code.
pub fn run(program: &str, words: &[OsString]) -> i32 {
    let done = match options::parse(words) {
        Ok(Asked::Help) => Ok(options::help()),
        Ok(Asked::Version) => Ok(format!("{program} {}\n", env!("CARGO_PKG_VERSION"))),
        Ok(Asked::Do(options)) => carry_out(&options),
        Err(text) => {
            complain(&format!("{text}; see {program} --help"));
            return UNUSABLE;
        }
    };
    match done {
        Ok(text) => {
            say(&text);
            0
        }
        Err(text) => {
            complain(&text);
            1
        }
    }
}

fn say(text: &str) {
    // Backups go on whoever listens.
    let _ = io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush());
}

fn complain(text: &str) {
    // Nobody can be told that standard error is closed.
    let _ = io::stderr().write_all(format!("redoubt backup: {text}\n").as_bytes());
}

/// What is to be said when it is done.
fn carry_out(options: &Options) -> Result<String, String> {
    let (place, shard) = store::split(&options.store);
    let whole = store::open(place, options.key.as_deref())?;
    let within = shard.map(|shard| Within::new(&*whole, shard));
    let store = within.as_ref().map_or(&*whole, |within| within as &dyn Store);
    if let Task::Run(run) = &options.task {
        return run::run(store, run).map(|()| String::new());
    }
    let cannot = |error| format!("cannot read {}: {error}", options.store.display());
    let maps = maps::read(store).map_err(cannot)?;
    // Those of a group, or of each shard of a cluster.
    let names: BTreeSet<&str> = maps.iter().flat_map(Map::folders).collect();
    let mut shards = BTreeMap::new();
    for name in names {
        let backups = archive::backups(&Within::new(store, name)).map_err(cannot)?;
        shards.insert(name, backups);
    }
    if shards.is_empty() {
        shards.insert("", archive::backups(store).map_err(cannot)?);
    }
    match &options.task {
        Task::Verify(Some(name)) => {
            let (shard, name) = name.rsplit_once('/').unwrap_or(("", name));
            verify(store, shard, shards.get(shard).map_or(&[], Vec::as_slice), Some(name))
        }
        Task::Verify(None) => {
            // Shards that have gone need not be tried.
            let is_there = |shard: &str| maps.last().is_none_or(|map| map.line(shard).is_some());
            let there = shards.iter().filter(|(shard, _)| is_there(shard));
            there.map(|(shard, backups)| verify(store, shard, backups, None)).collect()
        }
        Task::Restore { target: Target::Files(path), until } => match shards.get("") {
            Some(backups) => restore_files(store, backups, path, *until),
            None => Err(unlike_files(&options.store, &maps)),
        },
        Task::Restore { target: Target::Servers { from, login, empties }, until } => {
            let sources = gather::sources(&maps, &shards, *until)?;
            let servers = Servers::find(Way::new(login)?, from.clone())?;
            gather::restore(store, &sources, servers, *empties)
        }
        Task::List | Task::Run(_) => Ok(list(&shards)),
    }
}

/// Why the backups of a cluster do not go into files, and what does.
fn unlike_files(store: &OsStr, maps: &[Map]) -> String {
    let (store, mut text) = (store.display(), String::new());
    for shard in maps.last().iter().flat_map(|map| map.folders()) {
        // Writing to a string cannot fail.
        let _ = write!(text, "\n  {store}/{shard}");
    }
    format!(
        "{store} holds a cluster, which goes into servers that run: name one of any group or cluster. \
         Into files goes one shard at a time:{text}"
    )
}

fn time(time: Millis) -> String {
    let time = i64::try_from(time.0).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or_default().format("%Y-%m-%dT%H:%M:%SZ").to_string()
}
fn list(shards: &BTreeMap<&str, Vec<Backup>>) -> String {
    let mut rows = Vec::new();
    for (shard, backups) in shards {
        for backup in backups {
            let verified = backup.verified.as_ref().map_or("no".to_owned(), |verified| {
                format!("{}, {} keys", time(verified.time), verified.keys)
            });
            let (size, end) = (bytes(backup.snapshot.bytes), time(backup.end_time()));
            rows.push((archive::path(shard, &backup.name), size, end, verified));
        }
    }
    let width = rows.iter().map(|row| row.0.len() + 2).max().unwrap_or(0).max(22);
    let mut text =
        format!("{:<width$}{:>10}  {:<22}verified\n", "backup", "snapshot", "reaches to");
    for (name, size, end, verified) in rows {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name:<width$}{size:>10}  {end:<22}{verified}");
    }
    text
}

/// A folder for files that are tried, which goes with it.
struct Scratch(PathBuf);

impl Scratch {
    /// In `beside`, where there is room for data.
    fn new(beside: &Path) -> Result<Scratch, String> {
        let path = beside.join(format!(".trial-{}", std::process::id()));
        // Of a process that was killed and had this number.
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Scratch(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Restores one of a shard's backups by way of trial, and notes what is in it; the newest, unless it has a `name`.
fn verify(
    store: &dyn Store,
    shard: &str,
    backups: &[Backup],
    name: Option<&str>,
) -> Result<String, String> {
    let within = Within::new(store, shard);
    let mut wanted =
        backups.iter().rev().filter(|backup| name.is_none_or(|name| name == backup.name));
    let backup = wanted.next().ok_or("there is no such backup")?;
    let scratch = Scratch::new(&std::env::temp_dir())?;
    let restored = restore::restore(&within, backup, &backup.parts, &scratch.0);
    restored.map_err(|error| error.to_string())?;
    let (keys, digest) = Trial::start(&scratch.0)?.content()?;
    let verified = Verified { time: clock::unix(), keys, digest };
    let noted = within.put(&backup.object("verified"), verified.to_string().as_bytes());
    noted.map_err(|error| format!("cannot note it: {error}"))?;
    let (name, end) = (archive::path(shard, &backup.name), time(backup.end_time()));
    Ok(format!("{name} can be restored up to {end}: {keys} keys, digest {}\n", verified.digest))
}

fn restore_files(
    store: &dyn Store,
    backups: &[Backup],
    target: &Path,
    until: Millis,
) -> Result<String, String> {
    let (backup, parts) = restore::choose(backups, until).ok_or(NO_BACKUP)?;
    let end = time(parts.last().map_or(backup.snapshot.time, |part| part.time));
    let restore = |folder: &Path| {
        let restored = restore::restore(store, backup, parts, folder);
        restored.map_err(|error| error.to_string())
    };
    let shown = target.display();
    if target.extension().is_none_or(|ending| ending != "rdb") {
        restore(target)?;
        return Ok(format!(
            "{shown} is as the group was at {end}; start it with: redoubt server --dir {shown} --appendonly yes\n"
        ));
    }
    if target.exists() {
        return Err(format!("{shown} is there already"));
    }
    let beside = target.parent().filter(|folder| !folder.as_os_str().is_empty());
    let scratch = Scratch::new(beside.unwrap_or(Path::new(".")))?;
    restore(&scratch.0)?;
    Trial::start(&scratch.0)?.save(target)?;
    Ok(format!("{shown} is as the group was at {end}\n"))
}
