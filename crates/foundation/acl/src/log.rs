//! The ACL log of denied requests, newest first. Identical denials within 60 s share one entry with a count.

use base::Millis;
use std::collections::VecDeque;

/// Number of recent entries that are compared with a new entry.
const COMPARED: usize = 10;
/// Maximum interval between two denials that are merged into one entry.
const SAME_WITHIN: Millis = Millis(60_000);

/// The reason for a denial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialReason {
    /// Authentication with a username and password failed.
    Auth,
    /// A command was denied.
    Command,
    /// Access to a key was denied.
    Key,
    /// Access to a channel was denied.
    Channel,
    /// Authentication with the name in a client certificate failed.
    Certificate,
    /// Access to a database was denied.
    Database,
}

impl DenialReason {
    /// Returns the value of the `reason` field of ACL LOG.
    pub fn name(self) -> &'static str {
        match self {
            DenialReason::Auth => "auth",
            DenialReason::Command => "command",
            DenialReason::Key => "key",
            DenialReason::Channel => "channel",
            DenialReason::Certificate => "tls-cert",
            DenialReason::Database => "database",
        }
    }
}

/// The context in which a request was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// A command outside of a transaction or script.
    TopLevel,
    /// MULTI or EXEC.
    Multi,
    /// A script or function.
    Lua,
}

impl Context {
    /// Returns the value of the `context` field of ACL LOG.
    pub fn name(self) -> &'static str {
        match self {
            Context::TopLevel => "toplevel",
            Context::Multi => "multi",
            Context::Lua => "lua",
        }
    }
}

/// An entry in the ACL log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Number of denials merged into this entry.
    pub count: u64,
    /// The reason for the denial.
    pub refusal: DenialReason,
    /// The context of the denied request.
    pub context: Context,
    /// The denied command, key or channel.
    pub object: Vec<u8>,
    /// The username.
    pub user: Vec<u8>,
    /// The CLIENT LIST line of the most recently denied connection.
    pub client: Vec<u8>,
    /// The entry ID. IDs start at 0.
    pub id: u64,
    /// Unix time of the first denial.
    pub created: Millis,
    /// Unix time of the most recent denial.
    pub updated: Millis,
}

impl Entry {
    /// Creates an entry for a denial at the current time.
    pub fn new(refusal: DenialReason, context: Context, object: &[u8], user: &[u8]) -> Entry {
        let now = base::clock::unix();
        Entry {
            count: 1,
            refusal,
            context,
            object: object.to_vec(),
            user: user.to_vec(),
            client: Vec::new(),
            id: 0,
            created: now,
            updated: now,
        }
    }

    fn is_same(&self, other: &Entry) -> bool {
        let apart = self.updated.0.abs_diff(other.updated.0);
        (self.refusal, self.context) == (other.refusal, other.context)
            && apart <= SAME_WITHIN.0
            && self.object == other.object
            && self.user == other.user
    }
}

/// The ACL log.
#[derive(Debug, Default)]
pub struct Log {
    entries: VecDeque<Entry>,
    next_id: u64,
}

impl Log {
    /// The number of entries that ACL LOG returns without a count.
    pub const COUNT_DEFAULT: usize = 10;

    /// Adds an entry and truncates the log to `max` entries.
    pub fn add(&mut self, mut entry: Entry, max: usize) {
        let known = self.entries.iter().take(COMPARED).position(|known| known.is_same(&entry));
        if let Some(known) = known.and_then(|at| self.entries.remove(at)) {
            let count = known.count + 1;
            let id = known.id;
            let created = known.created;
            entry = Entry { count, id, created, ..entry };
        } else {
            entry.id = self.next_id;
            self.next_id += 1;
        }
        self.entries.push_front(entry);
        self.entries.truncate(max);
    }

    /// Returns the entries, newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Removes all entries.
    pub fn reset(&mut self) {
        self.entries.clear();
    }
}
