//! Losses at starts, at first syncs and for want of replicas.

use super::Finding;
use crate::failure::Outcome;
use crate::node::{Node, START_MS};
use crate::program::Program;
use crate::trio::{Options, Trio};
use crate::wait;
use crate::wire::Wire;
use base::clock;
use rustix::process::Signal;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// How many keys there are to lose.
const KEYS: usize = 5_000;
/// How long a primary is gone that comes back.
const GONE_FOR: Duration = Duration::from_secs(3);
/// How long a primary may write on after its last replica was heard, at `min-replicas-max-lag 1`.
const ALONE_MAX_MS: u64 = 1_500;
/// How long it is watched.
const ALONE_WATCHED_MS: u64 = 15_000;

fn fill(wire: &mut Wire) -> Outcome {
    let set = |number| vec!["SET".to_owned(), format!("key:{number}"), "value".to_owned()];
    wire.pipeline(&(0..KEYS).map(set).collect::<Vec<_>>()).map(drop)
}

/// The primary is killed and back at once, without what it held.
pub fn emptied(program: &Program, folder: &Path) -> Outcome<Finding> {
    let options = Options { down_after_ms: 5_000, prepare: fill, ..Options::default() };
    let mut trio = Trio::start(program, folder, &options)?;
    trio.keys()?;
    trio.kill(0);
    trio.restart(0)?;
    Ok(Finding::lost(KEYS - trio.keys()?, KEYS))
}

/// The primary is killed while its replicas have nothing yet; it comes back with its snapshot.
pub fn first_sync(program: &Program, folder: &Path) -> Outcome<Finding> {
    let prepare = |wire: &mut Wire| -> Outcome {
        fill(wire)?;
        wire.ok(&["SAVE"])?;
        // Microseconds: the sync takes far longer than the test.
        wire.ok(&["CONFIG", "SET", "rdb-key-save-delay", "20000"]).map(drop)
    };
    let options = Options { settings: [&["save 900 1"], &[], &[]], prepare, ..Options::default() };
    let mut trio = Trio::start(program, folder, &options)?;
    trio.kill(0);
    wait::pause(GONE_FOR);
    trio.restart(0)?;
    Ok(Finding::lost(KEYS - trio.keys()?, KEYS))
}

/// The file of a server that has a snapshot says `appendonly yes` from now on.
pub fn append_only(program: &Program, folder: &Path) -> Outcome<Finding> {
    let settings = ["save 900 1".to_owned()];
    let mut server = Node::server(program, folder, ports::free(1)?, &settings)?;
    fill(&mut server.wire()?)?;
    if let Some(process) = server.process() {
        process.terminate()?;
    }
    let file = server.settings();
    fs::write(&file, fs::read_to_string(&file)? + "appendonly yes\n")?;
    server.start()?;
    wait::until("a server that has loaded", START_MS, || {
        (server.info("persistence", "loading") == "0").then_some(())
    })?;
    let left: usize = server.ask(&["DBSIZE"])?.parse()?;
    Ok(Finding::lost(KEYS - left, KEYS))
}

/// The only replica does not answer any more.
pub fn cut_off(program: &Program, folder: &Path) -> Outcome<Finding> {
    let settings = ["min-replicas-to-write 1".to_owned(), "min-replicas-max-lag 1".to_owned()];
    let primary = Node::server(program, &folder.join("primary"), ports::free(1)?, &settings)?;
    let mut replica = Node::server(program, &folder.join("replica"), ports::free(1)?, &[])?;
    replica.follow(primary.port)?;
    let mut wire = primary.wire()?;
    let mut is_taken = || wire.call(&["SET", "key", "value"]).map(|reply| !reply.is_error());
    wait::until("a write that is taken", 10_000, || is_taken().ok().filter(|taken| *taken))?;
    if let Some(process) = replica.process() {
        process.signal(Signal::STOP);
    }
    let start = clock::monotonic();
    let refused = wait::closely("a write that is refused", ALONE_WATCHED_MS, || {
        is_taken().ok().filter(|taken| !taken).map(|_| clock::monotonic().since(start).0)
    })?;
    Ok(Finding { text: format!("takes writes for {refused} ms"), holds: refused <= ALONE_MAX_MS })
}
