//! The placement of primaries on nodes, the shard labels, and the conditions about nodes, memory and regions.

use super::policies::condition;
use super::volumes::cluster;
use super::world::World;
use crate::group::Shape;
use crate::plan::{Step, WindowState, conditions};

/// Returns a cluster on 3 nodes, in which each shard starts on the next node.
fn placed(shards: u16) -> World {
    let mut world = World::healthy(cluster(shards, 1));
    let members = world.desired().members.into_iter();
    world.hosts = members
        .map(|member| (member.name, format!("n{}", (member.shard + member.place) % 3)))
        .collect();
    world
}

#[test]
fn primaries_are_spread_over_the_nodes_after_any_failovers() {
    for shards in [3, 5] {
        let mut healthy = placed(shards);
        healthy.policies.window = WindowState::ClosedUntil("Sunday".to_owned());
        for failed in 0..1_u32 << shards {
            let mut world = healthy.clone();
            for shard in (0..shards).filter(|shard| failed >> shard & 1 == 1) {
                world.switch_over(&format!("db-{shard}-0"), &format!("db-{shard}-1"));
            }
            world.converge();
            assert!(condition(&world, "NodeRedundant").holds, "{shards} shards, {failed:b}");
        }
    }
}

#[test]
fn a_node_gets_a_primary_again_when_it_is_uncordoned() {
    let mut world = placed(3);
    for is_cordoned in [true, false] {
        for (name, pod) in &mut world.pods {
            pod.is_leaving_node = is_cordoned && world.hosts[name] == "n0";
        }
        world.converge();
        assert_eq!(condition(&world, "NodeRedundant").holds, !is_cordoned);
    }
}

#[test]
fn a_replica_with_a_stalled_link_provides_no_redundancy() {
    let world = placed(3);
    for (lag, behind, expected) in [(9, 14, true), (0, 90_000, true), (9, 90_000, false)] {
        let mut observed = world.observed();
        observed.pods.get_mut("db-0-0").unwrap().report.as_mut().unwrap().offset += behind;
        observed.pods.get_mut("db-0-1").unwrap().report.as_mut().unwrap().lag = lag;
        let all = conditions(&world.desired(), &observed, &Step::Idle);
        assert_eq!(all.iter().any(|one| one.kind == "NodeRedundant" && one.holds), expected);
    }
}

#[test]
fn balancing_does_not_revert_a_requested_promotion() {
    let mut world = placed(3);
    world.promoted = Some("db-0-1".to_owned());
    world.converge();
    assert!(world.nodes[&world.id("db-0-1")].primary.is_none());
    assert!(condition(&world, "NodeRedundant").holds);
}

#[test]
fn the_shard_label_follows_a_replica_to_another_shard() {
    let mut world = placed(3);
    for (replica, primary) in [("db-0-1", "db-1-0"), ("db-1-1", "db-0-0")] {
        let replica = world.id(replica);
        let primary = world.id(primary);
        world.nodes.get_mut(&replica).unwrap().primary = Some(primary);
    }
    for _ in 0..2 {
        world.converge();
        assert!(world.pods.values().map(|pod| pod.shard).eq([0, 1, 1, 0, 2, 2]));
        world.kill("db-0-0");
        world.pass();
    }
}

#[test]
fn a_pod_on_a_dead_node_is_not_reported_as_starting() {
    let mut world = placed(3);
    world.pods.get_mut("db-0-1").unwrap().silent = Some(world.turn);
    assert_eq!(condition(&world, "Degraded").message, "db-0-1 is on the unreachable node n1");
}

#[test]
fn oom_kills_and_broken_region_links_are_reported() {
    let world = World::healthy(Shape::replicated(3, 0));
    for is_broken in [false, true] {
        let mut observed = world.observed();
        let report = observed.pods.get_mut("db-0").unwrap().report.as_mut().unwrap();
        report.region_links.insert("tokyo".to_owned(), is_broken.then(|| "timeout".to_owned()));
        report.oom_kills = is_broken.into();
        let all = conditions(&world.desired(), &observed, &Step::Idle);
        let holds = |kind| all.iter().find(|one| one.kind == kind).unwrap().holds;
        assert_eq!(
            ["Available", "RegionsConnected", "Degraded", "OutOfMemory"].map(holds),
            [true, !is_broken, is_broken, is_broken]
        );
    }
}
