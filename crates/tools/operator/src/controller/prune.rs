//! Prunes objects that the operator created for a group and that the current manifest no longer needs.
//!
//! Pruning waits until all pods match the manifest, because older pods may still mount those objects. PVCs are never
//! pruned.

use super::{Failure, Operator, list};
use crate::group::{Group, Users};
use crate::kinds::Kind;
use crate::objects;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, ListParams, ObjectMeta};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt};
use serde_json::Value;
use std::collections::BTreeSet;

/// The kinds of a group's shared objects.
const MADE: [(&str, &str, &str); 9] = [
    ("", "v1", "ConfigMap"),
    ("", "v1", "Secret"),
    ("", "v1", "Service"),
    ("", "v1", "ServiceAccount"),
    ("apps", "v1", "Deployment"),
    ("networking.k8s.io", "v1", "NetworkPolicy"),
    ("policy", "v1", "PodDisruptionBudget"),
    ("rbac.authorization.k8s.io", "v1", "Role"),
    ("rbac.authorization.k8s.io", "v1", "RoleBinding"),
];

/// A set of objects, identified by kind and name.
type Names = BTreeSet<(String, String)>;

impl Operator {
    /// Periodically deletes unneeded objects. `former` is the last known good group.
    pub(super) async fn drop_obsolete(
        &self,
        kind: &Kind,
        object: &DynamicObject,
        group: &Group,
        former: Option<&Group>,
    ) -> Result<(), Failure> {
        let mut needed = needed(group);
        needed.extend(former.into_iter().flat_map(self::needed));
        let text = format!("{needed:?}");
        if !self.applied.is_due(object, &text).await {
            return Ok(());
        }
        let client = self.writer.client.clone();
        let namespace = &group.owner.namespace;
        let labels = group.shared_labels();
        let labels: Vec<String> =
            labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let labelled = ListParams::default().labels(&labels.join(","));
        for (api_group, version, made) in MADE {
            let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(api_group, version, made));
            let api: Api<DynamicObject> =
                Api::namespaced_with(client.clone(), namespace, &resource);
            let found = match api.list_metadata(&labelled).await {
                // The operator has the RBAC rules of another version, which did not create objects of this kind.
                Err(kube::Error::Api(status)) if status.is_forbidden() => continue,
                found => found?,
            };
            for one in
                found.items.iter().filter(|one| is_dropped(&one.metadata, made, group, &needed))
            {
                if made == "Secret" && self.is_mounted(namespace, &one.name_any()).await? {
                    continue;
                }
                let name = one.name_any();
                let uid = one.uid().unwrap_or_default();
                // A reverted change needs the same object again.
                self.applied.forget(&group.owner.uid).await;
                self.writer.delete(namespace, &resource, &name, &uid).await?;
                self.report_pruned(kind, object, made, name).await;
            }
        }
        self.applied.note(object, text).await;
        Ok(())
    }

    /// Returns whether any pod in the namespace, such as a client, references the secret.
    async fn is_mounted(&self, namespace: &str, secret: &str) -> Result<bool, Failure> {
        let api: Api<Pod> = Api::namespaced(self.writer.client.clone(), namespace);
        let mounts = |pod: &Pod| {
            serde_json::to_value(&pod.spec).is_ok_and(|spec| contains_string(&spec, secret))
        };
        Ok(!list::filtered(&api, mounts).await?.is_empty())
    }
}

/// Returns all objects that the pods of the group may need.
fn needed(group: &Group) -> Names {
    let shared = objects::shared(group, None);
    let named = shared.iter().map(|object| {
        let kind = object.types.as_ref().map_or("", |types| types.kind.as_str());
        (kind.to_owned(), object.name_any())
    });
    let users = if let Some(Users::Secret(users)) = &group.users { Some(users) } else { None };
    let internal = group.internal_secret();
    let secrets = [group.password.as_ref(), users, Some(&internal)];
    let secrets = secrets.into_iter().flatten().map(|key| &key.secret);
    let secrets = secrets.chain(group.certificates().map(|tls| &tls.secret));
    let secrets = secrets.cloned().chain(group.secret_copies());
    let secrets = secrets.chain(group.operations.encryption.as_ref().map(|_| group.keys_copy()));
    named.chain(secrets.map(|name| ("Secret".to_owned(), name))).collect()
}

/// Returns whether this operator created the object for this group and it is no longer needed. A user's copy has the
/// same labels and owner, but a different field manager.
fn is_dropped(one: &ObjectMeta, kind: &str, group: &Group, needed: &Names) -> bool {
    let mut owners = one.owner_references.iter().flatten();
    let mut writers = one.managed_fields.iter().flatten();
    let name = one.name.clone().unwrap_or_default();
    owners.any(|owner| owner.uid == group.owner.uid)
        && writers.any(|writer| writer.manager.as_deref() == Some(super::writer::MANAGER))
        && !needed.contains(&(kind.to_owned(), name))
}

fn contains_string(value: &Value, word: &str) -> bool {
    match value {
        Value::String(text) => text == word,
        Value::Array(all) => all.iter().any(|one| contains_string(one, word)),
        Value::Object(fields) => fields.values().any(|one| contains_string(one, word)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::own;
    use serde_json::json;

    #[test]
    fn pruning_covers_all_shared_kinds() {
        const ALL: &str = "{tls: {}, backup: {claim: a}, networkPolicy: {enabled: true}}";
        let group = own(ALL).unwrap();
        for (kind, _) in needed(&group) {
            assert!(MADE.iter().any(|(_, _, made)| *made == kind), "{kind}");
        }
    }

    #[test]
    fn only_objects_created_for_the_group_are_pruned() {
        let group = own("{}").unwrap();
        let needed = needed(&group);
        let check = |name: &str, owner: &str, writer: &str, expected: bool| {
            let owner = json!([{ "apiVersion": "v1", "kind": "K", "name": "n", "uid": owner }]);
            let written = json!([{ "manager": writer }]);
            let one = json!({ "name": name, "ownerReferences": owner, "managedFields": written });
            let one: ObjectMeta = serde_json::from_value(one).unwrap();
            assert_eq!(is_dropped(&one, "Service", &group, &needed), expected, "{name} {writer}");
        };
        let mine = group.owner.uid.as_str();
        check("shop-old", mine, "redoubt-operator", true);
        check("shop-replicas", mine, "redoubt-operator", false);
        check("shop-old", "another", "redoubt-operator", false);
        check("shop-copy", mine, "kubectl-client-side-apply", false);
    }

    #[test]
    fn a_secret_is_found_wherever_a_pod_names_it() {
        let by_variable = json!({ "containers": [{ "env": [{ "valueFrom": { "secretKeyRef": { "name": "shop-password" } } }] }] });
        assert!(
            contains_string(&by_variable, "shop-password")
                && !contains_string(&by_variable, "shop")
        );
    }
}
