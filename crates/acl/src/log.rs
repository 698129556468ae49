//! The log of refusals, the newest first. What repeats within a minute is one entry with a count.

use base::Millis;
use std::collections::VecDeque;

/// Entries that are compared with a new one.
const COMPARED: usize = 10;
/// How far apart what is one entry may lie.
const SAME_WITHIN: Millis = Millis(60_000);

/// What was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A name and password.
    Auth,
    /// A command.
    Command,
    /// A key.
    Key,
    /// A channel.
    Channel,
    /// A name in a certificate.
    Certificate,
    /// A database.
    Database,
}

impl Refusal {
    /// The word of ACL LOG.
    pub fn name(self) -> &'static str {
        match self {
            Refusal::Auth => "auth",
            Refusal::Command => "command",
            Refusal::Key => "key",
            Refusal::Channel => "channel",
            Refusal::Certificate => "tls-cert",
            Refusal::Database => "database",
        }
    }
}

/// Where it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// A command that stands alone.
    TopLevel,
    /// MULTI or EXEC.
    Multi,
    /// A script or function.
    Lua,
}

impl Context {
    /// The word of ACL LOG.
    pub fn name(self) -> &'static str {
        match self {
            Context::TopLevel => "toplevel",
            Context::Multi => "multi",
            Context::Lua => "lua",
        }
    }
}

/// One entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// How often.
    pub count: u64,
    /// What.
    pub refusal: Refusal,
    /// Where.
    pub context: Context,
    /// The command, key or channel.
    pub object: Vec<u8>,
    /// Who.
    pub user: Vec<u8>,
    /// The connection, as CLIENT LIST shows it; of the last time.
    pub client: Vec<u8>,
    /// Its number, from 0.
    pub id: u64,
    /// Unix time of the first time.
    pub created: Millis,
    /// Unix time of the last time.
    pub updated: Millis,
}

impl Entry {
    /// A refusal that has just happened.
    pub fn new(refusal: Refusal, context: Context, object: &[u8], user: &[u8]) -> Entry {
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

/// The log.
#[derive(Debug, Default)]
pub struct Log {
    entries: VecDeque<Entry>,
    next_id: u64,
}

impl Log {
    /// The number of entries that ACL LOG returns without a count.
    pub const COUNT_DEFAULT: usize = 10;

    /// Adds an entry, of which at most `max` stay.
    pub fn add(&mut self, mut entry: Entry, max: usize) {
        let known = self.entries.iter().take(COMPARED).position(|known| known.is_same(&entry));
        if let Some(known) = known.and_then(|at| self.entries.remove(at)) {
            let (count, id, created) = (known.count + 1, known.id, known.created);
            entry = Entry { count, id, created, ..entry };
        } else {
            entry.id = self.next_id;
            self.next_id += 1;
        }
        self.entries.push_front(entry);
        self.entries.truncate(max);
    }

    /// The entries, the newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Forgets them.
    pub fn reset(&mut self) {
        self.entries.clear();
    }
}
