//! Builds the rows of a result. A value comes from a column of the index if that has it, and otherwise from the document.

use crate::arguments::{Bytes, parse_float};
use crate::clock::Clock;
use crate::error::Result;
use crate::index::contents::Position;
use crate::index::integers::Integers;
use crate::index::numbers::Numbers;
use crate::index::segment::Column;
use crate::index::texts::{Text, Texts};
use crate::index::view::{Loader, View};
use crate::query::matcher::{Hit, Matcher};
use crate::query::plan::Plan;
use crate::run::Run;
use crate::schema::definition::Definition;
use crate::schema::field::{Field, FieldType, option};
use crate::schema::locator::{Document, KeyType, Locator};
use crate::selection::Selection;
use crate::text::language::display;
use crate::value::{Value, format_number};
use smallvec::SmallVec;
use std::cell::RefCell;

/// The work of loading a document, for a clock.
const LOAD_WORK: usize = 60;
/// The number of entries in the cache of a [`Reader`], and the size of its longest text.
const CACHE_ENTRIES: usize = 1_024;
const CACHED_BYTES_MAX: usize = 128;
/// A float represents all integers below this.
const EXACT_INTEGERS: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// The first value of a row is the name of its key.
pub(crate) type Row = Vec<Value>;

/// Where the values of a column come from.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Key,
    /// A number that identifies the document on its node.
    Id,
    Score,
    Payload,
    Distance(Bytes),
    /// The value of a sortable NUMERIC field.
    Number(usize),
    /// The text of another sortable field.
    Stored(usize),
    /// The words of the query that the document contains.
    MatchedTerms,
    /// The score of each of those words.
    Explanation,
    Field(FieldSource),
    /// The names and values of all fields.
    Document,
    /// A later step computes the value.
    Computed,
}

/// A hash field or a JSON path. Its value is read from the document, unless the index has a copy.
#[derive(Clone, Debug)]
pub(crate) struct FieldSource {
    locator: Locator,
    /// Its position in the schema.
    position: Option<usize>,
    /// A text is converted to a number if it is one.
    is_number: bool,
    /// A number is shown in its normal form, if that loses no digit.
    is_normalized: bool,
}

impl Source {
    /// Returns the source of the field or path `name`. With `parses_numbers`, a NUMERIC field yields numbers.
    pub(crate) fn field(definition: &Definition, name: &[u8], parses_numbers: bool) -> Source {
        let field = definition.field(name);
        Source::Field(FieldSource {
            locator: definition.locator(name),
            position: field.map(|(position, _)| position),
            is_normalized: false,
            is_number: parses_numbers && field.is_some_and(|one| one.1.kind == FieldType::Numeric),
        })
    }

    /// Returns the source of the value by which a sortable field is sorted.
    pub(crate) fn sortable(position: usize, field: &Field) -> Source {
        if field.kind == FieldType::Numeric {
            Source::Number(position)
        } else {
            Source::Stored(position)
        }
    }

    /// Returns the source for RETURN, which as in Redis normalizes a sortable number.
    pub(crate) fn normalized(mut self, definition: &Definition) -> Source {
        if let Source::Field(source) = &mut self {
            let field = source.position.map(|position| &definition.fields[position]);
            source.is_normalized = field
                .is_some_and(|one| one.kind == FieldType::Numeric && one.has(option::SORTABLE));
        }
        self
    }

    pub(crate) fn may_need_document(&self) -> bool {
        matches!(self, Source::Field(_) | Source::Document)
    }

    /// Returns the number of leading fields whose columns `sources` depend on.
    pub(crate) fn fields(sources: &[Source]) -> usize {
        let end = |source: &Source| {
            if let Source::Number(field) | Source::Stored(field) = source { field + 1 } else { 0 }
        };
        sources.iter().map(end).max().unwrap_or(0)
    }
}

/// Reads the values of the matches of one plan.
pub(crate) struct Reader<'a> {
    pub(crate) run: &'a Run<'a>,
    pub(crate) matcher: Matcher<'a>,
    pub(crate) plan: &'a Plan,
    loader: &'a Loader,
    /// The values of recent codes of columns, if many rows are read.
    cache: RefCell<Vec<(u64, Value)>>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(
        run: &'a Run<'a>,
        view: &'a View,
        loader: &'a Loader,
        selection: &'a Selection,
        plan: &'a Plan,
    ) -> Reader<'a> {
        Reader {
            run,
            matcher: run.matcher(view, selection),
            plan,
            loader,
            cache: RefCell::default(),
        }
    }

    /// Prepares for reading about `rows` rows.
    pub(crate) fn expect(&self, rows: usize) {
        if rows > CACHE_ENTRIES / 4 {
            self.cache.borrow_mut().resize(CACHE_ENTRIES, (0, Value::Missing));
        }
    }

    pub(crate) fn key(&self, hit: Hit) -> &'a [u8] {
        self.matcher.view.key_at(hit.position)
    }

    /// Returns a row with all columns.
    pub(crate) fn row(&self, hit: Hit, sources: &[Source]) -> Result<Row> {
        let mut row = vec![Value::Missing; sources.len()];
        self.fill(hit, sources.iter().zip(0..), &mut row).map(|()| row)
    }

    /// Sets the given columns of `row`. Reads the document at most once.
    #[inline]
    pub(crate) fn fill<'s>(
        &self,
        hit: Hit,
        columns: impl Iterator<Item = (&'s Source, usize)>,
        row: &mut [Value],
    ) -> Result<()> {
        let clock = self.matcher.clock;
        let mut unread = SmallVec::<[_; 4]>::new();
        for (source, column) in columns {
            clock.spend(2)?;
            match self.indexed(source, hit)? {
                Some(value) => row[column] = value,
                None => unread.push((source, column)),
            }
        }
        if unread.is_empty() {
            return Ok(());
        }
        let keyspace = self.run.node.data().keyspace();
        self.loader.with(self.run.index, keyspace, self.key(hit), clock, |document| {
            for (source, column) in unread {
                row[column] = self.value(document, source)?;
                clock.spend(4)?;
                row[column].measure(clock)?;
            }
            Ok(())
        })?;
        clock.spend(LOAD_WORK)
    }

    #[inline]
    fn column(&self, part: u16, field: usize) -> Option<&'a Column> {
        self.matcher.part(part).segment.columns.get(field)
    }

    /// Returns the column whose first numbers are the values of `source` in `part`, if there is one.
    pub(crate) fn numbers(&self, source: &Source, part: u16) -> Option<&'a Numbers> {
        let column = match source {
            _ if self.matcher.has_expired_fields(part) => return None,
            Source::Number(field) => self.column(part, *field)?,
            Source::Field(field) if field.is_number => {
                self.column(part, field.position?).filter(|column| !column.is_irregular)?
            }
            _ => return None,
        };
        Some(&column.numbers)
    }

    /// Returns the column whose texts are the values of `source` in `part`, if there is one.
    pub(crate) fn texts(&self, source: &Source, part: u16) -> Option<&'a Texts> {
        match source {
            _ if self.matcher.has_expired_fields(part) => None,
            Source::Stored(field) => Some(&self.column(part, *field)?.stored),
            Source::Field(field)
                if !field.is_number && self.matcher.definition.key_type == KeyType::Hash =>
            {
                self.copies(field, part)
            }
            _ => None,
        }
    }

    /// Returns the copies of a field other than a number, if `part` has one for every document.
    fn copies(&self, field: &FieldSource, part: u16) -> Option<&'a Texts> {
        let column =
            self.column(part, field.position?).filter(|column| column.numbers.len() == 0)?;
        Some(&column.copies).filter(|copies| copies.known == self.matcher.part(part).len())
    }

    /// Returns codes for the documents of `part` such that equal codes have equal values of `source`, if there are any.
    pub(crate) fn codes(&self, source: &Source, part: u16) -> Option<&'a Integers> {
        let texts = || match source {
            Source::Field(field) if !self.matcher.has_expired_fields(part) => {
                self.copies(field, part)
            }
            _ => self.texts(source, part),
        };
        self.numbers(source, part).map(|numbers| &numbers.codes).or_else(|| Some(&texts()?.codes))
    }

    /// Returns the value of `source`, or `None` if only the document has it.
    #[inline]
    fn indexed(&self, source: &Source, hit: Hit) -> Result<Option<Value>> {
        let Position { part, document } = hit.position;
        let matcher = &self.matcher;
        let live = |field: usize| {
            self.column(part, field).filter(|_| !matcher.has_expired(hit.position, Some(field)))
        };
        let value = match source {
            Source::Key => Some(self.key(hit).into()),
            Source::Id => {
                Some(Value::Integer(i64::from(matcher.part(part).segment.slot(document)) + 1))
            }
            Source::Score => Some(Value::Number(hit.score)),
            Source::Payload => matcher.part(part).segment.payloads.bytes(document).map(Value::from),
            Source::Distance(name) => self
                .plan
                .distances
                .get(name)
                .and_then(|all| all.get(&hit.position))
                .copied()
                .map(Value::Number),
            Source::Number(field) => {
                live(*field).and_then(|column| column.numbers.first(document)).map(Value::Number)
            }
            Source::Stored(field) => live(*field).and_then(|column| {
                let text = column.stored.bytes(document)?;
                self.cached(2 * field, &column.stored, hit.position, text.len(), || {
                    Some(text.into())
                })
            }),
            Source::MatchedTerms | Source::Explanation => Some(self.terms(source, hit)?),
            Source::Field(field) => return Ok(self.copy(field, hit.position)),
            Source::Document => return Ok(None),
            Source::Computed => None,
        };
        Ok(Some(value.unwrap_or_default()))
    }

    /// Returns the value of a field from its copy, or `None` if there is none.
    fn copy(&self, source: &FieldSource, position: Position) -> Option<Value> {
        let field = source.position?;
        let matcher = &self.matcher;
        let column = self.column(position.part, field)?;
        let format = matcher.options.format;
        let number = column.numbers.first(position.document);
        match (column.copies.get(position.document), number) {
            _ if matcher.has_expired(position, Some(field)) => Some(Value::Missing),
            (Text::Absent, _) => Some(Value::Missing),
            (_, Some(number))
                if source.is_number && matcher.definition.key_type == KeyType::Hash =>
            {
                Some(Value::Number(number))
            }
            (Text::Number, Some(number)) => {
                source.locator.load_number(number, format, matcher.clock)
            }
            (Text::Bytes(text), _) => {
                let load = || source.locator.load_copy(text, format, matcher.clock);
                self.cached(2 * field + 1, &column.copies, position, text.len(), load)
                    .map(|value| source.convert(value))
            }
            _ => None,
        }
    }

    /// Returns the value that `load` builds from the `bytes` of a document in the column with this ID.
    #[inline]
    fn cached(
        &self,
        id: usize,
        texts: &Texts,
        position: Position,
        bytes: usize,
        load: impl FnOnce() -> Option<Value>,
    ) -> Option<Value> {
        let code = texts.codes.get(position.document.into());
        let tag = (id as u64) << 48 | u64::from(position.part) << 32 | code;
        let mut cache = self.cache.borrow_mut();
        let Some(entry) = cache
            .get_mut((code as usize + 331 * id) % CACHE_ENTRIES)
            .filter(|_| bytes <= CACHED_BYTES_MAX)
        else {
            return load();
        };
        if entry.0 != tag {
            *entry = (tag, load()?);
        }
        Some(entry.1.clone())
    }

    fn terms(&self, source: &Source, hit: Hit) -> Result<Value> {
        let terms = self.matcher.term_scores(self.plan, hit)?.into_iter();
        self.matcher.clock.spend(16 * (1 + terms.len()))?;
        if let Source::MatchedTerms = source {
            return Ok(terms.map(|(term, _)| display(term).as_str().into()).collect());
        }
        let total = format!("Final {} : {:.2}", self.matcher.options.scorer.name(), hit.score);
        let parts =
            terms.map(|(term, score)| format!("{}: {score:.2}", display(term)).as_str().into());
        Ok([total.as_str().into(), parts.collect()].into_iter().collect())
    }

    fn value(&self, document: Document<'_>, source: &Source) -> Result<Value> {
        let Run { now, clock, .. } = self.run;
        let format = self.matcher.options.format;
        if let Source::Field(field) = source {
            return Ok(field.convert(field.locator.load(document, *now, format, clock)?));
        }
        let Definition { language_field, score_field, payload_field, .. } = self.matcher.definition;
        let hidden = [language_field, score_field, payload_field];
        let is_shown = |[name, _]: &&[Value; 2]| {
            hidden.iter().copied().flatten().all(|one| name.as_text() != Some(&one.text))
        };
        let all = document.all(*now, format, clock)?;
        if hidden.iter().all(|locator| locator.is_none()) {
            return Ok(Value::Map(all.into()));
        }
        Ok(Value::Map(all.as_chunks().0.iter().filter(is_shown).flatten().cloned().collect()))
    }
}

impl FieldSource {
    fn convert(&self, value: Value) -> Value {
        match value {
            Value::Text(_) if self.is_number => value.to_number().map_or(value, Value::Number),
            Value::Text(_) if self.is_normalized => {
                let is_exact = |number: &f64| {
                    number.abs() < EXACT_INTEGERS
                        && parse_float(&format_number(*number)) == Some(*number)
                };
                value.to_number().filter(is_exact).map_or(value, Value::Number)
            }
            other => other,
        }
    }
}

/// A column that a reply shows: its name, or `None` for all fields of the document, and its position in a row.
pub(crate) type Output = (Option<Bytes>, usize);

/// Returns the names and values that a reply shows for `row`, and accounts for writing them.
pub(crate) fn shown(row: &[Value], outputs: &[Output], clock: &Clock<'_>) -> Result<Value> {
    clock.spend(outputs.len())?;
    let mut items = Vec::with_capacity(2 * outputs.len());
    for (name, column) in outputs {
        match (name, row.get(*column).unwrap_or(&Value::Missing)) {
            (_, Value::Missing) => {}
            (Some(name), value) => items.extend([name[..].into(), value.clone()]),
            (None, all) if outputs.len() == 1 => return all.measure(clock).map(|_| all.clone()),
            (None, all) => {
                clock.spend(all.items().len() / 2 * outputs.len())?;
                let is_new = |[name, _]: &&[Value; 2]| {
                    outputs.iter().all(|(other, _)| other.as_deref() != name.as_text())
                };
                items.extend(all.items().as_chunks().0.iter().filter(is_new).flatten().cloned());
            }
        }
    }
    Value::measure_all(&items, clock)?;
    Ok(Value::Map(items.into()))
}
