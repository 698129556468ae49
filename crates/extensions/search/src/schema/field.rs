//! One field of a schema.

use super::locator::{KeyType, Locator};
use super::vector::VectorOptions;
use crate::arguments::{Arguments, Bytes, is, named};
use crate::error::{Code, Result, show};

/// A set of TEXT fields, with one bit for each.
pub(crate) type FieldMask = u128;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FieldType {
    Text { weight: f64 },
    Tag { separator: Option<u8>, is_case_sensitive: bool },
    Numeric,
    Geo,
    Shape { is_spherical: bool },
    Vector(VectorOptions),
}

/// The options without a value. The numbers are those of RDB files.
pub(crate) mod option {
    pub(crate) const SORTABLE: u64 = 0x01;
    pub(crate) const NO_STEM: u64 = 0x02;
    pub(crate) const NO_INDEX: u64 = 0x04;
    pub(crate) const PHONETIC: u64 = 0x08;
    /// The sortable value is not converted to lower case.
    pub(crate) const UNNORMALIZED: u64 = 0x20;
    pub(crate) const SUFFIX_TRIE: u64 = 0x40;
    pub(crate) const INDEX_EMPTY: u64 = 0x100;
    pub(crate) const INDEX_MISSING: u64 = 0x200;
}

/// The keywords of the options, in an order that Redis accepts.
pub(crate) const OPTIONS: &[(&str, u64)] = &[
    ("NOSTEM", option::NO_STEM),
    ("WITHSUFFIXTRIE", option::SUFFIX_TRIE),
    ("INDEXEMPTY", option::INDEX_EMPTY),
    ("INDEXMISSING", option::INDEX_MISSING),
    ("SORTABLE", option::SORTABLE),
    ("UNF", option::UNNORMALIZED),
    ("NOINDEX", option::NO_INDEX),
];

#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub(crate) name: Bytes,
    pub(crate) locator: Locator,
    pub(crate) kind: FieldType,
    pub(crate) options: u64,
    /// The bit of an indexed TEXT field, and otherwise 0.
    pub(crate) mask: FieldMask,
}

impl FieldType {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            FieldType::Text { .. } => "TEXT",
            FieldType::Tag { .. } => "TAG",
            FieldType::Numeric => "NUMERIC",
            FieldType::Geo => "GEO",
            FieldType::Shape { .. } => "GEOSHAPE",
            FieldType::Vector(_) => "VECTOR",
        }
    }
}

impl Field {
    pub(crate) fn has(&self, option: u64) -> bool {
        self.options & option != 0
    }

    /// Parses one field of FT.CREATE or FT.ALTER.
    pub(crate) fn parse(arguments: &mut Arguments<'_>, key_type: KeyType) -> Result<Field> {
        let locator = Locator::parse(arguments.word("SCHEMA")?, key_type)?;
        let name = arguments.alias()?.unwrap_or(&locator.text).to_vec();
        let Some(kind) = arguments.next() else {
            return Code::Argument
                .fail(format_args!("Field `{}` does not have a type", show(&name)));
        };
        let kind = match &kind.to_ascii_uppercase()[..] {
            b"TEXT" => FieldType::Text { weight: 1.0 },
            b"TAG" => FieldType::Tag {
                separator: (key_type == KeyType::Hash).then_some(b','),
                is_case_sensitive: false,
            },
            b"NUMERIC" => FieldType::Numeric,
            b"GEO" => FieldType::Geo,
            b"GEOSHAPE" => FieldType::Shape {
                is_spherical: arguments.take("SPHERICAL") || !arguments.take("FLAT"),
            },
            b"VECTOR" => FieldType::Vector(VectorOptions::parse(arguments)?),
            _ => {
                return Code::Argument
                    .fail(format_args!("Invalid field type for field `{}`", show(&name)));
            }
        };
        let mut field = Field { name, locator, kind, options: 0, mask: 0 };
        while field.parse_option(arguments)? {}
        let is_exact = matches!(
            field.kind,
            FieldType::Numeric | FieldType::Tag { is_case_sensitive: true, .. }
        );
        if field.has(option::SORTABLE) && (is_exact || key_type == KeyType::Json) {
            field.options |= option::UNNORMALIZED;
        }
        if field.has(option::NO_INDEX) && field.has(option::INDEX_MISSING) {
            let name = show(&field.name);
            return Code::Argument.fail(format_args!(
                "'Field cannot be defined with both `NOINDEX` and `INDEXMISSING` `{name}` '"
            ));
        }
        Ok(field)
    }

    /// Parses one option. Returns false if the next argument is not an option of this field.
    fn parse_option(&mut self, arguments: &mut Arguments<'_>) -> Result<bool> {
        let Some(word) = arguments.peek() else { return Ok(false) };
        let applies = |option: &u64| match (*option, &self.kind) {
            (option::INDEX_MISSING, _) => true,
            (_, FieldType::Vector(_)) => false,
            (option::UNNORMALIZED, _) => self.has(option::SORTABLE),
            (option::NO_STEM, kind) => matches!(kind, FieldType::Text { .. }),
            (option::SUFFIX_TRIE | option::INDEX_EMPTY, kind) => {
                matches!(kind, FieldType::Text { .. } | FieldType::Tag { .. })
            }
            _ => true,
        };
        if let Some(option) = named(OPTIONS, word).filter(applies) {
            self.options |= option;
            return Ok(arguments.next().is_some());
        }
        match &mut self.kind {
            FieldType::Text { weight } if arguments.take("WEIGHT") => {
                *weight = arguments.number("weight")?;
            }
            FieldType::Text { .. } if arguments.take("PHONETIC") => {
                let matcher = arguments.word("PHONETIC")?;
                if !["dm:en", "dm:fr", "dm:pt", "dm:es"].iter().any(|known| is(matcher, known)) {
                    return Code::BadQuery.fail(
                        "Matcher Format: <2 chars algorithm>:<2 chars language>. Support algorithms: double metaphone \
                         (dm). Supported languages: English (en), French (fr), Portuguese (pt) and Spanish (es)",
                    );
                }
                self.options |= option::PHONETIC;
            }
            FieldType::Tag { separator, .. } if arguments.take("SEPARATOR") => {
                match arguments.word("SEPARATOR")? {
                    [byte] => *separator = Some(*byte).filter(|&byte| byte != 0),
                    other => {
                        return Code::Argument.fail(format_args!(
                            "Tag separator must be a single character. Got `{}`",
                            show(other)
                        ));
                    }
                }
            }
            FieldType::Tag { is_case_sensitive, .. } if arguments.take("CASESENSITIVE") => {
                *is_case_sensitive = true;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the arguments from which [`Field::parse`] builds the field.
    pub(crate) fn arguments(&self) -> Vec<Bytes> {
        let mut words = vec![self.locator.text.clone()];
        if self.name != self.locator.text {
            words.extend(["AS".into(), self.name.clone()]);
        }
        words.push(self.kind.name().into());
        match self.kind {
            FieldType::Text { weight } => {
                words.extend(["WEIGHT".into(), weight.to_string().into()]);
            }
            FieldType::Tag { separator, is_case_sensitive } => {
                words.extend(
                    separator.into_iter().flat_map(|byte| ["SEPARATOR".into(), vec![byte]]),
                );
                words.extend(is_case_sensitive.then(|| "CASESENSITIVE".into()));
            }
            FieldType::Shape { is_spherical } => {
                words.push(if is_spherical { "SPHERICAL" } else { "FLAT" }.into());
            }
            FieldType::Vector(options) => words.extend(options.arguments()),
            FieldType::Numeric | FieldType::Geo => {}
        }
        if self.has(option::PHONETIC) {
            words.extend(["PHONETIC".into(), "dm:en".into()]);
        }
        words.extend(
            OPTIONS
                .iter()
                .filter(|(_, option)| self.has(*option))
                .map(|(name, _)| Bytes::from(*name)),
        );
        words
    }
}
