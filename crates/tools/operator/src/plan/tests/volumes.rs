//! Simulates PVCs, and tests recreated groups and moves to other volumes.

use super::policies::condition;
use super::world::World;
use super::{backups, group};
use crate::group::operations::Autoscaling;
use crate::group::{Group, Member, Shape};
use crate::plan::{
    Claim, ClaimUse, PlannerState, Stage, Step, Timeouts, VolumeSpec, VolumeState, WindowState,
    assigned_claim, next,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// A storage class that provisions no volumes.
pub const MISSING: &str = "missing";
const SINGLE: Shape = Shape::Replicated { servers: 1, witnesses: 0 };
const THREE: Shape = Shape::Replicated { servers: 3, witnesses: 0 };
const SHAPES: [Shape; 4] = [SINGLE, THREE, cluster(3, 0), cluster(3, 1)];

pub const fn cluster(shards: u16, replicas: u16) -> Shape {
    Shape::Sharded { shards, replicas, forwards: false }
}

/// The simulated state of the volumes.
#[derive(Clone, Debug, Default)]
pub struct Storage {
    /// The storage class of the manifest.
    pub class: Option<String>,
    /// The primary in the `nodes.conf` of each node that the cluster has forgotten.
    pub saved_primaries: BTreeMap<String, String>,
    /// The storage class of each PVC that has one.
    classes: BTreeMap<String, String>,
    /// The last known good manifest has storage.
    pub former_has_claims: bool,
    /// The UID of the custom resource.
    uid: u64,
    restore_source: Option<String>,
}

impl Storage {
    pub fn is_provisioned(&self, claim: &str) -> bool {
        self.classes.get(claim).is_none_or(|class| class != MISSING)
    }
}

impl World {
    pub(super) fn group(&self) -> Group {
        let mut group = group(self.shape, self.has_claims);
        if self.memory.volumes.has_temporary_replicas {
            group.add_temporary_replicas();
        }
        Group { roster: self.memory.roster.clone(), ..group }
    }

    pub(super) fn volume_spec(&self, desired: &Group) -> VolumeSpec {
        let named = group(self.shape, self.has_claims || self.storage.former_has_claims);
        let name = |member: &Member| Some((member.name.clone(), named.claim_of(member)?));
        VolumeSpec {
            names: desired.all_members().iter().filter_map(name).collect(),
            class: self.storage.class.clone(),
            has_temporary_replicas: desired.topology.has_temporary_replicas,
            uid: self.storage.uid.to_string(),
            restore_source: self.storage.restore_source.clone(),
            restore_settings: None,
            backup_store: Some("s3://db".to_owned()),
        }
    }

    pub(super) fn observed_claims(&self) -> BTreeMap<String, Claim> {
        let mut claims = self.claims.clone();
        let class = self.storage.class.as_ref();
        for (name, claim) in &mut claims {
            claim.is_blank = !self.storage.is_provisioned(name);
            claim.has_other_class = self.has_claims
                && (class.is_some() || claim.is_blank)
                && self.storage.classes.get(name) != class;
        }
        claims
    }

    pub(super) fn save(&mut self, memory: &PlannerState) {
        if memory.good != self.memory.good {
            self.storage.former_has_claims = self.has_claims;
        }
        self.memory = memory.clone();
    }

    pub(super) fn create_claim(&mut self, member: &Member) {
        let name = member.claim.clone().unwrap();
        let server = member.name.clone();
        self.storage.classes.extend(self.storage.class.clone().map(|class| (name.clone(), class)));
        let claim =
            Claim { bytes: self.bytes, server, member: Some(member.clone()), ..Claim::default() };
        self.claims.entry(name).or_insert(claim);
    }

    /// Returns the PVC that a new pod mounts.
    pub(super) fn claim_for(&self, member: &Member, is_former: bool) -> Option<String> {
        let has_claims = if is_former { self.storage.former_has_claims } else { self.has_claims };
        (has_claims && !member.is_witness)
            .then(|| assigned_claim(&self.memory.roster, &member.name).unwrap().clone())
    }

    /// Deletes the custom resource and applies it again.
    fn recreate(&mut self) {
        (self.pods, self.memory, self.primary, self.steps) = Default::default();
        self.storage.uid += 1;
    }

    /// Converges, and checks after each step that running primaries have all data.
    fn converge_online(&mut self) {
        for _ in 0..1_000 {
            let newest = self.disks.values().map(|disk| disk.writes).max();
            let step = self.act();
            let running: Vec<String> =
                self.pods.keys().filter(|pod| self.runs(pod)).cloned().collect();
            let has_data = |pod: &String| self.runs(pod) && Some(self.disk(pod).writes) >= newest;
            assert!(
                self.primary.as_ref().is_some_and(has_data) || self.is_served(&running),
                "{:?}: {step}",
                self.shape
            );
            if step == Step::Idle {
                return assert_eq!(self.pods.len(), group(self.shape, true).members().len());
            }
            self.pass();
        }
        panic!("{:?} does not converge: {}", self.shape, self.clone().act());
    }

    fn set_storage(&mut self, has_claims: bool, class: &str) {
        self.version += u64::from(has_claims != self.has_claims);
        (self.has_claims, self.storage.class) = (has_claims, Some(class.to_owned()));
    }

    /// Checks that the pods mount exactly the active PVCs, and that those have this class.
    fn assert_class(&self, class: &str) {
        let active =
            self.claims.iter().filter(|(_, claim)| claim.usage() == Some(ClaimUse::Active));
        assert!(
            active.map(|(name, _)| name).eq(self.pods.values().map(|pod| &pod.disk)),
            "{:#?}",
            self.claims
        );
        assert!(self.pods.values().all(|pod| self.storage.classes[&pod.disk] == class));
    }

    fn slot_counts(&self) -> Vec<usize> {
        self.nodes.values().map(|node| node.slots.len()).filter(|count| *count > 0).collect()
    }
}

fn healthy(shape: Shape, has_claims: bool) -> World {
    let mut world = World::new(shape);
    world.set_storage(has_claims, "a");
    world.converge();
    world
}

#[test]
fn storage_is_added_changed_and_removed_online() {
    for shape in SHAPES {
        let mut world = healthy(shape, false);
        for (has_claims, class) in
            [(true, "a"), (true, "b"), (true, "a"), (false, "a"), (true, "a")]
        {
            let earlier = world.claims.clone();
            world.set_storage(has_claims, class);
            assert!(condition(&world, "VolumeMigrating").holds);
            world.converge_online();
            assert!(world.pods.values().all(|pod| !earlier.contains_key(&pod.disk)));
            if has_claims {
                world.assert_class(class);
            }
        }
    }
}

#[test]
fn a_mistyped_class_keeps_the_group_serving_and_can_be_corrected_at_any_time() {
    for (shape, has_claims) in SHAPES.into_iter().flat_map(|shape| [(shape, false), (shape, true)])
    {
        let mut mistyped = healthy(shape, has_claims);
        mistyped.set_storage(true, MISSING);
        for _ in 0..8 {
            for _ in 0..3 {
                mistyped.act();
                mistyped.pass();
            }
            let mut world = mistyped.clone();
            world.set_storage(true, "b");
            world.converge_online();
            world.assert_class("b");
        }
    }
}

#[test]
fn a_server_returns_to_its_volume_if_the_new_one_is_not_provisioned() {
    for shape in SHAPES {
        let mut world = healthy(shape, true);
        world.set_storage(true, MISSING);
        world.converge_online();
        world.assert_class("a");
        assert!(condition(&world, "VolumeMigrationFailed").holds);
    }
}

#[test]
fn a_move_waits_for_the_window_and_a_restart_does_not_lose_the_data() {
    for has_claims in [true, false] {
        let mut world = healthy(SINGLE, has_claims);
        world.policies.window = WindowState::ClosedUntil("Sunday".to_owned());
        world.set_storage(true, "b");
        world.converge_online();
        assert_eq!(condition(&world, "VolumeMigrating").reason, "WindowClosed");
        world.restarted = 1;
        world.disks.values_mut().for_each(|disk| disk.writes = 1_000);
        world.converge();
        assert!(world.pods.len() == 1 && world.disk("db-0").writes > 1_000);
    }
}

#[test]
fn a_group_can_be_recreated_at_any_point_of_a_move() {
    for shape in [SINGLE, THREE, cluster(3, 0)] {
        let mut moving = healthy(shape, true);
        moving.set_storage(true, "b");
        while moving.act() != Step::Idle {
            moving.pass();
            let mut world = moving.clone();
            world.recreate();
            world.converge();
            world.assert_class("b");
            assert!(condition(&world, "Available").holds && world.memory.volumes.dataset == "0");
        }
    }
}

#[test]
fn a_cluster_that_has_shrunk_grows_again() {
    for (shards, replicas) in [(4, 0), (4, 1), (5, 2)] {
        let mut world = World::healthy(cluster(shards, replicas));
        for shards in [3, shards] {
            world.shape = cluster(shards, replicas);
            world.converge_online();
        }
        assert_eq!(world.slot_counts().len(), usize::from(shards));
        assert!(world.slot_counts().iter().all(|count| *count >= 16384 / usize::from(shards)));
        assert_eq!(world.memory.placement.shards, BTreeMap::new());
    }
}

#[test]
fn a_recreated_cluster_has_the_shards_of_its_volumes() {
    let mut scaled = World::healthy(cluster(5, 1));
    scaled.shape = cluster(4, 1);
    scaled.converge();
    scaled.recreate();
    scaled.shape = cluster(3, 1);
    let mut unrecorded = scaled.clone();
    unrecorded.claims.values_mut().for_each(|claim| claim.record = None);
    for mut world in [scaled.clone(), unrecorded] {
        world.converge();
        assert!(condition(&world, "Available").holds && world.slot_counts().len() == 3);
    }
    let up_after = Duration::MAX;
    let down_after = Duration::MAX;
    scaled.policies.autoscaling = Some(Autoscaling {
        shards_min: 3,
        shards_max: 9,
        threshold_percent: 70,
        up_after,
        down_after,
    });
    scaled.act();
    assert_eq!(scaled.memory.autoscaled_shards, 4);
}

#[test]
fn a_restored_group_is_recreated_without_restoring_again() {
    for mut restored in [World::new(THREE), backups::new()] {
        restored.storage.restore_source = Some("a".to_owned());
        restored.converge();
        restored.recreate();
        restored.backup.iter_mut().for_each(|backup| backup.is_served = false);
        let mut other = restored.clone();
        let mut deleted = restored.clone();
        other.storage.restore_source = Some("b".to_owned());
        deleted.claims.values_mut().for_each(|claim| claim.is_deleted = true);
        for (world, expected) in
            [(&mut restored, (false, "0")), (&mut other, (true, "0")), (&mut deleted, (true, "1"))]
        {
            world.act();
            assert_eq!((world.memory.may_restore(), &*world.memory.volumes.dataset), expected);
            assert_eq!(world.memory.volumes.inherited_store, None);
        }
        restored.converge();
        assert!(
            condition(&restored, "Available").holds && !restored.steps.contains(&Step::Restore)
        );
    }
}

#[test]
fn removing_restore_replaces_a_pod_that_cannot_restore() {
    let mut world = World::new(SINGLE);
    while world.pods.is_empty() {
        world.act();
    }
    let mut desired = world.desired();
    let mut observed = world.observed();
    let pod = observed.pods.get_mut("db-0").unwrap();
    (pod.stage, pod.restore_settings) = (Stage::Stuck(String::new()), Some("a".to_owned()));
    for (settings, is_removed) in [(Some("a"), false), (Some("b"), true), (None, true)] {
        desired.volumes.restore_settings = settings.map(str::to_owned);
        assert_eq!(
            matches!(next(&desired, &observed, &Timeouts::default()), Step::Remove { .. }),
            is_removed
        );
    }
}

/// Earlier operators wrote no records, and left the roster without PVCs when storage was added.
#[test]
fn the_group_of_an_earlier_operator_retains_its_volumes_and_its_backup_store() {
    for (shape, is_stopped) in SHAPES.into_iter().flat_map(|shape| [(shape, false), (shape, true)])
    {
        let mut world = healthy(shape, true);
        let claims = world.claims.clone();
        world.is_stopped = is_stopped;
        world.converge();
        world.claims.values_mut().for_each(|claim| claim.record = None);
        world.memory.roster.iter_mut().for_each(|member| member.claim = None);
        (world.memory.volumes, world.is_stopped, world.steps) =
            (VolumeState::default(), false, Vec::new());
        world.converge();
        assert_eq!(world.claims, claims);
        assert!(
            !world
                .steps
                .iter()
                .any(|step| matches!(step, Step::Evict { .. } | Step::Remove { .. }))
        );
        assert!(world.memory.volumes.inherited_store.is_some());
    }
}
