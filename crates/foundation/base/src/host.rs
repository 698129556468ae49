//! The memory that the process can use: that of the host, or less if a control group (cgroup) limits it.
//!
//! A limit can be on the process's cgroup or on any ancestor, as with systemd's slices, and can change at run time, as
//! when a pod is resized. Nothing is cached.
//!
//! Source: the kernel's `admin-guide/cgroup-v2.rst`, `cgroups(7)`, `proc_pid_statm(5)` and `proc_meminfo(5)`.

use std::fs;
use std::path::Path;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The memory that cgroup v2 charges in addition to that of processes, and cannot reclaim without swap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KernelCharges {
    /// The send and receive buffers of sockets.
    pub socket_bytes: u64,
    /// Page tables, other data of the kernel, and files in `tmpfs`.
    pub other_bytes: u64,
}

/// Returns the charges to the cgroup of this process, if that is of version 2 and has a memory controller.
pub fn kernel_charges() -> Option<KernelCharges> {
    cgroup_charges(Path::new(CGROUP_ROOT), &fs::read_to_string("/proc/self/cgroup").ok()?)
}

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
    let limit = cgroup_limit(Path::new(CGROUP_ROOT), &read("/proc/self/cgroup"));
    kilobytes.map(|kilobytes| kilobytes << 10).into_iter().chain(limit).min()
}

/// Returns the lowest memory limit of the cgroups in `memberships` and their ancestors. In a container, only the last
/// of these directories may exist, because the container's own cgroup is mounted at `root`.
fn cgroup_limit(root: &Path, memberships: &str) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let files: &[&str] = match controllers {
            // Above `memory.high`, the kernel slows a process down until it is unusable.
            "" => &["memory.max", "memory.high"],
            _ if controllers.split(',').any(|name| name == "memory") => &["memory.limit_in_bytes"],
            _ => return None,
        };
        Path::new(path.trim_start_matches('/'))
            .ancestors()
            .flat_map(|group| {
                files.iter().map(move |file| root.join(controllers).join(group).join(file))
            })
            .filter_map(|file| first_number(&fs::read_to_string(file).ok()?))
            .min()
    };
    memberships.lines().filter_map(limit).min()
}

fn cgroup_charges(root: &Path, memberships: &str) -> Option<KernelCharges> {
    let path = memberships.lines().find_map(|line| line.strip_prefix("0::/"))?;
    let mut groups = Path::new(path).ancestors().map(|group| root.join(group));
    // The root cgroup of a host has statistics too, but no limit.
    let group = groups.find(|group| group.join("memory.max").exists())?;
    let text = fs::read_to_string(group.join("memory.stat")).ok()?;
    let field = |name: &str| {
        text.lines().find_map(|line| first_number(line.strip_prefix(name)?.strip_prefix(' ')?))
    };
    let bytes = |name: &str| field(name).unwrap_or(0);
    // Older kernels report only the parts.
    let parts =
        || ["kernel_stack", "pagetables", "percpu", "vmalloc", "slab"].map(bytes).iter().sum();
    let kernel_bytes = field("kernel").unwrap_or_else(parts);
    Some(KernelCharges {
        socket_bytes: bytes("sock"),
        other_bytes: kernel_bytes.saturating_sub(bytes("slab_reclaimable")) + bytes("shmem"),
    })
}

fn first_number(text: &str) -> Option<u64> {
    text.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hierarchy(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        root
    }

    fn check(memberships: &str, files: &[(&str, &str)], expected: Option<u64>) {
        assert_eq!(cgroup_limit(hierarchy(files).path(), memberships), expected, "{files:?}");
    }

    #[test]
    fn only_unreclaimable_charges_count() {
        let old = "anon 9000\nfile 7000\nkernel_stack 1\npagetables 2\npercpu 4\nsock 500\nshmem_thp 0\nshmem 100\n\
                   slab_reclaimable 16\nslab_unreclaimable 8\nslab 24";
        for (text, other_bytes) in [(old, 115), (&format!("{old}\nkernel 40"), 124)] {
            let root = hierarchy(&[
                ("memory.stat", "sock 1"),
                ("a/memory.max", "max"),
                ("a/memory.stat", text),
            ]);
            let expected = KernelCharges { socket_bytes: 500, other_bytes };
            assert_eq!(cgroup_charges(root.path(), "0::/a/b"), Some(expected));
            assert_eq!(cgroup_charges(&root.path().join("a"), "0::/"), Some(expected));
            assert_eq!(cgroup_charges(root.path(), "4:memory:/a\n0::/"), None);
        }
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_ancestors_applies() {
        check("0::/", &[("memory.max", "max")], None);
        check("0::/", &[("memory.max", "7")], Some(7));
        check("0::/", &[("memory.max", "7"), ("memory.high", "6")], Some(6));
        check("0::/a/b", &[("a/b/memory.max", "5"), ("a/memory.max", "max")], Some(5));
        check("0::/a/b", &[("a/b/memory.max", "5"), ("a/memory.max", "3")], Some(3));
        check("0::/a/b", &[("a/c/memory.max", "5")], None);
        check("5:cpu:/\n4:memory:/a\n0::/", &[("memory/a/memory.limit_in_bytes", "9")], Some(9));
        check("4:memory:/docker/1", &[("memory/memory.limit_in_bytes", "2")], Some(2));
    }
}
