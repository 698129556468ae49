//! `redoubt backup list`: one row for each backup. Its last column has the damage, break and gaps of the backup.

use crate::archive::{self, Backup};
use crate::history_break::Break;
use crate::naming;
use crate::store::Store;
use crate::verification::Verified;
use crate::{parallel, selection, time};
use client::bytes;
use std::io;

/// The number of gaps that a row shows.
const GAPS_MAX: usize = 5;

/// The columns of one backup.
#[derive(Clone)]
struct Row {
    name: String,
    size: String,
    end: String,
    verified: String,
    notes: String,
}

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
            let verified = verified.map_or("no".to_owned(), |verified| {
                format!("{}, {} keys", time::seconds(verified.time), verified.keys)
            });
            let mut notes = Vec::from_iter(backup.damage());
            if let Some(open) = open_break.as_ref().filter(|open| open.backup == backup.name) {
                notes.push(open.summary());
            }
            for gap in own.iter().take(GAPS_MAX) {
                notes.push(format!(
                    "gap from {} to {}",
                    time::millis(gap.since),
                    time::millis(gap.until)
                ));
            }
            if own.len() > GAPS_MAX {
                notes.push(format!("{} more gaps", own.len() - GAPS_MAX));
            }
            rows.push(Row {
                name: naming::path(shard, &backup.name),
                size: bytes(backup.snapshot.bytes),
                end: time::seconds(backup.end.time),
                verified,
                notes: notes.join("; "),
            });
        }
        io::Result::Ok(rows)
    })?;
    let rows = rows.concat();
    if rows.is_empty() {
        crate::output::warn("The store has no backups; check its address");
    }
    Ok(table(&rows))
}

fn table(rows: &[Row]) -> String {
    let header = Row {
        name: "backup".to_owned(),
        size: "snapshot".to_owned(),
        end: "reaches to".to_owned(),
        verified: "verified".to_owned(),
        notes: "notes".to_owned(),
    };
    let rows = || std::iter::once(&header).chain(rows);
    let name_width = rows().map(|row| row.name.len() + 2).max().unwrap_or(0).max(22);
    let verified_width = rows().map(|row| row.verified.len()).max().unwrap_or(0);
    let mut table = String::new();
    for Row { name, size, end, verified, notes } in rows() {
        let line =
            format!("{name:<name_width$}{size:>10}  {end:<22}{verified:<verified_width$}  {notes}");
        table.push_str(line.trim_end());
        table.push('\n');
    }
    table
}
