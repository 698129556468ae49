//! The writes that replace or remove entire keys.

use super::lists;
use activeactive::slot_map::SLOT_COUNT;
use activeactive::{Key, Kind, Name, Tag, Write};
use engine::active_active::{LockedKeys, StoredKey};
use engine::changes::Removal;
use keyspace::{Db, DbId, SHARD_COUNT};
use smallvec::SmallVec;
use values::{List, ListRef};

pub(super) type Writes = SmallVec<[(Name, Write); 1]>;

/// Returns the tag of the members of a collection of type `kind`.
pub(super) fn member_tag(kind: values::Kind) -> Tag {
    match kind {
        values::Kind::Set => Tag::Member,
        values::Kind::SortedSet => Tag::Score,
        _ => Tag::Field,
    }
}

/// Returns the writes that create the key's current value, after a deletion if `deletes` is set. Takes O(elements).
pub(super) fn replacement(key: &mut StoredKey<'_>, deletes: bool) -> Writes {
    let positions = key.view::<List>().map(lists::derived).unwrap_or_default();
    key.splice_positions(0, key.positions().map_or(0, ListRef::len), &positions);
    let mut writes = Writes::with_capacity(key.size() + 1);
    writes.extend(deletes.then(|| (Tag::Deletions.name(), Write::Remove)));
    match key.kind() {
        // Listing the elements would serialize the value.
        Some(Kind::String) => writes.push((Tag::String.name(), Write::Assign)),
        Some(Kind::Whole) => writes.push((Tag::Whole.name(), Write::Assign)),
        _ => key.each_element(&mut |name, _| {
            if name.tag() != Tag::Expiry {
                writes.push((name.clone(), Write::Assign));
            }
        }),
    }
    let expiry = match key.get(&Tag::Expiry.name()) {
        Some(_) => Some(Write::Assign),
        None => (deletes && key.kind().is_some()).then_some(Write::Persist),
    };
    writes.extend(expiry.map(|write| (Tag::Expiry.name(), write)));
    writes
}

/// Records the removal of expired or evicted data. Each starts with a request, which a region with a later expiry answers.
pub(crate) fn record_removal(keys: &mut LockedKeys<'_>, removal: &Removal) {
    keys.with_key(removal.db, &removal.key, |key| {
        let Some((kind, members)) = &removal.members else {
            drop_positions(key);
            let request = (Tag::Expiry.name(), Write::Request);
            return key.originate(&[request, (Tag::Deletions.name(), Write::Remove)]);
        };
        let mut writes = Writes::new();
        for member in members {
            writes.push((Tag::MemberExpiry.with(member), Write::Request));
            writes.push((member_tag(*kind).with(member), Write::Remove));
            writes.push((Tag::MemberExpiry.with(member), Write::Remove));
        }
        writes.extend(removal.is_deleted.then(|| (Tag::Expiry.name(), Write::Remove)));
        key.originate(&writes);
    });
}

/// Records the deletion of all keys of `db`, or of all databases. Takes O(lists and keys with records).
///
/// Another region deletes the keys one by one, because some may have concurrent writes. Unless the flush `is_atomic`, it
/// therefore locks one shard at a time.
pub(super) fn flush(keys: &mut LockedKeys<'_>, db: Option<DbId>, is_atomic: bool) {
    for index in 0..SHARD_COUNT {
        let Some(shard) = keys.shard(index) else { continue };
        let flushed = shard.dbs().map(|(id, _)| id).filter(|id| db.is_none_or(|db| db == *id));
        for db in flushed.collect::<Vec<_>>() {
            if !is_atomic {
                keys.split_transaction(index);
            }
            flush_shard(keys, index, db);
        }
    }
}

fn flush_shard(keys: &mut LockedKeys<'_>, index: u16, db: DbId) -> Option<()> {
    let slots = keys.node.data().slots();
    let shard = keys.shard(index)?;
    let names =
        |db: DbId| shard.db(db).into_iter().flat_map(Db::iter).map(|one| one.key().to_vec());
    // Any key of the shard can carry the operations to the replicas.
    let carrier = names(db).next()?;
    for name in names(db.records()).chain(names(db.positions())).collect::<Vec<_>>() {
        keys.with_key(db, &name, |key| {
            drop_positions(key);
            if !key.has_element_records() {
                key.clear_records();
            } else if key.entry().is_some() {
                // Its operation lists the increments that it removes.
                key.originate(&[(Tag::Deletions.name(), Write::Remove)]);
            }
        });
    }
    let own = (index..SLOT_COUNT).step_by(SHARD_COUNT.into()).filter(|slot| slots.is_served(*slot));
    keys.with_key(db, &carrier, |key| key.originate_flush(own))
}

fn drop_positions(key: &mut StoredKey<'_>) {
    key.splice_positions(0, key.positions().map_or(0, ListRef::len), &[]);
}
