//! The user of a connection, and the restrictions that apply in addition to its rules.
//!
//! A node that forwards a request restricts its connection to the rules of the client's user (CLIENT RESTRICT). Every check
//! must pass for the user and for each restriction, and nothing removes a restriction, so it can only reduce rights.

use acl::{Access, AccessCheck, User};
use base::Millis;
use base::lock::{Mutex, Rank};
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// The client has not provided the required password.
const UNAUTHENTICATED: u8 = 0;
/// The user has restricted permissions.
const LIMITED: u8 = 1;
/// The user has all permissions.
const UNRESTRICTED: u8 = 2;

/// Restrictions per connection. Each forwarding node adds one, so this also limits a chain or cycle of replicas.
const RESTRICTIONS_MAX: usize = 8;
/// The longest password that is retained, for forwarding and to check a login again.
const PASSWORD_BYTES_MAX: usize = 16 << 10;

/// A password, which is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(Arc<[u8]>);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

/// The proof of identity that a client has presented.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Credential {
    /// No proof, or a password that is too long to retain.
    #[default]
    None,
    /// A password.
    Password(Password),
    /// A TLS certificate that names the user.
    Certificate,
}

impl Credential {
    /// Returns the credential of a client that has sent `password`.
    pub fn password(password: &[u8]) -> Credential {
        if password.len() > PASSWORD_BYTES_MAX {
            return Credential::None;
        }
        Credential::Password(Password(password.into()))
    }

    /// Returns whether a new client could log in as `user` with this credential.
    pub fn authenticates(&self, user: &User) -> bool {
        match self {
            Credential::None => user.is_open(),
            Credential::Password(password) => user.accepts_password(&password.0),
            Credential::Certificate => user.is_on(),
        }
    }

    /// Returns whether both are the same password. The time depends only on their lengths.
    pub(super) fn is_same_password(&self, other: &Credential) -> bool {
        self.as_password().zip(other.as_password()).is_some_and(|(own, other)| {
            let differing = own.iter().zip(other).fold(0, |sum, (a, b)| sum | (a ^ b));
            own.len() == other.len() && std::hint::black_box(differing) == 0
        })
    }

    fn as_password(&self) -> Option<&[u8]> {
        match self {
            Credential::Password(password) => Some(&password.0),
            Credential::None | Credential::Certificate => None,
        }
    }
}

/// The credentials and rights of a connection at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// `None` for the link to the primary, to which no rules apply.
    user: Option<Arc<User>>,
    credential: Credential,
    restrictions: Vec<Arc<User>>,
}

impl Identity {
    /// Returns the user name and password with which the client would authenticate on another node. Returns `None` if
    /// the client has no password although its user requires one, as after authentication by certificate.
    pub fn credentials(&self) -> Option<(&[u8], &[u8])> {
        let user = self.user.as_ref()?;
        let password = self.credential.as_password();
        Some((user.name(), password.or(user.needs_no_password().then_some(b""))?))
    }

    /// Returns the arguments of `CLIENT RESTRICT` for the user and for each restriction. They include no password
    /// hashes, and no roles, which the other node may define differently.
    pub fn rule_lists(&self) -> impl Iterator<Item = Vec<Vec<u8>>> {
        self.users().map(|user| {
            let rules = user.expanded_rules();
            let rules = rules.split(|byte| *byte == b' ');
            rules.filter(|rule| !rule.starts_with(b"#")).map(<[u8]>::to_vec).collect()
        })
    }

    fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.user.iter().chain(&self.restrictions)
    }

    #[inline]
    pub(crate) fn check<T>(&self, predicate: impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.user.as_deref().map_or(Ok(()), &predicate)?;
        if self.restrictions.is_empty() { Ok(()) } else { self.check_restrictions(&predicate) }
    }

    #[cold]
    fn check_restrictions<T>(&self, predicate: &impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.restrictions.iter().try_for_each(|rules| predicate(rules))
    }
}

/// The authentication state of a connection. Its event loop sets it on authentication, and user changes update it while
/// no command runs ([`crate::users::accounts`]).
///
/// `Relaxed` suffices for the atomics. A change of a user updates them with exclusive access, and the global keyspace
/// lock orders that before the connection's next command.
#[derive(Debug)]
pub struct Login {
    access_level: AtomicU8,
    identity: Mutex<Identity>,
    /// The number of updates to `identity`, incremented under its lock.
    changes: AtomicU64,
    /// The Unix time of the last login, in milliseconds.
    since: AtomicU64,
}

/// A session's cached copy of its identity, which avoids a lock per command.
#[derive(Debug, Default)]
pub(crate) struct CachedIdentity(RefCell<(u64, Identity)>);

impl Login {
    /// Creates the state of an unauthenticated client, or of the link to the primary.
    pub(crate) fn new(is_primary: bool) -> Login {
        let access_level = if is_primary { UNRESTRICTED } else { UNAUTHENTICATED };
        Login {
            access_level: AtomicU8::new(access_level),
            identity: Mutex::new(Rank::Leaf, Identity::default()),
            changes: AtomicU64::new(0),
            since: AtomicU64::new(0),
        }
    }

    /// Returns whether the connection needs no ACL checks. Costs one load.
    #[inline]
    pub fn is_free(&self) -> bool {
        self.access_level.load(Ordering::Relaxed) == UNRESTRICTED
    }

    /// Returns whether the connection is authenticated or needs no authentication.
    #[inline]
    pub fn is_authenticated(&self) -> bool {
        self.access_level.load(Ordering::Relaxed) != UNAUTHENTICATED
    }

    /// Exempts a session that no client controls from authentication and ACL checks.
    pub(crate) fn trust(&self) {
        self.access_level.store(UNRESTRICTED, Ordering::Relaxed);
    }

    /// Replaces the definition of the connection's user.
    pub(crate) fn set(&self, user: &Arc<User>, is_authenticated: bool) {
        self.change(is_authenticated, |identity| identity.user = Some(Arc::clone(user)));
    }

    /// Switches the connection to `user`, for which the client has presented `credential`.
    pub(crate) fn switch(&self, user: &Arc<User>, is_authenticated: bool, credential: Credential) {
        self.since.store(base::clock::unix().0, Ordering::Relaxed);
        self.change(is_authenticated, |identity| {
            identity.user = Some(Arc::clone(user));
            identity.credential = credential;
        });
    }

    /// Returns the credential of the last login.
    pub(crate) fn credential(&self) -> Credential {
        self.identity.lock().credential.clone()
    }

    /// Returns the Unix time of the last login.
    pub(crate) fn since(&self) -> Millis {
        Millis(self.since.load(Ordering::Relaxed))
    }

    /// Limits the connection to the permissions of `rules` until it closes. Returns false if it has too many restrictions.
    pub fn restrict(&self, rules: &Arc<User>) -> bool {
        let has_capacity = self.can_be_forwarded();
        if has_capacity {
            self.change(self.is_authenticated(), |identity| {
                identity.restrictions.push(Arc::clone(rules));
            });
        }
        has_capacity
    }

    fn change(&self, is_authenticated: bool, change: impl FnOnce(&mut Identity)) {
        let mut identity = self.identity.lock();
        change(&mut identity);
        let access_level = match (is_authenticated, identity.users().all(|user| user.is_free())) {
            (false, _) => UNAUTHENTICATED,
            (true, false) => LIMITED,
            (true, true) => UNRESTRICTED,
        };
        self.changes.fetch_add(1, Ordering::Relaxed);
        self.access_level.store(access_level, Ordering::Relaxed);
    }

    /// Returns whether the connection has a restriction, as those of forwarding nodes do.
    pub(crate) fn is_restricted(&self) -> bool {
        !self.identity.lock().restrictions.is_empty()
    }

    /// Returns whether another node would accept the connection's restrictions, plus one for its user.
    pub(crate) fn can_be_forwarded(&self) -> bool {
        self.identity.lock().restrictions.len() < RESTRICTIONS_MAX
    }

    /// Returns a number that changes whenever [`Login::identity`] does.
    #[inline]
    pub fn version(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// Returns the current credentials and rights.
    pub fn identity(&self) -> Identity {
        self.identity.lock().clone()
    }

    /// Returns the user.
    pub fn user(&self) -> Option<Arc<User>> {
        self.identity.lock().user.clone()
    }

    /// Runs a permission check against the user and each restriction. The link to the primary always passes.
    pub(crate) fn query<T>(&self, predicate: impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.identity.lock().check(predicate)
    }

    /// Like [`Login::query`], using the session's cache `known`. Costs one load if the user is unchanged.
    #[inline]
    pub(crate) fn ask_known<T>(
        &self,
        known: &CachedIdentity,
        predicate: impl Fn(&User) -> Result<(), T>,
    ) -> Result<(), T> {
        let held = known.0.borrow();
        // Users change only while no command runs, so the cache cannot be stale here.
        if held.0 == self.changes.load(Ordering::Relaxed) {
            return held.1.check(predicate);
        }
        drop(held);
        self.refresh_and_check(known, predicate)
    }

    #[cold]
    fn refresh_and_check<T>(
        &self,
        known: &CachedIdentity,
        predicate: impl Fn(&User) -> Result<(), T>,
    ) -> Result<(), T> {
        let identity = self.identity.lock();
        // The counter is read under the lock, so that it belongs to this copy.
        *known.0.borrow_mut() = (self.changes.load(Ordering::Relaxed), identity.clone());
        identity.check(predicate)
    }

    /// Returns whether the user may run the request and also read every key. Needed if the keys read depend on values.
    pub fn may_read_all_keys<'a>(&self, acl_request: impl AccessCheck<'a>) -> bool {
        let reads = Access { reads: true, writes: false };
        self.is_free()
            || self.identity.lock().users().all(|user| user.may_access_all_keys(acl_request, reads))
    }

    /// Returns the user name.
    pub fn name(&self) -> Vec<u8> {
        self.user().map_or_else(|| b"(superuser)".to_vec(), |user| user.name().to_vec())
    }
}
