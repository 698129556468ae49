//! The command line of `redoubt-operator run`.

use super::{Operator, log};
use crate::deadline::{self, REQUEST_TIMEOUT};
use crate::kinds::KINDS;
use clap::{Command, CommandFactory, FromArgMatches, Parser};
use kube::{Client, Config};
use std::env;
use std::error::Error;
use std::ffi::OsString;
use std::io::{self, Write};
use std::net::{AddrParseError, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

const DESCRIPTION: &str = "Run the operator, which reconciles Redoubt groups. Several operators can run; they elect a leader.";

/// How long a watch, or the list before it, may receive no data. The API server ends a watch after 290 s.
const WATCH_TIMEOUT: Duration = Duration::from_mins(5);

/// The address of the HTTP server, or `None` if it is disabled. The alias keeps `clap` from making the option optional.
type MetricsAddress = Option<SocketAddr>;

#[derive(Debug, PartialEq, Eq, Parser)]
#[command(name = "run", about = "Run the operator", long_about = DESCRIPTION)]
struct Options {
    /// Watch only this namespace [default: all namespaces]
    #[arg(long, short, value_name = "NAME")]
    namespace: Option<String>,
    /// Execute one step for each group, then exit
    #[arg(long = "once")]
    is_once: bool,
    /// Address for /metrics and /healthz, or - to disable
    #[arg(long, value_name = "ADDRESS", value_parser = metrics_address)]
    #[arg(default_value = "0.0.0.0:8080")]
    metrics: MetricsAddress,
    #[arg(long)]
    #[arg(help = "Image for pods whose manifest specifies no Redoubt image [env: REDOUBT_IMAGE]")]
    image: Option<String>,
    /// Pull secret for that image in each group's namespace; can be repeated
    #[arg(long = "image-pull-secret", value_name = "NAME")]
    pull_secrets: Vec<String>,
    /// DNS domain for the host names of new groups [default: from /etc/resolv.conf]
    #[arg(long = "cluster-domain", value_name = "NAME")]
    domain: Option<String>,
    /// Force-delete a pod whose node has been unresponsive for this long, if other
    /// pods have taken over its role
    #[arg(long = "node-lost-after", value_name = "SECONDS", default_value = "300")]
    #[arg(verbatim_doc_comment)]
    node_lost_after_s: u64,
    /// For tests: exit abruptly after this many changes
    #[arg(long, value_name = "CHANGES")]
    end_after: Option<u64>,
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    Options::command()
}

fn parse(args: &[OsString]) -> Result<Options, clap::Error> {
    arguments::parse(command(), "redoubt-operator run", args, Options::from_arg_matches)
}

fn metrics_address(text: &str) -> Result<MetricsAddress, AddrParseError> {
    (text != "-").then(|| text.parse()).transpose()
}

/// Runs the operator and returns its exit code.
pub fn main(args: &[OsString]) -> ExitCode {
    let options = match parse(args) {
        Ok(options) => options,
        Err(error) => return arguments::report(&error).into(),
    };
    log::start();
    let ran = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    match ran.map_err(Into::into).and_then(|runtime| runtime.block_on(run(options))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !logline::write("warning", &error.to_string()) {
                // A failure to write to standard error cannot be reported.
                let _ = writeln!(io::stderr(), "redoubt-operator: {error}");
            }
            ExitCode::FAILURE
        }
    }
}

/// Runs until the process receives SIGTERM or SIGINT.
async fn run(options: Options) -> Result<(), Box<dyn Error>> {
    logline::start("operator")?;
    let config = Config::infer().await?;
    let home = env::var("POD_NAMESPACE").unwrap_or_else(|_| config.default_namespace.clone());
    let me =
        env::var("POD_NAME").unwrap_or_else(|_| format!("redoubt-operator-{}", std::process::id()));
    let watch_client = connect(config.clone(), WATCH_TIMEOUT)?;
    let client = connect(config, REQUEST_TIMEOUT)?;
    let mut operator = Operator::new(client.clone(), watch_client.clone(), &me, options.namespace);
    operator.timeouts.node = Duration::from_secs(options.node_lost_after_s);
    operator.writer.end_after = options.end_after;
    let environment = &mut operator.environment;
    let image = options.image.or_else(|| env::var("REDOUBT_IMAGE").ok());
    environment.image =
        image.filter(|image| !image.is_empty()).unwrap_or(environment.image.clone());
    environment.pull_secrets = options.pull_secrets;
    let resolver = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    environment.domain =
        options.domain.or_else(|| cluster_domain(&resolver)).or(environment.domain.take());
    let operator = Arc::new(operator);

    if let Some(address) = options.metrics {
        Arc::clone(&operator.counters).serve(address, Arc::clone(&operator.leader))?;
    }
    let leader = Arc::clone(&operator.leader);
    let campaign = leader.campaign(client.clone(), &home, &me);
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        () = campaign => {}
        () = work(&operator, options.is_once) => {}
        () = operator.conflicts.watch(watch_client, operator.namespace.as_deref()) => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    operator.leader.resign(client, &home).await;
    Ok(())
}

/// Returns a client whose requests fail after `timeout` without data.
fn connect(mut config: Config, timeout: Duration) -> Result<Client, kube::Error> {
    // An eviction blocked by a disruption budget also returns 429, which must not delay the round with retries.
    config.default_retry = false;
    deadline::set(&mut config, timeout);
    Client::try_from(config)
}

/// Extracts the cluster domain from the search list of a pod's `resolv.conf`, which contains `svc.DOMAIN`.
fn cluster_domain(resolver: &str) -> Option<String> {
    let search = resolver.lines().find_map(|line| line.strip_prefix("search"))?;
    let domain = search
        .split_whitespace()
        .filter_map(|entry| entry.strip_prefix("svc."))
        .min_by_key(|name| name.len())?;
    Some(domain.trim_end_matches('.').to_owned())
}

async fn work(operator: &Arc<Operator>, is_once: bool) {
    if is_once {
        while operator.leader.check().is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        return Box::pin(operator.once()).await;
    }
    let served = KINDS.iter().map(|kind| Arc::clone(operator).serve(kind));
    futures_util::future::join_all(served).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_domain_comes_from_the_search_list() {
        for namespace in ["shop", "svc"] {
            let text = format!(
                "nameserver 10.0.0.1\nsearch {namespace}.svc.k8s.example svc.k8s.example k8s.example\n"
            );
            assert_eq!(cluster_domain(&text).as_deref(), Some("k8s.example"));
        }
        assert_eq!(cluster_domain("search example.com\n"), None);
    }

    #[tokio::test]
    async fn a_request_without_a_response_fails() {
        // The kernel accepts the connection, which is never read.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mut config = Config::new(url.parse().unwrap());
        config.root_cert = Some(Vec::new());
        let client = connect(config, Duration::from_millis(50)).unwrap();
        let result = tokio::time::timeout(Duration::from_mins(1), client.apiserver_version()).await;
        let error = result.expect("the request has a deadline").unwrap_err();
        let text = super::super::Failure::from(error).to_string();
        assert!(text.ends_with("timed out"), "{text}");
    }

    #[test]
    fn options_are_parsed() {
        let parsed = |args: &[&str]| parse(&args.iter().map(OsString::from).collect::<Vec<_>>());
        let all =
            parsed(&["--namespace", "shop", "--once", "--metrics=-", "--node-lost-after", "30"])
                .unwrap();
        assert_eq!(
            (all.namespace.as_deref(), all.is_once, all.metrics),
            (Some("shop"), true, None)
        );
        assert_eq!((all.node_lost_after_s, all.end_after), (30, None));
        let secrets = ["--image-pull-secret", "a", "-nshop", "--image-pull-secret=b"];
        let repeated = parsed(&secrets).unwrap();
        assert_eq!(repeated.pull_secrets, ["a", "b"]);
        assert_eq!(
            (repeated.metrics, repeated.node_lost_after_s),
            ("0.0.0.0:8080".parse().ok(), 300)
        );
        assert_eq!(parsed(&["--end-after", "3"]).unwrap().end_after, Some(3));
        for wrong in [
            &["--metrics", "here"] as &[&str],
            &["--namespace"],
            &["now"],
            &["--node-lost-after", "x"],
        ] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }
}
