//! The ACL check for a key that a command finds through an index, instead of in its arguments.

use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::connections::acl_request::AclRequest;
use crate::connections::login::Identity;
use crate::context::Context;
use crate::node::Node;
use acl::{Access, AccessCheck, Database};

impl Context<'_> {
    /// Returns whether the user may read `key`, which the request does not name.
    pub fn may_read(&self, request: Request<'_>, key: &[u8]) -> bool {
        let request = self.command.acl_request(request, self.node, self.session.db);
        self.session.info.login.is_free()
            || self
                .session
                .ask_user(|user| user.check(KeyRead { request, key, writes: false }))
                .is_ok()
    }

    /// Returns the user's current key permissions for `request`, or `None` if the user has all permissions.
    pub fn key_permissions(&self, request: Request<'_>) -> Option<KeyPermissions> {
        let login = &self.session.info.login;
        (!login.is_free()).then(|| KeyPermissions {
            identity: login.identity(),
            command: self.command,
            request: OwnedRequest::copy_of(request),
            db: self.session.db,
        })
    }
}

/// The key permissions of a request, which any thread can check.
#[derive(Debug)]
pub struct KeyPermissions {
    identity: Identity,
    command: &'static CommandEntry,
    request: OwnedRequest,
    db: u32,
}

impl KeyPermissions {
    /// Returns whether the user may read `key` and, if `writes` is set, also modify it.
    pub fn allow(&self, node: &Node, key: &[u8], writes: bool) -> bool {
        let request = self.command.acl_request(self.request.request(), node, self.db);
        self.identity.check(|user| user.check(KeyRead { request, key, writes })).is_ok()
    }
}

/// A request that reads a key that it does not name.
#[derive(Clone, Copy, Debug)]
struct KeyRead<'a> {
    request: AclRequest<'a>,
    key: &'a [u8],
    /// The request also modifies the key.
    writes: bool,
}

impl<'a> AccessCheck<'a> for KeyRead<'a> {
    fn command(self) -> usize {
        self.request.command()
    }

    fn is_allowed_without_auth(self) -> bool {
        false
    }

    fn first_argument(self) -> Option<&'a [u8]> {
        self.request.first_argument()
    }

    fn keys(self) -> impl Iterator<Item = (&'a [u8], Access)> {
        std::iter::once((self.key, Access { reads: true, writes: self.writes }))
    }

    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)> {
        std::iter::empty()
    }

    fn databases(self) -> impl Iterator<Item = Database<'a>> {
        self.request.databases()
    }
}
