//! The commands that COMMAND describes: those of a server, or those of a sentinel.

use engine::CommandTable;
use engine::extension_state::Extensions;

/// A command table, and the extensions that have contributed to it.
#[derive(Clone, Copy)]
pub(super) struct Catalog<'a> {
    pub(super) table: &'a CommandTable,
    pub(super) extensions: Option<&'a Extensions>,
}

impl Catalog<'_> {
    /// Returns the name of the extension that defines a command, given its full name.
    pub(super) fn owner_of(self, command: &str) -> Option<&'static str> {
        self.extensions?.owner_of(command)
    }
}
