//! `cargo xtask kubernetes`: runs scenarios on a real Kubernetes cluster on this host.
//!
//! The task starts the cluster and runs itself again inside it, where Services and DNS names work. Each scenario has
//! its own namespace, which enforces the Pod Security Standard "restricted".

mod address_reuse;
mod backups;
mod changes;
mod clients;
mod cluster;
mod conflicts;
mod drills;
mod examples;
mod flash;
mod health;
mod images;
mod isolation;
mod key_file;
mod login;
mod lossless;
mod mistakes;
mod namespace;
mod operator;
mod operator_crashes;
mod password_switch;
mod phases;
mod placement;
mod plain;
mod policies;
mod protection;
mod retained;
mod secrets;
mod sites;
mod strict;
mod workload;
mod writer;

use base::clock;
use harness::failure::{Failure, Outcome, ensure};
use harness::image;
use harness::program::{Kind, Program};
use harness::verdicts::Verdicts;
use harness::{build, setup, workspace};
use namespace::Namespace;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, thread};

/// The option with which the task runs itself inside the cluster.
const INSIDE: &str = "--inside";
/// The factor by which clients may wait longer in `cargo xtask test`, where other suites run at the same time.
const GAP_FACTOR: u64 = 10;
/// The scenarios of `cargo xtask test`.
const QUICK: &str = "quick-start,primary-killed,guide-cluster";
/// The scenario that runs only with `--previous-image`.
const UPGRADE: &str = "upgrade";

type Scenario = (&'static str, fn(&Namespace) -> Outcome);

/// Scenarios that stay within their namespace.
const CONCURRENT: &[Scenario] = &[
    ("quick-start", examples::quick_start),
    ("guide-failover", examples::failover),
    ("guide-cluster", examples::cluster),
    ("guide-enterprise", examples::enterprise),
    ("guide-chart", examples::chart),
    ("plain-pods", plain::serve),
    ("primary-killed", drills::killed),
    ("primary-deleted", drills::deleted),
    ("all-deleted", drills::all_deleted),
    ("primary-isolated", isolation::partitioned),
    ("hung-server", drills::hung),
    ("crashing-sidecar", health::crashing_sidecar),
    ("corrected-sidecar", health::corrected_sidecar),
    ("orphaned", health::orphaned),
    ("shards-lost", health::shards_lost),
    ("cluster-deleted", health::cluster_deleted),
    ("new-image", drills::rolled),
    ("bad-image", drills::rolled_badly),
    ("setting", drills::set),
    ("volume", drills::grown),
    ("scaled", drills::scaled),
    ("shards", changes::shards),
    ("fixed-volume", changes::fixed_volume),
    ("maintenance", policies::maintenance),
    ("shared-settings", policies::shared_settings),
    ("autoscaling", policies::autoscaling),
    ("encryption", policies::encrypted_with_json_logs),
    ("password", secrets::password),
    ("another-password", secrets::another_password),
    ("password-switched", password_switch::own),
    ("password-switched-failover", password_switch::failover),
    ("password-switched-cluster", password_switch::cluster),
    ("password-switched-enterprise", password_switch::enterprise),
    ("certificate", secrets::certificate),
    ("default-user-off", protection::default_user_off),
    ("sentinel-password", protection::sentinel_password),
    ("foreign-tls", protection::foreign_tls),
    ("volume-contents", protection::volume_contents),
    ("strangers", conflicts::left_alone),
    ("name-conflict", conflicts::name_conflict),
    ("strict-namespace", strict::namespace),
    ("other-site", sites::followed),
    ("standby-group", sites::standby_group),
    ("standby-cluster", sites::standby_cluster),
    ("active-active", sites::active_active),
    ("bootstrap-node", sites::bootstrapped),
    ("lossless-failures", lossless::failures),
    ("lossless-conversion", lossless::conversion),
    ("lossless-scaled", lossless::scaled),
    ("lossless-cluster", lossless::cluster),
    ("lossless-restore", lossless::restored),
    ("backup", backups::restored),
    ("tls-switched", phases::tls),
    ("tls-switched-cluster", phases::cluster_tls),
    ("first-password", phases::first_password),
    ("storage-added", phases::storage_added),
    ("storage-class", phases::storage_class),
    ("shards-regrown", retained::regrown),
    ("recreated-autoscaled", retained::autoscaled),
    ("recreated-restored", retained::restored),
    ("backup-store", retained::backup_store),
    ("helm-waits", mistakes::helm_waits),
    ("kubectl-waits", mistakes::kubectl_waits),
    ("refused-edits", mistakes::refused_edits),
    ("invalid-secrets", mistakes::invalid_secrets),
    ("key-file", key_file::mistakes),
    ("reclaimed", retained::reclaimed),
    ("connections", placement::connections),
    ("connections-cluster", placement::cluster_connections),
];

/// Scenarios that disturb nodes, the API server or the operator, or that need all CPUs.
const EXCLUSIVE: &[Scenario] = &[
    ("backup-s3", backups::in_object_store),
    ("memory-limit", changes::memory_limit),
    ("flash", flash::replaced_pods),
    ("clients", clients::through_service),
    ("without-operator", drills::without_operator),
    ("without-api-server", drills::without_api_server_for_a_moment),
    ("service-without-api-server", drills::forwarded),
    ("minute-without-api-server", drills::without_api_server),
    ("blocked-api-server", strict::blocked_api_server),
    ("addresses", address_reuse::swapped),
    ("backup-cluster", backups::resharded),
    ("operator-killed", operator_crashes::survived),
    ("silent-node", drills::node_silent),
    ("zones", policies::zones),
    ("node-drained", placement::drained),
    ("primaries-spread", placement::spread),
    ("cpus-saturated", health::saturated),
    ("primaries-lost", health::primaries_lost),
    ("hung-kubelet", health::hung_kubelet),
    ("hung-kubelet-lossless", health::hung_kubelet_lossless),
    ("majority-cut-off", isolation::majority_cut_off),
    ("last-server", isolation::last_server),
    ("default-node-lost", health::node_lost),
    ("cluster-node-lost", health::cluster_node_lost),
    ("node-lost", drills::node_lost),
    (UPGRADE, clients::upgrade),
    // Last, because the Deployment controller stays busy for minutes afterwards.
    ("many-deployments", strict::many_deployments),
];

/// The options of the task.
#[derive(clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct Arguments {
    /// Run the scenarios of CI
    #[arg(long = "quick")]
    is_quick: bool,
    /// Run these comma-separated scenarios
    #[arg(long)]
    only: Option<String>,
    /// The number of scenarios that run at the same time
    #[arg(long, default_value = "3")]
    jobs: NonZeroUsize,
    /// The path of the server binary
    #[arg(long)]
    program: Option<String>,
    /// The image to test
    #[arg(long = "image")]
    archive: Option<String>,
    /// The image archive to upgrade from
    #[arg(long = "previous-image")]
    previous: Option<String>,
    /// Use the existing binaries
    #[arg(long = "no-build")]
    is_built: bool,
    /// List the scenarios
    #[arg(long = "list")]
    is_list: bool,
    /// Open a shell in the cluster instead
    #[arg(long = "shell")]
    is_shell: bool,
    /// The task runs in its own namespace
    #[arg(long = "inside", hide = true)]
    is_inside: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if this host cannot run the cluster, or a scenario fails.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments {
        is_quick,
        only,
        jobs,
        program,
        archive,
        previous,
        is_built,
        is_list,
        is_shell,
        is_inside,
    } = arguments;
    let only = only.or(is_quick.then(|| QUICK.to_owned()));
    let known: Vec<&str> = CONCURRENT.iter().chain(EXCLUSIVE).map(|(name, _)| *name).collect();
    let mut names = only.as_ref().map_or_else(|| known.clone(), |only| only.split(',').collect());
    names.retain(|name| *name != UPGRADE || previous.is_some() || only.is_some());
    if let Some(unknown) = names.iter().find(|name| !known.contains(name)) {
        return Err(Failure::new(format!("unknown scenario \"{unknown}\"; see --list")));
    }
    if is_list {
        println!("{}", known.join("\n"));
        return Ok(());
    }
    if is_inside {
        return run(&names, jobs.get(), if is_quick { GAP_FACTOR } else { 1 });
    }
    ensure(!names.contains(&UPGRADE) || previous.is_some(), || {
        format!("{UPGRADE} needs --previous-image")
    })?;
    let cgroups = cluster::cgroups()?;
    if !is_built {
        build::binaries()?;
    }
    prepare_clients(&names)?;
    let archive =
        archive.map_or_else(|| development_image(program.as_deref()), |path| Ok(path.into()))?;
    let mut images = images::all(&std::path::absolute(archive)?)?;
    images.extend(previous.map(|path| ("redoubt:previous".to_owned(), path.into())));
    let xtask = env::current_exe()?.display().to_string();
    let mut command =
        vec![xtask, "kubernetes".into(), INSIDE.into(), "--only".into(), names.join(",")];
    command.push(format!("--jobs={jobs}"));
    command.extend(is_quick.then(|| "--quick".to_owned()));
    cluster::run(&cgroups, &images, &if is_shell { vec!["bash".to_owned()] } else { command })
}

/// Fetches what the scenarios run besides Kubernetes. The cluster has no network access.
fn prepare_clients(names: &[&str]) -> Outcome {
    if names.contains(&"backup-s3") {
        setup::stores::seaweedfs()?;
    }
    if names.contains(&"clients") || names.contains(&"maintenance") {
        setup::clients::present()?;
        setup::clients::redis_py_5()?;
    }
    Ok(())
}

/// Builds the image of `cargo xtask image`, with the server at `program` and the development build of the operator.
fn development_image(program: Option<&str>) -> Outcome<PathBuf> {
    let server =
        Program::chosen(program.map(AsRef::as_ref), Kind::Redoubt)?.command().get_program().into();
    let programs = [server, workspace::target().join("debug/redoubt-operator")];
    image::write(
        &workspace::scratch("kubernetes-redoubt")?,
        env::consts::ARCH,
        &programs,
        &[],
        None,
    )
}

/// Installs the operator and runs the scenarios.
fn run(names: &[&str], jobs: usize, gap_factor: u64) -> Outcome {
    operator::install()?;
    let select =
        |all: &[Scenario]| all.iter().copied().filter(|(name, _)| names.contains(name)).collect();
    let mut verdicts = Verdicts::default();
    for (scenarios, threads) in [(select(CONCURRENT), jobs), (select(EXCLUSIVE), 1)] {
        let scenarios: Vec<Scenario> = scenarios;
        let next = AtomicUsize::new(0);
        let (sender, results) = std::sync::mpsc::channel();
        thread::scope(|scope| {
            for sender in vec![sender; threads] {
                let scenarios = &scenarios;
                let next = &next;
                scope.spawn(move || {
                    while let Some((name, execute)) =
                        scenarios.get(next.fetch_add(1, Ordering::Relaxed))
                    {
                        // Concurrent scenarios share the CPUs.
                        let start = clock::monotonic();
                        let gap_factor = gap_factor.max(threads as u64);
                        let outcome = Namespace::new(name, gap_factor).and_then(|namespace| {
                            execute(&namespace).inspect_err(|_| namespace.save_diagnostics())
                        });
                        let seconds = clock::monotonic().since(start).0 / 1000;
                        // The receiver outlives this thread.
                        let _ = sender.send((format!("kubernetes: {name} ({seconds} s)"), outcome));
                    }
                });
            }
            for (name, outcome) in results {
                verdicts.outcome(&name, outcome);
            }
        });
    }
    verdicts.finish()
}
