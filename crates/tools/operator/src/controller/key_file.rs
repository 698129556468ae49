//! The operator's copy of the encryption key file, which pods mount instead of the user's Secret.
//!
//! A server cannot start without the keys of its files. The copy therefore ignores a missing or invalid original, and
//! retains a removed key until every server has rewritten its files. Pods that a rollback creates mount it too, because
//! their predecessors may already have encrypted the volumes.

use super::observe::Pods;
use super::secrets::{Data, data, text};
use super::servers::{PodAddress, Servers};
use super::{Failure, KubeWriter, last_valid, orphans};
use crate::consent::Refusal;
use crate::facts::KEY_FILE;
use crate::group::{Group, SecretKey};
use encryption::Keyring;
use futures_util::future::join_all;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use std::path::Path;

/// A key that is in the copy, but no longer in the user's Secret.
#[derive(Debug, PartialEq, Eq)]
struct RemovedKey<'a> {
    id: String,
    line: &'a str,
}

/// Reads and parses the user's key file.
///
/// # Errors
/// Returns [`Failure::Manifest`] if the file is missing or invalid.
pub(super) async fn read(api: &Api<Secret>, at: &SecretKey) -> Result<(String, Keyring), Failure> {
    let file = text(&data(api, &at.secret).await?, &at.secret, &at.key)?;
    let name = format!("{} of secret {}", at.key, at.secret);
    let keyring = Keyring::parse(&file, Path::new(&name))
        .map_err(|error| Failure::Manifest(error.to_string()))?;
    Ok((file, keyring))
}

/// Updates the copy, and makes the group's new pods mount it.
///
/// # Errors
/// Returns an error if a request to the API server fails, or if the key file is invalid and has no copy.
pub(super) async fn update_copy(
    writer: &KubeWriter,
    group: &mut Group,
    servers: &Servers,
    pods: &Pods,
) -> Result<(), Failure> {
    let Some(at) = &group.operations.encryption else { return Ok(()) };
    let api: Api<Secret> = Api::namespaced(writer.client.clone(), &group.owner.namespace);
    let name = group.keys_copy();
    let copy =
        api.get_opt(&name).await?.filter(|copy| orphans::belongs_to(&copy.metadata, &group.owner));
    let previous = copy.and_then(|copy| text(&copy.data?, &name, KEY_FILE).ok());
    let problem = match read(&api, at).await {
        Ok((mut file, keyring)) => {
            let mut removed = removed_keys(previous.as_deref().unwrap_or_default(), &keyring);
            let dependent = dependent_server(group, servers, pods, &removed).await;
            removed.retain(|_| dependent.is_some());
            for key in &removed {
                file = format!("{file}\n{}", key.line);
            }
            let files = Data::from([(KEY_FILE.to_owned(), ByteString(file.into()))]);
            last_valid::update(writer, &api, group, &name, &files, |_| true).await?;
            dependent.zip(removed.first()).map(|(server, key)| {
                format!(
                    "cannot remove the encryption key {} yet: {server} may have files that need it; run `kubectl redoubt \
                     restart` to rewrite them",
                    key.id
                )
            })
        }
        Err(Failure::Manifest(cause)) if previous.is_some() => {
            Some(format!("{cause}; the previous keys stay in effect until it is corrected"))
        }
        // Running pods of an earlier release must still be repaired. The kubelet or the server reports the Secret.
        Err(Failure::Manifest(_)) if !pods.observed.is_empty() => return Ok(()),
        Err(failure) => return Err(failure),
    };
    group.refusals.extend(problem.map(|message| Refusal { reason: "InvalidSecret", message }));
    group.mounted_keys = Some(SecretKey { secret: name, key: KEY_FILE.into(), is_made: false });
    Ok(())
}

/// Returns the keys of the key file `previous` that `keyring` lacks.
fn removed_keys<'a>(previous: &'a str, keyring: &Keyring) -> Vec<RemovedKey<'a>> {
    let removed = |line| {
        let id = Keyring::parse(line, Path::new(KEY_FILE)).ok()?.active_id()?;
        (!keyring.contains(id)).then(|| RemovedKey { id: id.to_string(), line })
    };
    previous.lines().filter_map(removed).collect()
}

/// Returns a server that may need one of the `removed` keys, which includes any server that does not respond.
async fn dependent_server(
    group: &Group,
    servers: &Servers,
    pods: &Pods,
    removed: &[RemovedKey<'_>],
) -> Option<String> {
    removed.first()?;
    let members = group.members().into_iter().filter(|member| !member.is_witness);
    let checks = members.map(|member| async {
        let info = persistence_info(servers, pods.addresses.get(&member.name)).await;
        info.is_none_or(|info| needs_any(&info, removed)).then_some(member.name)
    });
    join_all(checks).await.into_iter().flatten().next()
}

async fn persistence_info(servers: &Servers, at: Option<&PodAddress>) -> Option<String> {
    let servers = servers.clone();
    let at = at?.clone();
    let query = move || {
        let reply = servers.connect(&at).ok()?.call(&["INFO", "persistence"]).ok()?;
        Some(reply.as_text()?.into_owned())
    };
    tokio::task::spawn_blocking(query).await.ok()?
}

/// Returns whether a server with this `INFO persistence` may have a file with one of the `removed` keys. A server without
/// encryption, or of a release that does not report its keys, lacks the fields.
fn needs_any(info: &str, removed: &[RemovedKey<'_>]) -> bool {
    let field = |name| client::info::field(info, name);
    field("loading") != Some("0")
        || field("encryption_files_to_rotate").is_some_and(|count| count != "0")
        || removed.iter().any(|key| field("encryption_key_id") == Some(&key.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keyring(text: &str) -> Keyring {
        Keyring::parse(text, Path::new("keys")).unwrap()
    }

    #[test]
    fn a_key_counts_as_removed_only_if_no_line_has_it() {
        let [a, b, c] = ["a", "b", "c"].map(|digit| digit.repeat(64));
        let previous = format!("plaintext\r\n# old\r\n{a}\r\n\r\n{b}");
        for (requested, expected) in [
            (format!("{c}\n{b}\n{}", a.to_uppercase()), vec![]),
            (format!("{b}\n# {a}"), vec![&a]),
            (c, vec![&a, &b]),
        ] {
            let removed = removed_keys(&previous, &keyring(&requested));
            assert_eq!(removed.iter().map(|key| key.line).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_removed_key_is_needed_until_the_server_has_rewritten_its_files() {
        let [old, new] = ["a", "b"].map(|digit| digit.repeat(64));
        let removed = removed_keys(&old, &keyring(&new));
        let [old_id, new_id] = [&old, &new].map(|key| keyring(key).active_id().unwrap());
        for (loading, id, files, expected) in [
            (0, old_id, 0, true),
            (0, new_id, 2, true),
            (1, new_id, 0, true),
            (0, new_id, 0, false),
        ] {
            let info = format!(
                "loading:{loading}\r\nencryption_key_id:{id}\r\nencryption_files_to_rotate:{files}\r\n"
            );
            assert_eq!(needs_any(&info, &removed), expected, "{info}");
        }
        assert!(!needs_any("loading:0\r\n", &removed));
    }
}
