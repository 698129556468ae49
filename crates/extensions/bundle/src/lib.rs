//! The extensions that Redoubt is built with, for the server and for the tools that read its files.

use engine::Extension;

/// The extensions, in the order in which MODULE LIST reports them.
pub static EXTENSIONS: &[&Extension] =
    &[&json::EXTENSION, &timeseries::EXTENSION, &probabilistic::EXTENSION, &vectorset::EXTENSION];
