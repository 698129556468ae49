//! The black-box test suites. Each public module has a `task` function that `cargo xtask` dispatches to.
//!
//! A suite tests processes that it starts, through their public interfaces. The program under test is a parameter, so
//! that a suite can first be validated against Redis.

#![allow(clippy::print_stdout, reason = "suites print their results")]

pub mod alerts;
pub mod backups;
pub mod cluster_drill;
pub mod combined;
pub mod console;
mod counters;
pub mod crash;
pub mod differential;
mod doubles;
pub mod drill;
pub mod endpoint;
pub mod interop;
pub mod kubernetes;
pub mod linearizability;
mod losses;
pub mod lossless;
pub mod lua_replies;
pub mod manual;
pub mod memory;
mod partitions;
pub mod regions;
pub mod releases;
pub mod workers;
