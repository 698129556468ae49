//! `cargo xtask setup`: fetches what the tests need beyond Rust.
//!
//! Servers, tools and client libraries go into the target directory: from Debian's packages without installing them, from
//! conda-forge, and from each language's registry. Only valgrind, nftables, iproute2, openssl and curl are installed on the
//! host. Nothing is fetched twice.
//!
//! If something cannot be fetched (without root, apt-get, micromamba or a network), the tests that need it are skipped.

pub mod browser;
pub mod clients;
mod conda;
pub mod endpoint;
pub mod kubernetes;
pub mod kvrocks;
pub mod lossless;
pub mod peers;
pub mod previous;
pub mod promtool;
pub mod redis;
pub mod release;
pub mod search;
pub mod standalone;
pub mod stores;
pub mod twemproxy;
pub mod valgrind;
pub mod workers;

use crate::failure::{Failure, Outcome};
use crate::verdicts::Verdicts;
use crate::{run, workspace};
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;
use std::fs::File;

/// Failed installations by name. Each is attempted only once, because an attempt without a network is slow.
static FAILED: Mutex<BTreeMap<&str, Failure>> = Mutex::new(Rank::Leaf, BTreeMap::new());

/// Fetches all test dependencies.
pub fn everything(verdicts: &mut Verdicts) {
    for peer in peers::Peer::ALL {
        verdicts.outcome(&format!("setup: {}", peer.name()), peer.program().map(drop));
    }
    verdicts.outcome("setup: valgrind", valgrind::prepare());
    verdicts.outcome("setup: nftables", nftables());
    verdicts.outcome("setup: openssl and curl", example_tools());
    verdicts.outcome("setup: kubernetes", kubernetes::find().map(drop));
    verdicts.outcome("setup: promtool", promtool::find().map(drop));
    verdicts.outcome("setup: seaweedfs", stores::seaweedfs().map(drop));
    verdicts.outcome("setup: azurite", stores::azurite().map(drop));
    verdicts.outcome("setup: age", stores::age().map(drop));
    verdicts.outcome("setup: celery and rq", workers::python().map(drop));
    verdicts.outcome("setup: bullmq", workers::bullmq());
    verdicts.outcome("setup: chromium", browser::chromium().map(drop));
    verdicts.outcome("setup: porcupine", lossless::checker().map(drop));
    for client in clients::ALL {
        verdicts.outcome(&format!("setup: {}", client.library()), client.prepare());
    }
}

/// Installs `nft` and `ip`, which partition networks, unless they are present.
///
/// # Errors
/// Returns an error if the packages cannot be installed.
pub fn nftables() -> Outcome {
    if run::exists("nft") && run::exists("ip") {
        return Ok(());
    }
    apt_install(&["iproute2", "nftables"])
}

/// Installs the tools that the examples in the manual need, unless they are present.
///
/// # Errors
/// Returns an error if the packages cannot be installed.
pub fn example_tools() -> Outcome {
    let tools = [("openssl", "openssl"), ("curl", "curl"), ("ip", "iproute2")];
    let missing = tools.into_iter().filter(|(program, _)| !run::exists(program));
    let packages: Vec<_> = missing.map(|(_, package)| package).collect();
    if packages.is_empty() { Ok(()) } else { apt_install(&packages) }
}

/// Runs `prepare` for the dependency `name`, unless it has failed before.
fn once(name: &'static str, prepare: impl FnOnce() -> Outcome) -> Outcome {
    let known = FAILED.lock().get(name).cloned();
    let outcome = known.map_or_else(prepare, Err);
    if let Err(failure) = &outcome {
        FAILED.lock().insert(name, failure.clone());
    }
    outcome
}

/// Locks the installation called `name` against other threads and processes until the result is dropped.
///
/// # Errors
/// Returns an error if the lock file cannot be created.
fn lock(name: &str) -> Outcome<File> {
    let file = File::create(workspace::target().join(format!("setup-{name}.lock")))?;
    file.lock()?;
    Ok(file)
}

/// Installs Debian packages, which requires root.
///
/// # Errors
/// Returns an error if apt-get is missing or fails. Tests that need the packages are skipped.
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
