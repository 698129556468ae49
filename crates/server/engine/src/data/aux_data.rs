//! The part of a dataset that is not keys: function libraries, replicated users, the records of lossless mode, the journal, and the auxiliary data of extensions and
//! of unknown modules. Saves, loads and full syncs handle all of it through [`AuxData`].

use crate::definitions::{self, records::DefinitionState};
use crate::extension_state::{ExtensionAux, PrivateAux};
use crate::journal::{FileSpool, SavedJournal};
use crate::node::Node;
use crate::role::lossless;
use crate::scripts::functions::Libraries;
use crate::users::replicated::{self, Records};
use rdb::{Item, ModuleData, StringRef, Writer};
use scripting::LibraryError;
use std::io;
use std::sync::Arc;
use values::ExtensionRef;

/// The start of the name of an RDB field with private data. The name of the extension follows.
pub const PRIVATE_FIELD_PREFIX: &[u8] = b"redoubt-extension:";

/// The data other than keys, at one instant.
#[derive(Clone, Debug, Default)]
pub struct AuxData {
    libraries: Arc<Libraries>,
    users: Arc<Records>,
    /// The last marker and ledger of a lossless group.
    pub lossless: lossless::Records,
    journal: SavedJournal,
    definitions: DefinitionState,
    extensions: Vec<ExtensionRef>,
    /// Private data, with the name of its RDB field.
    private: Vec<(Vec<u8>, Arc<dyn PrivateAux>)>,
    unknown: Arc<Vec<ModuleData>>,
}

impl AuxData {
    /// Adds an item of a snapshot. Ignores items that are not auxiliary data. Without a `spool`, the part of the journal
    /// that needs one is dropped.
    ///
    /// # Errors
    /// Returns [`LibraryError`] if a function library has no name or the name of another one.
    pub fn add(&mut self, item: Item, spool: Option<FileSpool<'_>>) -> Result<(), LibraryError> {
        match item {
            Item::Function(code) => Arc::make_mut(&mut self.libraries).add(code, false)?,
            Item::ExtensionAux(data) => self.extensions.push(data),
            Item::Aux { key, value } if key.starts_with(PRIVATE_FIELD_PREFIX) => {
                self.private.push((key, Arc::new(value)));
            }
            Item::Aux { key, value } if key == replicated::FIELD => {
                Arc::make_mut(&mut self.users).add_field(&value);
            }
            Item::Aux { key, value } if key == lossless::Records::FIELD => {
                self.lossless.apply(&value);
            }
            Item::Aux { key, value } if SavedJournal::has_field(&key) => {
                self.journal.add(&key, value, spool);
            }
            Item::Aux { key, value } if key == definitions::FIELD => {
                self.definitions = DefinitionState::from_field(&value);
            }
            Item::ModuleData(data) => Arc::make_mut(&mut self.unknown).push(data),
            _ => {}
        }
        Ok(())
    }

    /// Returns whether some of the data can be stored only in a snapshot, not as commands.
    pub fn needs_snapshot(&self) -> bool {
        !self.extensions.is_empty()
            || !self.private.is_empty()
            || !self.unknown.is_empty()
            || !self.users.is_empty()
            || self.lossless.marker.is_some()
            || !self.journal.is_empty()
            || !self.definitions.is_empty()
    }

    /// Writes the records that precede the keys.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn write_before_keys<W: io::Write>(&self, writer: &mut Writer<W>) -> io::Result<()> {
        let mut records = self.extensions.iter().filter(|data| !data.follows_keys());
        records.try_for_each(|data| writer.extension_aux(data))?;
        for record in self.users.triples() {
            writer.aux(replicated::FIELD, StringRef::Bytes(&record.join(&b' ')))?;
        }
        for record in self.lossless.encode() {
            writer.aux(lossless::Records::FIELD, StringRef::Bytes(record.as_bytes()))?;
        }
        self.journal.write(writer)?;
        if !self.definitions.is_empty() {
            writer.aux(definitions::FIELD, StringRef::Bytes(&self.definitions.field()))?;
        }
        for (field, data) in &self.private {
            let mut result = Ok(());
            data.chunks(&mut |chunk| {
                if result.is_ok() {
                    result = writer.aux(field, StringRef::Bytes(chunk));
                }
            });
            result?;
        }
        let mut unknown = self.unknown.iter().filter(|data| data.is_before_keys);
        unknown.try_for_each(|data| writer.records(&data.bytes))?;
        self.write_functions(writer)
    }

    /// Writes only the function libraries.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn write_functions<W: io::Write>(&self, writer: &mut Writer<W>) -> io::Result<()> {
        self.libraries.codes().try_for_each(|code| writer.function(code))
    }

    /// Writes the records that follow the keys.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn write_after_keys<W: io::Write>(&self, writer: &mut Writer<W>) -> io::Result<()> {
        let mut records = self.extensions.iter().filter(|data| data.follows_keys());
        records.try_for_each(|data| writer.extension_aux(data))?;
        let mut unknown = self.unknown.iter().filter(|data| !data.is_before_keys);
        unknown.try_for_each(|data| writer.records(&data.bytes))
    }
}

impl Node {
    /// Returns the data other than keys that a snapshot must contain. The caller has exclusive access.
    pub fn aux_data(&self) -> AuxData {
        let mut data = AuxData {
            libraries: self.scripts().functions().libraries(),
            users: self.connections().accounts().replicated.records(),
            lossless: self.role().lossless().records(),
            journal: SavedJournal::of(self),
            definitions: self.definitions().state(),
            unknown: self.retained_module_data(),
            ..AuxData::default()
        };
        for (extension, state) in self.data().extensions().iter() {
            let ExtensionAux { records, private } = state.aux_data();
            data.extensions.extend(records);
            let field = || [PRIVATE_FIELD_PREFIX, extension.name.as_bytes()].concat();
            data.private.extend(private.into_iter().map(|one| (field(), one)));
        }
        data
    }

    /// Replaces the data other than keys. The caller has exclusive access and holds no shard lock.
    pub fn set_aux_data(&self, data: AuxData) {
        self.scripts().functions().replace(Arc::unwrap_or_clone(data.libraries));
        crate::users::changes::replace_records(self, &data.users);
        self.role().lossless().set_records(data.lossless);
        data.journal.restore(self);
        self.definitions().replace(data.definitions);
        *self.data().unknown_modules.lock() = Arc::clone(&data.unknown);
        for (extension, state) in self.data().extensions().iter() {
            for id in extension.aux_types.iter().map(|one| one.id) {
                if data.unknown.iter().any(|record| record.module == id.name()) {
                    tracing::warn!(
                        "Cannot load the {} definitions of type {} from the snapshot: their format is newer than \
                         version {}. They are retained, but have no effect. Create them again, or upgrade Redoubt",
                        extension.name,
                        id.name(),
                        id.version()
                    );
                }
            }
            let is_own = |record: &&ExtensionRef| {
                extension.aux_types.iter().any(|one| one.id.reads(record.module_type()))
            };
            let field = [PRIVATE_FIELD_PREFIX, extension.name.as_bytes()].concat();
            let private = data.private.iter().filter(|(name, _)| *name == field);
            let own = ExtensionAux {
                records: data.extensions.iter().filter(is_own).cloned().collect(),
                private: private.map(|(_, one)| Arc::clone(one)).collect(),
            };
            state.set_aux_data(self.data().keyspace(), &own);
        }
    }

    /// Returns the auxiliary data of unknown modules that snapshots contain: none with `rdb-keep-unknown-modules no`.
    pub fn retained_module_data(&self) -> Arc<Vec<ModuleData>> {
        if self.settings().rdb_keep_unknown_modules.get() {
            Arc::clone(&self.data().unknown_modules.lock())
        } else {
            Arc::default()
        }
    }

    /// Returns what loads and RESTORE do with module data.
    pub fn module_policy(&self) -> rdb::ModulePolicy {
        self.data().extensions().module_policy(self.settings().rdb_keep_unknown_modules.get())
    }

    /// Returns the value types of the extensions.
    pub fn data_types(&self) -> rdb::DataTypes {
        rdb::DataTypes(self.module_policy().value_types)
    }
}
