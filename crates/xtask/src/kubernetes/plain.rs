//! Servers as people run them without an operator: a set of pods with claims, a service, probes.

use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use crate::failure::Outcome;

/// A server whose data outlive its pod.
const MANIFEST: &str = include_str!("manifests/plain.yaml");

/// A client writes through a service while the only pod is replaced.
///
/// # Errors
/// When something is lost, or the server does not come back.
pub fn serve(space: &Space) -> Outcome {
    space.apply(MANIFEST)?;
    space.ready("app=redis", 1, READY_MS)?;
    let writer = Writer::start(&space.name, Way::Service("redis", 6379), Login::default())?;
    let address = space.field("pod/redis-0", "{.status.podIP}");
    space.kubectl(&["delete", "pod", "redis-0", "--wait=false"])?;
    space.until("a new pod", READY_MS, "pod/redis-0", "{.status.podIP}", |now| {
        !now.is_empty() && now != address
    })?;
    writer.goes_on(30_000)?;
    writer.finish(30_000).map(drop)
}
