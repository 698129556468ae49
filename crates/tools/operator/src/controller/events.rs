//! Reports progress to users through the object's status, events, metrics and the log.

use super::status::refusal;
use super::{Failure, Operator};
use crate::kinds::{self, KINDS, Kind};
use crate::plan::Step;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::DynamicObject;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::{Value, json};
use std::collections::HashMap;
use tokio::sync::Mutex;

/// The maximum size of an event message. The API server rejects longer ones.
const NOTE_BYTES_MAX: usize = 1000;
/// The number of messages above which repeated events are no longer recognized.
const RECORDERS_MAX: usize = 1000;
/// Conditions whose messages are also published as events: the condition type, its reason, the event's reason, and
/// whether the event is a warning.
const EVENT_CONDITIONS: [(&str, &str, &str, bool); 12] = [
    ("VolumeFull", "CannotSave", "VolumeFull", true),
    ("SplitBrainPossible", "EarlierDefault", "SplitBrainPossible", true),
    ("SplitBrainPossible", "ImageTooOld", "SplitBrainPossible", true),
    ("OutOfMemory", "OOMKilled", "OutOfMemory", true),
    ("VolumeMigrationFailed", "PodDoesNotStart", "VolumeMigrationFailed", true),
    ("ScalingLimited", "MaxShards", "ScalingLimited", true),
    ("ReconcileFailed", "RequestRejected", "RequestRejected", true),
    ("ReconcileFailed", "NameConflict", "NameConflict", true),
    ("VolumeExpansionFailed", "Rejected", "VolumeExpansionFailed", true),
    ("TakeoverPending", "FormerPodsExist", "TakeoverPending", true),
    ("Restored", "Failed", "RestoreFailed", true),
    ("Restored", "Restored", "Restored", false),
];

/// One recorder for each message. A recorder would count an event with another message as a repetition, and drop its text.
pub(super) struct Recorders {
    client: Client,
    reporter: Reporter,
    by_note: Mutex<HashMap<String, Recorder>>,
}

impl Recorders {
    pub(super) fn new(client: Client, reporter: Reporter) -> Recorders {
        Recorders { client, reporter, by_note: Mutex::default() }
    }

    async fn of(&self, note: &str) -> Recorder {
        let mut by_note = self.by_note.lock().await;
        if by_note.len() >= RECORDERS_MAX {
            by_note.clear();
        }
        let new = || Recorder::new(self.client.clone(), self.reporter.clone());
        by_note.entry(note.to_owned()).or_insert_with(new).clone()
    }
}

impl Operator {
    /// Writes the status, if it has changed.
    pub(super) async fn update_status(
        &self,
        kind: &Kind,
        object: &DynamicObject,
        status: Value,
    ) -> Result<(), Failure> {
        let former = &object.data["status"];
        let is_known =
            status.as_object().into_iter().flatten().all(|(name, value)| former[name] == *value);
        if is_known {
            return Ok(());
        }
        self.writer.update_status(object, &kind.resource(), &status).await?;
        for (condition, reason, event, is_warning) in EVENT_CONDITIONS {
            let message = message(&status, condition, reason);
            if let Some(now) =
                message.filter(|_| message != self::message(former, condition, reason))
            {
                let notice = Notice::new(event, now.to_owned());
                self.publish(kind, object, Notice { is_warning, ..notice }).await;
            }
        }
        if status["lastBackup"] != former["lastBackup"]
            && let Some(name) = status["lastBackup"].as_str()
        {
            let note =
                format!("backup {name} is complete; later changes are backed up continuously");
            self.publish(kind, object, Notice::new("BackedUp", note)).await;
        }
        if let (Some(old), Some(new)) = (former["shards"].as_u64(), status["shards"].as_u64())
            && old != new
            && old > 0
        {
            self.publish(
                kind,
                object,
                Notice::new("Scaling", format!("scaling from {old} to {new} shards")),
            )
            .await;
        }
        let primary = |status: &Value| status["primary"].as_str().unwrap_or_default().to_owned();
        let (old, new) = (primary(former), primary(&status));
        if !old.is_empty() && !new.is_empty() && old != new {
            let labels = format!("kind=\"{}\"", kind.name);
            self.counters.add("redoubt_operator_primary_changes_total", labels, 1.0);
            let note = format!("the primary changed from {old} to {new}");
            self.publish(kind, object, Notice::new("PrimaryChanged", note)).await;
        }
        Ok(())
    }

    /// Reports why a manifest cannot be reconciled.
    pub(super) async fn refuse(
        &self,
        kind: &Kind,
        object: &DynamicObject,
        reason: &'static str,
        message: &str,
    ) {
        let status = refusal(reason, message, object);
        if let Err(error) = self.update_status(kind, object, status).await {
            tracing::warn!("cannot update the status of {}: {error}", object.name_any());
        }
        let notice = Notice { is_warning: true, ..Notice::new(reason, message.to_owned()) };
        self.publish(kind, object, notice).await;
    }

    /// Updates the status of an object that has no group of its own, but configures other groups.
    pub(super) async fn acknowledge(
        &self,
        kind: &Kind,
        object: &DynamicObject,
    ) -> Result<(), Failure> {
        let mut reason = String::new();
        let replications = KINDS.iter().find(|other| Some(other.name) == kind.belongs_to);
        if let Some((name, replications)) = kinds::monitored(object).zip(replications) {
            let namespace = object.namespace().unwrap_or_default();
            let api: Api<DynamicObject> = Api::namespaced_with(
                self.writer.client.clone(),
                &namespace,
                &replications.resource(),
            );
            if name.is_empty() || api.get_opt(name).await?.is_none() {
                reason = format!("no sentinels are running: RedisReplication \"{name}\" not found");
            }
        }
        let state = if reason.is_empty() { "Running" } else { "Pending" };
        let status = json!({ "state": state, "reason": reason, "specStatus": "Valid", "observedGeneration": object.metadata.generation });
        self.update_status(kind, object, status).await
    }

    /// Counts and logs a step, and publishes an event if it is relevant to users.
    pub(super) async fn note(&self, kind: &Kind, object: &DynamicObject, step: &Step) {
        let reason = match step {
            Step::Wait(_) | Step::Idle => return,
            Step::SaveState(memory) if memory.refused.is_some() => "RolloutStalled",
            Step::SaveState(_) => "Remembered",
            Step::CreateClaim(_) => "ClaimCreated",
            Step::ExpandClaim { .. } => "VolumeGrows",
            Step::DisownClaim(_) | Step::RetainClaims(_) => "ClaimKept",
            Step::MarkClaim { .. } | Step::RecordClaim { .. } | Step::AdoptClaim(_) => {
                "ClaimMarked"
            }
            Step::CreatePod { .. } => "PodCreated",
            Step::Evict { .. } => "PodEvicted",
            Step::Remove { .. } => "PodDeleted",
            Step::Switchover { .. } => "HandOver",
            Step::Cluster(_) | Step::LabelShard { .. } => "ClusterChanged",
            Step::Lossless(_) => "VotersChanged",
            Step::Restore => "Restoring",
            Step::ReportPromotion(_) => "Promotion",
            Step::ReportDeadNodes(_) => "DeadNodes",
        };
        self.counters.add("redoubt_operator_steps_total", format!("step=\"{reason}\""), 1.0);
        tracing::info!(
            "{} {}/{}: {step}",
            kind.name,
            object.namespace().unwrap_or_default(),
            object.name_any()
        );
        if matches!(reason, "Remembered" | "ClaimMarked") {
            return;
        }
        let about = step.about().map(|(kind, name)| (kind, name.to_owned()));
        let note = step.to_string();
        let is_warning = reason == "RolloutStalled" || note.starts_with("cannot ");
        let notice = Notice { about, is_warning, ..Notice::new(reason, note) };
        self.publish(kind, object, notice).await;
    }

    /// Reports that the finalizers of another operator were removed.
    pub(super) async fn report_release(&self, kind: &Kind, object: &DynamicObject, of: &[String]) {
        let note = format!(
            "removed finalizers of an uninstalled operator that would block deletion: {}",
            of.join(", ")
        );
        self.publish(kind, object, Notice::new("Released", note)).await;
    }

    /// Reports that an object was pruned because the manifest no longer needs it.
    pub(super) async fn report_pruned(
        &self,
        kind: &Kind,
        object: &DynamicObject,
        of: &'static str,
        name: String,
    ) {
        let note = format!("deleted {of} {name}, which the manifest no longer needs");
        tracing::info!("{} {}: {note}", kind.name, object.name_any());
        let notice = Notice { about: Some((of, name)), ..Notice::new("Dropped", note) };
        self.publish(kind, object, notice).await;
    }

    async fn publish(&self, kind: &Kind, object: &DynamicObject, notice: Notice) {
        let Notice { reason, mut note, about, is_warning } = notice;
        note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX));
        let recorder = self.recorders.of(&note).await;
        let secondary = about.map(|(kind, name)| ObjectReference {
            kind: Some(kind.to_owned()),
            namespace: object.namespace(),
            name: Some(name),
            ..ObjectReference::default()
        });
        let event = Event {
            type_: if is_warning { EventType::Warning } else { EventType::Normal },
            reason: reason.to_owned(),
            note: Some(note),
            action: reason.to_owned(),
            secondary,
        };
        if let Err(error) = recorder.publish(&event, &object.object_ref(&kind.resource())).await {
            tracing::warn!("cannot publish an event: {error}");
        }
    }
}

/// Returns the message of a condition, if the condition has the given reason.
fn message<'s>(status: &'s Value, condition: &str, reason: &str) -> Option<&'s str> {
    let mut conditions = status["conditions"].as_array()?.iter();
    let found = conditions.find(|one| one["type"] == condition && one["reason"] == reason)?;
    found["message"].as_str()
}

/// The content of an event.
struct Notice {
    reason: &'static str,
    note: String,
    /// The kind and name of the related object.
    about: Option<(&'static str, String)>,
    is_warning: bool,
}

impl Notice {
    fn new(reason: &'static str, note: String) -> Notice {
        Notice { reason, note, about: None, is_warning: false }
    }
}
