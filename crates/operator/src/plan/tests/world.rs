//! A cluster of Kubernetes in which everything takes a turn or two, and which fails the test when somebody does what must
//! not be done.

use super::backups::Backup;
use super::group;
use super::slots::Node;
use crate::facts::{Report, Role};
use crate::group::Shape;
use crate::plan::{
    Claim, Former, Memory, Patience, Pod, Seen, Stage, Step, Templates, Wanted, awaits_backup,
    first_primary, next, stopped,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use wireclient::member::Member as Known;

/// Turns until a pod that was made serves, and until one that was told to end is gone.
const TURNS: u64 = 2;

/// What is on a volume, or in a pod without one.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// How many writes are on it.
    pub writes: u64,
    /// Who it is in a cluster of Redis.
    pub id: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Server {
    pub uid: u64,
    template: String,
    settings: String,
    is_witness: bool,
    pub disk: String,
    turns: u64,
    ends: bool,
    /// Its node is silent since then.
    pub silent: Option<u64>,
    pub is_leaving_node: bool,
}

#[derive(Clone, Debug)]
pub struct World {
    pub shape: Shape,
    pub version: u64,
    /// Versions whose pods do not start.
    pub broken: BTreeSet<u64>,
    pub settings: u64,
    pub bytes: u64,
    pub is_stopped: bool,
    pub has_claims: bool,
    pub fenced: BTreeSet<String>,
    pub promoted: Option<String>,
    /// Those of the fenced whose servers stand still.
    stopped: BTreeSet<String>,
    pub pods: BTreeMap<String, Server>,
    pub claims: BTreeMap<String, Claim>,
    pub disks: BTreeMap<String, Disk>,
    pub memory: Memory,
    pub primary: Option<String>,
    pub nodes: BTreeMap<String, Node>,
    /// What another operator has left.
    pub former: Option<Former>,
    /// Of each node of a cluster.
    pub keys: u64,
    /// The one that a new cluster begins with.
    pub backup: Option<Backup>,
    pub steps: Vec<Step>,
    pub turn: u64,
    uids: u64,
}

impl World {
    pub fn new(shape: Shape) -> World {
        World {
            shape,
            version: 1,
            broken: BTreeSet::new(),
            settings: 1,
            bytes: 100,
            is_stopped: false,
            has_claims: true,
            fenced: BTreeSet::new(),
            promoted: None,
            stopped: BTreeSet::new(),
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            disks: BTreeMap::new(),
            memory: Memory::default(),
            primary: None,
            nodes: BTreeMap::new(),
            former: None,
            keys: 0,
            backup: None,
            steps: Vec::new(),
            turn: 0,
            uids: 0,
        }
    }

    /// One that serves.
    pub fn whole(shape: Shape) -> World {
        let mut world = World::new(shape);
        world.settle();
        world
    }

    pub fn wanted(&self) -> Wanted {
        let members = group(self.shape, self.has_claims).members();
        let templates = |version: &str| Templates {
            version: version.to_owned(),
            of: members
                .iter()
                .chain(&self.memory.crew)
                .map(|member| (member.name.clone(), version.to_owned()))
                .collect(),
        };
        let (shards, replicas) = match self.shape {
            Shape::Replicated { servers, .. } => (None, servers.saturating_sub(1)),
            Shape::Sharded { shards, replicas, .. } => (Some(shards), replicas),
        };
        Wanted {
            shards,
            replicas,
            follows: None,
            is_stopped: self.is_stopped,
            templates: templates(&self.version.to_string()),
            former: self.memory.good.as_deref().map(templates),
            settings: self.settings.to_string(),
            claim_bytes: self.has_claims.then_some(self.bytes),
            restore: self.backup.as_ref().and_then(Backup::wanted),
            members,
        }
    }

    fn starts(&self, pod: &Server) -> bool {
        !self.broken.contains(&pod.template.parse().unwrap())
    }

    /// Whether it runs, whatever Kubernetes knows of it.
    pub fn runs(&self, name: &str) -> bool {
        self.pods.get(name).is_some_and(|pod| {
            let is_stopped = self.stopped.contains(name);
            pod.turns >= TURNS
                && !pod.ends
                && pod.silent.is_none()
                && self.starts(pod)
                && !is_stopped
        })
    }

    pub fn disk(&self, name: &str) -> &Disk {
        &self.disks[&self.pods[name].disk]
    }

    fn is_in_sync(&self, name: &str) -> bool {
        let newest = self.primary.as_ref().map_or(0, |primary| self.disk(primary).writes);
        self.nodes.contains_key(self.disk(name).id.as_deref().unwrap_or_default())
            || self.primary.is_some() && self.disk(name).writes == newest
    }

    pub fn seen(&self) -> Seen {
        let known = self.known();
        let pods = self
            .pods
            .iter()
            .map(|(name, pod)| (name.clone(), self.pod(name, pod, &known)))
            .collect();
        Seen {
            pods,
            claims: self.claims.clone(),
            memory: self.memory.clone(),
            is_paused: false,
            fenced: self.fenced.clone(),
            promoted: self.promoted.clone(),
            former: self.former.clone(),
            restorer: self.backup.as_ref().and_then(Backup::seen),
        }
    }

    fn pod(&self, name: &str, pod: &Server, known: &BTreeMap<&String, Known>) -> Pod {
        let runs = self.runs(name);
        let stage = match pod.turns {
            _ if pod.ends => Stage::Ending,
            _ if !self.starts(pod) => Stage::Stuck("ImagePullBackOff".to_owned()),
            _ if runs => Stage::Ready,
            _ => Stage::Starting,
        };
        let role = match &self.primary {
            Some(primary) if primary == name => Role::Primary,
            _ => Role::Replica,
        };
        let report = Report {
            role,
            is_waiting: self.primary.is_none(),
            is_empty: self.disk(name).writes == 0,
            offset: self.disk(name).writes,
            is_in_sync: !pod.is_witness && self.is_in_sync(name),
            needs_restart: (pod.settings != self.settings.to_string())
                .then(|| "databases".to_owned())
                .into_iter()
                .collect(),
            ..Report::default()
        };
        Pod {
            uid: pod.uid.to_string(),
            template: pod.template.clone(),
            settings: pod.settings.clone(),
            is_old: false,
            lacks_primary_label: false,
            is_witness: pod.is_witness,
            stage,
            since: Duration::from_secs(60 * pod.turns),
            node_silent: pod.silent.map(|since| Duration::from_secs(60 * (self.turn - since))),
            is_leaving_node: pod.is_leaving_node,
            report: runs.then_some(report),
            view: runs.then(|| self.view(known, name)).flatten(),
        }
    }

    /// Looks, plans, takes the step.
    pub fn act(&mut self) -> Step {
        let (wanted, seen) = (self.wanted(), self.seen());
        if let Some(first) = first_primary(&wanted, &seen).filter(|first| self.runs(first)) {
            let newest = self.disks.values().map(|disk| disk.writes).max();
            assert!(
                self.primary.is_none() && newest == Some(self.disk(&first).writes),
                "{first} begins anew"
            );
            self.disks.get_mut(&self.pods[&first].disk.clone()).unwrap().writes += 1;
            self.primary = Some(first);
        }
        if let Some(backup) = &mut self.backup {
            backup.serve(awaits_backup(&wanted, &seen));
        }
        let stopped: BTreeSet<String> = stopped(&wanted, &seen).into_iter().collect();
        for name in self.stopped.difference(&stopped) {
            // Its server starts again.
            self.pods.entry(name.clone()).and_modify(|pod| pod.turns = 0);
        }
        self.stopped = stopped;
        let step = next(&wanted, &seen, &Patience::default());
        self.take(&step);
        if !matches!(step, Step::Wait(_) | Step::Rest) {
            self.steps.push(step.clone());
        }
        step
    }

    /// Takes a step, which somebody may have taken before.
    pub fn take(&mut self, step: &Step) {
        match step {
            Step::Remember(memory) => self.memory = memory.clone(),
            Step::MakeClaim(member) => {
                let server = member.name.clone();
                let claim = Claim { bytes: self.bytes, server, ..Claim::default() };
                self.claims.entry(member.claim.clone().unwrap()).or_insert(claim);
            }
            Step::GrowClaim { claim, bytes } => {
                assert!(self.claims[claim].bytes <= *bytes, "{claim} shrinks");
                self.claims.get_mut(claim).unwrap().bytes = *bytes;
            }
            Step::FreeClaim(claim) => self.claims.get_mut(claim).unwrap().is_tied = false,
            Step::SpareClaims(set) => {
                self.former.as_mut().unwrap().takes_claims.retain(|known| known != set);
            }
            Step::MarkClaim { claim, turn } => {
                self.claims.get_mut(claim).unwrap().turn = Some(*turn);
            }
            Step::MakePod { member, is_former } => {
                if self.pods.contains_key(&member.name) {
                    return;
                }
                self.uids += 1;
                let disk = member.claim.clone().unwrap_or_else(|| format!("pod-{}", self.uids));
                let version = match is_former {
                    true => self.memory.good.clone().unwrap(),
                    false => self.version.to_string(),
                };
                self.disks.entry(disk.clone()).or_default();
                let pod = Server {
                    uid: self.uids,
                    template: version,
                    settings: self.settings.to_string(),
                    is_witness: member.is_witness,
                    disk,
                    turns: 0,
                    ends: false,
                    silent: None,
                    is_leaving_node: false,
                };
                self.pods.insert(member.name.clone(), pod);
            }
            Step::Evict { pod, uid, .. } => {
                self.check_eviction(pod, uid);
                self.end(pod, uid);
            }
            Step::Remove { pod, uid, is_forced, .. } => {
                assert!(self.is_stopped || !self.runs(pod), "{pod} serves, and is removed");
                if *is_forced {
                    let is_it =
                        self.pods.get(pod).is_some_and(|found| found.uid.to_string() == *uid);
                    assert!(self.primary.as_ref() != Some(pod), "{pod} may still take writes");
                    self.pods.retain(|name, _| name != pod || !is_it);
                }
                self.end(pod, uid);
            }
            Step::HandOver { from, to, .. } => self.hand_over(from, to),
            Step::Cluster(order) => self.obey(order),
            Step::Restore => {
                self.uids += 1;
                self.backup.as_mut().unwrap().make(self.uids);
            }
            Step::Answer(_) => self.promoted = None,
            Step::Wait(_) | Step::Rest => {}
        }
    }

    fn check_eviction(&self, pod: &str, uid: &str) {
        if self.pods.get(pod).is_none_or(|found| found.uid.to_string() != uid || found.ends) {
            return;
        }
        let wanted = self.wanted();
        let down = self
            .pods
            .keys()
            .find(|other| *other != pod && !self.runs(other) && !self.fenced.contains(*other));
        assert_eq!(down, None, "{pod} is evicted");
        let missing = wanted.members.iter().map(|member| &member.name);
        let mut missing = missing.filter(|name| !self.fenced.contains(*name));
        assert_eq!(missing.find(|name| !self.pods.contains_key(*name)), None, "{pod} is evicted");
        let has_slots =
            self.disk(pod).id.as_ref().is_some_and(|id| !self.nodes[id].slots.is_empty());
        let leads = self.primary.as_deref() == Some(pod) || has_slots;
        assert!(!leads || wanted.replicas == 0, "{pod} is evicted, and leads");
    }

    fn end(&mut self, pod: &str, uid: &str) {
        self.backup.iter_mut().for_each(|backup| backup.end(uid));
        if let Some(pod) = self.pods.get_mut(pod).filter(|pod| pod.uid.to_string() == uid) {
            (pod.ends, pod.turns) = (true, 0);
        }
    }

    pub fn hand_over(&mut self, from: &str, to: &str) {
        assert!(self.runs(to) && self.is_in_sync(to), "{to} lacks data");
        if self.primary.as_deref() == Some(from) {
            self.primary = Some(to.to_owned());
        }
        let ids = (self.disk(from).id.clone(), self.disk(to).id.clone());
        if let (Some(from), Some(to)) = ids {
            self.promote(&from, &to);
        }
    }

    /// Time goes by: pods start and end, replicas catch up, the dead are replaced by those who have everything.
    pub fn pass(&mut self) {
        self.turn += 1;
        self.pods.values_mut().for_each(|pod| pod.turns += 1);
        self.pods.retain(|_, pod| !pod.ends || pod.silent.is_some() || pod.turns < TURNS);
        let disks: Vec<&String> = self.pods.values().map(|pod| &pod.disk).collect();
        self.disks.retain(|name, _| self.claims.contains_key(name) || disks.contains(&name));
        let running: Vec<String> = self.pods.keys().filter(|pod| self.runs(pod)).cloned().collect();
        match self.shape {
            Shape::Replicated { .. } => self.replicate(&running),
            Shape::Sharded { .. } => self.elect(&running),
        }
        let is_whole = self.is_served(&running);
        if self.backup.as_mut().is_some_and(|backup| backup.pass(is_whole)) {
            self.keys = 10;
        }
    }

    fn replicate(&mut self, running: &[String]) {
        let leads = self.primary.as_ref().is_some_and(|primary| running.contains(primary));
        let servers = || running.iter().filter(|name| !self.pods[*name].is_witness);
        let newest = self.disks.values().map(|disk| disk.writes).max().unwrap_or_default();
        if !leads
            && (!self.is_stopped
                || self.primary.as_ref().is_some_and(|name| !self.pods.contains_key(name)))
        {
            let heir = servers().find(|name| self.disk(name).writes == newest && newest > 0);
            let heir = heir.cloned();
            if heir.is_some()
                || self.primary.as_ref().is_some_and(|name| !self.pods.contains_key(name))
            {
                self.primary = heir;
            }
        }
        let Some(primary) = self.primary.clone().filter(|primary| running.contains(primary)) else {
            return;
        };
        let writes = self.disk(&primary).writes + 1;
        let disks: Vec<String> = servers().map(|name| self.pods[name].disk.clone()).collect();
        for disk in disks {
            self.disks.get_mut(&disk).unwrap().writes = writes;
        }
    }

    /// Goes on until nothing is left to be done.
    pub fn settle(&mut self) {
        for _ in 0..3_000 {
            if self.act() == Step::Rest {
                return;
            }
            self.pass();
        }
        let next = self.act();
        let steps = self.steps.iter().rev().take(5).collect::<Vec<_>>();
        panic!("it does not settle: {next:?}, behind {steps:#?}");
    }

    /// A pod dies, whose node is well.
    pub fn kill(&mut self, pod: &str) {
        if let Some(pod) = self.pods.get_mut(pod) {
            (pod.ends, pod.turns) = (true, 0);
        }
    }

    pub fn versions(&self) -> Vec<&str> {
        self.pods.values().map(|pod| pod.template.as_str()).collect()
    }
}
