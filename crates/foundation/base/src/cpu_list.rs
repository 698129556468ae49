//! CPU affinity: parses CPU lists in `taskset` syntax and binds threads to them.
//!
//! ```text
//! 0,2-4        0, 2, 3 and 4
//! 0-7:2        0, 2, 4 and 6 (a step of 2)
//! ```
//!
//! Source: Redis documentation, "redis.conf"; Linux manual, `taskset(1)`, `sched_setaffinity(2)`.

use rustix::thread::{CpuSet, sched_setaffinity};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether a system call filter would kill this process for setting its CPU affinity.
static IS_FORBIDDEN: AtomicBool = AtomicBool::new(false);

/// A non-empty set of CPUs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuList(CpuSet);

impl CpuList {
    /// Parses a CPU list. Returns `None` if the list is malformed or a CPU number exceeds the supported maximum.
    pub fn parse(list: &[u8]) -> Option<CpuList> {
        let mut set = CpuSet::new();
        for part in std::str::from_utf8(list).ok()?.split(',') {
            let (range, step) = part.split_once(':').map_or((part, None), |(a, b)| (a, Some(b)));
            let (first, last) = match range.split_once('-') {
                Some((first, last)) => (number(first)?, number(last)?),
                None if step.is_some() => return None,
                None => (number(range)?, number(range)?),
            };
            let step = step.map_or(Some(1), number).filter(|&step| step > 0)?;
            if first > last || last >= CpuSet::MAX_CPU {
                return None;
            }
            (first..=last).step_by(step).for_each(|cpu| set.set(cpu));
        }
        Some(CpuList(set))
    }

    /// Returns the number of CPUs in the set.
    pub fn count(&self) -> usize {
        usize::try_from(self.0.count()).unwrap_or(usize::MAX)
    }

    /// Makes all further attempts to bind a thread fail, because a system call filter would kill the process.
    pub fn forbid_binding() {
        IS_FORBIDDEN.store(true, Ordering::Relaxed);
    }

    /// Binds the calling thread, and the threads that it spawns later, to these CPUs. CPUs that the host does not have
    /// are ignored.
    ///
    /// # Errors
    /// Returns an error if the host has none of the CPUs, or if this process may not use them.
    pub fn bind_thread(&self) -> io::Result<()> {
        if IS_FORBIDDEN.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(sched_setaffinity(None, &self.0)?)
    }
}

fn number(text: &str) -> Option<usize> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_lists_use_taskset_syntax() {
        for (list, expected) in [
            ("0", Some(&[0][..])),
            ("0,2,3", Some(&[0, 2, 3])),
            ("0,2-4", Some(&[0, 2, 3, 4])),
            ("0-7:2", Some(&[0, 2, 4, 6])),
            ("1,8-11:3,9-9", Some(&[1, 8, 9, 11])),
            ("3,3", Some(&[3])),
            ("1023", Some(&[1023])),
            ("1024", None),
            ("", None),
            ("x", None),
            ("-1", None),
            ("+1", None),
            ("1-", None),
            ("4-2", None),
            ("0-4:0", None),
            ("0:2", None),
            ("1,", None),
            ("1 2", None),
            ("99999999999999999999", None),
        ] {
            let found = CpuList::parse(list.as_bytes());
            let members = found.as_ref().map(|found| {
                (0..CpuSet::MAX_CPU).filter(|&at| found.0.is_set(at)).collect::<Vec<_>>()
            });
            assert_eq!(members.as_deref(), expected, "{list}");
            assert_eq!(found.map(|found| found.count()), expected.map(<[_]>::len), "{list}");
        }
    }

    #[test]
    fn binding_sets_the_thread_affinity() {
        let run = || {
            let allowed =
                rustix::thread::sched_getaffinity(None).expect("the affinity is readable");
            let first =
                (0..CpuSet::MAX_CPU).find(|&at| allowed.is_set(at)).expect("a CPU is allowed");
            let processors =
                CpuList::parse(first.to_string().as_bytes()).expect("the list is valid");
            processors.bind_thread().expect("the CPU is allowed");
            assert_eq!(
                rustix::thread::sched_getaffinity(None).expect("the affinity is readable"),
                processors.0
            );
        };
        std::thread::spawn(run).join().expect("bound");
    }
}
