//! Measures an index with two text fields, a tag and a number: indexing, queries, grouping, and the latency of other clients.

use super::{Command, Document, LIMIT_MS, Measurements, Row, Subject};
use super::{alternate, command, dataset, is_complete, script, script_during};
use crate::generator::{Load, fill};
use crate::report::{float, median};
use crate::workload::GET_TEN;
use crate::{BenchContext, CONNECTIONS, Plan, client_latency};
use harness::failure::{Failure, Outcome, ensure};
use harness::wait;
use harness::wire::{ValueExt, Wire};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

/// The names of the columns of `glosses.tsv`.
const FIELDS: [&str; 4] = ["words", "gloss", "category", "pointers"];
const SCHEMA: &str = "words TEXT gloss TEXT category TAG SORTABLE pointers NUMERIC SORTABLE";
/// The same fields without `SORTABLE`.
const UNSORTABLE_SCHEMA: &str = "words TEXT gloss TEXT category TAG pointers NUMERIC";
/// The fields of [`UNSORTABLE_SCHEMA`] that grouping uses.
const GROUPED_SCHEMA: &str = "category TAG pointers NUMERIC";
const GROUP: &str = "FT.AGGREGATE idx * GROUPBY 1 @category REDUCE COUNT 0 AS count \
                     REDUCE AVG 1 @pointers AS mean";
const SORT: &str = "FT.SEARCH idx * SORTBY pointers DESC NOCONTENT WITHOUTCOUNT";
/// The kinds of queries: the name in `baselines.py`, and the label.
const KINDS: [(&str, &str); 4] = [
    ("word", "One-word query"),
    ("phrase", "Phrase query"),
    ("range", "Word and numeric range"),
    ("tag", "Word and tag"),
];
/// The pipeline depth of [`SORT`].
const SORTS: usize = 10;
/// The maximum number of documents for rewrites and for latency.
const SAMPLE_MAX: u64 = 50_000;
/// The maximum ratio of the time of a query to that of tantivy.
const QUERY_TARGET: f64 = 1.0;
/// The maximum ratio of the time of grouping or sorting to that of tantivy.
const COLUMN_TARGET: f64 = 1.5;
/// The maximum ratio of index memory to the size of tantivy's files.
const MEMORY_TARGET: f64 = 2.0;
/// The maximum p99 latency of GET, in microseconds.
const LATENCY_TARGET_US: f64 = 2_000.0;

/// Generates `count` documents and the queries for them, and returns the documents.
fn glosses(with: &BenchContext<'_>, count: u64) -> Outcome<Vec<Document>> {
    let path = dataset(with, count).join("glosses.tsv");
    if !path.exists() {
        script(with, "glosses", count)?;
    }
    let document =
        |line: &str| Document::new(FIELDS.into_iter().zip(line.split('\t').map(str::as_bytes)));
    Ok(fs::read_to_string(path)?.lines().map(document).collect())
}

/// Returns the queries of one kind for the dataset with `count` documents, each followed by `options`.
fn queries(
    with: &BenchContext<'_>,
    count: u64,
    kind: &str,
    options: &str,
) -> Outcome<Vec<Command>> {
    let search = |line: &str| {
        let query = line.split('\t').next().unwrap_or_default();
        [command("FT.SEARCH idx"), vec![query.into()], command(options)].concat()
    };
    let path = dataset(with, count).join(format!("{kind}.tsv"));
    Ok(fs::read_to_string(path)?.lines().map(search).collect())
}

/// Measures indexing, queries, sorting and grouping.
pub(super) fn measure(with: &BenchContext<'_>) -> Outcome<Vec<Row>> {
    let count = with.plan.keys;
    let documents = glosses(with, count)?;
    let (mut plain, plain_us) = Subject::filled(with, "plain", "", &documents)?;
    let fill = || Subject::filled(with, "indexed", SCHEMA, &documents);
    let (build, (mut indexed, indexed_us)) = script_during(with, "tantivy-build", count, fill)?;
    let mut rows = vec![
        Row::new("HSET of a gloss, µs", 1, indexed_us).against("No index", plain_us),
        Row::new("Indexing a gloss (the difference), µs", 1, indexed_us - plain_us)
            .against("tantivy", build["index"]),
        Row::new("Index memory per gloss, bytes", 0, indexed.index_bytes(&mut plain, count)?)
            .against("tantivy", build["bytes"])
            .at_most(MEMORY_TARGET),
    ];

    let tantivy = script(with, "tantivy", count)?;
    let [contents_us] = alternate(with, [(&mut indexed, &queries(with, count, "word", "")?)])?;
    rows.push(Row::new("One-word query, top 10 with contents, µs", 0, contents_us));
    for (kind, label) in KINDS {
        rows.extend(measure_queries(with, &mut indexed, kind, label, &tantivy)?);
    }

    let mut unsortable = plain;
    unsortable.create_index(GROUPED_SCHEMA)?;
    unsortable.wait_until_indexed()?;
    let [sort_us] = alternate(with, [(&mut indexed, &vec![command(SORT); SORTS])])?;
    let groups = [command(GROUP)];
    let [group_us, load_us] =
        alternate(with, [(&mut indexed, &groups), (&mut unsortable, &groups)])?;
    rows.extend([
        Row::new(
            format!("Top 10 of {count} rows by a sortable field, no count, ms"),
            2,
            sort_us / 1e3,
        )
        .against("tantivy", tantivy["sort"] / 1e3)
        .at_most(COLUMN_TARGET),
        Row::new(format!("GROUPBY over {count} rows, sortable fields, ms"), 1, group_us / 1e3)
            .against("tantivy", tantivy["group"] / 1e3)
            .at_most(COLUMN_TARGET),
        Row::new(format!("GROUPBY over {count} rows, other fields, ms"), 1, load_us / 1e3),
    ]);
    Ok(rows)
}

/// Measures one kind of query, with and without counting the matches.
fn measure_queries(
    with: &BenchContext<'_>,
    indexed: &mut Subject,
    kind: &str,
    label: &str,
    tantivy: &Measurements,
) -> Outcome<[Row; 3]> {
    let counted = queries(with, with.plan.keys, kind, "NOCONTENT")?;
    let uncounted = queries(with, with.plan.keys, kind, "NOCONTENT WITHOUTCOUNT")?;
    let mut matches = 0;
    for reply in indexed.wire.replies(counted.iter())? {
        reply.as_error().map_or(Ok(()), |error| Err(Failure::new(error)))?;
        matches += reply.items().first().map(ValueExt::text).unwrap_or_default().parse::<u64>()?;
    }
    let [counted_us] = alternate(with, [(&mut *indexed, &counted)])?;
    let [uncounted_us] = alternate(with, [(indexed, &uncounted)])?;
    let row = |name: &str, result, key: &str| {
        Row::new(format!("{label}, {name}"), 0, result)
            .against("tantivy", tantivy[&format!("{kind}-{key}")])
    };
    Ok([
        row("matches", float(matches) / float(counted.len() as u64), "matches"),
        row("top 10 without contents, µs", counted_us, "counted").at_most(QUERY_TARGET),
        row("top 10 without contents or count, µs", uncounted_us, "uncounted")
            .at_most(QUERY_TARGET),
    ])
}

/// Compares a rewritten index with a new one.
pub(super) fn measure_rewrites(with: &BenchContext<'_>) -> Outcome<Vec<Row>> {
    let count = with.plan.keys.min(SAMPLE_MAX);
    let documents = glosses(with, count)?;
    let (mut plain, _) = Subject::filled(with, "plain", "", &documents)?;
    let (mut new, _) = Subject::filled(with, "new", SCHEMA, &documents)?;
    let (mut old, _) = Subject::filled(with, "rewritten", SCHEMA, &documents)?;
    old.rewrite(&documents)?;
    // A hash that has had a long value does not return to the compact encoding, with or without an index.
    let new_bytes = new.index_bytes(&mut plain, count)?;
    plain.rewrite(&documents)?;
    let bytes = [new_bytes, old.index_bytes(&mut plain, count)?];
    let queries = queries(with, count, "word", "NOCONTENT")?;
    let query_us = alternate(with, [(&mut new, &queries), (&mut old, &queries)])?;
    Ok(vec![
        Row::rewritten("index memory per gloss, bytes", 0, bytes),
        Row::rewritten("one-word query without contents, µs", 0, query_us),
    ])
}

/// Measures the latency of GET while one client runs aggregations and another creates and drops an index.
pub(super) fn measure_latency(with: &BenchContext<'_>) -> Outcome<Vec<Row>> {
    let plan = Plan { keys: with.plan.keys.min(SAMPLE_MAX), ..with.plan };
    let documents = glosses(with, plan.keys)?;
    let mut subject = Subject::start(with, "latency", None)?;
    subject.create_index(UNSORTABLE_SCHEMA)?;
    subject.store(&documents, 0)?;
    fill(subject.server.port(), GET_TEN.data[0], plan.keys)?;
    let keys = plan.keys;
    let seed = plan.seed;
    let load = Load { workload: GET_TEN, connections: CONNECTIONS, pipeline: 1, keys, seed };
    let mut generator = subject.server.generator(&load)?;
    let mut idle = Vec::new();
    let mut busy = Vec::new();
    for _ in 0..plan.rounds {
        let mut p99_us = || Ok(float(client_latency::measure(&mut generator, plan)?.p99_us));
        idle.push(p99_us()?);
        busy.push(under_load(subject.server.port(), p99_us)?);
        subject.wait_until_indexed()?;
    }
    Ok(vec![
        Row::new("p99 of GET without other load, µs", 0, median(&idle)),
        Row::new("p99 of GET during aggregations and backfills, µs", 0, median(&busy))
            .at_most(LATENCY_TARGET_US),
    ])
}

/// Runs `action` while aggregations and backfills are repeated.
fn under_load<T>(port: u16, action: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
    let is_over = AtomicBool::new(false);
    let repeat = |step: fn(&mut Wire) -> Outcome| -> Outcome {
        let mut wire = Wire::open(port, LIMIT_MS, None)?;
        while !is_over.load(Ordering::Relaxed) {
            step(&mut wire)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let clients = [aggregate, backfill].map(|step| scope.spawn(move || repeat(step)));
        let result = action();
        is_over.store(true, Ordering::Relaxed);
        for client in clients {
            client.join().map_err(|_| Failure::new("a thread panicked"))??;
        }
        result
    })
}

fn aggregate(wire: &mut Wire) -> Outcome {
    let reply = wire.ok(&GROUP.split(' ').collect::<Vec<_>>())?;
    ensure(reply.items().len() > 1, || "the aggregation returned no groups".to_owned())
}

fn backfill(wire: &mut Wire) -> Outcome {
    let create = format!("FT.CREATE second PREFIX 1 doc: SCHEMA {SCHEMA}");
    wire.ok(&create.split(' ').collect::<Vec<_>>())?;
    let probe = || is_complete(wire, "second").map(|yes| yes.then_some(())).transpose();
    wait::until("the backfill", LIMIT_MS, probe)??;
    wire.ok(&["FT.DROPINDEX", "second"]).map(drop)
}
