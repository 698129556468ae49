//! The time series data type and its `TS.*` commands.
//!
//! A series (`series`) stores its samples (`samples`) in chunks (`chunk`) with the layout of Redis. Its compaction
//! rules (`rule`) write to other keys, which the engine locks as linked keys (`links`). Queries read one series
//! (`range`), or all series whose labels match a filter (`filter`, `index`).
//!
//! Source: Redis documentation, "Time series"; behavior and formats of Redis 8.8, and the commands that 8.10 added.

mod accumulator;
mod aggregator;
mod buckets;
mod chunk;
mod commands;
mod error;
mod filter;
mod format;
mod gorilla;
mod index;
mod keywords;
mod labels;
mod links;
mod number;
mod options;
mod range;
mod rule;
mod sample;
mod samples;
mod series;
mod settings;

use engine::Extension;

/// The extension.
pub static EXTENSION: Extension = Extension {
    name: "timeseries",
    version: 80_800,
    commands: commands::ALL,
    types: &[format::TYPE],
    settings: settings::ROWS,
    start: |_| Box::new(index::State::default()),
    ..Extension::EMPTY
};
