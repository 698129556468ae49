//! Recognizes fields and settings that protect data or access. The operator enforces them or rejects the manifest.
//!
//! Forks and newer versions of other operators add unknown fields, so fields are recognized by their names.

use super::ManifestError;
use super::fields::{Fields, plain};
use crate::facts::{DATA_DIR, TLS_DIR};
use crate::group::{Group, SERVER_CONTAINER};
use serde_json::Value;
use std::path::Path;

/// The reason for rejecting such a field.
pub(super) const UNSUPPORTED: &str =
    "protects data or access, and is not supported; remove it to run without that protection";

/// Words that mark a field or a command-line argument as protective.
const WORDS: [&str; 18] = [
    "acl",
    "aclfile",
    "auth",
    "authentication",
    "cert",
    "certificate",
    "certificates",
    "credential",
    "credentials",
    "encryption",
    "ldap",
    "mtls",
    "password",
    "requirepass",
    "secret",
    "ssl",
    "tls",
    "users",
];
/// Fields that hold free-form keys, or that configure only the kubelet.
const EXEMPT: [&str; 4] = ["annotations", "labels", "probe", "pull"];

/// Returns whether an unsupported field requests protection.
pub(super) fn is_protective_field(path: &str, value: &Value) -> bool {
    let has = |text: &str, list: &[&str]| words(text).iter().any(|word| list.contains(&&**word));
    match value {
        _ if has(path, &EXEMPT) => false,
        Value::Object(fields) if fields.get("enabled") == Some(&Value::Bool(false)) => false,
        Value::Object(fields) => {
            fields.iter().any(|(name, value)| is_protective_field(&format!("{path}.{name}"), value))
        }
        Value::Array(values) => values.iter().any(|value| is_protective_field(path, value)),
        scalar => plain(scalar).is_some_and(|text| {
            let is_off = ["", "no", "false", "disabled"].contains(&text.as_str());
            !is_off && (has(path, &WORDS) || has(path, &["command", "args"]) && has(&text, &WORDS))
        }),
    }
}

/// Splits at punctuation and in camel case, and converts to lower case.
fn words(text: &str) -> Vec<String> {
    let characters: Vec<char> = text.chars().collect();
    let mut spaced = String::new();
    for (at, character) in characters.iter().enumerate() {
        let is_lower = |at: usize| characters.get(at).is_some_and(char::is_ascii_lowercase);
        if character.is_ascii_uppercase() && (is_lower(at.wrapping_sub(1)) || is_lower(at + 1)) {
            spaced.push(' ');
        }
        spaced.push(if character.is_ascii_alphanumeric() {
            character.to_ascii_lowercase()
        } else {
            ' '
        });
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Returns whether a setting of `redis.conf` restricts access. `name` is in lower case.
pub(super) fn is_protective_setting(name: &str) -> bool {
    ["user", "rename-command", "protected-mode", "sentinel-open-discovery"].contains(&name)
        || ["tls-", "acl-", "enable-"].iter().any(|start| name.starts_with(start))
}

/// Refuses TLS settings in a group without certificates, which would serve plaintext, and settings that name other certificates
/// than those of the manifest's TLS field, which the agent would override.
pub(super) fn check_tls_settings(group: &Group) -> Result<(), ManifestError> {
    const FILES: [&str; 3] = ["tls-cert-file", "tls-key-file", "tls-ca-cert-file"];
    for (name, value) in group.settings.iter().chain(&group.replica_settings) {
        let name = name.to_ascii_lowercase();
        let value = value.trim_matches('"');
        if !name.starts_with("tls-") || ["", "no", "0"].contains(&value) {
            continue;
        }
        // `OpsTree`'s operator mounts the secret at /tls.
        let is_mounted =
            |key: &str| ["/tls", TLS_DIR].iter().any(|at| value == format!("{at}/{key}"));
        let reason = match (&group.tls, FILES.iter().position(|file| *file == name)) {
            (None, _) => {
                "has no effect without TLS; name a secret with certificates in the manifest's TLS field"
            }
            (Some(tls), Some(at)) if !is_mounted(&tls.keys[at]) => {
                "conflicts with the manifest's TLS field; put the file into that secret and remove the setting"
            }
            _ => continue,
        };
        return Err(ManifestError { path: format!("setting {name}"), reason: reason.into() });
    }
    Ok(())
}

/// Refuses a manifest that stores its data on a volume of its own mounts, because the server would not write there.
pub(super) fn check_data_directory(fields: &Fields, group: &Group) -> Result<(), ManifestError> {
    let reason = "the data directory is on an extra volume; request storage with the manifest's volume claim template instead";
    let servers =
        group.pod.containers.iter().filter(|container| container.name == SERVER_CONTAINER);
    for mount in servers.flat_map(|container| container.volume_mounts.iter().flatten()) {
        if Path::new(&mount.mount_path) == Path::new(DATA_DIR) {
            return Err(ManifestError {
                path: format!("volume mount {}", mount.name),
                reason: reason.into(),
            });
        }
        let mut directories = fields.data_directories.iter();
        if let Some((path, _)) =
            directories.find(|(_, at)| Path::new(at).starts_with(&mount.mount_path))
        {
            return Err(fields.refused(path, reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn protective_fields_are_recognized_by_name() {
        for (path, value, expected) in [
            ("tls", json!({ "certManager": { "issuerRef": { "name": "ca" } } }), true),
            ("redis.TLSConfig", json!({ "name": "a" }), true),
            ("sentinel.auth", json!({ "secretPath": "a" }), true),
            ("redis.extraEnv", json!([{ "valueFrom": { "secretKeyRef": { "name": "a" } } }]), true),
            ("redis.command", json!(["sh", "-c", "redis-server --requirepass a"]), true),
            ("dataInternodeEncryption", json!(true), true),
            ("dataInternodeEncryption", json!(false), false),
            ("tls", json!({ "enabled": false, "secretName": "a" }), false),
            ("redis.command", json!(["sh", "-c", "redis-server"]), false),
            ("sentinel.serviceAnnotations", json!({ "lb/ssl-cert": "a" }), false),
            ("livenessProbe", json!({ "exec": { "command": ["cli", "-a", "$PASSWORD"] } }), false),
            ("oracleAuthor", json!("a"), false),
        ] {
            assert_eq!(is_protective_field(path, &value), expected, "{path} {value}");
        }
    }
}
