//! A sentinel of a lossless group, whose voters elect their primary themselves.
//!
//! The sentinel uses the term as the configuration epoch, and notifies clients as usual. It neither votes nor leads a
//! failover, and reconfigures only the replicas that are not voters. The embedded sentinel of a voter takes the primary
//! from its server, and from other sentinels only while its server has none. Any other sentinel takes the mode and the
//! primary from INFO replies.

use crate::action::{Level, Reply};
use crate::command::ErrorReply;
use crate::instance::{InstanceId, Purpose, Role};
use crate::machine::Sentinel;
use crate::scripts::Caller;
use base::{HostPort, Millis, RunId};

/// The library name by which a server recognizes a sentinel that can follow elections.
pub const LIBRARY_NAME: &str = "redoubt-sentinel";

/// What a lossless server knows about the election in its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Election {
    /// The run ID of the server, once it is running.
    pub server: Option<RunId>,
    /// The primary and its term, if there is one.
    pub primary: Option<(HostPort, u64)>,
}

impl Sentinel {
    /// Sends [`LIBRARY_NAME`] to a Redoubt server, once per connection.
    pub(crate) fn identify(&mut self, id: InstanceId) {
        if !std::mem::replace(&mut self.at_mut(id).command.is_identified, true) {
            let arguments = ["SETINFO", "LIB-NAME", LIBRARY_NAME].map(Vec::from);
            let command = [self.command_name(id, "CLIENT")].into_iter().chain(arguments).collect();
            self.send(id, Purpose::Ignored, command);
        }
    }

    /// Handles the state of the server in which this sentinel is embedded; `None` if it is not in lossless mode.
    pub fn handle_election(&mut self, now: Millis, election: Option<&Election>) {
        self.knows_elected = election.is_some_and(|election| election.primary.is_some());
        let Some(election) = election else {
            self.lossless_group = None;
            return;
        };
        if self.lossless_group.as_ref().is_none_or(|name| !self.groups.contains_key(name)) {
            let is_own = |id| election.server.is_some() && self.at(id).run_id == election.server;
            let mut groups = self.groups.iter();
            let own = groups.find(|(_, group)| {
                self.groups.len() == 1 || group.members().into_iter().any(is_own)
            });
            self.lossless_group = own.map(|(name, _)| name.clone());
        }
        let Some(name) = self.lossless_group.clone() else { return };
        self.adopt_election(&name, election.primary.as_ref(), now);
    }

    /// Handles the INFO reply of a server, if its group is lossless and this sentinel is not embedded in a voter.
    pub(crate) fn observe_election(&mut self, id: InstanceId, now: Millis) {
        let name = self.at(id).group.clone();
        let is_observed = self.lossless_group.as_ref() != Some(&name) && self.is_lossless(&name);
        let Some(group) = self.groups.get(&name).filter(|_| is_observed) else { return };
        let known = self.at(group.primary);
        // The epoch exceeds the term if this sentinel has seen more failovers than the voters.
        let is_replaced = known.down_since.is_some() || known.role != Role::Primary;
        let known_term = known.lossless.filter(|_| is_replaced).map(|report| report.term);
        let term = self.elected_term(id).filter(|&term| {
            term > group.config_epoch || known_term.is_some_and(|known| term >= known)
        });
        let elected = term.map(|term| (self.at(id).address.clone(), term));
        self.adopt_election(&name, elected.as_ref(), now);
    }

    /// Returns the term of a server that has reported that it is a lossless primary which can commit.
    pub(crate) fn elected_term(&self, id: InstanceId) -> Option<u64> {
        let report = self.at(id).lossless?;
        (report.has_quorum && self.at(id).role == Role::Primary).then_some(report.term)
    }

    /// Returns whether a server has reported that it is a replica, and not in lossless mode.
    pub(crate) fn is_asynchronous_replica(&self, id: InstanceId) -> bool {
        self.at(id).role == Role::Replica
            && self.at(id).lossless.is_some_and(|report| !report.is_on)
    }

    /// Ends any failover of a lossless group, and switches to the `elected` primary of a term.
    fn adopt_election(&mut self, name: &str, elected: Option<&(HostPort, u64)>, now: Millis) {
        let Some(group) = self.groups.get_mut(name) else { return };
        (group.failover, group.start_at, group.reboot, group.switched_over) =
            (None, None, None, None);
        let known = (group.primary, group.config_epoch);
        let Some((primary, term)) = elected else { return };
        self.learn_name(&primary.host);
        let old = self.at(known.0).address.clone();
        let is_same = self.is_same(&old, primary);
        // While the hostname is being resolved, it could be the known primary under another name. The next report
        // repeats this.
        if self.is_resolving(&primary.host) || is_same && *term <= known.1 {
            return;
        }
        if let Some(group) = self.groups.get_mut(name) {
            // The sentinel may have a higher epoch from the group that a recovery has replaced.
            group.config_epoch = known.1.max(*term);
        }
        self.adopt_epoch(name, *term);
        if is_same {
            self.persist();
            self.request_info(known.0, now);
            return;
        }
        let (from, to) = (self.announced_address(&old), self.announced_address(primary));
        self.announce_switch(name, &old, primary);
        self.switch_primary(name, primary, now);
        self.reconfigure_clients(name, Caller::Observer, &from, &to);
    }

    /// Returns whether the voters of a group elect its primary.
    pub(crate) fn is_lossless(&self, name: &str) -> bool {
        let Some(group) = self.groups.get(name) else { return false };
        let is_member =
            |id: &InstanceId| self.at(*id).lossless.is_some_and(|report| report.term > 0);
        let primary = self.at(group.primary);
        // The report of an unreachable primary may predate `LOSSLESS BOOTSTRAP` or `LOSSLESS DISABLE`.
        let is_reported = match primary.lossless {
            Some(report) if primary.down_since.is_none() => report.is_on,
            _ => group.replicas.values().any(is_member),
        };
        is_reported || self.lossless_group.as_deref() == Some(name)
    }

    /// Handles `SENTINEL FAILOVER` by requesting a switchover from the primary.
    pub(crate) fn request_lossless_switchover(&mut self, name: &str) -> Result<Reply, ErrorReply> {
        let primary = self.groups.get(name).map(|group| group.primary);
        let primary = primary.filter(|&id| self.at(id).down_since.is_none());
        if !primary.is_some_and(|id| {
            self.send(id, Purpose::Ignored, vec![self.command_name(id, "FAILOVER")])
        }) {
            return Err(
                "INPROG The primary is down, and the voters of a lossless group elect the next one"
                    .to_owned(),
            );
        }
        self.log(
            Level::Notice,
            format!("Starting a manual failover of '{name}' (SENTINEL FAILOVER)"),
        );
        Ok(Reply::ok())
    }
}
