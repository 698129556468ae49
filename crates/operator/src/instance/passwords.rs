//! A password that changes while clients, replicas and sentinels log in by it, and none of them is refused.
//!
//! ```text
//! asked    requirepass: what clients have been told; the last one that is taken away
//! shown    masterauth: what this node logs in by, until every pod has the internal user
//! wanted   what the operator has mounted
//! ```
//!
//! All three are taken by a node. Once all nodes take the one that is wanted it is shown; and after a grace time, in
//! which clients learn it, it is the only one. The server's file has the first two, so that a restart goes on there.
//!
//! Between a password and none there is nothing that clients could do to please both kinds of nodes. So a group that gets
//! its first password, or loses it, goes on as before until all nodes want the change, and then all turn within a second or
//! two. Meanwhile each shows the password, also where nobody asks for one: that hinders no login between nodes.

use crate::facts::{Facts, INTERNAL_USER};
use base::Millis;

/// How long nodes that do not answer are waited for. They take the new password when they come back.
const SILENCE_MAX: Millis = Millis(60_000);

/// The passwords of a node; empty for none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Passwords {
    /// What clients have been told.
    pub(super) asked: String,
    /// What this node logs in by.
    pub(super) shown: String,
    /// What it is to be.
    pub(super) wanted: String,
    /// The passwords that the internal user has had since the server started, newest first.
    pub(super) internal: Vec<String>,
}

/// A user name, which is empty for `default`, and a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) user: &'static str,
    pub(super) password: String,
}

/// What the other nodes say to the password that is wanted: whether they take it; or whether they, too, want one, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Others {
    /// All take it.
    Agree,
    /// Somebody does not know it yet.
    Refuse,
    /// Who answers takes it, but not all answer.
    Silent,
}

/// What is to be done next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Log in by the new password from now on.
    Show,
    /// Take the old ones away.
    Forget,
    /// Ask for the first password from now on, or for none any more.
    Turn,
}

impl Passwords {
    /// Those of a node that has had `asked` and `shown`, and is to have `wanted`.
    pub(super) fn new(asked: &str, shown: &str, wanted: &str) -> Passwords {
        let shown = if shown.is_empty() { wanted } else { shown };
        Passwords {
            asked: asked.to_owned(),
            shown: shown.to_owned(),
            wanted: wanted.to_owned(),
            internal: Vec::new(),
        }
    }

    /// The same with another password wanted.
    pub(super) fn changed(&self, wanted: &str) -> Passwords {
        Passwords {
            internal: self.internal.clone(),
            ..Passwords::new(&self.asked, &self.shown, wanted)
        }
    }

    /// Whether there is nothing more to be done.
    pub(super) fn are_settled(&self) -> bool {
        self.asked == self.wanted && self.shown == self.wanted
    }

    /// Whether clients are still to be asked for a first password, or still asked for the last one.
    pub(super) fn are_to_turn(&self) -> bool {
        self.asked.is_empty() != self.wanted.is_empty()
    }

    /// All that there are, the newest first; an empty one stands alone.
    pub(super) fn all(&self) -> Vec<&str> {
        let mut all = Vec::new();
        for password in [&self.wanted, &self.shown, &self.asked] {
            if !password.is_empty() && !all.contains(&password.as_str()) {
                all.push(password);
            }
        }
        if all.is_empty() { vec![""] } else { all }
    }

    /// What to do next, `waited` after the last step.
    pub(super) fn next(&self, others: Others, waited: Millis, grace: Millis) -> Option<Step> {
        let are_ready = match others {
            Others::Agree => true,
            Others::Refuse => false,
            Others::Silent => waited >= SILENCE_MAX,
        };
        if self.are_to_turn() {
            return are_ready.then_some(Step::Turn);
        }
        if self.shown != self.wanted {
            return are_ready.then_some(Step::Show);
        }
        (self.asked != self.wanted && waited >= grace).then_some(Step::Forget)
    }

    /// The credentials with which this node authenticates to the others.
    pub(super) fn peer_login(&self, facts: &Facts) -> Credentials {
        match self.internal.first().filter(|_| facts.has_internal_user) {
            Some(password) => Credentials { user: INTERNAL_USER, password: password.clone() },
            None => Credentials { user: "", password: self.shown.clone() },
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
    fn nobody_shows_a_password_that_somebody_refuses() {
        let changed = Passwords::new("old", "old", "old").changed("new");
        assert_eq!(changed.all(), ["new", "old"]);
        for (others, waited, expected) in [
            (Others::Refuse, Millis(0), None),
            (Others::Refuse, Millis(1_000_000), None),
            (Others::Silent, Millis(0), None),
            (Others::Silent, SILENCE_MAX, Some(Step::Show)),
            (Others::Agree, Millis(0), Some(Step::Show)),
        ] {
            assert_eq!(changed.next(others, waited, GRACE), expected, "{others:?} {waited:?}");
        }
    }

    #[test]
    fn clients_have_time_to_learn_it() {
        let shown = Passwords::new("old", "new", "new");
        assert!(!shown.are_settled());
        assert_eq!(shown.next(Others::Agree, Millis(8), GRACE), None);
        assert_eq!(shown.next(Others::Agree, GRACE, GRACE), Some(Step::Forget));
        let done = Passwords::new("new", "new", "new");
        assert!(done.are_settled());
        assert_eq!(done.next(Others::Agree, GRACE, GRACE), None);
    }

    #[test]
    fn a_first_password_is_asked_for_and_the_last_one_forgotten_once_all_want_that() {
        for (old, new, shown) in [("", "new", "new"), ("old", "", "old")] {
            let changed = Passwords::new(old, old, new);
            assert_eq!((changed.shown.as_str(), changed.all()), (shown, vec![shown]));
            let is_open = |passwords: &Passwords| passwords.asked.is_empty();
            assert_eq!(is_open(&changed), old.is_empty());
            assert_eq!(changed.next(Others::Refuse, SILENCE_MAX, GRACE), None);
            assert_eq!(changed.next(Others::Agree, Millis(0), GRACE), Some(Step::Turn));
            let turned = Passwords { asked: new.to_owned(), ..changed };
            assert_eq!(is_open(&turned), new.is_empty());
            // Somebody may still ask for the last one.
            assert_eq!(turned.are_settled(), old.is_empty());
            let next = turned.next(Others::Agree, Millis(0), GRACE);
            assert_eq!(next, new.is_empty().then_some(Step::Show));
        }
        assert!(Passwords::default().are_settled() && Passwords::default().all() == [""]);
        assert!(Passwords::new("a", "b", "c").all() == ["c", "b", "a"]);
    }
}
