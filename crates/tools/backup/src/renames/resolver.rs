//! Detects renamed commands in the stream: COMMAND INFO returns the original name for a new one.
//!
//! No command lists the new names, so each name is looked up when it first occurs. A failed lookup does not hold back the log.

use super::Renames;
use crate::output::warn;
use base::{HostPort, Millis, clock};
use client::ConnectionConfig;
use resp::Value;
use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

/// How long the server may take to reply. The stream is not read meanwhile.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The delay after a failed lookup.
const RETRY_DELAY: Millis = Millis(2_000);

/// Looks up the command names of one backup's log.
pub(crate) struct Resolver {
    /// The server that has last sent the stream. It is `None` after that server has rejected COMMAND INFO.
    server: Option<(ConnectionConfig, HostPort)>,
    /// All names that have occurred, in lowercase.
    seen: BTreeSet<Vec<u8>>,
    /// The names that have yet to be looked up.
    pending: Vec<Vec<u8>>,
    /// The renames that [`Resolver::resolve`] has yet to return.
    unsaved: Renames,
    /// The monotonic time before which no lookup is made.
    retry_at: Millis,
}

impl Resolver {
    /// Creates a resolver that also returns the renames from the command line.
    pub(crate) fn new(declared: Renames) -> Resolver {
        let seen = BTreeSet::new();
        let pending = Vec::new();
        Resolver { server: None, seen, pending, unsaved: declared, retry_at: Millis(0) }
    }

    pub(crate) fn set_server(&mut self, connector: &ConnectionConfig, server: &HostPort) {
        (self.server, self.retry_at) = (Some((connector.clone(), server.clone())), Millis(0));
    }

    /// Looks up those of `names` that are new, and returns the renames that it has not returned before.
    pub(crate) fn resolve<'a>(&mut self, names: impl Iterator<Item = &'a Vec<u8>>) -> Renames {
        let names = names.map(|name| name.to_ascii_lowercase());
        self.pending.extend(names.filter(|name| self.seen.insert(name.clone())));
        let is_due = !self.pending.is_empty() && clock::monotonic() >= self.retry_at;
        if is_due && self.look_up().is_none() {
            self.retry_at = clock::monotonic() + RETRY_DELAY;
        }
        mem::take(&mut self.unsaved)
    }

    fn look_up(&mut self) -> Option<()> {
        let (connector, server) = self.server.as_ref()?;
        let request = [&[b"COMMAND".to_vec(), b"INFO".to_vec()], &self.pending[..]].concat();
        // The stream's connection logs why the server is unreachable.
        let reply = connector.connect(server, TIMEOUT).ok()?.call(&request).ok()?;
        if reply
            .as_error()
            .is_some_and(|text| text.starts_with("NOPERM") || text.starts_with("ERR unknown"))
        {
            warn(&format!(
                "Cannot detect renamed commands, because {server} rejects COMMAND INFO. If the servers rename write \
                 commands, grant +command|info or add --rename-command"
            ));
            self.server = None;
        }
        for (info, name) in reply.as_array()?.iter().zip(mem::take(&mut self.pending)) {
            if let Some(original) = info.as_array().and_then(<[_]>::first).and_then(Value::as_bytes)
            {
                self.unsaved.add(original, &name);
            }
        }
        Some(())
    }
}
