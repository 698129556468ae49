//! INFO keyspace: a line for each database that holds keys.

use super::context::InfoContext;
use keyspace::KeyCounts;
use resp::Value;
use std::collections::BTreeMap;
use std::fmt::Write;

pub(super) fn dbs(info: &InfoContext<'_>, text: &mut String) {
    let dbs: Vec<_> =
        info.node.data().keyspace().census_unless(|| info.node.has_slow_command()).dbs().collect();
    for (db, KeyCounts { mut keys, volatile }) in dbs {
        if info.is_part {
            // The keys of a slot that has migrated are deleted later.
            let routes = info.node.data().slots().routes();
            keys = info.node.count_keys_in_slots(db, |slot| routes.retains_keys(slot));
        }
        write_line(text, db.number(), [keys, volatile.min(keys)]);
    }
}

fn write_line(text: &mut String, db: u32, [keys, volatile]: [usize; 2]) {
    // Writing to a string cannot fail.
    let _ = write!(text, "db{db}:keys={keys},expires={volatile},avg_ttl=0\r\n");
}

/// Returns the lines for all shards, given the section of each.
pub(super) fn merge(sections: &[Value]) -> String {
    let parse = |line: &str| -> Option<(u32, [usize; 2])> {
        let (db, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
        let (keys, rest) = rest.split_once(",expires=")?;
        Some((db.parse().ok()?, [keys.parse().ok()?, rest.split(',').next()?.parse().ok()?]))
    };
    let mut totals: BTreeMap<u32, [usize; 2]> = BTreeMap::new();
    for section in sections.iter().filter_map(Value::as_text) {
        for (db, [keys, volatile]) in
            section.lines().filter_map(parse).filter(|(_, [keys, _])| *keys > 0)
        {
            let total = totals.entry(db).or_default();
            *total = [total[0] + keys, total[1] + volatile];
        }
    }
    let mut text = String::new();
    for (db, counts) in totals {
        write_line(&mut text, db, counts);
    }
    text
}
