//! Password rotation that never rejects a client, replica or sentinel.
//!
//! ```text
//! required   requirepass: the password that clients use; it is replaced last
//! presented  masterauth: the password that this node authenticates with, until every pod has the internal user
//! desired    the password that the operator has mounted
//! ```
//!
//! A node accepts all three. Once all nodes accept the desired password, each node starts presenting it. After a grace
//! period for updating clients, it becomes the only password. The server's configuration file stores the first two, so
//! a restart resumes the rotation.
//!
//! A client cannot satisfy both a node that requires a password and a node that has none. When a group enables or
//! disables its password, it therefore continues unchanged until all nodes have received the change, and then all
//! switch within 1-2 s. Meanwhile each node presents the password even to nodes that require none, which does not
//! prevent authentication between nodes.

use super::retired::RetiredPasswords;
use crate::facts::{Facts, INTERNAL_USER};
use base::Millis;

/// How long to wait for unresponsive nodes. They accept the new password when they return.
const SILENCE_MAX: Millis = Millis(60_000);

/// The passwords of a node; empty for none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Passwords {
    /// The password that clients use.
    pub(super) required: String,
    /// The password with which this node authenticates to others.
    pub(super) presented: String,
    /// The desired password.
    pub(super) desired: String,
    /// The passwords that the internal user has had since the server started, newest first.
    pub(super) internal: Vec<String>,
    /// Further passwords that clients may still use.
    pub(super) retired: RetiredPasswords,
}

/// A user name, which is empty for `default`, and a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) user: &'static str,
    pub(super) password: String,
}

/// Whether the other nodes are ready for the desired password: they accept it, or they also want to enable or disable
/// authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerReadiness {
    /// All nodes are ready.
    Agree,
    /// At least one node has not received the change yet.
    Refuse,
    /// All nodes that respond are ready, but some do not respond.
    Unresponsive,
}

/// The next step of a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Start authenticating with the new password.
    PresentNew,
    /// Stop accepting the old passwords.
    DropOld,
    /// Enable or disable the password requirement.
    ToggleAuth,
}

impl Passwords {
    /// Creates the state of a node that has used `required` and `presented`, and must change to `desired`.
    pub(super) fn new(required: &str, presented: &str, desired: &str) -> Passwords {
        let presented = if presented.is_empty() { desired } else { presented };
        Passwords {
            required: required.to_owned(),
            presented: presented.to_owned(),
            desired: desired.to_owned(),
            ..Passwords::default()
        }
    }

    /// Returns the state at the Unix time `now` with this desired password. `waited` has elapsed since the last step.
    pub(super) fn changed(
        &self,
        desired: &str,
        now: Millis,
        waited: Millis,
        grace: Millis,
    ) -> Passwords {
        let mut required = &self.required;
        let mut retired = self.retired.clone();
        let is_interrupted =
            desired != self.desired && self.required != self.desired && !self.toggles_auth();
        if is_interrupted && self.presented == self.desired {
            // All nodes accept the intermediate password, so the new rotation starts from it.
            retired.add(required, now + grace.since(waited));
            required = &self.desired;
        } else if is_interrupted {
            retired.add(&self.desired, now + grace);
        }
        retired.expire(now);
        Passwords {
            internal: self.internal.clone(),
            retired,
            ..Passwords::new(required, &self.presented, desired)
        }
    }

    /// Returns whether the rotation is complete.
    pub(super) fn is_rotation_complete(&self) -> bool {
        self.required == self.desired && self.presented == self.desired
    }

    /// Returns whether the password requirement still has to be enabled or disabled.
    pub(super) fn toggles_auth(&self) -> bool {
        self.required.is_empty() != self.desired.is_empty()
    }

    /// Returns all passwords, newest first, or a single empty string if there are none.
    pub(super) fn all(&self) -> Vec<&str> {
        let mut all = Vec::new();
        for password in [&self.desired, &self.presented, &self.required] {
            if !password.is_empty() && !all.contains(&password.as_str()) {
                all.push(password);
            }
        }
        if all.is_empty() { vec![""] } else { all }
    }

    /// Returns the next step, given that `waited` has elapsed since the previous one.
    pub(super) fn next(
        &self,
        others: PeerReadiness,
        waited: Millis,
        grace: Millis,
    ) -> Option<Step> {
        let are_ready = match others {
            PeerReadiness::Agree => true,
            PeerReadiness::Refuse => false,
            PeerReadiness::Unresponsive => waited >= SILENCE_MAX,
        };
        if self.toggles_auth() {
            return are_ready.then_some(Step::ToggleAuth);
        }
        if self.presented != self.desired {
            return are_ready.then_some(Step::PresentNew);
        }
        (self.required != self.desired && waited >= grace).then_some(Step::DropOld)
    }

    /// Returns the credentials with which this node authenticates to the others.
    pub(super) fn peer_login(&self, facts: &Facts) -> Credentials {
        match self.internal.first().filter(|_| facts.has_internal_user) {
            Some(password) => Credentials { user: INTERNAL_USER, password: password.clone() },
            None => Credentials { user: "", password: self.presented.clone() },
        }
    }

    /// Adds the mounted password of the internal user.
    pub(super) fn with_internal(mut self, password: Option<&String>) -> Passwords {
        self.internal.retain(|known| Some(known) != password);
        self.internal.splice(..0, password.cloned());
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Millis = Millis(9);

    #[test]
    fn new_password_is_not_used_until_all_nodes_accept_it() {
        let changed =
            Passwords::new("old", "old", "old").changed("new", Millis(0), Millis(0), GRACE);
        assert_eq!(changed.all(), ["new", "old"]);
        for (others, waited, expected) in [
            (PeerReadiness::Refuse, Millis(0), None),
            (PeerReadiness::Refuse, Millis(1_000_000), None),
            (PeerReadiness::Unresponsive, Millis(0), None),
            (PeerReadiness::Unresponsive, SILENCE_MAX, Some(Step::PresentNew)),
            (PeerReadiness::Agree, Millis(0), Some(Step::PresentNew)),
        ] {
            assert_eq!(changed.next(others, waited, GRACE), expected, "{others:?} {waited:?}");
        }
    }

    #[test]
    fn old_password_is_valid_during_the_grace_period() {
        let presented = Passwords::new("old", "new", "new");
        assert!(!presented.is_rotation_complete());
        assert_eq!(presented.next(PeerReadiness::Agree, Millis(8), GRACE), None);
        assert_eq!(presented.next(PeerReadiness::Agree, GRACE, GRACE), Some(Step::DropOld));
        let done = Passwords::new("new", "new", "new");
        assert!(done.is_rotation_complete());
        assert_eq!(done.next(PeerReadiness::Agree, GRACE, GRACE), None);
    }

    #[test]
    fn each_password_has_its_own_grace_period() {
        for (presented, current, expiry) in [("b", ["c", "b"], 105), ("a", ["c", "a"], 109)] {
            let changed =
                Passwords::new("a", presented, "b").changed("c", Millis(100), Millis(4), GRACE);
            assert_eq!((changed.all(), &*changed.required), (current.to_vec(), presented));
            let retired =
                |now| changed.changed("c", Millis(now), Millis(0), GRACE).retired.rules().count();
            assert_eq!((retired(expiry - 1), retired(expiry)), (1, 0));
        }
    }

    #[test]
    fn password_is_enabled_or_disabled_once_all_nodes_agree() {
        for (old, new, presented) in [("", "new", "new"), ("old", "", "old")] {
            let changed = Passwords::new(old, old, new);
            assert_eq!((changed.presented.as_str(), changed.all()), (presented, vec![presented]));
            let is_open = |passwords: &Passwords| passwords.required.is_empty();
            assert_eq!(is_open(&changed), old.is_empty());
            assert_eq!(changed.next(PeerReadiness::Refuse, SILENCE_MAX, GRACE), None);
            assert_eq!(
                changed.next(PeerReadiness::Agree, Millis(0), GRACE),
                Some(Step::ToggleAuth)
            );
            let turned = Passwords { required: new.to_owned(), ..changed };
            assert_eq!(is_open(&turned), new.is_empty());
            // Another node may still require the old password.
            assert_eq!(turned.is_rotation_complete(), old.is_empty());
            let next = turned.next(PeerReadiness::Agree, Millis(0), GRACE);
            assert_eq!(next, new.is_empty().then_some(Step::PresentNew));
        }
        assert!(Passwords::default().is_rotation_complete() && Passwords::default().all() == [""]);
        assert!(Passwords::new("a", "b", "c").all() == ["c", "b", "a"]);
    }
}
