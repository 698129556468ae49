//! One scrape: the sequence of queries to a server, and the resulting series.
//!
//! Only INFO is required. If the server does not support or permit another command, its series are omitted.

use crate::connection::{Connection, texts};
use crate::info::{self, Info};
use crate::keys::{self, Finder};
use crate::page::Page;
use crate::target::Target;
use crate::{clients, cluster, config, logs, modules, script, sentinel};
use base::Millis;
use client::lossless::Status;

/// The number of databases to assume if the server does not report it.
const DATABASES: usize = 16;
/// The maximum number of databases to export series for.
const DATABASES_MAX: usize = 1024;

/// The metrics to collect from a server.
#[allow(clippy::struct_excessive_bools, reason = "each is an independent option")]
#[derive(Clone, Debug, Default)]
pub struct MetricSelection {
    /// The name of the CONFIG command on the server; `None` skips it.
    pub(crate) config: Option<String>,
    pub(crate) settings: config::ConfigSelection,
    pub(crate) keys: keys::KeySelection,
    pub(crate) clients: clients::ClientSelection,
    /// Whether to collect key metrics from replicas only.
    pub(crate) skips_keys_on_primary: bool,
    /// Whether keys may be on other cluster nodes.
    pub(crate) is_cluster: bool,
    pub(crate) slots: bool,
    pub(crate) key_sizes: bool,
    pub(crate) modules: bool,
    pub(crate) sentinel_peers: bool,
    pub(crate) system: bool,
    pub(crate) empty_databases: bool,
    pub(crate) no_histograms: bool,
    pub(crate) no_slow_log: bool,
    pub(crate) no_command_log: bool,
    /// Whether to label every series with the server's role.
    pub(crate) labels_role: bool,
    /// The client name to set on the connection.
    pub(crate) client_name: Option<&'static str>,
    /// The file names and sources of the Lua scripts that produce series.
    pub(crate) scripts: Vec<(String, String)>,
    pub(crate) scripts_read: bool,
}

impl MetricSelection {
    /// Returns the default selection: all metrics that are cheap for the server.
    pub fn standard() -> MetricSelection {
        MetricSelection {
            config: Some("CONFIG".to_owned()),
            empty_databases: true,
            ..MetricSelection::default()
        }
    }
}

/// Scrapes the server on `connection` into `page`. `target` is used to reach other cluster nodes for key metrics. Non-fatal
/// errors are passed to `on_error`.
///
/// # Errors
/// Returns an error if INFO or a user script fails.
pub(crate) fn collect(
    page: &mut Page,
    connection: &mut Connection,
    target: Option<&Target>,
    selection: &MetricSelection,
    on_error: &dyn Fn(String),
) -> Result<(), String> {
    if let Some(name) = selection.client_name
        && let Err(text) = connection.query(&["CLIENT", "SETNAME", name])
    {
        on_error(format!("Couldn't set client name, err: {text}"));
    }
    // Managed services may reject the argument.
    let text = connection.text(&["INFO", "ALL"]).or_else(|_| connection.text(&["INFO"]))?;
    let info = Info::read(&text);
    if selection.labels_role {
        page.label_all("instance_role", info.get("role"));
    }
    let settings = selection
        .config
        .as_ref()
        .and_then(|config| connection.query(&[config.as_str(), "GET", "*"]).ok());
    let settings = settings.as_ref().map(texts).unwrap_or_default();
    config::collect(page, &settings, selection.settings);
    let is_node = info.get("cluster_enabled") == "1";
    if is_node {
        cluster::collect(page, connection, selection.slots);
    }
    let databases = databases(&settings, is_node);
    let of_info = info::InfoSelection {
        empty_databases: if selection.empty_databases { databases } else { 0 },
        key_sizes: selection.key_sizes,
        system: selection.system,
    };
    info::collect(page, &info, of_info, seconds());
    lossless(page, connection, &text);
    if !selection.no_histograms {
        logs::latency(page, connection, &info);
    }
    if !selection.skips_keys_on_primary || info.get("role") == "slave" {
        let cluster = target.filter(|_| selection.is_cluster);
        keys::collect(page, &mut Finder::new(connection, cluster), &selection.keys, on_error);
    }
    if !selection.no_slow_log {
        logs::slow(page, connection);
    }
    if !selection.no_command_log {
        logs::commands(page, connection, selection.config.as_deref());
    }
    key_groups(page, connection, &selection.keys, databases, on_error);
    let of_sentinel = sentinel::SentinelSelection {
        peers: selection.sentinel_peers,
        settings: selection.settings.all.then_some(selection.settings.redacted),
    };
    sentinel::collect(page, connection, &info, of_sentinel);
    if selection.clients.each || selection.clients.idle_s > 0 {
        match connection.text(&["CLIENT", "LIST"]) {
            Ok(list) => clients::collect(page, &list, selection.clients, seconds()),
            Err(text) => on_error(format!("CLIENT LIST err: {text}")),
        }
    }
    if selection.modules {
        modules::collect(page, connection);
    }
    for (name, text) in &selection.scripts {
        script::collect(page, connection, name, text, selection.scripts_read)?;
    }
    Ok(())
}

fn lossless(page: &mut Page, connection: &mut Connection, info: &str) {
    if let Some(status) = Status::parse(info) {
        info::lossless::collect(page, &status);
        // A lossless replica rejects reads from other connections. A failure appears in the key metrics.
        let _allowed = connection.query(&["READONLY"]);
    }
}

fn key_groups(
    page: &mut Page,
    connection: &mut Connection,
    selection: &keys::KeySelection,
    databases: usize,
    on_error: &dyn Fn(String),
) {
    let started = base::clock::monotonic();

    if let Err(text) = keys::groups::collect(
        page,
        connection,
        &selection.groups,
        databases,
        selection.batch,
        selection.groups_max,
    ) {
        on_error(format!("key groups: {text}"));
    }
    let took = base::clock::monotonic().since(started).0;
    let took = f64::from(u32::try_from(took).unwrap_or(u32::MAX));
    page.gauge("last_key_groups_scrape_duration_milliseconds", took, &[]);
}

fn databases(settings: &[(String, String)], is_node: bool) -> usize {
    let setting = |name| crate::connection::find(settings, name)?.parse::<usize>().ok();
    let count =
        if is_node { setting("cluster-databases").or(Some(1)) } else { setting("databases") };
    count.filter(|count| *count > 0).unwrap_or(DATABASES).min(DATABASES_MAX)
}

/// Returns the seconds since the Unix epoch.
pub(crate) fn seconds() -> f64 {
    std::time::Duration::from_millis(base::clock::unix().0).as_secs_f64()
}

/// Returns the seconds since the monotonic time `started`.
pub(crate) fn seconds_since(started: Millis) -> f64 {
    std::time::Duration::from_millis(base::clock::monotonic().since(started).0).as_secs_f64()
}
