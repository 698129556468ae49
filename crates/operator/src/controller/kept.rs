//! What is written down for a group: a config map beside it, so that a status that is lost, as backups lose it, costs nothing.
//!
//! It is written only if nobody has written it since it was read, and before anything is done that rests on it.

use super::{Failure, Hands};
use crate::group::Owner;
use crate::plan::Memory;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::ObjectMeta;
use serde_json::Value;
use std::collections::BTreeMap;

const MEMORY: &str = "memory.json";
const MANIFEST: &str = "manifest.json";
const DOMAIN: &str = "domain";

/// What is written down, as it was read.
#[derive(Clone, Debug)]
pub struct Kept {
    /// For the planner.
    pub memory: Memory,
    /// The last manifest with which all pods worked.
    pub manifest: Option<Value>,
    map: ConfigMap,
}

impl Kept {
    /// The cluster domain with which the group was created; `None` for format version 2.
    pub fn domain(&self) -> Option<String> {
        self.map.data.as_ref()?.get(DOMAIN).cloned()
    }

    /// Reads it. A new group gets `domain`.
    ///
    /// # Errors
    /// It cannot be read, or is not ours.
    pub async fn read(
        hands: &Hands,
        owner: &Owner,
        domain: Option<&String>,
    ) -> Result<Kept, Failure> {
        let api: Api<ConfigMap> = Api::namespaced(hands.client.clone(), &owner.namespace);
        let name = format!("{}-{}-memory", owner.kind.to_lowercase(), owner.name);
        let found = api.get_opt(&name).await?;
        // One of an earlier group of that name is collected soon.
        let is_ours = |map: &ConfigMap| {
            let owners = map.metadata.owner_references.iter().flatten();
            owners.into_iter().any(|reference| reference.uid == owner.uid)
        };
        if found.as_ref().is_some_and(|map| !is_ours(map)) {
            return Err(Failure::Server(format!("{name} of an earlier group is still there")));
        }
        let map = found.unwrap_or_else(|| ConfigMap {
            metadata: new(owner, name),
            data: domain.map(|domain| [(DOMAIN.to_owned(), domain.clone())].into()),
            ..ConfigMap::default()
        });
        let text = |key| map.data.as_ref().and_then(|data| data.get(key));
        let broken = |error| Failure::Manifest(format!("{MEMORY} cannot be read: {error}"));
        let memory =
            text(MEMORY).map(|text| serde_json::from_str(text)).transpose().map_err(broken)?;
        let manifest = text(MANIFEST).and_then(|text| serde_json::from_str(text).ok());
        Ok(Kept { memory: memory.unwrap_or_default(), manifest, map })
    }

    /// Writes it anew, with `manifest` if that has proved good.
    ///
    /// # Errors
    /// Somebody else has written, or it cannot be written.
    pub async fn write(
        self,
        hands: &Hands,
        memory: &Memory,
        manifest: Option<&Value>,
    ) -> Result<(), Failure> {
        let mut data: BTreeMap<String, String> = self.map.data.unwrap_or_default();
        data.insert(MEMORY.to_owned(), serde_json::json!(memory).to_string());
        if let Some(manifest) = manifest {
            data.insert(MANIFEST.to_owned(), manifest.to_string());
        }
        let namespace = self.map.metadata.namespace.clone().unwrap_or_default();
        hands.write(&namespace, &ConfigMap { data: Some(data), ..self.map }).await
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
