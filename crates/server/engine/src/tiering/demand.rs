//! The memory that a request needs for its cold values, which their stubs show before anything is read.

use super::TierKey;
use super::key::KeyId;
use super::readers::large_bytes;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::data::key_location::KeyLocation;
use crate::node::Node;
use base::Millis;
use keyspace::{DbId, Shard};
use std::collections::BTreeSet;

/// The percentage of `maxmemory` that the values of one request may displace.
const DISPLACED_PERCENT_MAX: u64 = 75;
/// The largest margin for a read under the shard locks.
const UNPACED_MARGIN_BYTES_MAX: usize = 8 << 20;

/// The size of a cold value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColdSize {
    pub(crate) disk_bytes: u64,
    pub(crate) memory_bytes: u64,
}

/// The cold values of a command or a transaction.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// The distinct values, in the order of their first use.
    pub(crate) values: Vec<(TierKey, ColdSize)>,
    seen: BTreeSet<KeyId>,
    pub(crate) total_bytes: u64,
    /// The values that commands may change. They stay in memory until their shards are unlocked.
    changed_bytes: u64,
    /// The most that one command needs.
    command_bytes_max: u64,
}

/// Returns the keys whose values `request` accesses.
pub(crate) fn needed_keys<'a>(
    command: &'static CommandEntry,
    request: Request<'a>,
) -> impl Iterator<Item = &'a [u8]> {
    let keys = command.keys(request);
    keys.filter_map(move |(spec, key)| command.accesses_values(spec, request).then_some(key))
}

impl ColdSize {
    /// Returns the size of the value of `key` if it is on disk, and has not expired by `now`.
    pub(crate) fn of(
        shard: &Shard,
        db: DbId,
        location: KeyLocation,
        key: &[u8],
        now: Millis,
    ) -> Option<ColdSize> {
        let cold = shard.find(db, location.hash, key).filter(|entry| entry.is_live(now))?.cold()?;
        Some(ColdSize { disk_bytes: cold.disk_bytes(), memory_bytes: cold.memory_bytes() })
    }
}

impl Demand {
    /// Adds the values of a command in `db`. `size_of` looks up a key.
    pub(crate) fn add(
        &mut self,
        db: DbId,
        command: &'static CommandEntry,
        request: Request<'_>,
        mut size_of: impl FnMut(KeyLocation, &[u8]) -> Option<ColdSize>,
    ) {
        let mut bytes = 0;
        for key in needed_keys(command, request) {
            let location = KeyLocation::of(key);
            let Some(size) = size_of(location, key) else { continue };
            bytes += size.memory_bytes;
            if self.seen.insert((db, location.hash)) {
                self.total_bytes += size.memory_bytes;
                self.values.push((TierKey { db, location, name: key.into() }, size));
            }
        }
        self.command_bytes_max = self.command_bytes_max.max(bytes.min(self.total_bytes));
        if command.may_change {
            self.changed_bytes += bytes;
        }
    }

    /// Like [`Demand::add`], for a thread that holds no shard lock. Includes expired keys, which a replayed command still accesses.
    pub(crate) fn add_unlocked(
        &mut self,
        node: &Node,
        db: DbId,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) {
        self.add(db, command, request, |location, key| {
            ColdSize::of(
                &node.data().keyspace().lock(location.shard()),
                db,
                location,
                key,
                Millis(0),
            )
        });
    }

    /// Returns the size of the values that are in memory together if the request reads them itself.
    pub(crate) fn peak_bytes(&self) -> usize {
        let bytes = self.total_bytes.min(self.changed_bytes + self.command_bytes_max);
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Returns the free memory that the request needs to read the values itself. Such a read cannot wait or stop, and the
    /// memory of other threads and the allocator's unused pages grow meanwhile.
    pub(crate) fn unpaced_bytes(&self) -> usize {
        let bytes = self.peak_bytes();
        bytes.saturating_add(UNPACED_MARGIN_BYTES_MAX.min(bytes / 4))
    }

    /// Returns whether the request may read the values under its locks: none is large, and every thread could read as much at once.
    pub(crate) fn is_small(&self, node: &Node) -> bool {
        if self.values.is_empty() {
            return true;
        }
        let levels = node.levels();
        let threads = node.connections().loops().mailboxes().len() as u64 + 1;
        let share = levels.critical().saturating_sub(node.process_bytes()) / threads;
        let large_bytes = large_bytes(node);
        self.peak_bytes() as u64 <= share.max(levels.unreserved() as u64)
            && self.values.iter().all(|(_, size)| size.memory_bytes <= large_bytes)
    }

    /// Returns whether offloading may make room for all values at once, next to the request's `resident_bytes`.
    pub(crate) fn fits_together(&self, node: &Node, resident_bytes: u64) -> bool {
        self.total_bytes + resident_bytes <= displaced_bytes_max(node)
    }

    /// Returns whether offloading may make room for the values of each command in turn.
    pub(crate) fn fits_in_turn(&self, node: &Node) -> bool {
        self.command_bytes_max <= displaced_bytes_max(node)
    }
}

fn displaced_bytes_max(node: &Node) -> u64 {
    node.memory().process().maxmemory_bytes() / 100 * DISPLACED_PERCENT_MAX
}
