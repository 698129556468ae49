//! Looks up a group through the API server: its custom resource, its pods and their reports.

use super::options::GroupLocator;
use crate::annotations::FENCED;
use crate::deadline::{self, REQUEST_TIMEOUT};
use crate::facts::{AGENT_PORT, Report};
use crate::kinds::{KINDS, Kind};
use http::Request;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config, ResourceExt};
use std::time::Duration;
use tokio::task::JoinSet;

/// The timeout for fetching a pod's report.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A group's custom resource and the client for accessing it.
pub(super) struct GroupHandle {
    client: Client,
    pub(super) namespace: String,
    pub(super) kind: ApiResource,
    pub(super) object: DynamicObject,
}

/// A pod of the group.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) node: String,
    pub(super) is_ready: bool,
    /// The Kubernetes reason why the pod's containers are not running, such as `Unschedulable` or `ImagePullBackOff`.
    pub(super) obstacle: Option<String>,
    /// The agent's report, or the reason why it cannot be fetched.
    pub(super) report: Result<Report, String>,
}

impl GroupHandle {
    /// Looks up the group.
    ///
    /// # Errors
    /// Returns a message if a request fails, the group does not exist, or the name is ambiguous.
    pub(super) async fn find(locator: &GroupLocator) -> Result<GroupHandle, String> {
        let (client, namespace) = connect(locator, REQUEST_TIMEOUT).await?;
        let (kind, name) = locator.name.split_once('/').unwrap_or(("", &locator.name));
        let kind = kind.to_lowercase();
        let is_meant = |known: &&Kind| {
            let is_named = [&known.name.to_lowercase(), known.plural].contains(&kind.as_str());
            known.belongs_to.is_none() && (kind.is_empty() || is_named)
        };
        let mut found = Vec::new();
        for known in KINDS.iter().filter(is_meant) {
            let resource = known.resource();
            let api = Api::namespaced_with(client.clone(), &namespace, &resource);
            // A kind whose CRD is not installed also yields no object.
            if let Some(object) = api.get_opt(name).await.map_err(error_message)? {
                found.push((resource, object));
            }
        }
        if let [(one, _), (other, _), ..] = &found[..] {
            let one = &one.kind;
            let other = &other.kind;
            return Err(format!(
                "both a {one} and a {other} are named {name}; specify {one}/{name} or {other}/{name}"
            ));
        }
        let (kind, object) = found
            .pop()
            .ok_or_else(|| format!("group {name} not found in namespace {namespace}"))?;
        Ok(GroupHandle { client, namespace, kind, object })
    }

    /// Returns the API for modifying the custom resource.
    pub(super) fn objects(&self) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), &self.namespace, &self.kind)
    }

    /// Returns all pods of the group, sorted by name.
    ///
    /// # Errors
    /// Returns an error if the request to the API server fails.
    pub(super) async fn members(&self) -> Result<Vec<Member>, String> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let pods = pods.list(&ListParams::default()).await.map_err(error_message)?;
        let mut asking = JoinSet::new();
        for pod in pods.items.into_iter().filter(|pod| self.owns(pod)) {
            asking.spawn(member(self.client.clone(), pod));
        }
        let mut members = asking.join_all().await;
        members.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(members)
    }

    fn owns(&self, pod: &Pod) -> bool {
        pod.owner_references()
            .iter()
            .any(|owner| Some(&owner.uid) == self.object.metadata.uid.as_ref())
    }

    /// Returns the lease that a pod of the group holds, which records the last election.
    ///
    /// # Errors
    /// Returns an error if the request to the API server fails.
    pub(super) async fn lease(&self, members: &[Member]) -> Result<Option<Lease>, String> {
        let leases: Api<Lease> = Api::namespaced(self.client.clone(), &self.namespace);
        let leases = leases.list(&ListParams::default()).await.map_err(error_message)?;
        let is_held = |lease: &Lease| {
            let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_ref());
            members.iter().any(|member| Some(&member.name) == holder)
        };
        let held = leases.items.into_iter().filter(is_held);
        Ok(held.max_by_key(|lease| lease.spec.as_ref().and_then(|spec| spec.acquire_time.clone())))
    }
}

/// Returns the pods whose servers are fenced.
pub(super) fn fenced(object: &DynamicObject) -> Vec<String> {
    let pods = object.annotations().get(FENCED).map_or("", String::as_str);
    pods.split(',').map(str::trim).filter(|pod| !pod.is_empty()).map(str::to_owned).collect()
}

/// Returns a client whose requests fail after `timeout` without data, and the namespace to use.
async fn connect(locator: &GroupLocator, timeout: Duration) -> Result<(Client, String), String> {
    let options = KubeConfigOptions { context: locator.context.clone(), ..Default::default() };
    let config = match &locator.kubeconfig {
        Some(path) => {
            let file = Kubeconfig::read_from(path).map_err(|error| error.to_string())?;
            Config::from_custom_kubeconfig(file, &options).await
        }
        None => Config::from_kubeconfig(&options).await,
    };
    let mut config = config.map_err(|error| error.to_string())?;
    deadline::set(&mut config, timeout);
    let namespace = locator.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
    Ok((Client::try_from(config).map_err(error_message)?, namespace))
}

async fn member(client: Client, pod: Pod) -> Member {
    let status = pod.status.clone().unwrap_or_default();
    let condition = |name| status.conditions.iter().flatten().find(|known| known.type_ == name);
    let ready = condition("Ready");
    let scheduled = condition("PodScheduled");
    let unscheduled = scheduled.filter(|scheduled| scheduled.status == "False");
    let containers = status.container_statuses.iter().flatten();
    let mut waiting = containers.filter_map(|container| container.state.as_ref()?.waiting.as_ref());
    let name = pod.name_any();
    let path = format!(
        "/api/v1/namespaces/{}/pods/{name}:{AGENT_PORT}/proxy/status",
        pod.namespace().unwrap_or_default()
    );
    let report = match Request::get(path).body(Vec::new()) {
        Ok(request) => match tokio::time::timeout(TIMEOUT, client.request(request)).await {
            Ok(response) => response.map_err(error_message),
            Err(_) => Err(format!("no response within {} s", TIMEOUT.as_secs())),
        },
        Err(error) => Err(error.to_string()),
    };
    Member {
        name,
        node: pod.spec.and_then(|spec| spec.node_name).unwrap_or_default(),
        is_ready: ready.is_some_and(|condition| condition.status == "True"),
        obstacle: waiting
            .find_map(|waiting| waiting.reason.clone())
            .or_else(|| unscheduled.and_then(|scheduled| scheduled.reason.clone())),
        report,
    }
}

/// Formats an error as `kubectl` does, using the API server's message if there is one.
pub(super) fn error_message(error: kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message,
        other => deadline::with_cause(&other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn a_request_without_a_response_fails() {
        // The kernel accepts the connection, which is never read.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = format!("http://{}", listener.local_addr().unwrap());
        let kubeconfig = json!({
            "current-context": "a",
            "contexts": [{ "name": "a", "context": { "cluster": "a" } }],
            "clusters": [{ "name": "a", "cluster": { "server": server } }],
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, kubeconfig.to_string()).unwrap();
        let kubeconfig = Some(file.path().to_owned());
        let locator = GroupLocator { kubeconfig, ..GroupLocator::default() };
        let (client, _) = connect(&locator, Duration::from_millis(50)).await.unwrap();
        let result = tokio::time::timeout(Duration::from_mins(1), client.apiserver_version()).await;
        let text = error_message(result.expect("the request has a deadline").unwrap_err());
        assert!(text.ends_with("timed out"), "{text}");
    }
}
