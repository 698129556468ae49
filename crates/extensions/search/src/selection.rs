//! The options that FT.SEARCH, FT.AGGREGATE and FT.HYBRID share, and the parsed query that results from them.

use crate::arguments::{Arguments, Bytes, parse};
use crate::clock::Clock;
use crate::error::{Code, Result, show};
use crate::query::expansion::{Expander, Expansions};
use crate::query::matcher::Options;
use crate::query::parser::{Parameters, Syntax, parse_query};
use crate::query::scorer::Scorer;
use crate::query::{Bound, Circle, Kind, Node, Range};
use crate::schema::definition::{Definition, flag};
use crate::schema::field::{FieldMask, FieldType};
use crate::schema::locator::JsonFormat;
use crate::settings;
use crate::text::language::Language;
use conf::Settings;
use std::sync::Arc;

/// A query, ready to be evaluated.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) definition: Arc<Definition>,
    pub(crate) root: Node,
    pub(crate) options: Options,
    pub(crate) language: Language,
}

#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent options of a request")]
pub(crate) struct Common {
    pub(crate) definition: Arc<Definition>,
    pub(crate) options: Options,
    pub(crate) parameters: Parameters,
    pub(crate) dialect: usize,
    pub(crate) timeout_ms: u64,
    pub(crate) expansions: Expansions,
    /// Whether the reply has the number of all matches. Only WITHOUTCOUNT clears it: clients page by that number, also in
    /// dialect 4.
    pub(crate) counts: bool,
    is_resp3: bool,
    is_expanded: bool,
    keeps_stop_words: bool,
    language: Language,
    mask: FieldMask,
    conditions: Vec<Node>,
}

impl Common {
    pub(crate) fn new(definition: Arc<Definition>, settings: &Settings, is_resp3: bool) -> Common {
        let number = |name| settings::number(settings, name);
        let least_expansions = if is_resp3 { 1 } else { settings::EXPANSIONS_DEFAULT as usize };
        Common {
            options: Options {
                scorer: Scorer::parse(settings::scorer(settings).as_bytes())
                    .unwrap_or(Scorer::Bm25),
                tanh_factor: number(settings::TANH_FACTOR) as f64,
                payload: Vec::new(),
                slop: None,
                in_order: false,
                tag_weight: 1.0,
                prefix_min: number(settings::PREFIX_MIN),
                expansions_max: number(settings::EXPANSIONS).max(least_expansions),
                format: JsonFormat::First,
            },
            parameters: Parameters::new(),
            dialect: number(settings::DIALECT),
            timeout_ms: number(settings::TIMEOUT) as u64,
            expansions: Expansions::All,
            counts: true,
            is_resp3,
            is_expanded: false,
            keeps_stop_words: false,
            language: definition.language,
            mask: !0,
            conditions: Vec::new(),
            definition,
        }
    }

    /// Parses the option `name`, which is in upper case. Returns false if it is not a common one.
    pub(crate) fn parse_option(
        &mut self,
        name: &[u8],
        arguments: &mut Arguments<'_>,
    ) -> Result<bool> {
        match name {
            b"VERBATIM" => self.expansions = Expansions::None,
            b"NOSTOPWORDS" => self.keeps_stop_words = true,
            b"INORDER" => self.options.in_order = true,
            b"SLOP" => self.options.slop = u32::try_from(arguments.number::<i32>("SLOP")?).ok(),
            b"PAYLOAD" => self.options.payload = arguments.word("PAYLOAD")?.to_vec(),
            b"BM25STD_TANH_FACTOR" => {
                self.options.tanh_factor =
                    arguments.within("BM25STD_TANH_FACTOR", 1.0, 10_000.0)?;
            }
            b"EXPANDER" => {
                let named = Expansions::parse(arguments.word("EXPANDER")?);
                // VERBATIM applies in either order.
                if self.expansions != Expansions::None {
                    self.expansions = named;
                }
            }
            b"WITHCOUNT" | b"WITHOUTCOUNT" => self.counts = name == b"WITHCOUNT",
            b"SCORER" => {
                let name = arguments.word("SCORER")?;
                self.options.scorer = Scorer::parse(name).ok_or_else(|| {
                    Code::Argument.error(format_args!("No such scorer {}", show(name)))
                })?;
            }
            b"LANGUAGE" => {
                let name = arguments.word("LANGUAGE")?;
                self.language = Language::parse(name).ok_or_else(|| {
                    Code::BadQuery.error(format_args!("No such language {}", show(name)))
                })?;
            }
            b"TIMEOUT" => {
                let invalid = |_| Code::Argument.error("TIMEOUT requires a non negative integer.");
                self.timeout_ms = arguments.number("TIMEOUT").map_err(invalid)?;
            }
            b"DIALECT" => {
                let invalid = |_| {
                    Code::Argument.error("DIALECT requires a non negative integer >=1 and <= 4")
                };
                self.dialect = arguments.within("DIALECT", 1, 4).map_err(invalid)?;
            }
            b"FORMAT" => {
                self.is_expanded =
                    arguments.choice("FORMAT", &[("STRING", false), ("EXPAND", true)])?;
                if self.is_expanded && !self.is_resp3 {
                    return Code::BadValue.fail("EXPAND format is only supported with RESP3");
                }
            }
            b"PARAMS" => self.parse_parameters(arguments.counted("PARAMS")?)?,
            b"INKEYS" => {
                self.conditions.push(Kind::Keys(arguments.counted("INKEYS")?.to_vec()).into());
            }
            b"INFIELDS" => {
                let names = arguments.counted("INFIELDS")?.0;
                self.mask = if names.is_empty() {
                    !0
                } else {
                    self.definition.mask_of(|field| names.contains(&&field.name[..]))
                };
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn parse_parameters(&mut self, list: Arguments<'_>) -> Result<()> {
        if !self.parameters.is_empty() {
            return Code::AddArguments
                .fail("Multiple PARAMS are not allowed. Parameters can be defined only once");
        }
        let (pairs @ [_, ..], []) = list.0.as_chunks::<2>() else {
            return Code::AddArguments.fail("Parameters must be specified in PARAM VALUE pairs");
        };
        for [name, value] in pairs {
            if self.parameters.insert(name.to_vec(), value.to_vec()).is_some() {
                return Code::AddArguments
                    .fail(format_args!("Duplicate parameter `{}`", show(name)));
            }
        }
        Ok(())
    }

    /// Parses the FILTER or GEOFILTER option of FT.SEARCH.
    pub(crate) fn parse_filter(
        &mut self,
        arguments: &mut Arguments<'_>,
        is_geo: bool,
    ) -> Result<()> {
        let name = arguments.word("FILTER")?;
        let field = self.definition.field(name).filter(|(_, field)| {
            field.kind == if is_geo { FieldType::Geo } else { FieldType::Numeric }
        });
        let field = field.map(|(number, _)| number);
        let kind = if is_geo {
            let mut number = || arguments.number("GEOFILTER");
            let circle =
                Circle::new(number()?, number()?, number()?, arguments.word("GEOFILTER")?)?;
            field.map(|field| Kind::Circle(field, circle))
        } else {
            let mut bound = |which: &str| {
                let text = arguments.word("FILTER")?;
                Bound::parse(text).ok_or_else(|| {
                    Code::Argument.error(format_args!("Bad {which} range: {}", show(text)))
                })
            };
            let range = Range { min: bound("lower")?, max: bound("upper")? };
            field.map(|field| Kind::Range(field, range))
        };
        self.conditions.push(kind.unwrap_or(Kind::Nothing).into());
        Ok(())
    }

    fn json_format(&self) -> JsonFormat {
        match self.dialect {
            _ if self.is_expanded => JsonFormat::Expanded,
            ..3 => JsonFormat::First,
            _ => JsonFormat::Array,
        }
    }

    /// Parses and expands a query.
    pub(crate) fn select(&self, text: &[u8], clock: &Clock<'_>) -> Result<Selection> {
        let definition = &*self.definition;
        let keeps_stop_words = self.keeps_stop_words;
        let mut root = parse_query(
            text,
            Syntax {
                definition,
                parameters: &self.parameters,
                dialect: self.dialect,
                keeps_stop_words,
                clock,
            },
        )?;
        if (self.options.slop.is_some() || self.options.in_order)
            && definition.has(flag::NO_OFFSETS)
        {
            return Code::BadQuery
                .fail("SLOP and INORDER are not supported by an index with NOOFFSETS");
        }
        root.restrict(self.mask);
        Expander {
            definition,
            language: self.language,
            expansions: self.expansions,
            phonetic: None,
            clock,
        }
        .expand(&mut root)?;
        root.require(&self.conditions);
        Ok(self.selection(root))
    }

    pub(crate) fn selection(&self, root: Node) -> Selection {
        Selection {
            definition: Arc::clone(&self.definition),
            root,
            options: Options { format: self.json_format(), ..self.options.clone() },
            language: self.language,
        }
    }
}

impl Selection {
    /// Returns the names of the properties that receive vector distances.
    pub(crate) fn distance_names(&self) -> Result<Vec<Bytes>> {
        let mut names = Vec::new();
        let mut seen = ahash::AHashSet::new();
        for name in self.root.vector_queries().into_iter().filter_map(|query| query.yields.as_ref())
        {
            if self.definition.field(name).is_some() {
                return Code::IndexExists
                    .fail(format_args!("Property `{}` already exists in schema", show(name)));
            }
            if !seen.insert(name) {
                return Code::DuplicateField
                    .fail(format_args!("Property `{}` specified more than once", show(name)));
            }
            names.push(name.clone());
        }
        Ok(names)
    }
}

/// The rows of a LIMIT option.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) offset: usize,
    pub(crate) count: usize,
}

impl Window {
    pub(crate) const DEFAULT: Window = Window { offset: 0, count: 10 };
    pub(crate) const ALL: Window = Window { offset: 0, count: usize::MAX };

    pub(crate) fn parse(arguments: &mut Arguments<'_>, max: usize) -> Result<Window> {
        let mut number = || {
            arguments
                .next()
                .and_then(parse)
                .ok_or_else(|| Code::Argument.error("LIMIT needs two numeric arguments"))
        };
        let offset = number()?;
        let count = number()?;
        match (offset, count) {
            (1.., 0) => Code::Limit.fail("The `offset` of the LIMIT must be 0 when `num` is 0"),
            _ if count > max => Code::Limit.fail(format_args!("LIMIT exceeds maximum of {max}")),
            _ if offset > max => Code::Limit.fail(format_args!("OFFSET exceeds maximum of {max}")),
            _ => Ok(Window { offset, count }),
        }
    }

    pub(crate) fn end(self) -> usize {
        self.offset.saturating_add(self.count)
    }

    pub(crate) fn apply<T>(self, rows: &mut Vec<T>) {
        rows.truncate(self.end());
        rows.drain(..self.offset.min(rows.len()));
    }
}

/// Retains the first `count` items in `order`, sorted.
pub(crate) fn keep_first<T>(
    items: &mut Vec<T>,
    count: usize,
    order: impl Fn(&T, &T) -> std::cmp::Ordering,
) {
    if count < items.len() {
        items.select_nth_unstable_by(count, &order);
        items.truncate(count);
    }
    items.sort_unstable_by(order);
}
