//! `redoubt-operator run`: watches the custom resources and reconciles each group, one step at a time.
//!
//! [`crate::plan`] chooses the step; this module observes the group and executes the step. Each reconciliation round
//! starts from the observed state, so the process can safely exit after any call. Several operators can run, but only
//! the leader makes changes.

mod admission;
mod agents;
mod annotations;
mod apply_cache;
mod backup_store;
mod baseline;
mod claims;
mod conflicts;
pub(crate) mod desired;
mod events;
mod eviction;
mod execute;
mod failure;
mod key_file;
mod last_valid;
mod leader;
mod list;
mod log;
mod metrics;
mod observe;
mod options;
mod orphans;
mod ownership;
mod pods;
mod prune;
mod readiness;
mod related;
mod round;
mod routing;
mod secrets;
mod servers;
mod status;
mod stored_state;
mod takeover;
mod timers;
pub(crate) mod volumes;
mod voters;
mod writer;

use crate::group::Environment;
use crate::kinds::{KINDS, Kind};
use crate::plan::{Step, Timeouts};
use apply_cache::ApplyCache;
use conflicts::ConflictingOperators;
use failure::Failure;
use futures_util::StreamExt;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::runtime::controller::{Action, Config};
use kube::runtime::events::Reporter;
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, ResourceExt};
use leader::Leader;
use metrics::Metrics;
pub use metrics::metric_catalog;
pub use options::{command, main};
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use timers::StateTimers;
use tokio::sync::Mutex;
use writer::KubeWriter;

/// The resync interval of a group that needs no changes. The operator polls because agents do not notify it.
const RESYNC_INTERVAL: Duration = Duration::from_secs(10);
/// The resync interval of a group with `settingsFrom`. Polling needs no cache of all config maps, which a watch would.
const SHARED_SETTINGS_INTERVAL: Duration = Duration::from_secs(4);
/// The polling interval of a group that is waiting for a condition.
const WAIT: Duration = Duration::from_secs(1);
/// The initial backoff after a failure. It doubles with each further failure.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// How often the operator checks whether the CRD of a kind has been installed.
const CRD_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of groups of one kind that are reconciled concurrently.
const GROUPS_AT_ONCE: u16 = 8;

/// The state shared by all reconciliation rounds.
struct Operator {
    writer: KubeWriter,
    /// The client for watches, which are idle for longer than a request may be.
    watch_client: Client,
    leader: Arc<Leader>,
    recorders: events::Recorders,
    timeouts: Timeouts,
    timers: StateTimers,
    conflicts: ConflictingOperators,
    counters: Arc<Metrics>,
    applied: ApplyCache,
    /// The environment of a new group.
    environment: Environment,
    /// The number of consecutive failures, by object UID.
    failures: Mutex<HashMap<String, u32>>,
    /// The namespace to watch, or `None` for all namespaces.
    namespace: Option<String>,
}

impl Operator {
    fn new(client: Client, watch_client: Client, me: &str, namespace: Option<String>) -> Operator {
        let leader = Arc::new(Leader::default());
        let reporter =
            Reporter { controller: "redoubt-operator".to_owned(), instance: Some(me.to_owned()) };
        Operator {
            writer: KubeWriter::new(client.clone(), Arc::clone(&leader)),
            watch_client,
            leader,
            recorders: events::Recorders::new(client, reporter),
            timeouts: Timeouts::default(),
            timers: StateTimers::default(),
            conflicts: ConflictingOperators::default(),
            counters: Arc::default(),
            applied: ApplyCache::default(),
            environment: Environment::default(),
            failures: Mutex::default(),
            namespace,
        }
    }

    /// Returns the API for listing and watching the objects of a kind.
    fn api(&self, resource: &ApiResource) -> Api<DynamicObject> {
        let client = self.watch_client.clone();
        match &self.namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, resource),
            None => Api::all_with(client, resource),
        }
    }

    /// Runs one reconciliation round and returns the delay until the next one.
    async fn reconcile(&self, kind: &Kind, object: &DynamicObject) -> Duration {
        // Standby operators keep watching so that they can take over immediately.
        if self.leader.check().is_err() {
            return WAIT;
        }
        if object.metadata.deletion_timestamp.is_some() {
            let released = self.release(kind, object).await;
            return released.map_or_else(
                |error| {
                    tracing::warn!("{} {}: {error}", kind.name, object.name_any());
                    WAIT
                },
                |()| RESYNC_INTERVAL,
            );
        }
        if kind.belongs_to.is_some() {
            if let Err(error) = self.acknowledge(kind, object).await {
                tracing::warn!("{} {}: {error}", kind.name, object.name_any());
            }
            return RESYNC_INTERVAL;
        }
        let started = base::clock::monotonic();
        let taken = Box::pin(self.round(kind, object)).await;
        let seconds = Duration::from_millis(base::clock::monotonic().0 - started.0).as_secs_f64();
        let labels = format!("kind=\"{}\"", kind.name);
        let end = match &taken {
            Ok(Step::Idle) => "rest",
            Ok(Step::Wait(_)) => "wait",
            Ok(_) => "step",
            Err(_) => "failure",
        };
        self.counters.add("redoubt_operator_round_seconds_total", labels.clone(), seconds);
        self.counters.add("redoubt_operator_rounds_total", format!("{labels},end=\"{end}\""), 1.0);
        let uid = object.uid().unwrap_or_default();
        let failure = match taken {
            Ok(step) => {
                self.failures.lock().await.remove(&uid);
                return match step {
                    Step::Idle
                        if !crate::kinds::shared_settings::config_maps(object).is_empty() =>
                    {
                        SHARED_SETTINGS_INTERVAL
                    }
                    Step::Idle => RESYNC_INTERVAL,
                    Step::Wait(_) => WAIT,
                    _ => Duration::ZERO,
                };
            }
            Err(failure) if failure.is_conflict() => return Duration::from_millis(100),
            // The disruption budget allows the eviction once the other pods are ready.
            Err(failure) if failure.is_over_budget() => return WAIT,
            Err(Failure::NotLeader) => return WAIT,
            Err(failure) => failure,
        };
        let count = {
            let mut failures = self.failures.lock().await;
            let count = failures.entry(uid).or_default();
            *count = count.saturating_add(1);
            *count
        };
        let name = format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any());
        tracing::warn!("{} {name}: {failure}", kind.name);
        if let Some(reason) = failure.reason() {
            self.refuse(kind, object, reason, &failure.to_string()).await;
        }
        PAUSE.saturating_mul(1 << count.min(8).saturating_sub(1)).min(PAUSE_MAX)
    }

    /// Waits until the CRD of `kind` is installed, then reconciles its objects for the life of the process.
    async fn serve(self: Arc<Operator>, kind: &'static Kind) {
        while let Err(error) =
            self.api(&kind.resource()).list(&ListParams::default().limit(1)).await
        {
            let is_missing = matches!(&error, kube::Error::Api(status) if status.is_not_found());
            if !is_missing {
                tracing::warn!("cannot list {}: {error}", kind.plural);
            }
            tokio::time::sleep(CRD_POLL_INTERVAL).await;
        }
        let pods: Api<Pod> = match &self.namespace {
            Some(namespace) => Api::namespaced(self.watch_client.clone(), namespace),
            None => Api::all(self.watch_client.clone()),
        };
        let config = watcher::Config::default;
        let watched = Controller::new_with(self.api(&kind.resource()), config(), kind.resource())
            .with_config(Config::default().concurrency(GROUPS_AT_ONCE))
            .owns(pods, config().labels(&format!("redoubt.io/kind={}", kind.name)));
        let round = move |object: Arc<DynamicObject>, operator: Arc<Operator>| async move {
            Ok::<_, Infallible>(Action::requeue(Box::pin(operator.reconcile(kind, &object)).await))
        };
        // `reconcile` has already handled its failures.
        let never = |_, _: &Infallible, _| Action::await_change();
        let rounds = watched.run(round, never, self);
        rounds
            .for_each(|round| async {
                if let Err(error) = round {
                    tracing::debug!("{error}");
                }
            })
            .await;
    }

    /// Runs one reconciliation round for each existing object.
    async fn once(&self) {
        for kind in &KINDS {
            let Ok(found) = self.api(&kind.resource()).list(&ListParams::default()).await else {
                continue;
            };
            for object in found {
                Box::pin(self.reconcile(kind, &object)).await;
            }
        }
    }
}
