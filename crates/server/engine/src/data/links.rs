//! Links between keys: a value of an extension can name other keys that its commands also access.
//!
//! The destination of a time series compaction rule is such a key. A link is valid only while both values name each
//! other, so deleting or overwriting a key needs no access to the other one.
//!
//! A command with [`Flag::FollowsLinks`] locks the linked keys of its own keys before it runs. Links change only under
//! the locks of the keys that hold them, so they stay the same from then on. A linked key may be in the middle of a
//! MIGRATE: in a cluster it then migrates together with the named key, and elsewhere the transfer ends the link.

use crate::args::Request;
use crate::command::CommandEntry;
use crate::data::key_location::KeyLocation;
use crate::keys::{Keys, extension_value};
use crate::node::Node;
use keyspace::{DbId, Entry, Keyspace, LockSet, Shard};
use smallvec::SmallVec;
use spec::Flag;
use std::collections::BTreeSet;
use structures::ValueMut;
use values::{Object, Relink};

/// Returns the keys that the value of `entry` names.
pub fn linked_keys(entry: &Entry) -> Vec<&[u8]> {
    extension_value(entry).map(|value| value.linked_keys()).unwrap_or_default()
}

/// Applies `change` to the value of an entry that is not stored yet.
pub fn relink(mut entry: Entry, change: Relink<'_>) -> Entry {
    if let Some(new) = extension_value(&entry).and_then(|value| value.relinked(change))
        && let ValueMut::Boxed(Object::Extension(value)) = entry.value_mut()
    {
        *value = new;
    }
    entry
}

/// Returns `key` and all keys of `shard` that valid links connect to it in database `db`.
pub fn group(shard: &Shard, db: DbId, key: &[u8]) -> BTreeSet<Box<[u8]>> {
    let links = |key: &[u8]| shard.find(db, Keyspace::hash(key), key)?.resident().map(linked_keys);
    let mut group = BTreeSet::from([key.into()]);
    let mut pending = vec![key];
    while let Some(member) = pending.pop() {
        for other in links(member).unwrap_or_default() {
            if links(other).is_some_and(|back| back.contains(&member)) && group.insert(other.into())
            {
                pending.push(other);
            }
        }
    }
    group
}

impl Keys<'_> {
    /// Updates the value that was moved from `from` to `to`, and the values that are linked to it.
    pub fn rename_links(&mut self, from: &[u8], to: &[u8]) {
        let Some(value) = self.peek(to).and_then(extension_value).cloned() else { return };
        self.relink(to, Relink::Renamed(to));
        for other in value.linked_keys() {
            self.relink(other, Relink::PeerRenamed { from, to });
        }
    }

    fn relink(&mut self, key: &[u8], change: Relink<'_>) {
        let new = self.peek(key).and_then(extension_value).and_then(|value| value.relinked(change));
        if let Some(new) = new
            && let Some(mut change) = self.change(key)
            && let ValueMut::Boxed(Object::Extension(value)) = change.value_mut()
        {
            *value = new;
        }
    }
}

impl Node {
    /// Returns the shards of the keys that `request` reaches through links. Its own keys must be locked.
    ///
    /// `db` is `None` for a command in a transaction, where earlier commands can select another database or delete the
    /// key.
    pub(crate) fn linked_shards(
        &self,
        locks: &mut LockSet<'_>,
        db: Option<DbId>,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> SmallVec<[u16; 8]> {
        let mut shards = SmallVec::new();
        if !command.flags.has(Flag::FollowsLinks) {
            return shards;
        }
        let mut add = |key: &[u8]| shards.push(Keyspace::shard_of(key));
        for (_, key) in command.keys(request) {
            let location = KeyLocation::of(key);
            let Some(shard) = locks.shard(location.shard()) else { continue };
            let find = |db| shard.find(db, location.hash, key)?.resident();
            let entry = db.and_then(find);
            if db.is_some() {
                entry.into_iter().flat_map(linked_keys).for_each(&mut add);
            } else {
                shard
                    .all_dbs()
                    .filter_map(|(db, _)| find(db))
                    .flat_map(linked_keys)
                    .for_each(&mut add);
            }
            // A key with an expiry may be gone by the time that the command looks it up, and is then created again.
            let may_be_missing = entry.is_none_or(|entry| entry.expire_at().is_some());
            if may_be_missing && command.flags.has(Flag::CreatesLinkedKeys) {
                for (_, state) in self.data().extensions().iter() {
                    state.companion_keys(self.settings(), key).iter().for_each(|key| add(key));
                }
            }
        }
        shards
    }

    /// Adds the shards that `requests` reach through links to `locks`, without blocking.
    ///
    /// # Errors
    /// Returns the reason why a shard is not available. The caller releases its locks and retries.
    pub(crate) fn lock_links<'r>(
        &self,
        locks: &mut LockSet<'_>,
        db: Option<DbId>,
        requests: impl IntoIterator<Item = (&'static CommandEntry, Request<'r>)>,
    ) -> Result<(), LinkError> {
        let reservations = self.data().reservations();
        for (command, request) in requests {
            let shards = self.linked_shards(locks, db, command, request);
            if !locks.extend(&shards) {
                return Err(LinkError::Contended);
            }
            if reservations.holds_back(|| shards.iter().any(|&shard| reservations.holds(shard))) {
                return Err(LinkError::Reserved);
            }
        }
        Ok(())
    }
}

/// The reason why the shard of a linked key is not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkError {
    /// Another thread holds its lock.
    Contended,
    /// A script has reserved it.
    Reserved,
}
