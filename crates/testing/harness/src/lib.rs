//! The infrastructure that the black-box suites, the benchmarks and `xtask` share.
//!
//! It fetches and builds programs, starts them as nodes, groups and clusters, injects faults, and reports results. It
//! does not link the server: the program under test is always a separate process, which can be Redoubt or Redis.

#![allow(clippy::print_stdout, reason = "results and progress are printed for the user")]

pub mod build;
pub mod certificates;
pub mod cgroup;
pub mod deployment;
pub mod failure;
pub mod firewall;
pub mod http;
pub mod image;
pub mod jobs;
pub mod node;
pub mod parallel;
pub mod process;
pub mod program;
pub mod proxy;
pub mod run;
pub mod setup;
pub mod shards;
pub mod subject;
pub mod topology;
pub mod variant;
pub mod verdicts;
pub mod wait;
pub mod wire;
pub mod workspace;
pub mod writer;
