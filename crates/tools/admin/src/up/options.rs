//! The command line of `redoubt up`.

use clap::{Command, CommandFactory, Error, FromArgMatches, Parser};
use placement::Rules;
use std::ffi::OsString;
use std::path::PathBuf;

const DESCRIPTION: &str = "\
Run a highly available replication group on this host. Each node is a server with an embedded sentinel.

When restarted with the same directory, the group keeps its data, roles and options (except
for --no-restart). Options on the command line override the stored values.";

/// The default number of replicas per shard in lossless mode.
pub(super) const LOSSLESS_REPLICAS: u16 = 2;

/// The options that do not apply to a cluster.
const GROUP_ONLY: [&str; 4] = ["nodes", "name", "sentinel_port", "failover_timeout"];

/// The command-line options. An option that is `None` keeps its stored value, or takes its default in a new group.
#[allow(clippy::struct_excessive_bools, reason = "each flag is a separate option")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Parser)]
#[command(name = "up", about = "Run a highly available group or a cluster on this host")]
#[command(version, long_about = DESCRIPTION)]
pub(super) struct Options {
    /// Data directory; can be moved while the group is stopped [default: redoubt-group]
    #[arg(long, value_parser = arguments::path(), default_value = "", hide_default_value = true)]
    pub(super) dir: PathBuf,
    /// Port of the first node; node i uses PORT + i [default: 6379]. The console and the
    /// metrics of a node are on its port + 10000, or + 20000 with --cluster
    #[arg(long, verbatim_doc_comment)]
    pub(super) port: Option<u16>,
    /// Sentinel port of the first node; node i uses PORT + i [default: 26379]
    #[arg(long, value_name = "PORT")]
    pub(super) sentinel_port: Option<u16>,
    /// Address to listen on, or a quoted list of addresses; the first one is
    /// announced to clients [default: 127.0.0.1]
    #[arg(long, value_name = "ADDRESS", verbatim_doc_comment)]
    pub(super) bind: Option<String>,
    /// Password for all servers and sentinels; empty for no password
    #[arg(long)]
    pub(super) password: Option<String>,
    /// ACL user that the nodes log in as, with --password; required if --conf
    /// disables or restricts the default user
    #[arg(long, verbatim_doc_comment)]
    pub(super) user: Option<String>,
    /// Use TLS on all ports, with certificates generated in DIR/tls
    #[arg(long)]
    pub(super) tls: bool,
    /// Settings for every node, in redis.conf syntax; the file is copied to DIR
    #[arg(long, value_name = "FILE", value_parser = arguments::path())]
    pub(super) conf: Option<PathBuf>,
    /// Number of nodes [default: 3]
    #[arg(long)]
    pub(super) nodes: Option<u16>,
    /// Group name that Sentinel clients use [default: mymaster]
    #[arg(long)]
    pub(super) name: Option<String>,
    /// Milliseconds without a reply before a node is considered down [default: 1000; 2000 with --cluster]
    #[arg(long, value_name = "MS")]
    pub(super) down_after: Option<u64>,
    /// Failover timeout in milliseconds [default: 10000]
    #[arg(long, value_name = "MS")]
    pub(super) failover_timeout: Option<u64>,
    /// Run a Redis Cluster instead, in redoubt-cluster on ports from 7000; cannot be
    /// used with --nodes, --name, --sentinel-port or --failover-timeout
    #[arg(long, conflicts_with_all = GROUP_ONLY, verbatim_doc_comment)]
    pub(super) cluster: bool,
    /// Number of shards in the cluster [default: 3]
    // `requires` alone is not enforced if another option conflicts with `--cluster`.
    #[arg(long, requires = "cluster", conflicts_with_all = GROUP_ONLY)]
    pub(super) shards: Option<u16>,
    /// Number of replicas per shard [default: 1, or 2 with --lossless]
    #[arg(long, requires = "cluster", conflicts_with_all = GROUP_ONLY)]
    pub(super) replicas: Option<u16>,
    /// Placement rules and presets of a new cluster, such as 'celery rq', which keep
    /// the keys of an application in one slot
    #[arg(long, value_name = "RULES", requires = "cluster", conflicts_with_all = GROUP_ONLY, verbatim_doc_comment)]
    pub(super) placement: Option<Rules>,
    /// Number of databases of a new cluster [default: 16]
    #[arg(long, value_name = "N", requires = "cluster", conflicts_with_all = GROUP_ONLY)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) databases: Option<u16>,
    /// Endpoint port of the first node, for clients without cluster support; node i uses
    /// PORT + i, and 0 disables it [default: 500 above --port, if those ports are free]
    #[arg(long, value_name = "PORT", requires = "cluster", conflicts_with = "regions", conflicts_with_all = GROUP_ONLY, verbatim_doc_comment)]
    pub(super) endpoint_port: Option<u16>,
    /// Run N regions, in redoubt-regions on ports 100 apart; the first one is active
    /// and the others replicate from it; cannot be used with --roll
    #[arg(long, value_name = "N", conflicts_with = "roll", verbatim_doc_comment)]
    #[arg(value_parser = clap::value_parser!(u16).range(2..=5))]
    pub(super) regions: Option<u16>,
    /// Accept writes in all regions, and merge them
    #[arg(long, requires = "regions")]
    pub(super) active_active: bool,
    /// Acknowledge a write only when it is on the disks of a majority; requires 3 or
    /// 5 nodes per group or shard; also converts an existing directory
    #[arg(long, verbatim_doc_comment)]
    pub(super) lossless: bool,
    /// Do not restart nodes that exit
    #[arg(long)]
    pub(super) no_restart: bool,
    /// Rolling upgrade: restart the nodes of the running group or cluster in DIR one
    /// at a time, with this binary; no acknowledged write is lost
    #[arg(long, verbatim_doc_comment)]
    pub(super) roll: bool,
}

impl Options {
    /// Returns the options with the default number of replicas of a lossless cluster, if `is_lossless`.
    pub(super) fn with_lossless_defaults(&self, is_lossless: bool) -> Options {
        let replicas = self.replicas.or((is_lossless && self.cluster).then_some(LOSSLESS_REPLICAS));
        Options { replicas, ..self.clone() }
    }
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    Options::command()
}

/// Parses the arguments after `redoubt up`.
pub(super) fn parse(args: &[OsString]) -> Result<Options, Error> {
    let mut options = arguments::parse(command(), "redoubt up", args, Options::from_arg_matches)?;
    if options.dir.as_os_str().is_empty() {
        let single = if options.cluster { "redoubt-cluster" } else { "redoubt-group" };
        options.dir = if options.regions.is_some() { "redoubt-regions" } else { single }.into();
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arguments::message;

    fn read(line: &str) -> Result<Options, String> {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse(&args).map_err(|error| message(&error))
    }

    #[test]
    fn every_released_option_is_accepted() {
        for line in [
            "--dir 7 --port 7 --sentinel-port 7 --bind 7 --password 7 --user 7 --tls --conf 7",
            "--nodes 7 --name 7 --down-after 7 --failover-timeout 7 --no-restart --roll",
            "--shards 7 --replicas 7 --cluster",
        ] {
            assert!(read(line).is_ok(), "{line}");
        }
    }

    #[test]
    fn the_default_directory_depends_on_the_mode() {
        for (line, dir) in [("", "redoubt-group"), ("--cluster --dir=", "redoubt-cluster")] {
            assert_eq!(read(line).unwrap().dir, PathBuf::from(dir), "{line}");
        }
    }

    #[test]
    fn values_follow_a_space_or_an_equals_sign() {
        let expected = Options {
            dir: "d".into(),
            port: Some(7),
            password: Some(String::new()),
            no_restart: true,
            ..Options::default()
        };
        let found = read("--dir d --port=7 --password= --no-restart");
        assert_eq!(found, Ok(expected));
    }

    #[test]
    fn the_error_names_the_invalid_argument() {
        for (line, word) in [
            ("--prot 7", "--prot"),
            ("--port x", "--port"),
            ("--port 70000", "--port"),
            ("--nodes -1", "--nodes"),
            ("--name", "--name"),
            ("--no-restart=yes", "--no-restart"),
            ("-x", "-x"),
            ("group", "group"),
            ("--shards 2", "--cluster"),
            ("--shards 2 --nodes 3", "--shards"),
            ("--cluster --nodes 3", "--nodes"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word), "{line}: {error}");
        }
    }
}
