//! Rounds in which the administrator abandons voters that then return. One group must remain, and each slot must have one owner.

use super::connection::field;
use super::faults::Fault;
use super::setup::{PORT, Shard};
use super::world::{Checked, Violation, World, require};
use crate::kernel::HostId;
use crate::kernel::network::address_of;
use futures_util::FutureExt;
use futures_util::future::{join, join_all};
use std::time::Duration;

/// The time within which a step must succeed.
const BOUND: Duration = Duration::from_secs(30);

impl World<'_> {
    /// Recovers a shard from a voter that was stopped. In a cluster, it has missed an export or an import, and cannot reach the
    /// other shard.
    pub(super) async fn recover_needlessly(
        &self,
        primary: HostId,
        primaries: &[HostId],
    ) -> Checked {
        let members = &self.setup.shard_of(primary).members;
        let others = || members.iter().copied().filter(|&node| node != primary);
        let survivor = self.pick(&others().collect::<Vec<_>>());
        self.round.borrow_mut().push(format!("{:?} from {survivor}", Fault::FalseRecovery));
        self.history.borrow_mut().is_strict = false;
        let source = self.plan(|| self.pick(primaries));
        if source != primary {
            // The imported keys are lost with the other voters.
            self.history.borrow_mut().excuse_since(Duration::ZERO);
        }
        self.stop(survivor, self.drain_tags(source, primaries)).await;
        let recovery = async {
            self.elections.borrow_mut().forget_terms();
            self.within(BOUND, async || {
                let reply = self.order(survivor, "LOSSLESS RECOVER FORCE").await;
                require(reply.starts_with("This server has"), || {
                    format!("the recovery fails: {reply}")
                })
            })
            .await
            .is_ok()
        }
        .shared();
        let lost = members
            .iter()
            .filter(|&&node| node != survivor)
            .map(|&node| self.stop(node, recovery.clone()));
        join(join_all(lost), self.isolate(survivor, recovery.clone())).await;
        require(recovery.await, || format!("node {survivor} cannot be recovered"))?;
        for &node in members.iter().filter(|&&node| node != survivor) {
            self.within(BOUND, async || {
                let status = self.query(node, "INFO lossless").await;
                require(field(&status, "lossless_state") == "new", || {
                    format!("node {node} remains in the replaced group")
                })
            })
            .await?;
        }
        // The old voters may have elected a primary before they reached the survivor.
        self.elections.borrow_mut().forget_terms();
        Ok(())
    }

    /// Lets the clients write, and migrates their slots from `source` to another primary if there is one.
    async fn drain_tags(&self, source: HostId, primaries: &[HostId]) {
        for &target in primaries.iter().filter(|&&node| node != source) {
            for tag in self.setup.tags() {
                let slot = self.slot_of(target, tag).await;
                self.order(target, &format!("CLUSTER MIGRATION IMPORT {slot} {slot}")).await;
            }
        }
        self.sleep(3_000).await;
    }

    /// Forgets a stopped shard and assigns its slots to the other one, which the returned shard must leave them to.
    pub(super) async fn abandon_shard(&self, primary: HostId, primaries: &[HostId]) -> Checked {
        self.round.borrow_mut().push(format!("{:?} of {primary}", Fault::LostShard));
        let new_owner = primaries.iter().copied().find(|&node| node != primary).unwrap_or(primary);
        let lost = self.setup.shard_of(primary).nodes();
        self.reassign_slots(primary, new_owner).await?;
        self.converge().await?;
        for &tag in self.setup.tags() {
            let owner = self.discover(self.setup.admin(), new_owner, tag).await;
            if owner.is_some_and(|node| lost.contains(&node)) {
                return Err(Violation::Safety(format!("the returned shard has taken {tag} back")));
            }
        }
        Ok(())
    }

    /// Assigns the slots of `primary` to `new_owner` while its shard is stopped, and then reconnects it. Returns their ranges.
    async fn reassign_slots(&self, primary: HostId, new_owner: HostId) -> Checked<String> {
        let lost = self.setup.shard_of(primary).nodes();
        let mut ids = Vec::new();
        for &node in &lost {
            ids.push(self.query(node, "CLUSTER MYID").await);
        }
        let view = self.query(primary, "CLUSTER NODES").await;
        let own = view.lines().find(|line| line.contains("myself")).unwrap_or_default();
        let bounds = |range: &str| {
            range
                .split_once('-')
                .map_or(format!("{range} {range}"), |(first, last)| format!("{first} {last}"))
        };
        let ranges: Vec<_> = own.split(' ').skip(8).map(bounds).collect();
        self.history.borrow_mut().is_strict = false;
        self.history.borrow_mut().excuse_since(Duration::ZERO);
        let repair = async {
            for node in self.setup.shard_of(new_owner).nodes() {
                self.order(node, "CONFIG SET cluster-blacklist-ttl 5").await;
                for id in &ids {
                    self.order(node, &format!("CLUSTER FORGET {id}")).await;
                }
            }
            ranges.is_empty()
                || self
                    .insist(new_owner, &format!("CLUSTER ADDSLOTSRANGE {}", ranges.join(" ")))
                    .await
                    .is_ok()
        }
        .shared();
        join_all(lost.iter().map(|&node| self.stop(node, repair.clone()))).await;
        require(repair.await, || format!("node {new_owner} does not take the slots"))?;
        self.sleep(10_000).await;
        for &node in &lost {
            self.insist(new_owner, &format!("CLUSTER MEET {} {PORT}", address_of(node))).await?;
        }
        Ok(ranges.join(" "))
    }

    /// Assigns the slots of a stopped shard to an asynchronous one. Neither a restart nor a failover may end the contest.
    pub(super) async fn contest_slots(&self, contact: HostId, primaries: &[HostId]) -> Checked {
        let (tag, primary) = self.draw_tag(contact).await;
        self.round.borrow_mut().push(format!("{:?} of {primary}", Fault::ContestedSlots));
        let new_owner = primaries.iter().copied().find(|&node| node != primary).unwrap_or(primary);
        let returned = self.setup.shard_of(primary);
        let other = self.setup.shard_of(new_owner);
        self.has_load.set(false);
        self.insist(new_owner, "LOSSLESS DISABLE").await?;
        self.configure(&other.members, "appendfsync always").await?;
        let ranges = self.reassign_slots(primary, new_owner).await?;
        let value = self.now().as_millis().to_string();
        self.insist(new_owner, &format!("SET {tag}newer {value}")).await?;
        self.await_contest(returned).await?;
        self.sleep(1_000).await;
        let restart = async {
            let delay = || self.sleep(self.pick(&[0, 3_000]));
            join_all(returned.nodes().into_iter().map(|node| self.cut_power(node, delay()))).await;
            self.await_contest(returned).await.is_ok()
        }
        .shared();
        join_all(other.nodes().into_iter().map(|node| self.stop(node, restart.clone()))).await;
        if !restart.await {
            return Err(Violation::Safety("a restart has ended the contest".to_owned()));
        }
        let owner = self
            .within(BOUND, async || {
                let owner = self.check_shard(other).await?;
                let reply = self.query(owner, &format!("GET {tag}newer")).await;
                require(reply == value, || format!("the newer key is not served: {reply}"))?;
                Ok(owner)
            })
            .await?;
        let outdated = self.await_contest(returned).await?;
        self.insist(outdated, &format!("CLUSTER DELSLOTSRANGE {ranges}")).await?;
        self.elections.borrow_mut().forget_terms();
        self.insist(owner, &Self::bootstrap(other)).await?;
        self.configure(&other.members, "appendfsync always").await
    }

    /// Gives up contested slots after a disaster. A slot that a shard has taken in an earlier recovery has no version.
    pub(super) async fn resolve_contests(&self) {
        if self.history.borrow().is_strict {
            return;
        }
        for node in self.setup.nodes() {
            let status = self.query(node, "INFO lossless").await;
            let ranges = field(&status, "lossless_contested_slots").replace([',', '-'], " ");
            if !ranges.is_empty() {
                self.order(node, &format!("CLUSTER DELSLOTSRANGE {ranges}")).await;
            }
        }
    }

    /// Returns the primary of `shard`, once it reports contested slots.
    async fn await_contest(&self, shard: &Shard) -> Checked<HostId> {
        self.within(BOUND, async || {
            let primary = self.find_primary(shard).await.unwrap_or(shard.members[0]);
            let status = self.query(primary, "INFO lossless").await;
            require(!field(&status, "lossless_contested_slots").is_empty(), || {
                format!("node {primary} reports no contest")
            })?;
            Ok(primary)
        })
        .await
    }
}
