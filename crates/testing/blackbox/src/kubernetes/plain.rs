//! Tests a deployment without the operator: a `StatefulSet` with PVCs, a Service and probes.

use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use harness::failure::Outcome;

/// A single server with persistent storage.
const MANIFEST: &str = include_str!("manifests/plain.yaml");

/// A client writes through a service while the only pod is replaced.
///
/// # Errors
/// Returns an error if a write is lost or the server does not restart.
pub fn serve(namespace: &Namespace) -> Outcome {
    namespace.apply(&MANIFEST.replace("VERSION", env!("CARGO_PKG_VERSION")))?;
    namespace.ready("app=redis", 1, READY_MS)?;
    let writer = Writer::start(&namespace.name, Route::Service("redis", 6379), Login::default())?;
    let address = namespace.field("pod/redis-0", "{.status.podIP}");
    namespace.kubectl(&["delete", "pod", "redis-0", "--wait=false"])?;
    namespace.until("a new pod", READY_MS, "pod/redis-0", "{.status.podIP}", |now| {
        !now.is_empty() && now != address
    })?;
    writer.await_writes(30_000)?;
    writer.finish(30_000).map(drop)
}
