//! The vector set data type and its `V*` commands.

use engine::Extension;

/// The extension.
pub static EXTENSION: Extension = Extension { name: "vectorset", version: 1, ..Extension::EMPTY };
