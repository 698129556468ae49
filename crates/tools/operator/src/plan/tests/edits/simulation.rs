//! Runs real manifests through the selection of revisions and the planner, in the simulated cluster.

use super::super::world::World;
use crate::annotations::ALLOW;
use crate::controller::desired::desired_state;
use crate::facts::{FACTS_FILE, Facts, SETTINGS_FILE};
use crate::group::{Environment, Group, Shape, TlsStage};
use crate::kinds::{KINDS, RelatedObjects};
use crate::objects;
use crate::plan::{DesiredState, Step};
use crate::revision::{History, RunningPod, Selection, Selector, Usage};
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// An image whose pods do not start.
const BROKEN_IMAGE: &str = "redoubt:broken";

#[derive(Clone)]
pub struct Simulation {
    pub world: World,
    pub object: DynamicObject,
    pub related: RelatedObjects,
    pub history: History,
    /// The size of each server's data.
    pub bytes: u64,
    pub lacks_bridge: bool,
    /// The TLS stage of each pod that was created.
    pub stages: Vec<TlsStage>,
    /// The result of the last selection, while its inputs are unchanged.
    selection: Option<Selection>,
    /// The TLS stage and the config map of each pod.
    mounts: BTreeMap<String, (TlsStage, String)>,
    maps: BTreeMap<String, BTreeMap<String, String>>,
}

pub fn yaml(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Applies a JSON merge patch.
pub fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else { return target.clone_from(patch) };
    for (name, value) in fields {
        merge(&mut target[name], value);
    }
    if let Value::Object(fields) = target {
        fields.retain(|_, value| !value.is_null());
    }
}

fn object(kind: &str, spec: &Value) -> DynamicObject {
    let resource = KINDS.iter().find(|known| known.name == kind).unwrap().resource();
    DynamicObject::new("db", &resource).data(json!({ "spec": spec }))
}

impl Simulation {
    /// Returns a healthy group. The first manifest defines it, and the others are related to it.
    pub fn start(manifests: &[(&str, Value)]) -> Simulation {
        let mut objects = manifests.iter().map(|(kind, spec)| object(kind, spec));
        let map = |name: &str, hz: &str| (name.to_owned(), [("hz".into(), hz.into())].into());
        let config_maps = [map("a", "20"), map("b", "30")].into();
        let mut simulation = Simulation {
            world: World::new(Shape::replicated(3, 0)),
            object: objects.next().unwrap(),
            related: RelatedObjects {
                objects: objects.collect(),
                config_maps,
                accepted_settings: None,
            },
            history: History::default(),
            bytes: 1 << 20,
            lacks_bridge: false,
            stages: Vec::new(),
            selection: None,
            mounts: BTreeMap::new(),
            maps: BTreeMap::new(),
        };
        simulation.converge();
        simulation.stages.clear();
        simulation
    }

    pub fn native(spec: &str) -> Simulation {
        Simulation::start(&[("RedoubtCluster", yaml(spec))])
    }

    /// Returns the spec of the manifest of `kind`, for an edit.
    pub fn spec(&mut self, kind: &str) -> &mut Value {
        self.selection = None;
        let mut all = self.related.objects.iter_mut().chain([&mut self.object]);
        &mut all.find(|one| one.types.as_ref().unwrap().kind == kind).unwrap().data["spec"]
    }

    pub fn patch(&mut self, patch: &str) -> &mut Simulation {
        merge(self.spec("RedoubtCluster"), &yaml(patch));
        self
    }

    pub fn allow(&mut self, tokens: &str) -> &mut Simulation {
        self.object.annotations_mut().insert(ALLOW.into(), tokens.into());
        self.restart_operator()
    }

    /// Discards everything but the stored state.
    pub fn restart_operator(&mut self) -> &mut Simulation {
        self.history = serde_json::from_value(json!(self.history)).unwrap();
        self.world.memory = serde_json::from_value(json!(self.world.memory)).unwrap();
        self.selection = None;
        self
    }

    pub fn with_selector<T>(&self, query: impl FnOnce(Selector<'_>) -> T) -> T {
        let object = &self.object;
        let related = &self.related;
        let memory = &self.world.memory;
        query(Selector { object, related, environment: &Environment::default(), memory })
    }

    pub fn group(&self) -> &Group {
        &self.selection.as_ref().unwrap().group
    }

    /// Returns the reason and the message of `ChangeRefused`, or an empty string.
    pub fn refusal(&self) -> String {
        let first = self.group().refusals.first();
        first.map(|refusal| format!("{}: {}", refusal.reason, refusal.message)).unwrap_or_default()
    }

    pub fn uids(&self) -> BTreeMap<String, u64> {
        self.world.pods.iter().map(|(name, pod)| (name.clone(), pod.uid)).collect()
    }

    /// Returns the settings file that a pod mounts.
    pub fn settings(&self, pod: &str) -> &str {
        &self.maps[&self.mounts[pod].1][SETTINGS_FILE]
    }

    fn select(&mut self) {
        let pods = self.world.observed().pods.into_iter().map(|(name, pod)| {
            let has_slots = pod.view.is_some_and(|view| !view.me.slots.is_empty());
            let is_primary = has_slots || self.world.primary.as_ref() == Some(&name);
            let usage = pod.report.filter(|_| !pod.is_witness).map(|_| Usage {
                bytes: self.bytes,
                last_database: 1,
                is_primary,
                ..Usage::default()
            });
            let tls_stage = self.mounts[&name].0;
            let lacks_bridge = self.lacks_bridge;
            let is_fenced = self.world.fenced.contains(&name);
            RunningPod { name, is_fenced, template: pod.template, tls_stage, lacks_bridge, usage }
        });
        let pods: Vec<RunningPod> = pods.collect();
        let selection =
            self.with_selector(|selector| selector.select(&self.history, &pods, None)).unwrap();
        let world = &mut self.world;
        let group = &selection.group;
        let good = selection.good.as_ref();
        let desired = desired_state(group, good, &world.memory.roster);
        (world.shape, world.is_stopped) = (group.shape, group.is_stopped);
        (world.has_claims, world.bytes) = (group.claim.is_some(), desired.claim_bytes.unwrap_or(1));
        world.storage.class.clone_from(&desired.volumes.class);
        world.storage.former_has_claims = good.is_some_and(|good| good.claim.is_some());
        // The cluster does not simulate voters, upstream groups or this restore.
        world.manifest =
            Some(DesiredState { is_lossless: false, follows: None, restore: None, ..desired });
        let mut retained_maps =
            good.map(|good| objects::config_files(good, None)).unwrap_or_default();
        for name in pods.iter().map(|pod| &self.mounts[&pod.name].1) {
            retained_maps.insert(name.clone(), self.maps[name].clone());
        }
        self.maps = objects::config_files(&Group { retained_maps, ..group.clone() }, None);
        for pod in &pods {
            let files = &self.maps[&self.mounts[&pod.name].1];
            let facts: Facts = serde_json::from_str(&files[FACTS_FILE]).unwrap();
            assert_eq!(facts.tls.is_some(), pod.tls_stage >= TlsStage::Preferred, "{}", pod.name);
            assert!(
                pod.tls_stage.distance(group.tls_stage()) <= 1,
                "the operator cannot reach {}",
                pod.name
            );
        }
        self.history.clone_from(&selection.history);
        self.selection = Some(selection);
    }

    /// Runs a round, and lets time pass.
    pub fn round(&mut self) -> Step {
        if self.selection.is_none() {
            self.select();
        }
        let step = self.world.act();
        if let Step::CreatePod { member, is_former } = &step {
            let Selection { group, good, .. } = self.selection.as_ref().unwrap();
            let group = good.as_ref().filter(|_| *is_former).unwrap_or(group);
            let pod = objects::pod(group, member);
            if group.image.as_deref() == Some(BROKEN_IMAGE) {
                self.world
                    .broken
                    .insert(u64::from_str_radix(&objects::template(&pod), 16).unwrap());
            }
            let stage = objects::tls_stage(&pod);
            let map = objects::config_map(&pod).unwrap();
            assert!(self.maps.contains_key(&map), "{} has no config map", member.name);
            self.mounts.insert(member.name.clone(), (stage, map));
            self.stages.push(stage);
            let mut others = self.world.pods.keys().map(|name| self.mounts[name].0);
            assert!(others.all(|other| stage.distance(other) <= 1), "{} cannot join", member.name);
        }
        // The next phase depends on the pods.
        let is_phased = self.group().bridge.is_some() && matches!(step, Step::CreatePod { .. });
        if is_phased || matches!(step, Step::SaveState(_)) {
            self.selection = None;
        }
        let had_data = self.has_data();
        let count = self.world.pods.len();
        self.world.pass();
        self.selection
            .take_if(|selection| selection.group.bridge.is_some() && self.world.pods.len() < count);
        assert!(self.has_data() || !had_data || self.world.is_stopped, "the data is lost: {step}");
        step
    }

    fn has_data(&self) -> bool {
        self.world.disks.values().any(|disk| disk.writes > 0)
    }

    /// Runs until the planner is idle.
    pub fn converge(&mut self) -> &mut Simulation {
        let is_idle = (0..2_000).any(|_| self.round() == Step::Idle);
        assert!(is_idle, "{} does not converge: {}", self.object.data.clone(), self.round());
        self
    }

    /// Returns whether the pods are exactly those of the requested manifest.
    pub fn is_as_requested(&self) -> bool {
        let group = self.with_selector(|selector| selector.group(&selector.requested()));
        group.is_ok_and(|group| {
            let members = group.members().into_iter().filter(|_| !group.is_stopped);
            let template = |member| objects::template(&objects::pod(&group, &member));
            let expected: BTreeMap<_, _> =
                members.map(|member| (member.name.clone(), template(member))).collect();
            !group.topology.has_temporary_replicas && expected.values().eq(self.world.versions())
        })
    }
}
