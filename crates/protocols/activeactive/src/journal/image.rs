//! The journal as a snapshot stores it, so that a restart or a failover loses no operation that another region needs.
//!
//! The backlog can be larger than memory, so it is never copied as a whole. Its chunks follow an [`Update`] one by one, and
//! return to disk or to memory as they are loaded. The update declares all operations missing, and only the last field
//! withdraws that. A backlog that cannot be read or stored entirely therefore causes a full sync, and never a gap.
//! In format version 4, the update itself has the operations.

use super::update::select_operations;
use super::{Journal, Update, Versions};
use crate::backlog::{Chunk, Position, Segment, Space, Spool};
use crate::codec::{Codec, Malformed};
use crate::entry::entries;
use crate::slot_map::SlotMap;
use std::collections::VecDeque;
use std::sync::Arc;

/// The names of the fields of a snapshot.
const UPDATE: &[u8] = b"redoubt-region";
const DISK_CHUNK: &[u8] = b"redoubt-region-backlog";
const MEMORY_CHUNK: &[u8] = b"redoubt-region-recent";
const VERSIONS: &[u8] = b"redoubt-region-versions";

/// The journal at one instant.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// The encoded update.
    update: Vec<u8>,
    /// The backlog that the update does not include, and the slots whose entries are valid in each part.
    segments: Vec<(Segment, SlotMap<bool>)>,
    /// The versions that hold with those segments.
    versions: Option<VecDeque<(u16, Versions)>>,
    /// A chunk could not be stored.
    has_gap: bool,
}

impl Image {
    /// Returns whether `name` is that of one of the image's fields.
    pub fn has_field(name: &[u8]) -> bool {
        [UPDATE, DISK_CHUNK, MEMORY_CHUNK, VERSIONS].contains(&name)
    }

    /// Calls `write` with the name and the value of each field.
    ///
    /// # Errors
    /// Returns the first error of `write`.
    pub fn write<E>(&self, mut write: impl FnMut(&[u8], &[u8]) -> Result<(), E>) -> Result<(), E> {
        write(UPDATE, &self.update)?;
        let mut operations = Vec::new();
        for (segment, valid) in &self.segments {
            // The spool has reported the error.
            let Some(bytes) = segment.chunk.read() else { return Ok(()) };
            operations.clear();
            select_operations(&bytes, valid, &mut operations);
            let name = match segment.chunk {
                Chunk::Disk(_) => DISK_CHUNK,
                Chunk::Memory(_) => MEMORY_CHUNK,
            };
            write(name, &operations)?;
        }
        self.versions.as_ref().map_or(Ok(()), |versions| write(VERSIONS, &versions.encode()))
    }

    /// Adds the next field of a snapshot.
    pub fn add(&mut self, name: &[u8], value: Vec<u8>, spool: &mut dyn Spool) {
        if name == UPDATE {
            self.update = value;
        } else if self.has_gap || value.is_empty() {
            // Nothing more is needed.
        } else if name == VERSIONS {
            self.versions = VecDeque::decode(&value).ok();
        } else if name == MEMORY_CHUNK {
            let bytes = Arc::new(value);
            self.add_segment(Chunk::Memory(Arc::clone(&bytes)), &bytes);
        } else if let Some(spooled) = spool.write(&value) {
            self.add_segment(Chunk::Disk(spooled), &value);
        } else {
            self.has_gap = true;
            self.segments.clear();
        }
    }

    fn add_segment(&mut self, chunk: Chunk, bytes: &[u8]) {
        let mut segment = Segment::empty(Position::default(), chunk);
        entries(bytes).for_each(|entry| segment.add(&entry));
        self.segments.push((segment, SlotMap::all(true)));
    }
}

impl Journal {
    /// Returns the image, or `None` if the journal is not in use. Reads nothing from disk.
    pub fn image(&self) -> Option<Image> {
        let mut state = self.state.lock();
        let all = SlotMap::all(true);
        let mut update = state.export_without_backlog(&all)?;
        let mut image = Image::default();
        if state.backlog.space() != Space::default() {
            image.segments = state.backlog.segments();
            image.versions = Some(update.versions.clone());
            update.declare_missing();
        }
        drop(state);
        image.update = update.encode();
        Some(image)
    }

    /// Replaces the journal with `image`.
    ///
    /// # Errors
    /// Returns an error if the image is damaged. The journal is then empty.
    pub fn restore(&self, image: &Image) -> Result<(), Malformed> {
        self.clear();
        let mut update = Update::decode(&image.update)?;
        let Some(versions) = &image.versions else {
            self.update(&update);
            return Ok(());
        };
        update.versions.clone_from(versions);
        self.update(&update);
        for (segment, valid) in &image.segments {
            if *valid == SlotMap::all(true) && self.state.lock().backlog.push_spooled(segment) {
                continue;
            }
            let Some(bytes) = segment.chunk.read() else {
                self.abandon_backlog();
                break;
            };
            let mut operations = Vec::new();
            select_operations(&bytes, valid, &mut operations);
            self.relay(&operations);
        }
        Ok(())
    }
}
