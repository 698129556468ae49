//! Whether a node has its replicated users yet (`acl-replication`).
//!
//! Until then, logins are checked against the configured users, which the replicated ones may override. Such logins are
//! limited by the [`Stage`], and [`super::changes`] checks them again when the users arrive.

use super::login::Credential;
use acl::User;
use conf::Settings;
use std::sync::atomic::{AtomicU8, Ordering};

/// The progress of a node toward its users. After startup, it only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The data files are being loaded. That ends without help, so no login is trusted.
    Loading,
    /// The node has started without data, and waits for its primary or the other shards. That may require a repair, so a
    /// login with a secret is trusted.
    Syncing,
    /// A new cluster node. Like `Syncing` once it has joined, but only for data, so that it can be set up.
    Joining,
    /// The node has its users.
    Ready,
}

/// The stage of a node.
#[derive(Debug)]
pub struct UserReadiness {
    stage: AtomicU8,
    /// The value of `masterauth` at startup, so that an administrator who corrects it is not locked out.
    masterauth: Credential,
}

impl UserReadiness {
    pub(super) fn new(settings: &Settings) -> UserReadiness {
        let password = settings.masterauth.get();
        UserReadiness {
            stage: AtomicU8::new(Stage::Ready as u8),
            masterauth: if password.is_empty() {
                Credential::None
            } else {
                Credential::password(&password)
            },
        }
    }

    /// Marks the users as unknown. Call it before the node or its sentinel accepts connections.
    pub fn start_loading(&self) {
        self.stage.store(Stage::Loading as u8, Ordering::Release);
    }

    /// Advances to `stage`. Returns false if the node has already reached it.
    pub(crate) fn advance(&self, stage: Stage) -> bool {
        self.stage.fetch_max(stage as u8, Ordering::AcqRel) < stage as u8
    }

    /// Returns the current stage.
    pub fn stage(&self) -> Stage {
        let stage = self.stage.load(Ordering::Acquire);
        let mut earlier = [Stage::Loading, Stage::Syncing, Stage::Joining].into_iter();
        earlier.find(|one| *one as u8 == stage).unwrap_or(Stage::Ready)
    }

    /// Returns whether the node has its users.
    pub fn is_ready(&self) -> bool {
        self.stage() == Stage::Ready
    }

    /// Returns whether a client that has logged in as `user` with `credential` has that user's permissions.
    pub fn trusts(&self, user: &User, credential: &Credential) -> bool {
        match self.stage() {
            Stage::Loading => false,
            // Without `masterauth`, the node has no access to the group that the client does not have itself.
            Stage::Syncing | Stage::Joining => {
                self.masterauth == Credential::None
                    || *credential == Credential::Certificate
                    || self.is_masterauth(credential)
                    || !user.needs_no_password() && credential.authenticates(user)
            }
            Stage::Ready => true,
        }
    }

    pub(super) fn is_masterauth(&self, credential: &Credential) -> bool {
        self.masterauth.is_same_password(credential)
    }
}
