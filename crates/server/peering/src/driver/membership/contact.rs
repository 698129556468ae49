//! A contact: an address that may belong to a member, and the link that exchanges announcements with it.

use super::announcement::{Announcement, Entry};
use crate::event::LinkEvent;
use crate::link::{Link, Outgoing};
use crate::service::Service;
use base::{HostPort, Millis, random};
use std::sync::Arc;

/// The interval at which an unchanged announcement is repeated.
const ANNOUNCE_INTERVAL: Millis = Millis(250);

/// The best result that the link has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Pending,
    Failed,
    Replied,
}

#[derive(Debug)]
pub(super) struct Contact {
    pub(super) address: HostPort,
    /// The latest run ID of the server at the address.
    pub(super) run_id: Option<String>,
    /// The server's latest announcement.
    pub(super) announcement: Option<Announcement>,
    /// The time of that announcement, or at which the contact was created.
    pub(super) seen_at: Millis,
    pub(super) outcome: Outcome,
    /// This server lists the address.
    pub(super) is_listed: bool,
    /// A member has listed the server since its latest announcement.
    pub(super) was_listed: bool,
    pub(super) link_id: u64,
    link: Option<Link>,
    pub(super) connection: Option<u64>,
    /// When the next announcement is due, or `None` while a reply is outstanding.
    announce_at: Option<Millis>,
    sent: Announcement,
}

impl Contact {
    pub(super) fn new(address: HostPort, run_id: Option<String>, now: Millis) -> Contact {
        Contact {
            address,
            run_id,
            announcement: None,
            seen_at: now,
            outcome: Outcome::Pending,
            is_listed: false,
            was_listed: false,
            link_id: random::system_u64(),
            link: None,
            connection: None,
            announce_at: None,
            sent: Announcement::default(),
        }
    }

    pub(super) fn entry(&self) -> Entry {
        Entry { address: self.address.to_string(), run_id: self.run_id.clone() }
    }

    /// Returns whether the address needs no more time to prove that it is not a duplicate or this server's own.
    pub(super) fn is_settled(&self) -> bool {
        self.outcome >= if self.is_listed { Outcome::Failed } else { Outcome::Replied }
    }

    pub(super) fn record(&mut self, announcement: Announcement, now: Millis) {
        self.run_id = Some(announcement.run_id.clone());
        (self.announcement, self.seen_at, self.was_listed) = (Some(announcement), now, false);
    }

    pub(super) fn handle(&mut self, event: &LinkEvent, now: Millis) {
        match event {
            LinkEvent::Connected(connection) => {
                (self.connection, self.announce_at) = (Some(*connection), Some(now));
                return;
            }
            // The link that carries the writes reports failures and error replies.
            LinkEvent::Failed(_) => self.connection = None,
            LinkEvent::Reply(reply, _) => {
                self.announce_at = Some(now + ANNOUNCE_INTERVAL);
                if let Some(announcement) = reply.as_bytes().and_then(Announcement::parse) {
                    self.record(announcement, now);
                    self.outcome = Outcome::Replied;
                }
            }
        }
        self.outcome = self.outcome.max(Outcome::Failed);
    }

    /// Starts the link, and sends `own` if it has changed or is due.
    pub(super) fn announce(&mut self, service: &Arc<Service>, own: &Announcement, now: Millis) {
        if self.link.is_none() && self.announce_at.is_none_or(|at| now >= at) {
            match Link::start(&service.node, service, self.link_id, self.address.clone()) {
                Ok(link) => self.link = Some(link),
                Err(error) => {
                    tracing::error!("Cannot start the link to {}: {error}", self.address);
                    self.announce_at = Some(now + super::SILENCE_MAX);
                }
            }
        }
        let is_due = self.announce_at.is_some_and(|at| now >= at || self.sent != *own);
        if let Some((link, connection)) = self.link.as_ref().zip(self.connection.filter(|_| is_due))
        {
            link.send(connection, Outgoing::OldGreeting(own.to_bytes()));
            (self.announce_at, self.sent) = (None, own.clone());
        }
    }
}
