//! The memory that the process can use: that of the host, or less if a control group (cgroup) limits it.
//!
//! A limit can be on the process's cgroup or on any ancestor, as with systemd's slices, and can change at run time, as
//! when a pod is resized. No limit is cached.
//!
//! Source: the kernel's `admin-guide/cgroup-v2.rst`, `cgroups(7)`, `proc_pid_statm(5)`, `proc_meminfo(5)` and
//! `lib/percpu_counter.c`.

use crate::CpuList;
use rustix::io::Errno;
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;
use std::{fs, io};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";
/// The versions of Linux that report resident memory without the pages that each CPU has counted recently.
const APPROXIMATING_KERNELS: Range<[u64; 2]> = [6, 2]..[6, 16];

/// The memory that cgroup v2 charges in addition to that of processes, and cannot reclaim without swap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KernelCharges {
    /// The send and receive buffers of sockets.
    pub socket_bytes: u64,
    /// Page tables, other data of the kernel, and files in `tmpfs`.
    pub other_bytes: u64,
}

/// Returns the charges to the cgroup of this process, if that is of version 2 and has a memory controller.
///
/// # Errors
/// Returns an error if the process has no descriptor or memory left to read them.
pub fn kernel_charges() -> io::Result<Option<KernelCharges>> {
    cgroup_charges(Path::new(CGROUP_ROOT), &read("/proc/self/cgroup")?)
}

/// Returns the memory of the host, or the cgroup limit if that is lower. Returns `None` if either is temporarily unreadable.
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
    let resident = pages.next()?.ok()?;
    let of_files = pages.next()?.ok()?;
    Some(resident.saturating_sub(of_files) * rustix::param::page_size() as u64)
}

/// Returns by how much [`anonymous_bytes`] can be too low.
pub fn anonymous_error_bytes() -> u64 {
    static BYTES: LazyLock<u64> = LazyLock::new(|| {
        let online = read("/sys/devices/system/cpu/online").unwrap_or_default();
        let cpus = CpuList::parse(online.trim().as_bytes()).map_or(1, |list| list.count());
        let system = rustix::system::uname();
        uncounted_pages(&system.release().to_string_lossy(), cpus as u64)
            * rustix::param::page_size() as u64
    });
    *BYTES
}

/// Returns the size of a transparent huge page, or 0 if the kernel has none.
pub fn huge_page_bytes() -> u64 {
    let text = read("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size").unwrap_or_default();
    first_number(&text).unwrap_or(0)
}

/// Stops the kernel from giving this process further transparent huge pages. Returns whether they were allowed before.
///
/// # Errors
/// Returns an error if the kernel or a system call filter refuses that.
pub fn disable_huge_pages() -> io::Result<bool> {
    let were_disabled = transparent_huge_pages_are_disabled()?;
    disable_transparent_huge_pages(true)?;
    Ok(!were_disabled)
}

/// Reverts [`disable_huge_pages`].
///
/// # Errors
/// Returns an error if the kernel or a system call filter refuses that.
pub fn allow_huge_pages() -> io::Result<()> {
    Ok(disable_transparent_huge_pages(false)?)
}

fn uncounted_pages(release: &str, cpus: u64) -> u64 {
    let mut numbers =
        release.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
    let version = [(); 2].map(|()| numbers.next().unwrap_or(0));
    if APPROXIMATING_KERNELS.contains(&version) { cpus * (2 * cpus).max(32) } else { 0 }
}

/// Reads a file of the kernel. One that is missing or forbidden counts as empty, because a later attempt would fail too.
fn read(path: impl AsRef<Path>) -> io::Result<String> {
    fs::read_to_string(path).or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Err(error),
        _ => Ok(String::new()),
    })
}

fn within_cgroup(meminfo_field: &str) -> Option<u64> {
    let kilobytes = read("/proc/meminfo")
        .ok()?
        .lines()
        .find_map(|line| first_number(line.strip_prefix(meminfo_field)?));
    let limit = cgroup_limit(Path::new(CGROUP_ROOT), &read("/proc/self/cgroup").ok()?).ok()?;
    kilobytes.map(|kilobytes| kilobytes << 10).into_iter().chain(limit).min()
}

/// Returns the lowest memory limit of the cgroups in `memberships` and their ancestors. In a container, only the last
/// of these directories may exist, because the container's own cgroup is mounted at `root`.
fn cgroup_limit(root: &Path, memberships: &str) -> io::Result<Option<u64>> {
    let mut limits = Vec::new();
    for (controllers, path) in
        memberships.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'))
    {
        let files: &[&str] = match controllers {
            // Above `memory.high`, the kernel slows a process down until it is unusable.
            "" => &["memory.max", "memory.high"],
            _ if controllers.split(',').any(|name| name == "memory") => &["memory.limit_in_bytes"],
            _ => continue,
        };
        for group in Path::new(path.trim_start_matches('/')).ancestors() {
            for file in files {
                limits.extend(first_number(&read(root.join(controllers).join(group).join(file))?));
            }
        }
    }
    Ok(limits.into_iter().min())
}

fn cgroup_charges(root: &Path, memberships: &str) -> io::Result<Option<KernelCharges>> {
    let Some(path) = memberships.lines().find_map(|line| line.strip_prefix("0::/")) else {
        return Ok(None);
    };
    let mut groups = Path::new(path).ancestors().map(|group| root.join(group));
    // The root cgroup of a host has statistics too, but no limit.
    let Some(group) = groups.find(|group| group.join("memory.max").exists()) else {
        return Ok(None);
    };
    let text = read(group.join("memory.stat"))?;
    let field = |name: &str| {
        text.lines().find_map(|line| first_number(line.strip_prefix(name)?.strip_prefix(' ')?))
    };
    let bytes = |name: &str| field(name).unwrap_or(0);
    // Older kernels report only the parts.
    let parts =
        || ["kernel_stack", "pagetables", "percpu", "vmalloc", "slab"].map(bytes).iter().sum();
    let kernel_bytes = field("kernel").unwrap_or_else(parts);
    Ok(Some(KernelCharges {
        socket_bytes: bytes("sock"),
        other_bytes: kernel_bytes.saturating_sub(bytes("slab_reclaimable")) + bytes("shmem"),
    }))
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
        assert_eq!(
            cgroup_limit(hierarchy(files).path(), memberships).unwrap(),
            expected,
            "{files:?}"
        );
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
            assert_eq!(cgroup_charges(root.path(), "0::/a/b").unwrap(), Some(expected));
            assert_eq!(cgroup_charges(&root.path().join("a"), "0::/").unwrap(), Some(expected));
            assert_eq!(cgroup_charges(root.path(), "4:memory:/a\n0::/").unwrap(), None);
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

    #[test]
    fn the_error_of_resident_memory_depends_on_the_kernel_and_its_cpus() {
        for (release, cpus, pages) in [
            ("6.1.0-28-amd64", 64, 0),
            ("6.2.0", 2, 64),
            ("6.8.0-51-generic", 64, 8_192),
            ("6.15-rc1", 16, 512),
            ("6.16.0", 64, 0),
            ("7.3.0", 64, 0),
            ("", 64, 0),
        ] {
            assert_eq!(uncounted_pages(release, cpus), pages, "{release}");
        }
    }
}
