//! Command flags, which describe a command's effects and how the pipeline treats it. `COMMAND INFO` shows the flags
//! that Redis has; the others are internal to Redoubt.

/// One property of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Flag {
    /// An administrative command.
    Admin,
    /// Allowed while other commands fail with BUSY because of a long-running script.
    AllowBusy,
    /// May access slots that are being imported, as if preceded by ASKING.
    Asking,
    /// May block until another client acts.
    Blocking,
    /// Rejected when the memory limit is reached.
    DenyOom,
    /// Runs in constant or logarithmic time.
    Fast,
    /// Allowed while the dataset is loading.
    Loading,
    /// The key positions depend on the arguments.
    MovableKeys,
    /// Rejected by Redis while a replica loads asynchronously. Redoubt only reports this flag.
    NoAsyncLoading,
    /// Allowed before the client has authenticated.
    NoAuth,
    /// May be called without keys, although its row has a key specification.
    NoMandatoryKeys,
    /// Rejected inside MULTI.
    NoMulti,
    /// Rejected in scripts.
    NoScript,
    /// Not a write command, but may add to the replication stream, so it is paused together with writes.
    MayReplicate,
    /// A Pub/Sub command.
    PubSub,
    /// Reads keys without modifying them.
    ReadOnly,
    /// Omitted from the slow log.
    SkipSlowlog,
    /// Omitted from MONITOR.
    SkipMonitor,
    /// Allowed on a replica whose link is down, even with `replica-serve-stale-data no`.
    Stale,
    /// May modify keys.
    Write,
    /// Briefly requires exclusive access to the keyspace (scope `All`). This flag and the following ones are not shown
    /// to clients.
    WholeKeyspace,
    /// Has no keys and locks shards itself. Because EXEC already holds shard locks, it takes exclusive access to run
    /// such a command.
    EntersShards,
    /// Runs immediately inside MULTI instead of being queued.
    NotQueued,
    /// Runs the commands queued by MULTI, and counts as a write if they do.
    RunsQueued,
    /// Runs a script, whose commands execute in the context of this command.
    RunsScript,
    /// Allowed on a subscribed RESP2 connection.
    ForSubscribers,
    /// Confirmed by push messages, which CLIENT REPLY does not suppress.
    RepliesByPush,
    /// May change how later requests are parsed, so parsing stops until it has run.
    EndsBatch,
    /// Rejected like a write while the disk is failing or the node has failed with no replica to take over, so that
    /// health checks detect the problem.
    ReportsHealth,
    /// Preserves the effect of CLIENT CACHING for the next command.
    KeepsCaching,
    /// Only frees memory, although its key specifications do not have the `delete` flag.
    FreesMemory,
    /// Can add data, although its key specifications have the `delete` flag.
    AddsData,
    /// Changes the server's replication role.
    ChangesRole,
    /// Sends its keys to another server.
    SendsKeys,
    /// Includes the source of the script that it runs, instead of referring to a cached script.
    IncludesScript,
    /// Runs a library function instead of a script.
    CallsFunction,
    /// Blocks, except in a script, where it is therefore allowed.
    WaitsOutsideScripts,
    /// Blocks only with the option `BLOCK`.
    BlocksWithOption,
    /// Deletes all keys of one or all databases.
    Flushes,
    /// Moves a value to another key, together with its links.
    RenamesKey,
    /// Reveals only the number of keys.
    CountsKeys,
    /// Also accesses the keys that the values of its keys are linked to.
    FollowsLinks,
    /// Links its keys to each other.
    LinksKeys,
    /// May create a missing key together with keys that are linked to it.
    CreatesLinkedKeys,
    /// Runs in constant time, although Redis does not flag it as fast.
    Quick,
}

/// A bit set of flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FlagSet(u64);

impl FlagSet {
    /// Creates a set from `flags`.
    pub const fn of(flags: &[Flag]) -> FlagSet {
        let mut bits = 0;
        let mut at = 0;
        while at < flags.len() {
            bits |= 1 << (flags[at] as u64);
            at += 1;
        }
        FlagSet(bits)
    }

    /// Returns whether `flag` is in the set.
    pub const fn has(self, flag: Flag) -> bool {
        self.0 & (1 << (flag as u64)) != 0
    }
}

impl Flag {
    /// Returns the name shown by `COMMAND INFO`, or `None` for an internal flag.
    pub const fn name(self) -> Option<&'static str> {
        Some(match self {
            Flag::Admin => "admin",
            Flag::AllowBusy => "allow_busy",
            Flag::Asking => "asking",
            Flag::Blocking => "blocking",
            Flag::DenyOom => "denyoom",
            Flag::Fast => "fast",
            Flag::Loading => "loading",
            Flag::MovableKeys => "movablekeys",
            Flag::NoAsyncLoading => "no_async_loading",
            Flag::NoAuth => "no_auth",
            Flag::NoMandatoryKeys => "no_mandatory_keys",
            Flag::NoMulti => "no_multi",
            Flag::NoScript => "noscript",
            Flag::PubSub => "pubsub",
            Flag::ReadOnly => "readonly",
            Flag::SkipSlowlog => "skip_slowlog",
            Flag::SkipMonitor => "skip_monitor",
            Flag::Stale => "stale",
            Flag::Write => "write",
            Flag::MayReplicate
            | Flag::WholeKeyspace
            | Flag::EntersShards
            | Flag::FollowsLinks
            | Flag::LinksKeys
            | Flag::CreatesLinkedKeys
            | Flag::NotQueued
            | Flag::RunsQueued
            | Flag::RunsScript
            | Flag::ForSubscribers
            | Flag::RepliesByPush
            | Flag::EndsBatch
            | Flag::ReportsHealth
            | Flag::KeepsCaching
            | Flag::FreesMemory
            | Flag::AddsData
            | Flag::ChangesRole
            | Flag::SendsKeys
            | Flag::IncludesScript
            | Flag::CallsFunction
            | Flag::WaitsOutsideScripts
            | Flag::BlocksWithOption
            | Flag::Flushes
            | Flag::RenamesKey
            | Flag::CountsKeys
            | Flag::Quick => return None,
        })
    }
}
