//! Index definitions in the RDB format of Redis's search module (`ft_index0`), versions 17 to 27. Version 26 is written.
//!
//! ```text
//! indexes   count, index*
//! index     name, flags, count, field*, rule, [stop words], [synonyms], idle time in ms, count, alias*
//! field     name, [path], type, options, position among the sortable fields, options of the type
//! rule      key type, count, prefix*, [filter], [language field], [score field], [payload field], score, language,
//!           index all
//! ```
//!
//! Strings end with a zero byte, except for stop words and tag separators. A string in brackets follows a flag.

use super::definition::{Definition, flag};
use super::field::{Field, FieldType, OPTIONS, option};
use super::locator::{KEY_TYPES, KeyType, Locator};
use super::vector::{
    Algorithm, COMPRESSIONS, DIMENSIONS_MAX, EF_MAX, ELEMENTS, M_MAX, METRICS, VectorOptions,
};
use crate::arguments::{Bytes, name_of, named};
use crate::text::language::Language;
use crate::text::tokenizer::StopWords;
use hnsw::ExactSpace;
use rdb::{DecodeError, FieldReader};
use values::Field as Out;

type Result<T> = std::result::Result<T, DecodeError>;

const INVALID: DecodeError = DecodeError("an invalid search index definition");

/// The flags that a file sets for the opposite of an option, and those that it sets for the option.
const INVERTED: u64 =
    flag::NO_OFFSETS | flag::NO_FIELDS | flag::NO_FREQUENCIES | flag::NO_HIGHLIGHT;
const PLAIN: u64 = flag::WIDE | flag::SKIP_SCAN;
const HAS_STOP_WORDS: u64 = 0x08;
const HAS_SYNONYMS: u64 = 0x100;
const TEMPORARY: u64 = 0x200;
const HAS_PHONETIC: u64 = 0x400;
const HAS_FIELD_ALIAS: u64 = 0x4000;
const HAS_VECTOR: u64 = 0x8000;
const HAS_SUFFIX_TRIE: u64 = 0x1_0000;
const HAS_SHAPE: u64 = 0x4_0000;
const HAS_NON_EMPTY: u64 = 0x8_0000;

const TEXT: u64 = 0x01;
const NUMERIC: u64 = 0x02;
const GEO: u64 = 0x04;
const TAG: u64 = 0x08;
const VECTOR: u64 = 0x10;
const SHAPE: u64 = 0x20;

/// The tag flags that are always set. The lowest bit is case sensitivity.
const TAG_FLAGS: u64 = 6;
/// The number of a TEXT field that is not indexed.
const NO_TEXT_NUMBER: u64 = 0xffff;
/// The idle time of a permanent index.
const NO_TIMEOUT: i64 = -1000;

const FLAT: u64 = 0;
const HNSW: u64 = 1;
const TIERED: u64 = 2;
const VAMANA: u64 = 3;

/// Writes the fields of a module value.
pub(crate) struct Output<'a>(pub(crate) &'a mut dyn FnMut(Out<'_>));

impl Output<'_> {
    pub(crate) fn number(&mut self, number: u64) {
        self.0(Out::Unsigned(number));
    }

    pub(crate) fn count(&mut self, count: usize) {
        self.number(count as u64);
    }

    pub(crate) fn double(&mut self, number: f64) {
        self.0(Out::Double(number));
    }

    pub(crate) fn string(&mut self, text: &[u8]) {
        self.0(Out::Bytes(&[text, b"\0"].concat()));
    }

    fn optional(&mut self, text: Option<&Bytes>) {
        self.number(text.is_some().into());
        if let Some(text) = text {
            self.string(text);
        }
    }

    fn strings(&mut self, texts: impl ExactSizeIterator<Item = impl AsRef<[u8]>>) {
        self.count(texts.len());
        texts.for_each(|text| self.string(text.as_ref()));
    }
}

pub(crate) fn string(input: &mut FieldReader<'_>) -> Result<Bytes> {
    let mut text = input.bytes()?;
    text.pop_if(|last| *last == 0);
    Ok(text)
}

fn stop_word(input: &mut FieldReader<'_>) -> Result<Bytes> {
    input.bytes()
}

/// Reads a count and that many items.
pub(crate) fn list<T, C: FromIterator<T>>(
    input: &mut FieldReader<'_>,
    mut item: impl FnMut(&mut FieldReader<'_>) -> Result<T>,
) -> Result<C> {
    (0..input.unsigned()?).map(|_| item(input)).collect()
}

fn optional(input: &mut FieldReader<'_>) -> Result<Option<Bytes>> {
    (input.unsigned()? != 0).then(|| string(input)).transpose()
}

fn flags_of(definition: &Definition) -> u64 {
    let when = |holds: bool, flag: u64| if holds { flag } else { 0 };
    let of_field = |field: &Field| {
        let of_type = match field.kind {
            FieldType::Text { .. } => {
                when(field.has(option::SUFFIX_TRIE), HAS_SUFFIX_TRIE)
                    | when(!field.has(option::INDEX_EMPTY), HAS_NON_EMPTY)
            }
            FieldType::Tag { .. } => when(!field.has(option::INDEX_EMPTY), HAS_NON_EMPTY),
            FieldType::Shape { .. } => HAS_SHAPE,
            FieldType::Vector(_) => HAS_VECTOR,
            FieldType::Numeric | FieldType::Geo => 0,
        };
        of_type
            | when(field.has(option::PHONETIC), HAS_PHONETIC)
            | when(field.name != field.locator.text, HAS_FIELD_ALIAS)
    };
    definition
        .fields
        .iter()
        .map(of_field)
        .fold(definition.flags ^ INVERTED, |all, flags| all | flags)
        | when(definition.stop_words.0.is_some(), HAS_STOP_WORDS)
        | when(!definition.synonyms.by_word.is_empty(), HAS_SYNONYMS)
        | when(definition.temporary_s.is_some(), TEMPORARY)
}

pub(crate) fn save(definition: &Definition, out: &mut Output<'_>) {
    out.string(&definition.name);
    out.number(flags_of(definition));
    out.count(definition.fields.len());
    let mut sortable = 0..;
    for field in &definition.fields {
        let position = field.has(option::SORTABLE).then(|| sortable.next()).flatten();
        save_field(field, position.unwrap_or(u64::MAX), out);
    }
    out.string(name_of(KEY_TYPES, &definition.key_type).as_bytes());
    out.strings(definition.prefixes.iter());
    out.optional(definition.filter.as_ref().map(|filter| &filter.text));
    for locator in [&definition.language_field, &definition.score_field, &definition.payload_field]
    {
        out.optional(locator.as_ref().map(|locator| &locator.text));
    }
    out.double(definition.score);
    out.number(definition.language.number());
    out.number(definition.indexes_all.into());
    if let Some(words) = &definition.stop_words.0 {
        out.count(words.len());
        for word in words {
            out.0(Out::Bytes(word));
        }
    }
    if !definition.synonyms.by_word.is_empty() {
        out.count(definition.synonyms.by_word.len());
        for (word, groups) in &definition.synonyms.by_word {
            out.string(word);
            out.strings(groups.iter());
        }
    }
    out.number(definition.temporary_s.map_or(NO_TIMEOUT.cast_unsigned(), |seconds| seconds * 1000));
    out.strings(definition.aliases.iter());
}

fn save_field(field: &Field, sortable_position: u64, out: &mut Output<'_>) {
    out.string(&field.name);
    out.optional(Some(&field.locator.text).filter(|text| **text != field.name));
    out.number(match field.kind {
        FieldType::Text { .. } => TEXT,
        FieldType::Numeric => NUMERIC,
        FieldType::Geo => GEO,
        FieldType::Tag { .. } => TAG,
        FieldType::Vector(_) => VECTOR,
        FieldType::Shape { .. } => SHAPE,
    });
    out.number(field.options);
    out.number(sortable_position);
    match field.kind {
        FieldType::Text { weight } => {
            out.number(field.mask.checked_ilog2().map_or(NO_TEXT_NUMBER, u64::from));
            out.double(weight);
        }
        FieldType::Tag { separator, is_case_sensitive } => {
            out.number(TAG_FLAGS | u64::from(is_case_sensitive));
            out.0(Out::Bytes(&[separator.unwrap_or(0)]));
        }
        FieldType::Vector(options) => save_vector(&options, field.locator.is_multiple(), out),
        FieldType::Shape { is_spherical } => out.number(is_spherical.into()),
        FieldType::Numeric | FieldType::Geo => {}
    }
}

fn save_vector(options: &VectorOptions, is_multiple: bool, out: &mut Output<'_>) {
    let VectorOptions { algorithm, space, m, ef_construction, ef_runtime, epsilon, compression } =
        *options;
    let (head, tuning): (&[u64], &[usize]) = match algorithm {
        Algorithm::Flat => (&[FLAT], &[]),
        Algorithm::Hnsw => (&[TIERED, HNSW, 0], &[m, ef_construction, ef_runtime]),
        Algorithm::Vamana => (
            &[TIERED, VAMANA, options.training_threshold()],
            &[compression, 2 * m, ef_construction, options.reduced_dimensions(), ef_runtime],
        ),
    };
    out.count(space.blob_bytes());
    for &number in head {
        out.number(number);
    }
    out.count(ELEMENTS.iter().position(|(_, one)| *one == space.element).unwrap_or(0));
    out.count(space.dimensions);
    out.count(METRICS.iter().position(|(_, one)| *one == space.metric).unwrap_or(0));
    out.number(is_multiple.into());
    for &number in tuning {
        out.count(number);
    }
    if algorithm != Algorithm::Flat {
        out.double(epsilon);
    }
}

pub(crate) fn load(input: &mut FieldReader<'_>, version: u16) -> Result<Definition> {
    let name = string(input)?;
    let flags = input.unsigned()?;
    let fields: Vec<Field> = list(input, |input| load_field(input, version))?;
    let key_type = named(KEY_TYPES, &string(input)?).ok_or(INVALID)?;
    let prefixes = list(input, string)?;
    let filter = optional(input)?;
    let mut locator = || Ok(optional(input)?.map(|text| Locator::lenient(&text, key_type)));
    let mut definition = Definition {
        name,
        key_type,
        prefixes,
        flags: (flags ^ INVERTED) & (INVERTED | PLAIN),
        language_field: locator()?,
        score_field: locator()?,
        payload_field: locator()?,
        score: Some(input.double()?).filter(|score| (0.0..=1.0).contains(score)).ok_or(INVALID)?,
        language: Language::of_number(input.unsigned()?).ok_or(INVALID)?,
        indexes_all: version >= 24 && input.unsigned()? != 0,
        ..Definition::default()
    };
    if flags & HAS_STOP_WORDS != 0 {
        definition.stop_words = StopWords(Some(list(input, stop_word)?));
    }
    if flags & HAS_SYNONYMS != 0 {
        let words: Vec<(_, Vec<_>)> =
            list(input, |input| Ok((string(input)?, list(input, string)?)))?;
        for (word, groups) in &words {
            for group in groups {
                definition.synonyms.add(word, group);
            }
        }
    }
    definition.temporary_s =
        Some(input.signed()?.max(0).cast_unsigned() / 1000).filter(|_| flags & TEMPORARY != 0);
    definition.aliases = list(input, string)?;
    for field in fields {
        let locator = Locator::lenient(&field.locator.text, key_type);
        definition.add(Field { locator, ..field }, true).map_err(|_| INVALID)?;
    }
    definition
        .complete(filter.as_deref())
        .map_err(|_| DecodeError("a search index with an unsupported FILTER"))?;
    Ok(definition)
}

/// Reads a field. Its locator is parsed later, because the key type follows the fields.
fn load_field(input: &mut FieldReader<'_>, version: u16) -> Result<Field> {
    let name = string(input)?;
    let path = if version >= 18 { optional(input)? } else { None };
    let kind = input.unsigned()?;
    let options = input.unsigned()?;
    let _sortable_position = input.signed()?;
    let kind = match kind {
        TEXT => FieldType::Text { weight: input.unsigned().and_then(|_number| input.double())? },
        TAG => FieldType::Tag {
            is_case_sensitive: input.unsigned()? & 1 != 0,
            separator: input.bytes()?.first().copied().filter(|&byte| byte != 0),
        },
        NUMERIC => FieldType::Numeric,
        GEO => FieldType::Geo,
        SHAPE => FieldType::Shape { is_spherical: version >= 23 && input.unsigned()? != 0 },
        VECTOR => FieldType::Vector(load_vector(input, version)?),
        _ => return Err(INVALID),
    };
    let known = OPTIONS.iter().fold(option::PHONETIC, |all, (_, option)| all | option);
    let locator = Locator::lenient(path.as_ref().unwrap_or(&name), KeyType::Hash);
    Ok(Field { name, locator, kind, options: options & known, mask: 0 })
}

fn load_vector(input: &mut FieldReader<'_>, version: u16) -> Result<VectorOptions> {
    let skip = |input: &mut FieldReader<'_>, is_present: bool| {
        if is_present { input.unsigned().map(drop) } else { Ok(()) }
    };
    let size = |input: &mut FieldReader<'_>| {
        input.unsigned().map(|number| usize::try_from(number).unwrap_or(usize::MAX))
    };
    // The size of a vector.
    skip(input, version >= 20)?;
    let mut number = input.unsigned()?;
    let is_tiered = number == TIERED;
    if is_tiered {
        number = input.unsigned()?;
        // A threshold of the background jobs.
        skip(input, true)?;
    }
    let space = ExactSpace {
        element: ELEMENTS.get(size(input)?).ok_or(INVALID)?.1,
        dimensions: Some(size(input)?)
            .filter(|count| (1..=DIMENSIONS_MAX).contains(count))
            .ok_or(INVALID)?,
        metric: METRICS.get(size(input)?).ok_or(INVALID)?.1,
    };
    // Whether a document can have several vectors, and the initial capacity.
    skip(input, version >= 21)?;
    skip(input, version < 25)?;
    let mut compression = 0;
    let (algorithm, m, ef_construction, ef_runtime) = match number {
        // The block size.
        FLAT => {
            return skip(input, version < 25).map(|()| VectorOptions::new(Algorithm::Flat, space));
        }
        HNSW => (Algorithm::Hnsw, size(input)?, size(input)?, size(input)?),
        VAMANA => {
            let [saved, degree, construction, _reduced, search] = [(); 5].map(|()| size(input));
            // Vectors with an unknown compression are stored exactly.
            let saved = saved?;
            compression = COMPRESSIONS.iter().find(|one| one.1 == saved).map_or(0, |one| one.1);
            (Algorithm::Vamana, degree?.div_ceil(2), construction?, search?)
        }
        _ => return Err(INVALID),
    };
    let epsilon = if version >= 25 { input.double()?.max(0.0) } else { 0.0 };
    // RERANK, which applies only to indexes on disk.
    skip(input, version >= 27 && is_tiered && number == HNSW)?;
    let default = VectorOptions::new(algorithm, space);
    let or = |number: usize, default: usize, max: usize| {
        if number == 0 { default } else { number.min(max) }
    };
    Ok(VectorOptions {
        m: or(m, default.m, M_MAX),
        ef_construction: or(ef_construction, default.ef_construction, EF_MAX),
        ef_runtime: or(ef_runtime, default.ef_runtime, EF_MAX),
        epsilon,
        compression,
        ..default
    })
}
