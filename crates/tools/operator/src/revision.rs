//! Revisions: selects the version of a manifest that a group runs.
//!
//! ```text
//! requested   the manifest and its related objects, as they are now
//! accepted    the newest revision that has passed the checks; the planner works towards it
//! good        the newest revision with which all pods were healthy; a rollback returns to it
//! ```
//!
//! An edit is accepted or refused as a whole. After a refusal, the operator continues to run and repair the accepted
//! revision. A phased change is a series of revisions, each of which is accepted once its predecessor is good.
//!
//! [`Selector::select`] performs no I/O, and its result depends only on stored and observed state.

mod baseline;
mod risks;

use crate::consent::{Consent, Refusal};
use crate::controller::volumes::apply_state;
use crate::group::{Environment, Group, Labels, Tls, TlsStage};
use crate::kinds::{self, ManifestError, RelatedObjects};
use crate::objects;
use crate::plan::PlannerState;
pub use baseline::Baseline;
use kube::ResourceExt;
use kube::api::{DynamicObject, ObjectMeta};
pub use risks::{NO_AUTHENTICATION, Usage};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Everything that the user has specified for a group at one time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revision {
    /// The `spec` of the manifest.
    pub spec: Value,
    labels: Labels,
    annotations: Labels,
    related: RelatedObjects,
    /// The intermediate stage of a change of TLS, which overrides the manifest.
    phase: Option<(TlsStage, Tls)>,
}

/// The stored revisions of a group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// The revision that the planner works towards.
    pub accepted: Option<Revision>,
    /// The last revision with which all pods were healthy.
    pub good: Option<Revision>,
}

/// The state of a pod that decides whether a change is safe.
#[derive(Clone, Debug, Default)]
pub struct RunningPod {
    /// The name of the pod.
    pub name: String,
    /// The template hash.
    pub template: String,
    /// The stage that the pod was created for.
    pub tls_stage: TlsStage,
    /// The pod's agent is from a release that cannot accept both protocols.
    pub lacks_bridge: bool,
    /// The user has fenced the pod, so no rolling update replaces it.
    pub is_fenced: bool,
    /// The size of the server's data, or `None` if the server does not respond.
    pub usage: Option<Usage>,
}

/// The revisions with which a round continues.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The group of the accepted revision, with the refusals.
    pub group: Group,
    /// The group of the good revision.
    pub good: Option<Group>,
    /// The revisions to store before any step is executed.
    pub history: History,
}

/// The inputs that all revisions of a group share.
#[derive(Clone, Copy, Debug)]
pub struct Selector<'a> {
    /// The group's custom resource.
    pub object: &'a DynamicObject,
    /// The objects that the resource refers to.
    pub related: &'a RelatedObjects,
    /// The environment of the group.
    pub environment: &'a Environment,
    /// The planner's state.
    pub memory: &'a PlannerState,
}

impl Selector<'_> {
    /// Returns the requested revision, without the parts of the objects that do not affect the group.
    pub fn requested(&self) -> Revision {
        let name = self.object.name_any();
        let applies = |other: &&DynamicObject| kinds::monitored(other).is_none_or(|of| of == name);
        let objects = self.related.objects.iter().filter(applies).map(|other| DynamicObject {
            types: other.types.clone(),
            metadata: ObjectMeta { name: other.metadata.name.clone(), ..ObjectMeta::default() },
            data: json!({ "spec": other.data["spec"] }),
        });
        let mut annotations: BTreeMap<String, String> = self.object.annotations().clone();
        annotations.retain(|name, _| !kinds::is_tool_annotation(name));
        // A new group must not start without its shared settings.
        let accepted_settings =
            (!self.memory.roster.is_empty()).then(|| self.memory.shared_settings.clone());
        let config_maps = self.related.config_maps.clone();
        Revision {
            spec: self.object.data["spec"].clone(),
            labels: self.object.labels().clone(),
            annotations,
            related: RelatedObjects { objects: objects.collect(), config_maps, accepted_settings },
            phase: None,
        }
    }

    /// Returns the group of a revision.
    ///
    /// # Errors
    /// Returns an error if the revision is not a valid manifest.
    pub fn group(&self, revision: &Revision) -> Result<Group, ManifestError> {
        let mut object = self.object.clone();
        object.data = json!({ "spec": revision.spec });
        object.metadata.labels = Some(revision.labels.clone());
        object.metadata.annotations = Some(revision.annotations.clone());
        let mut group = kinds::read(&object, &revision.related)?;
        group.environment = self.environment.clone();
        apply_state(&mut group, self.memory);
        if let Some((stage, certificates)) = &revision.phase {
            group.set_tls_stage(*stage, certificates);
        }
        Ok(group)
    }

    /// Returns the group of a stored revision, unless this release rejects that revision.
    pub fn stored_group(&self, revision: Option<&Revision>) -> Option<Group> {
        self.group(revision?).ok()
    }

    /// Returns the history of a group for which an earlier release has stored only `spec`. That release stored it only when
    /// the pod templates changed, and settings were not part of them, so its settings and counts may be outdated.
    pub fn adopt(&self, spec: &Value) -> History {
        let requested = self.requested();
        let stored = Revision { spec: spec.clone(), ..requested.clone() };
        let is_current = match (self.group(&stored), self.group(&requested)) {
            (Ok(old), Ok(new)) => {
                let settings = new.settings.clone();
                let replica_settings = new.replica_settings.clone();
                objects::version(&Group { settings, replica_settings, ..old })
                    == objects::version(&new)
            }
            _ => false,
        };
        let good = if is_current { requested } else { stored };
        History { accepted: is_current.then(|| good.clone()), good: Some(good) }
    }

    /// Returns whether no change is requested or in progress, in which case [`Selector::select`] needs no pods.
    pub fn is_settled(&self, history: &History) -> bool {
        history.accepted == history.good && history.good == Some(self.requested())
    }

    /// Accepts or refuses the requested revision, and advances a phased change. `veto` is a reason for refusal that the
    /// caller has found.
    ///
    /// # Errors
    /// Returns an error if the manifest is invalid or refused, and there is no accepted revision to continue with.
    pub fn select(
        &self,
        history: &History,
        pods: &[RunningPod],
        veto: Option<Refusal>,
    ) -> Result<Selection, ManifestError> {
        let mut history = history.clone();
        self.promote(&mut history);
        let good = self.stored_group(history.good.as_ref());
        let running = self.stored_group(history.accepted.as_ref());
        let baseline = running.as_ref().or(good.as_ref());
        // A group that has never worked has nothing to protect.
        let baseline = baseline.filter(|_| good.is_some() || self.memory.has_begun);
        let requested = self.requested();
        let refusal =
            baseline.and_then(|old| veto.or_else(|| self.check(old, good.as_ref(), pods).err()));
        let mut accepted = match (&refusal, history.accepted.clone().filter(|_| running.is_some()))
        {
            (None, _) => requested,
            (Some(_), Some(accepted)) => Revision { phase: None, ..accepted },
            // The counts in an adopted revision may be outdated, so running it could scale the group down.
            (Some(refusal), None) => {
                return Err(ManifestError { path: "spec".into(), reason: refusal.message.clone() });
            }
        };
        let target = self.group(&accepted)?;
        if baseline.is_none() && !self.memory.has_begun {
            kinds::check_renames(&target, None)?;
        }
        accepted.phase = baseline.and_then(|old| next_phase(&target, old, good.as_ref(), pods));
        let mut group = self.group(&accepted)?;
        group.refusals.extend(refusal.into_iter().chain(phase_obstacle(&group, pods)));
        let consent = Consent::of(self.object);
        let hold = good.and_then(|good| risks::of_rollout(&good, &group, pods, &consent).err());
        group.is_rollout_held = hold.is_some();
        group.refusals.extend(hold);
        if history.accepted.as_ref() != Some(&accepted) {
            history.accepted = Some(accepted);
            self.promote(&mut history);
        }
        Ok(Selection { group, good: self.stored_group(history.good.as_ref()), history })
    }

    /// Makes the accepted revision the good one if its pod templates are known to work.
    fn promote(&self, history: &mut History) {
        if history.accepted == history.good {
            return;
        }
        let version = |revision| self.stored_group(revision).as_ref().map(objects::version);
        let accepted = version(history.accepted.as_ref());
        if accepted.is_some()
            && (accepted == self.memory.good || accepted == version(history.good.as_ref()))
        {
            history.good.clone_from(&history.accepted);
        }
    }

    /// Checks the edit from `old` to the requested revision.
    fn check(&self, old: &Group, good: Option<&Group>, pods: &[RunningPod]) -> Result<(), Refusal> {
        let new = self
            .group(&self.requested())
            .and_then(|new| kinds::check_renames(&new, Some(old)).map(|()| new))
            .map_err(|error| Refusal { reason: "InvalidManifest", message: error.to_string() })?;
        kinds::classes::check(old, &new)
            .map_err(|message| Refusal { reason: "ImmutableField", message })?;
        risks::of_edit(old, good.unwrap_or(old), &new, pods, &Consent::of(self.object))
    }
}

/// Returns the intermediate TLS stage on the way to `target`, if one is needed. New pods must be able to connect to all
/// existing pods, and to those that a rollback would create.
fn next_phase(
    target: &Group,
    running: &Group,
    good: Option<&Group>,
    pods: &[RunningPod],
) -> Option<(TlsStage, Tls)> {
    let effective = |pod: &RunningPod| {
        if pod.lacks_bridge { pod.tls_stage.without_bridge() } else { pod.tls_stage }
    };
    let present: Vec<_> = pods.iter().map(effective).chain(good.map(Group::tls_stage)).collect();
    // An earlier release may have left pods that cannot connect to each other.
    let stage = target.tls_stage().approach(&present);
    let stage = stage.unwrap_or_else(|| good.unwrap_or(running).tls_stage());
    let certificates = [target, running].into_iter().chain(good).find_map(Group::certificates)?;
    (stage != target.tls_stage()).then(|| (stage, certificates.clone()))
}

/// Reports a pod that prevents the next TLS stage.
fn phase_obstacle(group: &Group, pods: &[RunningPod]) -> Option<Refusal> {
    group.bridge.as_ref()?;
    pods.iter().find_map(|pod| {
        let (reason, cause) = match pod.tls_stage == group.tls_stage() {
            true if pod.lacks_bridge => {
                ("ImageTooOld", "cannot accept both protocols; upgrade the group's image")
            }
            false if pod.is_fenced => ("PodFenced", "is fenced; unfence it"),
            _ => return None,
        };
        Some(Refusal {
            reason,
            message: format!("cannot turn TLS on or off: {} {cause}", pod.name),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_rename_of_a_needed_command_is_refused() {
        let spec = |command: &str, servers: u16| json!({ "servers": servers, "settings": { "rename-command": format!("{command} ''") } });
        let select = |spec: Value, history: Option<&History>, has_begun| {
            let object = json!({ "apiVersion": "redoubt.io/v1", "kind": "RedoubtCluster", "metadata": { "name": "a" }, "spec": spec });
            let selector = Selector {
                object: &serde_json::from_value(object).unwrap(),
                related: &RelatedObjects::default(),
                environment: &Environment::default(),
                memory: &PlannerState { has_begun, ..PlannerState::default() },
            };
            selector.select(history.unwrap_or(&selector.adopt(&spec)), &[], None)
        };
        assert!(select(spec("Config", 3), Some(&History::default()), false).is_err());
        let adopted = select(spec("Config", 3), None, true).unwrap();
        assert!(adopted.group.unserved.concat().contains("rename-command"));
        for (command, refusals) in [("Config", 0), ("KEYS", 0), ("INFO", 1)] {
            let edited = select(spec(command, 5), Some(&adopted.history), true).unwrap();
            assert_eq!(edited.group.refusals.len(), refusals, "{command}");
        }
    }
}
