//! The command line of `redoubt up`.

use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;
use std::path::PathBuf;

/// The output of `--help`.
pub(super) const HELP: &str = "\
Run a highly available replication group on this host. Each node is a server with an embedded sentinel.

When restarted with the same directory, the group keeps its data, roles and options (except
for --no-restart). Options on the command line override the stored values.

Usage: redoubt up [OPTIONS]

Options:
  --dir DIR              Data directory of the group; can be moved while the group is stopped
                         [default: redoubt-group]
  --port PORT            Port of the first node; node i uses PORT + i [default: 6379]
  --sentinel-port PORT   Sentinel port of the first node; node i uses PORT + i [default: 26379]
  --bind ADDRESS         Address to listen on, or a quoted list of addresses; the first one is
                         announced to clients [default: 127.0.0.1]
  --password PASSWORD    Password for all servers and sentinels; empty for no password
  --user USER            ACL user that the nodes log in as, with --password; required if --conf
                         disables or restricts the default user
  --tls                  Use TLS on all ports, with certificates generated in DIR/tls
  --conf FILE            Settings for every node, in redis.conf syntax; the file is copied to DIR
  --nodes NODES          Number of nodes [default: 3]
  --name NAME            Group name that Sentinel clients use [default: mymaster]
  --down-after MS        Milliseconds without a reply before a node is considered down
                         [default: 1000]
  --failover-timeout MS  Failover timeout in milliseconds [default: 10000]
  --cluster              Run a Redis Cluster instead, in redoubt-cluster on ports from 7000; cannot be
                         used with --nodes, --name, --sentinel-port or --failover-timeout
  --shards SHARDS        Number of shards in the cluster [default: 3]
  --replicas REPLICAS    Number of replicas per shard [default: 1]
  --no-restart           Do not restart nodes that exit
  --roll                 Rolling upgrade: restart the nodes of the running group or cluster in DIR one
                         at a time, with this binary; no acknowledged write is lost
  -h, --help             Print help
  -V, --version          Print the version
";

/// The command-line options. An option that is `None` keeps its stored value, or takes its default in a new group.
#[allow(clippy::struct_excessive_bools, reason = "each flag is a separate option")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) dir: PathBuf,
    pub(super) port: Option<u16>,
    pub(super) sentinel_port: Option<u16>,
    pub(super) bind: Option<String>,
    pub(super) password: Option<String>,
    pub(super) user: Option<String>,
    pub(super) conf: Option<PathBuf>,
    pub(super) nodes: Option<u16>,
    pub(super) name: Option<String>,
    pub(super) down_after: Option<u64>,
    pub(super) failover_timeout: Option<u64>,
    pub(super) no_restart: bool,
    pub(super) tls: bool,
    pub(super) roll: bool,
    pub(super) cluster: bool,
    pub(super) shards: Option<u16>,
    pub(super) replicas: Option<u16>,
}

/// The action that the command line requests.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ParsedArgs {
    Group(Box<Options>),
    Help,
    Version,
}

/// Parses `args`, the arguments after `redoubt up`.
///
/// # Errors
/// Returns a one-line error that names the invalid argument.
pub(super) fn parse(args: &[OsString]) -> Result<ParsedArgs, String> {
    let mut options = Options::default();
    let mut parser = Parser::from_args(args);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        let Arg::Long(name) = argument else {
            match argument {
                Arg::Short('h') => return Ok(ParsedArgs::Help),
                Arg::Short('V' | 'v') => return Ok(ParsedArgs::Version),
                other => return Err(other.unexpected().to_string()),
            }
        };
        let name = name.to_owned();
        let mut text = || parser.value()?.string();
        let result = match name.as_str() {
            "help" => return Ok(ParsedArgs::Help),
            "version" => return Ok(ParsedArgs::Version),
            "no-restart" => {
                options.no_restart = true;
                Ok(())
            }
            "tls" => {
                options.tls = true;
                Ok(())
            }
            "roll" => {
                options.roll = true;
                Ok(())
            }
            "cluster" => {
                options.cluster = true;
                Ok(())
            }
            "dir" => parser.value().map(|dir| options.dir = dir.into()),
            "conf" => parser.value().map(|conf| options.conf = Some(conf.into())),
            "bind" => text().map(|bind| options.bind = Some(bind)),
            "password" => text().map(|password| options.password = Some(password)),
            "user" => text().map(|user| options.user = Some(user)),
            "name" => text().map(|name| options.name = Some(name)),
            "port" => number(&mut parser, &mut options.port),
            "sentinel-port" => number(&mut parser, &mut options.sentinel_port),
            "shards" => number(&mut parser, &mut options.shards),
            "replicas" => number(&mut parser, &mut options.replicas),
            "nodes" => number(&mut parser, &mut options.nodes),
            "down-after" => number(&mut parser, &mut options.down_after),
            "failover-timeout" => number(&mut parser, &mut options.failover_timeout),
            _ => return Err(format!("invalid option '--{name}'")),
        };
        result.map_err(|error| match error {
            lexopt::Error::MissingValue { .. } => format!("--{name} requires a value"),
            error => format!("--{name}: {error}"),
        })?;
    }
    options.validate().map(Box::new).map(ParsedArgs::Group)
}

impl Options {
    /// Rejects conflicting options and applies the default directory.
    fn validate(mut self) -> Result<Options, String> {
        let of_groups = [
            ("--nodes", self.nodes.is_some()),
            ("--name", self.name.is_some()),
            ("--sentinel-port", self.sentinel_port.is_some()),
            ("--failover-timeout", self.failover_timeout.is_some()),
        ];
        let of_clusters =
            [("--shards", self.shards.is_some()), ("--replicas", self.replicas.is_some())];
        let others: &[(&str, bool)] = if self.cluster { &of_groups } else { &of_clusters };
        if let Some((name, _)) = others.iter().find(|(_, is_given)| *is_given) {
            let with = if self.cluster { "cannot be used with" } else { "requires" };
            return Err(format!("{name} {with} --cluster"));
        }
        if self.dir.as_os_str().is_empty() {
            self.dir = if self.cluster { "redoubt-cluster" } else { "redoubt-group" }.into();
        }
        Ok(self)
    }
}

fn number<T>(parser: &mut Parser, into: &mut Option<T>) -> Result<(), lexopt::Error>
where
    T: std::str::FromStr<Err = std::num::ParseIntError>,
{
    *into = Some(parser.value()?.parse()?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<ParsedArgs, String> {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse(&args)
    }

    #[test]
    fn every_option_in_the_help_is_accepted() {
        let names = HELP.lines().filter_map(|line| line.trim_start().strip_prefix("--"));
        let names: Vec<&str> = names.filter_map(|rest| rest.split(' ').next()).collect();
        assert_eq!(names.len(), 17);
        for name in names {
            let value =
                if ["no-restart", "tls", "roll", "cluster"].contains(&name) { "" } else { "7" };
            let with = if ["shards", "replicas"].contains(&name) { "--cluster " } else { "" };
            let line = format!("{with}--{name} {value}");
            assert!(matches!(read(&line), Ok(ParsedArgs::Group(_))), "{line}");
        }
        assert_eq!(read("--port 1 -h"), Ok(ParsedArgs::Help));
        assert_eq!(read("--version"), Ok(ParsedArgs::Version));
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
        assert_eq!(found, Ok(ParsedArgs::Group(Box::new(expected))));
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
            ("--shards 2", "--shards"),
            ("--cluster --nodes 3", "--nodes"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word) && !error.contains('\n'), "{line}: {error}");
        }
    }
}
