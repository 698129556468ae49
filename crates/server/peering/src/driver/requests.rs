//! The `REGION` requests that the driver replies to.

use super::membership::Announcement;
use super::{Driver, now};
use crate::greeting::{Greeting, Welcome};
use activeactive::Store;
use activeactive::codec::Codec;
use activeactive::journal::{CLOCK_DIFFERENCE_US_MAX, Update};
use activeactive::message::{Frame, Offer, Plan};
use activeactive::site::{Credentials, Rejection};
use activeactive::slot_map::SLOT_COUNT;
use base::{HostPort, Millis, clock};
use cluster::Owner;
use engine::connections::blocking::Waiter;
use engine::connections::mailbox::Answer;
use engine::services::PeeringRequest;
use resp::{Protocol, Writer};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The highest compression ratio that LZ4 reaches.
const RATIO_MAX: usize = 255;
const OK: &[u8] = b"+OK\r\n";
/// Why a region takes no more writes. The text is shown on the sender.
const OUT_OF_MEMORY: &str =
    "the peer is out of memory and cannot evict; raise its maxmemory or delete keys there";

/// A request that could not be completed yet.
#[derive(Debug)]
pub(super) struct Deferred(Task, Arc<Waiter>);

#[derive(Debug)]
enum Task {
    Frame(Frame),
    Marks(Update),
    Wait { regions: usize, written: u64, deadline: Option<Millis> },
}

/// The reason why a session is not started, and whether it is normal for this node.
type Refusal = (String, bool);

fn error(text: impl std::fmt::Display) -> Vec<u8> {
    format!("-ERR {text}\r\n").into_bytes()
}

fn decode(bytes: &[u8], is_compressed: bool) -> Option<Frame> {
    if !is_compressed {
        return Frame::decode(bytes).ok();
    }
    let (len, block) = lz4_flex::block::uncompressed_size(bytes).ok()?;
    let len = Some(len).filter(|len| len / RATIO_MAX <= block.len())?;
    Frame::decode(&lz4_flex::block::decompress(block, len).ok()?).ok()
}

impl Driver<'_> {
    pub(super) fn handle_request(&mut self, request: PeeringRequest, waiter: Arc<Waiter>) {
        let task = match request {
            PeeringRequest::Sync { is_old, bytes } => {
                let reply = match is_old.then(|| Announcement::parse(&bytes)).flatten() {
                    Some(other) => self.membership.receive(&other, &waiter.client.address),
                    None => self.welcome(&bytes, is_old),
                };
                // Clients must not see a full sync in progress.
                self.update_access();
                return self.reply(&waiter, reply);
            }
            PeeringRequest::Frame { is_compressed, bytes } => {
                self.counters.received_bytes += bytes.len() as u64;
                decode(&bytes, is_compressed).map(Task::Frame)
            }
            PeeringRequest::Marks(bytes) => Update::decode(&bytes).ok().map(Task::Marks),
            PeeringRequest::Wait { regions, written, deadline } => {
                Some(Task::Wait { regions, written, deadline })
            }
        };
        match task {
            Some(task) => self.attempt(Deferred(task, waiter)),
            None => self.reply(&waiter, error("malformed request")),
        }
    }

    /// Tries the deferred requests again. Returns whether one of them waits for the data to become available.
    pub(super) fn retry_deferred(&mut self) -> bool {
        for deferred in std::mem::take(&mut self.deferred) {
            if deferred.1.is_waiting() {
                self.attempt(deferred);
            }
        }
        self.deferred.iter().any(|deferred| !matches!(deferred.0, Task::Wait { .. }))
    }

    fn attempt(&mut self, mut deferred: Deferred) {
        let reply = match &mut deferred.0 {
            Task::Frame(frame) => self.merge(frame),
            Task::Marks(marks) => self.import(marks),
            Task::Wait { regions, written, deadline } => {
                let has_it = |peer: &usize| {
                    self.site.as_ref().is_some_and(|site| site.acknowledged(*peer) >= *written)
                };
                let count = (0..self.scope.as_ref().map_or(0, |scope| scope.peers.len()))
                    .filter(has_it)
                    .count();
                let is_over = deadline.is_some_and(|at| at <= clock::monotonic())
                    || !self.node.records_changes();
                (count >= *regions || is_over).then(|| format!(":{count}\r\n").into_bytes())
            }
        };
        if reply.is_some() && matches!(deferred.0, Task::Wait { .. }) {
            // INFO must not show an older state than the reply implies.
            self.publish();
        }
        match reply {
            Some(reply) => self.reply(&deferred.1, reply),
            None => self.deferred.push_back(deferred),
        }
    }

    fn reply(&self, waiter: &Arc<Waiter>, reply: Vec<u8>) {
        if waiter.claim() {
            // Like that of a write, the reply waits until the changes have reached the replicas and the AOF.
            self.node.connections().loops().answer(
                Arc::clone(waiter),
                Answer::Served(reply),
                self.node.role().log().end(),
            );
        }
    }

    fn merge(&mut self, frame: &Frame) -> Option<Vec<u8>> {
        if !frame.entries.is_empty() && self.is_out_of_memory() {
            if let Some(site) = &mut self.site {
                site.drop_parts(frame.session);
            }
            return Some(error(OUT_OF_MEMORY));
        }
        let Some(site) = &mut self.site else { return Some(error(Rejection::NoSession)) };
        let peer = site.sender_of(frame.session);
        if let Some((peer, report)) = peer.zip(frame.report.as_ref()) {
            self.peers.note_members(peer, report.members == site.members);
            // The greeting had an acceptable time, so the clock has jumped since. A new greeting gives the details.
            if report.wall_us > clock::unix_us() + CLOCK_DIFFERENCE_US_MAX {
                return Some(error(
                    "this server's clock is ahead of the peer's; synchronize the clocks",
                ));
            }
        }
        let result = site.receive(&mut self.store, frame, now());
        self.publish_parts();
        match result {
            Ok(()) => Some(OK.to_vec()),
            Err(Rejection::Unavailable(_)) => None,
            Err(rejection) => Some(error(rejection)),
        }
    }

    /// Stores the journal of slots that are migrating to this node.
    fn import(&mut self, update: &Update) -> Option<Vec<u8>> {
        if !self.node.records_changes() {
            return Some(error("this node is not a primary"));
        }
        // The slots may have just left this node. A later reset would erase the imported marks, and the data would then
        // be replaced with that of any other region, however stale.
        self.refresh();
        self.reset_lost_slots().ok()?;
        self.service.access.note_import();
        self.store.update(update).ok().map(|()| OK.to_vec())
    }

    fn welcome(&mut self, bytes: &[u8], is_old: bool) -> Vec<u8> {
        let decoded = if is_old {
            Greeting::decode(bytes).map(|greeting| (Credentials::default(), greeting))
        } else {
            Codec::decode(bytes)
        };
        let Ok((credentials, greeting)) = decoded else { return error("malformed request") };
        let writer = self.site.is_some().then(|| self.node.journal().writer());
        let mut welcome =
            Welcome { name: self.identity.name.clone(), writer, ..Welcome::default() };
        let peers = self.node.settings().peer_regions();
        if let Some(cause) = greeting.misconfiguration(&self.identity, &peers, clock::unix_us()) {
            welcome.refusal = cause;
        } else {
            welcome.primaries =
                self.primaries(&greeting.offer).iter().map(HostPort::to_string).collect();
            match self.accept(&greeting, &credentials) {
                Ok(plan) => welcome.plan = Some(plan),
                Err(refusal) => (welcome.refusal, welcome.is_expected) = refusal,
            }
        }
        let mut reply = Vec::new();
        Writer::new(&mut reply, Protocol::Resp2).bulk(welcome.encode());
        reply
    }

    fn accept(&mut self, greeting: &Greeting, credentials: &Credentials) -> Result<Plan, Refusal> {
        let is_full = self.is_out_of_memory();
        let expected = |text: &str| (text.to_owned(), true);
        let site = self.site.as_mut().ok_or_else(|| expected("the peer is not a primary"))?;
        if greeting.connected.contains(&self.node.journal().writer()) {
            return Err(expected("the peer is already connected through another address"));
        }
        let unknown = || expected(self.membership.refusal());
        let peer = self.peers.find(&greeting.name).ok_or_else(unknown)?;
        // Without names, a region is a single process, and its run ID is unique.
        if self.identity.is_named && site.serves_any(&greeting.offer) {
            let own = &self.identity.name;
            let name = &greeting.name;
            let is_reached =
                self.peers.senders(peer).verify(greeting.offer.writer, clock::monotonic());
            let slots = greeting.offer.marks.map(Option::is_some);
            let has_rival =
                site.rivals(peer, greeting.offer.writer, &slots, now()).next().is_some();
            let duplicate = || {
                format!(
                    "duplicate region name: another primary named '{name}' is sending to region '{own}'; \
                     unless a failover is in progress, give each region its own region-name"
                )
            };
            // A server at another address does not belong to the region, and must not stop its confirmations.
            if !is_reached {
                let cause = format!(
                    "region '{own}' has not reached this server at its addresses for '{name}'; check its \
                     link to '{name}', and that no other region has this region-name"
                );
                return Err((if has_rival { duplicate() } else { cause }, false));
            }
            if has_rival {
                self.peers.senders(peer).note_contest(clock::monotonic());
            }
            match site.admit(peer, &greeting.offer, credentials, now()) {
                Ok(()) => {}
                Err(Rejection::Rival) => return Err((duplicate(), false)),
                Err(rejection) => return Err((rejection.to_string(), false)),
            }
        }
        if is_full {
            return Err((OUT_OF_MEMORY.to_owned(), false));
        }
        let plan = site.accept(&mut self.store, peer, &greeting.offer, now());
        if plan.as_ref().is_ok_and(|plan| plan.is_full_sync) {
            let label = self.peers.label(peer);
            tracing::warn!(
                "This server does not have all writes that the other regions have confirmed; starting a full sync from region {label}"
            );
        }
        plan.map_err(|rejection| (rejection.to_string(), rejection != Rejection::Unrelated))
    }

    /// Returns the other nodes of this region that serve slots of `offer`.
    fn primaries(&self, offer: &Offer) -> Vec<HostPort> {
        if !self.node.data().slots().is_on() {
            return self.node.role().upstream().into_iter().collect();
        }
        let routes = &self.slots.0;
        let is_encrypted = self.node.settings().tls_replication.get();
        let offered = (0..SLOT_COUNT).filter(|slot| offer.marks.get(*slot).is_some());
        let owners = offered.filter_map(|slot| match routes.owner(slot) {
            Owner::Other(index) => Some(usize::from(index)),
            _ => None,
        });
        let nodes =
            owners.collect::<BTreeSet<_>>().into_iter().filter_map(|index| routes.nodes.get(index));
        nodes
            .map(|node| {
                HostPort::new(&node.host, if is_encrypted { node.tls_port } else { node.port })
            })
            .collect()
    }
}
