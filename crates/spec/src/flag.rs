//! Command flags: what a command does to the server and how the pipeline treats it. `COMMAND INFO` shows
//! those of stock; the others are ours alone.

/// One property of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Flag {
    /// Administrative.
    Admin,
    /// Allowed while a full sync is loaded aside.
    AllowBusy,
    /// Reaches slots that are on their way here, as if behind ASKING.
    Asking,
    /// May wait for something that another client does.
    Blocking,
    /// Refused when memory is short.
    DenyOom,
    /// Constant or logarithmic time.
    Fast,
    /// Allowed while the data set is loaded.
    Loading,
    /// Its keys cannot be told from positions alone.
    MovableKeys,
    /// Its cluster slot is not checked though it has keys.
    NoAsyncLoading,
    /// Answered before the client has authenticated.
    NoAuth,
    /// May have no keys though its row names some.
    NoMandatoryKeys,
    /// Refused inside MULTI.
    NoMulti,
    /// Refused in scripts.
    NoScript,
    /// May run while a primary is paused for failover without being delayed.
    MayReplicate,
    /// Concerns channels.
    PubSub,
    /// Reads keys.
    ReadOnly,
    /// Left out of the slow log.
    SkipSlowlog,
    /// Left out of MONITOR.
    SkipMonitor,
    /// Served by a replica whose link is down though it may not serve stale data.
    Stale,
    /// Changes keys.
    Write,
    /// Needs the whole keyspace to itself for an instant (scope `All`). Not shown to clients, nor are the
    /// following.
    WholeKeyspace,
    /// Enters shards by itself, having no keys. EXEC, which holds some, has everything alone for it.
    EntersShards,
    /// Runs at once inside MULTI.
    NotQueued,
    /// Ends MULTI: allowed there though memory is used up.
    EndsMulti,
    /// Runs what MULTI has queued, and writes if that does.
    RunsQueued,
    /// Runs a script, whose commands take part in whatever it takes part in.
    RunsScript,
    /// Allowed to a RESP2 connection that has subscribed.
    ForSubscribers,
    /// Confirmed by pushes, which CLIENT REPLY does not take back.
    AnswersByPush,
    /// What follows may have to be read otherwise: nothing behind it is parsed before it has run.
    EndsWindow,
    /// Refused like a write while the disk fails or a bug has left nobody to take over, so that whoever asks how the
    /// server is hears of it.
    TellsOfHealth,
    /// CLIENT CACHING still counts for the command behind it.
    KeepsCaching,
    /// Gives the server another role.
    ChangesRole,
    /// Sends its keys to another server.
    SendsKeys,
    /// Brings the text of the script that it runs; else that is kept here.
    BringsScript,
    /// Runs a function of a library, not a script.
    CallsFunction,
    /// Waits for others, but not in a script: it may be called there.
    WaitsOutsideScripts,
    /// Names a database other than its connection's.
    NamesDatabase,
    /// Takes constant time, though stock does not call it fast.
    Quick,
}

/// Flags as bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FlagSet(u64);

impl FlagSet {
    /// The set of `flags`.
    pub const fn of(flags: &[Flag]) -> FlagSet {
        let (mut bits, mut at) = (0, 0);
        while at < flags.len() {
            bits |= 1 << (flags[at] as u64);
            at += 1;
        }
        FlagSet(bits)
    }

    /// Whether `flag` is in the set.
    pub const fn has(self, flag: Flag) -> bool {
        self.0 & (1 << (flag as u64)) != 0
    }
}

impl Flag {
    /// The name `COMMAND INFO` shows, `None` for flags that are ours alone.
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
            | Flag::NotQueued
            | Flag::EndsMulti
            | Flag::RunsQueued
            | Flag::RunsScript
            | Flag::ForSubscribers
            | Flag::AnswersByPush
            | Flag::EndsWindow
            | Flag::TellsOfHealth
            | Flag::KeepsCaching
            | Flag::ChangesRole
            | Flag::SendsKeys
            | Flag::BringsScript
            | Flag::CallsFunction
            | Flag::WaitsOutsideScripts
            | Flag::NamesDatabase
            | Flag::Quick => return None,
        })
    }
}
