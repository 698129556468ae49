//! Subcommands that report this node's view of the cluster as text and numbers.

use super::{Client, ErrorText, Request, integer, ok, text};
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::{Health, Node};
use crate::wire::KINDS;
use base::Millis;
use resp::Value;
use std::fmt::Write;

impl Cluster {
    /// Formats the reply to CLUSTER NODES, one line per node.
    pub(super) fn all_lines(&self, now: Millis, client: &Client) -> String {
        let nodes = self.nodes().map(|node| self.line(node, now, Some(client)));
        let handshakes = self.handshakes.iter().map(|(&id, one)| self.handshake_line(now, id, one));
        nodes.chain(handshakes).map(|line| line + "\n").collect()
    }

    pub(super) fn show_replicas(
        &self,
        request: &Request<'_>,
        client: &Client,
    ) -> Result<Value, ErrorText> {
        let node = self.named(request.arg(0))?;
        if !node.is_primary() {
            return Err("The specified node is not a master".to_owned());
        }
        let lines = self.replicas(node.id).map(|node| self.line(node, request.now, Some(client)));
        Ok(Value::Array(lines.map(super::bulk).collect()))
    }

    pub(super) fn count_failure_reports(&self, request: &Request<'_>) -> Result<Value, ErrorText> {
        let id = self.named(request.arg(0))?.id;
        Ok(integer(self.reports_on(request.now, id)))
    }

    /// Forces a save, even if nothing has changed.
    pub(super) fn save_config(&mut self) -> Value {
        self.changed(UnsavedChanges::Critical);
        ok()
    }

    pub(super) fn info(&self, client: &Client) -> Value {
        let slots = |is_so: fn(&Node) -> bool| {
            self.nodes().filter(|node| is_so(node)).map(|node| node.slots.len()).sum::<usize>()
        };
        let count = |number: usize| number as u64;
        let state = if self.health_state.is_up() && !client.sees_outage { "ok" } else { "fail" };
        let mut lines = format!("cluster_state:{state}\r\n");
        for (name, value) in [
            ("slots_assigned", count(slots(|_| true))),
            ("slots_ok", count(slots(|node| node.health == Health::Fine))),
            ("slots_pfail", count(slots(|node| node.health == Health::Suspect))),
            ("slots_fail", count(slots(Node::has_failed))),
            ("known_nodes", count(1 + self.peers.len() + self.handshakes.len())),
            ("size", count(self.nodes().filter(|node| node.is_voter()).count())),
            ("current_epoch", self.current_epoch),
            ("my_epoch", self.epoch_of(&self.myself)),
        ] {
            let _infallible = write!(lines, "cluster_{name}:{value}\r\n");
        }
        for (way, counts) in [("sent", &self.sent), ("received", &self.received)] {
            for (kind, count) in KINDS.iter().zip(counts).filter(|(_, count)| **count > 0) {
                let _infallible = write!(lines, "cluster_stats_messages_{kind}_{way}:{count}\r\n");
            }
            let all: u64 = counts.iter().sum();
            let _infallible = write!(lines, "cluster_stats_messages_{way}:{all}\r\n");
        }
        let overfull = self.overfull_links;
        let _infallible = write!(lines, "total_cluster_links_buffer_limit_exceeded:{overfull}\r\n");
        text(lines)
    }
}
