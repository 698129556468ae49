//! Safely probes whether a seccomp filter allows a system call.
//!
//! systemd's `SystemCallFilter` kills a process that makes a forbidden call, without running a signal handler. A call
//! that is only an optimization is therefore tried in a child process first. Its arguments are dummies, because the
//! filter checks only the call number.

use rustix::process::{Pid, WaitOptions, waitpid};

const NOTHING: libc::c_long = 0;

/// Returns whether the system call with this number is allowed. Reads a file in `/proc` and, under a filter, forks a
/// short-lived process.
pub(crate) fn allows(call: libc::c_long) -> bool {
    // Without `/proc`, assume a filter and probe with a child process.
    let status = std::fs::read_to_string("/proc/thread-self/status").unwrap_or_default();
    !is_filtered(&status) || survives(call)
}

/// Returns whether threads may set their CPU affinity.
pub fn may_bind_threads() -> bool {
    allows(libc::SYS_sched_setaffinity)
}

fn is_filtered(status: &str) -> bool {
    let mode = status.lines().find_map(|line| line.strip_prefix("Seccomp:"));
    mode.is_none_or(|mode| mode.trim() != "0")
}

/// Returns whether a child process survives the system call.
#[allow(unsafe_code, reason = "a process that makes a system call and nothing else")]
fn survives(call: libc::c_long) -> bool {
    // SAFETY: between `fork` and `_exit`, the child makes only system calls. It takes no lock that another thread of
    // this process may have held, and allocates nothing.
    let child = unsafe { libc::fork() };
    if child == 0 {
        // SAFETY: as above. All arguments are zero, so no pointer is dereferenced. Core dumps are disabled to save
        // time.
        unsafe {
            libc::prctl(libc::PR_SET_DUMPABLE, 0, 0, 0, 0);
            libc::syscall(call, NOTHING, NOTHING, NOTHING, NOTHING, NOTHING, NOTHING);
            libc::_exit(0)
        }
    }
    // If the fork failed, the result is unknown, so avoid the call.
    let Some(child) = Pid::from_raw(child.max(0)) else { return false };
    loop {
        match waitpid(Some(child), WaitOptions::empty()) {
            Ok(ended) => return ended.is_some_and(|(_, status)| status.exit_status() == Some(0)),
            Err(rustix::io::Errno::INTR) => {}
            Err(_) => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_a_filter_from_proc_status() {
        for (status, expected) in [
            ("Name:\tx\nNoNewPrivs:\t0\nSeccomp:\t0\nSeccomp_filters:\t0\n", false),
            ("Name:\tx\nSeccomp:\t2\nSeccomp_filters:\t1\n", true),
            ("", true),
        ] {
            assert_eq!(is_filtered(status), expected, "{status}");
        }
    }

    #[test]
    fn a_call_that_the_kernel_refuses_is_survived() {
        assert!(survives(libc::SYS_sched_setattr));
    }
}
