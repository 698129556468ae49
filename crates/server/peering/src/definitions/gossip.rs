//! Exchanges the records of definitions with the other regions, over messages that can be lost.
//!
//! A region periodically sends a *summary*: the digest of its records, and the records that have just changed. If they do not
//! lead to the same digest, the receiver ignores them and sends a *copy* of its own records. A region thus never has a record
//! without the earlier ones, such as an alias without its index. In a cluster, the owner of the lowest slot sends.

use crate::event::Event;
use crate::messages;
use crate::service::Service;
use activeactive::codec::{Codec, Malformed};
use activeactive::journal::Transaction;
use base::clock;
use engine::definitions::Offer;
use engine::definitions::records::Records;
use std::sync::atomic::Ordering;

/// The interval between summaries, and the minimum one between copies.
const INTERVAL_US: u64 = 250_000;
/// The further time until the next copy, per byte of the last one. It limits copies to 100 KB/s.
const COPY_US_PER_BYTE: u64 = 10;

#[derive(Default)]
pub(super) struct Gossip {
    /// The records that win over the node's, and have not been installed.
    pub(super) received: Records,
    /// The records that have changed since the last summary.
    unsent: Records,
    /// The digest of the node's records, unless they have changed since it was computed.
    digest: Option<u64>,
    is_copy_due: bool,
    summary_at_us: u64,
    copy_at_us: u64,
}

impl Gossip {
    /// Processes `offers`. `own` are the node's records.
    pub(super) fn receive(&mut self, own: &Records, offers: Vec<Offer>) {
        for offer in offers {
            if self.receive_one(own, &offer).is_err() {
                tracing::warn!(
                    "Cannot read the definitions of another primary: they are malformed. Run the same version in all regions"
                );
            }
        }
    }

    fn receive_one(&mut self, own: &Records, offer: &Offer) -> Result<(), Malformed> {
        let records = match offer {
            Offer::Copy(bytes) => Records::decode(bytes)?,
            Offer::Summary(bytes) => {
                let (digest, changed) = <(u64, Records)>::decode(bytes)?;
                if self.digest_with(own, &changed) != digest {
                    self.is_copy_due = true;
                    return Ok(());
                }
                changed
            }
        };
        self.received.join(&records.newer_than(own));
        Ok(())
    }

    /// Returns the digest that the records will have once the received ones and `more` are installed.
    fn digest_with(&mut self, own: &Records, more: &Records) -> u64 {
        if self.received.is_empty() && more.is_empty() {
            return *self.digest.get_or_insert_with(|| own.digest());
        }
        let mut all = own.clone();
        all.join(&self.received);
        all.join(more);
        all.digest()
    }

    /// Records that the received records are installed, and that `changed` are new on this node.
    pub(super) fn note_changes(&mut self, changed: &Records) {
        self.unsent.join(changed);
        (self.received, self.digest) = (Records::default(), None);
    }

    /// Sends the messages that are due, if this node `is_sender` and a link is up.
    pub(super) fn send(&mut self, service: &Service, is_sender: bool) {
        let unsent = std::mem::take(&mut self.unsent);
        let now_us = clock::monotonic_us();
        let slot = u16::try_from(service.message_slot.load(Ordering::Relaxed));
        let Some(slot) = slot.ok().filter(|_| is_sender) else { return };
        let own = service.node.definitions().records();
        let mut transaction = Transaction::default();
        if now_us >= self.copy_at_us && std::mem::take(&mut self.is_copy_due) {
            let copy = own.encode();
            self.copy_at_us = now_us + INTERVAL_US + copy.len() as u64 * COPY_US_PER_BYTE;
            transaction.add_message(slot, &[&[messages::DEFINITION_COPY], &copy[..]].concat());
        }
        if now_us >= self.summary_at_us || !unsent.is_empty() {
            let summary = (*self.digest.get_or_insert_with(|| own.digest()), unsent).encode();
            self.summary_at_us = now_us + INTERVAL_US;
            transaction
                .add_message(slot, &[&[messages::DEFINITION_SUMMARY], &summary[..]].concat());
        }
        if !transaction.is_empty() && service.node.journal().commit(&mut transaction) {
            service.send(Event::Written);
        }
    }
}
