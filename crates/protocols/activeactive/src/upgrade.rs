//! Converts the state of format version 3, which has records and marks, but no journal.
//!
//! Its records list the writes that they have superseded, so a [join](crate::key) needs no version vector for them. The
//! conversion counts as one write to every slot that has no operation, which makes every other region get a full sync.

use crate::codec::{Codec, Malformed};
use crate::element::Element;
use crate::journal::{Update, Versions};
use crate::marks::Marks;
use crate::name::{Name, Tag};
use crate::slot_map::{SLOT_COUNT, SlotMap};
use crate::stamp::{Stamp, Version};
use crate::store::Key;
use std::collections::BTreeSet;

/// The marks of format version 3: the lineage and `heard`, `complete` and `stable`, and whether they are partial.
type OldMarks = (((u64, u64), (u64, u64)), bool);

/// A conversion in progress.
#[derive(Debug)]
pub struct Upgrade {
    marks: SlotMap<Marks>,
    stamp: Stamp,
    /// The writers with writes after `heard`. Nearly all such writes are those of this region.
    writers: BTreeSet<u32>,
}

impl Upgrade {
    /// Starts the conversion of data with the encoded `marks`. `stamp` returns a new timestamp after a given time.
    ///
    /// # Errors
    /// Returns an error if the marks are invalid.
    pub fn new(marks: &[u8], stamp: impl FnOnce(u64) -> Stamp) -> Result<Upgrade, Malformed> {
        let marks = SlotMap::<OldMarks>::decode(marks)?.map(
            |&(((lineage, heard), (complete, stable)), is_partial)| Marks {
                heard,
                complete,
                stable,
                is_partial,
                is_shared: stable > 0,
                ..Marks::new(lineage)
            },
        );
        let stamp =
            stamp(marks.values().map(|marks| marks.heard.saturating_add(1)).max().unwrap_or(0));
        Ok(Upgrade { marks, stamp, writers: BTreeSet::new() })
    }

    /// Converts the records of a key of `slot`.
    pub fn convert(&mut self, slot: u16, key: &mut dyn Key) {
        let heard = self.marks.get(slot).heard;
        let mut document = Element::default();
        for name in key.record_names().iter().filter(|name| name.tag() != Tag::Deletions) {
            let mut element = Element::load(key.record(name).as_deref());
            let unheard = element.contributions().filter(|stamp| stamp.time > heard);
            self.writers.extend(unheard.map(|stamp| stamp.writer));
            match name.tag() {
                Tag::JsonRoot => {
                    element.dots.iter_mut().for_each(|dot| dot.value = None);
                    (document.resets, document.dots) = (element.resets, element.dots);
                    key.set_record(name, None);
                }
                Tag::JsonMember => {
                    document.edits.add(self.stamp);
                    key.set_record(
                        name,
                        Element { resets: element.resets, ..Element::default() }
                            .record()
                            .as_deref(),
                    );
                }
                _ => {}
            }
        }
        if !key.is_document() {
            document.supersede(|_| true);
        }
        let name: Name = Tag::Whole.name();
        if !document.is_empty() && key.record(&name).is_none() {
            key.set_record(&name, document.record().as_deref());
        }
    }

    /// Returns the update that starts the journal.
    pub fn finish(self) -> Update {
        let mut seen = Version::default();
        seen.add(self.stamp);
        Update {
            marks: self.marks.map(|marks| Some(*marks)),
            replaced: SlotMap::all(true),
            versions: (0..SLOT_COUNT)
                .map(|slot| (slot, Versions::without_operations(seen.clone())))
                .collect(),
            writers: self.writers.into_iter().chain([self.stamp.writer]).collect(),
            ..Update::default()
        }
    }
}
