//! Access control of an embedded sentinel that has no password of its own: the users of its server apply.
//!
//! Discovery is open to every client. Any other request needs a user that may run the equivalent server command:
//! REPLICAOF or SLAVEOF for SENTINEL subcommands, PUBLISH on the hello channel for hello messages and votes, and the
//! command of the same name for the rest. Users are looked up for each request, so changes apply immediately.

use super::users::AclRequest;
use acl::User;
use base::HELLO_CHANNEL;
use conf::Settings;
use engine::users::accounts::Accounts;
use engine::users::login::Credential;
use engine::users::readiness::Stage;
use std::sync::Arc;

/// Commands that change nothing outside the connection and reveal neither secrets nor the servers' INFO.
const DISCOVERY: &str = "\
    acl|cat acl|genpass acl|help acl|whoami auth client|caching client|getname client|getredir client|help client|id \
    client|info client|list client|no-evict client|no-touch client|reply client|setinfo client|setname client|tracking \
    client|trackinginfo command echo hello info ping psubscribe punsubscribe quit reset role \
    sentinel|ckquorum sentinel|get-master-addr-by-name sentinel|get-primary-addr-by-name sentinel|help \
    sentinel|master sentinel|masters sentinel|myid sentinel|pending-scripts sentinel|primaries sentinel|primary \
    sentinel|replicas sentinel|sentinels sentinel|slaves subscribe unsubscribe";

/// The subcommands by which a sentinel requests a vote.
const VOTES: &str = "sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr";

/// The login of a sentinel's client as a user of the server.
#[derive(Debug)]
pub(super) struct ServerLogin {
    pub(super) name: Vec<u8>,
    pub(super) credential: Credential,
}

/// The users of the server that a sentinel is embedded in.
#[derive(Clone, Debug)]
pub(crate) struct ServerUsers {
    pub(crate) accounts: Arc<Accounts>,
    pub(crate) settings: Arc<Settings>,
}

impl ServerUsers {
    /// Returns whether a new connection is authenticated as `default` without a password.
    pub(super) fn is_open(&self) -> bool {
        self.accounts.user(acl::DEFAULT).is_some_and(|user| user.is_open())
    }

    /// Returns whether AUTH without a user name is an error.
    pub(super) fn needs_no_password(&self) -> bool {
        self.accounts.has_no_default_password()
    }

    /// Returns whether protected mode restricts the server to loopback clients.
    pub(super) fn is_loopback_only(&self) -> bool {
        self.settings.protected_mode.get()
            && self.accounts.user(acl::DEFAULT).is_some_and(|user| user.needs_no_password())
    }

    /// Returns the user of a connection that has authenticated with `login`, or has not authenticated. The credential
    /// for a replicated user must still be valid, because the login may have preceded that user's arrival.
    pub(super) fn user(&self, login: Option<&ServerLogin>) -> Option<Arc<User>> {
        let Some(ServerLogin { name, credential }) = login else {
            return self.accounts.user(acl::DEFAULT).filter(|user| user.is_open());
        };
        self.accounts.user(name).filter(|user| {
            !self.accounts.replicated.records().contains(name) || credential.authenticates(user)
        })
    }

    /// Returns whether the server is loading data that may contain users.
    pub(super) fn is_loading(&self) -> bool {
        self.accounts.readiness.stage() == Stage::Loading
    }

    /// Like [`ServerUsers::user`], but returns `None` if the login must wait for the replicated users.
    pub(super) fn trusted_user(&self, login: Option<&ServerLogin>) -> Option<Arc<User>> {
        let credential = login.map(|login| login.credential.clone()).unwrap_or_default();
        let readiness = &self.accounts.readiness;
        // The user is read again, because the replicated one may have arrived in between.
        self.user(login)
            .filter(|user| readiness.trusts(user, &credential))
            .and_then(|_| self.user(login))
    }

    /// Returns whether `user` may send `request`, which is not a discovery request, to the sentinel.
    pub(super) fn permits(&self, user: &User, request: &[Vec<u8>]) -> bool {
        let may_run = |request: &[Vec<u8>]| {
            user.check(AclRequest::new(self.accounts.rule_context().commands, request)).is_ok()
        };
        if is_vote(request) {
            may_run(&["publish".into(), HELLO_CHANNEL.into()])
        } else if is_among("sentinel", request) {
            may_run(&["replicaof".into()]) || may_run(&["slaveof".into()])
        } else {
            may_run(request)
        }
    }
}

/// Returns whether `request` is served without authentication.
pub(super) fn is_discovery(request: &[Vec<u8>]) -> bool {
    is_among(DISCOVERY, request)
}

/// Returns whether `request` is a request for a vote.
pub(super) fn is_vote(request: &[Vec<u8>]) -> bool {
    is_among(VOTES, request)
}

fn is_among(names: &str, request: &[Vec<u8>]) -> bool {
    names.split_whitespace().any(|name| {
        name.split('|').enumerate().all(|(at, part)| {
            request.get(at).is_some_and(|word| word.eq_ignore_ascii_case(part.as_bytes()))
        })
    })
}
