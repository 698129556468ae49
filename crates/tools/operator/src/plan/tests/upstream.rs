//! Tests of a group that replicates from an upstream group.

use super::world::World;
use crate::facts::Role;
use crate::group::Shape;
use crate::plan::{Step, Timeouts, conditions, first_primary, next};

#[test]
fn highest_offset_becomes_primary_only_after_promotion() {
    let world = World::healthy(Shape::Replicated { servers: 3, witnesses: 0 });
    let mut desired = world.desired();
    let mut observed = world.observed();
    desired.follows = Some("berlin:6379".to_owned());
    observed.memory.has_begun = false;
    observed.claims.values_mut().for_each(|claim| claim.turn = None);
    for (pod, offset) in observed.pods.values_mut().zip([7, 9, 8]) {
        let report = pod.report.as_mut().unwrap();
        (report.role, report.offset) = (Role::Replica, offset);
    }
    assert_eq!(first_primary(&desired, &observed), None);
    assert_eq!(next(&desired, &observed, &Timeouts::default()), Step::Idle);
    let reported = conditions(&desired, &observed, &Step::Idle);
    let holds = |kind| reported.iter().find(|one| one.kind == kind).unwrap().holds;
    assert!(holds("Available") && !holds("PrimaryAvailable") && !holds("Degraded"));
    desired.follows = None;
    assert_eq!(first_primary(&desired, &observed).as_deref(), Some("db-1"));
}
