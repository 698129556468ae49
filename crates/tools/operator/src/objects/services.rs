//! The Services of a group, named as by the original operator of its kind.
//!
//! Services select the primary by its role label, so they follow a failover as soon as the label changes. Every group
//! has a Service `<name>-master`.
//!
//! While a backup is being restored into a new cluster, only the headless Services select any pods.

use super::object;
use crate::facts::{AGENT_PORT, BUS_PORT_OFFSET, IN_SERVICE_LABEL, SENTINEL_PORT};
use crate::group::{Group, Labels, Naming, ROLE_LABEL, service_name};
use kube::core::DynamicObject;
use serde_json::{Value, json};

/// No pod has this label.
const RESTORED: &str = "redoubt.io/restored";

/// The pods that a Service selects.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ServiceTarget {
    /// The primary, or the primaries of all shards.
    Primary,
    Replicas,
    /// All pods with data.
    Servers,
    /// All pods with data in a set, such as `shop-leader`.
    Set(String),
    /// All sentinels, both embedded ones and witnesses.
    Sentinels,
}

/// A Service to create.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Service {
    name: String,
    to: ServiceTarget,
    /// The Service has no cluster IP, and provides the DNS names of the pods.
    is_headless: bool,
    /// The Service is for external clients, and has the type that the manifest specifies.
    is_outside: bool,
    /// Scrapers discover the exporters through this Service.
    has_metrics: bool,
}

impl Service {
    fn new(name: impl Into<String>, to: ServiceTarget) -> Service {
        let name = service_name(name.into());
        Service { name, to, is_headless: false, is_outside: false, has_metrics: false }
    }

    fn headless(self) -> Service {
        Service { is_headless: true, ..self }
    }

    fn outside(self) -> Service {
        Service { is_outside: true, ..self }
    }

    fn metrics(self) -> Service {
        Service { has_metrics: true, ..self }
    }
}

pub(super) fn objects(group: &Group) -> Vec<DynamicObject> {
    desired(group).iter().map(|service| made(group, service)).collect()
}

/// Returns the names of all Services.
pub fn names(group: &Group) -> Vec<String> {
    desired(group).into_iter().map(|service| service.name).collect()
}

fn desired(group: &Group) -> Vec<Service> {
    let of = &group.owner.name;
    let master = Service::new(format!("{of}-master"), ServiceTarget::Primary);
    let replicas = |name: String| Service::new(name, ServiceTarget::Replicas);
    let headless = Service::new(format!("{of}-headless"), ServiceTarget::Servers).headless();
    let mut all = match group.naming {
        Naming::Own => vec![
            Service::new(of, ServiceTarget::Primary).outside(),
            replicas(format!("{of}-replicas")),
            headless.metrics(),
        ],
        Naming::Failover => vec![
            Service::new(format!("rfrm-{of}"), ServiceTarget::Primary).outside(),
            replicas(format!("rfrs-{of}")).outside(),
            Service::new(format!("rfr-{of}"), ServiceTarget::Servers).headless().metrics(),
        ],
        Naming::OpsTree if group.is_sharded() => {
            ["leader", "follower"].iter().flat_map(|role| set(&format!("{of}-{role}"))).collect()
        }
        Naming::OpsTree => {
            let mut all = vec![
                Service::new(of, ServiceTarget::Servers).metrics(),
                headless,
                Service::new(format!("{of}-additional"), ServiceTarget::Servers).outside(),
            ];
            if group.owner.kind != "Redis" {
                all.push(replicas(format!("{of}-replica")));
            }
            all
        }
        Naming::Enterprise => {
            let mut all = vec![Service::new(of, ServiceTarget::Primary), headless.metrics()];
            if group.service_type.is_some() {
                all.push(
                    Service::new(format!("{of}-load-balancer"), ServiceTarget::Primary).outside(),
                );
            }
            all
        }
    };
    all.push(master);
    if !group.is_sharded() {
        all.extend(sentinels(&group.sentinel_service));
    }
    all
}

/// Returns the Services that `OpsTree`'s operator creates for the leaders or the followers of a cluster.
fn set(name: &str) -> [Service; 3] {
    let to = || ServiceTarget::Set(name.to_owned());
    [
        Service::new(name, to()).metrics(),
        Service::new(format!("{name}-headless"), to()).headless(),
        Service::new(format!("{name}-additional"), to()).outside(),
    ]
}

/// Returns the Service for Sentinel clients. By convention, a name that ends in `-hl` is headless.
fn sentinels(name: &str) -> Vec<Service> {
    let service = Service::new(name, ServiceTarget::Sentinels);
    if name.ends_with("-hl") {
        return vec![service.headless()];
    }
    vec![service]
}

fn made(group: &Group, service: &Service) -> DynamicObject {
    let mut selector = selector(group, &service.to);
    // The clients of a single server do not expect a replica.
    if group.topology.has_temporary_replicas
        && service.to == ServiceTarget::Servers
        && !service.is_headless
    {
        selector = self::selector(group, &ServiceTarget::Primary);
    }
    if !service.is_headless {
        selector.insert(IN_SERVICE_LABEL.to_owned(), "true".to_owned());
    }
    if group.awaits_backup && !service.is_headless {
        selector.insert(RESTORED.to_owned(), "true".to_owned());
    }
    let mut spec = json!({
        "selector": selector,
        "ports": ports(group, service),
    });
    if service.is_headless {
        spec["clusterIP"] = "None".into();
        // A server can become ready only if its group can already resolve its name.
        spec["publishNotReadyAddresses"] = true.into();
    }
    if let Some(outside) = group.service_type.as_ref().filter(|_| service.is_outside) {
        spec["type"] = outside.as_str().into();
    }
    let mut made = object(group, "v1", "Service", &service.name, json!({ "spec": spec }));
    let mut annotations = Labels::new();
    if service.is_outside {
        annotations.clone_from(&group.service_annotations);
    }
    if let Some(port) = exporter(group, service) {
        annotations.insert("prometheus.io/scrape".into(), "true".into());
        annotations.insert("prometheus.io/port".into(), port["port"].to_string());
    }
    made.metadata.annotations = Some(annotations).filter(|annotations| !annotations.is_empty());
    made
}

fn selector(group: &Group, to: &ServiceTarget) -> Labels {
    let mut selector = group.selector();
    let mut add = |name: &str, value: &str| selector.insert(name.to_owned(), value.to_owned());
    match to {
        ServiceTarget::Primary => add(ROLE_LABEL, &group.primary_labels()[ROLE_LABEL]),
        ServiceTarget::Replicas => add(ROLE_LABEL, &group.replica_labels()[ROLE_LABEL]),
        ServiceTarget::Set(set) => add("app", set),
        // Witnesses have no client port, which excludes them from the servers' endpoints.
        ServiceTarget::Servers | ServiceTarget::Sentinels => None,
    };
    selector
}

fn ports(group: &Group, service: &Service) -> Vec<Value> {
    let port = |name: &str, port: u16, target: &str| json!({ "name": name, "port": port, "targetPort": target });
    if service.to == ServiceTarget::Sentinels {
        return vec![port("sentinel", SENTINEL_PORT, "sentinel")];
    }
    let client = if group.naming == Naming::OpsTree { "redis-client" } else { "redis" };
    let mut ports = vec![port(client, group.port, "redis")];
    // The other Services remain for cluster-aware clients and tools.
    let is_main = service.name == group.owner.name || service.is_outside;
    if group.endpoint_port().is_some() && !is_main {
        ports[0]["targetPort"] = group.port.into();
    }
    if service.is_headless {
        // A service mesh admits only the ports that a Service lists.
        ports.push(port("agent", AGENT_PORT, "agent"));
        ports.push(if group.is_sharded() {
            port("bus", group.port.saturating_add(BUS_PORT_OFFSET), "bus")
        } else {
            port("sentinel", SENTINEL_PORT, "sentinel")
        });
        let endpoint = group.endpoint_port().filter(|number| *number != group.port);
        ports.extend(endpoint.map(|number| port("endpoint", number, "redis")));
    }
    ports.extend(exporter(group, service));
    ports
}

/// Returns the exporter port, if this Service exposes it.
fn exporter(group: &Group, service: &Service) -> Option<Value> {
    let exporter = group.exporter.as_ref().filter(|_| service.has_metrics)?;
    let port = exporter.ports.iter().flatten().next()?;
    let name = match group.naming {
        Naming::Failover => "http-metrics",
        Naming::OpsTree => "redis-exporter",
        Naming::Own | Naming::Enterprise => "metrics",
    };
    // Target the port by name so that pods without an exporter are not scraped.
    Some(json!({ "name": name, "port": port.container_port, "targetPort": port.name }))
}
