//! The maintenance window, zones and autoscaling.

use super::group;
use super::world::World;
use crate::group::Shape;
use crate::group::operations::{Autoscaling, Zones};
use crate::plan::{Condition, Step, WindowState, conditions};
use std::time::Duration;

fn closed() -> WindowState {
    WindowState::ClosedUntil("Sunday".to_owned())
}

pub(super) fn condition(world: &World, kind: &str) -> Condition {
    conditions(&world.desired(), &world.observed(), &Step::Idle)
        .into_iter()
        .find(|one| one.kind == kind)
        .unwrap()
}

/// Returns a group whose new version waits for the window.
fn pending() -> World {
    let mut world = World::healthy(Shape::replicated(3, 0));
    (world.version, world.policies.window) = (2, closed());
    world.steps.clear();
    world.converge();
    assert_eq!(world.steps, []);
    world
}

fn recreate(world: &mut World, pod: &str) {
    world.kill(pod);
    world.pass();
    world.converge();
}

#[test]
fn a_rollout_waits_for_the_window_and_finishes_only_the_pod_in_progress_when_it_closes() {
    let mut world = pending();
    recreate(&mut world, "db-1");
    assert_eq!(world.versions(), ["1", "1", "1"]);
    assert!(
        condition(&world, "MaintenancePending")
            .message
            .contains("opens at Sunday; pods to replace: 3")
    );
    world.policies.window = WindowState::Open;
    while !matches!(world.act(), Step::Evict { .. }) {
        world.pass();
    }
    world.policies.window = closed();
    world.converge();
    for pod in ["db-1", "db-2"] {
        recreate(&mut world, pod);
        assert_eq!(world.versions(), ["1", "1", "2"]);
    }
    world.policies.window = WindowState::Open;
    world.converge();
    assert_eq!((world.versions(), world.memory.good.as_deref()), (vec!["2"; 3], Some("2")));
    (world.settings, world.policies.window) = (2, closed());
    world.converge();
    assert!(
        condition(&world, "MaintenancePending")
            .message
            .contains("changing databases requires a restart")
    );
}

#[test]
fn restarts_urgent_changes_and_rollbacks_do_not_wait() {
    let mut restarted = pending();
    let mut urgent = pending();
    let mut broken = pending();
    (restarted.restarted, urgent.policies.is_urgent) = (3, true);
    for world in [&mut restarted, &mut urgent] {
        world.converge();
        assert_eq!(world.versions(), ["2"; 3]);
        assert!(!condition(world, "MaintenancePending").holds);
    }
    broken.broken.insert(2);
    broken.policies.window = WindowState::Open;
    while !matches!(broken.act(), Step::Evict { .. }) {
        broken.pass();
    }
    broken.policies.window = closed();
    broken.converge();
    assert_eq!((broken.versions(), broken.memory.refused.as_deref()), (vec!["1"; 3], Some("2")));
}

#[test]
fn primaries_are_balanced_over_the_zones_after_any_failovers() {
    let zones = Zones { names: ["a", "b", "c"].map(str::to_owned).to_vec(), is_required: true };
    for shards in [3, 4, 5, 6] {
        let shape = Shape::Sharded { shards, replicas: 1, forwards: false };
        let mut healthy = World::healthy(shape);
        healthy.policies.has_zones = true;
        let members = group(shape, true).members();
        healthy.zones = members
            .iter()
            .map(|member| (member.name.clone(), zones.of(member).to_owned()))
            .collect();
        for failed in 0..1_u32 << shards {
            let mut world = healthy.clone();
            for shard in (0..shards).filter(|shard| failed >> shard & 1 == 1) {
                world.switch_over(&format!("db-{shard}-0"), &format!("db-{shard}-1"));
            }
            let was_redundant = condition(&world, "ZoneRedundant").holds;
            world.steps.clear();
            world.converge();
            assert_eq!(
                condition(&world, "ZoneRedundant").holds,
                shards != 4,
                "{shards} shards, {failed:b}"
            );
            assert!(!was_redundant || world.steps.is_empty());
        }
    }
}

#[test]
fn a_group_needs_its_sentinels_in_3_zones() {
    let mut world = World::healthy(Shape::replicated(2, 0));
    for (zones, expected) in [
        (["a", "b", "c"], "survives"),
        (["a", "b", "a"], "never enough"),
        (["a", "a", "c"], "no replica"),
    ] {
        world.zones = world.pods.keys().cloned().zip(zones.map(str::to_owned)).collect();
        assert!(condition(&world, "ZoneRedundant").message.contains(expected), "{zones:?}");
    }
}

#[test]
fn shards_follow_memory_use_one_at_a_time() {
    let shape = |shards| Shape::Sharded { shards, replicas: 0, forwards: false };
    let up_after = Duration::from_mins(5);
    let down_after = Duration::from_hours(1);
    let mut healthy = World::healthy(shape(4));
    healthy.policies.autoscaling = Some(Autoscaling {
        shards_min: 3,
        shards_max: 5,
        threshold_percent: 60,
        up_after,
        down_after,
    });
    let chosen = |change: &dyn Fn(&mut World), percent, minutes| {
        let mut world = healthy.clone();
        world.usage = (percent, Duration::from_mins(minutes));
        change(&mut world);
        world.act();
        world.memory.autoscaled_shards
    };
    // 3 shards would be at 2/3 of the threshold if 4 are at 30%.
    for (percent, minutes, shards) in
        [(60, 99, 4), (61, 4, 4), (99, 5, 5), (30, 99, 4), (29, 59, 4), (1, 60, 3)]
    {
        assert_eq!(chosen(&|_| {}, percent, minutes), shards, "{percent}% for {minutes} minutes");
    }
    let close = |world: &mut World| world.policies.window = closed();
    assert_eq!([chosen(&close, 1, 60), chosen(&close, 99, 60)], [4, 5]);
    assert_ne!(chosen(&|world| world.kill("db-0-0"), 99, 60), 5);
    let mut full = healthy.clone();
    (full.shape, full.usage) = (shape(5), (99, down_after));
    full.converge();
    assert_eq!(
        (full.memory.autoscaled_shards, condition(&full, "ScalingLimited").reason),
        (5, "MaxShards")
    );
}
