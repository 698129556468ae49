//! The memory that the process can use: that of the host, or less if a control group (cgroup) limits it.
//!
//! A limit can be on the process's cgroup or on any ancestor, as with systemd's slices, and can change at run time, as
//! when a pod is resized. Nothing is cached.
//!
//! Source: `cgroups(7)`, `proc_pid_statm(5)` and `proc_meminfo(5)`.

use std::fs;
use std::path::Path;

/// Returns the memory of the host, or the cgroup limit if that is lower.
pub fn memory_limit_bytes() -> Option<u64> {
    within_cgroup("MemTotal:")
}

/// Returns the memory that the host has available for a new process, or the cgroup limit if that is lower.
pub fn memory_available_bytes() -> Option<u64> {
    within_cgroup("MemAvailable:")
}

/// Returns the resident memory of this process that the kernel cannot reclaim: all but the pages of files.
pub fn anonymous_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split_whitespace().skip(1).map(str::parse::<u64>);
    let (resident, of_files) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(of_files) * rustix::param::page_size() as u64)
}

fn within_cgroup(meminfo_field: &str) -> Option<u64> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let kilobytes = read("/proc/meminfo")
        .lines()
        .find_map(|line| first_number(line.strip_prefix(meminfo_field)?));
    let limit = cgroup_limit(Path::new("/sys/fs/cgroup"), &read("/proc/self/cgroup"));
    kilobytes.map(|kilobytes| kilobytes << 10).into_iter().chain(limit).min()
}

/// Returns the lowest memory limit of the cgroups in `memberships` and their ancestors. In a container, only the last
/// of these directories may exist, because the container's own cgroup is mounted at `root`.
fn cgroup_limit(root: &Path, memberships: &str) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let file = match controllers {
            "" => "memory.max",
            _ if controllers.split(',').any(|name| name == "memory") => "memory.limit_in_bytes",
            _ => return None,
        };
        let read = |group| fs::read_to_string(root.join(controllers).join(group).join(file)).ok();
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        groups.filter_map(|group| first_number(&read(group)?)).min()
    };
    memberships.lines().filter_map(limit).min()
}

fn first_number(text: &str) -> Option<u64> {
    text.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(memberships: &str, files: &[(&str, &str)], expected: Option<u64>) {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        assert_eq!(cgroup_limit(root.path(), memberships), expected, "{files:?}");
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_ancestors_applies() {
        check("0::/", &[("memory.max", "max")], None);
        check("0::/", &[("memory.max", "7")], Some(7));
        check("0::/a/b", &[("a/b/memory.max", "5"), ("a/memory.max", "max")], Some(5));
        check("0::/a/b", &[("a/b/memory.max", "5"), ("a/memory.max", "3")], Some(3));
        check("0::/a/b", &[("a/c/memory.max", "5")], None);
        check("5:cpu:/\n4:memory:/a\n0::/", &[("memory/a/memory.limit_in_bytes", "9")], Some(9));
        check("4:memory:/docker/1", &[("memory/memory.limit_in_bytes", "2")], Some(2));
    }
}
