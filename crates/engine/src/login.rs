//! The user of a connection, and the restrictions that apply in addition to its rules.
//!
//! A node that forwards a request restricts its connection to the rules of the client's user (CLIENT RESTRICT). Every check
//! must pass for the user and for each restriction, and nothing removes a restriction, so it can only reduce rights.

use acl::{Access, Demand, User};
use base::lock::{Mutex, Rank};
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// Nobody has said a password that the server wants.
const STRANGER: u8 = 0;
/// A user who may not do everything.
const LIMITED: u8 = 1;
/// Whoever may do everything.
const FREE: u8 = 2;

/// Restrictions per connection. Each forwarding node adds one, so this also limits a chain or cycle of replicas.
const RESTRICTIONS_MAX: usize = 8;
/// The longest password that is retained for forwarding.
const PASSWORD_BYTES_MAX: usize = 16 << 10;

/// A password, which is never printed.
#[derive(Clone, PartialEq, Eq)]
struct Password(Arc<[u8]>);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

/// The credentials and rights of a connection at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// `None` for the link to the primary, to which no rules apply.
    user: Option<Arc<User>>,
    /// The password that the client authenticated with.
    password: Option<Password>,
    restrictions: Vec<Arc<User>>,
}

impl Identity {
    /// The user name and password with which the client would authenticate on another node. `None` if it has no password
    /// although its user requires one, as after authentication by certificate.
    pub fn credentials(&self) -> Option<(&[u8], &[u8])> {
        let user = self.user.as_ref()?;
        let password = self.password.as_ref().map(|password| &*password.0);
        Some((user.name(), password.or(user.needs_no_password().then_some(b""))?))
    }

    /// The arguments of CLIENT RESTRICT for the user and for each restriction. They include no password hashes.
    pub fn rule_lists(&self) -> impl Iterator<Item = Vec<Vec<u8>>> {
        self.users().map(|user| {
            let rules = user.rules();
            let rules = rules.split(|byte| *byte == b' ');
            rules.filter(|rule| !rule.starts_with(b"#")).map(<[u8]>::to_vec).collect()
        })
    }

    fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.user.iter().chain(&self.restrictions)
    }

    #[inline]
    fn check<T>(&self, question: impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.user.as_deref().map_or(Ok(()), &question)?;
        if self.restrictions.is_empty() { Ok(()) } else { self.check_restrictions(&question) }
    }

    #[cold]
    fn check_restrictions<T>(&self, question: &impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.restrictions.iter().try_for_each(|rules| question(rules))
    }
}

/// The user of a connection, which its loop sets when somebody logs in, and whoever changes users while no
/// command runs ([`crate::accounts`]).
#[derive(Debug)]
pub struct Login {
    standing: AtomicU8,
    identity: Mutex<Identity>,
    /// How often that was set. Changes under its lock.
    changes: AtomicU64,
}

/// The user as the session of the connection knows it, which so takes no lock for each command.
#[derive(Debug, Default)]
pub(crate) struct KnownUser(RefCell<(u64, Identity)>);

impl Login {
    /// A stranger, or the link to the primary.
    pub(crate) fn new(is_primary: bool) -> Login {
        let standing = if is_primary { FREE } else { STRANGER };
        Login {
            standing: AtomicU8::new(standing),
            identity: Mutex::new(Rank::Leaf, Identity::default()),
            changes: AtomicU64::new(0),
        }
    }

    /// Whether no gate needs to know who it is. One load.
    #[inline]
    pub fn is_free(&self) -> bool {
        self.standing.load(Ordering::Relaxed) == FREE
    }

    /// Whether it need not log in first.
    #[inline]
    pub fn is_let_in(&self) -> bool {
        self.standing.load(Ordering::Relaxed) != STRANGER
    }

    /// Replaces the definition of the connection's user.
    pub(crate) fn set(&self, user: &Arc<User>, is_let_in: bool) {
        self.change(is_let_in, |identity| identity.user = Some(Arc::clone(user)));
    }

    /// Switches the connection to `user`, for which the client has sent `password`.
    pub(crate) fn switch(&self, user: &Arc<User>, is_let_in: bool, password: Option<&[u8]>) {
        let password = password.filter(|password| password.len() <= PASSWORD_BYTES_MAX);
        self.change(is_let_in, |identity| {
            identity.user = Some(Arc::clone(user));
            identity.password = password.map(|password| Password(password.into()));
        });
    }

    /// Limits the connection to the permissions of `rules` until it closes. Returns false if it has too many restrictions.
    pub fn restrict(&self, rules: &Arc<User>) -> bool {
        let has_capacity = self.can_be_forwarded();
        if has_capacity {
            self.change(self.is_let_in(), |identity| identity.restrictions.push(Arc::clone(rules)));
        }
        has_capacity
    }

    fn change(&self, is_let_in: bool, change: impl FnOnce(&mut Identity)) {
        let mut identity = self.identity.lock();
        change(&mut identity);
        let standing = match (is_let_in, identity.users().all(|user| user.is_free())) {
            (false, _) => STRANGER,
            (true, false) => LIMITED,
            (true, true) => FREE,
        };
        self.changes.fetch_add(1, Ordering::Relaxed);
        self.standing.store(standing, Ordering::Relaxed);
    }

    /// Whether the connection has a restriction, as those of forwarding nodes do.
    pub(crate) fn is_restricted(&self) -> bool {
        !self.identity.lock().restrictions.is_empty()
    }

    /// Whether another node would accept the connection's restrictions, plus one for its user.
    pub(crate) fn can_be_forwarded(&self) -> bool {
        self.identity.lock().restrictions.len() < RESTRICTIONS_MAX
    }

    /// The current credentials and rights.
    pub(crate) fn identity(&self) -> Identity {
        self.identity.lock().clone()
    }

    /// The user.
    pub fn user(&self) -> Option<Arc<User>> {
        self.identity.lock().user.clone()
    }

    /// Asks the user; who is above all users may do what is asked for.
    pub(crate) fn ask<T>(&self, question: impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.identity.lock().check(question)
    }

    /// As [`Login::ask`], for the session that keeps `known`. One load if the user is still the same.
    #[inline]
    pub(crate) fn ask_known<T>(
        &self,
        known: &KnownUser,
        question: impl Fn(&User) -> Result<(), T>,
    ) -> Result<(), T> {
        let held = known.0.borrow();
        // Users change while no command runs, so that none could see an old one here.
        if held.0 == self.changes.load(Ordering::Relaxed) {
            return held.1.check(question);
        }
        drop(held);
        self.ask_anew(known, question)
    }

    #[cold]
    fn ask_anew<T>(
        &self,
        known: &KnownUser,
        question: impl Fn(&User) -> Result<(), T>,
    ) -> Result<(), T> {
        let identity = self.identity.lock();
        *known.0.borrow_mut() = (self.changes.load(Ordering::Relaxed), identity.clone());
        identity.check(question)
    }

    /// Whether the user may do what is wanted and read every key besides: what it reads may depend on values.
    pub fn may_read_all_keys<'a>(&self, wanted: impl Demand<'a>) -> bool {
        let reads = Access { reads: true, writes: false };
        self.is_free()
            || self.identity.lock().users().all(|user| user.may_reach_all_keys(wanted, reads))
    }

    /// The user's name.
    pub fn name(&self) -> Vec<u8> {
        self.user().map_or_else(|| b"(superuser)".to_vec(), |user| user.name().to_vec())
    }
}
