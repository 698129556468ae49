//! `redoubt backup list`: one row for each backup, followed by its gaps if it has any.

use crate::archive::{self, Backup};
use crate::history_break::Break;
use crate::naming;
use crate::store::Store;
use crate::verification::Verified;
use crate::{parallel, selection, time};
use client::bytes;
use std::fmt::Write as _;
use std::io;

/// The number of gaps that a row shows.
const GAPS_MAX: usize = 5;

/// Lists the backups of `shards`, the directories of a cluster's shards or the store of a group.
pub(crate) fn run(store: &Store, shards: &[String]) -> io::Result<String> {
    let rows = parallel::map(shards, |shard| {
        let mut rows = Vec::new();
        let store = store.within(shard);
        let names = archive::names(&store)?;
        let mut backups: Vec<Backup> = parallel::map(&names, |name| Backup::load(&store, name))?
            .into_iter()
            .flatten()
            .collect();
        let verified = parallel::map(&backups, |backup| Verified::load(&store, &backup.name))?;
        let open_break =
            backups.last().map(|latest| Break::open(&store, latest)).transpose()?.flatten();
        selection::join(&mut backups);
        let mut gaps = selection::gaps(&backups);
        for (index, (backup, verified)) in backups.iter().zip(verified).enumerate() {
            let next = backups.get(index + 1).map(|next| next.snapshot.position.time);
            let own: Vec<_> =
                gaps.extract_if(.., |gap| next.is_none_or(|next| gap.since < next)).collect();
            let mut text = verified.map_or("no".to_owned(), |verified| {
                format!("{}, {} keys", time::seconds(verified.time), verified.keys)
            });
            // Writing to a string cannot fail.
            if let Some(damage) = backup.damage() {
                let _ = write!(text, "; {damage}");
            }
            if let Some(open) = open_break.as_ref().filter(|open| open.backup == backup.name) {
                let _ = write!(text, "; {}", open.summary());
            }
            for gap in own.iter().take(GAPS_MAX) {
                let _ = write!(
                    text,
                    "; gap from {} to {}",
                    time::millis(gap.since),
                    time::millis(gap.until)
                );
            }
            if own.len() > GAPS_MAX {
                let _ = write!(text, "; {} more gaps", own.len() - GAPS_MAX);
            }
            let (size, end) = (bytes(backup.snapshot.bytes), time::seconds(backup.end.time));
            rows.push((naming::path(shard, &backup.name), size, end, text));
        }
        io::Result::Ok(rows)
    })?;
    let rows = rows.concat();
    if rows.is_empty() {
        crate::output::warn("The store has no backups; check its address");
    }
    let width = rows.iter().map(|row| row.0.len() + 2).max().unwrap_or(0).max(22);
    let mut table =
        format!("{:<width$}{:>10}  {:<22}verified\n", "backup", "snapshot", "reaches to");
    for (name, size, end, text) in rows {
        let _ = writeln!(table, "{name:<width$}{size:>10}  {end:<22}{text}");
    }
    Ok(table)
}
