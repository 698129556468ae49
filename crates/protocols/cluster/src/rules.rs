//! The cluster's [placement rules](placement), and how they change.
//!
//! Every node has its own copy, and switches only if none of its keys would get another slot. An administrator switches the
//! primaries, and replicas follow theirs. Until all nodes have switched, they would disagree about some keys, so:
//!
//! - A node that has switched remembers its previous rules, and serves no key whose slot differs between the two.
//! - It forgets them once every other node has reported the new rules, in reply to a ping that was sent after the switch.
//!
//! So the nodes that serve a key always agree on its slot. A key that a node creates before it has switched prevents that
//! switch, and the others then stay as they are until the administrator deletes the key or switches them back.
//!
//! Nodes with different rules do not complete a handshake. A node without peers and slots takes the rules of the cluster that
//! it meets.

use crate::action::{Level, LinkId};
use crate::layout_state::Change;
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::{Health, Node};
use crate::wire::{Extension, Header, Heartbeat, MessageFlags};
use base::{Millis, NodeId};
use placement::Rules;
use thiserror::Error;

/// The shortest interval between two warnings about nodes with other rules, which retry their handshake at every tick.
const WARNING_INTERVAL: Millis = Millis(5_000);

/// The reason why an administrator cannot change the rules of a node now.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RulesRefusal {
    /// The node is a replica.
    #[error("this node is a replica, which takes the rules of its primary")]
    Replica,
    /// The cluster is a region.
    #[error("other regions have the current rules. Detach them first")]
    Regional,
    /// A slot is migrating.
    #[error("a slot migration is in progress. Try again when it has ended")]
    Migrating,
    /// Not all nodes have made the previous switch.
    #[error("an earlier change has not reached all nodes. Complete it, or restore the previous rules: {}", .0.quoted())]
    Incomplete(Rules),
    /// This node would not learn when the switch is complete.
    #[error("node {0} is unreachable. Try again when it has returned or been removed")]
    Unreachable(NodeId),
    /// This node could never switch.
    #[error("node {0} does not support placement rules. Upgrade or replace it")]
    Unsupported(NodeId),
}

/// Returns the rules that a heartbeat announces.
fn announced(extensions: &[Extension]) -> &str {
    let rules = extensions.iter().find_map(|extension| match extension {
        Extension::Rules(text) => Some(text.as_str()),
        _ => None,
    });
    rules.unwrap_or_default()
}

impl Cluster {
    /// Returns the placement rules of this node.
    pub fn rules(&self) -> &Rules {
        &self.placement.rules
    }

    /// Returns the rules that this node must take from its primary, or from the cluster that it joins, if they differ.
    pub fn inherited_rules(&self) -> Option<&str> {
        let inherited = match self.myself.primary() {
            // A full sync may be loading keys, under the current rules.
            Some(_) if !self.facts.is_linked => None,
            Some(primary) => self.peers.get(&primary)?.rules.as_deref(),
            None => self.placement.offered.as_deref().filter(|_| self.is_alone()),
        };
        inherited.filter(|text| *text != self.rules().as_str())
    }

    /// Forgets the rules of the cluster that this node was about to join, because its keys would move.
    pub fn decline_rules(&mut self) {
        self.placement.offered = None;
    }

    /// Returns whether this node has neither peers nor slots.
    pub(crate) fn is_alone(&self) -> bool {
        self.peers.is_empty() && self.myself.slots.is_empty()
    }

    /// Checks whether an administrator may switch this node to `rules`, apart from its keys.
    ///
    /// # Errors
    /// Returns the first obstacle.
    pub fn check_rules(&self, rules: &Rules, is_active_active: bool) -> Result<(), RulesRefusal> {
        if rules == self.rules() {
            return Ok(());
        }
        if !self.myself.is_primary() {
            return Err(RulesRefusal::Replica);
        }
        // Switching back must work whatever has interrupted a change. A third list would need a third comparison.
        match &self.placement.change {
            Some(change) if change.previous == *rules => return Ok(()),
            Some(change) => return Err(RulesRefusal::Incomplete(change.previous.clone())),
            None => {}
        }
        if (self.settings.is_regional || is_active_active) && !self.is_alone() {
            return Err(RulesRefusal::Regional);
        }
        if self.is_migrating() {
            return Err(RulesRefusal::Migrating);
        }
        self.peers.values().try_for_each(|peer| match peer.rules {
            _ if peer.health != Health::Fine => Err(RulesRefusal::Unreachable(peer.id)),
            None => Err(RulesRefusal::Unsupported(peer.id)),
            Some(_) => Ok(()),
        })
    }

    /// Switches to `rules`. The server must install them before it runs another command.
    pub fn switch_rules(&mut self, now: Millis, rules: Rules) {
        if rules != *self.rules() {
            self.log(Level::Notice, format!("The placement rules are now: {}", rules.quoted()));
            let previous = std::mem::replace(&mut self.placement.rules, rules);
            self.placement.change = Some(Change::new(previous, now));
            self.changed(UnsavedChanges::Critical);
            self.role_changed();
            self.broadcast_state(now);
        }
        self.placement.offered = None;
        self.finish();
    }

    /// Records the rules in a heartbeat of a known node.
    pub(crate) fn process_rules(
        &mut self,
        link: LinkId,
        header: &Header,
        kind: Heartbeat,
        extensions: &[Extension],
    ) {
        let Some(peer) = self.peers.get_mut(&header.sender) else { return };
        let rules = header.marks.has(MessageFlags::RULES).then(|| announced(extensions));
        if peer.rules.as_deref() != rules {
            peer.rules = rules.map(str::to_owned);
        }
        let Some(change) = &mut self.placement.change else { return };
        // Any other heartbeat may predate a switch of its sender in the opposite direction.
        let outbound = self.links.get(&link).filter(|link| !link.is_inbound);
        let is_recent = kind == Heartbeat::Pong
            && outbound.and_then(|link| link.asked.front()).is_some_and(|&at| at > change.since);
        if announced(extensions) != self.placement.rules.as_str() {
            change.confirmed.remove(&header.sender);
        } else if is_recent {
            change.confirmed.insert(header.sender);
        }
    }

    /// Ends a change once all nodes have confirmed it, and otherwise pings those that are about to.
    pub(crate) fn complete_rules_change(&mut self, now: Millis) {
        let Some(change) = &self.placement.change else { return };
        let unconfirmed = self.peers.values().filter(|peer| !change.confirmed.contains(&peer.id));
        let unconfirmed: Vec<_> = unconfirmed.collect();
        // After a failed save (`is_silent`), the new rules may not be on disk, and no save would precede the new
        // routes. Ending the change would serve keys in slots that a restart with the previous rules would assign
        // differently.
        if unconfirmed.is_empty() && !self.is_silent {
            self.placement.change = None;
            self.changed(UnsavedChanges::Critical);
            self.role_changed();
            return;
        }
        let rules = self.rules().as_str();
        let has_switched = |peer: &&Node| peer.rules.as_deref().unwrap_or_default() == rules;
        let switched: Vec<NodeId> =
            unconfirmed.into_iter().filter(has_switched).map(|peer| peer.id).collect();
        for id in switched {
            self.ping_unless_pending(now, id);
        }
    }

    /// Returns whether the rules of an unknown node permit its handshake. `can_follow` is set if this node may adapt to it.
    pub(crate) fn admit_rules(
        &mut self,
        now: Millis,
        header: &Header,
        extensions: &[Extension],
        can_follow: bool,
    ) -> bool {
        let rules = announced(extensions);
        if rules == self.rules().as_str() {
            return true;
        }
        if can_follow {
            self.placement.offered = Some(rules.to_owned());
        } else if now >= self.placement.next_warning {
            self.placement.next_warning = now + WARNING_INTERVAL;
            let text = format!(
                "Node {} cannot join this node while their placement rules differ. A new node takes those of the cluster; \
                 set them on any other with CLUSTER SET-PLACEMENT",
                header.sender
            );
            self.log(Level::Warning, text);
        }
        false
    }
}
