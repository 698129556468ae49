//! Rounds with a planned switchover and no fault. No write may be lost, and a publisher that reconnects only when its
//! connection is closed must reach the subscribers of the new primary with every message, exactly once.

use super::faults::Fault;
use super::setup::{PORT, SENTINEL_PORT};
use super::world::{Checked, Violation, World};
use crate::kernel::HostId;
use futures_util::future::{join_all, join3};
use std::ops::Range;
use std::time::Duration;

/// The time for which the publisher runs. It exceeds the time for which a former primary forwards requests.
const PUBLISHING: Duration = Duration::from_secs(6);
/// The time within which a message must arrive after its reply.
const DELIVERY: Duration = Duration::from_secs(1);

/// A message that a node has accepted.
struct Message {
    text: String,
    /// The times of the request and the reply.
    span: Range<Duration>,
}

/// One connection of a subscriber.
struct Subscription {
    /// The times of the reply to `SUBSCRIBE` and of the end of the connection.
    span: Range<Duration>,
    input: String,
}

impl World<'_> {
    pub(super) async fn switch_over(&self, primary: HostId) -> Checked {
        self.round.borrow_mut().push(format!("{:?} of {primary}", Fault::Switchover));
        // Redis may lead a forced failover when it sees the primary as a replica.
        self.history.borrow_mut().is_strict = self.setup.redis_sentinel.is_none();
        let shard = self.setup.shard_of(primary);
        let end = self.now() + PUBLISHING;
        let subscribers = shard
            .members
            .iter()
            .map(async |&node| (node, self.subscribe(node, end + DELIVERY).await));
        let (messages, subscribers, ()) = join3(
            self.publish(primary, end),
            join_all(subscribers),
            self.request_switchover(primary),
        )
        .await;
        let successor = self.find_primary(shard).await;
        self.count("switchovers", (successor != Some(primary)).into());
        for (node, subscriptions) in subscribers {
            for subscription in subscriptions {
                for Message { text, span } in &messages {
                    let is_due = Some(node) == successor
                        && subscription.span.start < span.start
                        && span.end + DELIVERY < subscription.span.end;
                    let count = subscription.input.lines().filter(|line| line == text).count();
                    self.count("checked messages", is_due.into());
                    if count > 1 || is_due && count == 0 {
                        return Err(Violation::Safety(format!(
                            "a subscriber of node {node} has received {text} {count} times"
                        )));
                    }
                }
            }
        }
        Ok(())
    }

    async fn request_switchover(&self, primary: HostId) {
        self.sleep(self.between(200, 1_000)).await;
        let mut replicas = self.setup.shard_of(primary).nodes();
        replicas.retain(|&node| node != primary && self.setup.redis_sentinel != Some(node));
        let replica = self.pick(&replicas);
        if self.setup.topology.is_cluster() {
            self.order(replica, "CLUSTER FAILOVER").await;
        } else if self.one_in(2) {
            self.order(primary, "FAILOVER").await;
        } else {
            let mut sentinel = self.connect(self.setup.admin(), replica, SENTINEL_PORT);
            let reply = sentinel.text("SENTINEL FAILOVER main").await;
            self.note(format_args!(
                "administrator to node {replica}: SENTINEL FAILOVER -> {reply}"
            ));
        }
    }

    async fn publish(&self, primary: HostId, end: Duration) -> Vec<Message> {
        let host = self.setup.admin();
        let mut connection = self.connect(host, primary, PORT);
        let mut messages = Vec::new();
        while self.now() < end {
            let began = self.now();
            let text = format!("message-{}", began.as_millis());
            let reply = connection.text(&format!("PUBLISH news {text}")).await;
            self.note(format_args!("{text} to node {}: {reply}", connection.node));
            if reply.parse::<u64>().is_ok() {
                messages.push(Message { text, span: began..self.now() });
            } else if reply.is_empty() {
                let node = self.discover(host, primary, self.setup.tags()[0]).await;
                connection = self.connect(host, node.unwrap_or(primary), PORT);
            }
            self.sleep(self.between(1, 60)).await;
        }
        messages
    }

    /// Subscribes on a node until `end`, and again whenever the node closes the connection.
    async fn subscribe(&self, node: HostId, end: Duration) -> Vec<Subscription> {
        let mut subscriptions = Vec::new();
        while self.now() < end {
            let mut connection = self.connect(self.setup.admin(), node, PORT);
            if connection.text("SUBSCRIBE news").await.starts_with("subscribe") {
                let began = self.now();
                let mut input = String::new();
                connection.timeout = DELIVERY;
                while self.now() < end
                    && let Some(bytes) = connection.receive().await
                {
                    input += &String::from_utf8_lossy(&bytes);
                }
                subscriptions.push(Subscription { span: began..self.now(), input });
            }
            self.sleep(10).await;
        }
        subscriptions
    }
}
