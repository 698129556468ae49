//! The extensions that Redoubt is built with, for the server and for the tools that read its files.

use engine::Extension;
use engine::extension::Registry;
use std::sync::LazyLock;

/// The extensions, in the order in which MODULE LIST reports them.
pub static EXTENSIONS: &[&Extension] = &[
    &json::EXTENSION,
    &timeseries::EXTENSION,
    &probabilistic::EXTENSION,
    &vectorset::EXTENSION,
    &search::EXTENSION,
];

/// Returns the commands, types and settings of the extensions.
pub fn registry() -> Registry {
    static REGISTRY: LazyLock<Registry> = LazyLock::new(|| Registry::new(EXTENSIONS));
    *REGISTRY
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_and_setting_has_the_texts_for_the_reference() {
        for spec in registry().commands().map(|command| &command.spec) {
            assert!(spec.summary.ends_with('.') && !spec.since.is_empty(), "{}", spec.name);
            assert!(!spec.complexity.is_empty(), "{}", spec.name);
        }
        for row in registry().settings() {
            assert!(row.summary.ends_with('.'), "{}", row.name);
        }
    }
}
