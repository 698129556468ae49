//! Servers of somebody else, to which a service leads that is called as one of a new group.

use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use crate::failure::{Outcome, ensure};

/// Nothing happens to those servers.
const GAP_MS_MAX: u64 = 1_000;
/// Whom the service of the database leads to.
const SELECTOR: &str = "{.spec.selector}";
const SERVICE: &str = "service/redis-ha-db";

/// The operator of a Redis Enterprise cluster is gone, and its servers serve: a database that we are asked for leaves them their
/// clients, and begins when they have gone.
///
/// # Errors
/// When it takes them away, or does not begin.
pub fn left_alone(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/stranger.yaml"))?;
    space.ready("app=redis-enterprise", 1, READY_MS)?;
    let selector = space.field(SERVICE, SELECTOR);
    let way = Way::Service("redis-ha-db", 6379);
    let writer = Writer::start(&space.name, way, Login::default())?;
    space.apply(include_str!("manifests/enterprise.yaml"))?;
    let pending = "{.status.conditions[?(@.type=='TakeoverPending')].message}";
    let database = "redisenterprisedatabase/redis-ha-db";
    space.until("a word about the servers", READY_MS, database, pending, |told| {
        told.contains(SERVICE) && told.contains("pod/redis-enterprise-0")
    })?;
    ensure(space.field(SERVICE, SELECTOR) == selector, || "the service was taken".to_owned())?;
    writer.finish(GAP_MS_MAX * space.patience)?;
    space.kubectl(&["delete", "statefulset", "redis-enterprise"])?;
    space.ready("redoubt.io/group=redis-ha-db", 6, READY_MS)
}

/// An application has objects with the name of its group. They stay unchanged, also when the group is deleted.
///
/// # Errors
/// When an object is changed, or a conflict is not reported.
pub fn name_conflict(space: &Space) -> Outcome {
    const OBJECTS: &str =
        "configmap/shop serviceaccount/shop role/shop rolebinding/shop service/shop-replicas";
    for words in [
        "configmap shop --from-literal=currency=EUR",
        "serviceaccount shop",
        "role shop --verb=get --resource=configmaps",
        "rolebinding shop --role=shop --user=app",
        "service clusterip shop-replicas --tcp=80",
    ] {
        space.kubectl(&["create"].into_iter().chain(words.split(' ')).collect::<Vec<_>>())?;
    }
    let versions = || {
        OBJECTS
            .split(' ')
            .map(|object| space.field(object, "{.metadata.resourceVersion}"))
            .collect()
    };
    let before: Vec<String> = versions();
    space.group("shop", "servers: 1")?;
    space.condition("redoubt/shop", "Ready", "False cannot create the Service shop-replicas")?;
    ensure(before == versions(), || "an object of the application was changed".to_owned())?;
    space.kubectl(&["delete", "service/shop-replicas"])?;
    space.condition("redoubt/shop", "Ready", "True")?;
    space.kubectl(&["delete", "redoubt/shop", "--cascade=foreground"])?;
    ensure(before[..4] == versions()[..4], || {
        "an object of the application was changed or deleted".to_owned()
    })
}
