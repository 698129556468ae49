//! Scheduler time slices. Threads that clients wait for request the shortest slices, and background threads slightly longer ones.
//!
//! Linux 6.12 and later (EEVDF) run the thread whose slice ends first, and let only a thread with a shorter slice
//! preempt it. An event loop does little work at a time. With the default slice of a few milliseconds, it would wait
//! after each wake-up until a snapshot thread on its core has used up its slice. CPU shares are unaffected.

use engine::process::placement::Slices;
use std::io;
use std::sync::OnceLock;

/// The shortest slice that the kernel grants, in nanoseconds.
const SHORT_NS: u64 = 100_000;
/// The slice of a background thread, which forfeits the rest of it whenever it yields.
const BACKGROUND_NS: u64 = 300_000;

/// Whether the seccomp filter allows `sched_setattr`. A filter cannot be relaxed during the life of a process.
static IS_ALLOWED: OnceLock<bool> = OnceLock::new();

/// Requests the given slices for the calling thread. The threads that a background thread starts inherit them. Those
/// of the others get default slices and a nice value of at least 0. Has no effect on older kernels, or in containers that forbid the call.
pub fn take_slices(slices: Slices) {
    if !IS_ALLOWED.get_or_init(|| crate::filter::allows(libc::SYS_sched_setattr)) {
        return;
    }
    if let Err(error) = set_slice(slices) {
        tracing::debug!("Cannot set the scheduler time slice: {error}");
    }
}

const THIS_THREAD: libc::pid_t = 0;
const NO_FLAGS: libc::c_uint = 0;

#[allow(unsafe_code, reason = "a system call that rustix does not offer")]
fn attributes() -> io::Result<libc::sched_attr> {
    let mut attributes = libc::sched_attr {
        size: u32::try_from(size_of::<libc::sched_attr>()).unwrap_or(0),
        sched_policy: 0,
        sched_flags: 0,
        sched_nice: 0,
        sched_priority: 0,
        sched_runtime: 0,
        sched_deadline: 0,
        sched_period: 0,
    };
    let size = attributes.size;
    let pointer = &raw mut attributes;
    // SAFETY: the kernel writes at most `size` bytes, which is the size of the structure.
    let got =
        unsafe { libc::syscall(libc::SYS_sched_getattr, THIS_THREAD, pointer, size, NO_FLAGS) };
    if got == 0 { Ok(attributes) } else { Err(io::Error::last_os_error()) }
}

#[allow(unsafe_code, reason = "a system call that rustix does not offer")]
fn set_slice(slices: Slices) -> io::Result<()> {
    let mut attributes = attributes()?;
    match slices {
        Slices::Short => {
            attributes.sched_runtime = SHORT_NS;
            attributes.sched_flags = u64::try_from(libc::SCHED_FLAG_RESET_ON_FORK).unwrap_or(0);
        }
        Slices::Background => attributes.sched_runtime = BACKGROUND_NS,
    }
    let pointer = &raw const attributes;
    // SAFETY: the kernel reads the number of bytes given in the `size` field, which is the size of the structure.
    let set = unsafe { libc::syscall(libc::SYS_sched_setattr, THIS_THREAD, pointer, NO_FLAGS) };
    if set == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    /// Returns whether the kernel supports per-thread time slices.
    fn supports_slices() -> bool {
        let release = rustix::system::uname().release().to_string_lossy().into_owned();
        let mut numbers = release.split(['.', '-']).map(|part| part.parse().unwrap_or(0));
        let version: (u32, u32) = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        version >= (6, 12)
    }

    #[test]
    fn thread_gets_the_requested_slice_and_keeps_its_share() {
        for (slices, requested) in [(Slices::Background, BACKGROUND_NS), (Slices::Short, SHORT_NS)]
        {
            let before = attributes().expect("every kernel supports sched_getattr");
            if let Err(error) = set_slice(slices) {
                assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "{error}");
                return;
            }
            let after = attributes().expect("the call succeeded earlier");
            assert_eq!(
                (after.sched_policy, after.sched_nice),
                (before.sched_policy, before.sched_nice)
            );
            if supports_slices() {
                assert_eq!(after.sched_runtime, requested);
                let started = thread::spawn(|| {
                    attributes().expect("the call succeeded earlier").sched_runtime
                });
                let of_started = started.join().expect("ended");
                assert_eq!(of_started == requested, slices == Slices::Background, "{of_started}");
            }
        }
    }
}
