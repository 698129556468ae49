//! A copy-on-write value that a snapshot scan or a long read can reference without a lock.
//!
//! List nodes and stream blocks are saved by reference: the scan takes a reference to each and writes it later without
//! a lock. A writer that modifies such a value in the meantime copies it first. Outside of scans, the wrapper needs no
//! extra allocation, and a change costs one branch.

use std::mem;
use std::ops::Deref;
use std::sync::Arc;

/// A value that is either owned exclusively or shared with such readers.
#[derive(Debug)]
pub enum Shared<T> {
    /// The value is owned exclusively.
    Owned(T),
    /// A reader holds, or has held, a reference to the value.
    CopyOnWrite(Arc<T>),
}

impl<T: Clone + Default> Shared<T> {
    /// Returns a reference to the current value. O(1); allocates on the first call.
    pub fn share(&mut self) -> Arc<T> {
        match self {
            Shared::CopyOnWrite(shared) => Arc::clone(shared),
            Shared::Owned(own) => {
                let shared = Arc::new(mem::take(own));
                *self = Shared::CopyOnWrite(Arc::clone(&shared));
                shared
            }
        }
    }

    /// Returns another handle to the current value: a copy if `is_small` holds for it, and otherwise a reference.
    #[must_use]
    pub fn handle(&mut self, is_small: impl FnOnce(&T) -> bool) -> Shared<T> {
        if is_small(self) { self.clone() } else { Shared::CopyOnWrite(self.share()) }
    }

    /// Returns the value for modification, copying it first if it is shared. Otherwise O(1).
    #[inline]
    pub fn make_mut(&mut self) -> &mut T {
        match self {
            Shared::Owned(own) => own,
            Shared::CopyOnWrite(_) => self.unshare(),
        }
    }

    #[cold]
    fn unshare(&mut self) -> &mut T {
        *self = Shared::Owned(mem::take(self).into_owned());
        self.make_mut()
    }

    /// Returns the value for modification, or `None` if it is shared. O(1).
    pub fn unique_mut(&mut self) -> Option<&mut T> {
        match self {
            Shared::Owned(own) => Some(own),
            Shared::CopyOnWrite(shared) => Arc::get_mut(shared),
        }
    }

    /// Returns the owned value, copying it if it is shared. Otherwise O(1).
    pub fn into_owned(self) -> T {
        match self {
            Shared::Owned(own) => own,
            Shared::CopyOnWrite(shared) => Arc::unwrap_or_clone(shared),
        }
    }
}

impl<T> From<T> for Shared<T> {
    fn from(own: T) -> Shared<T> {
        Shared::Owned(own)
    }
}

impl<T: Default> Default for Shared<T> {
    fn default() -> Shared<T> {
        Shared::Owned(T::default())
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        match self {
            Shared::Owned(own) => own,
            Shared::CopyOnWrite(shared) => shared,
        }
    }
}

impl<T: Clone> Clone for Shared<T> {
    fn clone(&self) -> Shared<T> {
        Shared::Owned(T::clone(self))
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Shared<T>) -> bool {
        **self == **other
    }
}

impl<T: Eq> Eq for Shared<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_references_do_not_see_later_changes() {
        let mut value = Shared::from(vec![1]);
        let before = value.share();
        value.make_mut().push(2);
        let after = value.share();
        assert_eq!((&**before, &**after, &**value), (&[1][..], &[1, 2][..], &[1, 2][..]));
        assert!(value.unique_mut().is_none());
        drop(after);
        assert!(value.unique_mut().is_some());
        // Once the references are dropped, the value is modified in place.
        let place = value.as_ptr();
        value.make_mut()[0] = 7;
        assert_eq!((value.as_ptr(), &**value), (place, &[7, 2][..]));
        assert_eq!(value.clone().into_owned(), [7, 2]);
    }
}
