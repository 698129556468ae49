//! The effects of the changes that active-active replication makes to a key.

use super::{Effects, Event};
use crate::node::Node;
use crate::telemetry::access_flags;

impl Effects {
    /// Logs `patch`, which has been applied to a key and has caused `events`. A patch that changes only records is
    /// independent of the running command, so it can precede it in the log.
    pub(crate) fn patched(
        &mut self,
        node: &Node,
        (db, key): (u32, &[u8]),
        patch: &[u8],
        events: &[Event],
    ) {
        self.push(db, &[b"REGION", b"PATCH", key, patch]);
        if !events.is_empty() {
            node.data().add_changes(1);
        }
        self.announce(node, (db, key), events);
    }

    /// Notifies subscribers, blocked clients and caching clients of `events`.
    pub(crate) fn announce(&mut self, node: &Node, (db, key): (u32, &[u8]), events: &[Event]) {
        for event in events {
            self.notify(db, key, *event);
        }
        if !events.is_empty()
            && node.telemetry().access_flags.enabled() & access_flags::CHANGES != 0
        {
            self.changed_cached(node, key.into(), 0);
        }
    }
}
