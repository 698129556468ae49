//! Decides whether the process may use transparent huge pages.
//!
//! They speed up lookups, but make memory resident that no allocation uses, and that no purge releases. Near the limit, each
//! purge is also undone by the next page fault. They are therefore used only on request, and only while memory is ample.

use super::process::startup_limit_bytes;
use super::usage;
use conf::Settings;

/// The partly used huge pages of a thread: one for the data of its arena, and one for the metadata.
const PAGES_PER_THREAD: u64 = 2;
/// The threads of an idle server that have an arena, apart from the event loops.
const OTHER_THREADS: u64 = 4;
/// The fraction of the limit of the process that those pages may take.
const LIMIT_DIVISOR: u64 = 16;

/// Applies `disable-thp`. Must be called before the threads of the `loops` event loops start.
pub fn configure(settings: &Settings, loops: usize) {
    // The first query of the allocator creates sparse statistics for its 4 arenas per CPU. In huge pages, those of 64 CPUs
    // would take 10 MB, so this precedes the query.
    let were_allowed = disable();
    let are_requested = usage::requests_huge_pages() || !settings.disable_thp.get();
    if !were_allowed || !are_requested {
        return;
    }
    let limit_bytes = startup_limit_bytes(settings);
    let needed_bytes = (loops as u64 + OTHER_THREADS)
        * PAGES_PER_THREAD
        * base::host::huge_page_bytes()
        * LIMIT_DIVISOR;
    if limit_bytes < needed_bytes {
        tracing::warn!(
            "Disabled transparent huge pages: with {loops} event loops, they need a memory limit of {} MB, and the limit is \
             {} MB. To use them, raise the limit or lower io-threads",
            needed_bytes >> 20,
            limit_bytes >> 20
        );
    } else if let Err(error) = base::host::allow_huge_pages() {
        tracing::warn!(
            "Cannot enable transparent huge pages: {error}. The server uses small pages"
        );
    }
}

/// Stops the use of further huge pages in a process that is near its limit. The existing ones remain.
pub(super) fn disable_near_limit() {
    if base::host::disable_huge_pages().is_ok_and(|were_allowed| were_allowed) {
        tracing::warn!(
            "Disabled transparent huge pages until the next restart, because the process is near its memory limit. To retain \
             them, lower maxmemory or raise the limit"
        );
    }
}

/// Returns whether huge pages were allowed before.
fn disable() -> bool {
    base::host::disable_huge_pages().unwrap_or_else(|error| {
        // A kernel without huge pages, such as gVisor, may not know the request.
        if base::host::huge_page_bytes() > 0 {
            tracing::warn!("Cannot disable transparent huge pages: {error}. Set them to madvise or never on the host");
        }
        false
    })
}
