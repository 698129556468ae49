//! Starts the journal of a primary whose data has none: that of a plain server, or of a region in format version 3.

use crate::store::list;
use activeactive::journal::Update;
use activeactive::upgrade::Upgrade;
use activeactive::{Key, Marks, SlotMap, Tag};
use base::{clock, random};
use engine::Node;
use engine::active_active::{LockedKeys, StoredKey};
use engine::effects::Effects;
use keyspace::{DbId, Keyspace, SHARD_COUNT};
use values::ListRef;

/// The key whose only record holds the marks of format version 3.
const MARKS_KEY: &[u8] = b"marks";

/// Starts the journal. No command runs meanwhile.
pub(crate) fn start_journal(node: &Node) {
    let marks = with_shard(node, Keyspace::shard_of(MARKS_KEY), |keys| {
        keys.with_key(DbId::MARKS, MARKS_KEY, |key| key.record(&Tag::Whole.name()))?
    });
    let stamp = |heard| node.journal().stamp(clock::unix_us().max(heard));
    match marks.and_then(|marks| Upgrade::new(&marks, stamp).ok()) {
        Some(upgrade) => convert(node, upgrade),
        None => adopt(node),
    }
}

/// Declares the existing keys stable. They need no records, and reach the other regions in a full sync.
fn adopt(node: &Node) {
    node.delete_internal_databases();
    let count = node.data().key_count() as u64;
    let marks = Marks::adopted(random::system_u64(), count);
    node.update_journal(&Update::reset(&SlotMap::all(true), marks));
    if count > 0 {
        tracing::info!("Sending {count} existing keys to the other regions in a full sync");
    }
}

/// Takes O(keys).
fn convert(node: &Node, mut upgrade: Upgrade) {
    for index in 0..SHARD_COUNT {
        with_shard(node, index, |keys| {
            for id in list(keys.shard(index)?) {
                keys.with_key(DbId::client(id.db), &id.key, |key| {
                    convert_key(&mut upgrade, id.slot, key);
                });
            }
            Some(())
        });
    }
    node.update_journal(&upgrade.finish());
    with_shard(node, Keyspace::shard_of(MARKS_KEY), |keys| {
        keys.with_key(DbId::MARKS, MARKS_KEY, |key| key.set_record(&Tag::Whole.name(), None))
    });
    tracing::info!(
        "Converted the state of active-active replication; the regions exchange one full sync"
    );
}

fn convert_key(upgrade: &mut Upgrade, slot: u16, key: &mut StoredKey<'_>) {
    if key.is_document() {
        key.splice_positions(0, key.positions().map_or(0, ListRef::len), &[]);
    }
    upgrade.convert(slot, key);
}

fn with_shard<T>(
    node: &Node,
    index: u16,
    action: impl FnOnce(&mut LockedKeys<'_>) -> Option<T>,
) -> Option<T> {
    node.with_locked_shard(&mut Effects::default(), index, |data| {
        action(&mut LockedKeys::new(node, data))
    })
}
