//! Data loss at startup, during the first sync, and without enough replicas.

use super::{Finding, defaults};
use base::clock;
use harness::deployment::{Deployment, Options};
use harness::failure::{Outcome, ensure};
use harness::node::{Node, START_MS};
use harness::program::Program;
use harness::topology::Topology;
use harness::wait;
use harness::wire::Wire;
use rustix::process::Signal;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// The number of keys in each case.
const KEYS: usize = 5_000;
/// The downtime of a primary before it is restarted.
const GONE_FOR: Duration = Duration::from_secs(3);
/// The maximum time for which a primary with `min-replicas-max-lag 1` may accept writes after its last replica stalls.
const ALONE_MAX_MS: u64 = 1_500;
/// The timeout for the primary to reject a write.
const ALONE_WATCHED_MS: u64 = 15_000;

fn fill(wire: &mut Wire) -> Outcome {
    let set = |number| vec!["SET".to_owned(), format!("key:{number}"), "value".to_owned()];
    wire.pipeline(&(0..KEYS).map(set).collect::<Vec<_>>()).map(drop)
}

/// Waits until all servers replicate from one primary and have the same number of keys. Returns that number.
fn keys(group: &Deployment) -> Outcome<usize> {
    wait::retry("equal key counts", || {
        Topology::group(group.nodes.iter().map(|node| node.port)).agree()?;
        let counts =
            group.nodes.iter().map(|node| node.query(&["DBSIZE"])).collect::<Outcome<Vec<_>>>()?;
        ensure(counts.iter().all(|count| *count == counts[0]), || format!("{counts:?}"))?;
        Ok(counts[0].parse()?)
    })
}

/// Kills the primary and restarts it immediately, without its data.
pub fn emptied(program: &Program, directory: &Path) -> Outcome<Finding> {
    let options = Options { down_after_ms: 5_000, prepare: fill, ..defaults() };
    let mut group = Deployment::start(program, directory, &options)?;
    keys(&group)?;
    group.kill(0)?;
    group.restart(0)?;
    Ok(Finding::lost(KEYS - keys(&group)?, KEYS))
}

/// Kills the primary while its replicas are still empty, and restarts it from its snapshot.
pub fn first_sync(program: &Program, directory: &Path) -> Outcome<Finding> {
    let prepare = |wire: &mut Wire| -> Outcome {
        fill(wire)?;
        wire.ok(&["SAVE"])?;
        // The unit is microseconds, so the sync takes much longer than the test.
        wire.ok(&["CONFIG", "SET", "rdb-key-save-delay", "20000"]).map(drop)
    };
    let options = Options { overrides: vec![(0, "save 900 1".to_owned())], prepare, ..defaults() };
    let mut group = Deployment::launch(program, directory, &options)?;
    group.topology.discover()?;
    group.kill(0)?;
    wait::pause(GONE_FOR);
    group.restart(0)?;
    Ok(Finding::lost(KEYS - keys(&group)?, KEYS))
}

/// Restarts a server that has a snapshot with `appendonly yes` added to its configuration file.
pub fn append_only(program: &Program, directory: &Path) -> Outcome<Finding> {
    let settings = ["save 900 1".to_owned()];
    let mut server = Node::server(program, directory, ports::free(1)?, &settings)?;
    fill(&mut server.wire()?)?;
    if let Some(process) = server.process() {
        process.terminate()?;
    }
    let file = server.settings();
    fs::write(&file, fs::read_to_string(&file)? + "appendonly yes\n")?;
    server.start()?;
    wait::until("the server to finish loading", START_MS, || {
        (server.info("persistence", "loading") == "0").then_some(())
    })?;
    let left: usize = server.query(&["DBSIZE"])?.parse()?;
    Ok(Finding::lost(KEYS - left, KEYS))
}

/// Suspends the only replica.
pub fn cut_off(program: &Program, directory: &Path) -> Outcome<Finding> {
    let settings = ["min-replicas-to-write 1".to_owned(), "min-replicas-max-lag 1".to_owned()];
    let primary = Node::server(program, &directory.join("primary"), ports::free(1)?, &settings)?;
    let mut replica = Node::server(program, &directory.join("replica"), ports::free(1)?, &[])?;
    replica.follow(primary.port)?;
    let mut wire = primary.wire()?;
    let mut is_taken = || wire.call(&["SET", "key", "value"]).map(|reply| !reply.is_error());
    wait::until("an accepted write", 10_000, || is_taken().ok().filter(|taken| *taken))?;
    if let Some(process) = replica.process() {
        process.signal(Signal::STOP);
    }
    let start = clock::monotonic();
    let refused = wait::closely("a rejected write", ALONE_WATCHED_MS, || {
        is_taken().ok().filter(|taken| !taken).map(|_| clock::monotonic().since(start).0)
    })?;
    Ok(Finding { text: format!("accepts writes for {refused} ms"), holds: refused <= ALONE_MAX_MS })
}
