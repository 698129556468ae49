//! INFO clients.

use super::Field::{self, Always};
use super::context::InfoContext;
use engine::connections::client::{Class, ClientInfo};
use std::sync::atomic::{AtomicUsize, Ordering};

pub(super) const FIELDS: &[Field] = &[
    Always("connected_clients", |info| {
        let replica = |client: &&std::sync::Arc<ClientInfo>| client.class() == Class::Replica;
        let replicas = info.clients().iter().filter(replica).count();
        (info.clients().len() - replicas).to_string()
    }),
    Always("cluster_connections", |info| info.cluster_links().0.to_string()),
    Always("maxclients", |info| info.node.settings().maxclients.get().to_string()),
    Always("client_recent_max_input_buffer", |info| largest(info, |c| &c.query_buffer)),
    Always("client_recent_max_output_buffer", |info| largest(info, |c| &c.output_bytes)),
    Always("blocked_clients", |info| {
        let blocked = |client: &&std::sync::Arc<ClientInfo>| client.blocked.load(Ordering::Relaxed);
        info.clients().iter().filter(blocked).count().to_string()
    }),
    Always("tracking_clients", |info| info.node.connections().tracking.clients().to_string()),
    Always("clients_in_timeout_table", |_| "0".into()),
    Always("total_blocking_keys", |info| info.node.connections().waiters.counts().1.to_string()),
    Always("total_blocking_keys_on_nokey", |info| {
        info.node.connections().waiters.counts().2.to_string()
    }),
    Always("pubsub_clients", |info| number(info, ClientInfo::subscribes)),
    Always("watching_clients", |info| {
        number(info, |client| client.watching.load(Ordering::Relaxed) > 0)
    }),
    Always("total_watched_keys", |info| {
        let watched = info.clients().iter().map(|c| c.watching.load(Ordering::Relaxed));
        watched.map(u64::from).sum::<u64>().to_string()
    }),
];

fn number(info: &InfoContext<'_>, which: fn(&ClientInfo) -> bool) -> String {
    info.clients().iter().filter(|client| which(client)).count().to_string()
}

fn largest(info: &InfoContext<'_>, counter: fn(&ClientInfo) -> &AtomicUsize) -> String {
    let sizes = info.clients().iter().map(|client| counter(client).load(Ordering::Relaxed));
    sizes.max().unwrap_or(0).to_string()
}
