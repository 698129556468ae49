//! Questions that several rules ask.

use super::{Patience, Pod, Seen, Stage, Step, Templates, Wanted};
use crate::facts::Role;
use crate::group::Member;
use std::cmp::Reverse;

pub(super) struct Scene<'a> {
    pub(super) wanted: &'a Wanted,
    pub(super) seen: &'a Seen,
    pub(super) patience: &'a Patience,
}

impl<'a> Scene<'a> {
    pub(super) fn pod(&self, name: &str) -> Option<&'a Pod> {
        self.seen.pods.get(name)
    }

    pub(super) fn is_wanted(&self, name: &str) -> bool {
        self.wanted.members.iter().any(|member| member.name == name)
    }

    pub(super) fn is_fenced(&self, name: &str) -> bool {
        self.seen.fenced.contains(name)
    }

    /// Members that should have a pod: those that are wanted, and those that were not dismissed yet.
    pub(super) fn members(&self) -> impl Iterator<Item = &'a Member> {
        let leaving = self.seen.memory.crew.iter().filter(|member| !self.is_wanted(&member.name));
        self.wanted.members.iter().chain(leaving)
    }

    /// Those that should serve.
    pub(super) fn serving(&self) -> impl Iterator<Item = &'a Member> {
        self.members().filter(|member| !self.is_fenced(&member.name))
    }

    /// Those, with their pods.
    pub(super) fn manned(&self) -> impl Iterator<Item = (&'a Member, &'a Pod)> {
        self.serving().filter_map(|member| Some((member, self.pod(&member.name)?)))
    }

    /// How pods are to be made: as before if the present manifest's do not come up.
    pub(super) fn templates(&self) -> &'a Templates {
        match &self.wanted.former {
            Some(former) if self.is_refused() => former,
            _ => &self.wanted.templates,
        }
    }

    pub(super) fn is_refused(&self) -> bool {
        self.seen.memory.refused.as_ref() == Some(&self.wanted.templates.version)
    }

    /// Whether it takes writes.
    pub(super) fn is_primary(&self, name: &str) -> bool {
        let Some(pod) = self.pod(name) else { return false };
        match &pod.view {
            Some(view) => !view.me.slots.is_empty(),
            None => pod.report.as_ref().is_some_and(|report| report.role == Role::Primary),
        }
    }

    /// The one that was made primary last, of several that say they are: in a group without slots.
    pub(super) fn primary(&self) -> Option<&'a str> {
        let reports =
            self.seen.pods.iter().filter_map(|(name, pod)| Some((name, pod.report.as_ref()?)));
        let primaries = reports.filter(|(_, report)| report.role == Role::Primary);
        primaries.max_by_key(|(_, report)| report.epoch).map(|(name, _)| name.as_str())
    }

    /// Whether others do the work of a pod that does not answer, or that nobody wants: somebody else leads, or all who
    /// serve slots do answer.
    pub(super) fn is_replaced(&self, name: &str) -> bool {
        if self.wanted.shards.is_none() {
            let is_led = self.primary().is_some_and(|primary| primary != name);
            return is_led || self.wanted.follows.is_some();
        }
        let others = self.seen.pods.iter().filter(|(other, _)| *other != name);
        let views: Vec<_> = others.filter_map(|(_, pod)| pod.view.as_ref()).collect();
        let answers = |id: &str| views.iter().any(|view| view.me.id == id);
        let mut nodes = views.iter().flat_map(|view| view.all());
        !views.is_empty() && nodes.all(|node| node.slots.is_empty() || answers(&node.id))
    }

    /// Whether data survive a pod. Where they do, an empty server is a case for a human and a backup.
    pub(super) fn keeps_data(&self) -> bool {
        self.wanted.members.iter().any(|member| member.claim.is_some())
    }

    /// All servers are there, wait, and have nothing: their data were in pods that are gone.
    pub(super) fn is_emptied(&self) -> bool {
        let mut servers = self.members().filter(|member| !member.is_witness);
        let is_empty = |name: &str| {
            let report = self.pod(name).and_then(|pod| pod.report.as_ref());
            report.is_some_and(|report| report.is_waiting && report.is_empty)
        };
        !self.keeps_data() && servers.all(|member| is_empty(&member.name))
    }

    /// It serves, and has all data that it should have.
    pub(super) fn is_whole(pod: &Pod) -> bool {
        let is_in_sync = pod.report.as_ref().is_some_and(|report| report.is_in_sync);
        pod.stage == Stage::Ready && (pod.is_witness || is_in_sync) && !Scene::has_stale_name(pod)
    }

    fn has_stale_name(pod: &Pod) -> bool {
        pod.report.as_ref().is_some_and(|report| report.has_stale_name)
    }

    /// It will not serve by itself any more.
    pub(super) fn is_hopeless(&self, pod: &Pod) -> bool {
        match pod.stage {
            Stage::Stuck(_) => pod.since >= self.patience.stuck,
            Stage::Starting => pod.since >= self.patience.start,
            _ => false,
        }
    }

    /// What the group lacks, leaving one pod aside.
    pub(super) fn lacking(&self, aside: Option<&str>) -> Option<String> {
        let mut members = self.serving().filter(|member| Some(member.name.as_str()) != aside);
        let lacking = members.find_map(|Member { name, .. }| match self.pod(name) {
            None => Some(format!("{name} is not there")),
            Some(pod) if Scene::is_whole(pod) => None,
            Some(pod) => Some(match &pod.stage {
                Stage::Starting => {
                    match pod.report.as_ref().and_then(|report| report.problem.as_ref()) {
                        Some(problem) => format!("{name} is not ready: {problem}"),
                        None => format!("{name} starts"),
                    }
                }
                Stage::Stuck(reason) => format!("{name} does not start: {reason}"),
                Stage::Ending | Stage::Ended => format!("{name} ends"),
                Stage::Ready if pod.report.is_none() => format!("{name} does not answer"),
                Stage::Ready if Scene::has_stale_name(pod) => {
                    format!("the DNS name of {name} does not resolve to its address yet")
                }
                Stage::Ready => format!("{name} does not have all data yet"),
            }),
        });
        // One that nobody wants any more may have its role until it has ended.
        let mut others = self.seen.pods.iter().filter(|(name, _)| Some(name.as_str()) != aside);
        let mut ending = || others.find(|(_, pod)| pod.stage == Stage::Ending);
        lacking.or_else(|| ending().map(|(name, _)| format!("{name} ends")))
    }

    /// Who is to follow a primary: a replica that has everything, best one whose node stays, and that need not be replaced soon.
    pub(super) fn heir(&self, of: &str) -> Option<&'a str> {
        let id = self.pod(of)?.view.as_ref().map(|view| &view.me.id);
        let follows = |pod: &Pod| match (&pod.view, id) {
            (Some(view), Some(id)) => view.me.primary.as_ref() == Some(id),
            _ => pod.report.as_ref().is_some_and(|report| report.role == Role::Replica),
        };
        let can = |pod: &Pod| !pod.is_witness && Scene::is_whole(pod) && follows(pod);
        let heirs = self
            .manned()
            .filter(|(member, pod)| member.name != of && self.is_wanted(&member.name) && can(pod));
        let is_new = |name: &String, pod: &Pod| {
            self.templates().of.get(name).is_some_and(|template| *template == pod.template)
        };
        let best = heirs.min_by_key(|(member, pod)| {
            let offset = pod.report.as_ref().map_or(0, |report| report.offset);
            (pod.is_leaving_node, !is_new(&member.name, pod), Reverse(offset), &member.name)
        });
        best.map(|(member, _)| member.name.as_str())
    }

    /// Takes a pod away that may serve: while all others do, and after it has handed its role over.
    pub(super) fn take_away(&self, name: &str, why: &str) -> Option<Step> {
        let pod = self.pod(name)?;
        if let Some(lacking) = self.lacking(Some(name)) {
            return Some(Step::Wait(format!("{name} has to go ({why}), but {lacking}")));
        }
        if !self.is_primary(name) || self.wanted.replicas == 0 && self.is_wanted(name) {
            let (pod, uid) = (name.to_owned(), pod.uid.clone());
            return Some(Step::Evict { pod, uid, why: why.to_owned() });
        }
        Some(self.hand_over(name, why))
    }

    pub(super) fn hand_over(&self, name: &str, why: &str) -> Step {
        match self.heir(name) {
            Some(to) => {
                let (from, to) = (name.to_owned(), to.to_owned());
                Step::HandOver { from, to, why: why.to_owned() }
            }
            None => Step::Wait(format!("{name} has to go ({why}), but nobody can take its role")),
        }
    }
}
