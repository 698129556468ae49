//! What stands beside an object and says something of its group: objects of other kinds, and config maps.

use super::{Failure, Operator};
use crate::kinds::{self, Beside, KINDS, Kind};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DynamicObject, ListParams};
use kube::{Api, ResourceExt};

impl Operator {
    /// Looks for it.
    pub(super) async fn beside(
        &self,
        kind: &Kind,
        object: &DynamicObject,
    ) -> Result<Beside, Failure> {
        let namespace = object.namespace().unwrap_or_default();
        let mut beside = Beside::default();
        for other in KINDS.iter().filter(|other| other.belongs_to == Some(kind.name)) {
            let resource = other.resource();
            let api: Api<DynamicObject> =
                Api::namespaced_with(self.hands.client.clone(), &namespace, &resource);
            match api.list(&ListParams::default()).await {
                Ok(found) => beside.objects.extend(found),
                // That kind is not installed.
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let maps: Api<ConfigMap> = Api::namespaced(self.hands.client.clone(), &namespace);
        for name in kinds::config_maps(object, &beside.objects) {
            if let Some(map) = maps.get_opt(&name).await? {
                beside.config_maps.insert(name, map.data.unwrap_or_default());
            }
        }
        Ok(beside)
    }
}
