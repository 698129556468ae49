//! The programs of a Kubernetes cluster: Kubernetes itself from conda-forge, and the container runtime from Debian.

use super::{conda, once, redis};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use std::path::PathBuf;

const CONDA_PACKAGES: [&str; 6] = [
    "coredns",
    "etcd",
    "kubernetes-client=1.34",
    "kubernetes-helm",
    "kubernetes-node=1.34",
    "kubernetes-server=1.34",
];
/// The last two provide the images of sidecars.
const DEBIAN_PACKAGES: [&str; 5] = [
    "containerd",
    "containernetworking-plugins",
    "runc",
    "busybox-static",
    "prometheus-redis-exporter",
];

/// The installed programs.
pub struct Programs {
    /// The directory of Kubernetes' programs and Helm.
    pub kubernetes: PathBuf,
    /// The root of the unpacked Debian packages.
    pub debian: PathBuf,
}

/// Finds the programs, and fetches those that are missing.
///
/// # Errors
/// Returns an error if a program cannot be fetched.
pub fn find() -> Outcome<Programs> {
    let _lock = super::lock("kubernetes")?;
    let prefix = workspace::target().join("kubernetes-1.34");
    let debian = workspace::target().join("containerd");
    if !prefix.join("bin/kubelet").is_file() {
        conda::install("Kubernetes", &prefix, &CONDA_PACKAGES)?;
    }
    let programs = [
        "usr/bin/containerd",
        "usr/sbin/runc",
        "usr/lib/cni/bridge",
        "bin/busybox",
        "usr/bin/prometheus-redis-exporter",
    ];
    if !programs.iter().all(|program| debian.join(program).is_file()) {
        once("containerd", || redis::unpack(&DEBIAN_PACKAGES, &debian).map_err(Failure::missing))?;
    }
    Ok(Programs { kubernetes: prefix.join("bin"), debian })
}
