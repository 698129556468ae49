//! The administrative subcommands of `redoubt`, one module each.

pub mod active_passive;
pub mod doctor;
pub mod drill;
pub mod plan;
pub mod up;
