//! Approves the allocations of a command before it makes them.
//!
//! A short command can request a table of any size. The admission check only tests whether memory is already full, and
//! a failed allocation aborts the process, so the size has to be checked first. A replica applies what its primary
//! accepted, and refuses only what its host cannot hold.

use conf::MaxmemoryPolicy;
use engine::memory::{evict, usage};
use engine::{Context, Node};
use std::sync::LazyLock;

/// The most that one command may allocate.
const COMMAND_BYTES_MAX: u64 = 4 << 30;

/// How much a command may allocate between two measurements of the memory usage.
const UNCHECKED_BYTES_MAX: u64 = 1 << 20;

/// With an eviction policy, a command may exceed `maxmemory` by this fraction of it. Eviction then frees the excess.
const EVICTION_DIVISOR: u64 = 8;

/// The memory of the host, or the limit of the container if that is lower.
static HOST_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let info = rustix::system::sysinfo();
    #[allow(clippy::useless_conversion, reason = "the field's width differs between systems")]
    let total = u64::from(info.totalram) * u64::from(info.mem_unit);
    ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"]
        .iter()
        .filter_map(|path| std::fs::read_to_string(path).ok()?.trim().parse().ok())
        .fold(total, u64::min)
});

/// The allocations of one command.
pub(crate) struct Budget<'a> {
    node: &'a Node,
    is_replaying: bool,
    approved_bytes: u64,
    unchecked_bytes: u64,
}

impl<'a> Budget<'a> {
    #[inline]
    pub(crate) fn new(cx: &Context<'a>) -> Budget<'a> {
        let is_replaying = cx.session.is_replaying;
        Budget { node: cx.node, is_replaying, approved_bytes: 0, unchecked_bytes: 0 }
    }

    /// Returns `bytes` as a length if that much may be allocated.
    pub(crate) fn approve(&mut self, bytes: u64) -> Option<usize> {
        let approved_bytes = self.approved_bytes.checked_add(bytes)?;
        if approved_bytes > COMMAND_BYTES_MAX && !self.is_replaying {
            return None;
        }
        self.unchecked_bytes = match self.unchecked_bytes + bytes {
            unchecked if unchecked <= UNCHECKED_BYTES_MAX => unchecked,
            _ if bytes <= self.available_bytes() => 0,
            _ => return None,
        };
        self.approved_bytes = approved_bytes;
        usize::try_from(bytes).ok()
    }

    fn available_bytes(&self) -> u64 {
        let used = usage::used_memory();
        let on_host = HOST_BYTES.saturating_sub(used);
        if self.is_replaying {
            return on_host;
        }
        let settings = self.node.settings();
        let limit = settings.maxmemory.get().unsigned_abs();
        if limit == 0 {
            // Other processes use the host too.
            return on_host / 2;
        }
        let evictable = match settings.maxmemory_policy.get() {
            MaxmemoryPolicy::Noeviction => 0,
            _ => limit / EVICTION_DIVISOR,
        };
        let counted = used.saturating_sub(evict::not_counted(self.node));
        (limit + evictable).saturating_sub(counted).min(on_host)
    }
}
