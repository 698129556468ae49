//! The prefetch hint: asks the processor to bring a cache line near, and does nothing elsewhere.

/// Bytes of a cache line, and of a bucket.
pub(crate) const LINE_BYTES: usize = 64;

/// What has been asked for of the lines that a look-up in a table will want. Each is named by the one before it, and should
/// have arrived before the next is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// None of them.
    Nothing,
    /// The bucket.
    Bucket,
    /// The bucket's overflow, as well.
    Overflow,
    /// The entry, if there is one.
    All,
}

/// One cache line or two that will be wanted soon, by their address alone: what lies there may be gone by then, and is not
/// looked at. Several are asked for together: the addresses are translated side by side, and a lock that is taken or let go
/// in between would wait for each.
#[derive(Clone, Copy, Debug)]
pub struct Lines([*const u8; 2]);

impl Lines {
    #[inline]
    pub(crate) fn one<T>(address: *const T) -> Lines {
        Lines([address.cast(); 2])
    }

    /// The line in which `address` lies, and the next.
    #[inline]
    pub fn two<T>(address: *const T) -> Lines {
        let first: *const u8 = address.cast();
        Lines([first, first.wrapping_add(LINE_BYTES)])
    }

    /// Asks the processor for them.
    #[inline]
    pub fn prefetch(self) {
        self.0.into_iter().for_each(prefetch);
    }
}

/// Asks for the line at `address`, which may be any address: a hint never faults.
#[inline]
#[cfg(all(target_arch = "x86_64", not(miri)))]
pub(crate) fn prefetch(address: *const u8) {
    use core::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: 1. SSE is part of every x86-64. 2. A prefetch does not access memory as the language
    // sees it and never faults, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

/// Asks for nothing: this machine has no stable prefetch.
#[inline]
#[cfg(not(all(target_arch = "x86_64", not(miri))))]
pub(crate) fn prefetch(_address: *const u8) {}
