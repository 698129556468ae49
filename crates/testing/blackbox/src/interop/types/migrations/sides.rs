//! The sources and targets of the migrations. The tool logs in to a source as its own user.

use super::super::writer::Router;
use super::super::{caught_up, words};
use super::{CaseContext, connect};
use harness::deployment::{Deployment, Mode, Options};
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::wire::{ValueExt, Wire};
use harness::{certificates, shards, wait};

const LOGIN: &str = "migrator:secret@127.0.0.1";
/// A user of the application, which may only read.
const APP_USER: &str = "user app on >app-secret ~* -@all +@read +ping";
/// Long enough that a busy host causes no unplanned failover.
const FAILURE_TIMEOUT_MS: u64 = 60_000;
/// The number of keys in one MSET.
const FILL_KEYS: u64 = 1_000;

pub struct Side {
    nodes: Vec<Node>,
    sentinel: Option<Node>,
    /// The argument that names this side, and the options that it needs.
    pub address: String,
    pub options: Vec<String>,
}

/// Returns the settings of a source, whose user for the tool has the `restrictions`.
fn users(restrictions: &str) -> Vec<String> {
    vec![format!("user migrator on >secret ~* &* +@all {restrictions}"), APP_USER.to_owned()]
}

impl Side {
    fn new(nodes: Vec<Node>, address: String) -> Side {
        Side { nodes, sentinel: None, address, options: Vec::new() }
    }

    pub fn single(context: &CaseContext, restrictions: &str, more: &[&str]) -> Outcome<Side> {
        let mut settings = users(restrictions);
        settings.extend(more.iter().map(ToString::to_string));
        let port = ports::free(1)?;
        let node =
            Node::server(&context.redis, &context.directory.join("source"), port, &settings)?;
        Ok(Side::new(vec![node], format!("redis://{LOGIN}:{port}")))
    }

    /// A primary, a replica and a sentinel with its own password. Only the test uses their plaintext ports.
    pub fn group_with_tls(context: &CaseContext) -> Outcome<Side> {
        let directory = &context.directory;
        let port = ports::free(3)?;
        let tls = ports::free(3)?;
        certificates::certify(directory)?;
        let settings = |index: u16, lines: &[String]| {
            [
                &certificates::settings(directory, tls + index),
                &["tls-replication yes".to_owned()][..],
                lines,
            ]
            .concat()
        };
        let start = |index: u16, lines: &[String]| {
            let settings = settings(index, &[lines, &users("")].concat());
            Node::server(
                &context.redis,
                &directory.join(format!("source-{index}")),
                port + index,
                &settings,
            )
        };
        let nodes = vec![start(0, &[])?, start(1, &[format!("replicaof 127.0.0.1 {tls}")])?];
        nodes[1].linked()?;
        let lines = [
            format!("sentinel monitor shop 127.0.0.1 {tls} 1"),
            format!("sentinel down-after-milliseconds shop {FAILURE_TIMEOUT_MS}"),
            "requirepass sentinel-secret".to_owned(),
        ];
        let sentinel = Node::sentinel(
            &context.redis,
            &directory.join("sentinel"),
            port + 2,
            &settings(2, &lines),
        )?;
        Ok(Side {
            sentinel: Some(sentinel),
            options: words(
                "--cacert ca.crt --cert redis.crt --key redis.key --sentinel-password sentinel-secret",
            ),
            ..Side::new(nodes, format!("rediss://{LOGIN}:{}", tls + 2))
        })
    }

    /// Three shards, the first of which has a replica.
    pub fn cluster(context: &CaseContext, restrictions: &str) -> Outcome<Side> {
        let mut settings = users(restrictions);
        settings.push(format!("cluster-node-timeout {FAILURE_TIMEOUT_MS}"));
        let options =
            Options { shards: vec![vec![0, 3], vec![1], vec![2]], settings, ..shards::options() };
        let mut cluster =
            Deployment::start(&context.redis, &context.directory.join("source"), &options)?;
        Ok(Side::new(
            std::mem::take(&mut cluster.nodes),
            format!("redis://{LOGIN}:{}", cluster.port),
        ))
    }

    /// A target with an AOF: a cluster, or a group if it has one shard.
    pub fn redoubt(context: &CaseContext, shards: &[&[u16]]) -> Outcome<Side> {
        Side::target(context, shards, false)
    }

    pub fn lossless(context: &CaseContext) -> Outcome<Side> {
        Side::target(context, &[&[0, 1, 2]], true)
    }

    fn target(context: &CaseContext, shards: &[&[u16]], is_lossless: bool) -> Outcome<Side> {
        let options = Options {
            is_lossless,
            mode: if shards.len() > 1 { Mode::Cluster } else { Mode::Sentinel },
            shards: shards.iter().map(|shard| shard.to_vec()).collect(),
            settings: vec![
                "appendonly yes".to_owned(),
                "lossless-election-timeout 10000".to_owned(),
                format!("cluster-node-timeout {FAILURE_TIMEOUT_MS}"),
            ],
            down_after_ms: FAILURE_TIMEOUT_MS,
            ..Options::default()
        };
        let mut target =
            Deployment::start(&context.redoubt, &context.directory.join("target"), &options)?;
        Ok(Side::new(std::mem::take(&mut target.nodes), format!("127.0.0.1:{}", target.port)))
    }

    pub fn primaries(&self) -> Vec<u16> {
        let primaries =
            self.nodes.iter().filter(|node| node.info("replication", "role") == "master");
        primaries.map(|node| node.port).collect()
    }

    /// Returns the port of a primary.
    pub fn port(&self) -> u16 {
        self.primaries().first().copied().unwrap_or_default()
    }

    pub fn wire(&self) -> Outcome<Wire> {
        connect(self.port())
    }

    pub fn has_replicas(&self) -> bool {
        self.primaries().len() < self.nodes.len()
    }

    /// Kills the first primary once its replica, which is the last node, has all writes, and promotes that.
    pub fn fail_over(&mut self) -> Outcome {
        let mut primary = self.nodes.remove(0);
        let replica = &self.nodes[self.nodes.len() - 1];
        caught_up(&primary, replica)?;
        primary.kill();
        match &self.sentinel {
            Some(sentinel) => {
                wait::retry("a failover", || sentinel.query(&["SENTINEL", "FAILOVER", "shop"]))?
            }
            None => replica.query(&["CLUSTER", "FAILOVER", "TAKEOVER"])?,
        };
        wait::retry("the new primary", || {
            ensure(!self.has_replicas(), || "it is a replica".to_owned())?;
            Router::new(self.port()).send(&[words("EXISTS {b}")]).map(drop)
        })
    }

    /// Kills and starts the first node, which has no persistence.
    pub fn restart_empty(&mut self) -> Outcome {
        self.nodes[0].kill();
        self.nodes[0].start()
    }

    /// Writes the keys `{TAG}static:N`, each with its number.
    pub fn fill(&self, count: u64) -> Outcome {
        let mut router = Router::new(self.port());
        (0..count / FILL_KEYS).try_for_each(|batch| {
            let pairs = keys(batch).flat_map(|(key, number)| [key, number]);
            router.send(&[["MSET".to_owned()].into_iter().chain(pairs).collect()]).map(drop)
        })
    }

    pub fn require_filled(&self, count: u64) -> Outcome {
        let mut router = Router::new(self.port());
        (0..count / FILL_KEYS).try_for_each(|batch| {
            let (names, numbers): (Vec<_>, Vec<_>) = keys(batch).unzip();
            let reply = router.send(&[[vec!["MGET".to_owned()], names].concat()])?;
            let values: Vec<String> = reply[0].items().iter().map(ValueExt::text).collect();
            ensure(values == numbers, || format!("the static keys of batch {batch} differ"))
        })
    }

    /// Requires the user of the application on every node, with its password and its rules.
    pub fn require_user(&self) -> Outcome {
        self.nodes.iter().try_for_each(|node| {
            let mut wire = connect(node.port)?;
            wire.ok(&["AUTH", "app", "app-secret"])?;
            let reply = wire.call(&["FLUSHALL"])?;
            ensure(reply.as_error().is_some_and(|text| text.starts_with("NOPERM")), || {
                format!("{reply:?}")
            })
        })
    }
}

/// Returns the static keys of one batch, which are in one slot, with their values.
fn keys(batch: u64) -> impl Iterator<Item = (String, String)> {
    let numbers = batch * FILL_KEYS..(batch + 1) * FILL_KEYS;
    numbers.map(move |number| (format!("{{{batch}}}static:{number}"), number.to_string()))
}
