//! The definition of an index. It is immutable: a change creates a new one, which can only have more fields and
//! synonyms, so the position of a field never changes.

use super::field::{Field, FieldMask, FieldType, option};
use super::locator::{KEY_TYPES, KeyType, Locator};
use super::synonyms::Synonyms;
use crate::arguments::{Arguments, Bytes, name_of, named};
use crate::error::{Code, Error, Result, show};
use crate::expression::{self, Expression};
use crate::text::language::Language;
use crate::text::tokenizer::{StopWords, folded};
use std::collections::{BTreeMap, BTreeSet};

const FIELDS_MAX: usize = 1_024;
/// The number of TEXT fields that FT.ALTER can reach without MAXTEXTFIELDS.
const NARROW_TEXT_FIELDS: u32 = 32;

/// The property that holds the name of a document's key.
pub(crate) const KEY_PROPERTY: &[u8] = b"__key";

/// The options without a value.
pub(crate) mod flag {
    pub(crate) const NO_OFFSETS: u64 = 0x01;
    pub(crate) const NO_FIELDS: u64 = 0x02;
    pub(crate) const NO_FREQUENCIES: u64 = 0x10;
    pub(crate) const NO_HIGHLIGHT: u64 = 0x40;
    pub(crate) const WIDE: u64 = 0x80;
    pub(crate) const SKIP_SCAN: u64 = 0x1000;
}

pub(crate) const FLAGS: &[(&str, u64)] = &[
    ("NOFREQS", flag::NO_FREQUENCIES),
    ("NOFIELDS", flag::NO_FIELDS),
    ("NOOFFSETS", flag::NO_OFFSETS),
    ("NOHL", flag::NO_HIGHLIGHT),
    ("MAXTEXTFIELDS", flag::WIDE),
    ("SKIPINITIALSCAN", flag::SKIP_SCAN),
];

/// The condition that a key must meet to be indexed.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) text: Bytes,
    pub(crate) expression: Expression,
    /// The source of each property, or `None` for the key.
    pub(crate) properties: Vec<Option<Locator>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Definition {
    pub(crate) name: Bytes,
    pub(crate) key_type: KeyType,
    /// At least one prefix, which may be empty.
    pub(crate) prefixes: Vec<Bytes>,
    pub(crate) filter: Option<Filter>,
    pub(crate) language: Language,
    pub(crate) language_field: Option<Locator>,
    pub(crate) score: f64,
    pub(crate) score_field: Option<Locator>,
    pub(crate) payload_field: Option<Locator>,
    pub(crate) flags: u64,
    pub(crate) indexes_all: bool,
    /// The idle time after which the index and its documents are deleted.
    pub(crate) temporary_s: Option<u64>,
    pub(crate) stop_words: StopWords,
    pub(crate) fields: Vec<Field>,
    pub(crate) synonyms: Synonyms,
    pub(crate) aliases: BTreeSet<Bytes>,
}

impl Definition {
    /// Returns whether the record of a hash depends on its field `name`.
    pub(crate) fn reads_field(&self, name: &[u8]) -> bool {
        let options = [&self.language_field, &self.score_field, &self.payload_field];
        let properties = self.filter.iter().flat_map(|filter| &filter.properties);
        let indexed = self.fields.iter().map(|field| &field.locator);
        options.into_iter().chain(properties).flatten().chain(indexed).any(|one| one.text == name)
    }

    /// Parses the arguments of FT.CREATE.
    pub(crate) fn parse(mut arguments: Arguments<'_>) -> Result<Definition> {
        let name = arguments.word("index name")?.to_vec();
        let mut definition = Definition { name, score: 1.0, ..Definition::default() };
        // These are parsed once the key type is known.
        let mut deferred = [
            ("FILTER", None),
            ("LANGUAGE_FIELD", None),
            ("SCORE_FIELD", None),
            ("PAYLOAD_FIELD", None),
        ];
        while !arguments.take("SCHEMA") {
            if let Some((name, value)) = deferred.iter_mut().find(|(name, _)| arguments.take(name))
            {
                *value = Some(arguments.word(name)?);
            } else {
                definition.parse_option(&mut arguments)?;
            }
        }
        let [filter, sources @ ..] = deferred.map(|(_, value)| value);
        [definition.language_field, definition.score_field, definition.payload_field] =
            sources.map(|text| text.map(|text| Locator::lenient(text, definition.key_type)));
        if arguments.is_empty() {
            return Code::Argument.fail("Fields arguments are missing");
        }
        while !arguments.is_empty() {
            definition.add(Field::parse(&mut arguments, definition.key_type)?, true)?;
        }
        definition.complete(filter)?;
        Ok(definition)
    }

    fn parse_option(&mut self, arguments: &mut Arguments<'_>) -> Result<()> {
        let word = arguments.next().ok_or_else(|| Code::Argument.error("No schema found"))?;
        match &word.to_ascii_uppercase()[..] {
            b"ON" => {
                let name = arguments.word("ON")?;
                let invalid =
                    || Code::AddArguments.error(format_args!("Invalid rule type: {}", show(name)));
                self.key_type = named(KEY_TYPES, name).ok_or_else(invalid)?;
            }
            b"PREFIX" => self.prefixes = arguments.counted("PREFIX")?.to_vec(),
            b"LANGUAGE" => {
                let language = Language::parse(arguments.word("LANGUAGE")?);
                self.language =
                    language.ok_or_else(|| Code::AddArguments.error("Invalid language"))?;
            }
            b"SCORE" => {
                self.score = arguments
                    .within("SCORE", 0.0, 1.0)
                    .map_err(|_| Code::AddArguments.error("Invalid score"))?;
            }
            b"TEMPORARY" => {
                self.temporary_s = Some(arguments.within("TEMPORARY", 0, u64::MAX / 4000)?);
            }
            b"STOPWORDS" => {
                let words = arguments.counted("STOPWORDS")?.0.iter();
                self.stop_words = StopWords(Some(words.map(|word| folded(word)).collect()));
            }
            b"INDEXALL" => {
                self.indexes_all =
                    arguments.choice("INDEXALL", &[("ENABLE", true), ("DISABLE", false)])?;
            }
            b"ASYNC" | b"NOSCOREIDX" => {}
            _ => self.flags |= named(FLAGS, word).ok_or_else(|| Error::unknown_argument(word))?,
        }
        Ok(())
    }

    /// Sets the parts that depend on the others.
    pub(crate) fn complete(&mut self, filter: Option<&[u8]>) -> Result<()> {
        if self.prefixes.is_empty() {
            self.prefixes.push(Vec::new());
        }
        if self.has(flag::NO_OFFSETS) {
            self.flags |= flag::NO_HIGHLIGHT;
        }
        let Some(text) = filter else { return Ok(()) };
        let mut properties = Vec::new();
        let mut columns = BTreeMap::new();
        let expression = expression::parse(text, &mut |name| {
            Ok(*columns.entry(name.to_vec()).or_insert_with(|| {
                properties.push((name != KEY_PROPERTY).then(|| self.locator(name)));
                properties.len() - 1
            }))
        });
        let expression = expression.map_err(|_| Code::AddArguments.error("Invalid expression"))?;
        self.filter = Some(Filter { text: text.to_vec(), expression, properties });
        Ok(())
    }

    /// Appends a field. Only a new index becomes wide on demand.
    pub(crate) fn add(&mut self, mut field: Field, is_new: bool) -> Result<()> {
        if self.field(&field.name).is_some() {
            return Code::BadQuery
                .fail(format_args!("Duplicate field in schema - {}", show(&field.name)));
        }
        if self.fields.len() == FIELDS_MAX {
            return Code::Limit.fail(format_args!("Schema is limited to {FIELDS_MAX} fields"));
        }
        if matches!(field.kind, FieldType::Text { .. }) && !field.has(option::NO_INDEX) {
            let number = self.mask_of(|_| true).count_ones();
            if number == FieldMask::BITS {
                return Code::Limit.fail(format_args!("Schema is limited to {number} TEXT fields"));
            }
            if number >= NARROW_TEXT_FIELDS && !self.has(flag::WIDE) {
                if !is_new {
                    return Code::Limit.fail("Cannot add more fields. Declare index with wide fields to allow adding unlimited fields");
                }
                self.flags |= flag::WIDE;
            }
            field.mask = 1 << number;
        }
        self.fields.push(field);
        Ok(())
    }

    pub(crate) fn has(&self, flag: u64) -> bool {
        self.flags & flag != 0
    }

    /// Returns a field and its position.
    pub(crate) fn field(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name == name)
    }

    /// Returns the locator of the field `name`, or else `name` itself.
    pub(crate) fn locator(&self, name: &[u8]) -> Locator {
        match self.field(name) {
            Some((_, field)) => field.locator.clone(),
            // As in Redis, a legacy path is not a property.
            None => Locator::lenient(
                name,
                if name.starts_with(b"$") { self.key_type } else { KeyType::Hash },
            ),
        }
    }

    /// Returns the indexed TEXT fields that meet a condition.
    pub(crate) fn mask_of(&self, is_selected: impl Fn(&Field) -> bool) -> FieldMask {
        self.fields
            .iter()
            .filter(|field| is_selected(field))
            .fold(0, |mask, field| mask | field.mask)
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns the arguments of FT.CREATE before SCHEMA.
    pub(crate) fn head_arguments(&self) -> Vec<Bytes> {
        let mut words = vec![self.name.clone()];
        let mut put = |name: &str, value: Option<Bytes>| {
            words.extend(value.into_iter().flat_map(|value| [name.into(), value]));
        };
        let text = |locator: &Option<Locator>| locator.as_ref().map(|locator| locator.text.clone());
        put("ON", Some(name_of(KEY_TYPES, &self.key_type).into()));
        put("FILTER", self.filter.as_ref().map(|filter| filter.text.clone()));
        put("LANGUAGE", Some(self.language.name().into()));
        put("LANGUAGE_FIELD", text(&self.language_field));
        put("SCORE", Some(self.score.to_string().into()));
        put("SCORE_FIELD", text(&self.score_field));
        put("PAYLOAD_FIELD", text(&self.payload_field));
        put("TEMPORARY", self.temporary_s.map(|seconds| seconds.to_string().into()));
        put("INDEXALL", self.indexes_all.then(|| "ENABLE".into()));
        put("PREFIX", Some(self.prefixes.len().to_string().into()));
        words.extend(self.prefixes.iter().cloned());
        if let Some(list) = &self.stop_words.0 {
            words.extend(["STOPWORDS".into(), list.len().to_string().into()]);
            words.extend(list.iter().cloned());
        }
        words.extend(
            FLAGS.iter().filter(|(_, flag)| self.has(*flag)).map(|(name, _)| Bytes::from(*name)),
        );
        words
    }

    /// Returns whether FT.ALTER and FT.SYNUPDATE can turn `old` into this definition.
    pub(crate) fn extends(&self, old: &Definition) -> bool {
        self.head_arguments() == old.head_arguments()
            && self
                .fields
                .iter()
                .take(old.fields.len())
                .map(Field::arguments)
                .eq(old.fields.iter().map(Field::arguments))
            && self.synonyms.includes(&old.synonyms)
    }
}
