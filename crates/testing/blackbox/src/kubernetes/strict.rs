//! Large and strict clusters: quotas, hardened service accounts, assigned user IDs, and many unrelated objects.

use super::cluster::{self, Fault};
use super::namespace::{Namespace, kubectl};
use super::operator;
use super::writer::{Route, Writer};
use harness::failure::{Outcome, ensure};
use serde_json::json;

const SHOP: &str = "redoubt/shop";
const DEPLOYMENTS: usize = 10_000;

/// A group with a witness runs under a memory quota, with `ndots: 2`, a service account without a token, and user IDs
/// that
/// the platform assigns. A pod that exceeds the quota is reported.
///
/// # Errors
/// Returns an error if the group does not serve, or the rejection is not reported.
pub fn namespace(namespace: &Namespace) -> Outcome {
    kubectl(&[
        "annotate",
        "namespace",
        &namespace.name,
        "openshift.io/sa.scc.uid-range=1000650000/10000",
    ])?;
    namespace.object("v1", "ServiceAccount", "no-token", "automountServiceAccountToken: false")?;
    namespace.object("v1", "ResourceQuota", "team", "spec: {hard: {limits.memory: 300Mi}}")?;
    let pod = "podTemplate: {spec: {dnsConfig: {options: [{name: ndots, value: '2'}]}}}";
    namespace.group("shop", &format!("servers: 2, serviceAccountName: no-token, resources: {{limits: {{memory: 128Mi}}}}, {pod}"))?;
    namespace.condition(SHOP, "ReconcileFailed", "exceeded quota")?;
    let events = namespace.kubectl(&[
        "get",
        "events",
        "--field-selector=reason=RequestRejected",
        "-o=name",
    ])?;
    ensure(!events.is_empty(), || "no event reports the quota".to_owned())?;
    namespace.patch("resourcequota/team", "{spec: {hard: {limits.memory: 1Gi}}}")?;
    namespace.condition(SHOP, "Ready", "True")?;
    let ids = namespace.field(
        "pods",
        "{.items[*].spec.securityContext.runAsUser}{.items[*].spec.securityContext.fsGroup}",
    );
    ensure(ids.is_empty(), || format!("the pods specify the IDs {ids}"))?;
    let writer = Writer::start(
        &namespace.name,
        Route::Sentinel("shop-sentinel", "mymaster"),
        namespace.login("shop")?,
    )?;
    writer.finish(5_000 * namespace.gap_factor).map(drop)
}

/// A group whose pods cannot reach the API server has no endpoint in its Service, and is not ready.
///
/// # Errors
/// Returns an error if the status does not name the cause.
pub fn blocked_api_server(namespace: &Namespace) -> Outcome {
    // Established connections are blocked too, so the operator has to run on another node.
    let busy = kubectl(&[
        "get",
        "pods",
        "--namespace=redoubt-system",
        "-o=jsonpath={.items[*].spec.nodeName}",
    ])?;
    let node = ["node1", "node2", "node3"]
        .into_iter()
        .find(|node| !busy.contains(node))
        .unwrap_or_default();
    cluster::with_fault(&[node], Fault::NoApiServer, || {
        namespace.group(
            "shop",
            &format!("servers: 1, nodeSelector: {{kubernetes.io/hostname: {node}}}"),
        )?;
        namespace.condition(
            SHOP,
            "Ready",
            "False the Service has no endpoint for the primary shop-0: cannot label",
        )
    })?;
    namespace.condition(SHOP, "Ready", "True")
}

/// The operator starts and creates a group, within its memory limit, next to many unrelated Deployments.
///
/// # Errors
/// Returns an error if the operator is killed or the group does not become ready.
pub fn many_deployments(namespace: &Namespace) -> Outcome {
    let variables: Vec<_> =
        (0..20).map(|at| json!({ "name": format!("V{at}"), "value": "x".repeat(50) })).collect();
    let labels = json!({ "app": "other" });
    let pod = json!({ "containers": [{ "name": "app", "image": "pause:1", "env": variables }] });
    let spec = json!({
        "replicas": 0, "paused": true, "selector": { "matchLabels": labels },
        "template": { "metadata": { "labels": labels }, "spec": pod },
    });
    let deployment = |at| json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": format!("app-{at}") }, "spec": spec });
    let other = Namespace::new("unrelated", 1)?;
    kubectl(&["label", "namespace", &other.name, "pod-security.kubernetes.io/enforce-"])?;
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": (0..DEPLOYMENTS).map(deployment).collect::<Vec<_>>() });
    let file = namespace.file("deployments.json", &list.to_string())?.display().to_string();
    other.kubectl(&["create", "--validate=false", "--filename", &file])?;
    // Scaling would wait until the Deployment controller has processed all of them.
    operator::replace_pods()?;
    namespace.object(
        "databases.spotahome.com/v1",
        "RedisFailover",
        "shop",
        "spec: {redis: {replicas: 1}}",
    )?;
    namespace.condition("redisfailover/shop", "Ready", "True")?;
    let restarts = operator::restarts()?;
    ensure(restarts == "0 0", || format!("the operator's pods have restarted: {restarts}"))
}
