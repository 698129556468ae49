//! Leader election. Several operators can run, and only the holder of a Lease makes changes.
//!
//! The holder may act for [`TERM`], minus a margin, from the moment it requested the renewal. A candidate waits until
//! it has observed the lease unchanged for the full term on its own clock. Clocks of different hosts are therefore
//! never compared.

use super::Failure;
use base::clock::monotonic;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The name of the operators' Lease.
const NAME: &str = "redoubt-operator";
/// How long the lease is valid without a renewal.
const TERM: Duration = Duration::from_secs(15);
/// How long before the lease expires the holder stops making changes, so that requests in flight can complete.
const MARGIN: Duration = Duration::from_secs(5);
/// The interval between attempts to acquire or renew the lease.
const RENEW_INTERVAL: Duration = Duration::from_secs(3);

/// The leadership state of this operator.
#[derive(Debug, Default)]
pub struct Leader {
    /// The end of the leadership, in milliseconds on the monotonic clock of this process.
    until: AtomicU64,
}

/// A lease that another operator holds.
struct ForeignLease {
    version: Option<String>,
    since: u64,
}

impl Leader {
    /// Checks that this operator may make changes now.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader.
    pub fn check(&self) -> Result<(), Failure> {
        let is_leader = monotonic().0 < self.until.load(Ordering::Relaxed);
        if is_leader { Ok(()) } else { Err(Failure::NotLeader) }
    }

    /// Acquires and renews the lease for the life of the process.
    pub async fn campaign(&self, client: Client, namespace: &str, me: &str) {
        let api: Api<Lease> = Api::namespaced(client, namespace);
        let mut foreign = None;
        loop {
            let led = self.check().is_ok();
            // A response that takes longer would grant no time as the leader.
            let attempt = self.try_acquire(&api, me, &mut foreign);
            if let Err(error) = within(TERM.saturating_sub(MARGIN), attempt).await {
                tracing::warn!("cannot acquire or renew the lease {namespace}/{NAME}: {error}");
            }
            match (led, self.check().is_ok()) {
                (false, true) => tracing::info!("{me} is now the leader"),
                (true, false) => tracing::warn!("{me} is no longer the leader"),
                _ => {}
            }
            tokio::time::sleep(RENEW_INTERVAL).await;
        }
    }

    async fn try_acquire(
        &self,
        api: &Api<Lease>,
        me: &str,
        foreign: &mut Option<ForeignLease>,
    ) -> Result<(), kube::Error> {
        let requested_at = monotonic().0;
        let found = api.get_opt(NAME).await?;
        let spec = found.as_ref().and_then(|lease| lease.spec.clone()).unwrap_or_default();
        let holder = spec.holder_identity.as_deref().unwrap_or_default();
        if !holder.is_empty() && holder != me {
            self.until.store(0, Ordering::Relaxed);
            let version = found.as_ref().and_then(|lease| lease.metadata.resource_version.clone());
            let observed = foreign.take().filter(|foreign| foreign.version == version);
            let since = observed.map_or(requested_at, |foreign| foreign.since);
            *foreign = Some(ForeignLease { version, since });
            if requested_at.saturating_sub(since) < millis(TERM) {
                return Ok(());
            }
        }
        let now = MicroTime(Timestamp::now());
        let is_new = holder != me;
        let lease = Lease {
            metadata: ObjectMeta {
                name: Some(NAME.to_owned()),
                resource_version: found
                    .as_ref()
                    .and_then(|lease| lease.metadata.resource_version.clone()),
                ..ObjectMeta::default()
            },
            spec: Some(LeaseSpec {
                holder_identity: Some(me.to_owned()),
                lease_duration_seconds: Some(i32::try_from(TERM.as_secs()).unwrap_or(i32::MAX)),
                acquire_time: if is_new { Some(now.clone()) } else { spec.acquire_time },
                renew_time: Some(now),
                lease_transitions: Some(spec.lease_transitions.unwrap_or(0) + i32::from(is_new)),
                ..LeaseSpec::default()
            }),
        };
        let written = match found {
            Some(_) => api.replace(NAME, &PostParams::default(), &lease).await,
            None => api.create(&PostParams::default(), &lease).await,
        };
        match written {
            Ok(_) => {
                self.until
                    .store(requested_at + millis(TERM.saturating_sub(MARGIN)), Ordering::Relaxed);
            }
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Releases the lease so that another operator can take over immediately.
    pub async fn resign(&self, client: Client, namespace: &str) {
        let led = self.check().is_ok();
        self.until.store(0, Ordering::Relaxed);
        if !led {
            return;
        }
        let api: Api<Lease> = Api::namespaced(client, namespace);
        let Ok(mut lease) = within(MARGIN, api.get(NAME)).await else { return };
        if let Some(spec) = &mut lease.spec {
            spec.holder_identity = None;
        }
        if let Err(error) = within(MARGIN, api.replace(NAME, &PostParams::default(), &lease)).await
        {
            tracing::warn!("cannot release the lease {namespace}/{NAME}: {error}");
        }
    }
}

/// Fails a request that takes longer than `timeout`.
async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, kube::Error> {
    let late = || format!("no response from the API server in {} s", timeout.as_secs());
    let result = tokio::time::timeout(timeout, request).await;
    result.unwrap_or_else(|_| Err(kube::Error::Service(late().into())))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
