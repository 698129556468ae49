//! The command line of `redoubt up`.

use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;
use std::path::PathBuf;

/// What `--help` prints.
pub(super) const HELP: &str = "\
Runs a highly available group on this machine: every node is a server and its own sentinel.

Started again on the same folder, the group goes on with its data, its roles and its options, but not
with --no-restart; an option that is given changes it.

Usage: redoubt up [OPTIONS]

Options:
  --dir DIR              where the group keeps its data (redoubt-group); the folder can be moved while
                         the group is stopped
  --port PORT            the first node's port (6379); node i serves on this plus i
  --sentinel-port PORT   the first sentinel's port (26379); node i answers the Sentinel API on this
                         plus i
  --bind ADDRESS         the address to listen on (127.0.0.1), several in quotes; clients are told the
                         first one
  --password PASSWORD    the password of all servers and sentinels; empty for none
  --user USER            the ACL user that the nodes log in as, with --password; required if --conf
                         disables or restricts the default user
  --tls                  encrypt everything, with certificates of the group's own in the folder tls
                         of DIR; the ports are those of encrypted connections
  --conf FILE            settings for every node, in redis.conf syntax; the group keeps a copy
  --nodes NODES          how many nodes (3)
  --name NAME            the group's name, as sentinel clients ask for it (mymaster)
  --down-after MS        milliseconds without an answer after which a node is taken to be down (1000)
  --failover-timeout MS  milliseconds that a failover may take (10000)
  --cluster              run a Redis Cluster instead, in redoubt-cluster on ports from 7000; cannot be
                         used with --nodes, --name, --sentinel-port or --failover-timeout
  --shards SHARDS        how many primaries share its keys (3)
  --replicas REPLICAS    how many replicas each of them has (1)
  --no-restart           do not restart a node that dies
  --roll                 rolling upgrade: restart the nodes of the running group or cluster in DIR one
                         at a time, with this binary; no acknowledged write is lost
  -h, --help             print this text
  -V, --version          print the version
";

/// What a group is to be. What is `None` stays as it was, and is usual at first.
#[allow(clippy::struct_excessive_bools, reason = "each is an option of its own")]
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

/// What is asked for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Asked {
    Group(Box<Options>),
    Help,
    Version,
}

/// Reads `words`, which stand behind `redoubt up`.
///
/// # Errors
/// One line about the word that cannot be used.
pub(super) fn parse(words: &[OsString]) -> Result<Asked, String> {
    let mut options = Options::default();
    let mut parser = Parser::from_args(words);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        let Arg::Long(name) = argument else {
            match argument {
                Arg::Short('h') => return Ok(Asked::Help),
                Arg::Short('V' | 'v') => return Ok(Asked::Version),
                other => return Err(other.unexpected().to_string()),
            }
        };
        let name = name.to_owned();
        let mut text = || parser.value()?.string();
        let taken = match name.as_str() {
            "help" => return Ok(Asked::Help),
            "version" => return Ok(Asked::Version),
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
        taken.map_err(|error| match error {
            lexopt::Error::MissingValue { .. } => format!("--{name} takes a value"),
            error => format!("--{name}: {error}"),
        })?;
    }
    options.settle().map(Box::new).map(Asked::Group)
}

impl Options {
    /// Says which options do not fit each other, and where a cluster lies if nothing is said.
    fn settle(mut self) -> Result<Options, String> {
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
            let with = if self.cluster { "has no use with" } else { "needs" };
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

    fn read(line: &str) -> Result<Asked, String> {
        let words: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse(&words)
    }

    #[test]
    fn every_option_that_the_help_names_is_known() {
        let names = HELP.lines().filter_map(|line| line.trim_start().strip_prefix("--"));
        let names: Vec<&str> = names.filter_map(|rest| rest.split(' ').next()).collect();
        assert_eq!(names.len(), 17);
        for name in names {
            let value =
                if ["no-restart", "tls", "roll", "cluster"].contains(&name) { "" } else { "7" };
            let with = if ["shards", "replicas"].contains(&name) { "--cluster " } else { "" };
            let line = format!("{with}--{name} {value}");
            assert!(matches!(read(&line), Ok(Asked::Group(_))), "{line}");
        }
        assert_eq!(read("--port 1 -h"), Ok(Asked::Help));
        assert_eq!(read("--version"), Ok(Asked::Version));
    }

    #[test]
    fn values_stand_behind_a_blank_or_a_sign() {
        let expected = Options {
            dir: "d".into(),
            port: Some(7),
            password: Some(String::new()),
            no_restart: true,
            ..Options::default()
        };
        let found = read("--dir d --port=7 --password= --no-restart");
        assert_eq!(found, Ok(Asked::Group(Box::new(expected))));
    }

    #[test]
    fn a_word_that_cannot_be_used_is_named() {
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
