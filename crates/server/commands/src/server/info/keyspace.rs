//! INFO keyspace: a line for each database that holds keys.

use super::context::InfoContext;
use resp::Value;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The values of one line.
#[derive(Clone, Copy, Default)]
struct Line {
    keys: u64,
    volatile: u64,
    average_ttl_ms: u64,
    with_field_expiry: u64,
}

impl Line {
    fn parse(text: &str) -> Option<(u32, Line)> {
        let (db, fields) = text.strip_prefix("db")?.split_once(':')?;
        let field =
            |name: &str| fields.split(',').find_map(|one| one.strip_prefix(name)?.parse().ok());
        let line = Line {
            keys: field("keys=")?,
            volatile: field("expires=")?,
            average_ttl_ms: field("avg_ttl=").unwrap_or(0),
            with_field_expiry: field("subexpiry=").unwrap_or(0),
        };
        Some((db.parse().ok()?, line))
    }

    fn add(&mut self, other: Line) {
        let ttl_sum = |line: Line| u128::from(line.volatile) * u128::from(line.average_ttl_ms);
        let sum_ms = ttl_sum(*self) + ttl_sum(other);
        self.keys += other.keys;
        self.volatile += other.volatile;
        self.with_field_expiry += other.with_field_expiry;
        let average_ms = sum_ms / u128::from(self.volatile.max(1));
        self.average_ttl_ms = u64::try_from(average_ms).unwrap_or(u64::MAX);
    }

    fn write(self, db: u32, text: &mut String) {
        let Line { keys, volatile, average_ttl_ms, with_field_expiry } = self;
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "db{db}:keys={keys},expires={volatile},avg_ttl={average_ttl_ms},subexpiry={with_field_expiry}\r\n"
        );
    }
}

pub(super) fn dbs(info: &InfoContext<'_>, text: &mut String) {
    let now = base::clock::unix();
    for &(db, counts) in info.key_counts() {
        let keys = if info.is_part {
            // The keys of a slot that has migrated are deleted later.
            let routes = info.node.data().slots().routes();
            info.node.count_keys_in_slots(db, |slot| routes.retains_keys(slot))
        } else {
            counts.keys
        };
        let summary = info.summary().get(&db);
        let expiring = summary.filter(|_| counts.volatile > 0);
        let line = Line {
            keys: keys as u64,
            volatile: counts.volatile.min(keys) as u64,
            average_ttl_ms: expiring.map_or(0, |summary| summary.average_ttl(now).0),
            with_field_expiry: summary.map_or(0, |one| one.with_field_expiry.min(keys as u64)),
        };
        line.write(db.number(), text);
    }
}

/// Returns the lines for all shards, given the section of each.
pub(super) fn merge(sections: &[Value]) -> String {
    let mut totals: BTreeMap<u32, Line> = BTreeMap::new();
    for section in sections.iter().filter_map(Value::as_text) {
        for (db, line) in section.lines().filter_map(Line::parse).filter(|(_, line)| line.keys > 0)
        {
            totals.entry(db).or_default().add(line);
        }
    }
    let mut text = String::new();
    for (db, line) in totals {
        line.write(db, &mut text);
    }
    text
}
