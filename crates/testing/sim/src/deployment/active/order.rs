//! The check that writes become visible in their order, and transactions and scripts at once.
//!
//! A chain is 3 keys that one client writes on one connection, and thus on one primary. In each step, it advances them
//! to the same number, from the first to the last. An atomic read on any primary must therefore return numbers that do
//! not increase, or equal ones if the steps are atomic. The last key is a stream, so that a watcher can block until it
//! changes, and read the chain at the moment when a wrong order would be visible.
//!
//! A thread is rarely preempted while it applies one message. Some steps are therefore padded to span several messages.

use super::layout::NO_CATCH_UP;
use super::workload::expand;
use super::world::ActiveWorld;
use crate::deployment::connection::{Connection, text};
use crate::deployment::mutation::Mutation;
use crate::deployment::world::{Checked, Violation};
use crate::kernel::HostId;
use resp::Value;

/// A command that advances a key to the number `%`, and a command that returns that number.
type Link = (&'static str, &'static str);

const LINKS: [Link; 6] = [
    ("SET @ %", "GET @"),
    ("INCR @", "GET @"),
    ("HSET @ step %", "HGET @ step"),
    ("RPUSH @ %", "LLEN @"),
    ("SADD @ %", "SCARD @"),
    ("ZADD @ % step", "ZSCORE @ step"),
];
const LAST_LINK: Link = ("XADD @ * step %", "XLEN @");
/// The first and last link of a chain with padding, for which `&` stands.
const PADDED_LINKS: [Link; 2] =
    [("HSET @ step % padding &", "HGET @ step"), ("XADD @ * step % padding &", "XLEN @")];
/// One in this many chains can have padding, and one in this many of their steps has it.
const PADDING_ODDS: u64 = 4;
/// The number of random 64-bit numbers in the padding, which has about 70 KB and compresses to half of that.
const PADDING_NUMBERS: usize = 3_600;
/// Waits for the next step.
const WATCH: &str = "XREAD COUNT 1 BLOCK 300 STREAMS @ $";

/// How the writes of a step are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Grouping {
    /// Each is sent after the reply to the previous one.
    Separate,
    Transaction,
    Script,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Chain {
    id: usize,
    /// The host of the client that writes the chain.
    writer: HostId,
    /// The hash tag of the keys, or an empty one.
    tag: &'static str,
    links: [Link; 3],
    grouping: Grouping,
    steps: u64,
}

impl Chain {
    fn name(&self) -> String {
        format!("{}chain{}", self.tag, self.id)
    }

    /// In half of the chains, the order of the keys' names is the reverse of that of their writes.
    fn key(&self, position: usize) -> String {
        format!(
            "{}:{}",
            self.name(),
            if self.id.is_multiple_of(2) { position } else { 2 - position }
        )
    }

    /// Returns the requests of the current step. Each is sent once the previous one has succeeded.
    fn requests(&self, padding: &str, mutation: Option<Mutation>) -> Vec<Vec<String>> {
        let mut writes = [0, 1, 2].map(|position| {
            expand(self.links[position].0, &self.key(position), self.steps).replace('&', padding)
        });
        if mutation == Some(Mutation::SwappedWrites) {
            writes.reverse();
        }
        match self.grouping {
            Grouping::Transaction if mutation != Some(Mutation::SplitTransaction) => {
                vec![transaction(writes)]
            }
            Grouping::Script => {
                let calls = writes.map(|one| format!("redis.call('{}')", one.replace(' ', "','")));
                let keys = [0, 1, 2].map(|position| self.key(position));
                vec![vec![format!("EVAL {} 3 {}", calls.join(";"), keys.join(" "))]]
            }
            _ => writes.map(|one| vec![one]).into(),
        }
    }
}

fn transaction(commands: [String; 3]) -> Vec<String> {
    ["MULTI".to_owned()].into_iter().chain(commands).chain(["EXEC".to_owned()]).collect()
}

impl ActiveWorld<'_> {
    /// Creates a chain for the client on a host.
    pub(super) fn start_chain(&self, writer: HostId) -> Chain {
        // A cluster orders only the writes of one shard, even those that it merely forwards.
        let has_cluster = self.setup.regions.iter().any(|region| region.is_cluster);
        let groupings =
            [Grouping::Separate, Grouping::Separate, Grouping::Transaction, Grouping::Script];
        let [first, last] =
            if self.one_in(PADDING_ODDS) { PADDED_LINKS } else { [self.pick(&LINKS), LAST_LINK] };
        let mut chains = self.chains.borrow_mut();
        let chain = Chain {
            id: chains.len(),
            writer,
            tag: if has_cluster { self.setup.assignment(writer).1 } else { "" },
            links: [first, self.pick(&LINKS), last],
            grouping: self.pick(&groupings),
            steps: 0,
        };
        chains.push(chain);
        chain
    }

    /// Performs a step, and returns whether it has succeeded. If not, the chain must not be advanced again.
    pub(super) async fn advance(&self, connection: &mut Connection<'_>, chain: &mut Chain) -> bool {
        chain.steps += 1;
        let is_padded = chain.links[0] == PADDED_LINKS[0] && self.one_in(PADDING_ODDS);
        let numbers = 0..if is_padded { PADDING_NUMBERS } else { 1 };
        let padding: String =
            numbers.map(|_| self.kernel().random.next_u64().to_string()).collect();
        for request in chain.requests(&padding, self.options.mutation) {
            let replies = self.call_traced(connection, &request).await;
            if replies.is_none_or(|replies| replies.iter().any(Value::is_error)) {
                return false;
            }
        }
        true
    }

    /// Reads and checks a chain for the client on a host. Returns whether the node has served it as a primary.
    pub(super) async fn watch(
        &self,
        connection: &mut Connection<'_>,
        host: HostId,
    ) -> Checked<bool> {
        let chain = self.pick_chain(host).filter(|_| !self.setup.has(NO_CATCH_UP));
        let Some(chain) = chain else { return Ok(true) };
        let reads = [0, 1, 2].map(|at| expand(chain.links[at].1, &chain.key(at), ""));
        let mut request = vec![expand(WATCH, &chain.key(2), ""), "ROLE".to_owned()];
        request.extend(transaction(reads));
        let replies = connection.call(&request).await.unwrap_or_default();
        let [_, role, .., Value::Array(values)] = &replies[..] else { return Ok(false) };
        if !text(std::slice::from_ref(role)).starts_with("master") {
            return Ok(false);
        }
        let steps: Vec<u64> = values.chunks(1).map(|one| text(one).parse().unwrap_or(0)).collect();
        let what = format!("{} on node {} is at {steps:?}", chain.name(), connection.node);
        self.note(format_args!("{what}"));
        self.count("checked orders", 1);
        match chain.grouping {
            Grouping::Separate if steps.is_sorted_by(|first, second| first >= second) => Ok(true),
            Grouping::Separate => {
                Err(Violation::Safety(format!("{what}: writes are out of order")))
            }
            _ if steps.iter().all(|&step| step == steps[0]) => Ok(true),
            grouping => {
                Err(Violation::Safety(format!("{what}: a {grouping:?} is visible in part")))
            }
        }
    }

    /// Returns a random chain that a client can read, which is usually the latest of a client in another region.
    fn pick_chain(&self, host: HostId) -> Option<Chain> {
        let (region, tag) = self.setup.assignment(host);
        let is_any = self.one_in(8);
        let mut chains = self.chains.borrow().clone();
        chains.retain(|chain| chain.tag.is_empty() || chain.tag == tag);
        chains.retain(|chain| is_any || self.setup.assignment(chain.writer).0 != region);
        let any = (!chains.is_empty()).then(|| self.pick(&chains))?;
        if is_any {
            return Some(any);
        }
        chains.into_iter().rfind(|chain| chain.writer == any.writer)
    }
}
