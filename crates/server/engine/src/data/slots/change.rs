//! Applies a new routing table to blocked, subscribed, watching and tracking clients.
//!
//! A client that is blocked on a key that has moved is redirected. A subscriber of a shard channel that has moved is
//! unsubscribed and notified. A watched or tracked key that has moved counts as changed, because this node no longer
//! sees its changes.

use super::routing::{connection_flags, for_client};
use super::rules::is_moving;
use crate::connections::mailbox::{Answer, Message};
use crate::node::Node;
use base::Offset;
use cluster::{ClientFlags, CommandAccess, Kind, Owner, Redirect, Routes};
use keyspace::{Exclusive, Slot};
use spec::Flag;
use std::sync::Arc;

impl Node {
    /// Replaces the routing table, before the node becomes a replica or after it has become a primary. The caller must
    /// be outside a request batch and must not hold the exclusive keyspace lock.
    ///
    /// This does not wait for a long-running script: until all threads have seen the new table, commands recheck it
    /// under their locks.
    ///
    /// `source` is the lock guard of the state that `routes` was derived from. It is released once the table is in place,
    /// so that a table of a later state, such as one that pauses a migrating slot, is not overwritten.
    pub fn set_routes<Guard>(&self, routes: Routes, source: Guard) {
        let before = self.data().slots().routes();
        let routes = Arc::new(routes);
        if before == routes {
            return;
        }
        // Before the table changes, so that a command that was admitted with the old one checks again under its locks.
        self.data().reservations().note_open_slots(true);
        self.data().slots().set(&routes);
        drop(source);
        // With exclusive access, no such command is left. Without it, the flag stays set, which only costs extra
        // checks. The table is read again, because another thread may have replaced it since.
        if let Some(_exclusive) = self.exclusive_when_quick() {
            let current = self.data().slots().routes();
            self.data().reservations().note_open_slots(!current.open.is_empty());
        }
        self.notify_route_change(&before, &routes);
    }

    /// Like [`Node::set_routes`], for a caller that holds the exclusive keyspace lock.
    pub fn change_routes(&self, _exclusive: &Exclusive<'_>, routes: Routes) {
        let before = self.data().slots().routes();
        let routes = Arc::new(routes);
        if before != routes {
            self.data().slots().set(&routes);
            self.notify_route_change(&before, &routes);
        }
        self.data().reservations().note_open_slots(!routes.open.is_empty());
    }

    /// Notifies the clients that the new table affects.
    fn notify_route_change(&self, before: &Routes, routes: &Routes) {
        self.data()
            .slots()
            .usages
            .reset_each(|slot| before.is_in_own_shard(slot) && !routes.is_in_own_shard(slot));
        let is_lost =
            |slot: u16| before.owner(slot) == Owner::Me && routes.owner(slot) != Owner::Me;
        if (0..keyspace::SLOT_COUNT).any(is_lost) {
            let is_lost_key = |key: &[u8]| is_lost(Slot::of(key).0);
            self.data().keyspace().each_shard(|_, shard| shard.invalidate_watches(is_lost_key));
            self.connections().tracking().invalidate_moved(
                self.connections().clients(),
                self.connections().loops(),
                is_lost_key,
            );
        }
        self.redirect_waiting(routes);
        self.wake_all_pollers(|key| is_lost(Slot::of(key).0) || is_moving(routes, key));
        for (name, id) in self.connections().pubsub().listeners_to_shards() {
            if !routes.is_in_own_shard(Slot::of(&name).0)
                && let Some(client) = self.connections().clients().get(id)
            {
                self.connections().loops().send(&client, Message::EndShardChannel(id, name));
            }
        }
        self.connections().loops().wake();
    }

    /// Redirects clients that are blocked on keys that this node does not serve.
    fn redirect_waiting(&self, routes: &Routes) {
        for waiting in self.connections().waiters().all() {
            let writes = self.table().at(waiting.command).flags.has(Flag::Write);
            let kind = if writes { Kind::Write } else { Kind::Read };
            // A cluster that is down may serve reads, but no write can unblock them.
            let wanted = CommandAccess { kind, runs_when_down: false };
            let request_flags =
                ClientFlags { is_asking: true, ..connection_flags(&waiting.client) };
            let slots = waiting.keys.iter().map(|key| Slot::of(key).0);
            let routed = if waiting.keys.iter().any(|key| is_moving(routes, key)) {
                Err(Redirect::RulesChanging)
            } else {
                routes.route(slots, wanted, request_flags)
            };
            if let Err(redirect) = routed
                && waiting.claim()
            {
                self.connections().waiters().remove(&waiting);
                let is_forwarded = self.forwards_in_cluster(&waiting.client);
                let answer = if is_forwarded {
                    Answer::Moved
                } else {
                    let key = waiting.keys.first().map(|key| &**key);
                    Answer::Refused(for_client(redirect, &waiting.client, key).to_string())
                };
                self.connections().loops().answer(waiting, answer, Offset(0));
            }
        }
    }
}
