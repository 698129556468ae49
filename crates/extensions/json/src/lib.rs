//! The JSON data type and its `JSON.*` commands.

use engine::Extension;

/// The extension.
pub static EXTENSION: Extension = Extension { name: "ReJSON", version: 80_800, ..Extension::EMPTY };
