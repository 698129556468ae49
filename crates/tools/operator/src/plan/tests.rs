//! Tests the planner in a simulated cluster in which pods start and fail, and the operator can crash after any step.

mod backups;
mod chaos;
mod edits;
mod faults;
mod health;
mod lossless;
mod placement;
mod policies;
mod properties;
mod regressions;
mod slots;
mod takeover;
mod upstream;
mod volumes;
mod world;

use crate::group::{Group, Owner, Shape};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

fn group(shape: Shape, has_claims: bool) -> Group {
    Group {
        owner: Owner { name: "db".to_owned(), ..Owner::default() },
        shape,
        claim: has_claims.then(PersistentVolumeClaim::default),
        ..Group::default()
    }
}
