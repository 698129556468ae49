//! The scripts and functions of a node. The `scripting` crate runs them.

pub mod cache;
mod catalog;
pub mod debug_session;
pub mod functions;
pub(crate) mod handle;
pub(crate) mod interpreter;
pub mod long_scripts;

use cache::ScriptCache;
use functions::Functions;
use long_scripts::LongScripts;

/// The state of scripting.
#[derive(Debug, Default)]
pub struct Scripts {
    /// Scripts by SHA-1 digest.
    pub cache: ScriptCache,
    /// Function libraries.
    pub functions: Functions,
    /// Long-running scripts.
    pub long_scripts: LongScripts,
}
