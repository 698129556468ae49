//! The command line of `redoubt-operator run`.

use super::{Operator, log};
use crate::kinds::KINDS;
use kube::{Client, Config};
use lexopt::{Arg, Parser, ValueExt};
use std::env;
use std::error::Error;
use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The text of `--help`.
const HELP: &str = "\
Usage: redoubt-operator run [OPTIONS]

Run the operator, which reconciles Redoubt groups. Several operators can run; they elect a leader.

  --namespace NAME       Watch only this namespace [default: all namespaces]
  --once                 Execute one step for each group, then exit
  --metrics ADDRESS      Address for /metrics and /healthz, or - to disable [default: 0.0.0.0:8080]
  --image IMAGE          Image for pods whose manifest specifies no Redoubt image [env: REDOUBT_IMAGE]
  --image-pull-secret NAME
                         Pull secret for that image in each group's namespace; can be repeated
  --cluster-domain NAME  DNS domain for the host names of new groups [default: from /etc/resolv.conf]
  --node-lost-after SEC  Force-delete a pod whose node has been unresponsive for this long, if other
                         pods have taken over its role [default: 300]
  --end-after CHANGES    For tests: exit abruptly after this many changes
";

#[derive(Debug, PartialEq, Eq)]
struct Options {
    namespace: Option<String>,
    is_once: bool,
    metrics: Option<SocketAddr>,
    node_lost_after: Duration,
    end_after: Option<u64>,
    image: Option<String>,
    pull_secrets: Vec<String>,
    domain: Option<String>,
    is_help: bool,
}

fn parse(mut args: Parser) -> Result<Options, lexopt::Error> {
    let mut options = Options {
        namespace: None,
        is_once: false,
        metrics: Some(SocketAddr::from(([0, 0, 0, 0], 8080))),
        node_lost_after: Duration::from_mins(5),
        end_after: None,
        image: env::var("REDOUBT_IMAGE").ok(),
        pull_secrets: Vec::new(),
        domain: None,
        is_help: false,
    };
    while let Some(word) = args.next()? {
        match word {
            Arg::Long("namespace") | Arg::Short('n') => {
                options.namespace = Some(args.value()?.string()?);
            }
            Arg::Long("once") => options.is_once = true,
            Arg::Long("metrics") => {
                let value = args.value()?;
                options.metrics = if value == "-" { None } else { Some(value.parse()?) };
            }
            Arg::Long("image") => options.image = Some(args.value()?.string()?),
            Arg::Long("image-pull-secret") => options.pull_secrets.push(args.value()?.string()?),
            Arg::Long("cluster-domain") => options.domain = Some(args.value()?.string()?),
            Arg::Long("node-lost-after") => {
                options.node_lost_after = Duration::from_secs(args.value()?.parse()?);
            }
            Arg::Long("end-after") => options.end_after = Some(args.value()?.parse()?),
            Arg::Long("help") | Arg::Short('h') => options.is_help = true,
            other => return Err(other.unexpected()),
        }
    }
    Ok(options)
}

/// Runs the operator and returns its exit code.
pub fn main(args: &[OsString]) -> ExitCode {
    let fail = |text: &dyn Display, code: u8| {
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(io::stderr(), "redoubt-operator: {text}");
        ExitCode::from(code)
    };
    let options = match parse(Parser::from_args(args)) {
        Ok(options) => options,
        Err(error) => return fail(&format!("{error}; see redoubt-operator run --help"), 2),
    };
    if options.is_help {
        let result = io::stdout().write_all(HELP.as_bytes());
        return if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    log::start();
    let ran = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    match ran.map_err(Into::into).and_then(|runtime| runtime.block_on(run(options))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error, 1),
    }
}

/// Runs until the process receives SIGTERM or SIGINT.
async fn run(options: Options) -> Result<(), Box<dyn Error>> {
    let mut config = Config::infer().await?;
    // An eviction blocked by a disruption budget also returns 429, which must not delay the round with retries.
    config.default_retry = false;
    let home = env::var("POD_NAMESPACE").unwrap_or_else(|_| config.default_namespace.clone());
    let me =
        env::var("POD_NAME").unwrap_or_else(|_| format!("redoubt-operator-{}", std::process::id()));
    let client = Client::try_from(config)?;
    let mut operator = Operator::new(client.clone(), &me, options.namespace);
    operator.timeouts.node = options.node_lost_after;
    operator.writer.end_after = options.end_after;
    let environment = &mut operator.environment;
    environment.image =
        options.image.filter(|image| !image.is_empty()).unwrap_or(environment.image.clone());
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
    let (mut terminate, mut interrupt) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::select! {
        () = campaign => {}
        () = work(&operator, options.is_once) => {}
        () = operator.conflicts.watch(client.clone(), operator.namespace.as_deref()) => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    operator.leader.resign(client, &home).await;
    Ok(())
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

    #[test]
    fn options_are_parsed() {
        let parsed = |args: &[&str]| parse(Parser::from_args(args));
        let all =
            parsed(&["--namespace", "shop", "--once", "--metrics=-", "--node-lost-after", "30"])
                .unwrap();
        assert_eq!(
            (all.namespace.as_deref(), all.is_once, all.metrics),
            (Some("shop"), true, None)
        );
        assert_eq!((all.node_lost_after, all.end_after), (Duration::from_secs(30), None));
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
