//! The HTTP listener for the operator and the kubelet.

use super::options::Options;
use crate::facts::AGENT_PORT;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

/// Binds the agent's port.
///
/// # Errors
/// Returns a message if the port cannot be bound.
pub(super) fn listen(options: &Options) -> Result<TcpListener, String> {
    // On a dual-stack host, the first address also accepts IPv4 connections.
    let all = [IpAddr::from(Ipv6Addr::UNSPECIFIED), Ipv4Addr::UNSPECIFIED.into()];
    let own = options.own_address();
    let addresses = own.map_or_else(|| all.to_vec(), |ip| vec![ip]);
    let addresses: Vec<SocketAddr> =
        addresses.into_iter().map(|ip| (ip, AGENT_PORT).into()).collect();
    TcpListener::bind(&addresses[..])
        .map_err(|error| format!("cannot listen on port {AGENT_PORT}: {}", base::reason(&error)))
}
