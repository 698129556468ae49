//! Removes the backups that no time within the retention period needs.
//!
//! The newest complete backup that is older than the period is the base for the period's start. It stays, with all later
//! backups, the newest verified one, and the last one before a [`Break`]. Retention reads only backups older than the period.

use crate::archive::{self, Backup};
use crate::history_break::Break;
use crate::naming;
use crate::output;
use crate::store::Store;
use crate::verification::Summary;
use base::Millis;
use std::io;

/// Removes the backups that no time from `since` on needs. Returns early when `is_stopped` returns true.
pub(crate) fn run(store: &Store, since: Millis, is_stopped: impl Fn() -> bool) -> io::Result<()> {
    let mut old = archive::names(store)?;
    old.retain(|name| naming::time_of(name).is_some_and(|time| time <= since));
    while old.len() > 1
        && let Some(base) = old.pop()
    {
        if Backup::load(store, &base)?.is_none_or(|backup| !backup.has_snapshot) {
            continue;
        }
        let verified = Summary::load(store)?.newest;
        let before_break = Break::load(store)?.map(|recorded| recorded.backup);
        old.retain(|name| *name != verified && Some(name) != before_break.as_ref());
        for name in old.iter().take_while(|_| !is_stopped()) {
            // While the next snapshot was being transferred, only this log recorded exact times.
            if Backup::load(store, name)?.is_none_or(|backup| backup.end.time <= since) {
                // Without its description, what remains after an interruption is not listed, and is removed later.
                store.within(name).remove([archive::DESCRIPTION.to_owned()])?;
                store.clear(name)?;
                output::print(&format!("Removed the backup {}\n", store.path(name)));
            }
        }
        break;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::Fixture;
    use crate::store::memory::Memory;

    /// Backups start at 100, 200, 300 and 400 s. The log of each overlaps the next by 10 s.
    fn check(since_s: u64, verified_s: &[u64], expected_s: &[u64]) {
        let (_, store) = Memory::store();
        for second in [100, 200, 300, 400] {
            Fixture::new(&store, second * 1000, 0).append(second * 1000 + 110_000, 1);
        }
        let name = |second: &u64| naming::name(Millis(second * 1000));
        // Snapshots that were interrupted.
        for second in [150, 350] {
            store.within(&name(&second)).put(archive::SNAPSHOT, b"").unwrap();
        }
        for second in verified_s {
            store.within(&name(second)).put("verified", b"time 1\nkeys 0\ndigest 0\n").unwrap();
        }
        run(&store, Millis(since_s * 1000), || false).unwrap();
        let expected: Vec<_> = expected_s.iter().map(name).collect();
        assert_eq!(archive::names(&store).unwrap(), expected, "{since_s}");
    }

    #[test]
    fn the_base_of_the_period_and_all_later_backups_stay() {
        check(199, &[], &[100, 150, 200, 300, 350, 400]);
        check(209, &[], &[100, 200, 300, 350, 400]);
        check(210, &[], &[200, 300, 350, 400]);
        check(360, &[], &[300, 350, 400]);
        check(9_999, &[], &[400]);
    }

    #[test]
    fn a_backup_without_its_snapshot_does_not_replace_an_older_one() {
        let (_, store) = Memory::store();
        Fixture::new(&store, 100, 0);
        Fixture::new(&store, 200, 0).store.remove([archive::SNAPSHOT.to_owned()]).unwrap();
        run(&store, Millis(9_999), || false).unwrap();
        assert_eq!(archive::names(&store).unwrap().len(), 2);
    }

    #[test]
    fn the_newest_verified_backup_stays() {
        check(9_999, &[100, 200], &[200, 400]);
        check(9_999, &[100, 400], &[400]);
    }
}
