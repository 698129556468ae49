//! The API server, as far as a pod needs it: its group's lease, labels of pods, and the password of a group that it follows.
//!
//! Calls block until they have an answer or time out.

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
/// Which group the lease is of: an earlier one of the same name may have left it.
const GROUP: &str = "redoubt.io/group";
/// What the API server answers.
const FORBIDDEN: u16 = 403;
const NOT_FOUND: u16 = 404;
/// What readers of the lease are told of how long it holds.
const SECONDS: i32 = 15;

/// The way to the API server.
pub(super) struct Kubernetes {
    runtime: Runtime,
    client: Client,
    namespace: String,
    timeout_ms: AtomicU64,
}

/// The lease as it was read; it can be written once from there.
#[derive(Clone, Debug, Default)]
pub(super) struct Held {
    /// The pod that was made primary last; empty for none.
    pub(super) holder: String,
    /// The epoch in which it was.
    pub(super) epoch: u64,
    /// `None` if there is no such object yet.
    object: Option<Lease>,
}

impl Held {
    fn read(object: Lease, group: &str) -> Held {
        let noted = object.metadata.annotations.as_ref().and_then(|notes| notes.get(GROUP));
        if noted.is_some_and(|noted| noted != group) {
            return Held { object: Some(object), ..Held::default() };
        }
        let spec = object.spec.as_ref();
        let holder = spec.and_then(|spec| spec.holder_identity.clone()).unwrap_or_default();
        let epoch = spec.and_then(|spec| spec.lease_transitions).unwrap_or_default();
        Held { holder, epoch: u64::try_from(epoch).unwrap_or_default(), object: Some(object) }
    }

    /// The object that says that `holder` leads since `epoch`.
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
    /// Finds the API server that the environment names; `None` if it names none.
    ///
    /// # Errors
    /// One line if it cannot be used.
    pub(super) fn find(paths: &Paths, options: &Options) -> Result<Option<Kubernetes>, String> {
        let told = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Some(host) = told("KUBERNETES_SERVICE_HOST") else { return Ok(None) };
        let port = told("KUBERNETES_SERVICE_PORT").and_then(|port| port.parse().ok());
        let address = base::HostPort::new(host, port.unwrap_or(443));
        let cannot = |error: &dyn std::fmt::Display| format!("cannot use the API server: {error}");
        let mut config =
            Config::new(format!("https://{address}/").parse().map_err(|error| cannot(&error))?);
        // Without a list, the client loads the system's CAs, and the image has none. The file is reloaded when it changes.
        config.root_cert = Some(Vec::new());
        config.root_cert_file = Some(paths.account("ca.crt"));
        config.auth_info.token_file = Some(paths.account("token").to_string_lossy().into_owned());
        config.default_retry = false;
        let namespace = options.namespace.clone();
        let namespace = namespace.or_else(|| fs::read_to_string(paths.account("namespace")).ok());
        let namespace = namespace.ok_or("POD_NAMESPACE does not say where this pod is")?;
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
    /// Why that is not possible now.
    pub(super) fn lease(&self, facts: &Facts) -> Result<Held, String> {
        let leases: Api<Lease> = Api::namespaced(self.client.clone(), &self.namespace);
        let found = self.wait(leases.get_opt(&facts.lease))?.map_err(|error| error.to_string())?;
        Ok(found.map(|object| Held::read(object, &facts.uid)).unwrap_or_default())
    }

    /// Gives the lease to `holder`, if nobody has written it since `held` was read; `None` if somebody has.
    ///
    /// # Errors
    /// Why that is not possible now.
    pub(super) fn give(
        &self,
        held: &Held,
        facts: &Facts,
        holder: &str,
        epoch: u64,
    ) -> Result<Option<Held>, String> {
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
            Ok(object) => Ok(Some(Held::read(object, &facts.uid))),
            Err(Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
                Ok(None)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// A word in a secret that the group may read.
    ///
    /// # Errors
    /// Why that is not possible now.
    pub(super) fn secret(&self, name: &str, key: &str) -> Result<String, String> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let secret = self.wait(secrets.get(name))?.map_err(|error| error.to_string())?;
        let value = secret.data.and_then(|mut data| data.remove(key));
        let text = value.and_then(|value| String::from_utf8(value.0).ok());
        let text = text.ok_or_else(|| format!("the secret {name} has no text at {key}"))?;
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Puts labels on pods, on all at once; `own` is the agent's. Another one that has left the group may not be changed any
    /// more, of which the API server knows before this pod does.
    ///
    /// # Errors
    /// Why that is not possible now.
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

    fn wait<T>(&self, call: impl Future<Output = T>) -> Result<T, String> {
        let (timeout_ms, start) =
            (self.timeout_ms.load(Ordering::Relaxed), base::clock::monotonic());
        let bounded = async { tokio::time::timeout(Duration::from_millis(timeout_ms), call).await };
        let result = self.runtime.block_on(bounded);
        let elapsed_ms = base::clock::monotonic().since(start).0;
        self.timeout_ms
            .store((2 * elapsed_ms).clamp(TIMEOUT_MIN_MS, TIMEOUT_MAX_MS), Ordering::Relaxed);
        result.map_err(|_| "the API server does not answer".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_keeps_when_the_lease_was_taken() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let facts = Facts { lease: "m".to_owned(), uid: "1".to_owned(), ..Facts::default() };
        let first = Held::default().given_to(&facts, "db-0", 3, at(10));
        let first = Held::read(first, "1");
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
    fn a_lease_of_an_earlier_group_says_nothing() {
        let earlier = Facts { uid: "1".to_owned(), ..Facts::default() };
        let left = Held::default().given_to(&earlier, "db-0", 3, Timestamp::UNIX_EPOCH);
        let held = Held::read(left, "2");
        assert_eq!((held.holder.as_str(), held.epoch, held.object.is_some()), ("", 0, true));
    }
}
