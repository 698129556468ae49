//! What the node is, who may change that, and the legal transitions. This file has no side effects; `transition` applies
//! them. docs/internals/architecture.md has the state diagram.

use base::HostPort;

/// The role that the node reports to its clients, its sentinels and its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalRole {
    /// A primary, which in a passive region is the standby primary.
    Primary,
    /// A replica of this primary, or of none.
    Replica(Option<HostPort>),
}

impl LocalRole {
    /// Returns the host and port that a replica reports for its primary. Without one, they are empty and 0.
    pub fn reported_primary(self) -> Option<(String, u16)> {
        let LocalRole::Replica(primary) = self else { return None };
        Some(primary.map(|primary| (primary.host, primary.port)).unwrap_or_default())
    }
}

impl From<Option<HostPort>> for LocalRole {
    fn from(primary: Option<HostPort>) -> LocalRole {
        if primary.is_some() { LocalRole::Replica(primary) } else { LocalRole::Primary }
    }
}

/// The origin of a request for another role, other than an election among voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Actor {
    /// The configuration, at startup.
    Startup,
    /// An administrator, with `REPLICAOF`. The data may then be replaced by an older primary's.
    Administrator {
        /// Blocked clients receive `UNBLOCKED` before their connections are closed. Celery and RQ workers exit on that
        /// error but reconnect after a plain close, so no failover sets this.
        reports_demotion: bool,
    },
    /// A sentinel, with `REPLICAOF`.
    Sentinel,
    /// `FAILOVER`, on this node or on its primary.
    Switchover,
    /// The cluster bus.
    Cluster,
}

impl Actor {
    fn operation(self) -> &'static str {
        match self {
            Actor::Startup | Actor::Administrator { .. } | Actor::Sentinel => "REPLICAOF",
            Actor::Switchover => "FAILOVER",
            Actor::Cluster => "CLUSTER FAILOVER",
        }
    }
}

/// The reason why a transition is illegal, as an error reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoleError {
    /// The cluster bus decides the role.
    #[error("ERR {0} not allowed in cluster mode.")]
    Clustered(&'static str),
    /// The node is a voter.
    #[error("ERR {0} is not allowed in lossless mode")]
    Voter(&'static str),
    /// The node is not a voter.
    #[error("ERR This server belongs to no lossless group")]
    NoVoter,
    /// The node replicates a lossless group, whose voters would ignore its promotion.
    #[error(
        "ERR Cannot promote this replica: it is not a voter of its lossless group, and may lack acknowledged writes. Run LOSSLESS ADD on the primary, or LOSSLESS DETACH here to give up that guarantee"
    )]
    Unelected,
    /// Only the promotion of the region makes the node accept writes.
    #[error(
        "ERR This server is the standby primary of a passive region. Use redoubt region promote"
    )]
    Standby,
    /// Only a standby primary has a source.
    #[error("ERR This server is not a standby primary")]
    NoStandby,
}

/// What the node is: where its log comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Duty {
    /// From its own commands.
    #[default]
    Primary,
    /// From a primary in its region.
    Replica(HostPort),
    /// From nowhere, so the log is final: a voter during an election, or a former voter.
    Detached,
    /// From a source in the active region, once it has one.
    Standby(Option<HostPort>),
}

/// Who may change the duty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Control {
    /// An [`Actor`]: the cluster bus in cluster mode, and otherwise the others.
    #[default]
    Asynchronous,
    /// An [`Actor`], while the node prepares to create a lossless group.
    Converting,
    /// An [`Actor`]. The node is in lossless mode, and serves no data until it joins a group.
    Ungrouped,
    /// Only the voters of the node's group.
    Voters {
        /// The group has a primary that can commit, as far as this node can determine.
        is_available: bool,
        /// Commands wait for a switchover.
        is_switching: bool,
    },
}

impl Control {
    /// The control of a node that has just joined a group.
    pub(super) const JOINED: Control = Control::Voters { is_available: false, is_switching: false };
}

/// A request to change the state.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// An actor assigns a role.
    Assign(LocalRole, Actor),
    /// The voters have elected this node.
    Elect,
    /// The voters have elected another node, or none yet.
    Follow(Option<HostPort>),
    /// The node enters or leaves lossless mode or a group.
    Control(Control),
    /// The conversion to a lossless group starts or ends.
    Converting(bool),
    /// The group gains or loses a primary that can commit.
    Available(bool),
    /// A switchover between voters starts or ends.
    Switching(bool),
    /// The region becomes passive or active.
    Passive(bool),
    /// The region was passive before the restart. The duty follows once the data is loaded.
    RestorePassive,
    /// The standby primary gets another source.
    Source(Option<HostPort>),
}

/// The role of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) duty: Duty,
    pub(super) control: Control,
    /// The node's region rejects writes.
    pub(super) is_passive: bool,
}

impl State {
    /// Returns the state after `event`.
    pub(super) fn next(&self, event: &Event, is_clustered: bool) -> Result<State, RoleError> {
        let mut next = self.clone();
        match (event.clone(), &mut next.control) {
            (Event::Assign(role, actor), _) => {
                self.authorize(actor, is_clustered)?;
                let is_manual = matches!(actor, Actor::Administrator { .. });
                next.duty = match role {
                    LocalRole::Primary if is_manual && self.is_standby() => {
                        return Err(RoleError::Standby);
                    }
                    LocalRole::Primary => Duty::Primary,
                    LocalRole::Replica(primary) => primary.map_or(Duty::Detached, Duty::Replica),
                };
            }
            (Event::Elect, Control::Voters { .. }) => next.duty = Duty::Primary,
            (Event::Elect, _) => return Err(RoleError::NoVoter),
            (Event::Follow(primary), _) => {
                next.duty = primary.map_or(Duty::Detached, Duty::Replica);
            }
            (Event::Control(control), _) => next.control = control,
            (Event::Converting(true), Control::Asynchronous) => next.control = Control::Converting,
            (Event::Converting(false), Control::Converting) => next.control = Control::Asynchronous,
            (Event::Available(is_so), Control::Voters { is_available, .. }) => {
                *is_available = is_so;
            }
            (Event::Switching(is_so), Control::Voters { is_switching, .. }) => {
                *is_switching = is_so;
            }
            // The node has joined or left its group since the operation started.
            (Event::Converting(_) | Event::Available(_) | Event::Switching(_), _) => {
                return Ok(next);
            }
            (Event::Passive(is_passive), _) => next.is_passive = is_passive,
            (Event::RestorePassive, _) => return Ok(State { is_passive: true, ..next }),
            (Event::Source(source), _) if self.is_standby() => next.duty = Duty::Standby(source),
            (Event::Source(_), _) => return Err(RoleError::NoStandby),
        }
        // In a fenced region, an elected primary rejects writes, but must still log its terms.
        let stands_by = next.is_passive && !next.is_voter();
        // In a passive region, the primary is a standby primary, and it becomes a real one when the region is promoted.
        // A standby primary that joins a lossless group has no duty until the voters give it one.
        match next.duty {
            Duty::Primary if stands_by => next.duty = Duty::Standby(None),
            Duty::Standby(_) if next.is_voter() => next.duty = Duty::Detached,
            Duty::Standby(_) if !stands_by => next.duty = Duty::Primary,
            _ => {}
        }
        Ok(next)
    }

    /// Checks that `actor` controls the role.
    pub(super) fn authorize(&self, actor: Actor, is_clustered: bool) -> Result<(), RoleError> {
        if is_clustered && !matches!(actor, Actor::Cluster | Actor::Startup) {
            Err(RoleError::Clustered(actor.operation()))
        } else if self.is_voter() {
            Err(RoleError::Voter(actor.operation()))
        } else {
            Ok(())
        }
    }

    pub(super) fn is_replica(&self) -> bool {
        self.duty != Duty::Primary
    }

    pub(super) fn is_standby(&self) -> bool {
        matches!(self.duty, Duty::Standby(_))
    }

    pub(super) fn is_voter(&self) -> bool {
        matches!(self.control, Control::Voters { .. })
    }

    /// Returns whether the node is a voter that waits for the result of an election.
    pub(super) fn is_electing(&self) -> bool {
        self.is_replica() && matches!(self.control, Control::Voters { is_available: false, .. })
    }

    pub(super) fn local_role(&self) -> LocalRole {
        match &self.duty {
            Duty::Primary | Duty::Standby(_) => LocalRole::Primary,
            Duty::Replica(primary) => LocalRole::Replica(Some(primary.clone())),
            Duty::Detached => LocalRole::Replica(None),
        }
    }

    pub(super) fn local_primary(&self) -> Option<HostPort> {
        self.upstream().filter(|_| !self.is_standby())
    }

    pub(super) fn upstream(&self) -> Option<HostPort> {
        match &self.duty {
            Duty::Primary | Duty::Detached => None,
            Duty::Replica(primary) => Some(primary.clone()),
            Duty::Standby(source) => source.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events() -> Vec<Event> {
        let manual = Actor::Administrator { reports_demotion: true };
        let actors = [Actor::Startup, manual, Actor::Sentinel, Actor::Switchover, Actor::Cluster];
        let mut events = vec![Event::Elect];
        events.extend(
            [Control::Asynchronous, Control::Ungrouped, Control::JOINED].map(Event::Control),
        );
        for address in [None, Some(HostPort::new("a", 1))] {
            events.extend(actors.map(|actor| Event::Assign(address.clone().into(), actor)));
            let switches = [Event::Converting, Event::Available, Event::Switching, Event::Passive];
            events.extend(switches.map(|event| event(address.is_some())));
            events.extend([Event::Follow(address.clone()), Event::Source(address)]);
        }
        events
    }

    #[test]
    fn every_reachable_transition_is_safe() {
        let mut states = vec![State::default()];
        let mut visited = 0;
        while let Some(before) = states.get(visited).cloned() {
            visited += 1;
            for event in events() {
                let Ok(after) = before.next(&event, false) else { continue };
                let step = format!("{before:?} + {event:?} = {after:?}");
                if after.is_voter() && before.is_replica() && !after.is_replica() {
                    assert!(matches!(event, Event::Elect), "promoted without an election: {step}");
                }
                assert!(!before.is_voter() || !matches!(event, Event::Assign(..)), "{step}");
                let stands_by = after.is_passive && !after.is_voter();
                assert_eq!(
                    after.is_standby(),
                    stands_by && after.local_role() == LocalRole::Primary,
                    "{step}"
                );
                // These events do not require exclusive access.
                if matches!(event, Event::Converting(_) | Event::Available(_)) {
                    assert_eq!(before.duty, after.duty, "{step}");
                }
                if !states.contains(&after) {
                    states.push(after);
                }
            }
        }
        assert_eq!(states.len(), 45);
    }

    #[test]
    fn only_the_bus_changes_the_role_in_a_cluster() {
        let assign = |actor| State::default().next(&Event::Assign(LocalRole::Primary, actor), true);
        assert!(assign(Actor::Cluster).is_ok());
        assert_eq!(assign(Actor::Sentinel), Err(RoleError::Clustered("REPLICAOF")));
        assert_eq!(assign(Actor::Switchover), Err(RoleError::Clustered("FAILOVER")));
    }
}
