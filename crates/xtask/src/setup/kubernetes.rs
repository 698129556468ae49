//! The programs of a Kubernetes cluster out of conda-forge, in the folder `kubernetes` of the target folder.

use super::conda;
use crate::failure::{Outcome, ensure};
use crate::workspace;
use std::path::PathBuf;

/// What is wanted of conda-forge.
const PACKAGES: [&str; 4] = ["etcd", "kubernetes-client", "kubernetes-helm", "kubernetes-server"];
/// What must be there then.
const PROGRAMS: [&str; 6] =
    ["etcd", "helm", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl"];

/// The folder of the programs, which are fetched if they are not there.
///
/// # Errors
/// When they cannot be fetched.
pub fn find() -> Outcome<PathBuf> {
    let folder = workspace::target().join("kubernetes");
    let programs = folder.join("bin");
    let lacking = || PROGRAMS.iter().find(|name| !programs.join(name).is_file());
    if lacking().is_some() {
        conda::install("Kubernetes", &folder, &PACKAGES)?;
    }
    ensure(lacking().is_none(), || format!("conda-forge has no {:?}", lacking()))?;
    Ok(programs)
}
