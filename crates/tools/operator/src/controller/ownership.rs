//! Applies a group's shared objects, but never over an object that belongs to something else.

use super::writer::MANAGER;
use super::{Failure, Operator};
use crate::group::{Group, Naming};
use crate::kinds::{self, RelatedObjects};
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::Value;

/// The label that names the manager of an object.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

impl Operator {
    /// Applies the objects that have changed, and all of them periodically. Returns the first failure that the user has to
    /// resolve; the other objects are applied regardless.
    pub(super) async fn apply(
        &self,
        objects: Vec<DynamicObject>,
        group: &Group,
        related: &RelatedObjects,
    ) -> Result<Option<Failure>, Failure> {
        let mut first = None;
        for object in objects {
            let text =
                serde_json::to_value(&object).as_ref().map(Value::to_string).unwrap_or_default();
            if !self.applied.is_due(&object, &text).await {
                continue;
            }
            match self.apply_if_owned(&object, group, related).await {
                Ok(()) => self.applied.note(&object, text).await,
                // The role must not be bound to a service account that is not the group's.
                Err(failure @ Failure::NameConflict(_)) if is_identity(&object) => {
                    return Ok(Some(failure));
                }
                Err(failure) if failure.reason().is_some() => first = first.or(Some(failure)),
                Err(failure) => return Err(failure),
            }
        }
        Ok(first)
    }

    async fn apply_if_owned(
        &self,
        object: &DynamicObject,
        group: &Group,
        related: &RelatedObjects,
    ) -> Result<(), Failure> {
        let name = object.name_any();
        let existing = self.writer.api_of(object)?.get_opt(&name).await?;
        if existing.is_some_and(|existing| !is_owned(&existing, group, related)) {
            let kind = object.types.as_ref().map_or("", |types| &types.kind);
            return Err(Failure::NameConflict(format!(
                "cannot create the {kind} {name}: one exists and does not belong to this group. Rename the group, delete \
                 that object, or let the operator adopt it with the label {MANAGED_BY}={MANAGER}"
            )));
        }
        self.writer.apply(object).await.map_err(|failure| explain_name(failure, &name))
    }
}

/// Adds the remedy if the API server has rejected a Service because its name starts with a digit. The rule depends on the
/// version and the feature gates of the cluster, so only the response shows whether it applies.
fn explain_name(failure: Failure, name: &str) -> Failure {
    let starts_with_digit = name.starts_with(|first: char| first.is_ascii_digit());
    if !starts_with_digit || !failure.to_string().contains("DNS-1035") {
        return failure;
    }
    Failure::Manifest(format!(
        "cannot create the Service {name}: this Kubernetes cluster requires its name to start with a letter. Recreate the \
         manifest with a name that starts with a letter, or upgrade to Kubernetes 1.36"
    ))
}

fn is_identity(object: &DynamicObject) -> bool {
    object.types.as_ref().is_some_and(|types| ["ServiceAccount", "Role"].contains(&&*types.kind))
}

/// Returns whether an existing object was created for the group's manifest, by this operator or a previous one, or is
/// labelled for adoption.
fn is_owned(existing: &DynamicObject, group: &Group, related: &RelatedObjects) -> bool {
    let owners = existing.owner_references();
    let is_manifest = owners.iter().any(|owner| {
        owner.kind == group.owner.kind && owner.name == group.owner.name
            || kinds::of_group(group, related).any(|other| other.uid().as_ref() == Some(&owner.uid))
    });
    let is_handed_over =
        owners.is_empty() && existing.labels().get(MANAGED_BY).is_some_and(|name| name == MANAGER);
    // Redis Enterprise creates the Service of a database on behalf of its cluster.
    let selector = existing.data.pointer("/spec/selector").and_then(Value::as_object);
    let is_database = group.naming == Naming::Enterprise
        && selector
            .is_some_and(|labels| labels.keys().any(|name| name.starts_with("redis.io/bdb")));
    is_manifest || is_handed_over || is_database
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::own;
    use serde_json::json;

    #[test]
    fn a_rejected_leading_digit_is_explained() {
        let invalid = "metadata.name: Invalid value: a DNS-1035 label must consist of lower case alphanumeric characters";
        for (name, message, expected) in [
            ("1shop", invalid, "NotServed"),
            ("Shop", invalid, "RequestRejected"),
            ("1shop", "spec.type: Unsupported value", "RequestRejected"),
        ] {
            let status = json!({ "code": 422, "message": message });
            let error = kube::Error::Api(serde_json::from_value(status).unwrap());
            let failure = explain_name(error.into(), name);
            assert_eq!(failure.reason(), Some(expected), "{failure}");
        }
    }

    #[test]
    fn only_objects_of_the_manifest_are_replaced() {
        let owner = |kind: &str, name: &str| json!([{ "apiVersion": "v1", "kind": kind, "name": name, "uid": "1" }]);
        for (owners, manager, expected) in [
            (json!([]), "Helm", false),
            (json!([]), MANAGER, true),
            (owner("RedoubtCluster", "shop"), MANAGER, true),
            (owner("RedoubtCluster", "shop-master"), MANAGER, false),
            (owner("Redis", "shop"), MANAGER, false),
            (owner("Application", "shop"), "argo", false),
        ] {
            let metadata = json!({ "ownerReferences": owners, "labels": { MANAGED_BY: manager } });
            let existing = serde_json::from_value(json!({ "metadata": metadata })).unwrap();
            assert_eq!(
                is_owned(&existing, &own("{}").unwrap(), &RelatedObjects::default()),
                expected,
                "{metadata}"
            );
        }
    }
}
