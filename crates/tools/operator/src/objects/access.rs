//! The RBAC objects for a group's agents. Agents may only label the group's pods, hold its lease, and read the password
//! of its upstream group.

use super::object;
use crate::group::Group;
use kube::core::DynamicObject;
use serde_json::json;
use std::collections::BTreeSet;

const RBAC: &str = "rbac.authorization.k8s.io";

pub(super) fn objects(group: &Group) -> Vec<DynamicObject> {
    let name = group.base();
    let pods: Vec<String> = group.all_members().into_iter().map(|member| member.name).collect();
    let mut role = json!({ "rules": [
        { "apiGroups": [""], "resources": ["pods"], "resourceNames": pods, "verbs": ["get", "patch"] },
        {
            "apiGroups": ["coordination.k8s.io"],
            "resources": ["leases"],
            "resourceNames": [group.lease()],
            "verbs": ["get", "update", "patch"],
        },
        // RBAC cannot restrict `create` by resource name.
        { "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["create"] },
    ]});
    let password = group.follows.as_ref().and_then(|upstream| upstream.password.as_ref());
    let password = password.or_else(|| group.region.as_ref()?.password.as_ref());
    if let (Some((secret, _)), Some(rules)) = (password, role["rules"].as_array_mut()) {
        // The secret is not mounted, so that promoting the group does not require new pods.
        rules.push(json!({
            "apiGroups": [""], "resources": ["secrets"], "resourceNames": [secret], "verbs": ["get"],
        }));
    }
    // The first pod of a restored group runs with the account that can read the backup.
    let restores = group.restore.as_ref().filter(|_| !group.is_sharded());
    let of_pods = [Some(&group.pod), group.other_pod.as_ref()].into_iter().flatten();
    let accounts: BTreeSet<&String> = of_pods
        .map(|pod| pod.service_account_name.as_ref().unwrap_or(&name))
        .chain(restores.and_then(|restore| restore.store.service_account.as_ref()))
        .collect();
    let subject = |account| json!({ "kind": "ServiceAccount", "name": account, "namespace": group.owner.namespace });
    let binding = json!({
        "roleRef": { "apiGroup": RBAC, "kind": "Role", "name": name },
        "subjects": accounts.iter().map(subject).collect::<Vec<_>>(),
    });
    let version = format!("{RBAC}/v1");
    let mut all = vec![
        object(group, &version, "Role", &name, role),
        object(group, &version, "RoleBinding", &name, binding),
    ];
    if accounts.contains(&name) {
        all.insert(0, object(group, "v1", "ServiceAccount", &name, json!({})));
    }
    all
}
