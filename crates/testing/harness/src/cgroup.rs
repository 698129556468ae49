//! Control groups (version 1) below those of this process, for resource limits on the programs under test.

use crate::failure::{During, Failure, Outcome};
use crate::process::is_alive;
use crate::wait;
use std::fs;
use std::path::{Path, PathBuf};

/// The start of a cgroup's name. The ID of the process that created it follows.
const PREFIX: &str = "redoubt-";

/// A cgroup in one hierarchy. Dropping it removes it, once its processes have exited.
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Creates a cgroup for `controller`. `name` distinguishes the cgroups of this process.
    ///
    /// # Errors
    /// Returns a missing prerequisite without root or without a version 1 hierarchy for the controller.
    pub fn create(controller: &str, name: &str) -> Outcome<Cgroup> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let parent = own.lines().find_map(|line| {
            let (name, path) = line.split_once(':')?.1.split_once(':')?;
            (name.trim_start_matches("name=") == controller).then_some(path)
        });
        let parent = parent.ok_or_else(|| {
            Failure::new(format!("the host has no cgroup v1 hierarchy for {controller}")).missing()
        })?;
        let parent = PathBuf::from(format!("/sys/fs/cgroup/{controller}{parent}"));
        remove_abandoned(&parent);
        let path = parent.join(format!("{PREFIX}{}-{name}", std::process::id()));
        fs::create_dir(&path)
            .during(|| format!("create {} as root", path.display()))
            .map_err(Failure::missing)?;
        Ok(Cgroup(path))
    }

    /// Creates a cgroup whose processes are killed if they need more than `bytes`, including the page cache that the
    /// kernel cannot reclaim. They cannot swap.
    ///
    /// # Errors
    /// Same as [`Cgroup::create`].
    pub fn with_memory_limit(name: &str, bytes: u64) -> Outcome<Cgroup> {
        let cgroup = Cgroup::create("memory", name)?;
        fs::write(cgroup.0.join("memory.limit_in_bytes"), bytes.to_string())?;
        fs::write(cgroup.0.join("memory.swappiness"), "0")?;
        Ok(cgroup)
    }

    /// Returns the directory of the control files.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the wrapper command for [`crate::program::Program::under`] that starts a program in this cgroup.
    pub fn wrapper(&self) -> Vec<String> {
        let processes = self.0.join("cgroup.procs").display().to_string();
        ["sh", "-c", r#"echo $$ > "$0" && exec "$@""#, &processes].map(str::to_owned).into()
    }

    /// Returns the resident memory of the processes, without the pages of files.
    pub fn anonymous_bytes(&self) -> u64 {
        let text = fs::read_to_string(self.0.join("memory.stat")).unwrap_or_default();
        text.lines().find_map(|line| line.strip_prefix("rss ")?.parse().ok()).unwrap_or(0)
    }

    /// Returns whether the kernel has killed a process because of the memory limit.
    pub fn has_oom_kills(&self) -> bool {
        let text = fs::read_to_string(self.0.join("memory.oom_control")).unwrap_or_default();
        text.lines().filter_map(|line| line.strip_prefix("oom_kill ")).any(|count| count != "0")
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // The kernel may still be terminating the processes.
        if let Err(failure) = wait::until("an empty cgroup", 30_000, || remove(&self.0).ok()) {
            println!("  cannot remove {}: {failure}", self.0.display());
        }
    }
}

/// Removes a cgroup and its descendants. The kernel refuses while they have processes.
fn remove(path: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(path)?.flatten().filter(|entry| entry.path().is_dir()) {
        remove(&entry.path())?;
    }
    fs::remove_dir(path)
}

/// Removes the cgroups of interrupted runs from `parent`.
fn remove_abandoned(parent: &Path) {
    let creator = |name: &str| name.strip_prefix(PREFIX)?.split('-').next()?.parse().ok();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_str().and_then(creator).is_some_and(|id| !is_alive(id)) {
            // Removal fails for a cgroup that is still in use.
            let _ = remove(&entry.path());
        }
    }
}
