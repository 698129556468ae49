//! The time series data type and its `TS.*` commands.

use engine::Extension;

/// The extension.
pub static EXTENSION: Extension =
    Extension { name: "timeseries", version: 80_800, ..Extension::EMPTY };
