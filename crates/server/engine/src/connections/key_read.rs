//! The ACL check for a key that a command finds through an index, instead of in its arguments.

use crate::args::Request;
use crate::connections::acl_request::AclRequest;
use crate::context::Context;
use acl::{Access, AccessCheck, Database};

impl Context<'_> {
    /// Returns whether the user may read `key`, which the request does not name.
    pub fn may_read(&self, request: Request<'_>, key: &[u8]) -> bool {
        let request = self.command.acl_request(request, self.node, self.session.db);
        self.session.info.login.is_free()
            || self.session.ask_user(|user| user.check(KeyRead { request, key })).is_ok()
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
