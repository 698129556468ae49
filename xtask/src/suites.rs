//! The suites: tasks that test the release build as a black box, with the arguments of a short and of a long run.
//!
//! `cargo xtask test` runs the short runs concurrently. `cargo xtask soak` runs long runs one at a time; most take
//! less than 10 minutes on two cores.

use harness::failure::Outcome;
use harness::jobs::Job;
use harness::{build, workspace};
use std::env;

/// The placeholder for the path of the release build in the arguments of a suite.
const SERVER: &str = "SERVER";

/// A named invocation of `cargo xtask`.
#[derive(Clone, Copy)]
pub struct Suite {
    /// The name in the output and in `cargo xtask soak NAME`.
    pub name: &'static str,
    /// The task and its options, separated by spaces.
    pub arguments: &'static str,
}

const fn suite(name: &'static str, arguments: &'static str) -> Suite {
    Suite { name, arguments }
}

/// The short runs that precede the others, one at a time. Starting a Kubernetes cluster stalls the disk for long enough
/// to fail the suites that measure time. Instruction counts include the server's periodic work, which grows when other
/// suites slow the run down.
pub const SHORT_SERIAL: &[Suite] = &[
    suite("kubernetes", "kubernetes --quick --no-build --program SERVER"),
    suite("instructions", "bench --instructions --check --program SERVER"),
];

/// The other short runs, longest first. `interop` includes those of `crash`, `differential` and `linearizability`.
pub const SHORT: &[Suite] = &[
    suite("interop", "interop --program SERVER"),
    suite("manual", "manual --program SERVER"),
    suite("backups", "backups --cycles 1 --program SERVER"),
    suite("kills", "drill --runs 10 --program SERVER"),
    suite("regions-passive", "regions --only passive-switchovers --rounds 2 --program SERVER"),
    suite(
        "regions-active",
        "regions --only active-three,active-differential --rounds 3 --program SERVER",
    ),
    suite("lossless-histories", "lossless --histories --faults 7 --program SERVER"),
    suite("switchovers", "drill --switchovers 6 --program SERVER"),
    suite("workers", "workers --switchovers 3 --program SERVER"),
    suite("console", "console --program SERVER"),
];

/// The long runs, and the suites that `cargo xtask test` omits.
pub const LONG: &[Suite] = &[
    suite(
        "simulated-deployments",
        "simulate --checked --deployments 500 --passive-regions 20 --active-regions 0 --clusters 0 --regions 0",
    ),
    suite(
        "simulated-clusters",
        "simulate --checked --deployments 0 --active-regions 0 --clusters 4000 --regions 0",
    ),
    suite(
        "simulated-large-clusters",
        "simulate --deployments 0 --active-regions 0 --clusters 0 --regions 0 --shards 5,50,500",
    ),
    suite(
        "simulated-regions",
        "simulate --checked --deployments 0 --active-regions 40 --clusters 0 --regions 3000",
    ),
    suite("documentation", "doc"),
    suite("miri", "miri"),
    suite("model-deep", "model --deep"),
    suite("model", "model"),
    suite("alerts", "alerts --program SERVER"),
    suite(
        "memory-short",
        "memory --megabytes 256 --servers 8,2t --program SERVER --only growing-values-lfu,full-sync,second-full-sync,hash-restart,hash-reply,stalled-subscribers,unread-replies,collecting-script",
    ),
    suite(
        "combined-short",
        "combined --features lossless,passive,tiering,encryption,tls,users,search,backup --rounds 1 --program SERVER",
    ),
    suite("backups-mocks", "backups --mocks --program SERVER"),
    suite("losses", "drill --losses --program SERVER"),
    suite("lua-replies", "programs"),
    suite("releases", "releases --program SERVER"),
    suite("combined", "combined --upgrade --program SERVER"),
    suite("differential", "differential --program SERVER"),
    suite("differential-replicated", "differential --replicated --program SERVER"),
    suite("differential-endpoint", "differential --endpoint --commands 100000 --program SERVER"),
    suite("differential-tiered", "differential --tiered --commands 300000 --program SERVER"),
    suite(
        "differential-background",
        "differential --background --commands 300000 --program SERVER",
    ),
    suite(
        "differential-full-syncs",
        "differential --background --replicated --commands 100000 --program SERVER",
    ),
    suite("linearizability-tiered", "linearizability --tiered --rounds 4000 --program SERVER"),
    suite("growth", "bench --growth --program SERVER"),
    suite("tier-memory-limit", "bench --tier --only recovery --program SERVER"),
    suite("memory-2", "memory --servers 2 --program SERVER"),
    suite("memory-8", "memory --servers 8 --program SERVER"),
    suite("memory-2-tiered", "memory --servers 2t --program SERVER"),
    suite("memory-8-tiered", "memory --servers 8t --program SERVER"),
    suite("linearizability", "linearizability --program SERVER"),
    suite("crash", "crash --cycles 200 --seed 2 --program SERVER"),
    suite("crash-encrypted", "crash --cycles 100 --encrypted --program SERVER"),
    suite("kills", "drill --runs 100 --program SERVER"),
    suite("kills-frozen", "drill --freeze --runs 5 --program SERVER"),
    suite("kills-mixed", "drill --mixed --runs 50 --program SERVER"),
    suite("switchovers", "drill --switchovers 400 --program SERVER"),
    suite("workers", "workers --program SERVER"),
    suite("workers-migration", "workers --migration --program SERVER"),
    suite("workers-lossless", "workers --lossless --switchovers 4 --program SERVER"),
    suite("workers-endpoint", "workers --endpoint --program SERVER"),
    suite("workers-endpoint-lossless", "workers --endpoint --lossless --program SERVER"),
    suite("endpoint", "endpoint --program SERVER"),
    suite("endpoint-resp2", "endpoint --only redis-py --protocol 2 --program SERVER"),
    suite("partitions", "drill --partitions --program SERVER"),
    suite("lossless-histories", "lossless --histories --program SERVER"),
    suite("lossless-without-lease", "lossless --histories --lease 0 --seed 2 --program SERVER"),
    suite("lossless-five-voters", "lossless --histories --voters 5 --seed 3 --program SERVER"),
    suite("lossless-cluster", "lossless --histories --cluster --seed 4 --program SERVER"),
    suite("lossless-upgrade", "lossless --histories --upgrade --program SERVER"),
    suite("lossless-cluster-upgrade", "lossless --histories --cluster --upgrade --program SERVER"),
    suite("lossless-control", "lossless --histories --asynchronous --faults 39 --program SERVER"),
    suite("lossless-restarts", "lossless --restarts 10 --program SERVER"),
    suite("lossless-failovers", "lossless --failovers 50 --program SERVER"),
    suite("lossless-kills-frozen", "drill --lossless --freeze --runs 20 --program SERVER"),
    suite("regions-active-pair", "regions --only active-pair --program SERVER"),
    suite("regions-active-groups", "regions --only active-three --program SERVER"),
    suite("regions-active-differential", "regions --only active-differential --program SERVER"),
    suite("regions-active-memory", "regions --only active-memory --program SERVER"),
    suite("regions-up", "regions --only up --program SERVER"),
    suite("regions-passive", "regions --only passive --program SERVER"),
    suite("backups-directory", "backups --store directory --cycles 40 --program SERVER"),
    suite("backups-s3", "backups --store s3 --cycles 30 --program SERVER"),
    suite("backups-azure", "backups --store azure --cycles 30 --program SERVER"),
    suite("backups-memory", "backups --gigabytes 1 --program SERVER"),
    suite(
        "migration-differences",
        "interop --only differences-among-a-million-keys --program SERVER",
    ),
    suite("cluster-kills", "cluster-drill --program SERVER"),
    suite("cluster-rejections", "cluster-drill --rejections 40 --program SERVER"),
    suite("cluster-stress", "cluster-drill --stress 600 --program SERVER"),
    suite("cluster-manager", "interop --only cluster-manager-lines --program SERVER"),
    suite("doctor-predictions", "interop --only doctor-predicts-failovers --program SERVER"),
    suite("cluster-traps", "interop --only traps-of-clusters --program SERVER"),
    suite(
        "kubernetes-manifests",
        "kubernetes --program SERVER --only guide-failover,guide-enterprise,guide-chart,plain-pods,default-user-off,sentinel-password,foreign-tls,volume-contents,strangers,name-conflict,strict-namespace",
    ),
    suite(
        "kubernetes-failures",
        "kubernetes --program SERVER --only primary-deleted,all-deleted,primary-isolated,hung-server,without-operator,silent-node,last-server,node-lost",
    ),
    suite("kubernetes-operator", "kubernetes --program SERVER --only operator-killed,addresses"),
    suite(
        "kubernetes-api-server",
        "kubernetes --program SERVER --only without-api-server,service-without-api-server,minute-without-api-server,blocked-api-server",
    ),
    suite(
        "kubernetes-changes",
        "kubernetes --program SERVER --only new-image,bad-image,setting,volume,scaled,shards,fixed-volume,memory-limit",
    ),
    suite(
        "kubernetes-policies",
        "kubernetes --program SERVER --only maintenance,shared-settings,autoscaling,encryption,zones",
    ),
    suite(
        "kubernetes-lossless",
        "kubernetes --program SERVER --only lossless-failures,lossless-conversion,lossless-scaled",
    ),
    suite(
        "kubernetes-lossless-cluster",
        "kubernetes --program SERVER --only lossless-cluster,lossless-restore",
    ),
    suite("kubernetes-tls", "kubernetes --program SERVER --only tls-switched,tls-switched-cluster"),
    suite(
        "kubernetes-phases",
        "kubernetes --program SERVER --only first-password,storage-added,storage-class",
    ),
    suite(
        "kubernetes-volumes",
        "kubernetes --program SERVER --only shards-regrown,recreated-autoscaled,recreated-restored,reclaimed,backup-store",
    ),
    suite(
        "kubernetes-mistakes",
        "kubernetes --program SERVER --only helm-waits,kubectl-waits,refused-edits,invalid-secrets,key-file",
    ),
    suite(
        "kubernetes-placement",
        "kubernetes --program SERVER --only connections,connections-cluster,node-drained,primaries-spread",
    ),
    suite("kubernetes-flash", "kubernetes --program SERVER --only flash"),
    suite("kubernetes-clients", "kubernetes --program SERVER --only clients"),
    suite(
        "kubernetes-secrets",
        "kubernetes --program SERVER --only password,another-password,certificate,password-switched",
    ),
    suite(
        "kubernetes-foreign-secrets",
        "kubernetes --program SERVER --only password-switched-failover,password-switched-cluster,password-switched-enterprise",
    ),
    suite(
        "kubernetes-backups",
        "kubernetes --program SERVER --only backup,backup-s3,backup-cluster,other-site,bootstrap-node",
    ),
    suite(
        "kubernetes-regions",
        "kubernetes --program SERVER --only standby-group,standby-cluster,active-active",
    ),
    suite("kubernetes-scale", "kubernetes --program SERVER --only many-deployments"),
];

impl Suite {
    /// Returns the job that runs the suite.
    ///
    /// # Errors
    /// Returns an error if the path of this executable is unknown.
    pub fn job(self) -> Outcome<Job> {
        let server = build::release_server().display().to_string();
        let arguments = self.arguments.split(' ');
        let arguments: Vec<_> =
            arguments.map(|word| if word == SERVER { &server } else { word }).collect();
        let mut job = Job::new(self.name, env::current_exe()?, &arguments);
        job.command.env("CARGO_MANIFEST_DIR", workspace::root().join("xtask"));
        Ok(job)
    }
}
