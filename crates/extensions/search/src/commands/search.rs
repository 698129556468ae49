//! FT.SEARCH.

use super::Target;
use crate::aggregate::Order;
use crate::arguments::{Arguments, Bytes};
use crate::clock::Clock;
use crate::cursors::write_envelope;
use crate::error::{Code, Error, Result, show};
use crate::execution::{Query, Run, Table};
use crate::query::expansion::matches_word;
use crate::query::matcher::{Hit, Matcher};
use crate::rows::{self, Output, Reader, Row, Source};
use crate::schema::definition::{KEY_PROPERTY, flag};
use crate::schema::field::option;
use crate::selection::{Common, Selection, Window, keep_first};
use crate::settings;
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

const FLAGS: [&str; 5] =
    ["NOCONTENT", "WITHSCORES", "WITHPAYLOADS", "WITHSORTKEYS", "EXPLAINSCORE"];

/// HIGHLIGHT or SUMMARIZE, with the fields that it is limited to.
type Decoration<T> = Option<(Vec<Bytes>, T)>;

#[derive(Default)]
struct Options<'a> {
    /// The options of [`FLAGS`].
    flags: [bool; 5],
    window: Option<Window>,
    sort: Option<(&'a [u8], bool)>,
    returned: Option<Arguments<'a>>,
    highlight: Decoration<Tags>,
    summary: Decoration<Summary>,
}

pub(super) struct Search {
    selection: Selection,
    timeout_ms: u64,
    flags: [bool; 5],
    window: Window,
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
        let [omits_content, _, has_payloads, _, explains] = self.flags;
        let (definition, distances) = (&selection.definition, selection.distance_names()?);
        let source = |name: &[u8]| match distances.iter().find(|one| *one == name) {
            Some(name) => Source::Distance(name.clone()),
            None if name == KEY_PROPERTY => Source::Key,
            None => Source::field(definition, name, false),
        };
        let sort_key = self.sort.map(|(name, _)| match (definition.field(name), source(name)) {
            (Some((number, field)), _) if field.has(option::SORTABLE) => Ok(Source::Stored(number)),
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
                add(Some(list.alias()?.unwrap_or(name)), source(name))?;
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
        let (text, mut common) = (arguments.word("query")?, target.common());
        let mut options = Options::parse(
            &mut arguments,
            &mut common,
            settings::number(target.settings, settings::SEARCH_RESULTS),
        )?;
        options.flags[0] |= options.returned.is_some_and(|list| list.is_empty());
        let [_, has_scores, _, _, explains] = options.flags;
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
        let (timeout_ms, window) = (common.timeout_ms, window.unwrap_or(Window::DEFAULT));
        Ok(Search {
            selection,
            timeout_ms,
            flags,
            window,
            descends: sort.map(|sort| sort.1),
            sources,
            outputs,
            highlight,
            summary,
        })
    }

    /// Retains the first `count` hits, in order. Equal ones are in the order of their writes, or its reverse for DESC.
    fn keep_first(
        &self,
        hits: &mut Vec<Hit>,
        count: usize,
        matcher: &Matcher<'_>,
        reader: &Reader<'_>,
    ) -> Result<()> {
        let is_by_distance = self.selection.root.nearest().is_some();
        if count == 0 || self.descends.is_none() && !is_by_distance {
            keep_first(hits, count, |one, other| {
                other.score.total_cmp(&one.score).then(one.position.cmp(&other.position))
            });
            return Ok(());
        }
        let source = &self.sources[if self.descends.is_some() { SORT_KEY } else { DISTANCE }];
        let sources = [
            if source.may_need_document() { Source::Key } else { Source::Computed },
            source.clone(),
        ];
        matcher.clock.spend(8 * hits.len())?;
        let keyed = hits.iter().map(|&hit| {
            let mut row = sources.each_ref().map(|source| rows::indexed(matcher, source, hit));
            reader.load(&mut row, &sources)?;
            let [_, key] = row;
            Ok((key, hit))
        });
        let mut keyed = keyed.collect::<Result<Vec<_>>>()?;
        keep_first(&mut keyed, count, |(one_key, one), (other_key, other)| match self.descends {
            Some(true) => {
                one_key.compare_keys(other_key, true).then(other.position.cmp(&one.position))
            }
            Some(false) => {
                one_key.compare_keys(other_key, false).then(one.position.cmp(&other.position))
            }
            None => other
                .score
                .total_cmp(&one.score)
                .then(one_key.compare(other_key))
                .then(one.position.cmp(&other.position)),
        });
        *hits = keyed.into_iter().map(|(_, hit)| hit).collect();
        Ok(())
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
        let (mut items, words) = (content.items().to_vec(), root.words());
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
            let (summary, tags) =
                (applies(self.summary.as_ref(), &name), applies(self.highlight.as_ref(), &name));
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
        let [omits_content, has_scores, has_payloads, has_sort_keys, explains] = self.flags;
        let name = |out: &mut Writer<'_>, name: &str| out.is_resp3().then(|| out.simple(name));
        name(out, "id");
        row[0].write(out);
        if has_scores {
            name(out, "score");
            explains.then(|| out.array(2));
            out.double(row[SCORE].to_number().unwrap_or(0.0));
            explains.then(|| row[EXPLANATION].write(out));
        }
        if has_payloads {
            name(out, "payload");
            row[PAYLOAD].write(out);
        }
        if has_sort_keys {
            name(out, "sortkey");
            match row[SORT_KEY].plain() {
                Value::Number(number) => out.bulk(format!("#{number}")),
                Value::Text(text) => out.bulk([b"$", &text[..]].concat()),
                _ => out.null(),
            }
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
        let (view, loader) = run.open()?;
        let root = &self.selection.root;
        let reader = Reader { run, loader: &loader, selection: &self.selection };
        let (total, mut rows) = run.with_matcher(&view, &self.selection, |matcher| {
            let mut hits = matcher.search(root)?;
            // Each of this shard's nearest documents may be among the nearest of all shards.
            let (total, count) = (
                hits.len(),
                root.nearest().filter(|_| run.is_distributed).unwrap_or(self.window.end()),
            );
            self.keep_first(&mut hits, count, matcher, &reader)?;
            Ok((total, rows::read(matcher, root, &hits, &self.sources)?))
        })?;
        drop(view);
        // The rows before the window serve only as its offset.
        let skipped = if run.is_distributed { 0 } else { self.window.offset };
        for (at, row) in rows.iter_mut().enumerate() {
            reader.load(
                row,
                &self.sources[..if at < skipped { CONTENT } else { self.sources.len() }],
            )?;
            let content =
                self.decorate(rows::shown(row, &self.outputs, &run.clock)?, &run.clock)?;
            row.splice(CONTENT.., [content]);
        }
        Ok(Table { total, rows, ..Table::default() })
    }

    fn reply(
        &self,
        Table { mut total, mut rows, warnings, .. }: Table,
        clock: &Clock<'_>,
        out: &mut Writer<'_>,
    ) -> Result<()> {
        clock.spend(16 * rows.len())?;
        rows.retain(|row: &Row| row.len() > CONTENT);
        if let Some(count) = self.selection.root.nearest().filter(|&count| total > count) {
            Order { keys: vec![(DISTANCE, false)], window: Window { offset: 0, count } }
                .apply(&mut rows, clock)?;
            total = count;
        }
        let keys = self.descends.map_or_else(
            || vec![(SCORE, true), (DISTANCE, false)],
            |descends| vec![(SORT_KEY, descends)],
        );
        Order { keys, window: self.window }.apply(&mut rows, clock)?;
        let width =
            1 + usize::from(!self.flags[0]) + self.flags[1..4].iter().filter(|&&flag| flag).count();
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
