//! The planner's inputs, and the queries that several rules share.

use super::{DesiredState, ObservedState, Pod, Stage, Step, Templates, Timeouts};
use crate::annotations::ALLOW;
use crate::consent::DATA_LOSS;
use crate::facts::{Report, Role};
use crate::group::Member;
use client::lossless::{State, Status, Voter};
use std::cmp::Reverse;

pub(super) struct PlanContext<'a> {
    pub(super) desired: &'a DesiredState,
    pub(super) observed: &'a ObservedState,
    pub(super) timeouts: &'a Timeouts,
}

/// Returns the name of a voter's pod, which is the first label of its DNS name.
pub(super) fn pod_of(voter: &Voter) -> &str {
    voter.address.host.split('.').next().unwrap_or_default()
}

impl<'a> PlanContext<'a> {
    pub(super) fn pod(&self, name: &str) -> Option<&'a Pod> {
        self.observed.pods.get(name)
    }

    pub(super) fn is_desired(&self, name: &str) -> bool {
        self.desired.members.iter().any(|member| member.name == name)
    }

    pub(super) fn is_fenced(&self, name: &str) -> bool {
        self.observed.fenced.contains(name)
    }

    /// Returns the members that should have a pod: the desired ones, and those that have not been removed yet.
    pub(super) fn members(&self) -> impl Iterator<Item = &'a Member> {
        let leaving =
            self.observed.memory.roster.iter().filter(|member| !self.is_desired(&member.name));
        self.desired.members.iter().chain(leaving)
    }

    /// Returns the members that are not fenced.
    pub(super) fn serving(&self) -> impl Iterator<Item = &'a Member> {
        self.members().filter(|member| !self.is_fenced(&member.name))
    }

    /// Returns the unfenced members that have a pod, each with its pod.
    pub(super) fn member_pods(&self) -> impl Iterator<Item = (&'a Member, &'a Pod)> {
        self.serving().filter_map(|member| Some((member, self.pod(&member.name)?)))
    }

    /// Returns whether a primary reports that it belongs to a passive region.
    pub(super) fn is_passive(&self) -> bool {
        self.observed
            .pods
            .values()
            .filter_map(|pod| pod.report.as_ref())
            .any(|report| report.is_standby)
    }

    /// Returns the templates for new pods: the previous ones if the current version has failed.
    pub(super) fn templates(&self) -> &'a Templates {
        match &self.desired.former {
            Some(former) if self.is_refused() => former,
            _ => &self.desired.templates,
        }
    }

    pub(super) fn is_refused(&self) -> bool {
        self.observed.memory.refused.as_ref() == Some(&self.desired.templates.version)
    }

    /// Returns whether the pod is a primary.
    pub(super) fn is_primary(&self, name: &str) -> bool {
        let Some(pod) = self.pod(name) else { return false };
        match &pod.view {
            Some(view) => !view.me.slots.is_empty(),
            None => pod.report.as_ref().is_some_and(|report| report.role == Role::Primary),
        }
    }

    /// Returns the primary of an unsharded group. If several pods report that role, returns a voter, or else the one
    /// with the highest epoch.
    pub(super) fn primary(&self) -> Option<&'a str> {
        let reports =
            self.observed.pods.iter().filter_map(|(name, pod)| Some((name, pod.report.as_ref()?)));
        let primaries = reports.filter(|(_, report)| report.role == Role::Primary);
        let is_elected =
            |report: &Report| report.lossless().is_some_and(|status| status.is_voter());
        primaries
            .max_by_key(|(_, report)| (is_elected(report), report.epoch))
            .map(|(name, _)| name.as_str())
    }

    /// Returns whether other pods have taken over from an unresponsive or unneeded pod: another pod is the primary, or
    /// all slot owners respond.
    pub(super) fn is_replaced(&self, name: &str) -> bool {
        if self.desired.shards.is_none() {
            let is_led = self.primary().is_some_and(|primary| primary != name);
            return is_led || self.desired.follows.is_some();
        }
        let others = self.observed.pods.iter().filter(|(other, _)| *other != name);
        let views: Vec<_> = others.filter_map(|(_, pod)| pod.view.as_ref()).collect();
        let responds = |id: &str| views.iter().any(|view| view.me.id == id);
        let nodes = views.iter().flat_map(|view| view.all());
        let mut owners = nodes.filter(|node| !node.slots.is_empty()).peekable();
        // A node on a new volume knows no owner, although the other volumes have one.
        let expects_owner = self.observed.memory.has_begun && self.keeps_data();
        let is_known = if expects_owner { owners.peek().is_some() } else { !views.is_empty() };
        is_known && owners.all(|node| responds(&node.id))
    }

    /// Returns whether data outlives a pod. If it does, an empty server requires manual recovery from a backup.
    pub(super) fn keeps_data(&self) -> bool {
        self.desired.members.iter().any(|member| member.claim.is_some())
    }

    /// Returns whether all servers are waiting and empty, because their data was stored in pods that no longer exist.
    pub(super) fn is_emptied(&self) -> bool {
        let mut servers = self.members().filter(|member| !member.is_witness);
        let is_empty = |name: &str| {
            let report = self.pod(name).and_then(|pod| pod.report.as_ref());
            report.is_some_and(|report| report.is_waiting && report.is_empty)
        };
        !self.keeps_data() && servers.all(|member| is_empty(&member.name))
    }

    /// Returns whether removing the pod would erase data that no volume and no other pod has, without the user's consent.
    pub(super) fn is_last_copy(&self, name: &str) -> bool {
        let Some(pod) = self.pod(name) else { return false };
        let is_saved = pod.claim.is_some()
            && !self.desired.policies.is_volatile
            && !pod.report.as_ref().is_some_and(|report| report.is_unsaved);
        pod.may_have_data()
            && !is_saved
            && !self.is_replaced(name)
            && !self.observed.allows_data_loss
    }

    /// Returns whether the pod has been stuck or starting for too long to become ready by itself.
    pub(super) fn is_stuck(&self, pod: &Pod) -> bool {
        match pod.stage {
            Stage::Stuck(_) => pod.since >= self.timeouts.stuck,
            Stage::Starting => pod.since >= self.timeouts.start,
            _ => false,
        }
    }

    /// Describes why the group is not healthy, ignoring the pod `except`. Returns `None` if it is healthy.
    pub(super) fn unhealthy_reason(&self, except: Option<&str>) -> Option<String> {
        let mut members = self.serving().filter(|member| Some(member.name.as_str()) != except);
        let unhealthy_reason = members.find_map(|Member { name, .. }| match self.pod(name) {
            None => Some(format!("{name} does not exist")),
            Some(pod) => pod.unhealthy_reason(name),
        });
        // A pod that is being removed may keep its role until it has terminated.
        let mut others =
            self.observed.pods.iter().filter(|(name, _)| Some(name.as_str()) != except);
        let mut ending = || others.find(|(_, pod)| pod.stage == Stage::Terminating);
        unhealthy_reason
            .or_else(|| ending().map(|(name, _)| format!("{name} is terminating")))
            .or_else(|| self.voter_problem(except))
    }

    /// Describes a voter other than `except` that is not in sync according to its primary. An empty shard that is being
    /// removed is ignored.
    pub(super) fn voter_problem(&self, except: Option<&str>) -> Option<String> {
        let needed =
            self.observed.pods.keys().filter(|name| self.is_desired(name) || self.is_primary(name));
        let mut primaries = needed
            .filter_map(|name| self.lossless(name))
            .filter(|status| status.state == State::Primary);
        primaries.find_map(|Status { voters, .. }| {
            let mut others = voters.iter().filter(|voter| Some(pod_of(voter)) != except);
            others.find(|voter| !voter.is_in_sync()).map(Voter::describe)
        })
    }

    /// Returns the status of a pod whose server is in lossless mode.
    pub(super) fn lossless(&self, name: &str) -> Option<Status> {
        self.pod(name)?.report.as_ref()?.lossless()
    }

    /// Returns the failover target for a primary: a replica that is in sync, preferably one whose node is not being
    /// drained and whose template is current.
    pub(super) fn failover_target(&self, of: &str) -> Option<&'a str> {
        let id = self.pod(of)?.view.as_ref().map(|view| &view.me.id);
        let follows = |pod: &Pod| match (&pod.view, id) {
            (Some(view), Some(id)) => view.me.primary.as_ref() == Some(id),
            _ => pod.report.as_ref().is_some_and(|report| report.role == Role::Replica),
        };
        let can = |pod: &Pod| pod.can_take_over() && follows(pod);
        let candidates = self
            .member_pods()
            .filter(|(member, pod)| member.name != of && self.is_desired(&member.name) && can(pod));
        let is_new = |name: &String, pod: &Pod| {
            self.templates().of.get(name).is_some_and(|template| *template == pod.template)
        };
        let best = candidates.min_by_key(|(member, pod)| {
            let offset = pod.report.as_ref().map_or(0, |report| report.offset);
            (pod.is_leaving_node, !is_new(&member.name, pod), Reverse(offset), &member.name)
        });
        best.map(|(member, _)| member.name.as_str())
    }

    /// Removes a pod that may be ready. It waits until all other pods are healthy, and switches over first if the pod
    /// is a primary.
    pub(super) fn remove_safely(&self, name: &str, why: &str) -> Option<Step> {
        let pod = self.pod(name)?;
        if let Some(unhealthy_reason) = self.unhealthy_reason(Some(name)) {
            let mut text = format!("{name} must be removed ({why}), but {unhealthy_reason}");
            if self.is_stuck(pod) && self.is_last_copy(name) {
                text = format!(
                    "{text}; to discard its data, add `{DATA_LOSS}` to the annotation {ALLOW}"
                );
            }
            return Some(Step::Wait(text));
        }
        // An agent of an earlier release stops forwarding as soon as its pod is evicted.
        if !pod.is_of_this_release
            && let Some(primary) = self.unlabelled_primary().filter(|primary| *primary != name)
        {
            return Some(Step::Wait(format!(
                "{name} must be removed ({why}), but the Service does not route to {primary} yet"
            )));
        }
        let is_alone = self.desired.replicas == 0 && self.is_desired(name);
        let has_unknown_role =
            pod.stage == Stage::Starting && pod.report.is_none() && !pod.is_witness;
        if has_unknown_role && !is_alone && !self.is_replaced(name) {
            return Some(Step::Wait(format!(
                "{name} must be removed ({why}), but it is starting and may be a primary"
            )));
        }
        if !self.is_primary(name) || is_alone {
            return Some(Step::Evict {
                pod: name.to_owned(),
                uid: pod.uid.clone(),
                why: why.to_owned(),
            });
        }
        Some(self.switch_over(name, why))
    }

    /// Returns the primary of an unsharded group if its agent is about to label it. An agent that fails to do so must not
    /// block the update that may repair it.
    fn unlabelled_primary(&self) -> Option<&str> {
        let name = self.primary().filter(|_| self.desired.shards.is_none())?;
        let pod = self.pod(name)?;
        (pod.is_missing_primary_label && pod.report.as_ref()?.problem.is_none()).then_some(name)
    }

    pub(super) fn switch_over(&self, name: &str, why: &str) -> Step {
        match self.failover_target(name) {
            Some(to) => {
                let (from, to) = (name.to_owned(), to.to_owned());
                Step::Switchover { from, to, why: why.to_owned() }
            }
            None => Step::Wait(format!(
                "{name} must be removed ({why}), but no replica can take over as the primary"
            )),
        }
    }
}
