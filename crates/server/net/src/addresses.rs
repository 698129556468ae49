//! Resolves the listen addresses in `bind` and the source addresses in `bind-source-addr`.
//!
//! Each entry is an IP address or a host name, which represents all of its addresses. `*` is the IPv4 wildcard and
//! `::*` the IPv6 wildcard. An entry prefixed with `-` is optional: the host need not have that address.

use conf::Settings;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The maximum number of addresses used per host name.
const ADDRESSES_MAX: usize = 16;

/// One entry of `bind`.
#[derive(Debug)]
pub(crate) struct BindEntry {
    /// The entry without its `-` prefix.
    pub(crate) name: String,
    /// Whether the address may be unavailable.
    pub(crate) is_optional: bool,
}

impl BindEntry {
    pub(crate) fn new(entry: &[u8]) -> BindEntry {
        let text = String::from_utf8_lossy(entry);
        match text.strip_prefix('-') {
            Some(name) => BindEntry { name: name.to_owned(), is_optional: true },
            None => BindEntry { name: text.into_owned(), is_optional: false },
        }
    }

    /// Resolves the entry and returns its distinct addresses.
    pub(crate) fn addresses(&self, port: u16) -> io::Result<Vec<SocketAddr>> {
        let every = |ip: IpAddr| Ok(vec![SocketAddr::new(ip, port)]);
        match self.name.as_str() {
            "*" => return every(IpAddr::from([0; 4])),
            "::*" => return every(IpAddr::from([0u16; 8])),
            _ => {}
        }
        let mut addresses = Vec::new();
        for address in transport::resolve(&self.name, port)?.take(ADDRESSES_MAX) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        if addresses.is_empty() {
            Err(io::ErrorKind::AddrNotAvailable.into())
        } else {
            Ok(addresses)
        }
    }
}

/// Returns whether a listener on `wide` also accepts connections to `address`.
pub(crate) fn covers(wide: SocketAddr, address: SocketAddr) -> bool {
    wide == address
        || wide.ip().is_unspecified()
            && wide.is_ipv4() == address.is_ipv4()
            && wide.port() == address.port()
}

/// Returns whether `settings` make the server listen on the local address `ip`.
pub fn listens_on(settings: &Settings, ip: IpAddr) -> bool {
    let entries = settings.bind.get();
    let at = SocketAddr::new(ip, 0);
    let reaches = |entry: &Vec<u8>| {
        let addresses = BindEntry::new(entry).addresses(0).unwrap_or_default();
        // A link-local address has a scope ID, which `ip` does not include.
        addresses.into_iter().any(|wide| wide.ip() == ip || covers(wide, at))
    };
    entries.iter().any(reaches)
}

/// Resolves `bind-source-addr`. Returns no addresses if the setting is empty or cannot be resolved.
pub fn sources(bind_source_addr: &str) -> Vec<IpAddr> {
    if bind_source_addr.is_empty() {
        return Vec::new();
    }
    let found = transport::resolve(bind_source_addr, 0).inspect_err(|error| {
        let reason = base::reason(error);
        tracing::warn!("Connecting without bind-source-addr {bind_source_addr}: {reason}");
    });
    found.map_or_else(|_| Vec::new(), |found| found.map(|address| address.ip()).collect())
}

/// Returns whether the error means that the address or its protocol is unavailable on this host.
pub(crate) fn is_missing(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable || is_unsupported_protocol(error)
}

/// Returns whether the error means that this host does not support the address's protocol.
pub(crate) fn is_unsupported_protocol(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let errors = [
        Errno::NOPROTOOPT,
        Errno::PROTONOSUPPORT,
        Errno::SOCKTNOSUPPORT,
        Errno::PFNOSUPPORT,
        Errno::AFNOSUPPORT,
    ];
    errors.iter().any(|known| error.raw_os_error() == Some(known.raw_os_error()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_addresses_host_names_or_wildcards() {
        for (entry, is_optional, expected) in [
            ("127.0.0.1", false, "127.0.0.1:1"),
            ("-::1", true, "[::1]:1"),
            ("*", false, "0.0.0.0:1"),
            ("-::*", true, "[::]:1"),
        ] {
            let entry = BindEntry::new(entry.as_bytes());
            assert_eq!(entry.is_optional, is_optional);
            assert_eq!(entry.addresses(1).expect("no name"), [expected.parse().expect("one")]);
        }
        let named = BindEntry::new(b"localhost").addresses(1).expect("every machine has it");
        assert!(named.contains(&"127.0.0.1:1".parse().expect("one")), "{named:?}");
        assert!(BindEntry::new(b"nobody.invalid").addresses(1).is_err());
    }

    #[test]
    fn listens_on_follows_the_bind_setting() {
        for (bind, ip, expected) in [
            ("* -::*", "192.0.2.1", true),
            ("* -::*", "::1", true),
            ("*", "::1", false),
            ("127.0.0.1 -192.0.2.1", "192.0.2.1", true),
            ("127.0.0.1", "192.0.2.1", false),
            ("fe80::7%lo", "fe80::7", true),
            ("", "127.0.0.1", false),
        ] {
            let settings = Settings::default();
            let entries = bind.split_whitespace().map(|entry| entry.as_bytes().to_vec());
            settings.bind.set(entries.collect::<Vec<_>>().into());
            let ip = ip.parse().expect("an address");
            assert_eq!(listens_on(&settings, ip), expected, "{bind} {ip}");
        }
    }

    #[test]
    fn wildcard_covers_its_own_family_and_port() {
        for (wide, address, expected) in [
            ("0.0.0.0:1", "127.0.0.1:1", true),
            ("[::]:1", "[::1]:1", true),
            ("127.0.0.1:1", "127.0.0.1:1", true),
            ("127.0.0.1:1", "0.0.0.0:1", false),
            ("0.0.0.0:1", "127.0.0.1:2", false),
            ("0.0.0.0:1", "[::1]:1", false),
            ("[::]:1", "127.0.0.1:1", false),
        ] {
            let parse = |text: &str| text.parse().expect("an address");
            assert_eq!(covers(parse(wide), parse(address)), expected, "{wide} {address}");
        }
    }
}
