//! Groups whose pods, nodes or volumes are unhealthy.

use super::world::World;
use crate::group::{Shape, UnreachableNodes};
use crate::plan::{ClusterOperation, Condition, Stage, Step, Timeouts, conditions, next};

const GROUP: Shape = Shape::Replicated { servers: 3, witnesses: 0 };
const CLUSTER: Shape = Shape::Sharded { shards: 3, replicas: 1, forwards: false };

fn run(world: &mut World, turns: usize) {
    for _ in 0..turns {
        world.act();
        world.pass();
    }
}

fn condition(world: &World, kind: &str) -> Condition {
    let all = conditions(&world.desired(), &world.observed(), &Step::Idle);
    all.into_iter().find(|one| one.kind == kind).unwrap()
}

fn primary(world: &World) -> String {
    world.primaries()[0].clone()
}

#[test]
fn a_primary_that_clients_cannot_reach_switches_over() {
    for (shape, is_hung) in [(GROUP, true), (GROUP, false), (CLUSTER, true), (CLUSTER, false)] {
        let mut world = World::healthy(shape);
        let old = primary(&world);
        let pod = world.pods.get_mut(&old).unwrap();
        (pod.hung, pod.has_failing_sidecar) = (is_hung.then_some(world.turn), !is_hung);
        assert!(condition(&world, "PrimaryAvailable").message.contains("not ready"));
        assert!(matches!(world.act(), Step::Switchover { from, .. } if from == old));
        assert!(condition(&world, "PrimaryAvailable").holds);
    }
}

#[test]
fn correcting_a_sidecar_retains_the_data_of_a_group_without_storage() {
    for shape in [GROUP, CLUSTER] {
        let mut world = World::without_storage(shape);
        world.broken_sidecars.insert(world.version);
        run(&mut world, 5);
        world.version += 1;
        world.converge();
        assert!(world.versions().iter().all(|version| *version == "2"));
    }
}

#[test]
fn a_stuck_server_with_the_last_copy_is_deleted_only_with_consent() {
    let mut world = World::without_storage(GROUP);
    world.version += 1;
    // No server runs, but their pods have data files.
    let desired = world.desired();
    let mut observed = world.observed();
    for pod in observed.pods.values_mut() {
        (pod.stage, pod.report) = (Stage::Stuck("CrashLoopBackOff".into()), None);
    }
    let step = next(&desired, &observed, &Timeouts::default());
    assert!(matches!(&step, Step::Wait(text) if text.contains("`data-loss`")), "{step}");
    observed.allows_data_loss = true;
    assert!(matches!(next(&desired, &observed, &Timeouts::default()), Step::Remove { .. }));
}

#[test]
fn full_volumes_show_in_the_conditions() {
    let mut world = World::healthy(GROUP);
    world.separate_pods();
    let holding = |world: &World| {
        ["Available", "NodeRedundant", "VolumeFull"].map(|kind| condition(world, kind).holds)
    };
    assert_eq!(holding(&world), [true, true, false]);
    for (pod, expected) in [
        ("db-2", [true, true, true]),
        ("db-1", [true, false, true]),
        ("db-0", [false, false, true]),
    ] {
        world.disks.get_mut(&world.pods[pod].disk).unwrap().is_full = true;
        assert_eq!(holding(&world), expected, "{pod}");
    }
}

#[test]
fn sentinels_without_a_quorum_show_in_the_conditions() {
    let mut world = World::healthy(GROUP);
    world.separate_pods();
    let mut observed = world.observed();
    for report in observed.pods.values_mut().filter_map(|pod| pod.report.as_mut()) {
        report.obstacles.election = Some("no quorum".to_owned());
    }
    let all = conditions(&world.desired(), &observed, &Step::Idle);
    let failing = all.iter().filter(|one| !one.holds && one.message.contains("no quorum"));
    assert_eq!(failing.map(|one| one.kind).collect::<Vec<_>>(), ["Available", "NodeRedundant"]);
}

#[test]
fn a_partitioned_majority_is_deleted_only_once_its_nodes_are_declared_dead() {
    let mut world = World::healthy(GROUP);
    world.separate_pods();
    world.partition();
    run(&mut world, 20);
    assert!(!condition(&world, "PrimaryAvailable").holds);
    let deleted = |world: &World| {
        world.steps.iter().filter(|step| matches!(step, Step::Remove { .. })).count()
    };
    world.dead_nodes = ["node-db-0", "node-db-1"].map(str::to_owned).into();
    assert!(matches!(world.act(), Step::ReportDeadNodes(text) if text.contains("db-0 responds")));
    assert_eq!(deleted(&world), 0);
    world.dead_nodes = ["node-db-1", "node-db-2"].map(str::to_owned).into();
    run(&mut world, 3);
    assert_eq!((deleted(&world), world.dead_nodes.len()), (2, 0));
}

#[test]
fn a_partitioned_group_is_not_scaled() {
    for servers in [1, 5] {
        let mut world = World::healthy(GROUP);
        world.partition();
        world.steps.clear();
        world.shape = Shape::Replicated { servers, witnesses: 0 };
        run(&mut world, 20);
        assert_eq!(world.steps, [], "{servers}");
        world.heal();
        world.converge();
        assert_eq!(world.pods.len(), usize::from(servers));
    }
}

#[test]
fn a_partitioned_group_is_not_scaled_before_kubernetes_reports_its_nodes() {
    let mut world = World::healthy(GROUP);
    world.partition();
    world.shape = Shape::Replicated { servers: 5, witnesses: 0 };
    let mut observed = world.observed();
    for pod in observed.pods.values_mut() {
        pod.stage = Stage::Ready;
        pod.node_silent = None;
    }
    let step = next(&world.desired(), &observed, &Timeouts::default());
    assert!(matches!(&step, Step::Wait(text) if text.contains("may have elected")), "{step}");
}

#[test]
fn the_out_of_service_taint_frees_a_pod_at_once() {
    let mut world = World::healthy(GROUP);
    world.pods.get_mut("db-1").unwrap().silent = Some(world.turn);
    let mut observed = world.observed();
    assert!(matches!(next(&world.desired(), &observed, &Timeouts::default()), Step::Wait(_)));
    observed.pods.get_mut("db-1").unwrap().is_node_dead = true;
    let step = next(&world.desired(), &observed, &Timeouts::default());
    assert!(matches!(step, Step::Remove { is_forced: true, .. }), "{step}");
}

#[test]
fn a_group_that_assumes_stopped_nodes_has_a_warning() {
    let mut world = World::healthy(GROUP);
    for (policy, reason) in [
        (UnreachableNodes::Wait, "AsItShouldBe"),
        (UnreachableNodes::Inherited, "EarlierDefault"),
        (UnreachableNodes::AssumeStopped, "Chosen"),
    ] {
        world.policies.unreachable_nodes = policy;
        assert_eq!(condition(&world, "SplitBrainPossible").reason, reason);
    }
}

#[test]
fn a_cluster_recovers_once_its_lost_primaries_no_longer_exist() {
    let mut world = World::without_storage(CLUSTER);
    world.needs_majority = true;
    let lost: Vec<String> = world.primaries().into_iter().take(2).cloned().collect();
    for name in &lost {
        world.pods.get_mut(name).unwrap().silent = Some(world.turn);
    }
    world.steps.clear();
    run(&mut world, 20);
    assert_eq!(world.steps, [], "the primaries may still run");
    world.pods.retain(|name, _| !lost.contains(name));
    world.converge();
    let orders = world.steps.iter().filter_map(|step| match step {
        Step::Cluster(ClusterOperation::TakeOver { .. }) => Some("take over"),
        Step::Cluster(ClusterOperation::AssignSlots { .. }) => Some("assign"),
        _ => None,
    });
    // The first takeover restores the majority, which elects the other replica.
    assert_eq!(orders.collect::<Vec<_>>(), ["take over"]);
}

#[test]
fn reverting_a_scale_in_balances_the_slots_again() {
    let shape = |shards| Shape::Sharded { shards, replicas: 0, forwards: false };
    let mut world = World::healthy(shape(4));
    let counts =
        |world: &World| world.nodes.values().map(|node| node.slots.len()).collect::<Vec<_>>();
    world.shape = shape(3);
    while counts(&world) == [4096; 4] {
        run(&mut world, 1);
    }
    world.shape = shape(4);
    world.converge();
    assert_eq!(counts(&world), [4096; 4]);
}
