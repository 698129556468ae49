//! Deterministic simulation with faults. A seed determines a run, and always reproduces it.
//!
//! `deployment` runs the unmodified server on a virtual kernel, which replaces the clock, the network and the disk.
//! [`cluster`] and [`active_active`] run one protocol state machine without a server. `README.md` describes what each checks.

pub mod active_active;
mod assertions;
pub mod cluster;
#[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
pub mod deployment;
mod draw;
#[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
mod kernel;
mod queue;
mod trace;

#[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
pub use kernel::tracee::launch;
pub use trace::Trace;
