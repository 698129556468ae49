//! Relocation of an entry and of the box that holds its value.

use super::pointer::{allocate, layout, slot_tag, tagged};
use super::{BOXED, Entry};
use crate::Mover;
use std::alloc::dealloc;
use std::ptr;

impl<B> Entry<B> {
    /// Relocates the entry and the box of its value, if `mover` selects them. Allocations that the value owns are not
    /// moved. The key, value and metadata are preserved. Calls `moved` with the relocated entry while the old
    /// allocation is still readable.
    pub fn relocate(&mut self, mover: &mut Mover, moved: impl FnOnce(&Entry<B>)) {
        if self.encoding() == BOXED {
            self.relocate_box(mover);
        }
        let old = self.base();
        // SAFETY: 1. An entry owns an allocation (invariant 1).
        if !unsafe { mover.wants(old) } {
            return;
        }
        let size = self.allocated_bytes();
        let fresh = allocate(size);
        // SAFETY: 1. Both allocations are `size` bytes long and distinct. 2. Ownership of a boxed value moves to the
        // copy: the old bytes are freed, not dropped.
        unsafe { ptr::copy_nonoverlapping(old, fresh.as_ptr(), size) };
        self.pointer = tagged(fresh, slot_tag(self.pointer.as_ptr()));
        moved(self);
        // SAFETY: 1. The old allocation has this layout (invariant 1), and nothing points to it any more.
        unsafe { dealloc(old, layout(size)) };
    }

    fn relocate_box(&mut self, mover: &mut Mover) {
        let at = self.value_range().0.cast::<*mut B>();
        // SAFETY: 1. The value is a pointer from `Box::into_raw` owned only by this entry (invariant 3). 2. It is
        // overwritten with another such pointer, and the old one is forgotten.
        unsafe {
            let mut boxed = Box::from_raw(at.read_unaligned());
            mover.boxed(&mut boxed);
            at.write_unaligned(Box::into_raw(boxed));
        }
    }
}
