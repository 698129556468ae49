//! Tests conflicts between a new group and existing objects with the same names.

use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use harness::failure::{Outcome, ensure};

/// The maximum write gap of the existing servers, which are not disturbed.
const GAP_MS_MAX: u64 = 1_000;
/// The path of the selector of the database's Service.
const SELECTOR: &str = "{.spec.selector}";
const SERVICE: &str = "service/redis-ha-db";

/// A Redis Enterprise operator has been removed but its servers are still running. The Redoubt operator must leave
/// their Service unchanged, and create the database only after they are deleted.
///
/// # Errors
/// Returns an error if the Service is taken over early or the database is not created.
pub fn left_alone(namespace: &Namespace) -> Outcome {
    namespace.apply(include_str!("manifests/stranger.yaml"))?;
    namespace.ready("app=redis-enterprise", 1, READY_MS)?;
    let selector = namespace.field(SERVICE, SELECTOR);
    let route = Route::Service("redis-ha-db", 6379);
    let writer = Writer::start(&namespace.name, route, Login::default())?;
    namespace.apply(include_str!("manifests/enterprise.yaml"))?;
    let pending = "{.status.conditions[?(@.type=='TakeoverPending')].message}";
    let database = "redisenterprisedatabase/redis-ha-db";
    namespace.until("the TakeoverPending condition", READY_MS, database, pending, |reply| {
        reply.contains(SERVICE) && reply.contains("pod/redis-enterprise-0")
    })?;
    ensure(namespace.field(SERVICE, SELECTOR) == selector, || {
        "the Service was taken over too early".to_owned()
    })?;
    writer.finish(GAP_MS_MAX * namespace.gap_factor)?;
    namespace.kubectl(&["delete", "statefulset", "redis-enterprise"])?;
    namespace.ready("redoubt.io/group=redis-ha-db", 6, READY_MS)
}

/// An application has objects with the name of its group. They stay unchanged, also when the group is deleted.
///
/// # Errors
/// Returns an error if an object is changed, or a conflict is not reported.
pub fn name_conflict(namespace: &Namespace) -> Outcome {
    const OBJECTS: &str =
        "configmap/shop serviceaccount/shop role/shop rolebinding/shop service/shop-replicas";
    for arguments in [
        "configmap shop --from-literal=currency=EUR",
        "serviceaccount shop",
        "role shop --verb=get --resource=configmaps",
        "rolebinding shop --role=shop --user=app",
        "service clusterip shop-replicas --tcp=80",
    ] {
        namespace
            .kubectl(&["create"].into_iter().chain(arguments.split(' ')).collect::<Vec<_>>())?;
    }
    let versions = || {
        OBJECTS
            .split(' ')
            .map(|object| namespace.field(object, "{.metadata.resourceVersion}"))
            .collect()
    };
    let before: Vec<String> = versions();
    namespace.group("shop", "servers: 1")?;
    namespace.condition(
        "redoubt/shop",
        "Ready",
        "False cannot create the Service shop-replicas",
    )?;
    ensure(before == versions(), || "an object of the application was changed".to_owned())?;
    namespace.kubectl(&["delete", "service/shop-replicas"])?;
    namespace.condition("redoubt/shop", "Ready", "True")?;
    namespace.kubectl(&["delete", "redoubt/shop", "--cascade=foreground"])?;
    ensure(before[..4] == versions()[..4], || {
        "an object of the application was changed or deleted".to_owned()
    })
}
