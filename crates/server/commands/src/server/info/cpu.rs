//! INFO cpu: the CPU time of the process and of its main thread, from `/proc`.
//!
//! The kernel counts in ticks (usually 10 ms), which limits the precision of these fields. Redoubt never forks, so the
//! CPU time of child processes is zero.

use super::Field::{self, Always};

pub(super) const FIELDS: &[Field] = &[
    Always("used_cpu_sys", |info| info.times().process(SYSTEM)),
    Always("used_cpu_user", |info| info.times().process(USER)),
    Always("used_cpu_sys_children", |info| info.times().process(SYSTEM_CHILDREN)),
    Always("used_cpu_user_children", |info| info.times().process(USER_CHILDREN)),
    Always("used_cpu_sys_main_thread", |info| info.times().main_thread(SYSTEM)),
    Always("used_cpu_user_main_thread", |info| info.times().main_thread(USER)),
];

/// Returns the INFO cpu fields for a process without a node.
pub fn times() -> Vec<(&'static str, String)> {
    let times = Times::read();
    vec![
        ("used_cpu_sys", times.process(SYSTEM)),
        ("used_cpu_user", times.process(USER)),
        ("used_cpu_sys_children", times.process(SYSTEM_CHILDREN)),
        ("used_cpu_user_children", times.process(USER_CHILDREN)),
        ("used_cpu_sys_main_thread", times.main_thread(SYSTEM)),
        ("used_cpu_user_main_thread", times.main_thread(USER)),
    ]
}

/// The kernel's `stat` lines for the process and its main thread. The kernel iterates over all threads to produce the
/// former.
pub(super) struct Times {
    process: String,
    main_thread: String,
}

impl Times {
    pub(super) fn read() -> Times {
        let main_thread = format!("/proc/self/task/{}/stat", std::process::id());
        let [process, main_thread] = ["/proc/self/stat", &main_thread]
            .map(|path| std::fs::read_to_string(path).unwrap_or_default());
        Times { process, main_thread }
    }

    fn process(&self, field: usize) -> String {
        seconds(&self.process, field)
    }

    fn main_thread(&self, field: usize) -> String {
        seconds(&self.main_thread, field)
    }
}

/// The indexes of fields in `/proc/*/stat`, counted after the command name (see proc(5)).
const USER: usize = 11;
const SYSTEM: usize = 12;
const USER_CHILDREN: usize = 13;
const SYSTEM_CHILDREN: usize = 14;

fn seconds(stat: &str, field: usize) -> String {
    let rate = rustix::param::clock_ticks_per_second().max(1);
    format!("{:.6}", super::context::ratio(ticks(stat, field), rate))
}

/// Parses a field of a `stat` line. The name in parentheses may contain spaces.
fn ticks(stat: &str, field: usize) -> u64 {
    let after_name = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    after_name.split(' ').nth(field).and_then(|ticks| ticks.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_follow_the_name() {
        let line = "42 (a) b) R 1 2 3 4 5 6 7 8 9 10 110 120 13 14 20 0 1";
        assert_eq!(ticks(line, USER), 110);
        assert_eq!(ticks(line, SYSTEM), 120);
        assert_eq!(ticks(line, SYSTEM_CHILDREN), 14);
        assert_eq!(ticks("", USER), 0);
    }
}
