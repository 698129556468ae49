//! The modes that the client can run instead of a command.

use std::path::PathBuf;
use std::time::Duration;

/// A special mode. If several are specified, the first in this order wins, as in redis-cli.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    /// Manage a cluster.
    Cluster,
    /// Measure PING latency, starting a new line periodically.
    LatencyHistory,
    /// Measure PING latency.
    Latency,
    /// Show the distribution of PING latency in color.
    LatencyDistribution,
    /// Print the replication stream.
    Stream,
    /// Save a snapshot to a file, or to standard output for `-`.
    Snapshot(PathBuf),
    /// Save a snapshot that contains only the functions.
    Functions(PathBuf),
    /// Send standard input to the server.
    Pipe,
    /// Find the largest keys.
    Sizes(Measure),
    /// Report memory usage by key.
    KeyStats,
    /// Find the most frequently used keys.
    HotKeys,
    /// Print server statistics continuously.
    Stat,
    /// List key names.
    Scan,
    /// Simulate a cache workload with this many keys.
    Lru(u64),
    /// Measure the scheduling latency of the local host.
    Intrinsic(Duration),
    /// Run the script in a file.
    Eval,
}

/// The script specified on the command line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Eval {
    pub(crate) file: PathBuf,
    pub(crate) debug_mode: Option<DebugMode>,
}

/// The mode of a Lua debugging session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DebugMode {
    /// The script runs on copies of the keys, and its changes are discarded.
    Forked,
    /// The script blocks the server, and its changes are retained.
    Sync,
}

/// The measure of a key's size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Measure {
    Elements,
    /// Memory usage in bytes.
    Memory,
}
