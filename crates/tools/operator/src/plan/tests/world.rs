//! A simulated Kubernetes cluster in which every action takes one or two ticks. It fails the test if a step violates an
//! invariant.

use super::backups::Backup;
use super::slots::Node;
use super::volumes::Storage;
use crate::facts::{Report, Role};
use crate::group::Shape;
use crate::plan::{
    Claim, DesiredState, ObservedState, PlannerState, Pod, Policies, PreviousServers, Stage, Step,
    Templates, Timeouts, awaits_backup, conditions, first_primary, next, stopped,
    with_assigned_claims,
};
use admin::doctor::Obstacles;
use client::member::Member as Known;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of ticks until a new pod is ready, and until a terminating pod is gone.
const TURNS: u64 = 2;

/// The content of a volume, or of a pod without one.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The number of stored writes.
    pub writes: u64,
    /// The Redis Cluster node ID.
    pub id: Option<String>,
    pub is_full: bool,
}

#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent faults")]
pub struct Server {
    pub uid: u64,
    template: String,
    settings: String,
    pub is_witness: bool,
    pub disk: String,
    pub shard: u16,
    turns: u64,
    pub ends: bool,
    /// The tick since which the pod's node has been unresponsive.
    pub silent: Option<u64>,
    /// The tick since which the kubelet has been unresponsive, while the pod keeps running.
    pub hung: Option<u64>,
    pub has_failing_sidecar: bool,
    pub is_leaving_node: bool,
}

#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent options")]
pub struct World {
    pub shape: Shape,
    pub version: u64,
    /// The desired state of a real manifest. Its template hashes take the place of the versions.
    pub manifest: Option<DesiredState>,
    /// Versions whose pods do not start.
    pub broken: BTreeSet<u64>,
    /// Versions whose servers start, but whose sidecars do not.
    pub broken_sidecars: BTreeSet<u64>,
    /// The silent pods still run, behind a partition.
    pub is_partitioned: bool,
    /// An election in a cluster needs a majority of the primaries.
    pub needs_majority: bool,
    pub dead_nodes: BTreeSet<String>,
    pub settings: u64,
    pub bytes: u64,
    pub is_stopped: bool,
    pub has_claims: bool,
    pub storage: Storage,
    /// The Kubernetes node of each pod.
    pub hosts: BTreeMap<String, String>,
    pub fenced: BTreeSet<String>,
    pub promoted: Option<String>,
    /// The fenced pods whose servers are stopped.
    stopped: BTreeSet<String>,
    pub pods: BTreeMap<String, Server>,
    pub claims: BTreeMap<String, Claim>,
    pub disks: BTreeMap<String, Disk>,
    pub memory: PlannerState,
    pub primary: Option<String>,
    pub nodes: BTreeMap<String, Node>,
    /// The servers of a previous operator.
    pub former: Option<PreviousServers>,
    /// The number of keys on each cluster node.
    pub keys: u64,
    pub policies: Policies,
    /// The zone of each pod.
    pub zones: BTreeMap<String, String>,
    /// The memory use of each cluster node, in percent of its limit, and how long it has been the same.
    pub usage: (u64, Duration),
    /// The pods up to this UID were created before a restart was requested.
    pub restarted: u64,
    /// The backup that a new cluster starts from.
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
            manifest: None,
            broken: BTreeSet::new(),
            broken_sidecars: BTreeSet::new(),
            is_partitioned: false,
            needs_majority: false,
            dead_nodes: BTreeSet::new(),
            settings: 1,
            bytes: 100,
            is_stopped: false,
            has_claims: true,
            storage: Storage::default(),
            hosts: BTreeMap::new(),
            fenced: BTreeSet::new(),
            promoted: None,
            stopped: BTreeSet::new(),
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            disks: BTreeMap::new(),
            memory: PlannerState::default(),
            primary: None,
            nodes: BTreeMap::new(),
            former: None,
            keys: 0,
            policies: Policies::default(),
            zones: BTreeMap::new(),
            usage: (0, Duration::ZERO),
            restarted: 0,
            backup: None,
            steps: Vec::new(),
            turn: 0,
            uids: 0,
        }
    }

    /// Returns a simulation with a healthy group.
    pub fn healthy(shape: Shape) -> World {
        let mut world = World::new(shape);
        world.converge();
        world
    }

    /// Returns a simulation with a healthy group whose data is only in its pods.
    pub fn without_storage(shape: Shape) -> World {
        let mut world = World { has_claims: false, ..World::new(shape) };
        world.converge();
        world
    }

    /// Gives each pod a node of its own.
    pub fn separate_pods(&mut self) {
        self.hosts = self.pods.keys().map(|name| (name.clone(), format!("node-{name}"))).collect();
    }

    pub fn desired(&self) -> DesiredState {
        if let Some(desired) = &self.manifest {
            return desired.clone();
        }
        let group = self.group();
        let members = with_assigned_claims(group.members(), &self.memory.roster);
        let templates = |version: &str| Templates {
            version: version.to_owned(),
            of: members
                .iter()
                .chain(&self.memory.roster)
                .map(|member| (member.name.clone(), version.to_owned()))
                .collect(),
        };
        let (shards, replicas) = match group.shape {
            Shape::Replicated { servers, .. } => (None, servers.saturating_sub(1)),
            Shape::Sharded { shards, replicas, .. } => (Some(shards), replicas),
        };
        DesiredState {
            shards,
            replicas,
            follows: None,
            is_lossless: false,
            is_stopped: self.is_stopped,
            templates: templates(&self.version.to_string()),
            former: self.memory.good.as_deref().map(templates),
            settings: self.settings.to_string(),
            claim_bytes: self.has_claims.then_some(self.bytes),
            volumes: self.volume_spec(&group),
            restore: self.backup.as_ref().and_then(Backup::desired),
            policies: self.policies.clone(),
            members,
        }
    }

    fn version_of(&self, pod: &Server) -> u64 {
        let radix = if self.manifest.is_some() { 16 } else { 10 };
        u64::from_str_radix(&pod.template, radix).unwrap()
    }

    fn starts(&self, pod: &Server) -> bool {
        self.storage.is_provisioned(&pod.disk) && !self.broken.contains(&self.version_of(pod))
    }

    fn has_failing_sidecar(&self, pod: &Server) -> bool {
        pod.has_failing_sidecar || self.broken_sidecars.contains(&self.version_of(pod))
    }

    /// Returns whether the Services route to a pod.
    pub fn is_ready(&self, name: &str) -> bool {
        let pod = &self.pods[name];
        self.runs(name) && pod.hung.is_none() && !self.has_failing_sidecar(pod)
    }

    /// Returns whether the server is running, regardless of its status in Kubernetes.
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

    pub fn is_in_sync(&self, name: &str) -> bool {
        let newest = self.primary.as_ref().map_or(0, |primary| self.disk(primary).writes);
        self.nodes.contains_key(self.disk(name).id.as_deref().unwrap_or_default())
            || self.primary.is_some() && self.disk(name).writes == newest
    }

    pub fn observed(&self) -> ObservedState {
        let known = self.known();
        let pods = self
            .pods
            .iter()
            .map(|(name, pod)| (name.clone(), self.pod(name, pod, &known)))
            .collect();
        ObservedState {
            pods,
            claims: self.observed_claims(),
            memory: self.memory.clone(),
            is_paused: false,
            fenced: self.fenced.clone(),
            promoted: self.promoted.clone(),
            dead_nodes: self.dead_nodes.clone(),
            allows_data_loss: false,
            former: self.former.clone(),
            restorer: self.backup.as_ref().and_then(Backup::observed),
            pressure_since: self.usage.1,
        }
    }

    fn pod(&self, name: &str, pod: &Server, known: &BTreeMap<&String, Known>) -> Pod {
        let runs = self.runs(name);
        let stage = match pod.turns {
            _ if pod.ends => Stage::Terminating,
            _ if !self.starts(pod) => Stage::Stuck("ImagePullBackOff".to_owned()),
            _ if runs && self.has_failing_sidecar(pod) => {
                Stage::Stuck("CrashLoopBackOff".to_owned())
            }
            _ if self.is_ready(name) => Stage::Ready,
            _ => Stage::Starting,
        };
        let role = match &self.primary {
            Some(primary) if primary == name => Role::Primary,
            _ => Role::Replica,
        };
        let storage = self.disk(name).is_full.then(|| format!("the volume of {name} is full"));
        let isolation = self.is_partitioned.then(|| format!("{name} is isolated"));
        let obstacles = Obstacles {
            writes: storage.clone().or(isolation.clone()),
            storage,
            promotion: None,
            election: isolation,
        };
        let report = Report {
            role,
            obstacles,
            can_wait_for_nodes: true,
            has_data: self.disk(name).writes > 0 || self.disk(name).id.is_some(),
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
            is_of_this_release: self.manifest.is_some(),
            is_old: pod.uid <= self.restarted,
            is_missing_primary_label: false,
            is_out_of_service: false,
            has_started: self.starts(pod) && pod.turns >= TURNS,
            is_node_dead: false,
            is_witness: pod.is_witness,
            stage,
            since: Duration::from_secs(60 * pod.turns),
            node_silent: pod
                .silent
                .or(pod.hung)
                .map(|since| Duration::from_secs(60 * (self.turn - since))),
            is_leaving_node: pod.is_leaving_node,
            zone: self.zones.get(name).cloned(),
            unschedulable: None,
            node: self.hosts.get(name).cloned(),
            shard: pod.shard,
            claim: self.claims.contains_key(&pod.disk).then(|| pod.disk.clone()),
            restore_settings: None,
            oom_killed: None,
            report: runs.then_some(report),
            view: runs.then(|| self.view(known, name)).flatten(),
        }
    }

    /// Observes the state, plans a step and executes it.
    pub fn act(&mut self) -> Step {
        let desired = self.desired();
        let observed = self.observed();
        let step = next(&desired, &observed, &Timeouts::default());
        self.check_conditions(&conditions(&desired, &observed, &step));
        if let Some(first) = first_primary(&desired, &observed).filter(|first| self.runs(first)) {
            let newest = self.disks.values().map(|disk| disk.writes).max();
            assert!(
                self.primary.is_none() && newest == Some(self.disk(&first).writes),
                "{first} must not become the initial primary"
            );
            self.disks.get_mut(&self.pods[&first].disk.clone()).unwrap().writes += 1;
            self.primary = Some(first);
        }
        if let Some(backup) = &mut self.backup {
            backup.serve(awaits_backup(&desired, &observed));
        }
        let stopped: BTreeSet<String> = stopped(&desired, &observed).into_iter().collect();
        for name in self.stopped.difference(&stopped) {
            // Its server starts again.
            self.pods.entry(name.clone()).and_modify(|pod| pod.turns = 0);
        }
        self.stopped = stopped;
        self.take(&step);
        if !matches!(step, Step::Wait(_) | Step::Idle) {
            self.steps.push(step.clone());
        }
        step
    }

    /// Executes a step, which may have been executed before.
    pub fn take(&mut self, step: &Step) {
        match step {
            Step::SaveState(memory) => self.save(memory),
            Step::CreateClaim(member) => self.create_claim(member),
            Step::RecordClaim { claim, record } => {
                self.claims.get_mut(claim).unwrap().record = Some(record.clone());
            }
            Step::LabelShard { pod, shard } => self.pods.get_mut(pod).unwrap().shard = *shard,
            Step::ExpandClaim { claim, bytes } => {
                assert!(self.claims[claim].bytes <= *bytes, "{claim} shrinks");
                self.claims.get_mut(claim).unwrap().bytes = *bytes;
            }
            Step::DisownClaim(claim) => self.claims.get_mut(claim).unwrap().is_tied = false,
            Step::AdoptClaim(claim) => self.claims.get_mut(claim).unwrap().needs_owner = false,
            Step::RetainClaims(set) => {
                self.former.as_mut().unwrap().takes_claims.retain(|known| known != set);
            }
            Step::MarkClaim { claim, turn } => {
                self.claims.get_mut(claim).unwrap().turn = Some(*turn);
            }
            Step::CreatePod { member, is_former } => {
                if self.pods.contains_key(&member.name) {
                    return;
                }
                self.uids += 1;
                let disk = self
                    .claim_for(member, *is_former)
                    .unwrap_or_else(|| format!("pod-{}", self.uids));
                let DesiredState { templates, former, .. } = self.desired();
                self.disks.entry(disk.clone()).or_default();
                let pod = Server {
                    uid: self.uids,
                    template: former.filter(|_| *is_former).unwrap_or(templates).of[&member.name]
                        .clone(),
                    settings: self.settings.to_string(),
                    is_witness: member.is_witness,
                    disk,
                    shard: member.shard,
                    turns: 0,
                    ends: false,
                    silent: None,
                    hung: None,
                    has_failing_sidecar: false,
                    is_leaving_node: false,
                };
                self.pods.insert(member.name.clone(), pod);
            }
            Step::Evict { pod, uid, .. } => {
                self.check_eviction(pod, uid);
                self.check_copies(pod, uid);
                self.end(pod, uid);
            }
            Step::Remove { pod, uid, is_forced, .. } => {
                self.remove(pod, uid, *is_forced);
            }
            Step::Switchover { from, to, .. } => self.switch_over(from, to),
            Step::Cluster(order) => self.execute(order),
            Step::Lossless(change) => panic!("an asynchronous group must not {change}"),
            Step::Restore => {
                self.uids += 1;
                self.backup.as_mut().unwrap().make(self.uids);
            }
            Step::ReportPromotion(_) => self.promoted = None,
            Step::ReportDeadNodes(_) => self.dead_nodes.clear(),
            Step::Wait(_) | Step::Idle => {}
        }
    }

    fn remove(&mut self, pod: &str, uid: &str, is_forced: bool) {
        let is_ready = self.pods.contains_key(pod) && self.is_ready(pod);
        assert!(self.is_stopped || !is_ready, "the ready pod {pod} was deleted");
        let is_dead = self.hosts.get(pod).is_some_and(|node| self.dead_nodes.contains(node));
        if !is_dead {
            self.check_copies(pod, uid);
        }
        if is_forced {
            assert!(is_dead || !self.is_partitioned, "{pod} may have elected a primary");
            let is_it = self.pods.get(pod).is_some_and(|found| found.uid.to_string() == uid);
            let is_primary = self.primary.as_deref() == Some(pod);
            assert!(is_dead || !is_primary, "{pod} may still accept writes");
            self.primary.take_if(|_| is_primary && is_it);
            self.pods.retain(|name, _| name != pod || !is_it);
        }
        self.end(pod, uid);
    }

    fn check_eviction(&self, pod: &str, uid: &str) {
        if self.pods.get(pod).is_none_or(|found| found.uid.to_string() != uid || found.ends) {
            return;
        }
        let desired = self.desired();
        let down = self
            .pods
            .keys()
            .find(|other| *other != pod && !self.runs(other) && !self.fenced.contains(*other));
        assert_eq!(down, None, "{pod} is evicted");
        let missing = desired.members.iter().map(|member| &member.name);
        let mut missing = missing.filter(|name| !self.fenced.contains(*name));
        assert_eq!(missing.find(|name| !self.pods.contains_key(*name)), None, "{pod} is evicted");
        // A forgotten node is unknown until its server has started.
        let node = self.disk(pod).id.as_ref().and_then(|id| self.nodes.get(id));
        let has_slots = node.is_some_and(|node| !node.slots.is_empty());
        let leads = self.primary.as_deref() == Some(pod) || has_slots;
        assert!(!leads || desired.replicas == 0, "the primary {pod} was evicted");
    }

    fn end(&mut self, pod: &str, uid: &str) {
        self.backup.iter_mut().for_each(|backup| backup.end(uid));
        if let Some(pod) = self.pods.get_mut(pod).filter(|pod| pod.uid.to_string() == uid) {
            (pod.ends, pod.turns) = (true, 0);
        }
    }

    pub fn switch_over(&mut self, from: &str, to: &str) {
        assert!(self.runs(to) && self.is_in_sync(to), "{to} is not in sync");
        assert!(self.is_ready(to) && !self.disk(to).is_full, "{to} cannot serve writes");
        if self.primary.as_deref() == Some(from) {
            self.primary = Some(to.to_owned());
        }
        let ids = (self.disk(from).id.clone(), self.disk(to).id.clone());
        if let (Some(from), Some(to)) = ids {
            self.promote(&from, &to);
        }
    }

    /// Advances time: pods start and terminate, replicas catch up, and up-to-date replicas replace failed primaries.
    pub fn pass(&mut self) {
        self.turn += 1;
        self.pods.values_mut().for_each(|pod| pod.turns += 1);
        self.pods
            .retain(|_, pod| !pod.ends || pod.silent.or(pod.hung).is_some() || pod.turns < TURNS);
        let disks: Vec<&String> = self.pods.values().map(|pod| &pod.disk).collect();
        self.disks.retain(|name, _| self.claims.contains_key(name) || disks.contains(&name));
        let running: Vec<String> = self.pods.keys().filter(|pod| self.runs(pod)).cloned().collect();
        match self.shape {
            Shape::Replicated { .. } => self.replicate(&running),
            Shape::Sharded { .. } => self.elect(&running),
        }
        let is_healthy = self.is_served(&running);
        if self.backup.as_mut().is_some_and(|backup| backup.pass(is_healthy)) {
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
            let failover_target =
                servers().find(|name| self.disk(name).writes == newest && newest > 0);
            let failover_target = failover_target.cloned();
            if failover_target.is_some()
                || self.primary.as_ref().is_some_and(|name| !self.pods.contains_key(name))
            {
                self.primary = failover_target;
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

    /// Runs until the group reaches its desired state.
    pub fn converge(&mut self) {
        for _ in 0..3_000 {
            if self.act() == Step::Idle {
                return;
            }
            self.pass();
        }
        let next = self.act();
        let steps = self.steps.iter().rev().take(5).collect::<Vec<_>>();
        panic!("the group does not converge: {next:?}, after {steps:#?}");
    }

    /// Kills a pod whose node is healthy.
    pub fn kill(&mut self, pod: &str) {
        if let Some(pod) = self.pods.get_mut(pod) {
            (pod.ends, pod.turns) = (true, 0);
        }
    }

    pub fn versions(&self) -> Vec<&str> {
        self.pods.values().map(|pod| pod.template.as_str()).collect()
    }
}
