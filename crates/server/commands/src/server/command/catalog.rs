//! The commands that COMMAND describes: those of a server, or those of a sentinel.

use engine::extension_state::Extensions;
use engine::{CommandEntry, CommandTable};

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

    /// Returns the name under which `command` is listed.
    pub(super) fn name_of(self, command: &CommandEntry) -> String {
        let name = &command.full_name;
        self.extensions.map_or_else(|| name.clone(), |extensions| extensions.listed_name(name))
    }
}
