//! The standard Kubernetes pod fields in manifests.

use super::ManifestError;
use super::fields::Fields;
use crate::group::SERVER_CONTAINER as SERVER;
use k8s_openapi::api::core::v1::{Container, PodSpec};

/// Reads the scheduling fields, which all kinds name alike, from under the prefix `path`, such as `redis.`, into `pod`.
pub(super) fn take(
    fields: &mut Fields,
    path: &str,
    pod: &mut PodSpec,
) -> Result<(), ManifestError> {
    let at = |name: &str| format!("{path}{name}");
    pod.affinity = fields.part(&at("affinity"))?.or(pod.affinity.take());
    pod.tolerations = fields.part(&at("tolerations"))?.or(pod.tolerations.take());
    pod.node_selector = fields.part(&at("nodeSelector"))?.or(pod.node_selector.take());
    pod.topology_spread_constraints =
        fields.part(&at("topologySpreadConstraints"))?.or(pod.topology_spread_constraints.take());
    pod.priority_class_name =
        fields.text(&at("priorityClassName"))?.or(pod.priority_class_name.take());
    pod.service_account_name =
        fields.text(&at("serviceAccountName"))?.or(pod.service_account_name.take());
    pod.image_pull_secrets =
        fields.part(&at("imagePullSecrets"))?.or(pod.image_pull_secrets.take());
    Ok(())
}

/// Returns the server container of `pod`, and adds it if it is missing.
pub(super) fn server(pod: &mut PodSpec) -> &mut Container {
    let at = pod.containers.iter().position(|container| container.name == SERVER);
    let at = at.unwrap_or_else(|| {
        pod.containers.insert(0, Container { name: SERVER.into(), ..Container::default() });
        0
    });
    &mut pod.containers[at]
}
