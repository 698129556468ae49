//! Defragmentation: relocates allocations so that the pages they occupied can be released.
//!
//! The allocator groups small allocations of one size in slabs of a few pages. A mostly empty slab is pinned by its
//! remaining allocations. For each allocation, a [`Mover`] queries the allocator whether it is in such a slab
//! ([`Hints`]). If so, it makes a new allocation, which the allocator places in a fuller slab, copies the contents and
//! frees the old one. Only the address changes, never the contents.
//!
//! Each container has a `relocate` or `relocate_some` method that passes its allocations to a mover.

mod hints;

pub use hints::Hints;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::c_uint;
use std::mem::{self, MaybeUninit};
use std::ops::Range;
use std::ptr;
use std::sync::Arc;

/// Relocates allocations in sparse slabs and counts them.
#[derive(Clone, Debug)]
pub struct Mover {
    /// If `None`, every allocation is moved.
    hints: Option<Hints>,
    /// The arena that the thread has last switched to.
    arena: Option<c_uint>,
    /// The number of allocations that were moved.
    pub moved: u64,
    /// The number of allocations that were checked but not moved.
    pub kept: u64,
}

impl Mover {
    /// Creates a mover for this thread that follows the allocator's hints. Permanently disables the thread's allocator
    /// cache, which would hand out the regions that were just freed.
    pub fn new(hints: Hints) -> Mover {
        hints::drop_cache();
        Mover { hints: Some(hints), arena: None, moved: 0, kept: 0 }
    }

    /// Creates a mover that moves every allocation, for tests.
    pub fn of_all() -> Mover {
        Mover { hints: None, arena: None, moved: 0, kept: 0 }
    }

    /// Returns whether the caller should move the allocation at `at`, and counts the decision.
    ///
    /// # Safety
    /// `at` must point into a live allocation of the global allocator.
    #[inline]
    pub(crate) unsafe fn wants(&mut self, at: *const u8) -> bool {
        let wanted = match &self.hints {
            // SAFETY: 1. This function has the same precondition.
            Some(hints) => unsafe { hints.is_sparse(at) },
            None => true,
        };
        if let Some(hints) = self.hints.as_ref().filter(|_| wanted) {
            // SAFETY: 1. This function has the same precondition.
            unsafe { hints.enter_arena(at, &mut self.arena) };
        }
        self.moved += u64::from(wanted);
        self.kept += u64::from(!wanted);
        wanted
    }

    /// Relocates the buffer of a vector, preserving its capacity.
    pub fn vec<T>(&mut self, vec: &mut Vec<T>) {
        let owns = vec.capacity() > 0 && size_of::<T>() > 0;
        // SAFETY: 1. A vector with a nonzero capacity in bytes points to an allocation.
        if owns && unsafe { self.wants(vec.as_ptr().cast()) } {
            let mut fresh = Vec::with_capacity(vec.capacity());
            fresh.append(vec);
            *vec = fresh;
        }
    }

    /// Relocates the buffer of a deque, preserving its capacity.
    pub fn ring<T>(&mut self, ring: &mut VecDeque<T>) {
        let first = ring.as_slices().0;
        let owns = !first.is_empty() && size_of::<T>() > 0;
        // SAFETY: 1. The element is in the deque's allocation, and the allocator identifies an allocation by any
        // address within it.
        if owns && unsafe { self.wants(first.as_ptr().cast()) } {
            let mut fresh = VecDeque::with_capacity(ring.capacity());
            fresh.append(ring);
            *ring = fresh;
        }
    }

    /// Rebuilds a small map if its first node should move. The other nodes cannot be moved one by one.
    pub fn map<K: Ord, V>(&mut self, map: &mut BTreeMap<K, V>) {
        let first = map.keys().next().filter(|_| size_of::<K>() > 0);
        // SAFETY: 1. A key of nonzero size is within the allocation of its node.
        if first.is_some_and(|key| unsafe { self.wants(ptr::from_ref(key).cast()) }) {
            *map = mem::take(map).into_iter().collect();
        }
    }

    /// Like [`Mover::map`], for a set.
    pub fn set<T: Ord>(&mut self, set: &mut BTreeSet<T>) {
        let first = set.first().filter(|_| size_of::<T>() > 0);
        // SAFETY: 1. An element of nonzero size is within the allocation of its node.
        if first.is_some_and(|element| unsafe { self.wants(ptr::from_ref(element).cast()) }) {
            *set = mem::take(set).into_iter().collect();
        }
    }

    /// Moves boxed bytes.
    pub fn bytes(&mut self, bytes: &mut Box<[u8]>) {
        // SAFETY: 1. A slice that is not empty has an allocation.
        if !bytes.is_empty() && unsafe { self.wants(bytes.as_ptr()) } {
            *bytes = Box::from(&**bytes);
        }
    }

    /// Returns whether the caller should replace `shared` by a copy. An allocation with other references never moves.
    pub fn selects<T: ?Sized>(&mut self, shared: &mut Arc<T>) -> bool {
        let Some(value) = Arc::get_mut(shared).filter(|value| size_of_val(*value) > 0) else {
            return false;
        };
        // SAFETY: 1. A value of nonzero size is within the allocation of its `Arc`.
        unsafe { self.wants(ptr::from_ref(value).cast()) }
    }

    /// Relocates a reference-counted slice, unless it has other references.
    pub fn shared<T: Clone>(&mut self, shared: &mut Arc<[T]>) {
        if self.selects(shared) {
            *shared = Arc::from(&**shared);
        }
    }

    /// Relocates a reference-counted vector and its buffer, unless it has other references.
    pub fn shared_vec<T>(&mut self, shared: &mut Arc<Vec<T>>) {
        let moves = self.selects(shared);
        let Some(vec) = Arc::get_mut(shared) else { return };
        self.vec(vec);
        if moves {
            *shared = Arc::new(mem::take(vec));
        }
    }

    /// Relocates a box, but not the allocations that its value owns.
    pub fn boxed<T>(&mut self, boxed: &mut Box<T>) {
        // SAFETY: 1. A boxed value of nonzero size has an allocation.
        if size_of::<T>() == 0 || !unsafe { self.wants(ptr::from_ref(&**boxed).cast()) } {
            return;
        }
        let mut fresh = Box::<T>::new_uninit();
        // SAFETY: 1. Both boxes hold a `T` and are distinct. 2. Ownership moves to the copy: the old box is freed as
        // uninitialized memory, so nothing is dropped.
        unsafe {
            ptr::copy_nonoverlapping(&raw const **boxed, fresh.as_mut_ptr(), 1);
            let old = mem::replace(boxed, fresh.assume_init());
            drop(Box::from_raw(Box::into_raw(old).cast::<MaybeUninit<T>>()));
        }
    }
}

/// One step of the relocation of a value with many parts. The value numbers its parts by calling [`RelocationStep::take`] for each of its
/// arrays, in the same order in every step.
#[derive(Debug)]
pub struct RelocationStep<'a> {
    /// The mover.
    pub mover: &'a mut Mover,
    window: Range<usize>,
    numbered: usize,
}

impl<'a> RelocationStep<'a> {
    /// Creates a step over at most `count` parts, from the number `start`.
    pub fn new(mover: &'a mut Mover, start: usize, count: usize) -> RelocationStep<'a> {
        RelocationStep { mover, window: start..start.saturating_add(count), numbered: 0 }
    }

    /// Numbers `len` more parts, and returns the indexes of those that belong to this step.
    pub fn take(&mut self, len: usize) -> Range<usize> {
        let index = |number: usize| number.saturating_sub(self.numbered).min(len);
        let indexes = index(self.window.start)..index(self.window.end);
        self.numbered += len;
        indexes
    }

    /// Returns the start of the next step, or 0 if no part is left.
    pub fn finish(self) -> usize {
        if self.numbered > self.window.end { self.window.end } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Rc;

    #[test]
    fn relocation_preserves_contents() {
        let shared = Rc::new(7);
        let mut mover = Mover::of_all();
        let mut vec = Vec::with_capacity(10);
        vec.push(Rc::clone(&shared));
        let place = vec.as_ptr();
        mover.vec(&mut vec);
        assert_ne!(vec.as_ptr(), place);
        assert_eq!((vec.capacity(), &vec[..]), (10, &[Rc::clone(&shared)][..]));

        let mut ring: VecDeque<_> = [1, 2, 3, 4].map(Rc::new).into();
        ring.rotate_left(1);
        ring.pop_back();
        let before = ring.clone();
        mover.ring(&mut ring);
        assert_eq!(ring, before);

        let mut bytes: Box<[u8]> = Box::from(&b"bytes"[..]);
        mover.bytes(&mut bytes);
        assert_eq!(&*bytes, b"bytes");

        let mut boxed = Box::new(Rc::clone(&shared));
        let place = ptr::from_ref(&*boxed);
        mover.boxed(&mut boxed);
        assert_ne!(ptr::from_ref(&*boxed), place);
        assert_eq!((&*boxed, mover.moved, mover.kept), (&shared, 4, 0));
        drop((vec, boxed));
        assert_eq!(Rc::strong_count(&shared), 1);
    }

    #[test]
    fn steps_visit_every_part_once() {
        let mut mover = Mover::of_all();
        let mut start = 0;
        let mut seen = Vec::new();
        loop {
            let mut step = RelocationStep::new(&mut mover, start, 4);
            for (array, len) in [3, 0, 6].into_iter().enumerate() {
                seen.extend(step.take(len).map(|index| 10 * array + index));
            }
            start = step.finish();
            if start == 0 {
                break;
            }
        }
        assert_eq!(seen, [0, 1, 2, 20, 21, 22, 23, 24, 25]);
    }

    #[test]
    fn containers_without_allocations_are_skipped() {
        let mut mover = Mover::of_all();
        mover.vec(&mut Vec::<u64>::new());
        mover.vec(&mut vec![(); 3]);
        mover.ring(&mut VecDeque::<u64>::new());
        mover.map(&mut BTreeMap::<u64, u64>::new());
        mover.set(&mut BTreeSet::from([()]));
        mover.bytes(&mut Box::default());
        mover.boxed(&mut Box::new(()));
        assert_eq!((mover.moved, mover.kept), (0, 0));
    }
}
