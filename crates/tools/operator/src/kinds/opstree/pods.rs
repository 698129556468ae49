//! The pod settings in `OpsTree` manifests.

use super::super::fields::Fields;
use super::super::{ManifestError, scheduling};
use k8s_openapi::api::core::v1::{Container, PodSpec, VolumeMount};
use serde_json::{Map, Value};

/// The names of volumes in `OpsTree`'s pods that sidecars mount, and their names in Redoubt's pods.
const VOLUMES: [(&str, &str); 3] =
    [("tls-certs", "tls"), ("acl-secret", "users"), ("acl-pvc", "users")];

/// Reads the settings for all pods of a manifest. `volumes` is the path of its additional volumes.
pub(super) fn common(fields: &mut Fields, volumes: &str) -> Result<PodSpec, ManifestError> {
    let mut pod = PodSpec {
        security_context: fields.part("podSecurityContext")?,
        image_pull_secrets: fields.part("kubernetesConfig.imagePullSecrets")?,
        priority_class_name: fields.text("priorityClassName")?,
        service_account_name: fields.text("serviceAccountName")?,
        volumes: fields.part(&format!("{volumes}.volume"))?,
        ..PodSpec::default()
    };
    let mounts = fields.part::<Vec<VolumeMount>>(&format!("{volumes}.mountPath"))?;
    for mut sidecar in fields.part::<Vec<Map<String, Value>>>("sidecars")?.unwrap_or_default() {
        // `OpsTree`'s `mountPath` corresponds to `volumeMounts` in Kubernetes.
        if let Some(mounts) = sidecar.remove("mountPath") {
            sidecar.insert("volumeMounts".into(), mounts);
        }
        let mut sidecar: Container = fields.parse("sidecars", sidecar.into())?;
        for mount in sidecar.volume_mounts.iter_mut().flatten() {
            if let Some((_, native)) = VOLUMES.iter().find(|(original, _)| *original == mount.name)
            {
                (*native).clone_into(&mut mount.name);
            }
        }
        pod.containers.push(sidecar);
    }
    if let Some(mut init) = fields.part::<Map<String, Value>>("initContainer")?
        && init.remove("enabled") != Some(Value::Bool(false))
    {
        init.insert("name".into(), "init".into());
        let init: Container = fields.parse("initContainer", init.into())?;
        pod.init_containers = Some(vec![Container { volume_mounts: mounts.clone(), ..init }]);
    }
    let env = fields.part("env")?;
    let server = scheduling::server(&mut pod);
    (server.env, server.volume_mounts) = (env, mounts);
    Ok(pod)
}

/// Reads the settings that are at the top level for a replicated group, and under `redisLeader.` and `redisFollower.`
/// for a cluster.
pub(super) fn placed(
    fields: &mut Fields,
    path: &str,
    pod: &mut PodSpec,
) -> Result<(), ManifestError> {
    let at = |name: &str| format!("{path}{name}");
    scheduling::take(fields, path, pod)?;
    let grace = fields.count(&at("terminationGracePeriodSeconds"))?;
    pod.termination_grace_period_seconds = grace.map(i64::from);
    // The operator always creates a disruption budget. Custom values are not supported.
    fields.agrees(&at("pdb.enabled"), true);
    let security_context = fields.part(&at("securityContext"))?;
    let resources = match path {
        "" => None,
        _ => fields.part(&at("resources"))?,
    };
    let server = scheduling::server(pod);
    (server.security_context, server.resources) = (security_context, resources);
    Ok(())
}
