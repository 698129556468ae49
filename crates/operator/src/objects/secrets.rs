//! Secrets that a group has though nobody wrote them: a password, and certificates that an authority of its own signed.
//!
//! They are made once. A secret of that name that is there already is somebody's, and stays as it is.

use super::{metadata, services};
use crate::group::{Group, Tls};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use std::collections::{BTreeMap, BTreeSet};
use thiserror::Error;
use transport::tls::authority::{self, Authority, Term};

/// Why a secret cannot be made.
#[derive(Debug, Error)]
pub enum NotMade {
    /// No certificate.
    #[error(transparent)]
    Certificate(#[from] authority::NotMade),
    /// No password.
    #[error("the system gives no random numbers: {0}")]
    Random(#[from] getrandom::Error),
}

/// The secrets to be created where there are none of their names. Each call makes others.
///
/// # Errors
/// The system gives no random numbers, or a host of the group is no name for a certificate.
pub fn secrets(group: &Group) -> Result<Vec<Secret>, NotMade> {
    let mut all = Vec::new();
    if let Some(password) = group.password.as_ref().filter(|password| password.is_made) {
        // Clients of Redis Enterprise find the address beside the password.
        let data = [
            (password.key.as_str(), word()?),
            ("port", group.port.to_string()),
            ("service_name", group.owner.name.clone()),
        ];
        all.push(secret(group, &password.secret, data.into()));
    }
    if let Some(tls) = group.tls.as_ref().filter(|tls| tls.is_made) {
        all.push(secret(group, &tls.secret, certificates(group, tls)?));
    }
    let internal = group.internal_secret();
    all.push(secret(group, &internal.secret, [(internal.key.as_str(), word()?)].into()));
    Ok(all)
}

/// 128 bits as letters that need no quotes anywhere.
fn word() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// The certificate names every service, and every pod that there may ever be.
fn certificates<'a>(group: &Group, tls: &'a Tls) -> Result<BTreeMap<&'a str, String>, NotMade> {
    let namespace = &group.owner.namespace;
    let subdomains: BTreeSet<String> =
        group.members().iter().map(|member| format!("*.{}", group.subdomain(member))).collect();
    let mut hosts = vec!["localhost".to_owned(), "127.0.0.1".into(), "::1".into()];
    for name in services::names(group).into_iter().chain(subdomains) {
        let domains = ["", ".svc", ".svc.cluster.local"];
        let mut qualified =
            BTreeSet::from(domains.map(|domain| format!("{name}.{namespace}{domain}")));
        qualified.insert(group.service_host(&name));
        hosts.extend(qualified);
        hosts.push(name);
    }
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let authority = Authority::new(&format!("authority of {}", group.owner.name))?;
    let issued = authority.issue(&group.owner.name, &hosts, Term::Open)?;
    let [certificate, key, trusted] = &tls.keys;
    Ok(BTreeMap::from([
        (certificate.as_str(), issued.certificate),
        (key.as_str(), issued.key),
        (trusted.as_str(), authority.certificate().to_owned()),
    ]))
}

fn secret(group: &Group, name: &str, data: BTreeMap<&str, String>) -> Secret {
    let bytes = |(key, text): (&str, String)| (key.to_owned(), ByteString(text.into_bytes()));
    Secret {
        metadata: metadata(group, name),
        data: Some(data.into_iter().map(bytes).collect()),
        ..Secret::default()
    }
}
