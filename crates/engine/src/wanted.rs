//! What a request wants of its user: its command, keys and channels, as the rules of `acl` look at them.
//!
//! A user who may not do everything is asked about each request.

use crate::accounts::Accounts;
use crate::args::Request;
use crate::client::ClientInfo;
use crate::command::Registered;
use crate::key_use::KeyUse;
use crate::node::Node;
use crate::session::Session;
use acl::{Access, Context, Database, Demand, Denial, Entry, Refusal};
use spec::{Channels, Flag, Positions};
use std::slice;
use std::sync::atomic::Ordering;

/// A request, as rules look at it.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// What it calls.
    pub(crate) command: &'a Registered,
    /// Its words.
    pub(crate) request: Request<'a>,
    /// The database that is selected when the request runs.
    db: u32,
    /// The node, for its number of databases.
    node: &'a Node,
}

impl Wanted<'_> {
    /// What is to be remembered if the user of `client` may not have it.
    pub(crate) fn refused(self, denial: Denial<'_>, at: Context, client: &ClientInfo) -> Entry {
        let (refusal, object) = match denial {
            Denial::Command => (Refusal::Command, self.command.full_name.as_bytes()),
            Denial::Key(key) => (Refusal::Key, key),
            Denial::Channel(channel) => (Refusal::Channel, channel),
            Denial::Database(argument) => {
                (Refusal::Database, argument.unwrap_or(self.command.full_name.as_bytes()))
            }
        };
        Entry::new(refusal, at, object, &client.login.name())
    }
}

impl Registered {
    /// What `request`, which names this command, requires of its user in database `db`.
    #[inline]
    pub fn wanted<'a>(&'a self, request: Request<'a>, node: &'a Node, db: u32) -> Wanted<'a> {
        Wanted { command: self, request, db, node }
    }
}

impl Accounts {
    /// Whether the user of a session may do what is wanted; who may not is remembered.
    ///
    /// # Errors
    /// What the user may not do.
    #[inline]
    pub(crate) fn permit<'a>(
        &self,
        session: &Session,
        wanted: Wanted<'a>,
        context: Context,
    ) -> Result<(), Denial<'a>> {
        let checked = session.ask_user(|user| user.check(wanted));
        if let Err(denial) = checked {
            self.note_denial(&session.info, wanted, denial, context);
        }
        checked
    }

    /// Remembers what the user of a connection was not permitted.
    #[cold]
    pub(crate) fn note_denial(
        &self,
        client: &ClientInfo,
        wanted: Wanted<'_>,
        denial: Denial<'_>,
        context: Context,
    ) {
        if context == Context::TopLevel {
            client.last_command.store(wanted.command.index, Ordering::Relaxed);
        }
        self.note(client, wanted.refused(denial, context, client));
    }
}

impl<'a> Demand<'a> for Wanted<'a> {
    #[inline]
    fn command(self) -> usize {
        self.command.index
    }

    #[inline]
    fn sole_key(self) -> Option<(&'a [u8], Access)> {
        self.command.key_uses.first()?.sole_key(self.request)
    }

    fn is_for_everybody(self) -> bool {
        self.command.flags.has(Flag::NoAuth)
    }

    fn first_argument(self) -> Option<&'a [u8]> {
        let at = self.command.name_words;
        (at < self.request.len()).then(|| self.request.word(at))
    }

    #[inline]
    fn keys(self) -> impl Iterator<Item = (&'a [u8], Access)> {
        WantedKeys {
            request: self.request,
            left: self.command.key_uses.iter(),
            positions: Positions::NONE,
            access: Access::default(),
        }
    }

    #[inline]
    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)> {
        let (channels, request) = (self.command.command.spec.channels, self.request);
        let are_patterns = channels == Channels::Patterns;
        (1..=channels.count(request.len())).map(move |at| (request.word(at), are_patterns))
    }

    fn databases(self) -> impl Iterator<Item = Database<'a>> {
        self.command.database_use.databases(self.request, self.db, self.node.databases())
    }
}

/// The keys of a request, in order. Words that do not fit the row have none.
struct WantedKeys<'a> {
    request: Request<'a>,
    left: slice::Iter<'a, KeyUse>,
    /// The rest of those that the last specification has found.
    positions: Positions,
    access: Access,
}

impl<'a> Iterator for WantedKeys<'a> {
    type Item = (&'a [u8], Access);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let request = self.request;
        loop {
            if let Some(at) = self.positions.next() {
                return Some((request.word(at), self.access));
            }
            let next = self.left.next()?;
            if let Some(found) = next.find(request) {
                (self.positions, self.access) = found;
            }
        }
    }
}
