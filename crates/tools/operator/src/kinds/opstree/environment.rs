//! The variables in `env` that the entry point of `OpsTree`'s image turns into settings.

use super::super::fields::Fields;
use super::super::{ManifestError, protection, settings};
use crate::group::{Group, SecretKey};
use k8s_openapi::api::core::v1::EnvVar;

/// Variables that enable TLS or ACLs, or that name a further configuration file.
const PROTECTIVE: [&str; 4] = ["TLS_MODE", "ACL_MODE", "ACL_FILE_PATH", "EXTERNAL_CONFIG_FILE"];
/// Variables that become settings.
const SETTINGS: [&str; 4] =
    ["PERSISTENCE_ENABLED", "CLUSTER_NODE_TIMEOUT", "REDIS_MAX_MEMORY", "DATA_DIR"];
/// Variables for what the operator manages.
const MANAGED: [&str; 4] = ["NODE_CONF_DIR", "NODEPORT", "REDIS_PORT", "SETUP_MODE"];

/// Applies the variables to `group`. They also stay in the container's environment.
pub(super) fn apply(fields: &mut Fields, group: &mut Group) -> Result<(), ManifestError> {
    group.password = password(fields)?.or(group.password.take());
    for EnvVar { name, value, value_from } in fields.peek::<Vec<EnvVar>>("env").unwrap_or_default()
    {
        let path = format!("env.{name}");
        let lines = match (name.as_str(), value.as_deref()) {
            ("PERSISTENCE_ENABLED", Some("true")) if group.claim.is_none() => {
                super::PERSISTENCE.to_vec()
            }
            ("PERSISTENCE_ENABLED", Some("false")) => vec![("appendonly", "no")],
            ("CLUSTER_NODE_TIMEOUT", Some(value)) => vec![("cluster-node-timeout", value)],
            ("REDIS_MAX_MEMORY", Some(value)) => vec![("maxmemory", value)],
            ("DATA_DIR", Some(value)) => vec![("dir", value)],
            (name, _) if SETTINGS.contains(&name) && value_from.is_some() => {
                return Err(fields.refused(
                    &path,
                    "cannot be read from valueFrom; give the value in the manifest",
                ));
            }
            ("TLS_MODE", Some("true")) if group.tls.is_some() => continue,
            ("ACL_MODE", Some("true")) if group.users.is_some() => continue,
            (name, value) if PROTECTIVE.contains(&name) && value != Some("false") => {
                return Err(fields.refused(&path, protection::UNSUPPORTED));
            }
            (name, _) if MANAGED.contains(&name) => {
                fields.unserved(&path);
                continue;
            }
            _ => continue,
        };
        group.settings.extend(settings::allowed(fields, &path, settings::of_pairs(&lines))?);
    }
    Ok(())
}

/// Returns the secret of the variable `REDIS_PASSWORD`.
pub(super) fn password(fields: &Fields) -> Result<Option<SecretKey>, ManifestError> {
    let variables = fields.peek::<Vec<EnvVar>>("env").unwrap_or_default();
    let is_set = |variable: &EnvVar| {
        variable.value_from.is_some()
            || variable.value.as_ref().is_some_and(|value| !value.is_empty())
    };
    let found =
        variables.into_iter().rfind(|variable| variable.name == "REDIS_PASSWORD").filter(is_set);
    let Some(variable) = found else { return Ok(None) };
    let reason =
        "must come from a secret; use valueFrom.secretKeyRef or kubernetesConfig.redisSecret";
    let source = variable.value_from.and_then(|source| source.secret_key_ref);
    let source = source.ok_or_else(|| fields.refused("env.REDIS_PASSWORD", reason))?;
    Ok(Some(SecretKey { secret: source.name, key: source.key, is_made: false }))
}
