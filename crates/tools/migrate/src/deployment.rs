//! One side of a migration, and its shards.

use crate::connection::Connection;
use crate::error::{Error, Result};
use base::HostPort;
use client::rules::NodeRules;
use client::shard::Shard;
use client::slots::SLOTS;
use client::{ClientError, ConnectionConfig, Group, Login, QueryError, info};
use placement::Rules;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Side {
    Source,
    Target,
}

impl fmt::Display for Side {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if *self == Side::Source { "source" } else { "target" })
    }
}

/// A deployment as the command line names it.
#[derive(Clone)]
pub(crate) struct Deployment {
    pub(crate) side: Side,
    pub(crate) seeds: Vec<HostPort>,
    /// Whether each seed leads to another shard, among which a proxy or the clients divide the keys.
    pub(crate) has_separate_shards: bool,
    /// The name of the group on its sentinels.
    pub(crate) group: Option<String>,
    pub(crate) config: ConnectionConfig,
}

/// The shards of a deployment. A single server or a group is one shard with all slots. So is each of several separate shards.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) shards: Vec<Shard>,
    pub(crate) is_cluster: bool,
    /// The placement rules of a cluster.
    pub(crate) rules: Rules,
}

impl Layout {
    pub(crate) fn primaries(&self) -> Vec<String> {
        self.shards.iter().map(|shard| shard.group.primary.to_string()).collect()
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = HostPort> {
        self.shards.iter().flat_map(|shard| shard.group.nodes())
    }

    /// Returns whether any shard can have any key.
    pub(crate) fn has_separate_shards(&self) -> bool {
        !self.is_cluster && self.shards.len() > 1
    }
}

impl Deployment {
    /// Returns the number of separate shards, or 0 if the seeds are nodes of one group or cluster.
    pub(crate) fn separate_shards(&self) -> usize {
        if self.has_separate_shards { self.seeds.len() } else { 0 }
    }

    /// Finds the primaries. If the seeds have failed, the nodes in `known` are queried.
    pub(crate) fn discover(&self, known: &BTreeSet<HostPort>) -> Result<Layout> {
        let layout =
            if self.has_separate_shards { self.discover_each() } else { self.discover_any(known) };
        let explain = |text| format!("cannot find the primaries of the {}: {text}", self.side);
        layout.map_err(|error| match error {
            Error::Gap(text) => Error::Gap(explain(text)),
            error => Error::Fatal(explain(error.to_string())),
        })
    }

    /// Queries the seeds, and then the nodes in `known`, until one leads to the primaries. The error is that of the first seed.
    fn discover_any(&self, known: &BTreeSet<HostPort>) -> Result<Layout> {
        let mut first_error = None;
        let others = known.iter().filter(|node| !self.seeds.contains(node));
        for address in self.seeds.iter().chain(others) {
            match self.discover_from(address) {
                Ok(layout) => return Ok(layout),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| Error::Fatal("it has no address".to_owned())))
    }

    fn discover_each(&self) -> Result<Layout> {
        let mut shards = Vec::new();
        for seed in &self.seeds {
            let layout = self.discover_from(seed)?;
            if layout.is_cluster {
                return Err(Error::Fatal(format!(
                    "{seed} belongs to a cluster, which lists its shards; omit --source-shards"
                )));
            }
            shards.extend(layout.shards);
        }
        Ok(Layout { shards, is_cluster: false, rules: Rules::default() })
    }

    /// Fails unless the seeds are what the options say: nodes of one deployment, or of different shards. A copy of only the
    /// first of several shards would pass its verification.
    pub(crate) fn check_seeds(&self) -> Result<()> {
        if self.seeds.len() == 1 {
            return Ok(());
        }
        let identify = |seed| {
            let primary = self.discover_from(seed).ok()?.shards.first()?.group.primary.clone();
            let text = Connection::open(&self.config, &primary).ok()?.info("server").ok()?;
            Some(info::field(&text, "run_id").map_or_else(|| primary.to_string(), str::to_owned))
        };
        let primaries: Vec<String> = self.seeds.iter().filter_map(identify).collect();
        let distinct = primaries.iter().collect::<BTreeSet<_>>().len();
        let side = self.side;
        match self.has_separate_shards {
            true if distinct < primaries.len() => Err(Error::Fatal(format!(
                "two addresses of the {side} have the same primary; with --source-shards, name one node of each shard"
            ))),
            false if distinct > 1 => Err(Error::Fatal(format!(
                "the addresses of the {side} have different primaries. If they are the shards of a source behind a proxy, add \
                 --source-shards"
            ))),
            _ => Ok(()),
        }
    }

    fn discover_from(&self, seed: &HostPort) -> Result<Layout> {
        let find = |from| Group::find(&self.config, from, self.group.as_deref());
        let group = match find(seed) {
            // The copy needs the nodes, which can usually be reached too.
            Err(QueryError::Endpoint(endpoint, node)) => {
                find(&node).map_err(|_| QueryError::Endpoint(endpoint, node.clone()))
            }
            group => group,
        };
        let group = group.map_err(|error| self.classify(error))?;
        let shards = Shard::discover(&self.config, &group.primary);
        let Some(shards) = shards.map_err(|error| self.classify(error))? else {
            let shard = Shard { group, slots: (0..SLOTS).collect() };
            return Ok(Layout { shards: vec![shard], is_cluster: false, rules: Rules::default() });
        };
        let served: usize = shards.iter().map(|shard| shard.slots.len()).sum();
        if served != usize::from(SLOTS) {
            return Err(Error::Gap(format!(
                "the cluster of {seed} serves {served} of {SLOTS} slots; repair it with `redoubt cli --cluster fix`"
            )));
        }
        let section = Connection::open(&self.config, &group.primary)?.info("cluster")?;
        let rules = NodeRules::parse(&section).map_err(Error::Fatal)?;
        if rules.previous.is_some() {
            return Err(Error::Gap(format!(
                "the cluster of {seed} is changing its placement rules"
            )));
        }
        Ok(Layout { shards, is_cluster: true, rules: rules.current })
    }

    fn classify(&self, error: QueryError) -> Error {
        match error {
            QueryError::Connection(node, ClientError::Refused(text)) => {
                Error::of_reply(&node, "AUTH", &text)
            }
            QueryError::Connection(node, ClientError::Closed) => Error::Gap(format!(
                "{node} hung up after INFO. If it is a proxy, name the servers behind it, and add --source-shards. If its port \
                 uses TLS, start its URI with rediss://"
            )),
            QueryError::ErrorReply(node, text) => Error::of_reply(&node, "INFO", &text),
            QueryError::AmbiguousGroup(sentinel, names) => Error::Fatal(format!(
                "{sentinel} monitors [{}]; select a group with --{}-name",
                names.join(", "),
                self.side
            )),
            QueryError::Endpoint(..) => Error::Fatal(error.to_string()),
            _ => Error::Gap(error.to_string()),
        }
    }
}

pub(crate) fn parse_address(text: &str) -> Option<HostPort> {
    Login::default().take_address(text).ok()
}
