//! Appends records. Only [`Writer::prepare`] and [`Writer::flush`] do I/O, so a record can be appended under a lock.

use crate::file::{Address, TierFile};
use crate::record::Record;
use crate::segment::{Segment, SegmentKind};
use crate::store::Store;
use base::disk::BLOCK_BYTES;
use base::lock::MutexGuard;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

/// The size at which the buffer is written. Its spare capacity and the aligned copy take up to twice as much again, at a time when
/// memory is scarce. A smaller buffer would waste more of the disk on padding.
const BUFFER_BYTES: usize = 384 << 10;
/// An upper bound on the padding of one write.
pub(crate) const PADDING_BYTES_MAX: u64 = 2 * BLOCK_BYTES as u64;

/// The reason why a record is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The record has new data.
    Offload,
    /// The record replaces one in a file that is being emptied, and may use the capacity reserved for that. Once that is
    /// used up by other records, no file can be emptied anymore.
    Compaction,
}

/// The store has no capacity for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the size limit is reached")]
pub struct Full;

/// The exclusive right to append to a store.
#[derive(Debug)]
pub struct Writer<'a> {
    store: &'a Store,
    active: MutexGuard<'a, Option<Arc<TierFile>>>,
}

impl Store {
    /// Waits for the right to append.
    pub fn writer(&self) -> Writer<'_> {
        Writer { store: self, active: self.active.lock() }
    }
}

impl Writer<'_> {
    /// Writes the buffer if it is large, and starts a new file if necessary. Call this before each append.
    ///
    /// # Errors
    /// Returns any I/O error. The records that were appended remain readable, and the call can be repeated.
    pub fn prepare(&mut self) -> io::Result<()> {
        match &*self.active {
            Some(file) if file.bytes() >= self.store.file_bytes_max() => self.seal()?,
            Some(file) if file.buffered_bytes() >= BUFFER_BYTES => self.flush()?,
            _ => {}
        }
        if self.active.is_none() {
            *self.active = Some(self.count_error(self.store.create_file())?);
        }
        Ok(())
    }

    /// Returns whether records of `bytes` fit into the capacity.
    pub fn has_room(&self, bytes: u64, purpose: Purpose) -> bool {
        let reserve = if purpose == Purpose::Offload { self.store.reserve_bytes() } else { 0 };
        let used = self.store.stats().file_bytes.load(Relaxed);
        used + bytes + PADDING_BYTES_MAX + reserve <= self.store.capacity_bytes()
    }

    /// Appends a record to the buffer. The caller retains the address before it releases the writer.
    ///
    /// # Errors
    /// Returns [`Full`] if the record would exceed the capacity, or [`Writer::prepare`] has not succeeded.
    pub fn append(&mut self, record: Record<'_>, purpose: Purpose) -> Result<Address, Full> {
        let (file, len) = self.active.as_ref().zip(record.encoded_len()).ok_or(Full)?;
        if !self.has_room(len.into(), purpose) {
            return Err(Full);
        }
        if purpose == Purpose::Compaction {
            self.store.stats().compacted_bytes.fetch_add(len.into(), Relaxed);
        }
        Ok(file.append(record, len))
    }

    /// Appends `bytes` as a segment.
    ///
    /// # Errors
    /// Same as [`Writer::append`].
    pub fn append_segment(
        &mut self,
        kind: SegmentKind,
        bytes: &[u8],
    ) -> Result<Arc<Segment>, Full> {
        let address = self.append(Record { key: b"", value: bytes }, Purpose::Offload)?;
        Ok(Segment::new(kind, address, self.active.clone().ok_or(Full)?))
    }

    /// Copies `record`, which a compaction has found at `address`, if it is a live segment. Returns whether it is one.
    ///
    /// # Errors
    /// Same as [`Writer::append`].
    pub fn move_segment(&mut self, address: Address, record: Record<'_>) -> Result<bool, Full> {
        let Some(segment) = self.store.owner.segments.find(address) else { return Ok(false) };
        let address = self.append(record, Purpose::Compaction)?;
        segment.move_to(address, self.active.clone().ok_or(Full)?);
        Ok(true)
    }

    /// Writes the buffer.
    ///
    /// # Errors
    /// Same as [`Writer::prepare`].
    pub fn flush(&mut self) -> io::Result<()> {
        self.count_error(self.active.as_ref().map_or(Ok(()), |file| file.flush()))
    }

    /// Seals the active file if none of its records is live, so that it can be removed. Its buffer is not needed.
    pub fn seal_if_empty(&mut self) {
        let is_empty =
            |file: &mut Arc<TierFile>| file.bytes() > 0 && file.live_bytes.load(SeqCst) == 0;
        if let Some(file) = self.active.take_if(is_empty) {
            file.is_sealed.store(true, SeqCst);
        }
    }

    fn seal(&mut self) -> io::Result<()> {
        self.flush()?;
        if let Some(file) = self.active.take() {
            file.is_sealed.store(true, SeqCst);
        }
        Ok(())
    }

    fn count_error<T>(&self, result: io::Result<T>) -> io::Result<T> {
        self.store.stats().write_errors.fetch_add(result.is_err().into(), Relaxed);
        result
    }
}
