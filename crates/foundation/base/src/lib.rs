//! Primitives shared by all other crates: time, randomness, IDs, offsets, glob patterns and ranked locks.
//!
//! This crate is independent of commands. Only [`clock`] and [`random`] read the system clocks and the operating
//! system's randomness, so that state machines and the simulator never do so by accident. [`CpuList`] sets the CPU
//! affinity of threads.

pub mod clock;
pub mod cpu_list;
pub mod disk;
pub mod double;
pub mod glob;
pub mod host;
pub mod host_port;
pub mod id;
pub mod invariant;
pub mod leb128;
pub mod lock;
pub mod output;
pub mod poll;
pub mod random;
pub mod reason;
pub mod text;
pub mod thread;
pub mod units;
pub mod version;

pub use cpu_list::CpuList;
pub use host_port::HostPort;
pub use id::{NodeId, RunId};
pub use reason::reason;
pub use units::{Millis, Offset};

/// The channel on which sentinels announce themselves and the primary. Sentinels publish to every server, so servers do
/// not need to forward these messages.
pub const HELLO_CHANNEL: &str = "__sentinel__:hello";
