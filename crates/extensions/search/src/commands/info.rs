//! FT.INFO. In a cluster, the figures are the sums over all shards.

use super::Target;
use crate::arguments::{Arguments, name_of};
use crate::clock::Clock;
use crate::error::Result;
use crate::execution::Query;
use crate::index::contents::Part;
use crate::index::vectors::Vectors;
use crate::index::view::{Needs, View};
use crate::run::Run;
use crate::schema::definition::{Definition, FLAGS, flag};
use crate::schema::field::{Field, FieldType, OPTIONS};
use crate::schema::locator::{KEY_TYPES, Locator};
use crate::schema::vector::{ALGORITHMS, Algorithm, ELEMENTS, METRICS};
use crate::settings;
use crate::state::State;
use crate::table::Table;
use crate::value::Value;
use resp::reply::Writer;
use std::sync::Arc;
use std::sync::atomic::Ordering;

const MEGABYTE: f64 = 1_048_576.0;

/// The fields for structures of Redis that here are part of others.
const ABSENT: [&str; 7] = [
    "offset_vectors_sz_mb",
    "key_table_size_mb",
    "tag_overhead_sz_mb",
    "text_overhead_sz_mb",
    "geoshapes_sz_mb",
    "offsets_per_term_avg",
    "offset_bits_per_record_avg",
];

pub(super) struct Info {
    definition: Arc<Definition>,
    cursors_max: usize,
}

/// The columns of a shard's row. The last indexing error and its key may follow.
#[derive(Clone, Copy)]
enum Figure {
    Documents,
    Appended,
    Terms,
    Records,
    SegmentBytes,
    VectorBytes,
    TableBytes,
    SortableBytes,
    Failures,
    Scans,
    Permille,
    Uses,
    AllCursors,
    Cursors,
    Unlinked,
}

const FIGURES: usize = Figure::Unlinked as usize + 1;

fn figures(run: &Run<'_>, contents: &View) -> Result<[usize; FIGURES]> {
    let sum = |of: fn(&Part) -> usize| contents.parts.iter().map(of).sum::<usize>();
    let cursors = &State::of(run.node)?.cursors;
    let progress = run.index.scan_progress();
    let expired = contents.expired.iter().filter(|one| one.1.is_none()).count();
    Ok([
        contents.len - expired,
        contents.appended,
        sum(|part| part.segment.words.len()),
        sum(|part| {
            part.segment.words.postings()
                + part
                    .segment
                    .columns
                    .iter()
                    .map(|one| one.tags.postings() + one.numbers.len())
                    .sum::<usize>()
        }),
        sum(|part| part.segment.heap_bytes() - part.segment.table_bytes()),
        contents.vectors.values().map(Vectors::heap_bytes).sum(),
        contents.table_bytes + sum(|part| part.segment.table_bytes()),
        sum(|part| part.segment.columns.iter().map(|one| one.stored.heap_bytes()).sum()),
        contents.failures.count,
        progress.is_some().into(),
        (progress.unwrap_or(1.0) * 1000.0) as usize,
        run.index.uses.load(Ordering::Relaxed),
        cursors.count(None),
        cursors.count(Some(run.index)),
        contents.vectors.values().map(Vectors::unlinked).sum(),
    ])
}

impl Info {
    pub(super) fn parse(target: &Target<'_>, arguments: Arguments<'_>) -> Result<Info> {
        arguments.end()?;
        Ok(Info {
            definition: target.index.definition(),
            cursors_max: settings::number(target.settings, settings::CURSORS),
        })
    }

    fn write_definition(&self, out: &mut Writer<'_>) {
        let definition = &self.definition;
        let text = |locator: &Option<Locator>| locator.as_ref().map(|one| one.text[..].into());
        let rule = [
            ("key_type", Some(name_of(KEY_TYPES, &definition.key_type).into())),
            (
                "prefixes",
                Some(definition.prefixes.iter().map(|prefix| prefix[..].into()).collect()),
            ),
            ("filter", definition.filter.as_ref().map(|filter| filter.text[..].into())),
            (
                "default_language",
                (definition.language.number() != 0).then(|| definition.language.name().into()),
            ),
            ("language_field", text(&definition.language_field)),
            ("default_score", Some(Value::Number(definition.score))),
            ("score_field", text(&definition.score_field)),
            ("payload_field", text(&definition.payload_field)),
            ("indexes_all", Some(if definition.indexes_all { "true" } else { "false" }.into())),
        ];
        let options = FLAGS
            .iter()
            .filter(|(_, one)| definition.has(one & !flag::SKIP_SCAN))
            .map(|(name, _)| Value::from(*name));
        write_pair(out, "index_name", &definition.name[..].into());
        write_pair(out, "index_options", &options.collect());
        write_pair(
            out,
            "index_definition",
            &Value::map(rule.into_iter().filter_map(|(name, value)| Some((name, value?)))),
        );
        out.simple("attributes");
        out.array(definition.fields.len());
        definition.fields.iter().for_each(|field| write_field(field, out));
    }
}

/// Writes a name and a value. Unlike in a row, a number is a double.
fn write_pair(out: &mut Writer<'_>, name: &str, value: &Value) {
    out.simple(name);
    write_typed(value, out);
}

fn write_typed(value: &Value, out: &mut Writer<'_>) {
    match value {
        Value::Number(number) => out.double(*number),
        Value::Map(items) => {
            out.map(items.len() / 2);
            items.iter().for_each(|item| write_typed(item, out));
        }
        other => other.write(out),
    }
}

fn write_field(field: &Field, out: &mut Writer<'_>) {
    let mut pairs: Vec<(&str, Value)> = vec![
        ("identifier", field.locator.text[..].into()),
        ("attribute", field.name[..].into()),
        ("type", field.kind.name().into()),
    ];
    let mut flags = Vec::new();
    match field.kind {
        FieldType::Text { weight } => pairs.push(("WEIGHT", Value::Number(weight))),
        FieldType::Tag { separator, is_case_sensitive } => {
            pairs.push(("SEPARATOR", separator.as_slice().into()));
            flags.extend(is_case_sensitive.then_some("CASESENSITIVE"));
        }
        FieldType::Shape { is_spherical } => {
            pairs.push(("coord_system", if is_spherical { "SPHERICAL" } else { "FLAT" }.into()));
        }
        FieldType::Vector(options) => {
            pairs.extend([
                ("algorithm", name_of(ALGORITHMS, &options.algorithm).into()),
                ("data_type", name_of(ELEMENTS, &options.space.element).into()),
                ("dim", options.space.dimensions.into()),
                ("distance_metric", name_of(METRICS, &options.space.metric).into()),
            ]);
            let tuning = match options.algorithm {
                Algorithm::Flat => &[][..],
                Algorithm::Hnsw => {
                    &[("M", options.m), ("ef_construction", options.ef_construction)]
                }
                Algorithm::Vamana => &[
                    ("graph_max_degree", 2 * options.m),
                    ("construction_window_size", options.ef_construction),
                ],
            };
            pairs.extend(tuning.iter().map(|&(name, number)| (name, number.into())));
            if options.algorithm == Algorithm::Vamana {
                pairs.push(("compression", options.compression_name().into()));
            }
        }
        FieldType::Numeric | FieldType::Geo => {}
    }
    // Clients rely on Redis's order.
    let order =
        ["SORTABLE", "UNF", "NOSTEM", "NOINDEX", "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING"];
    flags.extend(
        order
            .into_iter()
            .filter(|name| OPTIONS.iter().any(|(own, option)| own == name && field.has(*option))),
    );
    if out.is_resp3() {
        pairs.push(("flags", flags.into_iter().map(Value::from).collect()));
        return write_typed(&Value::map(pairs), out);
    }
    out.array(2 * pairs.len() + flags.len());
    for (name, value) in &pairs {
        write_pair(out, name, value);
    }
    for flag in flags {
        out.simple(flag);
    }
}

impl Query for Info {
    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let (view, _) = run.view(Needs { now: run.now, ..Needs::default() })?;
        let last = view.failures.last.as_ref().filter(|(key, _)| run.scope.admits(run.node, key));
        let failure = last
            .into_iter()
            .flat_map(|(key, error)| [Value::from(&**error), Value::Text(key.clone())]);
        Ok(Table {
            rows: vec![figures(run, &view)?.into_iter().map(Value::from).chain(failure).collect()],
            ..Table::default()
        })
    }

    fn reply(&self, table: Table, _: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        let sum = |figure: Figure| {
            table
                .rows
                .iter()
                .filter_map(|row| row.get(figure as usize))
                .map(Value::to_count)
                .sum::<usize>()
        };
        let [documents, records, sortables] =
            [Figure::Documents, Figure::Records, Figure::SortableBytes].map(sum);
        let [postings, vectors, table_bytes] =
            [Figure::SegmentBytes, Figure::VectorBytes, Figure::TableBytes].map(sum);
        let [failures, all_cursors] = [Figure::Failures, Figure::AllCursors].map(sum);
        let last = table.rows.iter().find_map(|row| row.get(FIGURES..FIGURES + 2));
        let [error, key] =
            [0, 1].map(|at| last.map_or_else(|| "N/A".into(), |last| last[at].clone()));
        let megabytes = |bytes: usize| Value::Number(bytes as f64 / MEGABYTE);
        let ratio = |one: usize, other: usize| Value::Number(one as f64 / other.max(1) as f64);
        let mut pairs = vec![
            ("num_docs", documents.into()),
            ("max_doc_id", sum(Figure::Appended).into()),
            ("num_terms", sum(Figure::Terms).into()),
            ("num_records", records.into()),
            ("inverted_sz_mb", megabytes(postings.saturating_sub(sortables))),
            ("vector_index_sz_mb", megabytes(vectors)),
            ("doc_table_size_mb", megabytes(table_bytes)),
            ("sortable_values_size_mb", megabytes(sortables)),
            ("total_index_memory_sz_mb", megabytes(postings + vectors + table_bytes)),
            ("records_per_doc_avg", ratio(records, documents)),
            ("bytes_per_record_avg", ratio(postings.saturating_sub(sortables), records)),
            ("hash_indexing_failures", failures.into()),
            ("indexing", sum(Figure::Scans).min(1).into()),
            ("percent_indexed", ratio(sum(Figure::Permille), 1000 * table.rows.len())),
            ("unlinked_vectors", sum(Figure::Unlinked).into()),
            ("number_of_uses", sum(Figure::Uses).into()),
            (
                "cursor_stats",
                Value::map([
                    ("global_idle", all_cursors.into()),
                    ("global_total", all_cursors.into()),
                    ("index_capacity", self.cursors_max.into()),
                    ("index_total", sum(Figure::Cursors).into()),
                ]),
            ),
            (
                "Index Errors",
                Value::map([
                    ("indexing failures", failures.into()),
                    ("last indexing error", error),
                    ("last indexing error key", key),
                    ("background indexing status", "OK".into()),
                ]),
            ),
        ];
        pairs.extend(ABSENT.map(|name| (name, Value::Number(0.0))));
        pairs.extend(
            self.definition.stop_words.0.iter().map(|words| {
                ("stopwords_list", words.iter().map(|word| word[..].into()).collect())
            }),
        );
        out.map(4 + pairs.len());
        self.write_definition(out);
        for (name, value) in &pairs {
            write_pair(out, name, value);
        }
        Ok(())
    }
}
