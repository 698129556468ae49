//! Compares, encodes and merges catalogs. All three are expressed in the commands that turn one catalog into another.

use super::change::{
    ALIAS_ADD, ALIAS_DELETE, ALTER, CREATE, DICTIONARY_ADD, DICTIONARY_DELETE, DROP,
    KEEP_DOCUMENTS, SYNONYMS, VERSION,
};
use super::{Catalog, Version};
use crate::arguments::{Bytes, borrowed, parse};
use crate::error::{Code, Result};
use crate::schema::definition::Definition;
use crate::schema::field::Field;
use keyspace::DbId;
use std::collections::{BTreeMap, BTreeSet};

/// A database and a command.
pub(crate) type Step = (DbId, Vec<Bytes>);

fn command(name: &str, first: &[u8], rest: impl IntoIterator<Item = Bytes>) -> Vec<Bytes> {
    [name.into(), first.to_vec()].into_iter().chain(rest).collect()
}

impl Version {
    pub(crate) fn command(self) -> Vec<Bytes> {
        command(VERSION, self.number.to_string().as_bytes(), [self.history.to_string().into()])
    }
}

/// Returns the commands that create `new`, or that extend `old` to it.
fn definition_commands(new: &Definition, old: Option<&Definition>) -> Vec<Vec<Bytes>> {
    let fields: Vec<Bytes> = new.fields[old.map_or(0, |old| old.fields.len())..]
        .iter()
        .flat_map(Field::arguments)
        .collect();
    let mut commands = match old {
        None => vec![
            [vec![CREATE.into()], new.head_arguments(), vec!["SCHEMA".into()], fields].concat(),
        ],
        Some(_) if fields.is_empty() => Vec::new(),
        Some(_) => vec![command(
            ALTER,
            &new.name,
            ["SCHEMA".into(), "ADD".into()].into_iter().chain(fields),
        )],
    };
    let mut groups: BTreeMap<&[u8], Vec<Bytes>> = BTreeMap::new();
    for (word, own) in &new.synonyms.by_word {
        let known = old.and_then(|old| old.synonyms.by_word.get(word));
        for group in own.iter().filter(|group| known.is_none_or(|known| !known.contains(*group))) {
            groups.entry(group).or_insert_with(|| vec![group.to_vec()]).push(word.to_vec());
        }
    }
    commands.extend(groups.into_values().map(|words| command(SYNONYMS, &new.name, words)));
    let aliases =
        new.aliases.iter().filter(|alias| old.is_none_or(|old| !old.aliases.contains(*alias)));
    commands.extend(aliases.map(|alias| command(ALIAS_ADD, alias, [new.name.clone()])));
    commands
}

/// Returns a step as a RESP array.
pub(crate) fn encode_step(db: DbId, words: &[Bytes]) -> Bytes {
    resp::command(&[&[db.to_string().into_bytes()], words].concat())
}

impl Catalog {
    /// Returns the commands that turn `old` into this catalog.
    pub(crate) fn steps_from(&self, old: &Catalog) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut kept = BTreeMap::new();
        for (name @ (db, _), before) in &*old.definitions {
            if let Some(after) = self.definitions.get(name).filter(|after| after.extends(before)) {
                steps.extend(
                    before
                        .aliases
                        .difference(&after.aliases)
                        .map(|alias| (*db, command(ALIAS_DELETE, alias, []))),
                );
                kept.insert(name, &**before);
            } else {
                steps.push((*db, command(DROP, &before.name, [KEEP_DOCUMENTS.into()])));
            }
        }
        for (name, after) in &*self.definitions {
            steps.extend(
                definition_commands(after, kept.get(name).copied())
                    .into_iter()
                    .map(|words| (name.0, words)),
            );
        }
        for (verb, one, other) in [(DICTIONARY_DELETE, old, self), (DICTIONARY_ADD, self, old)] {
            for (name, words) in &*one.dictionaries {
                let missing: Vec<Bytes> = words
                    .difference(
                        other.dictionaries.get(name).map_or(&BTreeSet::new(), |words| words),
                    )
                    .cloned()
                    .collect();
                steps.extend(
                    (!missing.is_empty()).then(|| (DbId::ZERO, command(verb, name, missing))),
                );
            }
        }
        steps.extend((self.version != old.version).then(|| (DbId::ZERO, self.version.command())));
        steps
    }

    /// Returns the catalog as a sequence of commands. Equal catalogs have equal encodings.
    pub(crate) fn encode(&self) -> Bytes {
        self.steps_from(&Catalog::default())
            .iter()
            .flat_map(|(db, words)| encode_step(*db, words))
            .collect()
    }

    /// Applies the result of [`Catalog::encode`] or [`encode_step`].
    pub(crate) fn apply_encoded(&mut self, mut encoded: &[u8]) -> Result<()> {
        let malformed = || Code::Argument.error("Malformed index definitions");
        while !encoded.is_empty() {
            let (step, len) = resp::decode(encoded).ok().flatten().ok_or_else(malformed)?;
            let words = step.as_array().and_then(|words| {
                words.iter().map(resp::Value::as_bytes).collect::<Option<Vec<_>>>()
            });
            let (db, words) =
                words.as_deref().and_then(<[_]>::split_first).ok_or_else(malformed)?;
            self.apply(parse(db).map(DbId::client).ok_or_else(malformed)?, words)?;
            encoded = &encoded[len..];
        }
        Ok(())
    }

    /// Returns the catalog on which two nodes agree. Within one history, the later version wins. Otherwise neither node
    /// has seen the other's changes, and the result has the indexes of both.
    pub(crate) fn join(self, other: Catalog) -> Catalog {
        let rank = |catalog: &Catalog| (catalog.version, catalog.encode());
        let (mut later, earlier) =
            if rank(&self) >= rank(&other) { (self, other) } else { (other, self) };
        let own = later.version;
        let theirs = earlier.version;
        if own.history == theirs.history && own.number > theirs.number {
            return later;
        }
        let before = later.clone();
        for (db, words) in
            (Catalog { version: Version::default(), ..earlier }).steps_from(&Catalog::default())
        {
            // A step that conflicts with the later catalog is dropped.
            let _ = later.apply(db, &borrowed(&words));
        }
        if !later.steps_from(&before).is_empty() {
            later.version = own.next();
        }
        later
    }
}
