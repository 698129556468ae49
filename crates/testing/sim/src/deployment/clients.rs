//! The clients. Like real ones, each retains its connection until that fails, even if the node was replaced.

use super::connection::{Connection, node_in, text};
use super::history::Place;
use super::setup::{ENDPOINT, ENDPOINT_PORT, FENCE, PORT, SENTINEL_PORT};
use super::supervisor::Node;
use super::workload::{CONSUME, SEARCH, elements, expand};
use super::world::{Checked, Violation, World};
use crate::kernel::HostId;
use std::time::Duration;

/// The errors that promise that a command has not run.
const REJECTIONS: [&str; 11] = [
    "ASK",
    "CLUSTERDOWN",
    "EXECABORT",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "MOVED",
    "OOM",
    "PLACEMENT",
    "READONLY",
    "TRYAGAIN",
];
/// The longest pause between the requests of a client.
const PAUSE_MS: u64 = 200;
/// The part of `down-after-milliseconds` after which an isolated primary holds writes: half, plus clock drift.
const FENCE_PERCENT: u64 = 60;
/// One in this many requests is a blocking one.
const BLOCKING_ODDS: u64 = 16;
/// One in this many writes is followed by `WAIT`.
const WAIT_ODDS: u64 = 6;

/// Returns whether a reply is an error that promises that the command has not run.
pub(super) fn is_rejection(reply: &resp::Value) -> bool {
    reply.as_error().is_some_and(|error| REJECTIONS.iter().any(|code| error.starts_with(code)))
}

/// Returns the elements of a collection, if the node serves it.
pub(super) async fn fetch(connection: &mut Connection<'_>, place: Place) -> Option<Vec<usize>> {
    let (tag, collection) = place;
    let replies = connection.call(&expand(collection.read, tag, 0)).await?;
    match replies.iter().find_map(resp::Value::as_error) {
        Some(error) => error.starts_with(collection.absence?).then(Vec::new),
        None => Some(elements(&text(&replies))),
    }
}

impl World<'_> {
    /// Runs the client on a host.
    pub(super) async fn run_client(&self, host: HostId) -> Checked {
        let tags = self.setup.tags();
        let nodes = self.setup.nodes().collect::<Vec<_>>();
        let tag = tags[host % tags.len()];
        loop {
            self.sleep(self.between(1, PAUSE_MS) * self.slowdown.get()).await;
            if !self.has_load.get() {
                continue;
            }
            // A client with an outdated address can reach any node.
            let contact = self.pick(&nodes);
            let port =
                if self.setup.has(ENDPOINT) && !self.one_in(4) { ENDPOINT_PORT } else { PORT };
            let node = if port == ENDPOINT_PORT || self.one_in(4) {
                Some(contact)
            } else {
                self.discover(host, contact, tag).await
            };
            let Some(mut connection) = node.map(|node| self.connect(host, node, port)) else {
                continue;
            };
            while self.has_load.get() && self.request(&mut connection, tag).await? {
                self.sleep(
                    self.pick(&[0, self.between(1, PAUSE_MS), PAUSE_MS]) * self.slowdown.get(),
                )
                .await;
            }
        }
    }

    /// Asks the node `contact`, or its sentinel, which node serves a hash tag.
    pub(super) async fn discover(
        &self,
        host: HostId,
        contact: HostId,
        tag: &str,
    ) -> Option<HostId> {
        let node = if self.setup.is_cluster_node(contact) {
            let reply = self.connect(host, contact, PORT).text(&format!("EXISTS {tag}")).await;
            if reply == "0" { Some(contact) } else { node_in(&reply) }
        } else {
            node_in(
                &self
                    .connect(host, contact, SENTINEL_PORT)
                    .text("SENTINEL GET-MASTER-ADDR-BY-NAME main")
                    .await,
            )
        };
        node.filter(|node| self.setup.nodes().contains(node))
    }

    /// Sends a random request, and returns whether it has succeeded.
    async fn request(&self, connection: &mut Connection<'_>, tag: &'static str) -> Checked<bool> {
        let place = (tag, self.pick(&self.setup.collections()));
        let node = connection.node;
        if self.one_in(BLOCKING_ODDS) {
            let replies = connection.call(&expand(&[CONSUME], tag, 0)).await;
            return Ok(replies.is_some_and(|replies| !replies[0].is_error()));
        }
        if self.one_in(3) {
            // A new index is incomplete until it has scanned the keys.
            let was_strict =
                self.setup.is_voter(node) && place.1 != SEARCH && self.history.borrow().is_strict;
            let is_current = || was_strict && self.history.borrow().is_strict;
            return Ok(self.read(connection, place, is_current).await?.is_some());
        }
        let began = self.now();
        let Ok(element) = self.write(connection, place).await else { return Ok(false) };
        if self.is_fenced_since(node, began) {
            return Err(Violation::Safety(format!(
                "node {node} has accepted a write despite its fence"
            )));
        }
        if self.one_in(WAIT_ODDS) {
            let replicas = self.setup.shard_of(node).members.len() - 1;
            let Some(is_confirmed) = self.confirm(connection, element, replicas).await else {
                return Ok(false);
            };
            if is_confirmed && self.history.borrow().trusts_wait {
                self.history.borrow_mut().commit(&[element], self.now());
                self.count("confirmed writes", 1);
            }
        }
        Ok(true)
    }

    /// Returns whether the node has run a write and `WAIT` counts that many replicas, or `None` if `WAIT` fails.
    pub(super) async fn confirm(
        &self,
        connection: &mut Connection<'_>,
        element: usize,
        replicas: usize,
    ) -> Option<bool> {
        let reply = connection.text(&format!("WAIT {replicas} 200")).await;
        self.note(format_args!("WAIT for #{element} on node {}: {reply}", connection.node));
        let count: usize = reply.parse().ok()?;
        Some(count >= replicas && self.history.borrow().is_local(element, connection.node))
    }

    /// Returns whether `fence-isolated-primary` must have held the writes of a node from `time` until now.
    fn is_fenced_since(&self, node: HostId, time: Duration) -> bool {
        let delay = Duration::from_millis(self.setup.timeout_ms * FENCE_PERCENT / 100);
        let Node { isolations, is_damaged, .. } = &self.nodes[node];
        // A sentinel that has lost its disk does not know the others.
        let has_fence =
            self.setup.has(FENCE) && self.setup.redis_sentinel != Some(node) && !is_damaged.get();
        has_fence && isolations.borrow().first().is_some_and(|&began| began + delay <= time)
    }

    /// Adds an element, and returns it if it was acknowledged. The error is the text of the replies.
    pub(super) async fn write(
        &self,
        connection: &mut Connection<'_>,
        place: Place,
    ) -> Result<usize, String> {
        let element = self.history.borrow_mut().begin(place);
        let replies = connection.call(&expand(place.1.write, place.0, element)).await;
        let reply = replies.as_deref().map_or_else(|| "no reply".to_owned(), text);
        self.note(format_args!(
            "write #{element} to the {} on node {}: {reply}",
            place.1.name, connection.node
        ));
        let Some(last) = replies.and_then(|mut replies| replies.pop()) else { return Err(reply) };
        if last.is_error() {
            // The endpoint closes the connection if the outcome is unknown.
            if is_rejection(&last) || connection.port == ENDPOINT_PORT && reply.contains("-IOERR") {
                self.history.borrow_mut().reject(element);
            }
            return Err(reply);
        }
        self.history.borrow_mut().acknowledge(element, self.now());
        self.count("acknowledged writes", 1);
        self.count("writes through the endpoint", (connection.port == ENDPOINT_PORT).into());
        Ok(element)
    }

    /// Reads and checks a collection, and returns its elements if the node has served it. A current read commits what it returns.
    pub(super) async fn read(
        &self,
        connection: &mut Connection<'_>,
        place: Place,
        is_current: impl Fn() -> bool,
    ) -> Checked<Option<Vec<usize>>> {
        let began = self.now();
        let Some(elements) = fetch(connection, place).await else { return Ok(None) };
        let is_current = is_current();
        self.note(format_args!(
            "read of the {} on node {}: {elements:?}",
            place.1.name, connection.node
        ));
        self.history.borrow().check(place, &elements, began, is_current)?;
        if is_current {
            self.history.borrow_mut().commit(&elements, self.now());
        }
        self.count("checked reads", 1);
        Ok(Some(elements))
    }
}
