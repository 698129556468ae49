//! Tests of a group that replicates from an upstream group.

use super::world::World;
use crate::facts::Role;
use crate::group::Shape;
use crate::plan::{Step, Timeouts, conditions, first_primary, next};

#[test]
fn highest_offset_becomes_primary_only_after_promotion() {
    let world = World::healthy(Shape::Replicated { servers: 3, witnesses: 0 });
    let (mut wanted, mut seen) = (world.wanted(), world.seen());
    wanted.follows = Some("berlin:6379".to_owned());
    seen.memory.has_begun = false;
    seen.claims.values_mut().for_each(|claim| claim.turn = None);
    for (pod, offset) in seen.pods.values_mut().zip([7, 9, 8]) {
        let report = pod.report.as_mut().unwrap();
        (report.role, report.offset) = (Role::Replica, offset);
    }
    assert_eq!(first_primary(&wanted, &seen), None);
    assert_eq!(next(&wanted, &seen, &Timeouts::default()), Step::Idle);
    let reported = conditions(&wanted, &seen, &Step::Idle);
    let holds = |kind| reported.iter().find(|one| one.kind == kind).unwrap().holds;
    assert!(holds("Ready") && !holds("PrimaryAvailable") && !holds("Degraded"));
    wanted.follows = None;
    assert_eq!(first_primary(&wanted, &seen).as_deref(), Some("db-1"));
}
