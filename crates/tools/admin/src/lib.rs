//! The administrative subcommands of `redoubt`, one module each.

pub mod doctor;
pub mod drill;
pub mod plan;
pub mod region;
pub mod up;
