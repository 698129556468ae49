//! The operator's persistent state for a group. It is stored in a config map because the status can be lost, for
//! example when the object is restored from a backup.
//!
//! Writes use optimistic concurrency, and happen before any action that depends on them.

use super::{Failure, KubeWriter, orphans};
use crate::group::{Environment, Owner, UnreachableNodes};
use crate::plan::PlannerState;
use crate::revision::History;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::ObjectMeta;
use serde_json::Value;
use std::collections::BTreeMap;

const MEMORY: &str = "memory.json";
const REVISIONS: &str = "revisions.json";
/// The spec of the good revision, which is all that earlier releases read and write.
const MANIFEST: &str = "manifest.json";
const DOMAIN: &str = "domain";
const NODE_TIMEOUT: &str = "cluster-node-timeout";
const DATABASES: &str = "cluster-initial-databases";
const DOWN_AFTER: &str = "down-after-milliseconds";
/// Present if the group was created with [`UnreachableNodes::Wait`] as its default.
const WAITS_FOR_NODES: &str = "waits-for-nodes";

/// The stored state, as it was read.
#[derive(Clone, Debug)]
pub struct StoredState {
    /// The planner's state.
    pub memory: PlannerState,
    /// The revisions of the manifest.
    pub history: History,
    map: ConfigMap,
}

impl StoredState {
    /// Returns `current` with the defaults that the group was created with. A group of an earlier release may have none.
    pub fn environment(&self, current: &Environment) -> Environment {
        let text = |key| self.map.data.as_ref()?.get(key);
        Environment {
            domain: text(DOMAIN).cloned(),
            node_timeout_ms: text(NODE_TIMEOUT).and_then(|text| text.parse().ok()),
            cluster_databases: text(DATABASES).and_then(|text| text.parse().ok()),
            down_after_ms: text(DOWN_AFTER).and_then(|text| text.parse().ok()),
            unreachable_nodes: text(WAITS_FOR_NODES)
                .map_or(UnreachableNodes::Inherited, |_| UnreachableNodes::Wait),
            ..current.clone()
        }
    }

    /// Returns the metadata of the config map, if that exists and has no owner.
    pub fn orphan(&self) -> Option<&ObjectMeta> {
        Some(&self.map.metadata).filter(|metadata| orphans::is_orphan(metadata))
    }

    /// Returns the last known good spec, if an earlier release has stored it.
    pub fn manifest_to_adopt(&self) -> Option<Value> {
        let spec: Value = self.map.data.as_ref()?.get(MANIFEST)?.parse().ok()?;
        self.history.good.as_ref().is_none_or(|good| good.spec != spec).then_some(spec)
    }

    /// Reads the stored state. A new group is assigned the defaults of `environment`.
    ///
    /// # Errors
    /// Returns an error if the state cannot be read or belongs to another group.
    pub async fn read(
        writer: &KubeWriter,
        owner: &Owner,
        environment: &Environment,
    ) -> Result<StoredState, Failure> {
        let api: Api<ConfigMap> = Api::namespaced(writer.client.clone(), &owner.namespace);
        let name = format!("{}-{}-memory", owner.kind.to_lowercase(), owner.name);
        let found = api.get_opt(&name).await?;
        // The config map of a deleted group with the same name will soon be garbage-collected.
        if found.as_ref().is_some_and(|map| !orphans::belongs_to(&map.metadata, owner)) {
            return Err(Failure::Server(format!(
                "ConfigMap {name} still belongs to a deleted group with the same name"
            )));
        }
        let map = found.unwrap_or_else(|| ConfigMap {
            metadata: new(owner, name),
            data: Some(defaults(environment)),
            ..ConfigMap::default()
        });
        let text = |key| map.data.as_ref().and_then(|data| data.get(key));
        let broken = |error| Failure::Manifest(format!("cannot parse {MEMORY}: {error}"));
        let memory =
            text(MEMORY).map(|text| serde_json::from_str(text)).transpose().map_err(broken)?;
        let history = text(REVISIONS).and_then(|text| serde_json::from_str(text).ok());
        Ok(StoredState {
            memory: memory.unwrap_or_default(),
            history: history.unwrap_or_default(),
            map,
        })
    }

    /// Writes the planner's state.
    ///
    /// # Errors
    /// Returns an error if the state was modified concurrently or cannot be written.
    pub async fn write(self, writer: &KubeWriter, memory: &PlannerState) -> Result<(), Failure> {
        self.write_files(writer, vec![(MEMORY, serde_json::json!(memory))]).await
    }

    /// Writes the revisions.
    ///
    /// # Errors
    /// Returns an error if the state was modified concurrently or cannot be written.
    pub async fn write_history(
        self,
        writer: &KubeWriter,
        history: &History,
    ) -> Result<(), Failure> {
        let mut files = vec![(REVISIONS, serde_json::json!(history))];
        files.extend(history.good.as_ref().map(|good| (MANIFEST, good.spec.clone())));
        self.write_files(writer, files).await
    }

    async fn write_files(
        self,
        writer: &KubeWriter,
        files: Vec<(&str, Value)>,
    ) -> Result<(), Failure> {
        let mut data: BTreeMap<String, String> = self.map.data.unwrap_or_default();
        data.extend(files.into_iter().map(|(name, value)| (name.to_owned(), value.to_string())));
        let namespace = self.map.metadata.namespace.clone().unwrap_or_default();
        writer.write(&namespace, &ConfigMap { data: Some(data), ..self.map }).await
    }
}

/// Returns the entries that [`StoredState::environment`] reads.
fn defaults(environment: &Environment) -> BTreeMap<String, String> {
    let text = |ms: Option<u64>| ms.map(|ms| ms.to_string());
    let waits = environment.unreachable_nodes == UnreachableNodes::Wait;
    let entries = [
        (DOMAIN, environment.domain.clone()),
        (NODE_TIMEOUT, text(environment.node_timeout_ms)),
        (DATABASES, text(environment.cluster_databases)),
        (DOWN_AFTER, text(environment.down_after_ms)),
        (WAITS_FOR_NODES, waits.then(|| "true".to_owned())),
    ];
    entries.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

fn new(owner: &Owner, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(owner.namespace.clone()),
        owner_references: Some(vec![owner.reference()]),
        ..ObjectMeta::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::{Group, Member, Shape};
    use crate::objects;

    #[test]
    fn only_a_new_group_waits_for_unreachable_nodes() {
        let current = Environment::default();
        for (data, expected) in [
            (defaults(&current), (UnreachableNodes::Wait, Some(2_000))),
            ([(DOMAIN.into(), "cluster.local".into())].into(), (UnreachableNodes::Inherited, None)),
        ] {
            let map = ConfigMap { data: Some(data), ..ConfigMap::default() };
            let memory = PlannerState::default();
            let history = History::default();
            let found = StoredState { memory, history, map }.environment(&current);
            assert_eq!((found.unreachable_nodes, found.down_after_ms), expected);
        }
    }

    #[test]
    fn only_a_new_cluster_without_its_own_value_gets_the_default_node_timeout() {
        let current = Environment::default();
        let earlier = Environment { node_timeout_ms: None, ..current.clone() };
        let other = Environment { node_timeout_ms: Some(77), ..current.clone() };
        let mut templates = Vec::new();
        for (creator, own, expected) in
            [(&other, None, 77), (&earlier, None, 15_000), (&current, Some("5000"), 5_000)]
        {
            let map = ConfigMap { data: Some(defaults(creator)), ..ConfigMap::default() };
            let memory = PlannerState::default();
            let history = History::default();
            let group = Group {
                environment: StoredState { memory, history, map }.environment(&current),
                shape: Shape::Sharded { shards: 3, replicas: 1, forwards: false },
                settings: own.iter().map(|&own| (NODE_TIMEOUT.into(), own.into())).collect(),
                ..Group::default()
            };
            let (_, mut files) = objects::config_files(&group, None).pop_first().unwrap();
            let stdin = files.remove(crate::facts::SETTINGS_FILE);
            let loaded =
                conf::Settings::load(&conf::LoadRequest { stdin, ..conf::LoadRequest::default() });
            assert_eq!(loaded.unwrap().settings.cluster_node_timeout.get(), expected);
            templates.push(objects::template(&objects::pod(&group, &Member::default())));
        }
        assert_eq!(templates[0], templates[1], "the default replaces no pod");
    }
}
