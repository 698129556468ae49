//! `redoubt-operator run`: watches the manifests, and takes one step after the other for each group.
//!
//! What to do is [`crate::plan`]'s to say; here it is looked and done. Each round begins from what there is, so that this
//! process may end behind any of its calls. Several of them may run: one acts.

mod act;
mod agents;
mod applied;
mod beside;
mod claims;
mod dropped;
mod failure;
mod former;
mod hands;
mod intent;
mod kept;
mod leader;
mod list;
mod log;
mod look;
mod numbers;
mod options;
mod ownership;
mod pods;
mod rivals;
mod round;
mod secrets;
mod servers;
mod sightings;
mod status;
mod told;
mod wishes;

use crate::group::Environment;
use crate::kinds::{KINDS, Kind};
use crate::plan::{Patience, Step};
use applied::Applied;
use failure::Failure;
use futures_util::StreamExt;
use hands::Hands;
use k8s_openapi::api::core::v1::Pod;
use kept::Kept;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::runtime::controller::{Action, Config};
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, ResourceExt};
use leader::Leader;
use numbers::Numbers;
pub use options::main;
use rivals::Rivals;
use sightings::Sightings;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// How soon a group is looked at again if nothing is left to be done: its agents do not call.
const REST: Duration = Duration::from_secs(10);
/// And if something has to change first.
const WAIT: Duration = Duration::from_secs(1);
/// The first pause after a failure; each further one is twice as long.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// How often the operator checks whether the CRD of a kind has been installed.
const LOOK: Duration = Duration::from_secs(30);
/// Groups of a kind that are looked at side by side.
const GROUPS_AT_ONCE: u16 = 8;

/// What all rounds share.
struct Operator {
    hands: Hands,
    leader: Arc<Leader>,
    recorder: Recorder,
    patience: Patience,
    sightings: Sightings,
    rivals: Rivals,
    numbers: Arc<Numbers>,
    applied: Applied,
    /// The environment of a new group.
    environment: Environment,
    /// Failures in a row, by the object.
    failures: Mutex<HashMap<String, u32>>,
    /// The one namespace that is served.
    namespace: Option<String>,
}

impl Operator {
    fn new(client: Client, me: &str, namespace: Option<String>) -> Operator {
        let leader = Arc::new(Leader::default());
        let reporter =
            Reporter { controller: "redoubt-operator".to_owned(), instance: Some(me.to_owned()) };
        Operator {
            hands: Hands::new(client.clone(), Arc::clone(&leader)),
            leader,
            recorder: Recorder::new(client, reporter),
            patience: Patience::default(),
            sightings: Sightings::default(),
            rivals: Rivals::default(),
            numbers: Arc::default(),
            applied: Applied::default(),
            environment: Environment::default(),
            failures: Mutex::default(),
            namespace,
        }
    }

    fn api(&self, resource: &ApiResource) -> Api<DynamicObject> {
        let client = self.hands.client.clone();
        match &self.namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, resource),
            None => Api::all_with(client, resource),
        }
    }

    /// A round, with what follows from its end: when the next one is due.
    async fn reconcile(&self, kind: &Kind, object: &DynamicObject) -> Duration {
        // The others watch, to go on at once when it is their turn.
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
                |()| REST,
            );
        }
        if kind.belongs_to.is_some() {
            if let Err(error) = self.acknowledge(kind, object).await {
                tracing::warn!("{} {}: {error}", kind.name, object.name_any());
            }
            return REST;
        }
        let started = base::clock::monotonic();
        let taken = Box::pin(self.round(kind, object)).await;
        let seconds = Duration::from_millis(base::clock::monotonic().0 - started.0).as_secs_f64();
        let labels = format!("kind=\"{}\"", kind.name);
        let end = match &taken {
            Ok(Step::Rest) => "rest",
            Ok(Step::Wait(_)) => "wait",
            Ok(_) => "step",
            Err(_) => "failure",
        };
        self.numbers.add("redoubt_operator_round_seconds_total", labels.clone(), seconds);
        self.numbers.add("redoubt_operator_rounds_total", format!("{labels},end=\"{end}\""), 1.0);
        let uid = object.uid().unwrap_or_default();
        let failure = match taken {
            Ok(step) => {
                self.failures.lock().await.remove(&uid);
                return match step {
                    Step::Rest => REST,
                    Step::Wait(_) => WAIT,
                    _ => Duration::ZERO,
                };
            }
            Err(failure) if failure.is_conflict() => return Duration::from_millis(100),
            // A budget allows it as soon as the others serve.
            Err(failure) if failure.is_over_budget() => return WAIT,
            Err(Failure::NotLeading) => return WAIT,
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

    /// Serves a kind for as long as the process runs, from when its definition is there.
    async fn serve(self: Arc<Operator>, kind: &'static Kind) {
        while let Err(error) =
            self.api(&kind.resource()).list(&ListParams::default().limit(1)).await
        {
            let is_missing = matches!(&error, kube::Error::Api(status) if status.is_not_found());
            if !is_missing {
                tracing::warn!("{} cannot be listed: {error}", kind.plural);
            }
            tokio::time::sleep(LOOK).await;
        }
        let pods: Api<Pod> = match &self.namespace {
            Some(namespace) => Api::namespaced(self.hands.client.clone(), namespace),
            None => Api::all(self.hands.client.clone()),
        };
        let config = watcher::Config::default;
        let watched = Controller::new_with(self.api(&kind.resource()), config(), kind.resource())
            .with_config(Config::default().concurrency(GROUPS_AT_ONCE))
            .owns(pods, config().labels(&format!("redoubt.io/kind={}", kind.name)));
        let round = move |object: Arc<DynamicObject>, operator: Arc<Operator>| async move {
            Ok::<_, Infallible>(Action::requeue(operator.reconcile(kind, &object).await))
        };
        // A round has dealt with its failures.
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

    /// One round for each object that there is.
    async fn once(&self) {
        for kind in &KINDS {
            let Ok(found) = self.api(&kind.resource()).list(&ListParams::default()).await else {
                continue;
            };
            for object in found {
                self.reconcile(kind, &object).await;
            }
        }
    }
}
