//! The keyspace as the store of the state machine.

use crate::capture::parse_commands;
use crate::messages;
use crate::service::Service;
use activeactive::backlog::{Spool, Spooled};
use activeactive::journal::Update;
use activeactive::store::{Access, Locked};
use activeactive::{Key, KeyId, OwnedKeyId, Store, Unavailable};
use engine::Node;
use engine::active_active::LockedKeys;
use engine::args::OwnedRequest;
use engine::connections::session::Session;
use engine::data::image::logged_key;
use engine::journal::FileSpool;
use engine::keys::KeyLocation;
use engine::pipeline::{ListenerKeys, Worker};
use keyspace::{DbId, DbKind, DbOwner, Shard, Slot, StoredEntry};
use smallvec::smallvec;
use std::sync::Arc;
use std::sync::atomic::Ordering;

const _: () = assert!(activeactive::slot_map::PARTITION_COUNT == keyspace::SHARD_COUNT);

pub(crate) struct KeyspaceStore<'n> {
    pub(crate) worker: Worker<'n>,
    session: Session,
    service: &'n Service,
    pub(crate) spool: FileSpool<'n>,
    /// The term in which the store may be used. After a role change, the data can be entirely different.
    pub(crate) term: u64,
    pub(crate) conflicts: u64,
    /// Clients are being held, but a command that was admitted earlier may still run. No key changes until it has finished.
    pub(crate) is_draining: bool,
}

impl<'n> KeyspaceStore<'n> {
    pub(crate) fn new(worker: Worker<'n>, service: &'n Service) -> KeyspaceStore<'n> {
        let session = Session::internal(&service.node);
        let spool = FileSpool::new(&service.node);
        KeyspaceStore { worker, session, service, spool, term: 0, conflicts: 0, is_draining: false }
    }

    /// Deletes the confirmed records of a shard. A primary also proposes its disputed values.
    pub(crate) fn sweep(&mut self, index: u16, horizon_us: u64) {
        let node = &*self.service.node;
        let writes = node.records_changes();
        self.worker.with_listener_keys(
            &mut self.session,
            &mut smallvec![index],
            &[],
            writes,
            |keys| {
                keys.with_data(|data| {
                    let mut keys = LockedKeys::new(node, data);
                    let disputed = node.sweep_records(
                        index,
                        keys.shard(index)?,
                        &node.journal().marks(),
                        horizon_us,
                    );
                    for (db, key, proposals) in disputed.into_iter().filter(|_| writes) {
                        keys.with_key(db, &key, |key| key.originate(&proposals));
                    }
                    Some(())
                })
            },
        );
    }
}

impl Spool for KeyspaceStore<'_> {
    fn write(&mut self, bytes: &[u8]) -> Option<Arc<dyn Spooled>> {
        self.spool.write(bytes)
    }
}

impl Store for KeyspaceStore<'_> {
    fn lock<T>(
        &mut self,
        slots: &[u16],
        access: Access,
        edits: &[(u32, &[u8])],
        action: impl FnOnce(&mut dyn Locked) -> T,
    ) -> Result<T, Unavailable> {
        if self.is_draining && access == Access::Write {
            self.worker.while_primary(true, || Some(())).ok_or(Unavailable)?;
            self.is_draining = false;
        }
        let service = self.service;
        let term = self.term;
        let node = &*self.service.node;
        let commands = edits
            .iter()
            .flat_map(|(db, bytes)| parse_commands(bytes).map(|one| (DbId::client(*db), one)));
        let commands: Vec<(DbId, OwnedRequest)> = commands.collect();
        let mut shards = slots.iter().map(|slot| Slot(*slot).shard()).collect();
        let checked = |keys: &mut ListenerKeys<'_, '_>| {
            let is_served = slots.iter().all(|slot| node.data().slots().is_served(*slot));
            let is_current = node.records_changes() && service.term.load(Ordering::Acquire) == term;
            (is_served && is_current)
                .then(|| action(&mut LockedStore { node, keys, conflicts: &mut self.conflicts }))
        };
        let writes = access == Access::Write;
        self.worker
            .with_listener_keys(&mut self.session, &mut shards, &commands, writes, checked)
            .ok_or(Unavailable)
    }

    fn update(&mut self, update: &Update) -> Result<(), Unavailable> {
        let service = self.service;
        let term = self.term;
        let apply = || {
            (service.term.load(Ordering::Acquire) == term)
                .then(|| service.node.update_journal(update))
        };
        self.worker.while_primary(!update.has_only_marks(), apply).ok_or(Unavailable)
    }
}

struct LockedStore<'a, 'k, 'n> {
    node: &'a Node,
    keys: &'a mut ListenerKeys<'k, 'n>,
    conflicts: &'a mut u64,
}

impl Locked for LockedStore<'_, '_, '_> {
    fn with_key(&mut self, id: KeyId<'_>, action: &mut dyn FnMut(&mut dyn Key)) {
        let node = self.node;
        let location = KeyLocation::of(id.key);
        if let Some(db) = node.db_layout().client(id.db).filter(|_| location.slot.0 == id.slot) {
            self.keys.with_data(|data| {
                LockedKeys::new(node, data)
                    .with_located_key(db, id.key, location, |key| action(key))
            });
        }
    }

    fn prefetch(&mut self, ids: &mut dyn Iterator<Item = KeyId<'_>>) {
        let locate =
            |id: KeyId<'_>| (DbId::client(id.db), KeyLocation::in_slot(id.key, Slot(id.slot)));
        self.keys.prefetch(&ids.map(locate).collect::<Vec<_>>());
    }

    fn keys(&mut self, partition: u16) -> Vec<OwnedKeyId> {
        self.keys
            .with_data(|data| data.shard(partition).map(|(shard, _)| list(shard)))
            .unwrap_or_default()
    }

    fn run(&mut self, id: KeyId<'_>, commands: &[u8]) -> bool {
        // A filter that both regions have created still gets the items that follow its header.
        let failed =
            parse_commands(commands).filter(|one| !self.keys.run(DbId::client(id.db), id.key, one));
        failed.count() == 0
    }

    fn deliver(&mut self, body: &[u8]) {
        // A message may be lost, so one that a later version has added is skipped.
        let _ = messages::deliver(self.keys, body);
    }

    fn report_conflicts(&mut self, id: KeyId<'_>, count: u64) {
        *self.conflicts += count;
        let settings = self.node.settings();
        if settings.region_log_conflicts.get() {
            let key = logged_key(id.key, settings.hide_user_data_from_log.get());
            let db = id.db;
            tracing::info!(
                "Conflict in key \"{key}\" of database {db}: discarded {count} of the concurrent writes of two regions"
            );
        }
    }
}

/// Returns the keys of `shard` that have a value or records, in ascending order.
pub(crate) fn list(shard: &Shard) -> Vec<OwnedKeyId> {
    let mut keys = Vec::new();
    for (id, entries) in shard.all_dbs().filter(|(id, _)| id.owner() == DbOwner::Clients) {
        if id == id.base().records() || id.kind() == DbKind::Client {
            let db = id.base().number();
            let names = entries.iter().map(StoredEntry::key);
            keys.extend(names.map(|key| OwnedKeyId { slot: Slot::of(key).0, db, key: key.into() }));
        }
    }
    keys.sort_unstable();
    keys.dedup();
    keys
}
