//! CPU time of the server, read from `/proc`, and of the benchmark itself.

use rustix::time::{ClockId, clock_gettime};
use std::fs;

/// Returns the CPU time of a process in nanoseconds, summed over its threads, or `None` if the process does not exist
/// or is not accessible.
///
/// Source: Linux, Documentation/scheduler/sched-stats.rst: the first field of schedstat.
pub(crate) fn of_process_ns(pid: u32) -> Option<u64> {
    let mut sum = 0;
    for task in fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten() {
        // The thread may have exited in the meantime.
        let Ok(text) = fs::read_to_string(task.path().join("schedstat")) else { continue };
        sum += text.split(' ').next()?.parse::<u64>().ok()?;
    }
    Some(sum)
}

/// Returns the CPU time of this process in nanoseconds.
pub(crate) fn own_ns() -> u64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = u64::try_from(time.tv_sec);
    let rest = u64::try_from(time.tv_nsec);
    seconds.unwrap_or(0) * 1_000_000_000 + rest.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_increases() {
        let began = (of_process_ns(std::process::id()).unwrap(), own_ns());
        let mut sum = 0_u64;
        while own_ns() - began.1 < 20_000_000 {
            sum = std::hint::black_box(sum.wrapping_mul(31) + 1);
        }
        assert!(of_process_ns(std::process::id()).unwrap() > began.0);
        assert_eq!(of_process_ns(u32::MAX), None);
    }
}
