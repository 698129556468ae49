//! The ACL checks for keys that a command finds through an index, instead of in its arguments.

use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::connections::client::ClientInfo;
use crate::context::Context;
use crate::node::Node;
use crate::users::acl_request::AclRequest;
use crate::users::login::Identity;
use acl::{Access, AccessCheck, Database, Denial};
use keyspace::DbId;
use std::sync::Arc;

impl Context<'_> {
    /// Returns whether the user may read `key`, which the request does not name.
    pub fn may_read(&self, request: Request<'_>, key: &[u8]) -> bool {
        let request = self.command.acl_request(request, self.node, self.session.db);
        self.session.info.login.is_free()
            || self.session.ask_user(|user| user.check(KeyRead { request, key })).is_ok()
    }

    /// Returns the user's current key permissions for `request`, or `None` if the user has all permissions.
    pub fn key_permissions(&self, request: Request<'_>) -> Option<KeyPermissions> {
        let login = &self.session.info.login;
        (!login.is_free()).then(|| KeyPermissions {
            identity: login.identity(),
            command: self.command,
            request: OwnedRequest::copy_of(request),
            db: self.session.db,
            client: Arc::clone(&self.session.info),
            context: match self.session.script_us {
                Some(_) => acl::Context::Lua,
                None if self.session.executing => acl::Context::Multi,
                None => acl::Context::TopLevel,
            },
        })
    }
}

/// The key permissions of a request, which any thread can check.
#[derive(Debug)]
pub struct KeyPermissions {
    identity: Identity,
    command: &'static CommandEntry,
    request: OwnedRequest,
    db: DbId,
    client: Arc<ClientInfo>,
    context: acl::Context,
}

impl KeyPermissions {
    /// Returns whether the user may read `key`.
    pub fn may_read(&self, node: &Node, key: &[u8]) -> bool {
        let request = self.acl_request(node);
        self.identity.check(|user| user.check(KeyRead { request, key })).is_ok()
    }

    /// Returns whether the user may read all keys that start with `prefix` and, if `writes` is set, also modify them.
    pub fn covers_prefix(&self, node: &Node, prefix: &[u8], writes: bool) -> bool {
        let request = self.acl_request(node);
        let access = Access { reads: true, writes };
        self.identity
            .check(|user| user.may_access_prefix(request, prefix, access).then_some(()).ok_or(()))
            .is_ok()
    }

    /// Adds a denial of the keys that start with `prefix` to the ACL log.
    pub fn log_denial(&self, node: &Node, prefix: &[u8]) {
        let accounts = node.connections().accounts();
        let keys = [prefix, b"*"].concat();
        accounts.note_denial(
            &self.client,
            self.acl_request(node),
            Denial::Key(&keys),
            self.context,
        );
    }

    fn acl_request<'a>(&'a self, node: &'a Node) -> AclRequest<'a> {
        self.command.acl_request(self.request.request(), node, self.db)
    }
}

/// A request that reads a key that it does not name.
#[derive(Clone, Copy, Debug)]
struct KeyRead<'a> {
    request: AclRequest<'a>,
    key: &'a [u8],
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
        std::iter::once((self.key, Access { reads: true, writes: false }))
    }

    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)> {
        std::iter::empty()
    }

    fn databases(self) -> impl Iterator<Item = Database<'a>> {
        self.request.databases()
    }
}
