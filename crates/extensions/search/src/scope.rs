//! The keys that a query may return: those in the slots that this node replies for, and that the user may read.

use crate::index::segment::Segment;
use engine::Node;
use engine::connections::fan_out::Coverage;
use engine::users::key_read::KeyPermissions;

pub(crate) struct Scope {
    pub(crate) coverage: Coverage,
    /// `None` if the user may read all documents.
    pub(crate) permissions: Option<KeyPermissions>,
}

impl Scope {
    #[inline]
    pub(crate) fn is_unlimited(&self) -> bool {
        !self.coverage.is_partial() && !self.has_forbidden_keys()
    }

    #[inline]
    pub(crate) fn has_forbidden_keys(&self) -> bool {
        self.permissions.is_some()
    }

    pub(crate) fn admits(&self, node: &Node, key: &[u8]) -> bool {
        self.coverage.contains(key)
            && self.permissions.as_ref().is_none_or(|own| own.may_read(node, key))
    }

    /// Returns true if that is known to hold for all keys of `segment`.
    pub(crate) fn admits_all(&self, segment: &Segment) -> bool {
        let is_covered = |slot| self.coverage.contains_slot(slot as u16);
        !self.has_forbidden_keys()
            && segment.hash_slots().is_some_and(|slots| slots.ones().all(is_covered))
    }
}
