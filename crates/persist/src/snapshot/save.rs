//! The saver: what SAVE, BGSAVE, save rules and the end of a server do.

use super::{Cut, catch};
use crate::known;
use conf::{RdbFormat, Settings};
use engine::Node;
use engine::services::Data;
use rdb::Dialect;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

/// How often a stop looks whether the save that it has given up is over.
const LOOK: Duration = Duration::from_millis(10);

/// Why a save cannot begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaveRefusal {
    /// One is under way.
    Running,
    /// Too many walks are.
    TooManyWalks,
}

/// The directory and the name of the snapshot.
fn target(settings: &Settings) -> (PathBuf, String) {
    (settings.dir.string().into(), settings.dbfilename.string())
}

/// Begins a save; the caller has the whole keyspace alone.
fn begin(node: &Node, alone: &keyspace::Exclusive<'_>) -> Result<Cut, SaveRefusal> {
    if node.saves.state().running.is_some() {
        return Err(SaveRefusal::Running);
    }
    let cut = Cut::take(node, alone, dialect(&node.settings)).ok_or(SaveRefusal::TooManyWalks)?;
    let mut state = node.saves.state();
    state.running = Some(Arc::clone(cut.walk()));
    state.started = Some(base::clock::monotonic());
    state.keys_saved = 0;
    state.keys_total = cut.keys();
    state.scheduled = false;
    state.last_try_s = base::clock::unix().0 / 1000;
    Ok(cut)
}

/// Whose form snapshots are to have.
pub fn dialect(settings: &Settings) -> Dialect {
    match settings.rdb_format.get() {
        RdbFormat::Redis => Dialect::Redis,
        RdbFormat::Valkey => Dialect::Valkey,
    }
}

/// How the snapshot of `cut` is to be written.
pub fn options(settings: &Settings, cut: &Cut) -> rdb::Options {
    rdb::Options {
        dialect: cut.dialect(),
        compression: settings.rdbcompression.get(),
        checksum: settings.rdbchecksum.get(),
        ..rdb::Options::default()
    }
}

/// Who a save is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum For {
    /// Somebody who waits for it and is told what came of it.
    Caller,
    /// Nobody: that it failed is kept in mind, and may refuse writes.
    Background,
}

/// Writes the snapshot of `cut` to its file. A start knows it, whenever the process ends.
fn store(node: &Node, cut: &mut Option<Cut>, options: rdb::Options) -> Result<(), rdb::SaveError> {
    let (dir, name) = target(&node.settings);
    let held = node.services().map_or(Ok(None), |services| services.hold(Data::Snapshot));
    let _held = held.map_err(|text| rdb::SaveError {
        action: "Cannot replace",
        path: dir.join(&name),
        source: io::Error::other(text),
    })?;
    let incremental_sync = node.settings.rdb_save_incremental_fsync.get();
    let options = rdb::Options { incremental_sync, ..options };
    let write = |writer: &mut _| match cut.take() {
        Some(cut) => cut.write(node, writer, |keys| {
            node.saves.state().keys_saved = keys;
            true
        }),
        None => Err(io::ErrorKind::InvalidInput.into()),
    };
    let announce = |next: &Path| known::note(&node.settings, &node.disk, Some(next));
    let saved = rdb::save_to_file(&*node.disk, &dir, &name, options, write, announce);
    // Also if it has failed: it may have been announced, and others leave the note to a save.
    if let Err(error) = known::note(&node.settings, &node.disk, None) {
        tracing::warn!("Cannot note which files are there: {error}");
    }
    saved.map(drop)
}

fn carry_out(node: &Node, cut: Cut, whom: For) -> Result<(), rdb::SaveError> {
    let (changes, walk) = (cut.changes, Arc::clone(cut.walk()));
    let options = options(&node.settings, &cut);
    let mut cut = Some(cut);
    let save = || store(node, &mut cut, options);
    let result = catch(&walk, save).unwrap_or_else(|| {
        let source = io::Error::other("the save panicked");
        let (dir, name) = target(&node.settings);
        Err(rdb::SaveError { action: "Cannot write", path: dir.join(name), source })
    });
    if let Some(cut) = cut {
        // The file could not even be made: the walk must still be taken out of the shards.
        cut.discard(node);
    }
    let now_s = base::clock::unix().0 / 1000;
    let mut state = node.saves.state();
    let took = state.started.map_or(0, |at| base::clock::monotonic().since(at).0 / 1000);
    state.running = None;
    state.started = None;
    (state.keys_saved, state.keys_total) = (0, 0);
    state.last_ahead_bytes = walk.ahead_bytes();
    state.last_duration_s = i64::try_from(took).unwrap_or(i64::MAX);
    let aborted =
        matches!(&result, Err(error) if error.source.kind() == io::ErrorKind::Interrupted);
    if result.is_ok() {
        state.saves += 1;
        state.saved_changes = changes;
        state.last_save_s = now_s;
    }
    let is_noted = whom == For::Background && !aborted;
    let is_ok = result.is_ok() || (!is_noted && state.last_ok);
    node.saves.set_last_ok(&mut state, is_ok);
    drop(state);
    node.refresh();
    result
}

/// Saves on a thread of its own. The caller has the whole keyspace alone.
///
/// # Errors
/// [`SaveRefusal`] if it cannot begin.
pub fn save_in_background(
    node: &Arc<Node>,
    alone: &keyspace::Exclusive<'_>,
) -> Result<(), SaveRefusal> {
    let cut = begin(node, alone)?;
    let (saver, walk) = (Arc::clone(node), Arc::clone(cut.walk()));
    tracing::info!("Background saving started");
    let spawned = thread::Builder::new().name("saver".into()).spawn(move || {
        saver.place_saver(&saver.settings.bgsave_cpulist);
        match carry_out(&saver, cut, For::Background) {
            Ok(()) => tracing::info!("Background saving terminated with success"),
            Err(error) if error.source.kind() == io::ErrorKind::Interrupted => {
                tracing::warn!("Background saving given up");
            }
            Err(error) => tracing::error!("Background saving error: {error}"),
        }
    });
    if let Err(error) = spawned {
        tracing::error!("cannot start the saver's thread: {error}");
        walk.abort();
        node.keyspace.walk(&walk, |_| false);
        let mut state = node.saves.state();
        (state.running, state.started) = (None, None);
        return Err(SaveRefusal::TooManyWalks);
    }
    Ok(())
}

/// Saves and waits for it. The caller has the whole keyspace alone, which it keeps.
///
/// # Errors
/// The text of what went wrong.
pub fn save_now(node: &Node, alone: &keyspace::Exclusive<'_>) -> Result<(), String> {
    finish(node, begin(node, alone))
}

/// Saves and waits for it while others go on reading: the end of a server, whose writes are paused. A save
/// that is under way, or comes before, is given up.
///
/// # Errors
/// The text of what went wrong.
pub fn save_at_exit(node: &Node) -> Result<(), String> {
    loop {
        let alone = node.keyspace.gate.exclusive();
        let cut = begin(node, &alone);
        drop(alone);
        if !matches!(cut, Err(SaveRefusal::Running)) {
            return finish(node, cut);
        }
        while node.saves.state().running.is_some() {
            node.saves.abort();
            thread::sleep(LOOK);
        }
    }
}

fn finish(node: &Node, cut: Result<Cut, SaveRefusal>) -> Result<(), String> {
    let cut = cut.map_err(|_| "Background save already in progress".to_owned())?;
    carry_out(node, cut, For::Caller).map_err(|error| {
        tracing::error!("Error saving DB to disk: {error}");
        error.to_string()
    })?;
    tracing::info!("DB saved on disk");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::disk::memory::{Fault, MemoryDisk};
    use base::disk::{Disk, DiskFile, Facts, Scratch};
    use engine::gates;

    /// A disk with a bug.
    #[derive(Debug)]
    struct Panics;

    impl Disk for Panics {
        fn create(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
            panic!("a bug");
        }

        fn append(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
            panic!("a bug");
        }

        fn read(&self, _: &Path) -> io::Result<Box<dyn io::Read + Send>> {
            panic!("a bug");
        }

        fn scratch(&self, _: &Path) -> io::Result<Box<dyn Scratch>> {
            panic!("a bug");
        }

        fn free_bytes(&self, _: &Path) -> io::Result<u64> {
            panic!("a bug");
        }

        fn look(&self, _: &Path) -> io::Result<Facts> {
            panic!("a bug");
        }

        fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }

        fn remove(&self, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }

        fn make_directory(&self, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }

        fn names(&self, _: &Path) -> io::Result<Vec<String>> {
            panic!("a bug");
        }

        fn sync_directory(&self, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }
    }

    #[test]
    fn a_save_that_panics_is_over_and_has_failed() {
        let node = Node::new(Arc::new(Settings::default()), None, &[], &[], 1, None);
        let node = Arc::new(node.another(Arc::clone(&node.settings), Arc::new(Panics), 1));
        save_in_background(&node, &node.keyspace.gate.exclusive()).expect("begun");
        while node.saves.state().running.is_some() && Arc::strong_count(&node) > 1 {
            thread::yield_now();
        }
        assert!(node.saves.state().running.is_none() && node.saves.last_failed());
        assert!(!node.failure.is_there(), "the data are as they were");
        save_now(&node, &node.keyspace.gate.exclusive()).expect_err("a bug");
        assert!(node.saves.state().running.is_none());
    }

    #[test]
    fn a_save_that_fails_shuts_the_gate_until_one_succeeds() {
        let memory = MemoryDisk::default();
        let settings = Arc::new(Settings::default());
        settings.dir.set(b"/d"[..].into());
        let node = Node::new(Arc::clone(&settings), None, &[], &[], 1, None);
        let node = Arc::new(node.another(settings, Arc::new(memory.clone()), 1));
        let is_shut = || node.shut_gates() & gates::DISK != 0;
        // The file cannot even be made.
        memory.set_fault(Some(Fault::From(1, io::ErrorKind::StorageFull)));
        save_at_exit(&node).expect_err("a full disk");
        assert!(!is_shut(), "whoever waited was told");
        save_in_background(&node, &node.keyspace.gate.exclusive()).expect("begun");
        while !is_shut() {
            thread::yield_now();
        }
        assert_eq!(node.keyspace.walks(), 0);
        memory.set_fault(None);
        save_at_exit(&node).expect("a save");
        assert!(!is_shut());
    }

    #[test]
    fn a_save_that_fails_leaves_a_note_of_what_is_there() {
        let memory = MemoryDisk::default();
        let settings = Arc::new(Settings::default());
        settings.dir.set(b"/d"[..].into());
        let node = Node::new(Arc::clone(&settings), None, &[], &[], 1, None);
        let node = node.another(Arc::clone(&settings), Arc::new(memory.clone()), 1);
        let save = || save_now(&node, &node.keyspace.gate.exclusive());
        save().unwrap();
        let before = memory.calls();
        save().unwrap();
        let calls = memory.calls() - before;
        let mut failures = 0;
        for call in 1..=calls {
            // Who writes that leaves the note to the save.
            memory.put(Path::new("/d/appendonlydir/appendonly.aof.manifest"), b"");
            memory.set_fault(Some(Fault::Once(call, io::ErrorKind::StorageFull)));
            let has_failed = save().is_err();
            memory.set_fault(None);
            if has_failed {
                failures += 1;
                let origin = || known::origin(&settings, &node.disk).unwrap();
                assert_eq!(origin(), known::Origin::Left, "call {call}");
                memory.put(Path::new("/d/dump.rdb"), b"a backup");
                assert_eq!(origin(), known::Origin::Foreign, "call {call}");
                save().unwrap();
            }
        }
        assert!(failures > 5, "{failures} of {calls}");
    }
}
