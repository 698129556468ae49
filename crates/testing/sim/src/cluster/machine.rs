//! The state machine of a node: either Redoubt or the model of Redis 7.0.15.

use super::redis_node::RedisNode;
use base::random::Random;
use base::{HostPort, Millis, NodeId};
use cluster::wire::Message;
use cluster::{Action, Client, Cluster, Facts, KeyCounts, LinkId, SavedConfig, Settings, SlotSet};

/// The IP address of all nodes, which differ only in their ports.
const IP: &str = "10.0.0.1";

/// The state machine of a node.
#[derive(Debug)]
pub(super) enum Machine {
    Redoubt(Box<Cluster>),
    Redis(Box<RedisNode>),
}

/// The dataset of every node.
struct NoKeys;

impl KeyCounts for NoKeys {
    fn count(&self, _: u16) -> usize {
        0
    }

    fn count_all(&self, _: u16) -> usize {
        0
    }

    fn is_empty(&self) -> bool {
        true
    }
}

impl Machine {
    /// Starts a node from the contents of its config file.
    pub(super) fn start(
        is_redis: bool,
        settings: Settings,
        text: &str,
        random: Random,
        now: Millis,
    ) -> Machine {
        if is_redis {
            return Machine::Redis(Box::new(RedisNode::new(settings, text, random, now)));
        }
        let saved = SavedConfig::parse(text, now).expect("a node can load its own config file");
        Machine::Redoubt(Box::new(Cluster::new(settings, saved, random, now)))
    }

    /// Returns whether this is the Redis model.
    pub(super) fn is_redis(&self) -> bool {
        matches!(self, Machine::Redis(_))
    }

    pub(super) fn id(&self) -> NodeId {
        match self {
            Machine::Redoubt(machine) => machine.id(),
            Machine::Redis(model) => model.id(),
        }
    }

    /// Runs `CLUSTER line` and returns the reply.
    pub(super) fn command(&mut self, now: Millis, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        match self {
            Machine::Redoubt(machine) => {
                let words: Vec<&[u8]> = words.into_iter().map(str::as_bytes).collect();
                let reply = machine.handle_command(now, &words, &NoKeys, &Client::default()).reply;
                reply.as_error().or(reply.as_text()).unwrap_or_default().into_owned()
            }
            Machine::Redis(model) if line == "nodes" => model.lines(),
            Machine::Redis(model) => {
                model.command(now, &words);
                String::new()
            }
        }
    }

    pub(super) fn update_facts(&mut self, now: Millis, facts: Facts) {
        match self {
            Machine::Redoubt(machine) => machine.update_facts(now, facts),
            Machine::Redis(model) => model.update_facts(facts),
        }
    }

    pub(super) fn poll_timeout(&self) -> Millis {
        match self {
            Machine::Redoubt(machine) => machine.poll_timeout(),
            Machine::Redis(model) => model.poll_timeout(),
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Millis) {
        match self {
            Machine::Redoubt(machine) => machine.handle_timeout(now),
            Machine::Redis(model) => model.handle_timeout(now),
        }
    }

    pub(super) fn poll_action(&mut self) -> Option<Action> {
        match self {
            Machine::Redoubt(machine) => machine.poll_action(),
            Machine::Redis(model) => model.poll_action(),
        }
    }

    pub(super) fn handle_accepted(&mut self, now: Millis) -> LinkId {
        match self {
            Machine::Redoubt(machine) => machine.handle_accepted(now, IP, IP),
            Machine::Redis(model) => model.handle_accepted(now),
        }
    }

    pub(super) fn handle_connected(&mut self, now: Millis, link: LinkId) {
        match self {
            Machine::Redoubt(machine) => machine.handle_connected(now, link, IP),
            Machine::Redis(model) => model.handle_connected(now, link),
        }
    }

    pub(super) fn handle_closed(&mut self, now: Millis, link: LinkId, is_refused: bool) {
        match self {
            Machine::Redoubt(machine) if is_refused => machine.handle_refused(now, link),
            Machine::Redoubt(machine) => machine.handle_closed(now, link),
            Machine::Redis(model) => model.handle_closed(link),
        }
    }

    pub(super) fn handle_message(&mut self, now: Millis, link: LinkId, message: Message) {
        match self {
            Machine::Redoubt(machine) => machine.handle_message(now, link, message),
            Machine::Redis(model) => model.handle_message(now, link, message),
        }
    }

    /// Returns the contents of the config file, if it must be saved.
    pub(super) fn file(&mut self) -> Option<String> {
        match self {
            Machine::Redoubt(machine) => machine.file(),
            Machine::Redis(model) => model.file(),
        }
    }

    /// Reports the result of a save.
    pub(super) fn note_save(&mut self, now: Millis, is_saved: bool) {
        match self {
            Machine::Redoubt(machine) if is_saved => machine.handle_saved(),
            Machine::Redoubt(machine) => machine.handle_save_failed(now),
            Machine::Redis(_) => {}
        }
    }

    pub(super) fn followed(&self) -> Option<HostPort> {
        match self {
            Machine::Redoubt(machine) if machine.is_primary() => None,
            // Like the model of Redis, for a primary whose address is unknown.
            Machine::Redoubt(machine) => machine.followed().or_else(|| Some(HostPort::new("", 0))),
            Machine::Redis(model) => model.followed(),
        }
    }

    pub(super) fn holds_writes(&self) -> bool {
        match self {
            Machine::Redoubt(machine) => machine.holds_writes(),
            Machine::Redis(_) => false,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        match self {
            Machine::Redoubt(machine) => machine.is_up(),
            Machine::Redis(model) => model.is_up(),
        }
    }

    /// Returns whether the node holds the leases that it needs to accept writes. Redis has no such check.
    pub(super) fn has_lease(&self, now: Millis) -> bool {
        match self {
            Machine::Redoubt(machine) => machine.has_lease(now),
            Machine::Redis(_) => true,
        }
    }

    pub(super) fn own_slots(&self) -> SlotSet {
        match self {
            Machine::Redoubt(machine) => machine.own_slots(),
            Machine::Redis(model) => model.own_slots(),
        }
    }
}
