//! The records produced by a snapshot scan. Keys are encoded under their shard lock, and their long strings are
//! compressed later, without the lock, when they are written.

use super::cold::{self, ColdQueue};
use super::fragmented::FragmentedRecord;
use super::shared::SharedRecord;
use super::spool::{Limits, Spool};
use base::lock::{Mutex, Rank};
use engine::data::access::AccessClock;
use engine::data::image;
use engine::persistence::snapshot_queues::SnapshotQueues;
use keyspace::{DbId, Entry, Record, Recorder, Residence, StoredEntry, Visitor};
use rdb::{Attributes, DataTypes, Dialect, Encoder};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use values::fragment::CollectionHeader;

/// The size of in-memory records above which they are spilled to a file in the data directory.
pub const SPILL_BYTES: usize = 64 << 20;

/// The size of in-memory records above which writers wait for the spill file. If that file cannot be written, the scan
/// is aborted to avoid running out of memory.
pub const QUEUE_BYTES_MAX: usize = 512 << 20;

/// The number of record bytes that are buffered before they are written to the sink.
pub(super) const FLUSH_BYTES: usize = 64 << 10;

/// The memory limits of a scan.
pub(super) const LIMITS: Limits = Limits { spill_bytes: SPILL_BYTES, max_bytes: QUEUE_BYTES_MAX };

/// The encoding options for keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoding {
    /// Whether long strings are compressed.
    pub(super) compression: bool,
    /// The RDB dialect.
    pub(super) dialect: Dialect,
    /// The value types of the extensions.
    pub(super) types: DataTypes,
}

impl Encoding {
    /// Returns an encoder that defers compression.
    pub(super) fn draft_encoder(self) -> Encoder {
        Encoder::deferring_compression(self.compression).with_dialect(self.dialect)
    }

    /// Returns an encoder that compresses immediately.
    pub(super) fn compressor(self) -> Encoder {
        Encoder::new(self.compression).with_dialect(self.dialect)
    }
}

/// Encoded keys.
#[derive(Debug)]
pub(super) struct Records {
    draft_encoder: Mutex<Encoder>,
    /// Compresses the long strings of large collections. Only the scan thread locks it.
    pub(super) compressor: Mutex<Encoder>,
    pub(super) form: Encoding,
    keys: AtomicU64,
    /// The access clock, if LRU or LFU data is saved with the keys.
    clock: Option<AccessClock>,
    pub(super) spool: Spool,
    shared: Mutex<VecDeque<SharedRecord>>,
    pub(super) cold: Mutex<ColdQueue>,
}

impl Records {
    /// Creates an empty set of records. `queues` accounts for pending bytes. With a `clock`, LRU or LFU data is saved.
    pub(super) fn new(
        form: Encoding,
        clock: Option<AccessClock>,
        limits: Limits,
        queues: Arc<SnapshotQueues>,
    ) -> Records {
        Records {
            draft_encoder: Mutex::new(Rank::SnapshotScan, form.draft_encoder()),
            compressor: Mutex::new(Rank::SnapshotScan, form.compressor()),
            form,
            keys: AtomicU64::new(0),
            clock,
            spool: Spool::new(limits, queues),
            shared: Mutex::new(Rank::SnapshotScan, VecDeque::new()),
            cold: Mutex::new(Rank::SnapshotScan, ColdQueue::default()),
        }
    }

    /// Returns the attributes of `entry`. Its access data is the current one, not that at the snapshot point.
    pub(super) fn attributes(&self, entry: &Entry) -> Attributes {
        let used = self.clock.map(|clock| clock.at(base::clock::unix()).attributes(entry.access()));
        Attributes { expire_at: entry.expire_at(), ..used.unwrap_or_default() }
    }

    /// Returns the next large value whose record has not been written yet.
    pub(super) fn next_shared(&self) -> Option<SharedRecord> {
        self.shared.lock().pop_front()
    }

    /// Queues a reference to a large value. If a writer is about to modify the value, the reference may be all that
    /// keeps the old data alive. That data was already in memory, so it causes no backpressure. As after a fork,
    /// writers copy only what they modify, once per scan.
    fn queue_shared(&self, mut shared: SharedRecord, visitor: Visitor) {
        if visitor == Visitor::SnapshotScan {
            (shared.copied_bytes, shared.retained_bytes) = (0, 0);
        }
        self.spool.hold(shared.copied_bytes);
        self.spool.keep(shared.retained_bytes);
        self.shared.lock().push_back(shared);
    }

    /// See [`Encoder::reduced_streams`].
    pub(super) fn reduced_streams(&self) -> u64 {
        let drafted = self.draft_encoder.lock().reduced_streams();
        drafted + self.compressor.lock().reduced_streams()
    }

    /// Returns the number of keys recorded.
    pub(super) fn keys(&self) -> u64 {
        self.keys.load(Ordering::Acquire)
    }
}

/// The adapter through which a scan adds records.
pub(super) struct RecordSink(pub(super) Arc<Records>);

impl Recorder for RecordSink {
    fn record(&self, db: DbId, entry: &mut Entry, visitor: Visitor) {
        self.0.keys.fetch_add(1, Ordering::AcqRel);
        let attributes = self.0.attributes(entry);
        if let Residence::Cold(cold) = StoredEntry::new(entry).residence() {
            let value = cold.detach();
            self.0.spool.hold(cold::queued_bytes(&value));
            return self.0.cold.lock().push(db, attributes, value);
        }
        if let Some(shared) = SharedRecord::of(db, entry, attributes) {
            return self.0.queue_shared(shared, visitor);
        }
        let mut encoder = self.0.draft_encoder.lock();
        self.0.spool.append(db, |draft| {
            draft.add(&mut encoder, |encoder, out| {
                encode(encoder, self.0.form.types, entry, &attributes, out);
            });
        });
    }

    fn begin(&self, db: DbId, entry: &Entry, outline: CollectionHeader) -> Arc<dyn Record> {
        self.0.keys.fetch_add(1, Ordering::AcqRel);
        Arc::new(FragmentedRecord::new(Arc::clone(&self.0), db, entry, outline))
    }

    fn is_full(&self) -> bool {
        self.0.spool.memory_bytes() >= FLUSH_BYTES
            || !self.0.shared.lock().is_empty()
            || self.0.cold.lock().has_full_batch()
    }

    fn is_lagging(&self) -> bool {
        self.0.spool.is_lagging()
    }
}

fn encode(
    encoder: &mut Encoder,
    types: DataTypes,
    entry: &Entry,
    attributes: &Attributes,
    out: &mut Vec<u8>,
) {
    encoder.encode_key(out, entry.key(), image::saved(entry, types), attributes);
    for (member, at) in image::expiring_members(entry) {
        encoder.encode_member_expiry(out, member, at);
    }
}
