//! Detaches a volume that was copied from a group in another namespace, as a restore with a namespace mapping does.
//!
//! Its files name the pods of the original group, which may still be running and would accept the copy as one of its members.

use super::files;
use super::paths::Paths;
use super::previous_run;
use std::fs;

/// The directives with which a server has announced its own host name.
const ANNOUNCEMENTS: [&str; 2] = ["sentinel announce-ip ", "cluster-announce-hostname "];

/// Returns the Service and the namespace in a name of the form `POD.SERVICE.NAMESPACE.svc`, with or without a domain.
fn scope(host: &str) -> Option<(&str, &str)> {
    let labels: Vec<&str> = host.trim_matches('"').split('.').collect();
    let [_, service, namespace, "svc", ..] = labels[..] else { return None };
    Some((service, namespace))
}

/// Checks that `host`, the configured name of this pod, is in the pod's `namespace`.
///
/// # Errors
/// Returns a message while the configuration is a copy of that of the original group.
pub(super) fn check_namespace(host: &str, namespace: Option<&str>) -> Result<(), String> {
    match scope(host).zip(namespace) {
        Some(((_, configured), own)) if configured != own => Err(format!(
            "the group configuration is for the namespace {configured}; waiting for the operator to update it"
        )),
        _ => Ok(()),
    }
}

/// Makes the files of an earlier run refer to the pods in the namespace of `host`, which is the name of this pod.
///
/// # Errors
/// Returns a message if a file cannot be written, or the volume is that of a voter, whose log names the original voters.
pub(super) fn detach(paths: &Paths, host: &str) -> Result<(), String> {
    let conf = fs::read_to_string(paths.server_conf()).unwrap_or_default();
    let announced = |line| ANNOUNCEMENTS.iter().find_map(|start| str::strip_prefix(line, start));
    let scopes = conf.lines().find_map(announced).and_then(scope).zip(scope(host));
    let Some(((service, original), (_, own))) = scopes.filter(|(old, new)| old.1 != new.1) else {
        return Ok(());
    };
    if previous_run::is_voter(paths) {
        return Err(format!(
            "cannot use the volume: it is a copy from a lossless group in the namespace {original}; restore it \
             into that namespace, or restore a backup of the group into new volumes"
        ));
    }
    let old = format!(".{service}.{original}.svc");
    let new = format!(".{service}.{own}.svc");
    let nodes = paths.data().join("nodes.conf");
    // The server's file comes last, so that an interrupted change is repeated.
    for path in [&nodes, &paths.sentinel_state(), &paths.server_conf()] {
        let Ok(mut text) = fs::read_to_string(path) else { continue };
        if *path == nodes {
            text = text.split_inclusive('\n').map(without_address).collect();
        }
        files::write(path, &text.replace(&old, &new))?;
    }
    Ok(())
}

/// Removes the IP address of another node from a line of `nodes.conf`. The agent then finds the node by its name.
fn without_address(line: &str) -> String {
    let fields = line.split_once(' ').and_then(|(id, rest)| Some((id, rest.split_once(',')?.1)));
    match fields {
        Some((id, rest)) if !line.starts_with("vars ") && !line.contains("myself") => {
            format!("{id} :0@0,{rest}")
        }
        _ => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_of_another_namespace_is_not_used() {
        assert!(check_namespace("db-0.db.a.svc.cluster.local", Some("b")).is_err());
        assert_eq!(check_namespace("db-0.db.a.svc.cluster.local", Some("a")), Ok(()));
        assert_eq!(check_namespace("127.0.0.1", Some("b")), Ok(()));
    }

    #[test]
    fn a_copy_refers_to_no_pod_of_the_original() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::new(root.path());
        let nodes = paths.data().join("nodes.conf");
        let originals = [
            (
                paths.server_conf(),
                "replicaof db-1.db.a.svc 1\nsentinel announce-ip db-0.db.a.svc\n",
            ),
            (paths.sentinel_state(), "sentinel monitor m db-1.db.a.svc 1 2\n"),
            (
                nodes.clone(),
                "e7 10.0.0.2:1@2,db-1.db.a.svc master - 0 0 2 connected 5\nvars x 1,2\n",
            ),
        ];
        fs::create_dir_all(paths.data()).unwrap();
        for (path, text) in &originals {
            fs::write(path, text).unwrap();
        }
        let read = || originals.clone().map(|(path, _)| fs::read_to_string(path).unwrap());
        detach(&paths, "db-0.db.a.svc.cluster.local").unwrap();
        assert_eq!(read(), originals.clone().map(|(_, text)| text));
        let vote = paths.data().join("redoubt.vote");
        fs::write(&vote, "").unwrap();
        assert!(detach(&paths, "db-0.db.b.svc").unwrap_err().contains("in the namespace a;"));
        fs::remove_file(vote).unwrap();
        detach(&paths, "db-0.db.b.svc").unwrap();
        let expected = [
            "replicaof db-1.db.b.svc 1\nsentinel announce-ip db-0.db.b.svc\n",
            "sentinel monitor m db-1.db.b.svc 1 2\n",
            "e7 :0@0,db-1.db.b.svc master - 0 0 2 connected 5\nvars x 1,2\n",
        ];
        assert_eq!(read(), expected);
    }
}
