//! The agent's Kubernetes client. It accesses the group's lease, its pods and the password of an upstream group.
//!
//! Calls block until they receive a response or time out.

use super::options::Options;
use super::paths::Paths;
use crate::facts::Facts;
use futures_util::future::join_all;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Client, Config, Error};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// The timeout of a call. It is short, so that a dead connection delays a failover little. It doubles after each timeout, so
/// that calls to an overloaded API server complete.
const TIMEOUT_MIN_MS: u64 = 2_000;
const TIMEOUT_MAX_MS: u64 = 16_000;
/// The annotation with the UID of the lease's group. A deleted group with the same name may have left the lease behind.
const GROUP: &str = "redoubt.io/group";
/// HTTP status codes of the API server.
const FORBIDDEN: u16 = 403;
const NOT_FOUND: u16 = 404;
/// The duration that the lease advertises to its readers.
const SECONDS: i32 = 15;

/// A blocking client for the API server.
pub(super) struct Kubernetes {
    runtime: Runtime,
    client: Client,
    namespace: String,
    timeout_ms: AtomicU64,
}

/// The lease as it was read. It can serve as the base of one update.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaseState {
    /// The most recently elected primary; empty for none.
    pub(super) holder: String,
    /// The epoch of that election.
    pub(super) epoch: u64,
    /// `None` if the Lease does not exist yet.
    object: Option<Lease>,
}

impl LeaseState {
    fn read(object: Lease, group: &str) -> LeaseState {
        let noted = object.metadata.annotations.as_ref().and_then(|notes| notes.get(GROUP));
        if noted.is_some_and(|noted| noted != group) {
            return LeaseState { object: Some(object), ..LeaseState::default() };
        }
        let spec = object.spec.as_ref();
        let holder = spec.and_then(|spec| spec.holder_identity.clone()).unwrap_or_default();
        let epoch = spec.and_then(|spec| spec.lease_transitions).unwrap_or_default();
        LeaseState { holder, epoch: u64::try_from(epoch).unwrap_or_default(), object: Some(object) }
    }

    /// Returns a Lease that records `holder` as the primary since `epoch`.
    fn given_to(&self, facts: &Facts, holder: &str, epoch: u64, now: Timestamp) -> Lease {
        let mut object = self.object.clone().unwrap_or_else(|| Lease {
            metadata: ObjectMeta { name: Some(facts.lease.clone()), ..ObjectMeta::default() },
            spec: None,
        });
        let notes = object.metadata.annotations.get_or_insert_default();
        notes.insert(GROUP.to_owned(), facts.uid.clone());
        let before = object.spec.take().unwrap_or_default();
        let is_same = self.holder == holder && self.epoch == epoch;
        let acquired = before.acquire_time.clone().filter(|_| is_same);
        object.spec = Some(LeaseSpec {
            holder_identity: Some(holder.to_owned()),
            lease_transitions: Some(i32::try_from(epoch).unwrap_or(i32::MAX)),
            acquire_time: acquired.or(Some(MicroTime(now))),
            renew_time: Some(MicroTime(now)),
            lease_duration_seconds: Some(SECONDS),
            ..before
        });
        object
    }
}

impl Kubernetes {
    /// Creates a client for the API server in the environment variables. Returns `None` if they specify none.
    ///
    /// # Errors
    /// Returns a message if the client cannot be configured.
    pub(super) fn find(paths: &Paths, options: &Options) -> Result<Option<Kubernetes>, String> {
        let env_var = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Some(host) = env_var("KUBERNETES_SERVICE_HOST") else { return Ok(None) };
        let port = env_var("KUBERNETES_SERVICE_PORT").and_then(|port| port.parse().ok());
        let address = base::HostPort::new(host, port.unwrap_or(443));
        let cannot =
            |error: &dyn std::fmt::Display| format!("cannot create the Kubernetes client: {error}");
        let mut config =
            Config::new(format!("https://{address}/").parse().map_err(|error| cannot(&error))?);
        // Without a list, the client loads the system's CAs, and the image has none. The file is reloaded when it changes.
        config.root_cert = Some(Vec::new());
        config.root_cert_file = Some(paths.account("ca.crt"));
        config.auth_info.token_file = Some(paths.account("token").to_string_lossy().into_owned());
        config.default_retry = false;
        let namespace = options.namespace.clone();
        let namespace = namespace.or_else(|| fs::read_to_string(paths.account("namespace")).ok());
        let namespace =
            namespace.ok_or("cannot determine the namespace: POD_NAMESPACE is not set")?;
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| cannot(&error))?;
        let client = {
            let _inside = runtime.enter();
            Client::try_from(config).map_err(|error| cannot(&error))?
        };
        Ok(Some(Kubernetes {
            runtime,
            client,
            namespace: namespace.trim().to_owned(),
            timeout_ms: TIMEOUT_MIN_MS.into(),
        }))
    }

    /// Reads the lease of a group.
    ///
    /// # Errors
    /// Returns an error if the request to the API server fails.
    pub(super) fn lease(&self, facts: &Facts) -> Result<LeaseState, String> {
        let leases: Api<Lease> = Api::namespaced(self.client.clone(), &self.namespace);
        let found = self.wait(leases.get_opt(&facts.lease))?.map_err(|error| error.to_string())?;
        Ok(found.map(|object| LeaseState::read(object, &facts.uid)).unwrap_or_default())
    }

    /// Assigns the lease to `holder`. Returns `None` if the lease was modified after `held` was read.
    ///
    /// # Errors
    /// Returns an error if the request to the API server fails.
    pub(super) fn give(
        &self,
        held: &LeaseState,
        facts: &Facts,
        holder: &str,
        epoch: u64,
    ) -> Result<Option<LeaseState>, String> {
        let leases: Api<Lease> = Api::namespaced(self.client.clone(), &self.namespace);
        let now = i64::try_from(base::clock::unix_us()).unwrap_or(i64::MAX);
        let now = Timestamp::from_microsecond(now).map_err(|error| error.to_string())?;
        let object = held.given_to(facts, holder, epoch, now);
        let how = PostParams::default();
        let written = if held.object.is_some() {
            self.wait(leases.replace(&facts.lease, &how, &object))?
        } else {
            self.wait(leases.create(&how, &object))?
        };
        match written {
            Ok(object) => Ok(Some(LeaseState::read(object, &facts.uid))),
            Err(Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
                Ok(None)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Reads a pod of the group. Returns `None` if it does not exist or has left the group.
    ///
    /// # Errors
    /// Returns an error if the request to the API server fails.
    pub(super) fn pod(&self, name: &str) -> Result<Option<Pod>, String> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        match self.wait(pods.get_opt(name))? {
            Err(Error::Api(status)) if status.code == FORBIDDEN => Ok(None),
            found => found.map_err(|error| error.to_string()),
        }
    }

    /// Reads a value from a secret that the group has access to.
    ///
    /// # Errors
    /// Returns an error if the request fails, or the key is missing or is not UTF-8.
    pub(super) fn secret(&self, name: &str, key: &str) -> Result<String, String> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let secret = self.wait(secrets.get(name))?.map_err(|error| error.to_string())?;
        let value = secret.data.and_then(|mut data| data.remove(key));
        let text = value.and_then(|value| String::from_utf8(value.0).ok());
        let text =
            text.ok_or_else(|| format!("key {key} of secret {name} is missing or is not UTF-8"))?;
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Labels pods concurrently. `own` is the agent's pod. Access to another pod may be denied because it has left the
    /// group, which the API server learns before this pod does; that error is ignored.
    ///
    /// # Errors
    /// Returns an error if the request to the API server fails.
    pub(super) fn label<'p>(
        &self,
        own: &str,
        pods: impl IntoIterator<Item = (&'p str, &'p BTreeMap<String, String>)>,
    ) -> Result<(), String> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let api = &api;
        let calls = pods.into_iter().map(|(pod, labels)| async move {
            let patch = Patch::Merge(json!({ "metadata": { "labels": labels } }));
            match api.patch_metadata(pod, &PatchParams::default(), &patch).await {
                Err(Error::Api(status)) if status.code == NOT_FOUND => Ok(()),
                Err(Error::Api(status)) if status.code == FORBIDDEN && pod != own => Ok(()),
                put => put.map(drop).map_err(|error| error.to_string()),
            }
        });
        self.wait(join_all(calls))?.into_iter().collect()
    }

    /// Sets an annotation on a pod.
    ///
    /// # Errors
    /// Returns an error if the request to the API server fails.
    pub(super) fn annotate(&self, pod: &str, name: &str, value: &str) -> Result<(), String> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { name: value } } }));
        let patched = self.wait(api.patch_metadata(pod, &PatchParams::default(), &patch))?;
        patched.map(drop).map_err(|error| error.to_string())
    }

    fn wait<T>(&self, call: impl Future<Output = T>) -> Result<T, String> {
        let timeout_ms = self.timeout_ms.load(Ordering::Relaxed);
        let start = base::clock::monotonic();
        let bounded = async { tokio::time::timeout(Duration::from_millis(timeout_ms), call).await };
        let result = self.runtime.block_on(bounded);
        let elapsed_ms = base::clock::monotonic().since(start).0;
        self.timeout_ms
            .store((2 * elapsed_ms).clamp(TIMEOUT_MIN_MS, TIMEOUT_MAX_MS), Ordering::Relaxed);
        result.map_err(|_| "the request to the API server timed out".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_preserves_the_acquire_time() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let facts = Facts { lease: "m".to_owned(), uid: "1".to_owned(), ..Facts::default() };
        let first = LeaseState::default().given_to(&facts, "db-0", 3, at(10));
        let first = LeaseState::read(first, "1");
        assert_eq!((first.holder.as_str(), first.epoch), ("db-0", 3));
        let times = |lease: &Lease| {
            let spec = lease.spec.clone().unwrap();
            (spec.acquire_time.unwrap().0.as_second(), spec.renew_time.unwrap().0.as_second())
        };
        assert_eq!(times(&first.given_to(&facts, "db-0", 3, at(20))), (10, 20));
        assert_eq!(times(&first.given_to(&facts, "db-1", 4, at(20))), (20, 20));
        assert_eq!(times(&first.given_to(&facts, "db-0", 4, at(20))), (20, 20));
    }

    #[test]
    fn lease_of_a_deleted_group_is_ignored() {
        let earlier = Facts { uid: "1".to_owned(), ..Facts::default() };
        let left = LeaseState::default().given_to(&earlier, "db-0", 3, Timestamp::UNIX_EPOCH);
        let held = LeaseState::read(left, "2");
        assert_eq!((held.holder.as_str(), held.epoch, held.object.is_some()), ("", 0, true));
    }
}
