//! The cache for TLS session resumption, which makes repeated handshakes cheaper. Sessions expire after a timeout, and
//! the oldest are evicted when the cache is full.

use base::clock;
use rustls::server::{ServerSessionMemoryCache, StoresServerSessions};
use std::sync::Arc;

/// The maximum cache size, which also applies if no limit is configured.
const SESSIONS_MAX: usize = 1 << 20;
/// The length of the creation time, in seconds, that precedes each stored session.
const SECOND_BYTES: usize = 8;

/// The session cache of one server.
#[derive(Debug)]
pub(super) struct Sessions {
    cache: Arc<ServerSessionMemoryCache>,
    seconds: u64,
}

impl Sessions {
    /// Creates a cache that holds up to `count` sessions (0 means the maximum) for `seconds` each.
    pub(super) fn new(count: usize, seconds: u64) -> Arc<Sessions> {
        let count = if count == 0 { SESSIONS_MAX } else { count.min(SESSIONS_MAX) };
        Arc::new(Sessions { cache: ServerSessionMemoryCache::new(count), seconds })
    }

    /// Returns the session if it has not expired at `now`, which is in seconds.
    fn unexpired(&self, entry: Option<Vec<u8>>, now: u64) -> Option<Vec<u8>> {
        let entry = entry?;
        let (created, session) = entry.split_first_chunk::<SECOND_BYTES>()?;
        let age = now.saturating_sub(u64::from_le_bytes(*created));
        (age < self.seconds).then(|| session.to_vec())
    }
}

fn now() -> u64 {
    clock::monotonic().0 / 1000
}

impl StoresServerSessions for Sessions {
    fn put(&self, key: Vec<u8>, session: Vec<u8>) -> bool {
        self.cache.put(key, [&now().to_le_bytes()[..], &session].concat())
    }

    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.unexpired(self.cache.get(key), now())
    }

    fn take(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.unexpired(self.cache.take(key), now())
    }

    fn can_cache(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_expire() {
        let sessions = Sessions::new(0, 300);
        sessions.put(b"key".to_vec(), b"session".to_vec());
        assert_eq!(sessions.get(b"key").as_deref(), Some(&b"session"[..]));
        let entry = sessions.cache.get(b"key");
        assert!(sessions.unexpired(entry.clone(), now() + 298).is_some());
        assert_eq!(sessions.unexpired(entry, now() + 301), None);
        assert!(sessions.take(b"key").is_some() && sessions.get(b"key").is_none());
    }
}
