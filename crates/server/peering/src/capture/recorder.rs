//! The writes that replace or remove entire keys.

use super::lists;
use crate::store;
use activeactive::{Key, Kind, Name, Tag, Write};
use engine::active_active::{LockedKeys, StoredKey};
use engine::changes::Removal;
use keyspace::{DbId, SHARD_COUNT};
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
    let mut names: Vec<Name> = match key.kind() {
        // Listing the elements would serialize the value.
        Some(Kind::String) => vec![Tag::String.name()],
        Some(Kind::Whole) => vec![Tag::Whole.name()],
        _ => key.elements().into_iter().map(|(name, _)| name).collect(),
    };
    names.retain(|name| name.tag() != Tag::Expiry);
    let expiry = match key.get(&Tag::Expiry.name()) {
        Some(_) => Some(Write::Assign),
        None => (deletes && key.kind().is_some()).then_some(Write::Persist),
    };
    let deletion = deletes.then(|| (Tag::Deletions.name(), Write::Remove));
    let assignments = names.into_iter().map(|name| (name, Write::Assign));
    deletion
        .into_iter()
        .chain(assignments)
        .chain(expiry.map(|write| (Tag::Expiry.name(), write)))
        .collect()
}

/// Records the removal of expired or evicted data.
pub(crate) fn record_removal(keys: &mut LockedKeys<'_>, removal: &Removal) {
    keys.with_key((removal.db, &removal.key), |key| {
        let Some((kind, members)) = &removal.members else { return record_deletion(key) };
        let tags = [member_tag(*kind), Tag::MemberExpiry];
        let names = members.iter().flat_map(|member| tags.map(|tag| tag.with(member)));
        let names = names.chain(removal.is_deleted.then(|| Tag::Expiry.name()));
        key.originate(&names.map(|name| (name, Write::Remove)).collect::<Writes>());
    });
}

/// Records the deletion of all keys of `db`, or of all databases. Takes O(keys).
pub(super) fn flush(keys: &mut LockedKeys<'_>, db: Option<DbId>) {
    for index in 0..SHARD_COUNT {
        let listed = keys.shard(index).map(|shard| store::list(shard)).unwrap_or_default();
        for id in listed.iter().filter(|id| db.is_none_or(|db| db.number() == id.db)) {
            keys.with_key((DbId::client(id.db), &id.key), |key| {
                if key.entry().is_some() {
                    record_deletion(key);
                }
            });
        }
    }
}

fn record_deletion(key: &mut StoredKey<'_>) {
    key.splice_positions(0, key.positions().map_or(0, ListRef::len), &[]);
    key.originate(&[(Tag::Deletions.name(), Write::Remove)]);
}
