//! `cargo xtask TASK`: the development and CI tasks.
//!
//! This crate checks the source tree, generates files, builds packages and schedules the tests. It dispatches the suites
//! to `blackbox` and the benchmarks to `bench`.

#![allow(clippy::print_stdout, reason = "printing is what the tasks are for")]

mod check;
mod everything;
mod r#gen;
mod package;
mod simulate;
mod source;
mod suites;
mod tidy;

use blackbox::{
    alerts, backups, crash, differential, drill, interop, kubernetes, linearizability, lua_replies,
    manual, workers,
};
use harness::arguments::Arguments;
use harness::failure::{EXIT_SKIPPED, Failure, Outcome};
use harness::verdicts::Verdicts;
use harness::{build, process, setup};
use std::process::ExitCode;

/// The output of `cargo xtask help`.
const HELP: &str = "\
cargo xtask check [--base HEAD]  before a commit: formatting, lints, and the tests of the crates that
                                 differ from the base commit and of their dependents
cargo xtask test                 all tests and a short run of every suite; fetches what they need and
                                 skips what this host cannot run, which is a failure with CI=true
cargo xtask soak [SUITE...] [--list]
                                 long runs of the named suites, or of all; each takes under 10 minutes
cargo xtask simulate [--failovers 5000] [--clusters 500] [--regions 5000] [--lossless 5000]
                     [--conversions 250] [--seed 1]
                                 seeded simulations of groups and clusters under faults
cargo xtask model [--deep]       bounded model check of lossless mode
cargo xtask doc                  builds the API documentation, with warnings as errors
cargo xtask miri                 the tests of the unsafe data structures under Miri; requires nightly Rust
cargo xtask tidy [--lint]        layers, lengths, file headers, banned words, Markdown links, formatting;
                                 --lint adds clippy
cargo xtask drill [--program PATH] [--kind redoubt|stock] [--runs 20] [--freeze]
                  [--mixed] [--lossless] [--against-stock] [--down-after 1000]
                                 clients write while the primary is killed; prints gaps and losses
cargo xtask drill --handovers 1000 [--program PATH]
                                 switchovers while clients write; no client may see an error
cargo xtask drill --losses [--program PATH] [--kind redoubt|stock] [--against-stock]
                                 realistic failure scenarios; prints the writes lost in each
cargo xtask drill --partitions [--sample N] [--program PATH] [--kind redoubt|stock]
                                 every network partition of a group; it must converge again; requires root
cargo xtask lossless --histories [--faults 100] [--seed 1] [--lease MS] [--voters 3|5] [--cluster]
                  [--asynchronous] [--program PATH]
                                 porcupine must accept the histories of 16 clients under kills, pauses and
                                 partitions, and reject them with --asynchronous; requires root
cargo xtask lossless --failovers 50 [--lease MS] [--voters 3|5] [--program PATH]
                                 write downtime of a lossless group after kill -9 and FAILOVER
cargo xtask workers [--switchovers 20] [--program PATH]
                                 Celery, RQ and BullMQ workers run through switchovers and a rolling
                                 restart: none may exit, and no job may be lost
cargo xtask regions [--rounds 20] [--only PREFIX,...] [--program PATH]
                                 replication between regions with 40 ms of latency: lag, switchovers,
                                 failovers and promotions
cargo xtask console [--program PATH]
                                 browser tests of the console in headless Chromium; writes screenshots
cargo xtask crash [--cycles 30] [--seed 1] [--encrypted] [--program PATH] [--kind redoubt|stock]
                                 kill -9 under 50 clients with appendfsync always: no write may
                                 be lost
cargo xtask backups [--cycles 4] [--seed 1] [--store directory|s3|azure] [--program PATH]
                                 kill -9 of the server, the store and the backup process: the newest backup
                                 must restore and lose at most 1 s of writes
cargo xtask backups --mocks [--program PATH]
                                 backups with mocks of object stores and credential services; requires root
cargo xtask backups --gigabytes 10 [--program PATH]
                                 peak memory use of a backup of that size
cargo xtask alerts [--program PATH]
                                 runs Prometheus and triggers every alert in deploy/prometheus;
                                 no alert may fire for a healthy group
cargo xtask manual [--program PATH] [--only PAGE]
                                 runs the shell examples in README.md and docs/; requires root
cargo xtask interop [--program PATH] [--kind redoubt|stock] [--only NAME] [--list]
                  [--peer redis7|redis8|valkey9] [--jobs 4]
                                 interoperability with Redis 7.0, Redis 8.8 and Valkey 9.1: replication,
                                 Sentinel, cluster, files and replies. Redis 8.8 loads the colon-separated
                                 module files in REDIS8_MODULES for the cases of --only types
cargo xtask kubernetes [--only NAME,...] [--quick] [--list] [--image ARCHIVE] [--previous-image ARCHIVE]
                  [--program PATH] [--no-build] [--shell]
                                 scenarios on a three-node Kubernetes cluster on this host; requires root.
                                 --quick runs those of CI; --shell opens a shell in the cluster instead
cargo xtask differential [--commands 1000000] [--seed 1] [--types lists,sets] [--replicated] [--tiered]
                  [--program PATH] [--kind redoubt|stock]
                                 compares Redoubt and Redis under the same random commands,
                                 or a primary and its replicas; --tiered moves every value to disk between commands
cargo xtask linearizability [--rounds 20000] [--seed 1] [--tiered] [--program PATH] [--kind redoubt|stock]
                                 checks that the histories of 8 concurrent connections are linearizable
cargo xtask bench [WHAT] [--against PATH] [--quick] [--write-docs] [--seed 1] [--rounds 5]
                  [--window 2500] [--keys 1000000]
                                 runs Redoubt and Redis alternately on one core and measures the CPU time
                                 per GET and SET, or one of:
    --broad [--only NAME,...]    every command group, scripts and BullMQ, next to Redis 8.8 and Valkey 9.1
    --growth [--only NAME]       the time of every command at two data sizes
    --cores                      the serial share of a write, and a replica's apply rate
    --commands                   commands of the other data types
    --scripts                    scripts
    --drivers                    epoll and io_uring
    --loops                      two event loops compared with one
    --attached                   with an append-only file and a replica
    --encrypted                  over TLS
    --at-rest                    SET and SAVE with encryption at rest
    --console                    p99 latency while the console is open on 10 million keys
    --handshakes                 p99 latency while other clients connect over TLS
    --latency                    p99 latency at 50% of the maximum throughput
    --idle [--connections 10000] with many idle connections
    --turns [--keys 20000000]    the longest event loop iteration during inserts, expiry and deletion
    --memory                     bytes per key for each data type
    --types [--only json|ts|bf|vadd]
                                 memory and CPU time of JSON, time series, Bloom filters and vector sets,
                                 next to Redis 8.8 with the modules in REDIS8_MODULES
    --search [--only text,text-rewrites,knn,vector-rewrites,restart,latency]
                                 search indexes on WordNet's glosses, next to tantivy and usearch
    --persistence                the duration of SAVE and of loading
    --saving [--only NAME]       latency and memory growth during a background save
    --syncing                    full sync time and replication lag
    --joining                    a replica joins a primary at 80% of its maximum write throughput
    --failovers                  write downtime of a cluster shard after its primary is killed
    --lossless                   lossless mode next to appendfsync always, WAITAOF in Redis 8.8, and etcd
    --moves                      the time to migrate 1 million keys to another cluster node
    --tier                       a dataset of 5 times maxmemory in tiered storage, next to kvrocks
    --instructions [--check] [--write-reference]
                                 instructions of GET and SET under callgrind
cargo xtask package [--target x86_64-unknown-linux-musl] [--test]
                                 builds a static binary as .tar.gz and .deb, with units and man pages;
                                 --test tests the packages and requires root on Debian
cargo xtask image [--target x86_64-unknown-linux-musl] [--programs DIRECTORY] [--test]
                                 builds a container image without a container engine;
                                 --programs uses the prebuilt binaries in a directory
cargo xtask profile              records the profile for profile-guided optimization of packages and
                                 images; run it before a release
cargo xtask programs [--write]   compares the expected replies of the Lua test tables with Redis;
                                 --write updates the tables
cargo xtask gen [--check]        generates documentation and manifests from the tables in the source
cargo xtask setup                fetches Redis and the client libraries into the target directory";

fn main() -> ExitCode {
    let argv: Vec<String> = std::env::args().skip(1).collect();
    let mut arguments = Arguments::new(argv.clone());
    let task = arguments.word().unwrap_or_else(|| "help".to_owned());
    match process::guard().and_then(|()| perform(&task, arguments, &argv)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let text = failure.to_string();
            if !text.is_empty() {
                eprintln!("xtask {task}: {text}");
            }
            if failure.is_missing() { EXIT_SKIPPED.into() } else { ExitCode::FAILURE }
        }
    }
}

fn perform(task: &str, mut arguments: Arguments, argv: &[String]) -> Outcome {
    let mut verdicts = Verdicts::default();
    match task {
        "tidy" => {
            let lint = arguments.flag("--lint");
            arguments.finish()?;
            tidy::check(&mut verdicts)?;
            if lint {
                tidy::lint(&mut verdicts);
            }
            verdicts.finish()
        }
        "setup" => {
            arguments.finish()?;
            setup::everything(&mut verdicts);
            verdicts.finish()
        }
        "alerts" => alerts::task(arguments),
        "backups" => backups::task(arguments),
        "crash" => crash::task(arguments),
        "differential" => differential::task(arguments),
        "drill" => drill::task(arguments),
        "linearizability" => linearizability::task(arguments),
        "lossless" => blackbox::lossless::task(arguments),
        "manual" => manual::task(arguments),
        "regions" => blackbox::regions::task(arguments),
        "console" => blackbox::console::task(arguments),
        "workers" => workers::task(arguments),
        "interop" => interop::task(arguments),
        "kubernetes" => kubernetes::task(arguments),
        "bench" => bench::task(arguments, argv),
        "package" => package::task(arguments),
        "image" => package::image::task(arguments),
        "profile" => package::profile::task(arguments),
        "programs" => lua_replies::task(arguments),
        "test" => arguments.finish().and_then(|()| everything::test()),
        "doc" => arguments.finish().and_then(|()| build::documentation()),
        "miri" => arguments.finish().and_then(|()| build::miri()),
        "check" => check::task(arguments),
        "soak" => everything::soak(arguments),
        "simulate" => simulate::task(arguments),
        "model" => simulate::model(arguments),
        "gen" => {
            let check = arguments.flag("--check");
            arguments.finish()?;
            if !check {
                return r#gen::write();
            }
            build::binaries()?;
            r#gen::check(&mut verdicts);
            verdicts.finish()
        }
        "help" => {
            println!("{HELP}");
            Ok(())
        }
        _ => Err(Failure::new(format!("unknown task\n{HELP}"))),
    }
}
