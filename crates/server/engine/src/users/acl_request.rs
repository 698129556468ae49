//! Presents a request's command, keys, channels and databases to the rules of the `acl` crate.
//!
//! Every request of a user with restricted permissions is checked.

use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::client::ClientInfo;
use crate::connections::session::Session;
use crate::key_use::KeyUse;
use crate::node::Node;
use crate::users::accounts::Accounts;
use acl::{Access, AccessCheck, Context, Database, Denial, DenialReason, Entry};
use keyspace::DbId;
use spec::{Channels, DatabaseUse, Flag, Positions};
use std::slice;

/// A request, as the input of an ACL check.
#[derive(Clone, Copy, Debug)]
pub struct AclRequest<'a> {
    /// The command.
    pub(crate) command: &'a CommandEntry,
    /// The arguments.
    pub(crate) request: Request<'a>,
    /// The database that is selected when the request runs.
    db: DbId,
    /// The node, for its number of databases.
    node: &'a Node,
}

impl AclRequest<'_> {
    /// Returns the ACL log entry for a denial of this request to `client`.
    pub(crate) fn refused(self, denial: Denial<'_>, at: Context, client: &ClientInfo) -> Entry {
        let (refusal, object) = match denial {
            Denial::Command => (DenialReason::Command, self.command.full_name.as_bytes()),
            Denial::Key(key) => (DenialReason::Key, key),
            Denial::Channel(channel) => (DenialReason::Channel, channel),
            Denial::Database(argument) => {
                (DenialReason::Database, argument.unwrap_or(self.command.full_name.as_bytes()))
            }
        };
        Entry::new(refusal, at, object, &client.login.name())
    }
}

impl CommandEntry {
    /// Returns the ACL view of `request`, which invokes this command in database `db`.
    #[inline]
    pub fn acl_request<'a>(
        &'a self,
        request: Request<'a>,
        node: &'a Node,
        db: DbId,
    ) -> AclRequest<'a> {
        AclRequest { command: self, request, db, node }
    }
}

impl Accounts {
    /// Checks whether the session's user may run the request, and logs a denial.
    ///
    /// # Errors
    /// Returns the permission that the user does not have.
    #[inline]
    pub(crate) fn permit<'a>(
        &self,
        session: &Session,
        acl_request: AclRequest<'a>,
        context: Context,
    ) -> Result<(), Denial<'a>> {
        let checked = session.ask_user(|user| user.check(acl_request));
        if let Err(denial) = checked {
            self.note_denial(&session.info, acl_request, denial, context);
        }
        checked
    }

    /// Adds a denial to the ACL log.
    #[cold]
    pub(crate) fn note_denial(
        &self,
        client: &ClientInfo,
        acl_request: AclRequest<'_>,
        denial: Denial<'_>,
        context: Context,
    ) {
        if context == Context::TopLevel {
            client.set_last_command(acl_request.command.index);
        }
        // Clients probe for this feature as they connect, and do without it. Redis does not have it, and logs nothing.
        if acl_request.command.full_name != "client|maint_notifications" {
            self.note(client, acl_request.refused(denial, context, client));
        }
    }
}

impl<'a> AccessCheck<'a> for AclRequest<'a> {
    #[inline]
    fn command(self) -> usize {
        self.command.index
    }

    #[inline]
    fn sole_key(self) -> Option<(&'a [u8], Access)> {
        self.command.key_uses.first()?.sole_key(self.request)
    }

    fn is_allowed_without_auth(self) -> bool {
        self.command.flags.has(Flag::NoAuth)
    }

    fn first_argument(self) -> Option<&'a [u8]> {
        let at = self.command.name_words;
        (at < self.request.len()).then(|| self.request.argument(at))
    }

    #[inline]
    fn keys(self) -> impl Iterator<Item = (&'a [u8], Access)> {
        RequestKeys {
            request: self.request,
            left: self.command.key_uses.iter(),
            positions: Positions::NONE,
            access: Access::default(),
        }
    }

    #[inline]
    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)> {
        let channels = self.command.command.spec.channels;
        let request = self.request;
        let are_patterns = channels == Channels::Patterns;
        (1..=channels.count(request.len())).map(move |at| (request.argument(at), are_patterns))
    }

    fn databases(self) -> impl Iterator<Item = Database<'a>> {
        let request = self.request;
        let count = self.node.databases();
        // Valkey 9.1.0 checks neither the source database of MOVE and COPY nor a second DB option of COPY, so a user can
        // reach a forbidden database. Redoubt checks both.
        let implied = match self.command.command.spec.databases {
            DatabaseUse::Selects | DatabaseUse::Named => None,
            DatabaseUse::All => Some(Database::All(count)),
            DatabaseUse::Selected | DatabaseUse::AlsoNamedFrom(_) => {
                self.command.uses_data.then_some(Database::Selected(self.db.number()))
            }
        };
        // The command itself rejects an index that is out of range.
        let named = self.command.named_databases(request).filter(move |(_, id)| *id < count);
        implied
            .into_iter()
            .chain(named.map(move |(at, id)| Database::Named(id, request.argument(at))))
    }
}

/// An iterator over a request's keys, in order. It is empty if the arguments do not match the specification.
struct RequestKeys<'a> {
    request: Request<'a>,
    left: slice::Iter<'a, KeyUse>,
    /// The remaining positions of the current key specification.
    positions: Positions,
    access: Access,
}

impl<'a> Iterator for RequestKeys<'a> {
    type Item = (&'a [u8], Access);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let request = self.request;
        loop {
            if let Some(at) = self.positions.next() {
                return Some((request.argument(at), self.access));
            }
            let next = self.left.next()?;
            if let Some(found) = next.find(request) {
                (self.positions, self.access) = found;
            }
        }
    }
}
