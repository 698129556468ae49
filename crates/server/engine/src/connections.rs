//! The client connections of a node: their subscriptions and waits, and the event loops that own them.

pub mod blocking;
pub mod catalog_exchange;
pub mod client;
pub mod copies;
mod coverage;
pub mod fan_out;
pub mod frame;
pub mod loops;
pub mod mailbox;
pub mod maintenance;
pub mod monitor;
pub mod pollers;
pub mod pubsub;
pub mod resubscription;
pub mod session;
pub(crate) mod session_cleanup;
pub mod slow_commands;
pub mod tracking;
pub mod transaction;
mod turns;
pub mod write_marks;

use crate::users::accounts::Accounts;
use blocking::Waiters;
use client::registry::Clients;
use client::{ClientInfo, Origin};
use loops::Loops;
use maintenance::Maintenance;
use monitor::Monitors;
use pubsub::PubSub;
use std::sync::Arc;
use tracking::{Invalidation, Tracking};

/// The state that connections share.
#[derive(Debug)]
pub struct Connections {
    clients: Clients,
    loops: Loops,
    accounts: Arc<Accounts>,
    waiters: Waiters,
    pubsub: PubSub,
    monitors: Monitors,
    tracking: Tracking,
    maintenance: Maintenance,
}

impl Connections {
    pub(crate) fn new(accounts: Arc<Accounts>) -> Connections {
        Connections {
            clients: Clients::default(),
            loops: Loops::default(),
            accounts,
            waiters: Waiters::default(),
            pubsub: PubSub::default(),
            monitors: Monitors::default(),
            tracking: Tracking::default(),
            maintenance: Maintenance::default(),
        }
    }

    /// Tells every client with tracking that all of its cached keys are invalid.
    pub fn invalidate_caches(&self, urgency: mailbox::Urgency) {
        self.tracking.flush(&self.clients, &self.loops, urgency);
    }

    /// Returns the registry of connections.
    #[inline]
    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    /// Returns the event loops that own the connections.
    #[inline]
    pub fn loops(&self) -> &Loops {
        &self.loops
    }

    /// Returns the users.
    #[inline]
    pub fn accounts(&self) -> &Arc<Accounts> {
        &self.accounts
    }

    /// Returns the connections that are blocked on keys.
    #[inline]
    pub fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// Returns the channels.
    #[inline]
    pub fn pubsub(&self) -> &PubSub {
        &self.pubsub
    }

    /// Returns the `MONITOR` connections.
    #[inline]
    pub fn monitors(&self) -> &Monitors {
        &self.monitors
    }

    /// Returns the keys that clients cache.
    #[inline]
    pub fn tracking(&self) -> &Tracking {
        &self.tracking
    }

    /// Returns the maintenance notifications.
    #[inline]
    pub fn maintenance(&self) -> &Maintenance {
        &self.maintenance
    }

    /// Registers a client connection, initially as the `default` user.
    pub fn connect(&self, origin: Origin) -> Arc<ClientInfo> {
        let client = self.clients.add(origin);
        self.accounts.admit(&client);
        client
    }

    /// Sends `message` to the subscribers of `channel`, and returns their number.
    pub fn publish(&self, channel: &[u8], message: &[u8]) -> usize {
        self.pubsub.publish(&self.loops, channel, message)
    }

    /// Like [`Connections::publish`], for a shard channel.
    pub(crate) fn publish_to_shard(
        &self,
        channel: &[u8],
        message: &[u8],
        is_primary: bool,
    ) -> usize {
        self.pubsub.publish_to_shard(&self.loops, channel, message, is_primary)
    }

    /// Notifies the clients that cache the `changed` keys. Called under the locks of the keys.
    #[inline]
    pub(crate) fn invalidate_keys(&self, changed: &[Invalidation]) {
        self.tracking.invalidate(&self.clients, &self.loops, changed);
    }
}
