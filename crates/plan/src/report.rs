//! A plan, for people and for programs.

use crate::sizing::{CLUSTER_SHARDS_MIN, Load, Rule, Sizing};
use std::fmt::Write;
use wireclient::bytes;

/// Bytes a second, as networks are measured.
fn rate(bytes: u64) -> String {
    format!("{} MB/s", bytes.div_ceil(1_000_000))
}

/// For people; `from` is what was measured.
pub(crate) fn text(load: &Load, sizing: &Sizing, from: Option<&str>) -> String {
    let rule = Rule::of(load);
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
        ops => writeln!(out, ", {ops} requests a second\n"),
    };
    let _ = writeln!(out, "{:<24}{:<14}rule of thumb", "each node", "plan");
    let rows = [
        ("data", bytes(sizing.data), bytes(load.data)),
        ("idle between keys", bytes(sizing.idle), String::new()),
        (
            "changes for replicas",
            bytes(sizing.stream),
            format!("{}  a fifth of the data", bytes(rule.buffers)),
        ),
        ("clients, snapshots", bytes(sizing.others), String::new()),
        ("system", bytes(sizing.system), bytes(rule.system)),
        ("memory", bytes(sizing.node), format!("{}  the next power of two", bytes(rule.node))),
        ("maxmemory", bytes(sizing.maxmemory), format!("{}  75 % of that", bytes(rule.maxmemory))),
        ("busy cores", sizing.cores.to_string(), format!("{}  100,000 requests each", rule.cores)),
        ("network of a primary", rate(sizing.network), rate(rule.network)),
    ];
    // The last two rows depend on the traffic.
    let shown = if load.ops > 0 { rows.len() } else { rows.len() - 2 };
    for (name, plan, rule) in rows.into_iter().take(shown) {
        let _ = writeln!(out, "{}", format!("{name:<24}{plan:<14}{rule}").trim_end());
    }
    out.push('\n');
    for line in advice(load, sizing) {
        let _ = writeln!(out, "{line}");
    }
    out
}

/// How many machines, how they are to be set, and what the loss of one costs.
fn advice(load: &Load, sizing: &Sizing) -> Vec<String> {
    let machines = sizing.shards * (1 + load.replicas);
    let is_cluster = sizing.is_cluster;
    let shards = match sizing.shards {
        1 if is_cluster => "a cluster of one primary".to_owned(),
        1 => "one primary".to_owned(),
        shards => format!("a cluster of {shards} primaries"),
    };
    let third =
        if machines == 2 && !is_cluster { ", and a small third one for a sentinel" } else { "" };
    let replicas = match load.replicas {
        1 => "1 replica".to_owned(),
        count => format!("{count} replicas"),
    };
    let mut lines = vec![format!("machines: {machines}, {shards} with {replicas} each{third}")];
    lines.push(format!("settings: maxmemory {}mb", sizing.maxmemory >> 20));
    if load.replicas == 0 {
        lines.push("if a node is lost: so are its data, since nobody has a copy".to_owned());
        return lines;
    }
    let [backlog, limit] = [sizing.backlog, sizing.stream].map(|bytes| bytes.div_ceil(1 << 20));
    lines.push(format!("          repl-backlog-size {backlog}mb"));
    lines.push(format!("          client-output-buffer-limit replica {limit}mb {limit}mb 60"));
    let spare = match load.replicas {
        1 => "until it is back its shard can spare nobody".to_owned(),
        replicas => format!("its shard can still spare {}", replicas - 1),
    };
    lines.push(if is_cluster && sizing.shards < CLUSTER_SHARDS_MIN {
        format!(
            "if a node is lost: no automatic failover; that requires {CLUSTER_SHARDS_MIN} primaries"
        )
    } else {
        format!("if a node is lost: a replica takes a primary's place; {spare}")
    });
    let sync = format!("                   a new one has all data after {} s", sizing.sync_s);
    if let Some(rate) = sizing.write_rate {
        lines.push(format!("{sync}, in which {} are written", bytes(rate * sizing.sync_s)));
    } else {
        lines.push(sync);
        lines.push("The write rate is unknown, so the buffers are estimated from the data size; specify --ops.".to_owned());
    }
    lines
}

/// For programs: bytes, bytes a second, and counts.
pub(crate) fn json(load: &Load, sizing: &Sizing) -> String {
    let rule = Rule::of(load);
    format!(
        "{{\"data\":{},\"keys\":{},\"requests\":{},\"shards\":{},\"replicas\":{},\"node\":{{\"data\":{},\"memory\":{},\
         \"maxmemory\":{},\"stream\":{},\"cores\":{},\"network\":{},\"sync_s\":{},\"backlog\":{}}},\
         \"rule_of_thumb\":{{\"buffers\":{},\
         \"memory\":{},\"maxmemory\":{},\"cores\":{},\"network\":{}}},\
         \"cluster\":{},\"write_rate_known\":{}}}\n",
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
    use crate::sizing::tests::example;

    #[test]
    fn both_figures_stand_side_by_side() {
        let load = example();
        let told = text(&load, &Sizing::of(&load).unwrap(), None);
        for line in [
            "20 GB of data, 100000 requests a second\n",
            "memory                  32 GB         32 GB  the next power of two\n",
            "75 % of that\n",
            "network of a primary    150 MB/s      150 MB/s\n",
            "a new one has all data after 108 s, in which 5 GB are written\n",
        ] {
            assert!(told.contains(line), "{line}{told}");
        }
        assert!(told.lines().all(|line| line.len() <= 110), "{told}");
        let lone = crate::sizing::Load { replicas: 0, ..load };
        assert!(text(&lone, &Sizing::of(&lone).unwrap(), None).contains("nobody has a copy"));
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
    fn programs_read_whole_numbers() {
        let load = example();
        let told = json(&load, &Sizing::of(&load).unwrap());
        assert!(told.contains("\"memory\":34359738368,\"maxmemory\":25769803776"), "{told}");
    }
}
