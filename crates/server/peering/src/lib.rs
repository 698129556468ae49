//! Active-active replication in the server: records local writes, and exchanges them with the other regions.
//!
//! Event loops [record](capture) each write next to its key and in the journal. The `region` thread [drives](driver) the
//! state machine of the crate `activeactive`: it sends the backlog, applies incoming frames and deletes records. One `region-link` thread
//! per remote address [moves the bytes](link). Incoming frames arrive as `REGION` commands on the client port, so they
//! use its TLS and ACLs.

mod access;
mod adoption;
mod capture;
mod definitions;
mod driver;
mod event;
mod greeting;
mod link;
mod messages;
mod reads;
mod service;
mod store;

use base::thread::{self, OnPanic};
use engine::Node;
use std::io;
use std::sync::{Arc, mpsc};

/// Active-active replication that records the writes of a node, but does not exchange them yet.
#[derive(Debug)]
pub struct Peering {
    service: Arc<service::Service>,
    events: mpsc::Receiver<event::Event>,
}

impl Peering {
    /// Attaches to `node`. Recording starts when the node becomes a primary.
    pub fn attach(node: &Arc<Node>) -> Peering {
        let (sender, events) = mpsc::channel();
        let service = Arc::new(service::Service::new(node, sender));
        let handle = Arc::new(service::Handle(Arc::clone(&service)));
        node.services().set_peering(handle.clone());
        node.services().set_change_listener(handle);
        node.apply_settings();
        Peering { service, events }
    }

    /// Starts exchanging writes with the other regions.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be started.
    pub fn start(self) -> io::Result<()> {
        definitions::start(Arc::clone(&self.service))?;
        let body = move || {
            driver::run(&self.service.node, &self.service, &self.events);
            thread::fail("active-active replication cannot start");
        };
        thread::spawn("region", OnPanic::ExitProcess, body).map(drop)
    }
}
