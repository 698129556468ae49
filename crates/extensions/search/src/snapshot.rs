//! Search in snapshots and full syncs.
//!
//! The indexes of database 0 and the dictionaries are saved in the records of Redis's module. Everything else is in
//! private chunks, which Redis ignores. Each chunk is a RESP array:
//!
//! ```text
//! database, command, argument*                  an index of another database, or the version of the catalog
//! "graph", database, index, field, nodes        a part of a vector graph
//! ```

use crate::arguments::{Bytes, parse};
use crate::catalog::merge::encode_step;
use crate::catalog::{Catalog, Dictionaries, IndexName};
use crate::index::SavedGraphs;
use crate::schema::definition::Definition;
use crate::schema::format::{self, Output, list, string};
use crate::state::Indexes;
use engine::{ExtensionAux, PrivateAux};
use keyspace::DbId;
use rdb::{DataType, DecodeError, FieldReader};
use std::collections::BTreeMap;
use std::sync::Arc;
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId};

const GRAPH: &[u8] = b"graph";
/// The oldest format, that of Search 2.2.
const VERSION_MIN: u16 = 17;
/// The format that is written, which Redis 8.8 can load.
const WRITTEN_ID: ModuleTypeId = ModuleTypeId::new("ft_index0", 26);

pub(crate) const INDEXES_TYPE: DataType =
    DataType::new(ModuleTypeId::new("ft_index0", 27), |input, version| {
        Ok(ExtensionRef::new(SavedIndexes(list(input, |input| load_definition(input, version))?)))
    });

/// One definition, as Redis sends it at the start of a slot migration.
const DEFINITION_TYPE: DataType = DataType::new(INDEXES_TYPE.id, |input, version| {
    Ok(ExtensionRef::new(SavedIndexes(vec![load_definition(input, version)?])))
});

pub(crate) const DICTIONARIES_TYPE: DataType =
    DataType::new(ModuleTypeId::new("scdtype00", 1), |input, _| load_dictionaries(input));

fn load_definition(
    input: &mut FieldReader<'_>,
    version: u16,
) -> Result<Arc<Definition>, DecodeError> {
    if version < VERSION_MIN {
        return Err(DecodeError(
            "a search index from before Search 2.2. Load and save the file with a later Redis first",
        ));
    }
    format::load(input, version).map(Arc::new)
}

fn load_dictionaries(input: &mut FieldReader<'_>) -> Result<ExtensionRef, DecodeError> {
    let word = |input: &mut FieldReader<'_>| {
        string(input).and_then(|word| input.double().map(|_score| word))
    };
    // Some versions write an empty record if there is no dictionary.
    let count = input.unsigned().unwrap_or(0);
    let all = (0..count).map(|_| Ok((string(input)?, Arc::new(list(input, word)?))));
    Ok(ExtensionRef::new(SavedDictionaries(Arc::new(all.collect::<Result<_, _>>()?))))
}

#[derive(Debug)]
struct SavedIndexes(Vec<Arc<Definition>>);

impl ExtensionValue for SavedIndexes {
    fn module_type(&self) -> ModuleTypeId {
        WRITTEN_ID
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let out = &mut Output(write);
        out.count(self.0.len());
        self.0.iter().for_each(|definition| format::save(definition, out));
    }

    fn heap_bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }
}

#[derive(Debug)]
struct SavedDictionaries(Arc<Dictionaries>);

impl ExtensionValue for SavedDictionaries {
    fn module_type(&self) -> ModuleTypeId {
        DICTIONARIES_TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let out = &mut Output(write);
        out.count(self.0.len());
        for (name, words) in &*self.0 {
            out.string(name);
            out.count(words.len());
            for word in words.iter() {
                out.string(word);
                out.double(1.0);
            }
        }
    }

    fn heap_bytes(&self) -> usize {
        self.0.len() * size_of::<Bytes>()
    }

    fn follows_keys(&self) -> bool {
        true
    }
}

/// What Redis has no format for.
#[derive(Debug)]
struct Private {
    catalog: Catalog,
    indexes: Vec<(IndexName, Arc<crate::index::Index>)>,
}

impl PrivateAux for Private {
    fn chunks(&self, write: &mut dyn FnMut(&[u8])) {
        self.catalog
            .steps_from(&Catalog::default())
            .iter()
            .for_each(|(db, words)| write(&encode_step(*db, words)));
        for ((db, name), index) in &self.indexes {
            index.save_graphs(|field, nodes| {
                write(&resp::command(&[
                    GRAPH,
                    db.to_string().as_bytes(),
                    name,
                    field.to_string().as_bytes(),
                    nodes,
                ]));
            });
        }
    }
}

pub(crate) fn save(mut catalog: Catalog, indexes: &Indexes) -> ExtensionAux {
    if catalog.is_blank() {
        return ExtensionAux::default();
    }
    let first: Vec<_> = catalog
        .definitions_mut()
        .extract_if(.., |(db, _), _| *db == DbId::ZERO)
        .map(|(_, definition)| definition)
        .collect();
    let dictionaries = std::mem::take(&mut catalog.dictionaries);
    let records = [
        (!first.is_empty()).then(|| ExtensionRef::new(SavedIndexes(first))),
        (!dictionaries.is_empty()).then(|| ExtensionRef::new(SavedDictionaries(dictionaries))),
    ];
    let private = Private { catalog, indexes: indexes.all.clone().into_iter().collect() };
    ExtensionAux {
        records: records.into_iter().flatten().collect(),
        private: vec![Arc::new(private)],
    }
}

pub(crate) fn load(data: &ExtensionAux) -> (Catalog, BTreeMap<IndexName, SavedGraphs>) {
    let mut catalog = Catalog::default();
    let mut graphs = BTreeMap::<_, SavedGraphs>::new();
    // A server that cannot read a record saves it after its own. The first record is therefore the current one.
    for record in data.records.iter().rev() {
        let definitions = record.get::<SavedIndexes>().into_iter().flat_map(|saved| &saved.0);
        catalog
            .definitions_mut()
            .extend(definitions.map(|one| ((DbId::ZERO, one.name.clone()), Arc::clone(one))));
        catalog.dictionaries_mut().extend(
            record
                .get::<SavedDictionaries>()
                .into_iter()
                .flat_map(|saved| Dictionaries::clone(&saved.0)),
        );
    }
    catalog.dictionaries_mut().retain(|_, words| !words.is_empty());
    for private in &data.private {
        private.chunks(&mut |chunk| match graph_chunk(chunk) {
            Some((name, field, nodes)) => {
                graphs.entry(name).or_default().entry(field).or_default().push(nodes);
            }
            None => {
                if let Err(error) = catalog.apply_encoded(chunk) {
                    tracing::error!(
                        "Cannot load a search index definition: {}. Create the index again",
                        error.text()
                    );
                }
            }
        });
    }
    (catalog, graphs)
}

fn graph_chunk(chunk: &[u8]) -> Option<(IndexName, usize, Bytes)> {
    let (value, _) = resp::decode(chunk).ok()??;
    let words = value.as_array()?.iter().map(resp::Value::as_bytes).collect::<Option<Vec<_>>>()?;
    let [GRAPH, db, name, field, nodes] = words[..] else { return None };
    Some(((DbId::client(parse(db)?), name.to_vec()), parse(field)?, nodes.to_vec()))
}

/// Decodes the module fields of one definition.
pub(crate) fn decode_definition(version: u16, fields: &[u8]) -> Option<Arc<Definition>> {
    let version = Some(version).filter(|&version| version <= DEFINITION_TYPE.id.version())?;
    let value = rdb::payload::module_fields(
        fields,
        &DEFINITION_TYPE,
        ModuleTypeId::new("ft_index0", version),
    )?;
    value.get::<SavedIndexes>()?.0.first().cloned()
}
