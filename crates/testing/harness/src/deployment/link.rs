//! The network path from another region to the servers of a deployment, for active-active and passive regions alike.

use super::addresses;
use crate::failure::Outcome;
use crate::proxy::Proxy;

/// The latency between two regions, in each direction.
const LATENCY_MS: u64 = 40;

/// A slow path to the servers of a region, which can be interrupted.
pub struct Link {
    /// The proxy in front of each server.
    pub proxies: Vec<Proxy>,
}

impl Link {
    /// Opens a path to the servers at `ports`, which do not have to be running yet.
    ///
    /// # Errors
    /// Returns an error if a proxy cannot listen.
    pub fn to(ports: impl IntoIterator<Item = u16>) -> Outcome<Link> {
        let proxies = ports.into_iter().map(|port| Proxy::with_latency(port, LATENCY_MS));
        Ok(Link { proxies: proxies.collect::<Outcome<_>>()? })
    }

    /// Returns the ports at which the other region reaches the servers.
    pub fn ports(&self) -> Vec<u16> {
        self.proxies.iter().map(|proxy| proxy.port).collect()
    }

    /// Returns [`Link::ports`] as addresses, separated by commas.
    pub fn addresses(&self) -> String {
        addresses(self.ports())
    }

    /// Closes every connection and refuses new ones, or accepts them again.
    pub fn cut(&self, is_cut: bool) {
        self.proxies.iter().for_each(|proxy| proxy.cut(is_cut));
    }

    /// Suspends or resumes forwarding.
    pub fn freeze(&self, is_frozen: bool) {
        self.proxies.iter().for_each(|proxy| proxy.freeze(is_frozen));
    }

    /// Returns the number of bytes that have crossed the link, in both directions.
    pub fn forwarded_bytes(&self) -> u64 {
        self.proxies.iter().map(Proxy::forwarded_bytes).sum()
    }
}
