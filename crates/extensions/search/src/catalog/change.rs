//! Applies a command to a catalog. A command that fails changes nothing.

use super::{Catalog, Version};
use crate::arguments::{Arguments, Bytes, is};
use crate::error::{Code, Error, Result, show};
use crate::schema::definition::{Definition, flag};
use crate::schema::field::Field;
use crate::schema::format::{self, Output};
use crate::text::tokenizer::folded;
use crate::value::Value;
use keyspace::DbId;
use resp::reply::Writer;
use std::sync::Arc;

/// The commands that change a catalog, under the names that Redis 8.8 replicates.
pub(crate) const CREATE: &str = "_FT._CREATEIFNX";
pub(crate) const ALTER: &str = "_FT._ALTERIFNX";
pub(crate) const DROP: &str = "_FT._DROPINDEXIFX";
pub(crate) const ALIAS_ADD: &str = "_FT._ALIASADDIFNX";
pub(crate) const ALIAS_UPDATE: &str = "_FT.ALIASUPDATE";
pub(crate) const ALIAS_DELETE: &str = "_FT._ALIASDELIFX";
pub(crate) const SYNONYMS: &str = "_FT.SYNUPDATE";
pub(crate) const DICTIONARY_ADD: &str = "_FT.DICTADD";
pub(crate) const DICTIONARY_DELETE: &str = "_FT.DICTDEL";
/// Sets the version. Redis has no such command.
pub(crate) const VERSION: &str = "_FT._VERSION";
pub(crate) const KEEP_DOCUMENTS: &str = "_FORCEKEEPDOCS";

/// The memory of a name or term in addition to its bytes.
const ITEM_BYTES: usize = 48;

/// The result of a command.
#[derive(Debug, Default)]
pub(crate) struct Change {
    /// The reply, if it is not OK.
    count: Option<usize>,
    /// The command for replicas, unless nothing has changed.
    pub(crate) replicated: Option<Vec<Bytes>>,
    /// Existing keys are not indexed according to the change.
    pub(crate) skips_scan: bool,
}

impl Change {
    pub(crate) fn write_reply(&self, out: &mut Writer<'_>) {
        match self.count {
            Some(count) => Value::from(count).write(out),
            None => out.ok(),
        }
    }
}

/// Returns the name of a command without its prefixes and suffixes, and whether it succeeds if there is nothing to do.
pub(crate) fn verb(name: &[u8]) -> (String, bool) {
    let name = String::from_utf8_lossy(name).to_ascii_uppercase();
    let name = name.split_once('.').map_or("", |(_, rest)| rest.trim_start_matches('_'));
    let plain = name.strip_suffix("IFNX").or_else(|| name.strip_suffix("IFX"));
    (plain.unwrap_or(name).to_owned(), plain.is_some())
}

/// Returns whether FT.DROPINDEX or FT.DROP with these options deletes the documents.
fn deletes_documents(verb: &str, options: &[&[u8]], definition: &Definition) -> Result<bool> {
    match options {
        [] | [b""] => Ok(verb == "DROP" || definition.temporary_s.is_some()),
        [option] if is(option, KEEP_DOCUMENTS) || verb == "DROP" && is(option, "KEEPDOCS") => {
            Ok(false)
        }
        [option] if verb == "DROPINDEX" && is(option, "DD") => Ok(true),
        _ => Code::Unrecognized.fail("Unknown argument"),
    }
}

fn changed(name: &str, arguments: &[&[u8]], skips_scan: bool) -> Change {
    let words = [name.as_bytes()].into_iter().chain(arguments.iter().copied());
    Change { count: None, replicated: Some(words.map(Bytes::from).collect()), skips_scan }
}

impl Catalog {
    /// Returns the index whose documents must be deleted before the command `words` is applied.
    pub(crate) fn purged_by(&self, db: DbId, words: &[&[u8]]) -> Result<Option<Arc<Definition>>> {
        let [command, name, options @ ..] = words else { return Ok(None) };
        let verb = verb(command).0;
        Ok(match self.find(db, name).filter(|_| verb == "DROP" || verb == "DROPINDEX") {
            Some(one) if deletes_documents(&verb, options, one)? => Some(Arc::clone(one)),
            _ => None,
        })
    }

    /// Returns about how much memory the command `words` needs for copies, unless it drops an index.
    pub(crate) fn copied_bytes(&self, db: DbId, words: &[&[u8]]) -> usize {
        let [command, arguments @ ..] = words else { return 0 };
        let verb = verb(command).0;
        if verb.starts_with("DROP") {
            return 0;
        }
        if verb.starts_with("DICT") {
            return arguments.first().map_or(0, |name| self.copied_dictionary_bytes(name));
        }
        // The tables of all names are built again, and the edited definition is replaced by a copy.
        let names = self.definitions.values().flat_map(|one| one.aliases.iter().chain([&one.name]));
        let mut bytes: usize = names.map(|name| 3 * name.len() + 4 * ITEM_BYTES).sum();
        for definition in arguments.iter().take(2).filter_map(|name| self.find(db, name)) {
            let mut count = |item: values::Field<'_>| match item {
                values::Field::Bytes(text) => bytes += text.len() + ITEM_BYTES,
                _ => bytes += ITEM_BYTES,
            };
            format::save(definition, &mut Output(&mut count));
        }
        bytes
    }

    /// Returns the memory for an edit of the dictionary `name`. It copies only what a snapshot or a query is using.
    fn copied_dictionary_bytes(&self, name: &[u8]) -> usize {
        let is_table_shared = Arc::strong_count(&self.dictionaries) > 1;
        let names = is_table_shared.then(|| self.dictionaries.keys()).into_iter().flatten();
        let terms = self.dictionaries.get(name);
        let shared = terms.filter(|terms| is_table_shared || Arc::strong_count(terms) > 1);
        let copied = names.chain(shared.into_iter().flat_map(|terms| terms.iter()));
        copied.map(|text| text.len() + ITEM_BYTES).sum()
    }

    /// Applies the command `words` in database `db`.
    pub(crate) fn apply(&mut self, db: DbId, words: &[&[u8]]) -> Result<Change> {
        let [command, arguments @ ..] = words else {
            return Code::Argument.fail("Missing command");
        };
        let (verb, is_lenient) = verb(command);
        let unless_lenient =
            |error: Error| if is_lenient { Ok(Change::default()) } else { Err(error) };
        match (verb.as_str(), arguments) {
            ("CREATE", [name, ..]) if self.definitions.contains_key(&(db, name.to_vec())) => {
                unless_lenient(Code::IndexExists.error("Index already exists"))
            }
            ("CREATE", _) => {
                let definition = Definition::parse(Arguments(arguments))?;
                let skips_scan = definition.has(flag::SKIP_SCAN);
                self.insert(db, definition);
                Ok(changed(CREATE, arguments, skips_scan))
            }
            ("ALTER", [name, rest @ ..]) => {
                self.alter(db, name, Arguments(rest), is_lenient).map(|skips| {
                    skips.map_or_else(Change::default, |skips| changed(ALTER, arguments, skips))
                })
            }
            ("DROP" | "DROPINDEX", [name, options @ ..]) => {
                let Some(definition) = self.find(db, name).cloned() else {
                    return unless_lenient(Error::no_index(name));
                };
                deletes_documents(&verb, options, &definition)?;
                self.definitions_mut().remove(&(db, definition.name.clone()));
                Ok(changed(DROP, &[&definition.name, KEEP_DOCUMENTS.as_bytes()], false))
            }
            ("ALIASADD", [alias, _]) if self.with_alias(db, alias).is_some() => {
                unless_lenient(Code::IndexExists.error("Alias already exists"))
            }
            ("ALIASADD", [alias, name]) => {
                self.set_alias(db, alias, name).map(|()| changed(ALIAS_ADD, arguments, false))
            }
            ("ALIASUPDATE", [alias, name]) => {
                self.set_alias(db, alias, name).map(|()| changed(ALIAS_UPDATE, arguments, false))
            }
            ("ALIASDEL", [alias]) if self.remove_alias(db, alias) => {
                Ok(changed(ALIAS_DELETE, arguments, false))
            }
            ("ALIASDEL", [_]) => unless_lenient(Error::Reply("Alias does not exist".into())),
            ("SYNUPDATE", [name, group, terms @ ..]) => {
                let mut definition = self.copy_of(db, name)?;
                let mut terms = Arguments(terms);
                // Synonyms need no scan.
                terms.take("SKIPINITIALSCAN");
                for term in terms.0 {
                    definition.synonyms.add(&folded(term), group);
                }
                self.insert(db, definition);
                Ok(changed(SYNONYMS, arguments, false))
            }
            ("DICTADD", [name, terms @ ..]) => Ok(self.edit_dictionary(name, terms, true)),
            ("DICTDEL", [name, terms @ ..]) => Ok(self.edit_dictionary(name, terms, false)),
            ("VERSION", _) => {
                let mut numbers = Arguments(arguments);
                self.version =
                    Version { number: numbers.number(VERSION)?, history: numbers.number(VERSION)? };
                Ok(changed(VERSION, arguments, false))
            }
            _ => Err(Error::unknown_argument(command)),
        }
    }

    fn edit_dictionary(&mut self, name: &[u8], terms: &[&[u8]], adds: bool) -> Change {
        let words = Arc::make_mut(self.dictionaries_mut().entry(name.to_vec()).or_default());
        let before = words.len();
        for &term in terms {
            if adds {
                words.insert(term.to_vec());
            } else {
                words.remove(term);
            }
        }
        let count = words.len().abs_diff(before);
        if words.is_empty() {
            self.dictionaries_mut().remove(name);
        }
        let command = if adds { DICTIONARY_ADD } else { DICTIONARY_DELETE };
        let replicated = changed(command, &[&[name], terms].concat(), false).replicated;
        Change {
            count: Some(count),
            replicated: replicated.filter(|_| count > 0),
            skips_scan: false,
        }
    }

    pub(crate) fn insert(&mut self, db: DbId, definition: Definition) {
        self.definitions_mut().insert((db, definition.name.clone()), Arc::new(definition));
    }

    fn copy_of(&self, db: DbId, name: &[u8]) -> Result<Definition> {
        self.find(db, name).map(|one| Definition::clone(one)).ok_or_else(|| Error::no_index(name))
    }

    /// Adds fields. Returns whether the scan is skipped, or `None` if the fields exist and that is no error.
    fn alter(
        &mut self,
        db: DbId,
        name: &[u8],
        mut arguments: Arguments<'_>,
        is_lenient: bool,
    ) -> Result<Option<bool>> {
        let mut definition = self.copy_of(db, name)?;
        let skips_scan = arguments.take("SKIPINITIALSCAN");
        if !arguments.take("SCHEMA") {
            return Code::Argument.fail("ALTER must be followed by SCHEMA");
        }
        if !arguments.take("ADD") || arguments.is_empty() {
            return Code::Argument.fail("SCHEMA must be followed by ADD and at least one field");
        }
        while !arguments.is_empty() {
            let field = Field::parse(&mut arguments, definition.key_type)?;
            if is_lenient && definition.field(&field.name).is_some() {
                return Ok(None);
            }
            definition.add(field, false)?;
        }
        self.insert(db, definition);
        Ok(Some(skips_scan))
    }

    fn set_alias(&mut self, db: DbId, alias: &[u8], name: &[u8]) -> Result<()> {
        if !self.definitions.contains_key(&(db, name.to_vec())) {
            return Code::NoIndex.fail(format_args!(
                "Unknown index name (or name is an alias itself): {}",
                show(name)
            ));
        }
        if self.definitions.contains_key(&(db, alias.to_vec())) {
            return Code::AliasConflict.fail("Alias conflicts with an existing index name");
        }
        self.remove_alias(db, alias);
        let mut definition = self.copy_of(db, name)?;
        definition.aliases.insert(alias.to_vec());
        self.insert(db, definition);
        Ok(())
    }

    fn remove_alias(&mut self, db: DbId, alias: &[u8]) -> bool {
        let Some(mut definition) = self.with_alias(db, alias).map(|one| Definition::clone(one))
        else {
            return false;
        };
        definition.aliases.remove(alias);
        self.insert(db, definition);
        true
    }
}
