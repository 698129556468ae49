//! What a server that is no part of a cluster runs, and a cluster would refuse (`cluster-compatibility-sample-ratio`).
//!
//! Whoever meets such a thing marks the client. The mark counts when its request ends, so that a transaction or a program is
//! one operation, however much of it is refused, and however often it begins anew.

use crate::node::Node;
use crate::notes;
use crate::session::Session;
use keyspace::Slot;
use std::sync::atomic::Ordering;

impl Node {
    /// Whether commands are examined for what a cluster would refuse. One load.
    #[inline]
    pub fn examines_for_cluster(&self) -> bool {
        self.notes.wanted() & notes::COMPATIBILITY != 0
    }

    /// A cluster would refuse what `session` runs.
    pub fn mark_incompatible(&self, session: &Session) {
        if self.examines_for_cluster() && !session.follows && !session.info.primary {
            session.info.is_incompatible.store(true, Ordering::Relaxed);
        }
    }

    /// Marks `session` if these words of what runs as one are in more than one slot.
    pub(crate) fn examine<'a>(
        &self,
        session: &Session,
        words: impl Iterator<Item = (&'a [u8], bool)>,
    ) {
        let mut slots = words.map(|(word, _)| Slot::of(word));
        if slots.next().is_some_and(|first| slots.any(|other| other != first)) {
            self.mark_incompatible(session);
        }
    }

    /// A request of `session` has ended.
    pub(crate) fn count_incompatible(&self, session: &Session) {
        if session.info.is_incompatible.swap(false, Ordering::Relaxed) {
            let percent = self.settings.cluster_compatibility_sample_ratio.get().unsigned_abs();
            self.stats.cluster_incompatible_percent.fetch_add(percent, Ordering::Relaxed);
        }
    }
}
