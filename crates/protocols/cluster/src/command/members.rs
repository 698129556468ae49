//! Subcommands that change cluster membership and replication roles.

use super::{CommandOutput, ErrorText, Request, ok, printable};
use crate::action::Level;
use crate::file::{BUS_PORT_DISTANCE, SavedConfig};
use crate::machine::{Cluster, UnsavedChanges};
use crate::manual_failover::FailoverMode;
use crate::voted_epochs::VotedEpochs;
use crate::wire::Address;
use base::NodeId;
use resp::Value;
use std::net::IpAddr;

type Done = Result<Value, ErrorText>;

/// Parses a port number as Redis does. Returns 0 if the number is out of range.
fn port(arg: &[u8], what: &str) -> Result<u16, ErrorText> {
    let number: Option<i64> = std::str::from_utf8(arg).ok().and_then(|arg| arg.parse().ok());
    let number =
        number.ok_or_else(|| format!("Invalid TCP {what} port specified: {}", printable(arg)))?;
    Ok(u16::try_from(number).unwrap_or(0))
}

impl Cluster {
    pub(super) fn meet(&mut self, request: &Request<'_>) -> Done {
        let host = request.arg(0);
        let arg = request.arg(1);
        let base = port(arg, "base")?;
        let bus_port = match request.args.get(2) {
            Some(arg) => port(arg, "bus")?,
            None => base.checked_add(BUS_PORT_DISTANCE).unwrap_or(0),
        };
        let ip = std::str::from_utf8(host).ok().and_then(|host| host.parse::<IpAddr>().ok());
        let Some(ip) = ip.filter(|_| base != 0 && bus_port != 0) else {
            let host = printable(host);
            let port = printable(arg);
            return Err(format!("Invalid node address specified: {host}:{port}"));
        };
        let address = Address { ip: ip.to_string(), port: base, other_port: 0, bus_port };
        self.start_handshake(request.now, address, true);
        Ok(ok())
    }

    pub(super) fn forget_node(&mut self, request: &Request<'_>) -> Done {
        let arg = request.arg(0);
        let id = match self.named(arg) {
            Ok(node) => node.id,
            // Another node has already propagated the FORGET.
            Err(_) if NodeId::parse(arg).is_some_and(|id| self.is_forgotten(request.now, id)) => {
                return Ok(ok());
            }
            Err(unknown) => return Err(unknown),
        };
        if id == self.myself.id {
            return Err("I tried hard but I can't forget myself...".to_owned());
        }
        if self.myself.follows(id) {
            return Err("Can't forget my master!".to_owned());
        }
        self.forget(request.now, id, self.settings.blacklist_ttl, true);
        self.broadcast_state(request.now);
        Ok(ok())
    }

    pub(super) fn replicate(&mut self, request: &Request<'_>) -> Done {
        let node = self.named(request.arg(0))?;
        let id = node.id;
        let is_primary = node.is_primary();
        if id == self.myself.id {
            return Err("Can't replicate myself".to_owned());
        }
        if !is_primary {
            return Err("I can only replicate a master, not a replica.".to_owned());
        }
        let is_free = self.myself.slots.is_empty() && request.keys.is_empty();
        if self.myself.is_primary() && !is_free {
            return Err(
                "To set a master the node must be empty and without assigned slots.".to_owned()
            );
        }
        self.follow(request.now, id);
        Ok(ok())
    }

    /// `REPLICATE NO ONE`: makes a replica an empty primary in a shard of its own.
    pub(super) fn detach(&mut self, request: &Request<'_>) -> CommandOutput {
        if !(request.args.len() == 2 && request.is(0, "no") && request.is(1, "one")) {
            return super::refused(
                "unknown subcommand or wrong number of arguments for 'replicate'. Try CLUSTER HELP.",
            );
        }
        let was_replica = !self.myself.is_primary();
        if was_replica {
            self.moves.clear();
            self.forget_grants();
            self.myself.shard = Some(SavedConfig::new(&mut self.random).myself.id);
            self.myself.takes_replicas = false;
            self.lead(request.now);
            self.finish();
        }
        CommandOutput { drops_data: was_replica, ..ok().into() }
    }

    pub(super) fn fail_over(&mut self, request: &Request<'_>) -> Done {
        let way = match request.args {
            [] => FailoverMode::Coordinated,
            [arg] if arg.eq_ignore_ascii_case(b"force") => FailoverMode::Forced,
            [arg] if arg.eq_ignore_ascii_case(b"takeover") => FailoverMode::Takeover,
            _ => return Err("syntax error".to_owned()),
        };
        if self.myself.is_primary() {
            // A script sends TAKEOVER to one replica of each failed primary. As soon as that restores the majority, the
            // remaining replicas are elected, which takes Redis at least 500 ms longer.
            let is_recent = |at| request.now.since(at) <= self.settings.manual_failover_timeout;
            if way == FailoverMode::Takeover && self.health_state.elected_at.is_some_and(is_recent)
            {
                return Ok(ok());
            }
            return Err("You should send CLUSTER FAILOVER to a replica".to_owned());
        }
        let Some(primary) = self.myself.primary().and_then(|id| self.node(id)) else {
            return Err("I'm a replica but my master is unknown to me".to_owned());
        };
        if way == FailoverMode::Coordinated && (primary.has_failed() || primary.outbound.is_none())
        {
            return Err("Master is down or failed, please use CLUSTER FAILOVER FORCE".to_owned());
        }
        self.start_manual_failover(request.now, way);
        Ok(ok())
    }

    /// Leaves the cluster. HARD also generates a new node ID.
    pub(super) fn reset(&mut self, request: &Request<'_>) -> Result<CommandOutput, ErrorText> {
        let is_hard = match request.args {
            [] => false,
            [arg] if arg.eq_ignore_ascii_case(b"hard") => true,
            [arg] if arg.eq_ignore_ascii_case(b"soft") => false,
            _ => return Err("syntax error".to_owned()),
        };
        let was_replica = !self.myself.is_primary();
        if !was_replica && !request.keys.is_empty() {
            return Err(
                "CLUSTER RESET can't be called with master nodes containing keys".to_owned()
            );
        }
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for id in peers {
            self.remove_peer(id);
        }
        let handshakes: Vec<NodeId> = self.handshakes.keys().copied().collect();
        for name in handshakes {
            self.remove_handshake(name);
        }
        (self.unclaimed, self.left) = (crate::SlotSet::default(), crate::SlotSet::default());
        self.moves.clear();
        self.transfers.recorded.clear();
        self.forget_grants();
        self.disputes.once_lossless = crate::SlotSet::default();
        self.myself.slots = crate::SlotSet::default();
        self.lead(request.now);
        self.myself.shard = None;
        self.myself.takes_replicas = false;
        self.data_of = self.myself.id;
        if is_hard {
            (self.current_epoch, self.myself.epoch, self.voted) = (0, 0, VotedEpochs::up_to(0));
            self.myself.id = SavedConfig::new(&mut self.random).myself.id;
            self.data_of = self.myself.id;
            self.role_changed();
            self.log(
                Level::Notice,
                format!("CLUSTER RESET HARD changed the node ID to {}", self.myself.id),
            );
        }
        self.changed(UnsavedChanges::Critical);
        self.finish();
        Ok(CommandOutput { drops_data: was_replica, ..ok().into() })
    }
}
