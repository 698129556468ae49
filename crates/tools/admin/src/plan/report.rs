//! Formats a plan as text and as JSON.

use crate::plan::sizing::{CLUSTER_SHARDS_MIN, HOT_PERCENT, Load, RuleOfThumb, Sizing, Tiering};
use client::bytes;
use std::fmt::Write;

/// A `--data` below this size probably lacks its unit.
const UNITLESS_BYTES_MAX: u64 = 1000;

/// Formats bytes per second in decimal megabytes.
fn rate(bytes: u64) -> String {
    format!("{} MB/s", bytes.div_ceil(1_000_000))
}

/// Formats the human-readable report. `from` names the source of the measurements.
pub(crate) fn text(load: &Load, sizing: &Sizing, from: Option<&str>) -> String {
    let rule = RuleOfThumb::of(load);
    let mut out = format!("{} of data", bytes(load.data));
    // Writing to a string cannot fail.
    if load.keys > 0 {
        let _ = write!(out, " in {} keys, {} each", load.keys, bytes(load.data / load.keys));
    }
    if let Some(from) = from {
        let _ = write!(out, " ({from})");
    }
    let _ = match load.ops {
        0 => writeln!(out, ", traffic unknown\n"),
        ops => writeln!(out, ", {ops} requests per second\n"),
    };
    let _ = writeln!(out, "{:<24}{:<14}rule of thumb", "per node", "plan");
    let rows = [
        ("data", bytes(sizing.data), bytes(load.data)),
        ("fragmentation", bytes(sizing.fragmentation), String::new()),
        (
            "replication buffers",
            bytes(sizing.stream),
            format!("{}  20% of the data", bytes(rule.buffers)),
        ),
        ("clients, snapshots", bytes(sizing.others), String::new()),
        ("system", bytes(sizing.system), bytes(rule.system)),
        ("memory", bytes(sizing.node), format!("{}  the next power of two", bytes(rule.node))),
        ("maxmemory", bytes(sizing.maxmemory), format!("{}  75% of that", bytes(rule.maxmemory))),
        ("busy cores", sizing.cores.to_string(), format!("{}  100,000 requests each", rule.cores)),
        ("network of a primary", rate(sizing.network), rate(rule.network)),
    ];
    // The last two rows depend on the traffic.
    let shown = if load.ops > 0 { rows.len() } else { rows.len() - 2 };
    for (name, plan, rule) in rows.into_iter().take(shown) {
        let _ = writeln!(out, "{}", format!("{name:<24}{plan:<14}{rule}").trim_end());
    }
    out.push('\n');
    for line in advice(load, sizing).into_iter().chain(tiering(load)) {
        let _ = writeln!(out, "{line}");
    }
    if from.is_none() && load.data < UNITLESS_BYTES_MAX {
        let _ = writeln!(
            out,
            "--data without a unit is in bytes; for gigabytes, specify --data {}gb.",
            load.data
        );
    }
    out
}

/// Returns the lines on host count, recommended settings and the impact of a node failure.
fn advice(load: &Load, sizing: &Sizing) -> Vec<String> {
    let hosts = sizing.shards * (1 + load.replicas);
    let is_cluster = sizing.is_cluster;
    let shards = match sizing.shards {
        1 if is_cluster => "a cluster of one primary".to_owned(),
        1 => "one primary".to_owned(),
        shards => format!("a cluster of {shards} primaries"),
    };
    let third =
        if hosts == 2 && !is_cluster { ", and a small third host for a sentinel" } else { "" };
    let replicas = match load.replicas {
        1 => "1 replica".to_owned(),
        count => format!("{count} replicas"),
    };
    let mut lines = vec![format!("hosts: {hosts}, {shards} with {replicas} each{third}")];
    lines.push(format!("settings: maxmemory {}mb", sizing.maxmemory >> 20));
    lines.push(format!(
        "          maxmemory-process {}mb",
        sizing.node.saturating_sub(sizing.system) >> 20
    ));
    if load.replicas == 0 {
        lines.push("if a node fails: its data is lost, because there is no replica".to_owned());
        return lines;
    }
    let [backlog, limit] = [sizing.backlog, sizing.stream].map(|bytes| bytes.div_ceil(1 << 20));
    lines.push(format!("          repl-backlog-size {backlog}mb"));
    lines.push(format!("          client-output-buffer-limit replica {limit}mb {limit}mb 60"));
    let spare = match load.replicas {
        1 => "its shard has no redundancy until the node returns".to_owned(),
        replicas => format!("its shard can tolerate {} more", replicas - 1),
    };
    lines.push(if is_cluster && sizing.shards < CLUSTER_SHARDS_MIN {
        format!(
            "if a node fails: no automatic failover; that requires {CLUSTER_SHARDS_MIN} primaries"
        )
    } else {
        format!("if a node fails: a replica replaces a failed primary; {spare}")
    });
    let sync =
        format!("                 a new replica completes its full sync in {} s", sizing.sync_s);
    if let Some(rate) = sizing.write_rate {
        lines.push(format!("{sync}, during which {} are written", bytes(rate * sizing.sync_s)));
    } else {
        lines.push(sync);
        lines.push("The write rate is unknown, so the buffers are estimated from the data size; specify --ops.".to_owned());
    }
    lines.push(second_copy(sizing));
    lines
}

/// Returns the line on the space that a node with data needs for a full sync.
fn second_copy(sizing: &Sizing) -> String {
    let place = if sizing.data.saturating_mul(2) <= sizing.maxmemory {
        "which fits in its memory"
    } else {
        "as free disk space in its dir"
    };
    format!(
        "a full sync of a restarted node needs a second copy of the data: {}, {place}",
        bytes(sizing.data)
    )
}

/// Returns the lines on tiered storage, if the sizes of the values are known.
fn tiering(load: &Load) -> Vec<String> {
    let Some(Tiering { offloadable, shards, maxmemory, disk }) = Tiering::of(load) else {
        return Vec::new();
    };
    let saved_percent = load.data.saturating_sub(maxmemory * shards) * 100 / load.data.max(1);
    if saved_percent == 0 {
        return vec![format!(
            "tiered storage: saves no memory; only {} can move to disk",
            bytes(offloadable)
        )];
    }
    let primaries = match shards {
        1 => "one primary is enough".to_owned(),
        _ => format!("{shards} primaries are enough"),
    };
    vec![
        format!(
            "tiered storage: saves {saved_percent}% of the memory; {} can move to disk. With {HOT_PERCENT}% of that in memory, \
             {primaries}, and each node needs",
            bytes(offloadable)
        ),
        format!("                maxmemory {}mb", maxmemory >> 20),
        format!("                storage-provider flash DIRECTORY {}", disk >> 30),
    ]
}

/// Formats the JSON report. Values are bytes, bytes per second or counts.
pub(crate) fn json(load: &Load, sizing: &Sizing) -> String {
    let rule = RuleOfThumb::of(load);
    let tiering =
        Tiering::of(load).map_or("null".to_owned(), |Tiering { offloadable, shards, maxmemory, disk }| {
            format!("{{\"offloadable\":{offloadable},\"shards\":{shards},\"maxmemory\":{maxmemory},\"disk\":{disk}}}")
        });
    format!(
        "{{\"data\":{},\"keys\":{},\"requests\":{},\"shards\":{},\"replicas\":{},\"node\":{{\"data\":{},\"memory\":{},\
         \"maxmemory\":{},\"stream\":{},\"cores\":{},\"network\":{},\"sync_s\":{},\"backlog\":{}}},\
         \"rule_of_thumb\":{{\"buffers\":{},\
         \"memory\":{},\"maxmemory\":{},\"cores\":{},\"network\":{}}},\
         \"cluster\":{},\"write_rate_known\":{},\"tiering\":{tiering}}}\n",
        load.data,
        load.keys,
        load.ops,
        sizing.shards,
        load.replicas,
        sizing.data,
        sizing.node,
        sizing.maxmemory,
        sizing.stream,
        sizing.cores,
        sizing.network,
        sizing.sync_s,
        sizing.backlog,
        rule.buffers,
        rule.node,
        rule.maxmemory,
        rule.cores,
        rule.network,
        sizing.is_cluster,
        sizing.write_rate.is_some(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::sizing::tests::example;

    #[test]
    fn plan_and_rule_of_thumb_are_shown_side_by_side() {
        let load = example();
        let report = text(&load, &Sizing::of(&load).unwrap(), None);
        for line in [
            "20 GB of data, 100000 requests per second\n",
            "memory                  32 GB         32 GB  the next power of two\n",
            "75% of that\n",
            "network of a primary    150 MB/s      150 MB/s\n",
            "a new replica completes its full sync in 108 s, during which 5 GB are written\n",
            "needs a second copy of the data: 20 GB, as free disk space in its dir\n",
        ] {
            assert!(report.contains(line), "{line}{report}");
        }
        assert!(report.lines().all(|line| line.len() <= 110), "{report}");
        let lone = crate::plan::sizing::Load { replicas: 0, ..load };
        assert!(text(&lone, &Sizing::of(&lone).unwrap(), None).contains("there is no replica"));
    }

    #[test]
    fn unknown_traffic_is_reported_as_unknown() {
        let load = Load { ops: 0, client_rate: 0, write_rate: None, ..example() };
        let report = text(&load, &Sizing::of(&load).unwrap(), None);
        assert!(report.contains("traffic unknown") && report.contains("--ops"), "{report}");
        assert!(!report.contains("0 MB/s") && !report.contains("0 bytes"), "{report}");
    }

    #[test]
    fn a_sentinel_is_recommended_only_outside_a_cluster() {
        for (shards, replicas, expected) in
            [(0, 1, true), (1, 1, false), (2, 0, false), (3, 1, false)]
        {
            let load = Load { shards, replicas, ..example() };
            let report = text(&load, &Sizing::of(&load).unwrap(), None);
            assert_eq!(report.contains("sentinel"), expected, "{report}");
        }
    }

    #[test]
    fn tiny_data_gets_a_memory_limit() {
        for data in [1, 7, 20, 94] {
            let load = Load { data, offloadable: Some(data), ..example() };
            let report = text(&load, &Sizing::of(&load).unwrap(), None);
            assert!(!report.contains(" 0mb"), "{report}");
            assert!(report.contains(&format!("--data {data}gb")), "{report}");
        }
    }

    #[test]
    fn json_contains_integers() {
        let load = example();
        let report = json(&load, &Sizing::of(&load).unwrap());
        assert!(report.contains("\"memory\":34359738368,\"maxmemory\":25769803776"), "{report}");
    }
}
