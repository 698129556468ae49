//! The addresses on which the listeners of a server or sentinel accept connections.

use conf::Settings;

/// Returns the addresses in `bind`.
pub(crate) fn addresses(settings: &Settings) -> Vec<String> {
    let text = |word: &Vec<u8>| String::from_utf8_lossy(word).into_owned();
    settings.bind.get().iter().map(text).collect()
}
