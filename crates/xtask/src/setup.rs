//! `cargo xtask setup`: fetches what the tests need beyond Rust.
//!
//! Servers, tools and client libraries go into the target directory: from Debian's packages without installing them, from
//! conda-forge, and from each language's registry. Only valgrind and nftables are installed on the host. Nothing is fetched
//! twice. If something cannot be fetched (without root, apt-get, micromamba or a network), the tests that need it are skipped.

pub mod clients;
mod conda;
pub mod kubernetes;
pub mod peers;
pub mod promtool;
pub mod stock;
pub mod stores;
pub mod valgrind;
pub mod workers;

use crate::failure::{Failure, Outcome};
use crate::verdicts::Verdicts;
use crate::{run, workspace};
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;
use std::fs::File;

/// What was not to be had. Without a network each try takes long, so there is one.
static LACKING: Mutex<BTreeMap<&str, Failure>> = Mutex::new(Rank::Leaf, BTreeMap::new());

/// Fetches everything.
pub fn everything(verdicts: &mut Verdicts) {
    for peer in peers::Peer::ALL {
        verdicts.outcome(&format!("setup: {}", peer.name()), peer.program().map(drop));
    }
    verdicts.outcome("setup: valgrind", valgrind::prepare());
    verdicts.outcome("setup: nftables", nftables());
    verdicts.outcome("setup: kubernetes", kubernetes::find().map(drop));
    verdicts.outcome("setup: promtool", promtool::find().map(drop));
    verdicts.outcome("setup: seaweedfs", stores::seaweedfs().map(drop));
    verdicts.outcome("setup: azurite", stores::azurite().map(drop));
    verdicts.outcome("setup: age", stores::age().map(drop));
    verdicts.outcome("setup: celery and rq", workers::python().map(drop));
    verdicts.outcome("setup: bullmq", workers::bullmq());
    for client in clients::ALL {
        verdicts.outcome(&format!("setup: {}", client.library()), client.prepare());
    }
}

/// Installs `nft` and `ip`, which partition networks, unless they are present.
///
/// # Errors
/// When they cannot be installed.
pub fn nftables() -> Outcome {
    if run::exists("nft") && run::exists("ip") {
        return Ok(());
    }
    apt_install(&["iproute2", "nftables"])
}

/// Runs `prepare` for what is called `name`, unless that has failed before.
fn once(name: &'static str, prepare: impl FnOnce() -> Outcome) -> Outcome {
    let known = LACKING.lock().get(name).cloned();
    let outcome = known.map_or_else(prepare, Err);
    if let Err(failure) = &outcome {
        LACKING.lock().insert(name, failure.clone());
    }
    outcome
}

/// Locks the installation called `name` against other threads and processes until the result is dropped.
///
/// # Errors
/// When the lock file cannot be created.
fn lock(name: &str) -> Outcome<File> {
    let file = File::create(workspace::target().join(format!("setup-{name}.lock")))?;
    file.lock()?;
    Ok(file)
}

/// Installs Debian packages, which needs to be root.
///
/// # Errors
/// When apt-get is missing or refuses: the machine then lacks them.
pub fn apt_install(packages: &[&str]) -> Outcome {
    println!("  installing {}", packages.join(" "));
    let mut arguments = vec!["install", "-y", "-qq", "--no-install-recommends"];
    arguments.extend(packages);
    let installed = run::quietly("apt-get", &["update", "-qq"])
        .and_then(|()| run::quietly("apt-get", &arguments));
    installed.map_err(|failure| {
        Failure::new(format!("{} is missing; {failure}", packages.join(" "))).missing()
    })
}
