//! Reads the exporter sidecar of each server from a manifest.

use super::ManifestError;
use super::api::Exporter;
use super::fields::Fields;
use k8s_openapi::api::core::v1::{Container, ContainerPort, EnvVar};

/// The default port of an exporter.
const PORT: u16 = 9121;

/// Consumes the exporter at `path`, and returns its container if it is enabled. `port_name` is the port name that
/// scrapers use.
pub(super) fn take(
    fields: &mut Fields,
    path: &str,
    port_name: &str,
) -> Result<Option<Container>, ManifestError> {
    let at = |name: &str| format!("{path}.{name}");
    let security = fields.part(&at("securityContext"))?;
    let exporter = Exporter {
        enabled: fields.flag(&at("enabled"))?,
        port: fields.count(&at("port"))?,
        image: fields.text(&at("image"))?,
        image_pull_policy: fields.text(&at("imagePullPolicy"))?,
        args: fields.part(&at("args"))?,
        env: fields.part(&at("env"))?,
        resources: fields.part(&at("resources"))?,
        security_context: fields.part(&at("containerSecurityContext"))?.or(security),
    };
    Ok(container(exporter, port_name))
}

/// Returns the container of an exporter, if it is enabled.
pub(super) fn container(exporter: Exporter, port_name: &str) -> Option<Container> {
    let mut env = exporter.env.unwrap_or_default();
    let port = exporter.port.unwrap_or(PORT);
    if port != PORT {
        let name = "REDIS_EXPORTER_WEB_LISTEN_ADDRESS".to_owned();
        env.push(EnvVar { name, value: Some(format!(":{port}")), ..EnvVar::default() });
    }
    let name = Some(port_name.to_owned());
    let listens = ContainerPort { name, container_port: port.into(), ..ContainerPort::default() };
    (exporter.enabled == Some(true)).then(|| Container {
        name: "redis-exporter".into(),
        image: exporter.image.filter(|image| !image.is_empty()),
        image_pull_policy: exporter.image_pull_policy,
        args: exporter.args,
        env: Some(env),
        resources: exporter.resources,
        security_context: exporter.security_context,
        ports: Some(vec![listens]),
        ..Container::default()
    })
}
