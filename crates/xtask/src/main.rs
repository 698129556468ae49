//! `cargo xtask TASK`: everything that a developer or a build machine runs.
//!
//! Tasks are functions over the tree and over programs that they start; the program under test is
//! always a parameter, so that each black-box task can be tried against stock Redis first.

#![allow(clippy::print_stdout, reason = "printing is what the tasks are for")]

mod alerts;
mod arguments;
mod backups;
mod bench;
mod build;
mod check;
mod crash;
mod differential;
mod drill;
mod everything;
mod failure;
mod r#gen;
mod group;
mod interop;
mod jobs;
mod kubernetes;
mod linearizability;
mod losses;
mod node;
mod package;
mod page;
mod papers;
mod parallel;
mod partitions;
mod process;
mod program;
mod programs;
mod proxy;
mod run;
mod setup;
mod shards;
mod simulate;
mod source;
mod suites;
mod tidy;
mod trio;
mod verdicts;
mod wait;
mod wire;
mod workers;
mod workspace;

use arguments::Arguments;
use failure::{EXIT_SKIPPED, Failure, Outcome};
use std::process::ExitCode;
use verdicts::Verdicts;

/// What `cargo xtask help` prints.
const HELP: &str = "\
cargo xtask check [--base HEAD]  before a commit: formatting, lints, and the tests of the crates that
                                 differ from the base commit and of their dependents
cargo xtask test                 all tests and a short run of every suite; fetches what they need and
                                 skips what this host cannot run
cargo xtask soak [SUITE...] [--list]
                                 long runs of the named suites, or of all; each takes under 10 minutes
cargo xtask simulate [--failovers 5000] [--clusters 500] [--seed 1]
                                 seeded simulations of groups and clusters under faults
cargo xtask tidy [--lint]        layers, lengths, heads, words, formatting; --lint adds clippy
cargo xtask drill [--program PATH] [--kind redoubt|stock] [--runs 20] [--freeze]
                  [--mixed] [--against-stock] [--down-after 1000]
                                 clients write while the primary is killed; prints gaps and losses
cargo xtask drill --handovers 1000 [--program PATH]
                                 the role goes round while clients write, and must not notice
cargo xtask drill --losses [--program PATH] [--kind redoubt|stock] [--against-stock]
                                 what happens to groups in the field, and what is lost then
cargo xtask drill --partitions [--sample N] [--program PATH] [--kind redoubt|stock]
                                 groups are parted in every way, and must agree again; as root
cargo xtask workers [--switchovers 20] [--program PATH]
                                 Celery, RQ and BullMQ workers run through switchovers and a rolling
                                 restart: none may exit, and no job may be lost
cargo xtask crash [--cycles 30] [--seed 1] [--program PATH] [--kind redoubt|stock]
                                 kill -9 under fifty clients with appendfsync always: nothing may
                                 be lost
cargo xtask backups [--cycles 4] [--seed 1] [--store directory|s3|azure] [--program PATH]
                                 the same for the server, the store and the backup: the newest backup
                                 must restore, and lack no more than a second
cargo xtask backups --mocks [--program PATH]
                                 backups with mocks of object stores and credential services; as root
cargo xtask backups --gigabytes 10 [--program PATH]
                                 how much memory a backup of so much takes
cargo xtask alerts [--program PATH]
                                 a real Prometheus looks at groups in every trouble that the rules of
                                 deploy/prometheus are about, and at one that is well
cargo xtask interop [--program PATH] [--kind redoubt|stock] [--only NAME] [--list]
                  [--peer redis7|redis8|valkey9] [--jobs 4]
                                 Redoubt next to Redis 7.0, Redis 8.8 and Valkey 9.1: replication,
                                 Sentinel, cluster, files and replies
cargo xtask kubernetes [--only NAME,...] [--quick] [--list] [--image ARCHIVE] [--previous-image ARCHIVE]
                  [--program PATH] [--no-build] [--shell]
                                 scenarios on a three-node Kubernetes cluster on this machine; as root.
                                 --quick runs those of CI; --shell opens a shell in the cluster instead
cargo xtask differential [--commands 1000000] [--seed 1] [--types lists,sets] [--replicated]
                  [--program PATH] [--kind redoubt|stock]
                                 the same drawn commands to Redoubt and stock, or to a primary
                                 whose replicas are compared with it
cargo xtask linearizability [--rounds 20000] [--seed 1] [--program PATH] [--kind redoubt|stock]
                                 whether what eight connections saw at once has an order
cargo xtask bench [WHAT] [--against PATH] [--quick] [--write-docs] [--seed 1] [--rounds 5]
                  [--window 2500] [--keys 1000000]
                                 Redoubt and stock on the same core in turns: CPU per operation of
                                 GET and SET, or instead
    --commands                   of commands of the other types
    --scripts                    of scripts
    --drivers                    with epoll and with io_uring
    --loops                      with two loops and with one
    --attached                   with an append-only file and a replica
    --encrypted                  over TLS
    --handshakes                 p99 while others connect over TLS
    --latency                    not CPU, but p99 at half of what the server could do
    --idle [--connections 10000] beside idle connections
    --turns [--keys 20000000]    the longest turn of the loop under inserts, expiry, deletion
    --memory                     bytes a key takes, type by type
    --persistence                how long SAVE and loading take
    --saving [--only NAME]       what a client and the memory feel of a background save
    --syncing                    how long a replica copies the data, and how far it is behind then
    --joining                    a replica joins a primary that is offered 80 % of the writes it can take
    --failovers                  how long a shard of a cluster takes no writes when its primary dies
    --moves                      how long a million keys take to another node of a cluster
    --instructions [--check] [--write-reference]
                                 instructions of GET and SET under callgrind
cargo xtask package [--target x86_64-unknown-linux-musl] [--test]
                                 a static program as .tar.gz and .deb, with units and man pages;
                                 --test tries them, as root on Debian
cargo xtask image [--target x86_64-unknown-linux-musl] [--programs FOLDER] [--test]
                                 an image for containers, made without an engine; of programs that
                                 are built already, if you name their folder
cargo xtask profile              count how often each part of the program runs, with which packages and
                                 images are built; before a release
cargo xtask programs [--write]   whether stock answers to Lua programs what the tables of tests say;
                                 --write takes its answers
cargo xtask gen [--check]        write the documents that come out of the program's tables
cargo xtask setup                fetch stock redis and the client libraries into the target folder";

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let mut arguments = Arguments::new(words.clone());
    let task = arguments.word().unwrap_or_else(|| "help".to_owned());
    match process::guard().and_then(|()| perform(&task, arguments, &words)) {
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

fn perform(task: &str, mut arguments: Arguments, words: &[String]) -> Outcome {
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
        "workers" => workers::task(arguments),
        "interop" => interop::task(arguments),
        "kubernetes" => kubernetes::task(arguments),
        "bench" => bench::task(arguments, words),
        "package" => package::task(arguments),
        "image" => package::image::task(arguments),
        "profile" => package::profile::task(arguments),
        "programs" => programs::task(arguments),
        "test" => arguments.finish().and_then(|()| everything::test()),
        "check" => check::task(arguments),
        "soak" => everything::soak(arguments),
        "simulate" => simulate::task(arguments),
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
        _ => Err(Failure::new(format!("no such task\n{HELP}"))),
    }
}
