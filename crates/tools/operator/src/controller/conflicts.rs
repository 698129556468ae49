//! Detects other operators that reconcile the same kinds. Two operators would fight over a group and its data, so this
//! operator defers to the one that is already installed.

use super::list::PAGE_SIZE;
use futures_util::StreamExt;
use k8s_openapi::api::apps::v1::Deployment;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};
use std::collections::BTreeMap;
use std::pin::pin;
use tokio::sync::watch;

const FAILOVER: &str = "databases.spotahome.com";
const OPSTREE: &str = "redis.redis.opstreelabs.in";
const ENTERPRISE: &str = "app.redislabs.com";

/// The API groups that each conflicting operator reconciles, by the namespace and name of its Deployment.
type ApiGroupsByOperator = BTreeMap<String, Vec<&'static str>>;

/// The conflicting operators; `None` until all Deployments have been listed.
#[derive(Debug, Default)]
pub struct ConflictingOperators(watch::Sender<Option<ApiGroupsByOperator>>);

impl ConflictingOperators {
    /// Watches the Deployments of one namespace, or of all, forever. Only conflicting operators are retained.
    pub async fn watch(&self, client: Client, namespace: Option<&str>) {
        let api: Api<Deployment> = match namespace {
            Some(namespace) => Api::namespaced(client, namespace),
            None => Api::all(client),
        };
        let config = watcher::Config::default().page_size(PAGE_SIZE);
        let mut events = pin!(watcher::watcher(api, config).default_backoff());
        let mut found = ApiGroupsByOperator::new();
        let mut is_complete = false;
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Init) => (found, is_complete) = (ApiGroupsByOperator::new(), false),
                Ok(Event::InitDone) => is_complete = true,
                Ok(Event::InitApply(one) | Event::Apply(one)) => match served(&one) {
                    groups if groups.is_empty() => drop(found.remove(&name(&one))),
                    groups => drop(found.insert(name(&one), groups)),
                },
                Ok(Event::Delete(one)) => drop(found.remove(&name(&one))),
                Err(error) => {
                    tracing::warn!("cannot watch Deployments for other operators: {error}");
                    is_complete |= matches!(&error, watcher::Error::InitialListFailed(kube::Error::Api(status)) if status.is_forbidden());
                }
            }
            if is_complete {
                self.0.send_replace(Some(found.clone()));
            }
        }
    }

    /// Returns the Deployment of another operator that reconciles the kinds of an API group.
    pub async fn of(&self, group: &str) -> Option<String> {
        if ![FAILOVER, OPSTREE, ENTERPRISE].contains(&group) {
            return None;
        }
        let mut receiver = self.0.subscribe();
        let found = receiver.wait_for(Option::is_some).await.ok()?;
        found
            .iter()
            .flatten()
            .find(|(_, groups)| groups.contains(&group))
            .map(|(name, _)| name.clone())
    }
}

fn name(deployment: &Deployment) -> String {
    format!("{}/{}", deployment.namespace().unwrap_or_default(), deployment.name_any())
}

/// Returns the API groups that a Deployment reconciles.
fn served(deployment: &Deployment) -> Vec<&'static str> {
    let spec = deployment.spec.iter().filter(|spec| spec.replicas != Some(0));
    let containers = spec.flat_map(|spec| &spec.template.spec).flat_map(|pod| &pod.containers);
    containers
        .filter_map(|container| container.image.as_deref())
        .flat_map(groups)
        .copied()
        .collect()
}

/// Returns the API groups that an image reconciles. The name of a copy in a private registry may not identify the
/// vendor.
fn groups(image: &str) -> &'static [&'static str] {
    let path = image.split('@').next().unwrap_or_default().to_lowercase();
    let (directory, name) = path.rsplit_once('/').unwrap_or(("", &path));
    let name = name.split(':').next().unwrap_or_default();
    let is_from = |makers: &[&str]| makers.iter().any(|maker| directory.contains(maker));
    match name {
        "redis-operator" if is_from(&["opstree", "ot-container-kit"]) => &[OPSTREE],
        "redis-operator" if is_from(&["spotahome", "freshworks"]) => &[FAILOVER],
        "redis-operator" => &[FAILOVER, OPSTREE],
        "operator" if is_from(&["redislabs"]) => &[ENTERPRISE],
        "redis-enterprise-operator" => &[ENTERPRISE],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_operator_is_known_by_its_image() {
        for (image, expected) in [
            ("quay.io/spotahome/redis-operator:v1.2.4", &[FAILOVER] as &[&str]),
            ("ghcr.io/ot-container-kit/redis-operator/redis-operator:v0.22.0", &[OPSTREE]),
            ("quay.io/opstree/redis-operator@sha256:00", &[OPSTREE]),
            ("redislabs/operator:7.8.2-6", &[ENTERPRISE]),
            ("registry.local:5000/redis-operator", &[FAILOVER, OPSTREE]),
            ("redoubt-operator:1", &[]),
            ("bitnami/redis:7", &[]),
        ] {
            assert_eq!(groups(image), expected, "{image}");
        }
    }

    #[test]
    fn operator_scaled_to_zero_does_not_conflict() {
        let deployment = |replicas: i32| -> Deployment {
            let container =
                json!({ "name": "operator", "image": "quay.io/opstree/redis-operator" });
            serde_json::from_value(json!({
                "metadata": { "name": "redis-operator", "namespace": "ot" },
                "spec": {
                    "replicas": replicas,
                    "selector": {},
                    "template": { "spec": { "containers": [container] } },
                },
            }))
            .unwrap()
        };
        assert_eq!(served(&deployment(1)), [OPSTREE]);
        assert!(served(&deployment(0)).is_empty());
    }
}
