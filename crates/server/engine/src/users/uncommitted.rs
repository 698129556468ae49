//! Changes of replicated users that a lossless group has not committed yet.
//!
//! A voter applies such a change at once, so that a revocation never waits. A password that it adds is accepted only after
//! the commit, because a failover can still undo the change.

use super::replicated::Change;
use crate::connections::client::ClientInfo;
use crate::node::Node;
use crate::role::barrier::{Hold, Release};
use acl::User;
use std::sync::Arc;

impl Node {
    /// Returns the changes that are not committed. If there are any, the event loops are woken at their commit.
    fn uncommitted_users(&self) -> Vec<Change> {
        let mut changes = self.connections().accounts().replicated.uncommitted.lock();
        changes.retain(|change| self.check_message(change.hold) == Release::Wait);
        changes.clone()
    }

    /// Records that the next entry of the log changes the users in `names`. The caller has exclusive access.
    pub(super) fn note_user_changes(&self, names: impl Iterator<Item = Vec<u8>>) {
        let Some(before) = self.hold_for_message() else { return };
        // The entry is not in the log yet. Any commit offset beyond the current end includes it.
        let hold = Hold { offset: before.offset + 1, ..before };
        let accounts = self.connections().accounts();
        let mut new: Vec<Change> =
            names.map(|name| Change { previous: accounts.user(&name), name, hold }).collect();
        let mut changes = accounts.replicated.uncommitted.lock();
        changes.retain(|change| self.check_message(change.hold) == Release::Wait);
        changes.append(&mut new);
    }

    /// Returns whether a login must wait, because only an uncommitted change has made its password valid. The user of the
    /// voters is exempt, because the commit may depend on its login.
    pub fn is_login_uncommitted(&self, name: &[u8], password: &[u8]) -> bool {
        if !self.holds_messages() {
            return false;
        }
        let accepts =
            |user: Option<Arc<User>>| user.is_some_and(|user| user.accepts_password(password));
        let masteruser = self.settings().masteruser.get();
        let oldest = self.uncommitted_users().into_iter().find(|change| change.name == name);
        // The oldest change has the last committed definition. A password that fails either way is rejected at once.
        oldest.is_some_and(|change| !accepts(change.previous))
            && name != if masteruser.is_empty() { acl::DEFAULT } else { &masteruser[..] }
            && accepts(self.connections().accounts().user(name))
    }

    /// Makes a primary's reply that describes users wait until their changes are committed.
    pub fn hold_for_users(&self, client: &ClientInfo) {
        if !self.uncommitted_users().is_empty() {
            self.hold_replies(client);
        }
    }
}
