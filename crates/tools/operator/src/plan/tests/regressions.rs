//! Regression tests for bugs in other operators. Each test name states the required behavior. Bug reports are cited as
//! `project#number`.

use super::world::{Disk, World};
use crate::group::Shape;
use crate::plan::{ClusterOperation, Stage, Step, Timeouts, conditions, first_primary, next};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const THREE: Shape = Shape::Replicated { servers: 3, witnesses: 0 };
const CLUSTER: Shape = Shape::Sharded { shards: 3, replicas: 1, forwards: false };

fn position(world: &World, is_it: impl Fn(&Step) -> bool) -> usize {
    let found = world.steps.iter().position(is_it);
    found.unwrap_or_else(|| panic!("step was never executed: {:#?}", world.steps))
}

fn evicted(world: &World) -> Vec<&str> {
    let steps = world.steps.iter();
    steps
        .filter_map(|step| match step {
            Step::Evict { pod, .. } => Some(pod.as_str()),
            _ => None,
        })
        .collect()
}

fn holds(world: &World, kind: &str) -> bool {
    let all = conditions(&world.desired(), &world.observed(), &Step::Idle);
    all.iter().find(|condition| condition.kind == kind).unwrap().holds
}

/// spota#600, spota#403, df#504: an update replaced all pods at once, or left several primaries.
#[test]
fn a_new_template_reaches_replicas_first_and_the_primary_last() {
    let mut world = World::healthy(Shape::Replicated { servers: 3, witnesses: 1 });
    world.steps.clear();
    world.version = 2;
    world.converge();
    assert_eq!(evicted(&world), ["db-sentinel-0", "db-2", "db-1", "db-0"]);
    let handed =
        position(&world, |step| matches!(step, Step::Switchover { from, .. } if from == "db-0"));
    let last = position(&world, |step| matches!(step, Step::Evict { pod, .. } if pod == "db-0"));
    assert!(handed < last);
    assert_eq!(world.versions(), ["2"; 4]);
}

/// ot#480, ot#1097, df#138, kubernetes#67250: the rollout of a bad image could be neither stopped nor rolled back.
#[test]
fn a_bad_template_stops_at_the_first_pod_and_goes_back() {
    let mut world = World::healthy(THREE);
    world.steps.clear();
    (world.version, world.broken) = (2, BTreeSet::from([2]));
    world.converge();
    assert_eq!(evicted(&world), ["db-2"]);
    assert_eq!(world.versions(), ["1"; 3]);
    assert!(holds(&world, "RolloutStalled") && holds(&world, "Available"));
    // The same manifest is not retried, but a different one is.
    world.converge();
    assert_eq!(world.versions(), ["1"; 3]);
    world.version = 3;
    world.converge();
    assert_eq!(world.versions(), ["3"; 3]);
    assert!(!holds(&world, "RolloutStalled"));
}

/// kubernetes#67250: a group that had never started remained broken after its manifest was fixed.
#[test]
fn a_group_that_never_started_takes_a_better_template_at_once() {
    let mut world = World::new(THREE);
    world.broken = BTreeSet::from([1]);
    for _ in 0..20 {
        world.act();
        world.pass();
    }
    assert_eq!(world.versions(), ["1"; 3]);
    world.version = 2;
    world.converge();
    assert_eq!(world.versions(), ["2"; 3]);
}

/// ot#782, ot#1251, ot#1719: a running group was reinitialized because its first pod appeared to be empty.
#[test]
fn only_a_new_group_has_a_first_primary() {
    let mut world = World::new(THREE);
    assert_eq!(first_primary(&world.desired(), &world.observed()).as_deref(), Some("db-0"));
    world.converge();
    assert_eq!(first_primary(&world.desired(), &world.observed()), None);
    for pod in ["db-0", "db-1", "db-2"] {
        world.kill(pod);
    }
    world.pass();
    world.pass();
    assert!(world.pods.is_empty());
    assert_eq!(first_primary(&world.desired(), &world.observed()), None);
    world.converge();
}

/// spota#77, and any manifest that is deleted and reapplied: the data is on the PVCs, one of which is the newest.
#[test]
fn recreated_group_starts_with_the_last_primary() {
    let mut world = World::healthy(THREE);
    world.kill("db-0");
    world.pass();
    world.converge();
    let leader = world.primary.take().unwrap();
    assert_ne!(leader, "db-0");
    (world.pods, world.memory) = Default::default();
    assert_eq!(first_primary(&world.desired(), &world.observed()), Some(leader));
    world.converge();
}

/// Volumes cannot be inspected while no pods exist, so the last primary is recreated before the group scales down.
#[test]
fn a_group_that_shrinks_while_it_is_stopped_loses_nothing() {
    for shape in [THREE, CLUSTER] {
        let mut world = World::healthy(shape);
        world.kill("db-0");
        world.pass();
        world.converge();
        world.is_stopped = true;
        world.converge();
        world.shape = match shape {
            Shape::Replicated { .. } => Shape::Replicated { servers: 1, witnesses: 0 },
            Shape::Sharded { .. } => Shape::Sharded { shards: 1, replicas: 0, forwards: false },
        };
        world.is_stopped = false;
        world.converge();
        assert!(holds(&world, "PrimaryAvailable") && world.pods.len() == 1, "{shape:?}");
    }
}

/// A cache has no persistent data, and must recover automatically after all its pods are lost.
#[test]
fn group_without_volumes_recovers_after_losing_all_pods() {
    for shape in [Shape::Replicated { servers: 1, witnesses: 0 }, THREE, CLUSTER] {
        let mut world = World::new(shape);
        world.has_claims = false;
        world.converge();
        world.pods.clear();
        world.pass();
        world.converge();
        assert!(holds(&world, "PrimaryAvailable"), "{shape:?}");
    }
}

/// ot#1668, df#472: expanding and shrinking volumes failed or looped.
#[test]
fn volumes_grow_and_never_shrink() {
    let mut world = World::healthy(THREE);
    world.bytes = 200;
    world.converge();
    assert!(world.claims.values().all(|claim| claim.bytes == 200));
    world.bytes = 50;
    world.converge();
    assert!(world.claims.values().all(|claim| claim.bytes == 200));
    assert!(holds(&world, "VolumeShrinkRefused") && holds(&world, "Available"));
}

/// spota#637, ot#1407: scaling in deleted the primary or its PVCs.
#[test]
fn primary_switches_over_before_a_scale_down_removes_it() {
    let mut world = World::healthy(Shape::Replicated { servers: 5, witnesses: 0 });
    world.switch_over("db-0", "db-4");
    world.steps.clear();
    world.shape = Shape::Replicated { servers: 1, witnesses: 2 };
    world.converge();
    assert_eq!(evicted(&world), ["db-3", "db-2", "db-1", "db-4"]);
    assert_eq!((world.primary.as_deref(), world.claims.len()), (Some("db-0"), 5));
}

/// kubernetes#54368, df#227: the pod of a dead node was never replaced. It must be, once another pod has its role.
#[test]
fn the_pod_of_a_lost_node_is_replaced_when_others_have_its_role() {
    let mut world = World::healthy(THREE);
    world.pods.get_mut("db-0").unwrap().silent = Some(world.turn);
    world.pass();
    world.converge();
    let forced =
        |step: &Step| matches!(step, Step::Remove { pod, is_forced: true, .. } if pod == "db-0");
    position(&world, forced);
    assert_ne!(world.primary.as_deref(), Some("db-0"));

    let mut alone = World::healthy(Shape::Replicated { servers: 1, witnesses: 0 });
    alone.pods.get_mut("db-0").unwrap().silent = Some(alone.turn);
    for _ in 0..50 {
        alone.act();
        alone.pass();
    }
    assert!(!alone.steps.iter().any(forced), "it may still accept writes");
}

/// A budget that protects the primary blocks `kubectl drain` forever, unless the role moves to another node.
#[test]
fn primary_switches_over_when_its_node_is_drained() {
    let mut world = World::healthy(THREE);
    world.pods.get_mut("db-0").unwrap().is_leaving_node = true;
    world.converge();
    assert_ne!(world.primary.as_deref(), Some("db-0"));
}

/// Settings that a running server cannot change are applied by replacing pods, once.
#[test]
fn settings_that_need_a_restart_are_applied_in_turn() {
    let mut world = World::healthy(THREE);
    world.steps.clear();
    world.settings = 2;
    world.converge();
    assert_eq!(evicted(&world), ["db-2", "db-1", "db-0"]);
}

#[test]
fn fenced_pod_switches_over_and_is_not_deleted() {
    for shape in [THREE, CLUSTER] {
        let mut world = World::healthy(shape);
        let fenced = world.pods.keys().next().unwrap().clone();
        world.steps.clear();
        world.fenced.insert(fenced.clone());
        world.converge();
        assert!(matches!(&world.steps[0], Step::Switchover { from, .. } if *from == fenced));
        assert!(world.pods.contains_key(&fenced) && !world.runs(&fenced));
        world.fenced.clear();
        world.converge();
        assert!(world.runs(&fenced));
    }
}

#[test]
fn requested_pod_is_promoted_if_it_is_in_sync() {
    for (shape, choice) in [(THREE, "db-2"), (CLUSTER, "db-1-1")] {
        let mut world = World::healthy(shape);
        world.promoted = Some(choice.to_owned());
        world.converge();
        let answer = Step::ReportPromotion(format!("{choice} is the primary"));
        assert_eq!(world.steps.iter().filter(|step| **step == answer).count(), 1);
        world.promoted = Some("db-9".to_owned());
        world.converge();
        assert!(
            matches!(world.steps.last(), Some(Step::ReportPromotion(why)) if why.contains("no such pod"))
        );
    }
}

#[test]
fn paused_group_is_not_modified() {
    let world = World::healthy(THREE);
    let mut observed = world.observed();
    (observed.is_paused, observed.pods) = (true, BTreeMap::default());
    let step = crate::plan::next(&world.desired(), &observed, &Timeouts::default());
    assert!(matches!(step, Step::Wait(_)), "{step:?}");
}

#[test]
fn primary_stops_last_and_keeps_its_role() {
    for shape in [THREE, CLUSTER] {
        let mut world = World::healthy(shape);
        let primary = world.primary.clone();
        world.steps.clear();
        world.is_stopped = true;
        world.converge();
        assert!(world.pods.is_empty() && !world.claims.is_empty());
        if let (Some(primary), Some(Step::Remove { pod, .. })) = (&primary, world.steps.last()) {
            assert_eq!(pod, primary);
        }
        world.is_stopped = false;
        world.converge();
        assert_eq!(world.primary, primary);
    }
}

#[test]
fn a_new_cluster_gets_its_slots_once() {
    let mut world = World::healthy(CLUSTER);
    let shares: Vec<_> = world
        .steps
        .iter()
        .filter_map(|step| match step {
            Step::Cluster(ClusterOperation::AssignSlots { at, epoch, slots }) => {
                Some((at.as_str(), *epoch, slots.clone()))
            }
            _ => None,
        })
        .collect();
    // The same ranges as `redis-cli --cluster create` of Redis 7.0.15.
    let expected =
        [("db-0-0", 1, (0, 5460)), ("db-1-0", 2, (5461, 10922)), ("db-2-0", 3, (10923, 16383))];
    assert_eq!(shares, expected.map(|(at, epoch, slots)| (at, epoch, vec![slots])));
    assert!(world.memory.has_begun && world.memory.shards == 3);
    // ot#782: its first node comes back empty.
    world.steps.clear();
    world.disks.insert("data-db-0-0".to_owned(), Disk::default());
    world.kill("db-0-0");
    world.pass();
    world.converge();
    assert!(
        !world
            .steps
            .iter()
            .any(|step| matches!(step, Step::Cluster(ClusterOperation::AssignSlots { .. })))
    );
    position(&world, |step| matches!(step, Step::Cluster(ClusterOperation::Forget { .. })));
}

/// No remaining node can receive its slots.
#[test]
fn fenced_node_with_slots_is_not_removed() {
    let mut world = World::healthy(Shape::Sharded { shards: 3, replicas: 0, forwards: false });
    world.fenced.insert("db-2-0".to_owned());
    world.act();
    world.shape = Shape::Sharded { shards: 1, replicas: 0, forwards: false };
    for _ in 0..50 {
        world.act();
        world.pass();
    }
    world.fenced.clear();
    world.converge();
    assert!(world.pods.len() == 1 && holds(&world, "Available"));
}

#[test]
fn cluster_forms_while_its_shard_count_changes() {
    for (turns, shards) in (0..30).flat_map(|turns| [(turns, 1), (turns, 4)]) {
        let mut world = World::new(CLUSTER);
        for _ in 0..turns {
            world.act();
            world.pass();
        }
        world.shape = Shape::Sharded { shards, replicas: 1, forwards: false };
        world.converge();
        assert!(world.memory.has_begun && holds(&world, "Available"), "{turns} {shards}");
    }
}

/// ot#846, ot#860, ot#1148: scaling in lost slots, or looped.
#[test]
fn slots_leave_before_their_node_does() {
    let mut world = World::healthy(CLUSTER);
    for shards in [5, 2] {
        world.shape = Shape::Sharded { shards, replicas: 1, forwards: false };
        world.converge();
        let owners: Vec<usize> =
            world.nodes.values().map(|node| node.slots.len()).filter(|count| *count > 0).collect();
        assert_eq!((owners.len(), owners.iter().sum::<usize>()), (usize::from(shards), 16384));
        assert!(owners.iter().max().unwrap() - owners.iter().min().unwrap() <= 1, "{owners:?}");
        assert_eq!(world.nodes.len(), 2 * usize::from(shards));
    }
}

/// Clients are blocked during a slot migration, so each one moves thousands of keys, not millions.
#[test]
fn slots_with_many_keys_move_in_portions() {
    let mut world = World::healthy(CLUSTER);
    world.steps.clear();
    (world.keys, world.shape) =
        (60_000, Shape::Sharded { shards: 4, replicas: 1, forwards: false });
    world.converge();
    let moves = world.steps.iter().filter_map(|step| match step {
        Step::Cluster(ClusterOperation::MigrateSlots { slots, .. }) => Some(slots),
        _ => None,
    });
    let counts = moves.map(|slots| slots.iter().map(|(first, last)| last - first + 1).sum::<u16>());
    let counts: Vec<u16> = counts.collect();
    // 5,000 of 60,000 keys correspond to 1/12 of 5,462 slots.
    assert!(counts.iter().all(|count| *count <= 456), "{counts:?}");
    assert_eq!(counts.iter().sum::<u16>(), 4096);
}

/// A cluster whose slots were distributed manually is not rebalanced.
#[test]
fn slots_that_were_moved_by_hand_stay() {
    let mut world = World::healthy(CLUSTER);
    let ids: Vec<String> = world
        .nodes
        .iter()
        .filter(|(_, node)| !node.slots.is_empty())
        .map(|(id, _)| id.clone())
        .collect();
    for slot in 100..client::slots::SLOTS {
        if world.nodes[&ids[0]].slots.contains(slot) {
            world.nodes.get_mut(&ids[0]).unwrap().slots.remove(slot);
            world.nodes.get_mut(&ids[1]).unwrap().slots.insert(slot);
        }
    }
    world.steps.clear();
    world.converge();
    assert_eq!(world.steps, []);
}

#[test]
fn old_replicas_that_do_not_serve_are_replaced_one_at_a_time() {
    let mut world = World::healthy(THREE);
    world.version = 2;
    let desired = world.desired();
    let mut observed = world.observed();
    for name in ["db-1", "db-2"] {
        let pod = observed.pods.get_mut(name).unwrap();
        (pod.stage, pod.since) = (Stage::Starting, Duration::ZERO);
    }
    let step = next(&desired, &observed, &Timeouts::default());
    assert!(matches!(&step, Step::Remove { pod, .. } if pod == "db-2"), "{step}");
    observed.pods.get_mut("db-2").unwrap().template = "2".to_owned();
    assert!(matches!(next(&desired, &observed, &Timeouts::default()), Step::Wait(_)));
}

#[test]
fn a_volume_that_cannot_grow_does_not_block_a_rollout() {
    let mut world = World::healthy(THREE);
    (world.version, world.bytes) = (2, world.bytes * 2);
    let desired = world.desired();
    let mut observed = world.observed();
    observed
        .claims
        .values_mut()
        .for_each(|claim| claim.growth_error = Some("forbidden".to_owned()));
    let step = next(&desired, &observed, &Timeouts::default());
    assert!(matches!(step, Step::Evict { .. }), "{step}");
    let all = conditions(&desired, &observed, &step);
    assert!(all.iter().any(|one| one.kind == "VolumeExpansionFailed" && one.holds));
}

#[test]
fn a_new_operator_does_not_restart_a_server_without_replicas() {
    let world = World::healthy(Shape::Replicated { servers: 1, witnesses: 0 });
    let desired = world.desired();
    let mut observed = world.observed();
    observed.pods.get_mut("db-0").unwrap().template = "earlier".to_owned();
    assert_eq!(next(&desired, &observed, &Timeouts::default()), Step::Idle);
    let all = conditions(&desired, &observed, &Step::Idle);
    assert!(all.iter().any(|one| one.kind == "RestartPending" && one.holds));
    observed.pods.get_mut("db-0").unwrap().is_old = true;
    assert!(matches!(next(&desired, &observed, &Timeouts::default()), Step::Evict { .. }));
}

#[test]
fn an_upgrade_evicts_no_pod_until_the_service_routes_to_the_primary() {
    let world = World::healthy(THREE);
    for is_labelled in [false, true] {
        let mut observed = world.observed();
        observed.pods.get_mut("db-0").unwrap().is_missing_primary_label = !is_labelled;
        observed.pods.get_mut("db-1").unwrap().is_old = true;
        let step = next(&world.desired(), &observed, &Timeouts::default());
        assert_eq!(matches!(step, Step::Evict { .. }), is_labelled, "{step}");
    }
}

#[test]
fn a_group_whose_service_has_no_endpoint_is_not_ready() {
    for shape in [THREE, CLUSTER] {
        let world = World::healthy(shape);
        let mut observed = world.observed();
        observed.pods.values_mut().for_each(|pod| pod.is_missing_primary_label = true);
        let ready = conditions(&world.desired(), &observed, &Step::Idle).remove(0);
        assert!(!ready.holds && ready.message.contains("no endpoint"), "{ready:?}");
    }
}

#[test]
fn a_rollout_waits_until_the_name_of_a_new_pod_resolves() {
    let mut world = World::healthy(THREE);
    world.version = 2;
    let desired = world.desired();
    let mut observed = world.observed();
    let new = observed.pods.get_mut("db-2").unwrap();
    new.template = "2".to_owned();
    new.report.as_mut().unwrap().has_stale_name = true;
    let step = next(&desired, &observed, &Timeouts::default());
    assert!(matches!(&step, Step::Wait(reason) if reason.contains("DNS name of db-2")), "{step}");
}

#[test]
fn a_cluster_whose_nodes_cannot_reach_each_other_is_not_available() {
    let world = World::healthy(CLUSTER);
    for is_down in [false, true] {
        let mut observed = world.observed();
        observed.pods.values_mut().for_each(|pod| pod.view.as_mut().unwrap().is_down = is_down);
        let all = conditions(&world.desired(), &observed, &Step::Idle);
        let serving = all.iter().filter(|one| ["Ready", "Available"].contains(&one.kind));
        assert_eq!(serving.map(|one| one.holds).max(), Some(!is_down));
    }
}
