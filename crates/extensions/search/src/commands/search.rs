//! FT.SEARCH.

use super::Target;
use crate::aggregate::Order;
use crate::arguments::{Arguments, Bytes};
use crate::clock::Clock;
use crate::error::{Code, Error, Result, show};
use crate::execution::Query;
use crate::page::write_envelope;
use crate::query::expansion::matches_word;
use crate::query::matcher::Hit;
use crate::ranking::Top;
use crate::round::Round;
use crate::rows::{self, Output, Reader, Row, Source};
use crate::run::Run;
use crate::schema::definition::{KEY_PROPERTY, flag};
use crate::schema::field::option;
use crate::selection::{Common, Selection, Window};
use crate::settings;
use crate::table::Table;
use crate::text::highlight::{self, Summary, Tags};
use crate::value::Value;
use resp::reply::Writer;

/// The columns of a row. The returned fields follow while it is built, and then replace them as one map.
const SCORE: usize = 1;
const SORT_KEY: usize = 2;
const DISTANCE: usize = 3;
const PAYLOAD: usize = 4;
const EXPLANATION: usize = 5;
const CONTENT: usize = 6;
/// It follows only with WITHRAWIDS.
const ID: usize = 7;

const FLAGS: [&str; 6] =
    ["NOCONTENT", "WITHSCORES", "WITHPAYLOADS", "WITHSORTKEYS", "WITHRAWIDS", "EXPLAINSCORE"];

/// HIGHLIGHT or SUMMARIZE, with the fields that it is limited to.
type Decoration<T> = Option<(Vec<Bytes>, T)>;

#[derive(Default)]
struct Options<'a> {
    /// The options of [`FLAGS`].
    flags: [bool; 6],
    window: Option<Window>,
    sort: Option<(&'a [u8], bool)>,
    returned: Option<Arguments<'a>>,
    highlight: Decoration<Tags>,
    summary: Decoration<Summary>,
}

pub(super) struct Search {
    selection: Selection,
    timeout_ms: u64,
    flags: [bool; 6],
    window: Window,
    /// The reply has the number of all matches, and not only of its own.
    counts: bool,
    /// Whether the sort key descends, if there is one.
    descends: Option<bool>,
    sources: Vec<Source>,
    outputs: Vec<Output>,
    highlight: Decoration<Tags>,
    summary: Decoration<Summary>,
}

fn parse_fields(arguments: &mut Arguments<'_>) -> Result<Vec<Bytes>> {
    Ok(if arguments.take("FIELDS") { arguments.counted("FIELDS")?.to_vec() } else { Vec::new() })
}

fn parse_summary(arguments: &mut Arguments<'_>) -> Result<Summary> {
    let mut summary = Summary { fragments: 3, words: 20, separator: "... ".into() };
    loop {
        if arguments.take("FRAGS") {
            summary.fragments = arguments.number("SUMMARIZE")?;
        } else if arguments.take("LEN") {
            summary.words = arguments.number("SUMMARIZE")?;
        } else if arguments.take("SEPARATOR") {
            summary.separator = arguments.word("SUMMARIZE")?.to_vec();
        } else {
            return Ok(summary);
        }
    }
}

impl<'a> Options<'a> {
    fn parse(
        arguments: &mut Arguments<'a>,
        common: &mut Common,
        rows_max: usize,
    ) -> Result<Options<'a>> {
        let mut options = Options::default();
        while let Some(word) = arguments.next() {
            match &word.to_ascii_uppercase()[..] {
                b"LIMIT" => options.window = Some(Window::parse(arguments, rows_max)?),
                b"SORTBY" => {
                    let name = arguments.word("SORTBY")?;
                    options.sort = Some((
                        name.strip_prefix(b"@").unwrap_or(name),
                        !arguments.take("ASC") && arguments.take("DESC"),
                    ));
                }
                b"RETURN" => options.returned = Some(arguments.counted("RETURN")?),
                b"SUMMARIZE" => {
                    options.summary = Some((parse_fields(arguments)?, parse_summary(arguments)?));
                }
                b"HIGHLIGHT" => {
                    let fields = parse_fields(arguments)?;
                    let (open, close) = if arguments.take("TAGS") {
                        (arguments.word("TAGS")?, arguments.word("TAGS")?)
                    } else {
                        (&b"<b>"[..], &b"</b>"[..])
                    };
                    options.highlight =
                        Some((fields, Tags { open: open.to_vec(), close: close.to_vec() }));
                }
                name @ (b"FILTER" | b"GEOFILTER") => {
                    common.parse_filter(arguments, name != b"FILTER")?;
                }
                name if common.parse_option(name, arguments)? => {}
                name => {
                    let flag = FLAGS.iter().position(|flag| flag.as_bytes() == name);
                    options.flags[flag.ok_or_else(|| Error::unknown_argument(word))?] = true;
                }
            }
        }
        Ok(options)
    }

    /// Returns the columns of a row, and those that the reply shows as its content.
    fn columns(
        &self,
        selection: &Selection,
        clock: &Clock<'_>,
    ) -> Result<(Vec<Source>, Vec<Output>)> {
        let [omits_content, _, has_payloads, .., explains] = self.flags;
        let definition = &selection.definition;
        let distances = selection.distance_names()?;
        let source = |name: &[u8]| match distances.iter().find(|one| *one == name) {
            Some(name) => Source::Distance(name.clone()),
            None if name == KEY_PROPERTY => Source::Key,
            None => Source::field(definition, name, false),
        };
        let sort_key = self.sort.map(|(name, _)| match (definition.field(name), source(name)) {
            (Some((number, field)), _) if field.has(option::SORTABLE) => {
                Ok(Source::sortable(number, field))
            }
            (Some(_), Source::Field(_)) => Ok(Source::field(definition, name, true)),
            (None, Source::Field(_)) => Code::NoProperty
                .fail(format_args!("Property `{}` not loaded nor in schema", show(name))),
            (_, source) => Ok(source),
        });
        let distance =
            selection.root.nearest().and(distances.first()).cloned().map(Source::Distance);
        let optional = [
            sort_key.transpose()?,
            distance,
            has_payloads.then_some(Source::Payload),
            explains.then_some(Source::Explanation),
        ];
        let mut sources = vec![Source::Key, Source::Score];
        sources.extend(optional.map(|source| source.unwrap_or(Source::Computed)));
        let mut outputs: Vec<Output> = Vec::new();
        let mut add = |name: Option<&[u8]>, source| {
            if !omits_content && outputs.iter().all(|(other, _)| other.as_deref() != name) {
                outputs.push((name.map(Bytes::from), sources.len()));
                sources.push(source);
            }
            clock.spend(outputs.len() + distances.len() + definition.fields.len())
        };
        if let Some(mut list) = self.returned {
            while let Some(name) = list.next() {
                add(Some(list.alias()?.unwrap_or(name)), source(name).normalized(definition))?;
            }
        } else {
            distances
                .iter()
                .map(Vec::as_slice)
                .chain(self.sort.map(|sort| sort.0))
                .try_for_each(|name| add(Some(name), source(name)))?;
            add(None, Source::Document)?;
        }
        Ok((sources, outputs))
    }
}

impl Search {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<Search> {
        let text = arguments.word("query")?;
        let mut common = target.common();
        let mut options = Options::parse(
            &mut arguments,
            &mut common,
            settings::number(target.settings, settings::SEARCH_RESULTS),
        )?;
        options.flags[0] |= options.returned.is_some_and(|list| list.is_empty());
        let [_, has_scores, .., explains] = options.flags;
        if explains && !has_scores {
            return Code::Argument.fail("EXPLAINSCORE must be accompanied with WITHSCORES");
        }
        if (options.highlight.is_some() || options.summary.is_some())
            && common.definition.has(flag::NO_HIGHLIGHT)
        {
            return Code::BadQuery.fail(
                "Cannot use HIGHLIGHT/SUMMARIZE because NOOFSETS was specified at index level",
            );
        }
        let selection = common.select(text, &target.clock)?;
        let (sources, outputs) = options.columns(&selection, &target.clock)?;
        let Options { flags, window, sort, highlight, summary, .. } = options;
        let timeout_ms = common.timeout_ms;
        let window = window.unwrap_or(Window::DEFAULT);
        Ok(Search {
            selection,
            timeout_ms,
            flags,
            window,
            counts: common.counts || window.count == 0,
            descends: sort.map(|sort| sort.1),
            sources,
            outputs,
            highlight,
            summary,
        })
    }

    /// Returns the order of the result. Equal rows are in the order of their writes, or its reverse for DESC.
    fn order(&self) -> Order {
        let keys = match self.descends {
            Some(descends) => vec![(SORT_KEY, descends)],
            None if self.selection.root.nearest().is_some() => {
                vec![(SCORE, true), (DISTANCE, false)]
            }
            None => vec![(SCORE, true)],
        };
        Order { keys, window: self.window }
    }

    /// Returns the number of rows that a shard contributes. Each of its nearest documents may be among those of all shards.
    fn shard_rows(&self) -> usize {
        self.selection.root.nearest().unwrap_or(self.window.end())
    }

    fn row(&self, reader: &Reader<'_>, hit: Hit, is_before_offset: bool) -> Result<Row> {
        let has_contents = reader.run.needs_contents(reader.key(hit), is_before_offset);
        let clock = &reader.run.clock;
        let mut row =
            reader.row(hit, if has_contents { &self.sources } else { &self.sources[..CONTENT] })?;
        let content = if has_contents && !self.outputs.is_empty() {
            self.decorate(rows::shown(&row, &self.outputs, clock)?, clock)?
        } else {
            Value::Missing
        };
        row.splice(CONTENT.., [content]);
        if let [.., true, _] = self.flags {
            row.extend(reader.row(hit, &[Source::Id])?);
        }
        Ok(row)
    }

    /// Applies HIGHLIGHT and SUMMARIZE to the names and values of a row.
    fn decorate(&self, content: Value, clock: &Clock<'_>) -> Result<Value> {
        fn applies<'a, T>(decoration: Option<&'a (Vec<Bytes>, T)>, name: &[u8]) -> Option<&'a T> {
            decoration
                .filter(|(names, _)| names.is_empty() || names.iter().any(|one| one == name))
                .map(|one| &one.1)
        }
        if self.highlight.is_none() && self.summary.is_none() {
            return Ok(content);
        }
        let Selection { definition, root, language, .. } = &self.selection;
        let mut items = content.items().to_vec();
        let words = root.words();
        for [name, value] in items.as_chunks_mut().0 {
            let name = name.to_text();
            let is_text = definition.fields.iter().any(|field| {
                field.mask != 0 && [&field.name, &field.locator.text].contains(&&name.to_vec())
            });
            let Some(text) = value.as_text().filter(|_| is_text) else { continue };
            clock.spend(8 * text.len())?;
            let matches = highlight::find(text, *language, &definition.stop_words, |word| {
                clock.spend(32 + words.len())?;
                Ok(matches_word(&words, word, definition, *language))
            })?;
            let summary = applies(self.summary.as_ref(), &name);
            let tags = applies(self.highlight.as_ref(), &name);
            let added = matches.len() * tags.map_or(0, |tags| tags.open.len() + tags.close.len())
                + summary.map_or(0, |one| one.fragments.min(matches.len()) * one.separator.len());
            // The text is built, and then copied into the value.
            clock.allocate(2 * (text.len() + added))?;
            *value = match (summary, tags) {
                (Some(summary), tags) => {
                    highlight::summarize(text, &matches, summary, tags.unwrap_or(&Tags::default()))
                }
                (None, Some(tags)) => highlight::mark(text, 0..text.len(), &matches, tags),
                (None, None) => continue,
            }[..]
                .into();
        }
        Ok(Value::Map(items.into()))
    }

    fn write_row(&self, row: &[Value], out: &mut Writer<'_>) {
        let [omits_content, has_scores, has_payloads, has_sort_keys, has_ids, explains] =
            self.flags;
        let name = |out: &mut Writer<'_>, name: &str| out.is_resp3().then(|| out.simple(name));
        name(out, "id");
        row[0].write(out);
        if has_scores {
            name(out, "score");
            explains.then(|| out.array(2));
            out.double(row[SCORE].to_number().unwrap_or(0.0));
            explains.then(|| row[EXPLANATION].write(out));
        }
        if has_ids {
            name(out, "id");
            row.get(ID).unwrap_or(&Value::Null).write(out);
        }
        if has_payloads {
            name(out, "payload");
            row[PAYLOAD].write(out);
        }
        if has_sort_keys {
            name(out, "sortkey");
            row[SORT_KEY].to_sort_key().write(out);
        }
        if !omits_content {
            name(out, "extra_attributes");
            row[CONTENT].write(out);
        }
        name(out, "values").inspect(|()| out.array(0));
    }
}

impl Query for Search {
    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let (view, loader) = run.open(&[&self.selection], Source::fields(&self.sources))?;
        let count = if run.is_distributed() { self.shard_rows() } else { self.window.end() };
        let plan = run.plan(
            &view,
            &self.selection,
            count > 0 && (self.flags[1] || self.descends.is_none()),
        )?;
        let reader = Reader::new(run, &view, &loader, &self.selection, &plan);
        let mut top = Top::new(self.order().keys, count, self.descends == Some(true));
        let total = top.search(&reader, &self.sources, self.counts)?;
        let rows = top
            .into_hits()
            .into_iter()
            .enumerate()
            .map(|(rank, hit)| self.row(&reader, hit, rank < self.window.offset));
        Ok(Table { total, rows: rows.collect::<Result<_>>()?, ..Table::default() })
    }

    fn reply(&self, mut table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        clock.spend(16 * table.rows.len())?;
        table.rows.retain(|row| row.len() > CONTENT);
        if let Some(count) = self.selection.root.nearest().filter(|&count| table.total > count) {
            Order { keys: vec![(DISTANCE, false)], window: Window { offset: 0, count } }
                .apply(&mut table.rows, clock)?;
            table.total = count;
        }
        self.order().apply(&mut table.rows, clock)?;
        table.require_contents()?;
        let Table { total, rows, warnings, .. } = table;
        let total = if self.counts { total } else { rows.len() };
        let width =
            1 + usize::from(!self.flags[0]) + self.flags[1..5].iter().filter(|&&flag| flag).count();
        if out.is_resp3() {
            write_envelope(out, total, &warnings, self.selection.options.format, |out| {
                out.array(rows.len());
                for row in &rows {
                    out.map(width + 1);
                    self.write_row(row, out);
                }
            });
        } else {
            out.array(1 + rows.len() * width);
            Value::from(total).write(out);
            for row in &rows {
                self.write_row(row, out);
            }
        }
        Ok(())
    }

    fn first_round(&self) -> Round {
        let loads = self.sources[CONTENT..].iter().any(Source::may_need_document);
        Round::for_rows(if loads { self.shard_rows() } else { 0 })
    }

    fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    fn has_warnings(&self, is_resp3: bool) -> bool {
        is_resp3
    }

    fn selections(&self) -> Vec<&Selection> {
        vec![&self.selection]
    }
}
