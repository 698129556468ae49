//! Builds the rows of a result, in two phases: values from the index under its lock, and then values from the documents.

use crate::arguments::Bytes;
use crate::clock::Clock;
use crate::error::Result;
use crate::execution::Run;
use crate::index::view::Loader;
use crate::query::Node;
use crate::query::matcher::{Hit, Matcher};
use crate::schema::definition::Definition;
use crate::schema::field::FieldType;
use crate::schema::locator::{Document, Locator};
use crate::selection::Selection;
use crate::text::language::display;
use crate::value::Value;

/// The work of loading a document, for a clock.
const LOAD_WORK: usize = 60;

/// The first value of a row is the name of its key.
pub(crate) type Row = Vec<Value>;

/// Where the values of a column come from.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Key,
    Score,
    Payload,
    Distance(Bytes),
    /// The value of a sortable field.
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
}

impl Source {
    /// Returns the source of the field or path `name`. With `parses_numbers`, a NUMERIC field yields numbers.
    pub(crate) fn field(definition: &Definition, name: &[u8], parses_numbers: bool) -> Source {
        let field = definition.field(name);
        Source::Field(FieldSource {
            locator: definition.locator(name),
            position: field.map(|(position, _)| position),
            is_number: parses_numbers && field.is_some_and(|one| one.1.kind == FieldType::Numeric),
        })
    }

    pub(crate) fn may_need_document(&self) -> bool {
        matches!(self, Source::Field(_) | Source::Document)
    }

    /// Returns whether the document must be read for `cell`, which [`indexed`] has returned.
    pub(crate) fn needs_document(&self, cell: &Value) -> bool {
        cell.is_missing() && self.may_need_document()
    }
}

impl FieldSource {
    fn convert(&self, value: Value) -> Value {
        match value {
            Value::Text(_) if self.is_number => value.to_number().map_or(value, Value::Number),
            other => other,
        }
    }

    /// Returns the value from the copy in the index, or null if the document is known not to have the field.
    fn copy(&self, matcher: &Matcher<'_>, hit: Hit) -> Option<Value> {
        let (field, (part, document)) = (self.position?, matcher.contents.locate(hit.position));
        match part.segment.columns.get(field)?.copies.get(document) {
            Value::Missing => None,
            Value::Text(_) if matcher.has_expired(hit.position, Some(field)) => Some(Value::Null),
            Value::Null => Some(Value::Null),
            copy => {
                let value = self.locator.load_copy(copy, matcher.options.format, matcher.clock)?;
                // A JSON null would look like an absent field.
                Some(self.convert(value)).filter(|value| !matches!(value, Value::Null))
            }
        }
    }
}

/// Returns the value of a source that is in the index.
pub(crate) fn indexed(matcher: &Matcher<'_>, source: &Source, hit: Hit) -> Value {
    let (part, document) = matcher.contents.locate(hit.position);
    match source {
        Source::Key => Value::Text(matcher.contents.key_at(hit.position).clone()),
        Source::Score => Value::Number(hit.score),
        Source::Payload => part.segment.payloads.get(document).clone(),
        Source::Distance(name) => {
            let distances = matcher.distances.borrow();
            distances
                .get(name)
                .and_then(|all| all.get(&hit.position))
                .map_or(Value::Missing, |&distance| Value::Number(distance))
        }
        Source::Stored(field) if !matcher.has_expired(hit.position, Some(*field)) => part
            .segment
            .columns
            .get(*field)
            .map(|column| column.stored.get(document).clone())
            .unwrap_or_default(),
        Source::Field(field) => field.copy(matcher, hit).unwrap_or_default(),
        _ => Value::Missing,
    }
}

/// Returns one row per hit, with the values that are in the index.
pub(crate) fn read(
    matcher: &Matcher<'_>,
    root: &Node,
    hits: &[Hit],
    sources: &[Source],
) -> Result<Vec<Row>> {
    let (clock, work) = (matcher.clock, 8 + sources.len());
    clock.expect(hits.len() * work)?;
    clock.reserve(hits.len() * (size_of::<Row>() + sources.len() * size_of::<Value>()))?;
    let mut rows: Vec<Row> = Vec::with_capacity(hits.len());
    for &hit in hits {
        clock.spend(work)?;
        rows.push(sources.iter().map(|source| indexed(matcher, source, hit)).collect());
    }
    for (column, source) in sources
        .iter()
        .enumerate()
        .filter(|(_, one)| matches!(one, Source::MatchedTerms | Source::Explanation))
    {
        let mut terms = term_scores(matcher, root, hits)?;
        for (row, hit) in rows.iter_mut().zip(hits) {
            let own = terms.remove(&hit.position).unwrap_or_default().into_iter();
            clock.spend(16 * (1 + own.len()))?;
            row[column] = if let Source::Explanation = source {
                let total = format!("Final {} : {:.2}", matcher.options.scorer.name(), hit.score);
                let parts = own.map(|(term, score)| format!("{term}: {score:.2}").as_str().into());
                [total.as_str().into(), parts.collect()].into_iter().collect()
            } else {
                own.map(|(term, _)| term.as_str().into()).collect()
            };
        }
    }
    Ok(rows)
}

/// Returns the matching words of each document, with their scores.
fn term_scores(
    matcher: &Matcher<'_>,
    root: &Node,
    hits: &[Hit],
) -> Result<ahash::AHashMap<u32, Vec<(String, f64)>>> {
    let (mut ordered, mut terms) = (hits.to_vec(), ahash::AHashMap::<u32, Vec<_>>::new());
    ordered.sort_unstable_by_key(|hit| hit.position);
    for word in root.words() {
        for term in matcher.expand(None, word)? {
            let mut found = Vec::new();
            matcher.term(None, term, word.mask, Some(&ordered), &mut found)?;
            matcher.clock.allocate(found.len() * (size_of::<(String, f64)>() + term.len()))?;
            for hit in found {
                terms
                    .entry(hit.position)
                    .or_default()
                    .push((display(term), hit.score * word.weight));
            }
        }
    }
    Ok(terms)
}

/// Reads values from documents.
pub(crate) struct Reader<'a> {
    pub(crate) run: &'a Run<'a>,
    pub(crate) loader: &'a Loader<'a>,
    pub(crate) selection: &'a Selection,
}

impl Reader<'_> {
    /// Fills in the columns of `row` that come from its document. Call it once per row.
    pub(crate) fn load(&self, row: &mut [Value], sources: &[Source]) -> Result<()> {
        if row.iter().zip(sources).any(|(cell, source)| source.needs_document(cell)) {
            return self.read(row, sources);
        }
        for (cell, source) in row.iter_mut().zip(sources) {
            if matches!((source, &*cell), (Source::Field(_), Value::Null)) {
                *cell = Value::Missing;
            }
        }
        Ok(())
    }

    fn read(&self, row: &mut [Value], sources: &[Source]) -> Result<()> {
        let key = row[0].clone();
        self.loader.with(&key.to_text(), &self.run.clock, |document| {
            for (cell, source) in
                row.iter_mut().zip(sources).filter(|(_, source)| source.may_need_document())
            {
                *cell = self.value(document, source)?;
                self.run.clock.spend(4)?;
                cell.measure(&self.run.clock)?;
            }
            Ok(())
        })?;
        self.run.clock.spend(LOAD_WORK)
    }

    fn value(&self, document: Document<'_>, source: &Source) -> Result<Value> {
        let (Run { now, clock, .. }, format) = (self.run, self.selection.options.format);
        if let Source::Field(field) = source {
            return Ok(field.convert(field.locator.load(document, *now, format, clock)?));
        }
        let Definition { language_field, score_field, payload_field, .. } =
            &*self.selection.definition;
        let hidden = [language_field, score_field, payload_field];
        let is_shown = |[name, _]: &&[Value; 2]| {
            hidden.iter().copied().flatten().all(|one| name.as_text() != Some(&one.text))
        };
        let all = document.all(*now, format, clock)?;
        Ok(Value::Map(all.as_chunks().0.iter().filter(is_shown).flatten().cloned().collect()))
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
