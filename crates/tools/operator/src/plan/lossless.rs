//! Lossless mode: makes the pods of each group or shard its voters, or converts it back to asynchronous replication.
//!
//! The voters elect the primary. The planner changes only the membership, one voter at a time and through a primary that
//! has a quorum.
//!
//! Invariants: a group is bootstrapped only if all its servers respond and none is a voter. A voter is removed only if
//! the remaining ones are in sync. The planner never runs `LOSSLESS RECOVER`, which can lose writes, and resets no voter that is
//! ahead of an asynchronous primary.

use super::condition::Condition;
use super::context::pod_of;
use super::{PlanContext, PlannerState, Pod, Stage, Step};
use crate::facts::{Report, Role};
use client::lossless::{SIZES, State, Status, Voter};

/// A `LOSSLESS` command for the server in the pod `at`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterChange {
    /// Make a primary and its replicas a lossless group.
    Bootstrap {
        /// The primary.
        at: String,
        /// All voters, including the primary.
        pods: Vec<String>,
    },
    /// Add a voter, or replace one that has lost its volume.
    Add {
        /// The primary.
        at: String,
        /// The new voter.
        pod: String,
    },
    /// Remove a voter.
    Remove {
        /// The primary.
        at: String,
        /// The voter's pod.
        pod: String,
        /// The voter's ID.
        id: String,
    },
    /// Discard the membership of a server that its group no longer lists.
    Reset {
        /// The server.
        at: String,
    },
    /// Leave lossless mode.
    Disable {
        /// The primary, or a server that is not a voter.
        at: String,
    },
    /// Make a server leave lossless mode, because its primary has.
    Release {
        /// The server.
        at: String,
        /// The pod to replicate from, unless the cluster assigns it.
        primary: Option<String>,
    },
}

impl VoterChange {
    /// Returns the pod that receives the command.
    pub fn at(&self) -> &str {
        match self {
            VoterChange::Bootstrap { at, .. }
            | VoterChange::Add { at, .. }
            | VoterChange::Remove { at, .. }
            | VoterChange::Reset { at }
            | VoterChange::Release { at, .. }
            | VoterChange::Disable { at } => at,
        }
    }
}

/// A pod whose server has reported its role.
struct Server<'a> {
    name: &'a str,
    pod: &'a Pod,
    report: &'a Report,
    status: Option<Status>,
}

/// A group, or one shard of a cluster.
struct Shard<'a> {
    cx: &'a PlanContext<'a>,
    primary: &'a Server<'a>,
    /// The servers that should be its voters.
    members: Vec<&'a Server<'a>>,
}

/// Records whether new servers start in lossless mode.
pub(super) fn record(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let is_converted = || cx.observed.pods.keys().any(|name| is_voter(cx, name));
    let is_lossless =
        cx.desired.is_lossless && (memory.is_lossless || !memory.has_begun || is_converted());
    (is_lossless != memory.is_lossless)
        .then(|| Step::SaveState(PlannerState { is_lossless, ..memory.clone() }))
}

/// Changes the voters of an unsharded group. A cluster calls [`arrange`] once its nodes have their primaries.
pub(super) fn arrange_group(cx: &PlanContext<'_>) -> Option<Step> {
    cx.desired.shards.is_none().then(|| arrange(cx))?
}

/// Returns the next change of any shard's voters.
pub(super) fn arrange(cx: &PlanContext<'_>) -> Option<Step> {
    let servers: Vec<Server<'_>> =
        cx.observed.pods.iter().filter_map(|(name, pod)| server(name, pod)).collect();
    let is_primary = |server: &&Server<'_>| match cx.desired.shards {
        Some(_) => server.pod.view.as_ref().is_some_and(|view| !view.me.is_replica()),
        None => cx.primary() == Some(server.name),
    };
    servers.iter().filter(is_primary).find_map(|primary| {
        let id = primary.pod.view.as_ref().map(|view| &view.me.id);
        let belongs = |server: &&Server<'_>| {
            let follows = server.pod.view.as_ref().and_then(|view| view.me.primary.as_ref());
            server.name == primary.name || follows == id
        };
        let mut members: Vec<&Server<'_>> = servers.iter().filter(belongs).collect();
        // A shard that is being removed needs its voters until its slots have migrated.
        if !cx.is_primary(primary.name) || members.iter().any(|server| cx.is_desired(server.name)) {
            members.retain(|server| cx.is_desired(server.name));
        }
        Shard { cx, primary, members }.next()
    })
}

fn server<'a>(name: &'a str, pod: &'a Pod) -> Option<Server<'a>> {
    let report = pod.report.as_ref().filter(|report| !report.lossless_info.is_empty())?;
    let has_role = matches!(report.role, Role::Primary | Role::Replica);
    let status = report.lossless();
    let is_known =
        status.as_ref().is_none_or(|it| !matches!(it.state, State::Loading | State::Unknown));
    (has_role && is_known && pod.stage != Stage::Terminating).then_some(Server {
        name,
        pod,
        report,
        status,
    })
}

impl Shard<'_> {
    fn next(&self) -> Option<Step> {
        match self.primary.status.as_ref().filter(|status| status.state != State::New) {
            Some(status) if status.is_serving_primary() => {
                self.add(status).or_else(|| self.remove(status)).or_else(|| self.disable(status))
            }
            Some(_) => None,
            None if self.cx.desired.is_lossless => self.bootstrap(),
            None if self.primary.status.is_none() => self.release(),
            None => self.leave(),
        }
    }

    fn at(&self) -> String {
        self.primary.name.to_owned()
    }

    fn is_complete(&self) -> bool {
        self.members.len() == usize::from(self.cx.desired.replicas) + 1
    }

    fn bootstrap(&self) -> Option<Step> {
        let is_ready = |server: &&Server<'_>| {
            let is_unbound = server.status.as_ref().is_none_or(|it| it.state == State::New);
            is_unbound && server.report.is_in_sync && !server.report.has_stale_name
        };
        let has_primary = self.members.iter().any(|server| server.name == self.primary.name);
        if !has_primary || !self.is_complete() || !self.members.iter().all(is_ready) {
            return None;
        }
        let pods = self.members.iter().map(|server| server.name.to_owned()).collect();
        Some(Step::Lossless(VoterChange::Bootstrap { at: self.at(), pods }))
    }

    /// Makes the servers follow a primary that has left the mode without them.
    fn release(&self) -> Option<Step> {
        // A server that is ahead may have the only copy of its data, and one with a primary is in a working group.
        let is_stranded = |server: &&&Server<'_>| {
            server.status.as_ref().is_some_and(|status| status.primary.is_none())
                && server.report.offset <= self.primary.report.offset
        };
        let at = self.members.iter().find(is_stranded)?.name.to_owned();
        let primary = self.cx.desired.shards.is_none().then(|| self.at());
        Some(Step::Lossless(VoterChange::Release { at, primary }))
    }

    /// Makes servers that have started in lossless mode leave it, unless they belong to a group with voters.
    fn leave(&self) -> Option<Step> {
        let mut statuses = self.members.iter().filter_map(|server| server.status.as_ref());
        let server = self.members.iter().find(|server| server.status.is_some())?;
        statuses
            .all(|status| status.state == State::New)
            .then(|| Step::Lossless(VoterChange::Disable { at: server.name.to_owned() }))
    }

    fn add(&self, status: &Status) -> Option<Step> {
        // The conversion back needs all listed voters, but no further ones.
        let is_needed = |name: &str| {
            self.cx.desired.is_lossless || status.voters.iter().any(|voter| pod_of(voter) == name)
        };
        let mut missing = self.members.iter().filter(|server| {
            !status.has_voter(server.status.as_ref())
                && is_needed(server.name)
                && !server.report.has_stale_name
        });
        missing.find_map(|server| {
            let pod = server.name.to_owned();
            Some(Step::Lossless(match &server.status {
                // The volume of a voter of another group may hold the only copy of that group's data.
                Some(own) if own.is_voter() && own.group != status.group => return None,
                Some(own) if own.state != State::New && own.primary.is_none() => {
                    VoterChange::Reset { at: pod }
                }
                _ => VoterChange::Add { at: self.at(), pod },
            }))
        })
    }

    /// Removes the voters that are not members, the primary after a switchover.
    fn remove(&self, status: &Status) -> Option<Step> {
        let is_member = |voter: &&Voter| self.members.iter().any(|it| it.name == pod_of(voter));
        let (staying, leaving): (Vec<&Voter>, Vec<&Voter>) =
            status.voters.iter().partition(is_member);
        let is_safe = self.is_complete()
            && SIZES.contains(&staying.len())
            && staying.iter().all(|voter| voter.is_in_sync());
        let voter = leaving.iter().min_by_key(|voter| voter.id == status.id).filter(|_| is_safe)?;
        if voter.id == status.id {
            return Some(self.cx.switch_over(self.primary.name, "the group is scaling down"));
        }
        let pod = pod_of(voter).to_owned();
        let id = voter.id.clone();
        Some(Step::Lossless(VoterChange::Remove { at: self.at(), pod, id }))
    }

    fn disable(&self, status: &Status) -> Option<Step> {
        let is_moving = self.primary.pod.view.as_ref().is_some_and(|view| view.is_moving);
        (!self.cx.desired.is_lossless && status.problem().is_none() && !is_moving)
            .then(|| Step::Lossless(VoterChange::Disable { at: self.at() }))
    }
}

fn is_voter(cx: &PlanContext<'_>, name: &str) -> bool {
    cx.lossless(name).is_some_and(|status| status.is_voter())
}

/// Returns the voter in the pod `name`, if the primary of a shard that is still needed lists one.
pub(super) fn listed(cx: &PlanContext<'_>, name: &str) -> Option<Voter> {
    let needed = cx.observed.pods.keys().filter(|name| cx.is_desired(name) || cx.is_primary(name));
    let primaries =
        needed.filter_map(|name| cx.lossless(name)).filter(|it| it.state == State::Primary);
    primaries.flat_map(|status| status.voters).find(|voter| pod_of(voter) == name)
}

/// Returns whether the server in the pod `name` is in the mode that the manifest specifies.
pub(super) fn has_desired_mode(cx: &PlanContext<'_>, name: &str) -> bool {
    if cx.desired.is_lossless { is_voter(cx, name) } else { cx.lossless(name).is_none() }
}

/// Returns the reason why a primary does not provide the guarantee, if the manifest or the server specifies the mode.
pub(super) fn outage(cx: &PlanContext<'_>) -> Option<String> {
    let is_primary = |name: &&String| match cx.desired.shards {
        Some(_) => cx.is_primary(name),
        None => cx.primary() == Some(name.as_str()),
    };
    cx.observed.pods.keys().filter(is_primary).find_map(|name| match cx.lossless(name) {
        Some(status) => Some(format!("{name}: {}", status.outage()?)),
        None => cx.desired.is_lossless.then(|| format!("{name} is not in lossless mode yet")),
    })
}

/// Returns the `Lossless` condition, unless neither the manifest nor a server specifies the mode.
pub(super) fn condition(cx: &PlanContext<'_>) -> Option<Condition> {
    let statuses: Vec<(&String, Status)> =
        cx.observed.pods.keys().filter_map(|name| Some((name, cx.lossless(name)?))).collect();
    if !cx.desired.is_lossless && statuses.is_empty() {
        return None;
    }
    let serving = statuses.iter().filter(|(_, status)| status.is_serving_primary());
    let serving: Vec<String> =
        serving.map(|(name, status)| format!("{name}: {}", status.summary())).collect();
    let missing = usize::from(cx.desired.shards.unwrap_or(1)).saturating_sub(serving.len());
    let has_lost_quorum =
        statuses.iter().any(|(_, status)| status.is_voter() && !status.has_quorum);
    let (holds, reason, message) = match outage(cx) {
        None if missing == 0 => (true, "Quorum", serving.join("; ")),
        _ if has_lost_quorum => {
            (false, "NoQuorum", "a majority of the voters is unavailable".to_owned())
        }
        outage => {
            let waiting = || "waiting for all servers to join".to_owned();
            (false, "NotBootstrapped", outage.unwrap_or_else(waiting))
        }
    };
    Some(Condition { kind: "Lossless", holds, reason, message })
}
