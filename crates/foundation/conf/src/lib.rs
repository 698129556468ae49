//! Configuration in redis.conf syntax: the settings table, loading from files and arguments, and CONFIG GET, SET and
//! REWRITE.
//!
//! Every setting is one row in [`table`]. The row defines the typed field of [`Settings`], its default, bounds and
//! aliases, and whether CONFIG SET may change it. Directives for unimplemented features are rows too
//! ([`Status::NotBuilt`]); they load with one warning.
//!
//! Invariants: untrusted input never causes a panic, CONFIG SET is atomic across its pairs, and files are replaced
//! atomically ([`rewrite`]). The crate only reads and rewrites configuration files. It does not open sockets, change
//! directory or modify process state.
//!
//! Source: the redis.conf of Redis 7.0, 7.2 and Valkey 8.0; behavior observed with Redis 7.0.15.

mod access;
mod action;
mod active_active;
mod cell;
mod choice;
mod cluster_bus;
mod docs;
mod extension;
mod load;
mod lossless;
mod modes;
mod plain;
mod ports;
pub mod rewrite;
mod row;
mod sample;
pub mod schedule;
mod split;
pub mod table;
mod tier;

pub use access::{Caller, Change, SetError};
pub use action::{Action, ServerAction};
pub use active_active::RegionPeer;
pub use cell::{
    Address, Choice, ClassLimit, Flag, List, Number, OutputLimits, SaveRules, Shutdown, Text,
};
pub use choice::{
    AclPubsubDefault, AppendFsync, ConfigSaveBehavior, DisklessLoad, EndpointType, IoBackend,
    LogFormat, LogLevel, LogTimestampFormat, MaxmemoryPolicy, NoFailover, OomScoreAdj,
    OpenDiscovery, PropagationErrorBehavior, ProtectedAction, RdbFormat, RdbVersionCheck,
    SanitizeDumpPayload, ShutdownOn, Supervised, SyslogFacility, TlsAuthClients, TlsClientUser,
};
pub use cluster_bus::UnprotectedBus;
pub use docs::{ignored_markdown, markdown};
pub use load::{ForeignLine, LineError, LoadError, LoadRequest, Loaded, Origin, RawLine, Warning};
pub use lossless::contradicts_lossless;
pub use modes::{Conflict, Mode, modes_markdown};
pub use plain::parse::bytes as parse_bytes;
pub use plain::{Plain, ValueError};
pub use rewrite::{RewriteContext, SentinelState, UserLines, line, sentinel_file};
pub use row::{Kind, Mutability, Part, Row, Status, TextCanon, Unit, WordsCanon};
pub use sample::sample;
pub use schedule::Schedule;
pub use table::Settings;
pub use tier::TierConfig;
