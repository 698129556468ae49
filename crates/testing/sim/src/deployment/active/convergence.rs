//! The state that the regions must reach without faults: each is healthy, all have the same keys, values and expiry
//! times, and no primary retains a record.

use super::workload::expand;
use super::world::ActiveWorld;
use crate::deployment::connection::{field, text};
use crate::deployment::convergence::BOUND;
use crate::deployment::setup::{ActiveActiveRegion, PORT};
use crate::deployment::world::{Checked, Violation, require};
use crate::kernel::HostId;
use resp::Value;
use std::collections::BTreeMap;

/// The number of keys that are queried in one request.
const BATCH_KEYS: usize = 100;
/// The commands that read a value. All but one fail, depending on its type.
const READS: [&str; 8] = [
    "GET @",
    "HGETALL @",
    "LRANGE @ 0 -1",
    "SMEMBERS @",
    "ZRANGE @ 0 -1 WITHSCORES",
    "XRANGE @ - +",
    "JSON.GET @",
    "TS.RANGE @ - +",
];
/// The longest part of a value that a violation shows.
const VALUE_CHARACTERS: usize = 500;

/// The primary of each key of a region, and the key's digest and expiry time.
type Contents = BTreeMap<String, (HostId, String)>;

impl ActiveWorld<'_> {
    /// Waits until the regions agree, checks their data against the ledger, and returns the primary of each shard.
    pub(super) async fn converge_regions(&self) -> Checked<Vec<HostId>> {
        self.has_load.set(false);
        let (primaries, contents) =
            self.within(BOUND, async || self.check_agreement().await).await?;
        self.note(format_args!("CONVERGED with {} keys", contents.len()));
        let ledger = &self.ledger;
        ledger.borrow_mut().confirm_deliveries();
        let keys = ledger.borrow().keys();
        for key in keys {
            let name = key.to_string();
            let mut node = primaries[0];
            let mut tokens = Vec::new();
            if let Some(&(holder, _)) = contents.get(&name) {
                node = holder;
                let replies =
                    self.query_all(node, &[expand(key.collection.read, &name, "")]).await?;
                tokens = key.collection.kind.decode(&text(&replies));
            }
            let earlier = ledger.borrow_mut().confirmed(key);
            ledger.borrow_mut().check(key, node, &tokens, earlier)?;
            ledger.borrow_mut().settle(key, &tokens);
        }
        Ok(primaries)
    }

    /// Counts the full syncs and conflicts that the primaries report since they started.
    pub(super) async fn count_merges(&self, primaries: &[HostId]) {
        for &node in primaries {
            let info = self.query(node, "INFO region").await;
            for name in ["region_full_syncs", "region_conflicts"] {
                self.count(name, field(&info, name).parse().unwrap_or(0));
            }
        }
    }

    /// Returns the primaries of all shards, and the contents of the first region.
    async fn check_agreement(&self) -> Checked<(Vec<HostId>, Contents)> {
        require(self.writers.get() == 0, || "a client still waits for a reply".to_owned())?;
        let mut primaries = Vec::new();
        for shard in &self.setup.shards {
            let primary = self.check_shard(shard).await?;
            let info = self.query(primary, "INFO region").await;
            let is_settled = field(&info, "region_records") == "0"
                && field(&info, "region_catching_up") == "0"
                && info.matches(",link=up,").count() == self.setup.regions.len() - 1;
            require(is_settled, || {
                let lines = info.lines().skip(1).collect::<Vec<_>>();
                format!("node {primary} has records, or a link that is not up: {}", lines.join(" "))
            })?;
            primaries.push(primary);
        }
        let first = self.read_contents(&self.setup.regions[0], &primaries).await?;
        for region in &self.setup.regions[1..] {
            let other = self.read_contents(region, &primaries).await?;
            for key in first.keys().chain(other.keys()) {
                let [left, right] = [&first, &other].map(|contents| contents.get(key));
                if left.map(|one| &one.1) != right.map(|one| &one.1) {
                    let left = self.describe(key, left).await;
                    let right = self.describe(key, right).await;
                    return Err(Violation::Liveness(format!(
                        "{key} has diverged: in the first region it is {left}, and in that of the nodes {:?} it is {right}",
                        region.nodes
                    )));
                }
            }
        }
        Ok((primaries, first))
    }

    /// Describes an entry of [`Contents`] and the value of its key.
    async fn describe(&self, key: &str, entry: Option<&(HostId, String)>) -> String {
        let Some((node, state)) = entry else { return "absent".to_owned() };
        let reads = READS.map(|command| expand(command, key, ""));
        let replies = self.connect(self.setup.admin(), *node, PORT).call(&reads).await;
        let mut replies = replies.unwrap_or_default();
        replies.retain(|reply| !reply.is_error());
        let value = text(&replies);
        format!("{value:.VALUE_CHARACTERS$} (node {node}, digest and expiry time {state})")
    }

    async fn read_contents(
        &self,
        region: &ActiveActiveRegion,
        primaries: &[HostId],
    ) -> Checked<Contents> {
        if region.is_cluster {
            self.check_slots(region.nodes.clone()).await?;
        }
        let mut contents = Contents::new();
        for &node in primaries.iter().filter(|node| region.nodes.contains(node)) {
            let names = text(&self.query_all(node, &["KEYS *".to_owned()]).await?);
            for keys in names.split_whitespace().collect::<Vec<_>>().chunks(BATCH_KEYS) {
                let commands = keys.iter().flat_map(|key| {
                    [format!("DEBUG DIGEST-VALUE {key}"), format!("PEXPIRETIME {key}")]
                });
                // This fails with MOVED if the node has a key of another shard.
                let replies = self.query_all(node, &commands.collect::<Vec<_>>()).await?;
                let values = replies.chunks(2).map(|pair| (node, text(pair)));
                contents.extend(keys.iter().map(|&key| key.to_owned()).zip(values));
            }
        }
        Ok(contents)
    }

    /// Sends commands as the administrator, and requires that all succeed.
    async fn query_all(&self, node: HostId, commands: &[String]) -> Checked<Vec<Value>> {
        let fail = |command, reply| {
            Violation::Liveness(format!("node {node} replies '{reply}' to {command}"))
        };
        let replies = self.connect(self.setup.admin(), node, PORT).call(commands).await;
        let replies = replies.ok_or_else(|| fail(&commands[0], String::new()))?;
        match replies.iter().position(Value::is_error) {
            Some(position) => Err(fail(&commands[position], text(&replies[position..=position]))),
            None => Ok(replies),
        }
    }
}
