//! INFO clients.

use super::Field::{self, Always, Later, When};
use super::context::{InfoContext, count};
use base::Millis;
use engine::role::pause::Extent;

pub(super) const FIELDS: &[Field] = &[
    Always("connected_clients", |info| {
        let replicas = info.clients().totals().replicas.get();
        (info.clients().count() as u64).saturating_sub(replicas).to_string()
    }),
    Always("cluster_connections", |info| info.cluster_links().0.to_string()),
    Always("maxclients", |info| info.node.settings().maxclients.get().to_string()),
    Always("client_recent_max_input_buffer", |info| {
        info.clients().totals().input_peak.get().to_string()
    }),
    Always("client_recent_max_output_buffer", |info| {
        info.clients().totals().output_peak.get().to_string()
    }),
    Always("blocked_clients", |info| count(&info.clients().totals().blocked)),
    Always("tracking_clients", |info| info.node.connections().tracking().clients().to_string()),
    Always("clients_in_timeout_table", |_| "0".into()),
    Always("total_blocking_keys", |info| info.node.connections().waiters().counts().1.to_string()),
    Always("total_blocking_keys_on_nokey", |info| {
        info.node.connections().waiters().counts().2.to_string()
    }),
    Always("pubsub_clients", |info| count(&info.clients().totals().subscribers)),
    Always("watching_clients", |info| count(&info.clients().totals().watchers)),
    Always("total_watched_keys", |info| count(&info.clients().totals().watched_keys)),
    Later("active_clients", |info| info.clients().totals().active.count(info.now).to_string()),
    // As in Valkey, but only during a pause of CLIENT PAUSE.
    When("paused_reason", |info| client_pause(info).map(|_| "client_pause".into())),
    When("paused_actions", |info| {
        let (extent, _) = client_pause(info)?;
        Some(if extent == Extent::All { "all" } else { "write" }.into())
    }),
    When("paused_timeout_milliseconds", |info| {
        client_pause(info).map(|(_, remaining)| remaining.0.to_string())
    }),
];

fn client_pause(info: &InfoContext<'_>) -> Option<(Extent, Millis)> {
    info.node.role().pause().of_clients(info.now)
}
