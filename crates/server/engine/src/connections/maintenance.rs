//! Maintenance notifications (`CLIENT MAINT_NOTIFICATIONS`), which announce a switchover to clients that request them.
//! The clients extend their timeouts during the switchover, and then connect to the new primary.
//!
//! ```text
//! FAILING_OVER id seconds           writes are paused
//! FAILED_OVER id                    writes are accepted again, or rejected
//! MOVING id seconds host:port       the new primary; null makes the client reconnect to its configured address
//! ```
//!
//! Each notification is a RESP3 push. Clients detect duplicates by ID.
//!
//! A client writes to the address in `MOVING` without checking which server it reaches. The push therefore contains the
//! address only if it leads this client to the new primary ([`Route::leads_to`]).
//!
//! Source: Redis documentation, "Smart client handoffs"; the parsers of redis-py 8.2, go-redis 9.24, ioredis 6.2 and
//! node-redis 6.4.

use crate::connections::client::ClientInfo;
use crate::connections::client::registry::Clients;
use crate::connections::frame::Frame;
use crate::connections::loops::Loops;
use crate::connections::mailbox::{Message, Push, Via};
use base::HostPort;
use conf::Settings;
use resp::reply::{Protocol, Writer};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};

/// The announced maximum duration of a failover, in seconds.
const FAILOVER_S: i64 = 10;
/// The announced time until the old address stops serving the client, in seconds.
const MOVE_S: i64 = 30;
/// Client libraries that use the port in `MOVING`. redis-py takes only the host, and keeps its configured port.
const PORT_AWARE_LIBRARIES: [&[u8]; 3] = [b"go-redis", b"ioredis", b"node-redis"];

/// The notifications that a connection has requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotificationMode {
    /// No notifications.
    None,
    /// All notifications, without the new address.
    NoEndpoint,
    /// All notifications, with the new address.
    Endpoint,
    /// All notifications, for a client outside the private network of the servers.
    ExternalEndpoint,
}

impl NotificationMode {
    /// Returns the mode of a connection.
    pub fn of(client: &ClientInfo) -> NotificationMode {
        match client.maintenance() {
            0 => NotificationMode::None,
            1 => NotificationMode::NoEndpoint,
            2 => NotificationMode::Endpoint,
            _ => NotificationMode::ExternalEndpoint,
        }
    }

    /// Sets the mode of a connection.
    pub fn note(self, client: &ClientInfo) {
        let word = match self {
            NotificationMode::None => 0,
            NotificationMode::NoEndpoint => 1,
            NotificationMode::Endpoint => 2,
            NotificationMode::ExternalEndpoint => 3,
        };
        client.set_maintenance(word);
    }
}

/// A maintenance event.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// Writes are paused because a switchover is starting.
    FailingOver,
    /// Writes are no longer paused.
    FailedOver,
    /// The primary role has moved to this address.
    Moving(&'a HostPort),
}

/// Sends maintenance notifications to clients.
#[derive(Debug, Default)]
pub struct Maintenance {
    last_id: AtomicU64,
}

impl Maintenance {
    /// Notifies all clients that have requested notifications.
    pub fn notify(
        &self,
        clients: &Clients,
        loops: &Loops,
        settings: &Settings,
        notice: Notice<'_>,
    ) {
        let id = self.next_id();
        let [with_endpoint, without_endpoint] =
            [true, false].map(|has_endpoint| Frame::from(encode(notice, id, has_endpoint)));
        for client in clients
            .all()
            .iter()
            .filter(|client| NotificationMode::of(client) != NotificationMode::None)
        {
            let has_endpoint = matches!(notice, Notice::Moving(primary)
                if Route::of(client, settings).is_some_and(|route| route.leads_to(primary)));
            let bytes = if has_endpoint { &with_endpoint } else { &without_endpoint };
            let resp2 = Frame::default();
            let resp3 = bytes.clone();
            let clients = vec![client.id];
            let via = Via::Maintenance;
            loops.send(client, Message::Push(Push { clients, via, resp2, resp3 }));
        }
    }

    /// Returns a notification ID that is unique on this node, even across restarts.
    fn next_id(&self) -> i64 {
        let now = base::clock::unix().0;
        let next = |last: u64| Some(now.max(last + 1));
        let last = self.last_id.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
        i64::try_from(now.max(last.unwrap_or(0) + 1)).unwrap_or(i64::MAX)
    }
}

/// How a client reaches this node.
#[derive(Clone, Copy, Debug)]
struct Route {
    /// The address of this node that the client is connected to.
    local: SocketAddr,
    /// The port that this node announces, if a NAT or proxy maps its ports.
    announced_port: Option<u16>,
    /// The client connects from outside the private network.
    is_external: bool,
    /// The client library uses the port in `MOVING`.
    is_port_aware: bool,
}

impl Route {
    /// Returns `None` if the client cannot use a replication address: it has requested none, uses an address that
    /// follows the primary, is connected to a Unix socket, or differs from replication in its use of TLS.
    fn of(client: &ClientInfo, settings: &Settings) -> Option<Route> {
        let mode = NotificationMode::of(client);
        // ioredis keeps the address permanently, and would miss the next failover that its configured address follows.
        let has_stable_address = settings.replica_forward_disconnect.get();
        if mode == NotificationMode::NoEndpoint
            || has_stable_address
            || client.is_encrypted != settings.tls_replication.get()
        {
            return None;
        }
        let announced_port = u16::try_from(settings.replica_announce_port.get()).ok();
        let library = client.names().library;
        Some(Route {
            local: client.local_address.parse().ok()?,
            announced_port: announced_port.filter(|&port| port != 0),
            is_external: mode == NotificationMode::ExternalEndpoint,
            is_port_aware: PORT_AWARE_LIBRARIES.iter().any(|name| library.starts_with(name)),
        })
    }

    /// Returns whether the client, given the address `primary`, cannot end up at an unrelated server.
    fn leads_to(self, primary: &HostPort) -> bool {
        let local_ip = self.local.ip().to_canonical();
        let ip = primary.host.parse().ok().map(|ip: IpAddr| ip.to_canonical());
        let is_loopback = ip.is_some_and(|ip| ip.is_loopback() || ip.is_unspecified())
            || primary.host.eq_ignore_ascii_case("localhost");
        // A remote client would reach its own host at a loopback address, and an external one its own private network.
        if is_loopback && !local_ip.is_loopback() || self.is_external && ip.is_some_and(is_private)
        {
            return false;
        }
        // Behind a port mapping, the port that the client has configured is unknown.
        let is_mapped = self.announced_port.is_some_and(|port| port != self.local.port());
        // A library that keeps its port reaches the new primary, or this node again.
        let is_safe_with_own_port = primary.port == self.local.port() || ip == Some(local_ip);
        self.is_port_aware || !is_mapped && is_safe_with_own_port
    }
}

fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

fn encode(notice: Notice<'_>, id: i64, has_endpoint: bool) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, Protocol::Resp3);
    let mut begin = |name: &str, words: usize| {
        writer.push(words);
        writer.simple(name);
        writer.integer(id);
    };
    match notice {
        Notice::FailingOver => {
            begin("FAILING_OVER", 3);
            writer.integer(FAILOVER_S);
        }
        Notice::FailedOver => begin("FAILED_OVER", 2),
        Notice::Moving(to) => {
            begin("MOVING", 4);
            writer.integer(MOVE_S);
            if has_endpoint {
                writer.bulk(to.to_string());
            } else {
                writer.null();
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_is_sent_only_on_request() {
        let text = |notice, has_endpoint| {
            String::from_utf8(encode(notice, 7, has_endpoint)).expect("text")
        };
        let to = HostPort::new("::1", 6380);
        for (notice, has_endpoint, expected) in [
            (Notice::FailingOver, true, ">3\r\n+FAILING_OVER\r\n:7\r\n:10\r\n"),
            (Notice::FailedOver, false, ">2\r\n+FAILED_OVER\r\n:7\r\n"),
            (Notice::Moving(&to), true, ">4\r\n+MOVING\r\n:7\r\n:30\r\n$10\r\n[::1]:6380\r\n"),
            (Notice::Moving(&to), false, ">4\r\n+MOVING\r\n:7\r\n:30\r\n_\r\n"),
        ] {
            assert_eq!(text(notice, has_endpoint), expected);
        }
    }

    #[test]
    fn an_address_is_sent_only_if_it_cannot_lead_to_another_server() {
        let local = "10.0.0.1:6379".parse().expect("an address");
        let plain = Route { local, announced_port: None, is_external: false, is_port_aware: false };
        let aware = Route { is_port_aware: true, ..plain };
        let mapped = Route { announced_port: Some(7000), ..plain };
        let external = Route { is_external: true, ..aware };
        let loopback = Route { local: "[::1]:6379".parse().expect("an address"), ..aware };
        for (route, host, port, expected) in [
            (plain, "10.0.0.2", 6379, true),
            (plain, "redis-1.example", 6379, true),
            (plain, "10.0.0.1", 6380, true),
            (plain, "10.0.0.2", 6380, false),
            (plain, "redis-1.example", 6380, false),
            (aware, "10.0.0.2", 6380, true),
            (mapped, "10.0.0.2", 6379, false),
            (mapped, "10.0.0.2", 7000, false),
            (aware, "127.0.0.1", 6379, false),
            (aware, "localhost", 6380, false),
            (loopback, "127.0.0.1", 6380, true),
            (external, "10.0.0.2", 6379, false),
            (external, "fd00::2", 6379, false),
            (external, "203.0.113.2", 6379, true),
        ] {
            assert_eq!(
                route.leads_to(&HostPort::new(host, port)),
                expected,
                "{route:?} {host}:{port}"
            );
        }
    }

    #[test]
    fn ids_are_unique() {
        let maintenance = Maintenance::default();
        let ids: Vec<i64> = (0..1_000).map(|_| maintenance.next_id()).collect();
        assert!(ids.windows(2).all(|pair| pair[0] < pair[1]));
    }
}
