//! Fetches the objects that contribute to a group's configuration: custom resources of other kinds, and config maps.

use super::{Failure, Operator};
use crate::kinds::{self, KINDS, Kind, RelatedObjects};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DynamicObject, ListParams};
use kube::{Api, ResourceExt};

impl Operator {
    /// Fetches the objects related to `object`.
    pub(super) async fn related(
        &self,
        kind: &Kind,
        object: &DynamicObject,
    ) -> Result<RelatedObjects, Failure> {
        let namespace = object.namespace().unwrap_or_default();
        let mut related = RelatedObjects::default();
        for other in KINDS.iter().filter(|other| other.belongs_to == Some(kind.name)) {
            let resource = other.resource();
            let api: Api<DynamicObject> =
                Api::namespaced_with(self.writer.client.clone(), &namespace, &resource);
            match api.list(&ListParams::default()).await {
                Ok(found) => related.objects.extend(found),
                // The CRD of this kind is not installed.
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let maps: Api<ConfigMap> = Api::namespaced(self.writer.client.clone(), &namespace);
        for name in kinds::config_maps(object, &related.objects) {
            if let Some(map) = maps.get_opt(&name).await? {
                related.config_maps.insert(name, map.data.unwrap_or_default());
            }
        }
        Ok(related)
    }
}
