//! The replies of the commands that select series by their labels, including the reduction of groups.

use super::partial::Match;
use super::reply;
use super::selection::{Grouping, LabelChoice, Projection, Selection};
use crate::accumulator::Accumulator;
use crate::buckets::Rows;
use crate::labels::Labels;
use crate::sample::Sample;
use resp::reply::Writer;
use std::collections::BTreeMap;

/// Writes the reply from the results of all series, which are in the order of their keys.
pub(super) fn write(out: &mut Writer<'_>, selection: &Selection<'_>, matches: &[Match]) {
    match (&selection.projection, selection.grouping) {
        (Projection::Key | Projection::Labels(_), _) => {
            out.set(matches.len());
            for one in matches {
                out.bulk(&one.key);
            }
        }
        (Projection::Last { .. }, _) => {
            reply::items(out, matches.len());
            for one in matches {
                reply::item(out, &one.key, 2);
                write_labels(out, &selection.labels, &one.labels);
                reply::row(out, one.rows.iter().next());
            }
        }
        (Projection::Range { query, .. }, None) => {
            reply::items(out, matches.len());
            for one in matches {
                reply::item(out, &one.key, 2 + usize::from(out.is_resp3()));
                write_labels(out, &selection.labels, &one.labels);
                write_metadata(
                    out,
                    "aggregators",
                    query.aggregators().iter().map(|one| one.name().as_bytes()),
                );
                reply::rows(out, &one.rows);
            }
        }
        (Projection::Range { .. }, Some(grouping)) => {
            write_groups(out, &selection.labels, grouping, matches);
        }
    }
}

fn write_groups(
    out: &mut Writer<'_>,
    choice: &LabelChoice<'_>,
    grouping: Grouping<'_>,
    matches: &[Match],
) {
    let mut groups = BTreeMap::<&[u8], Vec<&Match>>::new();
    for one in matches {
        if let Some(value) = one.labels.get(grouping.label) {
            groups.entry(value).or_default().push(one);
        }
    }
    reply::items(out, groups.len());
    for (value, members) in groups {
        let keys: Vec<&[u8]> = members.iter().map(|one| &*one.key).collect();
        let reducer = grouping.reducer.name().as_bytes();
        let sources = keys.join(&b',');
        let labels =
            [(grouping.label, value), (b"__reducer__", reducer), (b"__source__", &sources)];
        // In RESP3, the metadata replaces the last two labels.
        let count =
            if out.is_resp3() && matches!(choice, LabelChoice::All) { 1 } else { labels.len() };
        reply::item(
            out,
            &[grouping.label, b"=", value].concat(),
            if out.is_resp3() { 4 } else { 2 },
        );
        write_labels(out, choice, &labels.into_iter().take(count).collect());
        write_metadata(out, "reducers", [reducer].into_iter());
        write_metadata(out, "sources", keys.into_iter());
        reply::rows(out, &reduce(&members, grouping));
    }
}

/// Combines the values that have the same timestamp.
fn reduce(members: &[&Match], Grouping { reducer, direction, count, .. }: Grouping<'_>) -> Rows {
    let rows = members.iter().flat_map(|one| one.rows.timestamps.iter().zip(&one.rows.values));
    let mut samples: Vec<_> = rows.map(|(&at, &value)| Sample { at, value }).collect();
    samples.sort_by_key(|sample| direction.sort_key(sample.at));
    let combine = |same: &[Sample]| {
        let mut accumulator = Accumulator::new(reducer);
        let mut has_result = reducer.is_count();
        for sample in same.iter().filter(|sample| reducer.accepts(sample.value)) {
            accumulator.add(reducer, *sample);
            has_result = true;
        }
        Sample {
            at: same[0].at,
            value: if has_result { accumulator.result(reducer) } else { f64::NAN },
        }
    };
    samples.chunk_by(|one, other| one.at == other.at).take(count).map(combine).collect()
}

fn write_labels(out: &mut Writer<'_>, choice: &LabelChoice<'_>, labels: &Labels) {
    let all = || labels.iter().map(|(name, value)| (name, Some(value)));
    match choice {
        LabelChoice::All => reply::labels(out, all()),
        LabelChoice::Selected(names) => {
            let find = |name| {
                all().find(|(other, _)| other.eq_ignore_ascii_case(name)).unwrap_or((name, None))
            };
            reply::labels(out, names.iter().copied().map(find));
        }
    }
}

/// Writes a named list, which only RESP3 replies have.
fn write_metadata<'a>(
    out: &mut Writer<'_>,
    name: &str,
    list: impl ExactSizeIterator<Item = &'a [u8]>,
) {
    if out.is_resp3() {
        out.map(1);
        out.bulk(name);
        out.array(list.len());
        list.for_each(|item| out.bulk(item));
    }
}
