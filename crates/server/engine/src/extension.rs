//! The interface through which a crate adds data types, commands, settings, an INFO section and auxiliary data.
//!
//! An [`Extension`] is a static table. The binary lists its extensions and passes them to the server. Each node creates
//! its own [`ExtensionState`] for each of them. `docs/internals/extending.md` has a walkthrough.

use crate::command::Command;
use crate::extension_state::{ExtensionState, Module, Modules};
use crate::node::Node;
use keyspace::Keyspace;
use rdb::{DataType, Merging, ModulePolicy};
use std::sync::Arc;

/// A feature that plugs into the server. Clients see it as a Redis module.
#[derive(Debug)]
pub struct Extension {
    /// The name in MODULE LIST. It is also the name of the INFO section and the prefix of its fields.
    pub name: &'static str,
    /// The version in MODULE LIST.
    pub version: u32,
    /// The commands.
    pub commands: &'static [&'static Command],
    /// Whether COMMAND and ACL CAT list the commands in uppercase, as they do for the module of Redis.
    pub has_uppercase_names: bool,
    /// The types of values.
    pub types: &'static [DataType],
    /// The settings, which are read with [`conf::Settings::extension_value`].
    pub settings: &'static [conf::Row],
    /// The types of the records that [`ExtensionState::aux_data`] returns.
    pub aux_types: &'static [DataType],
    /// Creates the state for a new, empty node.
    pub start: fn(&Keyspace) -> Box<dyn ExtensionState>,
    /// Runs once in a server, after the data has been loaded and before commands are served. An extension that needs
    /// threads can start them from then on.
    pub serve: fn(&Arc<Node>),
}

impl Extension {
    /// An extension that adds nothing, for struct update syntax.
    pub const EMPTY: Extension = Extension {
        name: "",
        version: 0,
        commands: &[],
        has_uppercase_names: false,
        types: &[],
        settings: &[],
        aux_types: &[],
        start: |_| Box::new(Stateless),
        serve: |_| {},
    };
}

struct Stateless;

impl ExtensionState for Stateless {}

/// The extensions of a binary, with their tables merged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Registry {
    extensions: &'static [&'static Extension],
    modules: Modules,
    settings: &'static [conf::Row],
}

impl Registry {
    /// Merges the tables of `extensions`. The result lives until the process exits.
    ///
    /// # Panics
    /// Panics if entries or stubs could not identify the types of their values.
    pub fn new(extensions: &'static [&'static Extension]) -> Registry {
        fn leak<T>(items: impl Iterator<Item = T>) -> &'static [T] {
            items.collect::<Vec<_>>().leak()
        }
        let all = || extensions.iter();
        let value_types = leak(all().flat_map(|one| one.types).copied());
        let count = |has: fn(&&DataType) -> bool| value_types.iter().filter(has).count();
        assert!(count(|one| one.inline.is_some()) <= 1, "only one type can be inline");
        assert!(
            count(|one| matches!(one.merging, Merging::ByMember(_))) <= 1,
            "only one type can be merged by member"
        );
        assert!(
            count(|one| one.is_offloadable) <= keyspace::Stub::EXTENSION_TYPES_MAX,
            "too many offloadable types"
        );
        Registry {
            extensions,
            modules: Modules {
                all: leak(all().map(|one| Module {
                    name: one.name,
                    version: one.version,
                    command_names: leak(one.commands.iter().map(|command| command.spec.name)),
                    has_uppercase_names: one.has_uppercase_names,
                    aux_types: one.aux_types,
                    start: one.start,
                })),
                value_types,
                aux_types: leak(all().flat_map(|one| one.aux_types).copied()),
            },
            settings: leak(all().flat_map(|one| one.settings).copied()),
        }
    }

    /// Iterates over the commands of all extensions.
    pub fn commands(self) -> impl Iterator<Item = &'static Command> {
        self.extensions.iter().flat_map(|one| one.commands).copied()
    }

    /// Calls [`Extension::serve`] of each extension.
    pub fn serve(self, node: &Arc<Node>) {
        self.extensions.iter().for_each(|one| (one.serve)(node));
    }

    /// Returns what a node needs to start the extensions.
    pub fn modules(self) -> Modules {
        self.modules
    }

    /// Returns the policy for a tool that reads snapshots: it decodes the extensions' types and retains unknown ones.
    pub fn module_policy(self) -> ModulePolicy {
        let Modules { value_types, aux_types, .. } = self.modules;
        ModulePolicy { keeps_unknown: true, value_types, aux_types }
    }

    /// Returns the settings of all extensions.
    pub fn settings(self) -> &'static [conf::Row] {
        self.settings
    }
}
