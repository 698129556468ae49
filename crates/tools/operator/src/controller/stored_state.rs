//! The operator's persistent state for a group. It is stored in a config map because the status can be lost, for
//! example when the object is restored from a backup.
//!
//! Writes use optimistic concurrency, and happen before any action that depends on them.

use super::{Failure, KubeWriter};
use crate::group::Owner;
use crate::plan::PlannerState;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::ObjectMeta;
use serde_json::Value;
use std::collections::BTreeMap;

const MEMORY: &str = "memory.json";
const MANIFEST: &str = "manifest.json";
const DOMAIN: &str = "domain";

/// The stored state, as it was read.
#[derive(Clone, Debug)]
pub struct StoredState {
    /// The planner's state.
    pub memory: PlannerState,
    /// The last manifest with which all pods were healthy.
    pub manifest: Option<Value>,
    map: ConfigMap,
}

impl StoredState {
    /// Returns the cluster domain with which the group was created, or `None` for format version 2.
    pub fn domain(&self) -> Option<String> {
        self.map.data.as_ref()?.get(DOMAIN).cloned()
    }

    /// Reads the stored state. A new group is assigned `domain`.
    ///
    /// # Errors
    /// Returns an error if the state cannot be read or belongs to another group.
    pub async fn read(
        writer: &KubeWriter,
        owner: &Owner,
        domain: Option<&String>,
    ) -> Result<StoredState, Failure> {
        let api: Api<ConfigMap> = Api::namespaced(writer.client.clone(), &owner.namespace);
        let name = format!("{}-{}-memory", owner.kind.to_lowercase(), owner.name);
        let found = api.get_opt(&name).await?;
        // The config map of a deleted group with the same name will soon be garbage-collected.
        let is_own = |map: &ConfigMap| {
            let owners = map.metadata.owner_references.iter().flatten();
            owners.into_iter().any(|reference| reference.uid == owner.uid)
        };
        if found.as_ref().is_some_and(|map| !is_own(map)) {
            return Err(Failure::Server(format!(
                "ConfigMap {name} still belongs to a deleted group with the same name"
            )));
        }
        let map = found.unwrap_or_else(|| ConfigMap {
            metadata: new(owner, name),
            data: domain.map(|domain| [(DOMAIN.to_owned(), domain.clone())].into()),
            ..ConfigMap::default()
        });
        let text = |key| map.data.as_ref().and_then(|data| data.get(key));
        let broken = |error| Failure::Manifest(format!("cannot parse {MEMORY}: {error}"));
        let memory =
            text(MEMORY).map(|text| serde_json::from_str(text)).transpose().map_err(broken)?;
        let manifest = text(MANIFEST).and_then(|text| serde_json::from_str(text).ok());
        Ok(StoredState { memory: memory.unwrap_or_default(), manifest, map })
    }

    /// Writes the state. `manifest`, if given, becomes the last known good manifest.
    ///
    /// # Errors
    /// Returns an error if the state was modified concurrently or cannot be written.
    pub async fn write(
        self,
        writer: &KubeWriter,
        memory: &PlannerState,
        manifest: Option<&Value>,
    ) -> Result<(), Failure> {
        let mut data: BTreeMap<String, String> = self.map.data.unwrap_or_default();
        data.insert(MEMORY.to_owned(), serde_json::json!(memory).to_string());
        if let Some(manifest) = manifest {
            data.insert(MANIFEST.to_owned(), manifest.to_string());
        }
        let namespace = self.map.metadata.namespace.clone().unwrap_or_default();
        writer.write(&namespace, &ConfigMap { data: Some(data), ..self.map }).await
    }
}

fn new(owner: &Owner, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(owner.namespace.clone()),
        owner_references: Some(vec![owner.reference()]),
        ..ObjectMeta::default()
    }
}
