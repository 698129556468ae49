//! The state that extensions have in a node. [`crate::extension`] describes how they are declared.

use crate::definitions::source::DefinitionSource;
use keyspace::{DbId, Keyspace};
use rdb::{DataType, ModulePolicy};
use std::any::Any;
use std::fmt;
use std::sync::Arc;
use values::ExtensionRef;

/// The data of an extension, other than keys, that snapshots and full syncs contain.
#[derive(Clone, Debug, Default)]
pub struct ExtensionAux {
    /// Values of the extension's auxiliary types, in the format of a Redis module.
    pub records: Vec<ExtensionRef>,
    /// Data that the Redis module has no format for. It is stored in RDB fields that other servers ignore.
    pub private: Vec<Arc<dyn PrivateAux>>,
}

/// Auxiliary data that only Redoubt reads. It is encoded on the thread that writes the snapshot.
pub trait PrivateAux: fmt::Debug + Send + Sync {
    /// Passes the data to `write`, in chunks of moderate size. A load returns each chunk separately, in order.
    fn chunks(&self, write: &mut dyn FnMut(&[u8]));
}

impl PrivateAux for Vec<u8> {
    fn chunks(&self, write: &mut dyn FnMut(&[u8])) {
        write(self);
    }
}

/// The state of an extension in one node. Commands reach it through [`Extensions::state`].
pub trait ExtensionState: Any + Send + Sync {
    /// Passes the fields of the INFO section to `field`, without the extension's prefix.
    fn info(&self, _field: &mut dyn FnMut(&str, &dyn fmt::Display)) {}

    /// Returns the data other than keys that snapshots and full syncs must contain, such as index definitions. Commands
    /// that change it must be replicated writes with exclusive access.
    fn aux_data(&self) -> ExtensionAux {
        ExtensionAux::default()
    }

    /// Returns the keys that a command with `Flag::CreatesLinkedKeys` may create together with `key`.
    fn companion_keys(&self, _settings: &conf::Settings, _key: &[u8]) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Replaces the auxiliary data, after a load has replaced the keys. No command is running, and no shard is locked.
    fn set_aux_data(&self, _keyspace: &Keyspace, _data: &ExtensionAux) {}

    /// Returns the part of the auxiliary data that `region-definitions` replicates to other regions.
    fn definitions(&self) -> Option<&dyn DefinitionSource> {
        None
    }

    /// Handles a flush of database `db`, or of all databases. No other command is running, and no shard is locked.
    /// Returns whether the auxiliary data has changed.
    fn flushed(&self, _keyspace: &Keyspace, _db: Option<DbId>) -> bool {
        false
    }
}

/// The part of an [`Extension`](crate::Extension) that a node needs, apart from its commands and settings.
#[derive(Clone, Copy, Debug)]
pub struct Module {
    /// The name.
    pub name: &'static str,
    /// The version.
    pub version: u32,
    /// The names of the commands.
    pub command_names: &'static [&'static str],
    /// See [`Extension::has_uppercase_names`](crate::Extension).
    pub has_uppercase_names: bool,
    pub(crate) aux_types: &'static [DataType],
    pub(crate) start: fn(&Keyspace) -> Box<dyn ExtensionState>,
}

/// The modules of all extensions, and their data types.
#[derive(Clone, Copy, Debug, Default)]
pub struct Modules {
    pub(crate) all: &'static [Module],
    pub(crate) value_types: &'static [DataType],
    pub(crate) aux_types: &'static [DataType],
}

/// The extensions of a node, with their states.
#[derive(Default)]
pub struct Extensions {
    modules: Modules,
    states: Vec<Box<dyn ExtensionState>>,
}

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|(extension, _)| extension.name)).finish()
    }
}

impl Extensions {
    /// Creates the state of each extension for the node that owns `keyspace`.
    pub(crate) fn start(modules: Modules, keyspace: &Keyspace) -> Extensions {
        let states = modules.all.iter().map(|one| (one.start)(keyspace)).collect();
        Extensions { modules, states }
    }

    pub(crate) fn modules(&self) -> Modules {
        self.modules
    }

    /// Iterates over the extensions and their states.
    pub fn iter(&self) -> impl Iterator<Item = (&'static Module, &dyn ExtensionState)> {
        self.modules.all.iter().zip(self.states.iter().map(Box::as_ref))
    }

    /// Returns the name of the extension that defines a command or subcommand, given its full name. O(commands).
    pub fn owner_of(&self, command: &str) -> Option<&'static str> {
        self.module_of(command).map(|module| module.name)
    }

    /// Returns the spelling of a command's full name in COMMAND and ACL CAT. O(commands).
    pub fn listed_name(&self, command: &str) -> String {
        let is_uppercase = self.module_of(command).is_some_and(|module| module.has_uppercase_names);
        if is_uppercase { command.to_ascii_uppercase() } else { command.to_owned() }
    }

    fn module_of(&self, command: &str) -> Option<&'static Module> {
        let name = command.split('|').next()?;
        self.modules.all.iter().find(|one| one.command_names.contains(&name))
    }

    /// Returns the state of type `T`. O(extensions).
    pub fn state<T: ExtensionState>(&self) -> Option<&T> {
        self.iter().find_map(|(_, state)| (state as &dyn Any).downcast_ref())
    }

    /// Returns the policy that decodes the types of these extensions.
    pub fn module_policy(&self, keeps_unknown: bool) -> ModulePolicy {
        let Modules { value_types, aux_types, .. } = self.modules;
        ModulePolicy { keeps_unknown, value_types, aux_types }
    }
}
