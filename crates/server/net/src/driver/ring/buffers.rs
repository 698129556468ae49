//! The ring of provided receive buffers. The kernel takes buffers from its head, and the driver returns them at its
//! tail.
//!
//! ```text
//! ring:    [addr 8][len 4][id 2][-- 2]  a buffer available to the kernel      x BUFFERS
//!          [addr 8][len 4][id 2][-- 2]  the first entry's last two bytes are the ring's tail
//! memory:  BUFFERS times BUFFER_BYTES
//! ```
//!
//! Both are mapped directly instead of allocated, because they are not user data and must not count against
//! `maxmemory`.
//!
//! Invariant: a buffer is either in the ring and owned by the kernel, or reported by an event and owned by the driver
//! until it is recycled. The memory is never unmapped, because receives may complete after the ring is closed.
//!
//! Source: `io_uring_register_buf_ring(3)`.

use io_uring::IoUring;
use io_uring::types::BufRingEntry;
use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous};
use std::cell::Cell;
use std::io;
use std::ptr;
use std::sync::atomic::{AtomicU16, Ordering};

/// The maximum number of buffers per event loop. Must be a power of two.
const BUFFERS: u16 = 256;
/// The minimum number. With fewer buffers, more receives have to be repeated in the next iteration.
const BUFFERS_MIN: u16 = 8;
/// The size of a buffer. It is not a power of two, because small requests use only the start of each buffer, and those
/// would all map to the same few cache sets.
const BUFFER_BYTES: usize = (8 << 10) + 64;
const RING_BYTES: usize = BUFFERS as usize * size_of::<BufRingEntry>();
const MAPPED_BYTES: usize = RING_BYTES + BUFFERS as usize * BUFFER_BYTES;
/// The buffer group ID that receives refer to.
pub(super) const GROUP: u16 = 0;

thread_local! {
    /// The mapping of this thread's previous ring. A thread opens a ring whenever it takes over an event loop.
    static UNUSED: Cell<Option<*mut BufRingEntry>> = const { Cell::new(None) };
}

/// The buffers of a ring.
#[derive(Debug)]
pub(super) struct Buffers {
    entries: *mut BufRingEntry,
    memory: *mut u8,
    tail: u16,
    is_withdrawn: bool,
}

/// Returns the number of buffers for a ring that should use at most `bytes_max`.
pub(super) fn count_within(bytes_max: u64) -> u16 {
    u16::try_from(bytes_max / BUFFER_BYTES as u64).unwrap_or(BUFFERS).clamp(BUFFERS_MIN, BUFFERS)
}

impl Drop for Buffers {
    fn drop(&mut self) {
        if self.is_withdrawn {
            UNUSED.set(Some(self.entries));
        }
    }
}

#[allow(unsafe_code, reason = "memory that the kernel writes to")]
impl Buffers {
    /// Allocates the buffers and registers `count` of them with `ring`. The others never become resident.
    pub(super) fn register(ring: &IoUring, count: u16) -> io::Result<Buffers> {
        let access = ProtFlags::READ | ProtFlags::WRITE;
        let entries: *mut BufRingEntry = match UNUSED.take() {
            Some(entries) => entries,
            // SAFETY: this creates a new mapping at an address that the kernel chooses.
            None => unsafe {
                mmap_anonymous(ptr::null_mut(), MAPPED_BYTES, access, MapFlags::PRIVATE)?.cast()
            },
        };
        let memory = entries.cast::<u8>().wrapping_add(RING_BYTES);
        let mut buffers = Buffers { entries, memory, tail: 0, is_withdrawn: false };
        // SAFETY: the `BUFFERS` entries are page-aligned and stay mapped for the life of the process.
        unsafe {
            ring.submitter().register_buf_ring_with_flags(entries as u64, BUFFERS, GROUP, 0)?;
        }
        (0..count.min(BUFFERS)).for_each(|buffer| buffers.recycle(buffer));
        Ok(buffers)
    }

    /// Withdraws the buffers from `ring`, and returns their pages to the system. Returns whether that succeeded.
    pub(super) fn unregister(&mut self, ring: &IoUring) -> bool {
        if ring.submitter().unregister_buf_ring(GROUP).is_ok() {
            // SAFETY: (1) the range is exactly the mapping, which stays valid and reads as zeros; (2) the exclusive borrow
            // rules out references into it. A failure only leaves the pages allocated.
            let _ = unsafe { madvise(self.entries.cast(), MAPPED_BYTES, Advice::LinuxDontNeed) };
            self.is_withdrawn = true;
        }
        self.is_withdrawn
    }

    /// Returns the first `len` bytes of a buffer that an event has reported.
    pub(super) fn bytes(&self, buffer: u16, len: usize) -> &[u8] {
        let at = usize::from(buffer % BUFFERS) * BUFFER_BYTES;
        let len = len.min(BUFFER_BYTES);
        // SAFETY: (1) the two limits above keep the range in bounds; (2) the mapping is zero-initialized; (3) the
        // kernel does not write to the buffer until it is recycled, which requires this borrow to have ended.
        unsafe { std::slice::from_raw_parts(self.memory.add(at), len) }
    }

    /// Returns a buffer to the kernel.
    pub(super) fn recycle(&mut self, buffer: u16) {
        let at = usize::from(buffer % BUFFERS) * BUFFER_BYTES;
        // SAFETY: (1) both pointers are in bounds; (2) the kernel does not own the entry at the tail, because the ring
        // never has more entries than there are buffers; (3) setting the other fields does not touch the tail in the
        // first entry; (4) the tail is 2-byte aligned, and the kernel expects a release store of it after the entry is
        // written.
        unsafe {
            let entry = &mut *self.entries.add(usize::from(self.tail % BUFFERS));
            entry.set_addr(self.memory.add(at) as u64);
            entry.set_len(u32::try_from(BUFFER_BYTES).unwrap_or(0));
            entry.set_bid(buffer);
            self.tail = self.tail.wrapping_add(1);
            let tail = BufRingEntry::tail(self.entries).cast_mut();
            AtomicU16::from_ptr(tail).store(self.tail, Ordering::Release);
        }
    }
}
