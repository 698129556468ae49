//! The vector set data type and its `V*` commands.
//!
//! A vector set maps element names to vectors and optional JSON attributes, and finds the elements that are most
//! similar to a vector. Nothing in it is random, so commands are replicated unchanged.

mod commands;
mod encoding;
mod filter;
mod names;
mod projection;
mod set;

pub use filter::{Filter, FilterError};

use conf::Row;
use engine::Extension;

/// The name of the setting that makes searches hold their shard lock.
const SINGLE_THREADED: &str = "vset-force-single-threaded-execution";

/// The extension.
pub static EXTENSION: Extension = Extension {
    name: "vectorset",
    version: 1,
    commands: commands::ALL,
    has_uppercase_names: true,
    types: &[encoding::TYPE],
    settings: &[Row::flag(SINGLE_THREADED, false)
        .describe("Makes VSIM and VADD with CAS hold their shard lock while they search.")],
    ..Extension::EMPTY
};
