//! Exempts the temporary memory of requests from eviction, so that no key is evicted to pay for a query.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Memory that does not count toward `maxmemory` until this is dropped. Drop it after that memory.
#[derive(Debug)]
pub struct Uncounted {
    total: Arc<AtomicUsize>,
    bytes: AtomicUsize,
}

impl Uncounted {
    /// Adds `bytes` to the exempted `total`.
    pub(crate) fn add_to(total: Arc<AtomicUsize>, bytes: usize) -> Uncounted {
        total.fetch_add(bytes, Relaxed);
        Uncounted { total, bytes: bytes.into() }
    }

    /// Returns the size of the exemption.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Lowers the exemption to at most `bytes`.
    pub fn lower(&mut self, bytes: usize) {
        let removed = self.bytes.get_mut().saturating_sub(bytes);
        *self.bytes.get_mut() -= removed;
        self.total.fetch_sub(removed, Relaxed);
    }

    /// Raises the exemption to at least `bytes`. It adds a margin, so that the shared counter rarely changes.
    pub fn raise(&self, bytes: usize) {
        let before = self.bytes.load(Relaxed);
        if bytes > before {
            let added = (bytes - before).max(before / 8);
            self.bytes.fetch_add(added, Relaxed);
            self.total.fetch_add(added, Relaxed);
        }
    }
}

impl Drop for Uncounted {
    fn drop(&mut self) {
        self.total.fetch_sub(*self.bytes.get_mut(), Relaxed);
    }
}
