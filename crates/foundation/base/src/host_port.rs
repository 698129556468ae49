//! A TCP endpoint, given as a host and a port.
//!
//! The host is stored as written and compared as text. To find out whether two names refer to the same host, the caller
//! must resolve them first.

use std::fmt;
use std::net::IpAddr;

/// The longest host name accepted, in bytes (DNS allows 253).
const HOST_LEN_MAX: usize = 253;

/// A host and a port. Displayed as `host:port`, with IPv6 addresses in brackets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    /// A host name or an IP address. IPv6 addresses have no brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl HostPort {
    /// Creates an endpoint from a host and a port.
    pub fn new(host: impl Into<String>, port: u16) -> HostPort {
        HostPort { host: host.into(), port }
    }

    /// Returns whether the host is an IP address, which does not need to be resolved.
    pub fn is_numeric(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok()
    }

    /// Formats the endpoint as `host port`, as in `replicaof` and Sentinel events.
    pub fn words(&self) -> String {
        format!("{} {}", self.host, self.port)
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HostPort { host, port } = self;
        if host.contains(':') {
            write!(out, "[{host}]:{port}")
        } else {
            write!(out, "{host}:{port}")
        }
    }
}

/// Parses a host. Accepts an IP address, and also a host name if `names` is true.
pub fn parse_host(text: &[u8], names: bool) -> Option<String> {
    let text = std::str::from_utf8(text).ok()?;
    if text.parse::<IpAddr>().is_ok() {
        return Some(text.to_owned());
    }
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    let named = names && !text.is_empty() && text.len() <= HOST_LEN_MAX && text.bytes().all(plain);
    named.then(|| text.to_owned())
}

/// Parses a listening port in `1..=65535`.
pub fn parse_port(text: &[u8]) -> Option<u16> {
    let port: u16 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (port != 0).then_some(port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_numeric_unless_names_are_allowed() {
        for (text, names, expected) in [
            ("127.0.0.1", false, true),
            ("::1", false, true),
            ("localhost", false, false),
            ("localhost", true, true),
            ("a b", true, false),
            ("", true, false),
        ] {
            assert_eq!(parse_host(text.as_bytes(), names).is_some(), expected, "{text} {names}");
        }
    }

    #[test]
    fn ports_are_sixteen_bits_and_not_zero() {
        for (text, expected) in
            [("1", Some(1)), ("65535", Some(65535)), ("65536", None), ("0", None), ("x", None)]
        {
            assert_eq!(parse_port(text.as_bytes()), expected, "{text}");
        }
    }

    #[test]
    fn ipv6_is_bracketed_only_before_a_colon() {
        for (host, shown, words) in
            [("::1", "[::1]:6379", "::1 6379"), ("10.0.0.1", "10.0.0.1:6379", "10.0.0.1 6379")]
        {
            let at = HostPort::new(host, 6379);
            assert_eq!((at.to_string().as_str(), at.words().as_str()), (shown, words));
        }
    }
}
