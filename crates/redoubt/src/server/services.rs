//! What the engine asks of the program around it: role changes, replicas, the end.

use super::oom::OomScore;
use super::shutdown::Stops;
use crate::claims::Claims;
use crate::cluster;
use crate::follow::Followers;
use crate::forwarder::Forwarder;
use crate::migrate::Migrator;
use crate::replication;
use crate::supervisor::Supervisor;
use crate::title::Title;
use crate::tls::Tls;
use ::cluster::wire::Publication;
use ::cluster::{Client, SlotSet};
use base::{HostPort, RunId};
use conf::{ProgramAction, Settings};
use engine::blocking::Waiting;
use engine::forward::Forward;
use engine::migration::Migration;
use engine::placement::Slices;
use engine::services::{Data, Held, ShutdownRequest};
use engine::session::ReplicaFacts;
use engine::{Node, Services, Session};
use keyspace::Exclusive;
use net::LoopHandle;
use resp::Value;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use transport::Socket;

/// What the main thread is told.
#[derive(Debug)]
pub(crate) enum Order {
    /// Stop, for the stop of that number.
    Stop(u64, ShutdownRequest),
    /// A thread has ended by itself: its name and why.
    ThreadFailed(String),
}

/// The services of a server.
pub(crate) struct ServerServices {
    pub(crate) node: Weak<Node>,
    pub(crate) orders: Sender<Order>,
    pub(crate) replication: Arc<OnceLock<replication::Handle>>,
    pub(crate) cluster: Arc<OnceLock<cluster::Handle>>,
    pub(crate) stops: Arc<Stops>,
    pub(crate) listening: Arc<Settings>,
    pub(crate) migrator: Migrator,
    pub(crate) followers: Followers,
    pub(crate) forwarder: Forwarder,
    pub(crate) oom: OomScore,
    pub(crate) title: Arc<Title>,
    pub(crate) supervisor: Supervisor,
    pub(crate) claims: Claims,
    pub(crate) tls: Arc<Tls>,
    pub(crate) first_loop: Option<Arc<LoopHandle>>,
}

impl Services for ServerServices {
    fn follow(&self, primary: Option<HostPort>) {
        crate::logging::set_role(if primary.is_some() { b'S' } else { b'M' });
        self.oom.set_role(&self.listening, primary.is_some());
        self.supervisor.status(&super::start::status_as(primary.as_ref()));
        if let Some(replication) = self.replication.get() {
            replication.follow(primary);
        }
    }

    fn save_identity(&self, identity: psync::Identity) -> Result<(), String> {
        self.replication.get().map_or(Ok(()), |replication| replication.save_identity(identity))
    }

    fn hand_over(&self) {
        if let Some(replication) = self.replication.get() {
            replication.hand_over();
        }
    }

    fn adopt_replica(&self, client: u64, facts: ReplicaFacts, socket: Socket, unread: Vec<u8>) {
        if let Some(replication) = self.replication.get() {
            replication.adopt_replica(client, facts, socket, unread);
        }
    }

    fn follow_script(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>) {
        self.followers.follow(session, socket, unread);
    }

    fn kill_link(&self, client: u64) {
        if let Some(replication) = self.replication.get() {
            replication.kill_link(client);
        }
    }

    fn cluster(
        &self,
        words: &[&[u8]],
        asker: &Client,
        alone: Option<&Exclusive<'_>>,
    ) -> Option<::cluster::Answer> {
        Some(self.cluster.get()?.answer(words, asker, alone))
    }

    fn answer_when_saved(&self, waiting: Arc<Waiting>, reply: Value) {
        if let Some(cluster) = self.cluster.get() {
            cluster.answer_when_saved(waiting, reply);
        }
    }

    fn save_cluster(&self, alone: &Exclusive<'_>) -> Result<(), String> {
        self.cluster.get().map_or(Ok(()), |cluster| cluster.finish(alone))
    }

    fn sleep(&self, how_long: Duration) {
        if let Some(replication) = self.replication.get() {
            replication.stand_still(how_long);
        }
        match self.cluster.get() {
            Some(cluster) => cluster.sleep(how_long),
            None => std::thread::sleep(how_long),
        }
    }

    fn publish(&self, publication: Publication) {
        if let Some(cluster) = self.cluster.get() {
            cluster.publish(publication);
        }
    }

    fn forward(&self, forward: Box<Forward>) -> Result<(), Box<Forward>> {
        self.forwarder.send(forward)
    }

    fn granted_to_primary(&self, slots: SlotSet, above: u64) {
        if let Some(cluster) = self.cluster.get() {
            cluster.granted_to_primary(slots, above);
        }
    }

    fn import_ended(&self, name: RunId) {
        if let Some(cluster) = self.cluster.get() {
            cluster.import_ended(name);
        }
    }

    fn cluster_links(&self) -> (usize, usize) {
        self.cluster.get().map_or((0, 0), cluster::Handle::links)
    }

    fn migrate(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        self.migrator.begin(migration)
    }

    fn thread_failed(&self, name: &str) {
        let _ = self.orders.send(Order::ThreadFailed(format!("{name} panicked")));
    }

    fn shut_down(&self, request: ShutdownRequest) {
        if let Some(node) = self.node.upgrade()
            && node.loading.load(Ordering::Acquire)
        {
            tracing::warn!("User requested shutdown during loading, exiting now.");
            super::signals::leave(&node, 0);
        }
        // The main thread is gone only when the process ends anyway.
        let number = self.stops.ask(request.force);
        let _ = self.orders.send(Order::Stop(number, request));
    }

    fn abort_shutdown(&self) -> bool {
        let calls_off = self.stops.call_off();
        if calls_off {
            tracing::warn!("Shutdown manually aborted.");
        }
        calls_off
    }

    fn supervised_by(&self) -> &'static str {
        self.supervisor.name()
    }

    fn take_slices(&self, slices: Slices) {
        net::take_slices(slices);
    }

    fn hold(&self, data: Data) -> Result<Option<Held>, String> {
        let claim = self.claims.hold(&self.listening, data)?;
        Ok(claim.map(|claim| -> Held { claim }))
    }

    fn act(&self, action: ProgramAction) -> Result<(), String> {
        let settings = &self.listening;
        match action {
            ProgramAction::Directory => {
                super::enter_directory(settings).map_err(|error| base::reason(&error))
            }
            ProgramAction::Files => self.claims.follow(settings),
            ProgramAction::Clients => {
                let most = crate::descriptors::beside_sentinel(settings).clients;
                if most >= settings.maxclients.count() {
                    return Ok(());
                }
                Err(format!(
                    "The operating system is not able to handle the specified number of clients, try \
                     with {most}"
                ))
            }
            ProgramAction::OomScore => self.oom.apply(settings).map_err(|error| {
                tracing::warn!("Unable to write the OOM score: {error}");
                "Failed to set current oom_score_adj. Check server logs.".to_owned()
            }),
            ProgramAction::Purging => {
                super::start::purge_in_background(settings);
                Ok(())
            }
            ProgramAction::Certificates => self.tls.follow().map_err(|text| {
                tracing::warn!("{text}");
                "Unable to update TLS configuration. Check server logs.".to_owned()
            }),
            ProgramAction::Port => {
                self.listen_anew("Unable to listen on this port. Check server logs.")
            }
            ProgramAction::Addresses => self.listen_anew("Failed to bind to specified addresses."),
            ProgramAction::Title => {
                self.title.show(settings);
                Ok(())
            }
        }
    }

    fn settings_changed(&self, alone: Option<&Exclusive<'_>>) {
        if let Some(replication) = self.replication.get() {
            replication.settings_changed();
        }
        if let Some(cluster) = self.cluster.get() {
            cluster.settings_changed(alone);
        }
    }
}

impl ServerServices {
    /// Listens where the settings say; `refusal` is the text if that cannot be.
    fn listen_anew(&self, refusal: &str) -> Result<(), String> {
        let Some(first) = &self.first_loop else { return Ok(()) };
        first.listen_anew(&self.listening).map_err(|error| {
            tracing::warn!("{error}");
            refusal.to_owned()
        })
    }
}
