//! Collects the observations that [`crate::revision`] needs, and stores the revision that it selects.

use super::observe::{self, Pods};
use super::servers::{PodAddress, Servers};
use super::stored_state::StoredState;
use super::{Failure, Operator, agents, annotations, backup_store, secrets};
use crate::consent::{Consent, Refusal};
use crate::facts::Report;
use crate::group::{Environment, Group};
use crate::kinds::{self, RelatedObjects};
use crate::objects;
use crate::revision::{NO_AUTHENTICATION, RunningPod, Selection, Selector, Usage};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::DynamicObject;
use kube::{Api, ResourceExt};

impl Operator {
    /// Returns the group of the accepted revision, that of the good revision, and the stored state.
    pub(super) async fn admit(
        &self,
        object: &DynamicObject,
        related: &RelatedObjects,
    ) -> Result<(Group, Option<Group>, StoredState), Failure> {
        let invalid = |error: kinds::ManifestError| Failure::Manifest(error.to_string());
        let owner = kinds::owner(object).map_err(invalid)?;
        let read = || StoredState::read(&self.writer, &owner, &self.environment);
        let stored = read().await?;
        let assigns_ids = observe::assigns_ids(self, &owner.namespace).await?;
        let mut environment = Environment { assigns_ids, ..stored.environment(&self.environment) };
        let choice = annotations::unreachable_nodes(object);
        if let Ok(Some(policy)) = choice {
            environment.unreachable_nodes = policy;
        }
        let selector =
            Selector { object, related, environment: &environment, memory: &stored.memory };
        let before = match stored.manifest_to_adopt() {
            Some(spec) => selector.adopt(&spec),
            None => stored.history.clone(),
        };
        let running = before.accepted.as_ref().or(before.good.as_ref());
        let running = selector.stored_group(running.filter(|_| !selector.is_settled(&before)));
        let (pods, reachable) = match &running {
            Some(running) => self.survey(running, object).await?,
            None => (Vec::new(), Vec::new()),
        };
        let consent = Consent::of(object);
        let mut selection = selector.select(&before, &pods, None).map_err(invalid)?;
        if let Some(running) = &running {
            let veto = self.check_secrets(running, &selection.group, &reachable, &consent).await?;
            if veto.is_some() {
                selection = selector.select(&before, &pods, veto).map_err(invalid)?;
            }
        }
        let Selection { mut group, good, history } = selection;
        group.refusals.extend(choice.err());
        if group.follows.is_some() && stored.memory.has_begun {
            let reason = "a group that has had a primary cannot replicate from another server; create a new group";
            return Err(Failure::Manifest(reason.to_owned()));
        }
        group.topology.superseded = backup_store::superseded(&group, &stored.memory, &consent);
        if let Some(good) = good.as_ref().filter(|_| !annotations::is_paused(object)) {
            // Repairs must not depend on this annotation.
            let recorded = self.record_baseline(good).await;
            recorded.unwrap_or_else(|error| tracing::warn!("{}: {error}", owner.name));
        } else if good.is_none() && !stored.memory.has_begun {
            self.check_baseline(&group, &consent).await?;
        }
        // The edits of a paused group are checked against the data that it has when it resumes.
        if history == stored.history || annotations::is_paused(object) {
            return Ok((group, good, stored));
        }
        stored.write_history(&self.writer, &history).await?;
        Ok((group, good, read().await?))
    }

    /// Returns the pods of a group, and the addresses of the servers that respond.
    async fn survey(
        &self,
        group: &Group,
        object: &DynamicObject,
    ) -> Result<(Vec<RunningPod>, Vec<PodAddress>), Failure> {
        // The edit may replace a Secret that no longer exists.
        let servers = match secrets::servers(&self.writer, group, None).await {
            Err(Failure::Manifest(_)) => None,
            servers => Some(servers?),
        };
        let found = observe::list_pods(self, group).await?;
        let fenced = annotations::fenced(object);
        let queries = found.iter().map(|pod| async {
            let address = observe::pod_address(pod, group);
            let (report, usage) = tokio::join!(agents::report::<Report>(&address.address), async {
                if pod.annotations().contains_key(observe::WITNESS) {
                    return None;
                }
                usage(servers.as_ref()?, &address).await
            });
            let running = RunningPod {
                name: pod.name_any(),
                template: objects::template(pod),
                tls_stage: objects::tls_stage(pod),
                lacks_bridge: report.is_some_and(|report| !report.can_bridge),
                is_fenced: fenced.contains(&pod.name_any()),
                usage,
            };
            (running, usage.map(|_| address))
        });
        let (pods, reachable): (_, Vec<_>) = join_all(queries).await.into_iter().unzip();
        Ok((pods, reachable.into_iter().flatten().collect()))
    }

    /// Returns the reason why pods with the Secrets of `new` could not start or could not join those of `old`.
    async fn check_secrets(
        &self,
        old: &Group,
        new: &Group,
        reachable: &[PodAddress],
        consent: &Consent,
    ) -> Result<Option<Refusal>, Failure> {
        let refusal = |message| Ok(Some(Refusal { reason: "InvalidSecret", message }));
        let servers = match secrets::check_new(&self.writer, old, new).await {
            Ok(Some(servers)) => servers,
            Ok(None) => return Ok(None),
            Err(Failure::Manifest(message)) => return refusal(message),
            Err(failure) => return Err(failure),
        };
        if let Some((before, after)) = old.tls.as_ref().zip(new.certificates())
            && before != after
            && reachable.len() > 1
            && join_all(reachable.iter().map(|at| usage(&servers, at)))
                .await
                .iter()
                .all(Option::is_none)
        {
            return refusal(format!(
                "cannot connect to the running servers with the certificates in secret {}; add both CA certificates to \
                 that secret and to {}",
                after.secret, before.secret
            ));
        }
        let is_new = old.password != new.password;
        Ok(empty_password(new, &servers, consent).filter(|_| is_new).and_then(Result::err))
    }

    /// Adds the config maps of other revisions that a pod mounts or a rollback needs.
    pub(super) async fn retain_config_maps(
        &self,
        group: &mut Group,
        good: Option<&Group>,
        pods: &Pods,
    ) -> Result<(), Failure> {
        let api: Api<ConfigMap> =
            Api::namespaced(self.writer.client.clone(), &group.owner.namespace);
        let current = objects::config_files(group, None);
        let mut maps = good.map(|good| objects::config_files(good, None)).unwrap_or_default();
        maps.retain(|name, _| !current.contains_key(name));
        for name in pods.config_maps.iter().filter(|name| !current.contains_key(*name)) {
            let files = api.get_opt(name).await?.and_then(|map| map.data);
            maps.extend(files.map(|files| (name.clone(), files)));
        }
        group.retained_maps = maps;
        Ok(())
    }

    /// Decides whether an empty password Secret disables authentication. It does with consent, and in a group that an earlier
    /// release already ran that way.
    pub(super) async fn check_password(
        &self,
        group: &mut Group,
        has_worked: bool,
        pods: &Pods,
        servers: &Servers,
        object: &DynamicObject,
    ) -> Result<(), Failure> {
        let Some(checked) = empty_password(group, servers, &Consent::of(object)) else {
            return Ok(());
        };
        let api: Api<Secret> = Api::namespaced(self.writer.client.clone(), &group.owner.namespace);
        let reports = pods.observed.values().filter_map(|pod| pod.report.as_ref());
        let is_open = match reports.filter_map(|report| report.wants_password).max() {
            Some(has_password) => !has_password,
            // The copy exists if the operator has ever read a password.
            None => has_worked && api.get_metadata_opt(&group.password_copy()).await?.is_none(),
        };
        group.allows_empty_password = checked.is_ok() || is_open;
        group.refusals.extend(checked.err());
        Ok(())
    }
}

/// If the group's password is empty, returns whether the user allows that.
fn empty_password(
    group: &Group,
    servers: &Servers,
    consent: &Consent,
) -> Option<Result<(), Refusal>> {
    let at = group.password.as_ref()?;
    servers.passwords.first().filter(|password| password.is_empty())?;
    let consequence = format!(
        "key {} of secret {} is empty, and an empty password lets all clients connect",
        at.key, at.secret
    );
    Some(consent.require(NO_AUTHENTICATION, &consequence))
}

async fn usage(servers: &Servers, at: &PodAddress) -> Option<Usage> {
    if at.address.is_empty() {
        return None;
    }
    let servers = servers.clone();
    let at = at.clone();
    tokio::task::spawn_blocking(move || servers.usage(&at)).await.ok()?
}
