//! The open file limit. It is divided so that clients cannot use up the descriptors needed for files, event loops, replicas
//! and Sentinel links.
//!
//! The hard limit is raised as in Redis. The soft limit is raised to the hard one, because no reserve could cover the links
//! that each event loop opens to each node, or the drivers of its spare threads. If the hard limit is too low for those or for
//! the event loops, `maxclients` is not lowered by an estimate: [`net::reserve`] refuses connections once descriptors run out.
//!
//! A server shares the limit with its embedded sentinel. Both get their full share if the system allows it. Otherwise
//! the sentinel gets one eighth, and the server's clients get the rest.

use conf::Settings;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors reserved for files, replicas, listeners and the first [`INCLUDED_LOOPS`] event loops.
const RESERVED: u64 = 32;
const INCLUDED_LOOPS: u64 = 2;
/// Descriptors requested per further event loop: its waker, its ring, and the epoll instances of its driver and its links.
const PER_LOOP: u64 = 4;
/// Descriptors reserved for a sentinel's links to instances.
const SENTINEL_LINKS: u64 = 1_000;
/// Descriptors reserved per monitored group, if that gives a higher total. A group of 3 nodes uses 8.
const GROUP_LINKS: u64 = 16;
/// Maximum number of clients of an embedded sentinel.
pub(crate) const SENTINEL_CLIENTS: u64 = 10_000;
/// Descriptors reserved for `metrics-port`. A request uses one for the HTTP client and one for each node that is
/// queried.
const PAGES: u64 = 128;
/// If the limit is too low, an embedded sentinel gets the limit divided by this number.
const SENTINEL_PART: u64 = 8;

/// The division of the file descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shares {
    /// Maximum number of clients of the server.
    pub(crate) clients: u64,
    /// Descriptors for the clients and links of the sentinel.
    pub(crate) sentinel: u64,
}

/// Raises the limit to cover `maxclients`, `loops` event loops and the embedded sentinel, if any, as far as the system
/// allows. Returns the shares.
pub(crate) fn of_server(settings: &Settings, loops: usize) -> Shares {
    let has_sentinel = settings.sentinel_port.get() != 0;
    let sentinel = if has_sentinel { SENTINEL_CLIENTS + SENTINEL_LINKS } else { 0 };
    let clients = settings.maxclients.count();
    let pages = if settings.metrics_port.get() != 0 { PAGES } else { 0 };
    let tier = if settings.has_tier() { engine::tiering::FILES_MAX } else { 0 };
    let others = pages + tier;
    let for_loops = (loops as u64).saturating_sub(INCLUDED_LOOPS) * PER_LOOP;
    let limit = raise(clients + sentinel + others + for_loops + RESERVED);
    share(clients, sentinel, limit.saturating_sub(others))
}

/// Raises the limit for a standalone sentinel that monitors `groups` groups, and returns the shares. Its `clients` are
/// further limited to the descriptors that its links leave free.
pub(crate) fn of_sentinel(settings: &Settings, groups: u64) -> Shares {
    let clients = settings.maxclients.count();
    let links = SENTINEL_LINKS.max(groups.saturating_mul(GROUP_LINKS));
    let limit = raise(clients + links + RESERVED);
    let clients = clients.min(limit.saturating_sub(RESERVED)).max(1);
    Shares { clients, sentinel: limit.saturating_sub(RESERVED) }
}

fn share(clients: u64, sentinel: u64, limit: u64) -> Shares {
    if limit >= clients + sentinel + RESERVED {
        return Shares { clients, sentinel };
    }
    let sentinel = sentinel.min(limit / SENTINEL_PART);
    let left = limit.saturating_sub(sentinel + RESERVED).max(1);
    Shares { clients: clients.min(left), sentinel }
}

/// Raises the limit to at least `wanted`, or as far as possible. Returns how much of `wanted` is available.
fn raise(wanted: u64) -> u64 {
    // Linux has no infinite limit of open files.
    let hard = getrlimit(Resource::Nofile).maximum.unwrap_or(wanted);
    let set =
        |limit| setrlimit(Resource::Nofile, Rlimit { current: Some(limit), maximum: Some(limit) });
    // Only a privileged process can raise the hard limit. The result shows in the limit that is read back.
    let _ = set(hard.max(wanted)).or_else(|_| set(hard));
    getrlimit(Resource::Nofile).current.map_or(wanted, |current| current.min(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_is_too_low_is_shared() {
        for (clients, sentinel, limit, expected) in [
            (10_000, 0, 10_032, (10_000, 0)),
            (10_000, 0, 4_096, (4_064, 0)),
            (10_000, 11_000, 21_032, (10_000, 11_000)),
            (10_000, 11_000, 4_096, (3_552, 512)),
            (100, 11_000, 4_096, (100, 512)),
            (10_000, 0, 10, (1, 0)),
        ] {
            let shares = share(clients, sentinel, limit);
            assert_eq!((shares.clients, shares.sentinel), expected, "{clients} {sentinel} {limit}");
        }
    }

    #[test]
    fn the_links_of_many_groups_leave_descriptors_for_clients() {
        let settings = Settings::default();
        settings.maxclients.set(100);
        for (groups, links) in [(1, 1_000), (200, 3_200)] {
            let shares = of_sentinel(&settings, groups);
            // Only root can raise the hard limit.
            let allowed = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX) - RESERVED;
            assert_eq!(shares, Shares { clients: 100, sentinel: allowed.min(100 + links) });
        }
    }
}
