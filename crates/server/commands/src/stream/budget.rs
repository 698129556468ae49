//! MAXCOUNT and MAXSIZE of XREAD and XREADGROUP: limits on the entries of all streams in one reply.
//!
//! The limits are checked before each entry, so the first entry is always returned, and the last one can exceed MAXSIZE.
//!
//! Source: Redis 8.10 documentation.

use values::stream::Entry;
use values::{Stream, Value};

/// The approximate number of protocol bytes around one string of a reply.
const FRAME_BYTES: usize = 7;
/// The approximate size of an entry's ID and array headers in a reply.
const HEADER_BYTES: usize = 30;

/// The remaining number of entries and bytes. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Budget {
    pub entries: Option<usize>,
    pub bytes: Option<usize>,
}

impl Budget {
    pub(super) fn is_exhausted(self) -> bool {
        self.entries == Some(0) || self.bytes == Some(0)
    }

    /// Returns whether another entry fits, and deducts it if so. `entry` is `None` if it was deleted.
    pub(super) fn admit(&mut self, entry: Option<&Entry<'_>>) -> bool {
        if self.is_exhausted() {
            return false;
        }
        self.entries = self.entries.map(|left| left - 1);
        self.bytes = self.bytes.map(|left| left.saturating_sub(reply_bytes(entry)));
        true
    }
}

/// Returns the approximate memory that delivering `count` pending entries again takes, in the reply and in the log.
pub(super) fn claim_bytes(stream: &Stream, count: usize, is_id_only: bool) -> usize {
    const LOGGED_BYTES: usize = 500;
    /// The number of entries up to which the estimate is not worth its cost.
    const UNCHECKED_MAX: usize = 100;
    if count <= UNCHECKED_MAX {
        return 0;
    }
    let entries = usize::try_from(stream.len()).unwrap_or(usize::MAX).max(1);
    let entry_bytes =
        if is_id_only { 0 } else { (stream.heap_bytes() + stream.cold_bytes()) / entries };
    count * (2 * entry_bytes + LOGGED_BYTES)
}

fn reply_bytes(entry: Option<&Entry<'_>>) -> usize {
    let mut digits = itoa::Buffer::new();
    let strings = entry.into_iter().flat_map(Entry::fields).flat_map(|(name, value)| [name, value]);
    HEADER_BYTES
        + strings.map(|string| string.bytes(&mut digits).len() + FRAME_BYTES).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn the_limits_apply_across_streams() {
        let mut server = Server::new();
        for key in ["a", "b", "c"] {
            server.line(&format!("xgroup create {key} g 0 mkstream"));
            for id in 1..=3 {
                server.line(&format!("xadd {key} {id} field value"));
            }
        }
        for (line, entries) in [
            ("xread count 2 maxcount 5 streams a b c 0 0 0", 5),
            ("xread maxcount 4 streams a b c 0 0 0", 4),
            ("xread maxsize 1 streams a b c 0 0 0", 1),
            ("xread maxcount 2 maxsize 100000 streams a b c 0 0 0", 2),
            ("xreadgroup group g c maxcount 4 streams a b c > > >", 4),
            ("xreadgroup group g c maxsize 1 streams a b c > > >", 1),
            ("xreadgroup group g c maxcount 4 streams a b c 0 0 0", 4),
            ("xreadgroup group g c streams a b c 0 0 0", 5),
        ] {
            assert_eq!(server.line(line).matches("field").count(), entries, "{line}");
        }
        server.table(&[
            ("xread maxcount 0 streams a 0", "-ERR MAXCOUNT must be a positive integer"),
            (
                "xread count 3 maxcount 2 streams a 0",
                "-ERR MAXCOUNT must be greater than or equal to COUNT",
            ),
        ]);
    }
}
