//! The journal as a snapshot stores it, so that a restart or a failover loses no operation that another region needs.
//!
//! A backlog in memory is part of an [`Update`]. One that is partly on disk can be larger than memory, so its chunks follow the
//! update one by one, and return to disk as they are loaded. The update declares all operations missing, and only the last
//! field withdraws that. A backlog that cannot be read or stored entirely therefore causes a full sync, and never a gap.

use super::update::select_operations;
use super::{Journal, Update, Versions};
use crate::backlog::{Chunk, Position, Segment, Spool};
use crate::codec::{Codec, Malformed};
use crate::entry::entries;
use crate::slot_map::SlotMap;
use std::collections::VecDeque;

/// The names of the fields of a snapshot.
const UPDATE: &[u8] = b"redoubt-region";
const CHUNK: &[u8] = b"redoubt-region-backlog";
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
        [UPDATE, CHUNK, VERSIONS].contains(&name)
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
            write(CHUNK, &operations)?;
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
        } else if let Some(spooled) = spool.write(&value) {
            let mut segment = Segment::empty(Position::default(), Chunk::Disk(spooled));
            entries(&value).for_each(|entry| segment.add(&entry));
            self.segments.push((segment, SlotMap::all(true)));
        } else {
            self.has_gap = true;
            self.segments.clear();
        }
    }
}

impl Journal {
    /// Returns the image, or `None` if the journal is not in use. Reads nothing from disk.
    pub fn image(&self) -> Option<Image> {
        let mut state = self.state.lock();
        let all = SlotMap::all(true);
        let mut image = Image { update: state.export(&all)?.encode(), ..Image::default() };
        if state.backlog.space().disk > 0 {
            image.segments = state.backlog.segments();
            image.versions = Some(state.versions(&all));
        }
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
