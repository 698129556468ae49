//! The result of one shard of a cluster, as it is sent to the node that merges all of them.
//!
//! It is an array with one array per series: the key, the timestamps, the values, and the names and values of the
//! labels. Timestamps and values are strings of little-endian 64-bit numbers, so they are exact in both protocols.

use crate::buckets::Rows;
use crate::labels::Labels;
use resp::Value;
use resp::reply::Writer;

/// The result for one series. For TS.QUERYLABELS, `key` is the name or value of a label.
pub(super) struct Match {
    pub(super) key: Box<[u8]>,
    pub(super) labels: Labels,
    pub(super) rows: Rows,
}

pub(super) fn encode(out: &mut Writer<'_>, matches: &[Match]) {
    out.array(matches.len());
    for Match { key, labels, rows } in matches {
        out.array(3 + 2 * labels.iter().count());
        out.bulk(key);
        out.bulk(rows.timestamps.iter().flat_map(|at| at.to_le_bytes()).collect::<Vec<_>>());
        out.bulk(rows.values.iter().flat_map(|value| value.to_le_bytes()).collect::<Vec<_>>());
        labels.iter().flat_map(<[&[u8]; 2]>::from).for_each(|text| out.bulk(text));
    }
}

/// Returns the results of all shards in the order of their keys, or `None` if one is malformed.
pub(super) fn decode(parts: &[Value]) -> Option<Vec<Match>> {
    let mut matches = Vec::new();
    for part in parts {
        for series in part.as_array()? {
            let fields: Vec<&[u8]> =
                series.as_array()?.iter().map(Value::as_bytes).collect::<Option<_>>()?;
            let [key, timestamps, values, ref labels @ ..] = fields[..] else { return None };
            let rows = Rows {
                timestamps: timestamps
                    .as_chunks()
                    .0
                    .iter()
                    .copied()
                    .map(i64::from_le_bytes)
                    .collect(),
                values: values.as_chunks().0.iter().copied().map(f64::from_le_bytes).collect(),
            };
            let labels = labels.as_chunks().0.iter().map(|&[name, value]| (name, value)).collect();
            matches.push(Match { key: key.into(), labels, rows });
        }
    }
    matches.sort_by(|one, other| one.key.cmp(&other.key));
    // Several shards can return the same label to TS.QUERYLABELS.
    matches.dedup_by(|one, other| one.key == other.key);
    Some(matches)
}
