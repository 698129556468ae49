//! Rounds in which the volumes of lossless voters are small, lose files, or are replaced.

use super::connection::field;
use super::faults::Fault;
use super::setup::{PORT, endpoint};
use super::workload::COLLECTIONS;
use super::world::{Checked, Violation, World, require};
use crate::kernel::HostId;
use crate::kernel::disk::{AOF_DIRECTORY, Disk, ROOT};
use futures_util::future::join_all;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

/// The number of large keys in the stable dataset.
const KEYS: usize = 10;
/// The size of their values.
const VALUE_BYTES: usize = 24 << 10;
/// The number of short keys that exceeds the volumes, and the number in one request.
const SHORT_KEYS: usize = 100_000;
const SHORT_KEYS_PER_REQUEST: usize = 500;
/// The time within which a shard must recover.
const BOUND: Duration = Duration::from_secs(45);
/// The time within which a voter recreates a small AOF.
const REWRITE_MS: u64 = 4_000;

impl World<'_> {
    /// No write to a stable dataset may fail after a rolling restart, and deletions must make room once it has grown.
    pub(super) async fn fill_volumes(&self, contact: HostId) -> Checked {
        let (tag, primary) = self.draw_tag(contact).await;
        self.round.borrow_mut().push(format!("{:?} around {primary}", Fault::SmallVolumes));
        let members = &self.setup.shard_of(primary).members;
        self.write_large(primary, tag, 0..KEYS).await?;
        for &node in members {
            self.shrink_volume(node).await?;
        }
        // The AOF is now just below the size at which it would be rewritten on a large volume.
        self.write_large(primary, tag, 1..KEYS).await?;
        for &node in members {
            self.stop(node, self.sleep(100)).await;
            self.converge().await?;
        }
        let primary = self.check_shard(self.setup.shard_of(primary)).await?;
        for _ in 0..3 {
            self.write_large(primary, tag, 0..KEYS).await?;
        }
        let queue = format!("{tag}queue");
        let reply = self.query(primary, &format!("RPUSH {queue} job")).await;
        require(reply.parse::<u64>().is_ok(), || {
            format!("RPUSH fails on a small volume: '{reply}'")
        })?;
        // The deletion of a short key adds more to the AOF than it removes from the next base file.
        let excess = if self.one_in(2) {
            self.fill_with_short_keys(primary, tag).await
        } else {
            self.fill_with_large_keys(primary, tag).await
        };
        self.run_on_full_volume(primary, &format!("RPOPLPUSH {queue} {queue}")).await?;
        for names in excess.chunks(SHORT_KEYS_PER_REQUEST).chain([&[queue][..]]) {
            self.run_on_full_volume(primary, &format!("DEL {}", names.join(" "))).await?;
        }
        self.within(BOUND, async || {
            let primary = self.find_primary(self.setup.shard_of(primary)).await.unwrap_or(primary);
            self.write_large(primary, tag, 0..1).await
        })
        .await?;
        for &node in members {
            self.kernel().hosts[node].disk.aof_capacity = None;
        }
        let names = large_keys(tag, 0..KEYS).join(" ");
        self.run_on_full_volume(primary, &format!("DEL {names}")).await?;
        // Later rounds require voters that have noticed their free space.
        self.sleep(REWRITE_MS).await;
        Ok(())
    }

    /// Rewrites the AOF, and limits its volume to the size that the manual advises.
    async fn shrink_volume(&self, node: HostId) -> Checked {
        self.within(BOUND, async || {
            let reply = self.order(node, "BGREWRITEAOF").await;
            require(reply.contains("started"), || format!("node {node} does not rewrite: {reply}"))
        })
        .await?;
        self.within(BOUND, async || {
            let info = self.query(node, "INFO persistence").await;
            require(field(&info, "aof_rewrite_in_progress") == "0", || {
                format!("node {node} still rewrites")
            })
        })
        .await?;
        let factor = if self.setup.has("aof-use-rdb-preamble no") { 5 } else { 4 };
        let disk = &mut self.kernel().hosts[node].disk;
        disk.aof_capacity = Some(factor * disk.aof_bytes().max(KEYS * VALUE_BYTES));
        Ok(())
    }

    /// Sets keys to values that cannot be compressed.
    async fn write_large(&self, node: HostId, tag: &str, keys: Range<usize>) -> Checked {
        let letters: Vec<char> = ('a'..='z').chain('A'..='Z').collect();
        let value: String = (0..VALUE_BYTES).map(|_| self.pick(&letters)).collect();
        let mut connection = self.connect(self.setup.admin(), node, PORT);
        connection.timeout = BOUND;
        for key in large_keys(tag, keys) {
            let reply = connection.text(&format!("SET {key} {value}")).await;
            require(reply == "OK", || format!("a write to a small volume fails: '{reply}'"))?;
        }
        Ok(())
    }

    /// Adds large keys until one is refused. Returns the names of all that may exist.
    async fn fill_with_large_keys(&self, node: HostId, tag: &str) -> Vec<String> {
        let excess = KEYS..10 * KEYS;
        let is_refused = self.write_large(node, tag, excess.clone()).await.is_err();
        self.count("full volumes", is_refused.into());
        large_keys(tag, excess)
    }

    /// Adds short keys until some are refused. Returns the names of all that may exist.
    async fn fill_with_short_keys(&self, node: HostId, tag: &str) -> Vec<String> {
        let mut names = Vec::new();
        let mut connection = self.connect(self.setup.admin(), node, PORT);
        connection.timeout = BOUND;
        for first in (0..SHORT_KEYS).step_by(SHORT_KEYS_PER_REQUEST) {
            let numbers = first..first + SHORT_KEYS_PER_REQUEST;
            names.extend(numbers.map(|number| format!("{tag}short{number}")));
            if connection.text(&format!("MSET {} 1", names[first..].join(" 1 "))).await != "OK" {
                self.count("full volumes", 1);
                break;
            }
        }
        names
    }

    /// Sends a command that adds no data to the primary of the shard of `member`.
    async fn run_on_full_volume(&self, member: HostId, command: &str) -> Checked {
        self.within(BOUND, async || {
            let primary = self.find_primary(self.setup.shard_of(member)).await.unwrap_or(member);
            let reply = self.query(primary, command).await;
            require(!reply.is_empty() && !reply.starts_with('-'), || {
                format!("{command:.20} fails on a full volume: '{reply}'")
            })
        })
        .await
    }

    /// A write that is acknowledged after the deletion must survive a restart of all voters, as must the earlier ones.
    pub(super) async fn delete_logs(&self, contact: HostId) -> Checked {
        let (tag, primary) = self.draw_tag(contact).await;
        self.round.borrow_mut().push(format!("{:?} around {primary}", Fault::DeletedLog));
        let shard = self.setup.shard_of(primary);
        self.sleep(self.between(0, 1_000)).await;
        for &node in &shard.members {
            let part = self.pick(&["", "", ".base.", ".incr.", ".manifest"]);
            let has_vote = self.one_in(2);
            self.note(format_args!(
                "node {node} loses the AOF files '*{part}*'; retains its vote: {has_vote}"
            ));
            self.kernel().hosts[node].disk.restore(&Disk::default(), |path| {
                path.starts_with(AOF_DIRECTORY) && path.to_string_lossy().contains(part)
                    || !has_vote && path.ends_with("redoubt.vote")
            });
        }
        self.sleep(REWRITE_MS).await;
        self.within(BOUND, async || {
            let node = self.find_primary(shard).await.unwrap_or(primary);
            let mut connection = self.connect(self.setup.admin(), node, PORT);
            let written = self.write(&mut connection, (tag, COLLECTIONS[0])).await;
            written.map_err(|reply| Violation::Liveness(format!("a write still fails: {reply}")))
        })
        .await?;
        join_all(shard.members.iter().map(|&node| self.stop(node, self.sleep(100)))).await;
        Ok(())
    }

    /// A voter that retains only its configuration must stay in the mode, and join only with the group's settings.
    pub(super) async fn add_with_other_settings(&self, primary: HostId) -> Checked {
        let mut others = self.setup.shard_of(primary).members.clone();
        others.retain(|&node| node != primary);
        let node = self.pick(&others);
        self.round.borrow_mut().push(format!("{:?} on {node}", Fault::OtherSettings));
        // A cluster node cannot change between 1 database and several.
        let renames = self.setup.topology.is_cluster() || self.one_in(2);
        let (name, value) =
            if renames { ("rename-command", "SETBIT X") } else { ("databases", "8") };
        self.kernel().kill(node);
        let mut files = self.kernel().hosts[node].disk.files();
        let mut config = files.remove(&Path::new(ROOT).join("redoubt.conf")).unwrap_or_default();
        if !String::from_utf8_lossy(&config).contains("lossless yes") {
            return Err(Violation::Safety(format!(
                "node {node} would restart in asynchronous mode without its data"
            )));
        }
        config.extend(format!("\n{name} {value}\n").bytes());
        self.replace_disk(node);
        self.kernel().hosts[node].disk.put("redoubt.conf", config);
        self.within(BOUND, async || {
            let reply = self.order(primary, &format!("LOSSLESS ADD {}", endpoint(node))).await;
            if reply == "OK" {
                return Err(Violation::Safety(format!(
                    "node {node} has joined with '{name} {value}'"
                )));
            }
            require(reply.contains(name), || format!("LOSSLESS ADD replies '{reply}'"))
        })
        .await?;
        self.kernel().kill(node);
        self.replace_disk(node);
        Ok(())
    }
}

fn large_keys(tag: &str, numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("{tag}large{number}")).collect()
}
