//! INFO keyspace: a line for each database that holds keys.

use super::context::InfoContext;
use keyspace::Db;
use std::collections::BTreeMap;
use std::fmt::Write;

pub(super) fn dbs(info: &InfoContext<'_>, text: &mut String) {
    let mut counts: BTreeMap<u32, (usize, usize)> = BTreeMap::new();
    info.node.data().keyspace.each_shard(|_, shard| {
        let is_shown = |number: u32, db: &Db| !db.is_empty() && !info.node.is_stage(number);
        for (number, db) in shard.dbs().filter(|(number, db)| is_shown(*number, db)) {
            let (keys, expires) = counts.entry(number).or_default();
            *keys += db.len();
            *expires += db.volatile();
        }
    });
    for (number, (keys, expires)) in counts {
        // Writing to a string cannot fail.
        let _ = write!(text, "db{number}:keys={keys},expires={expires},avg_ttl=0\r\n");
    }
}
