//! Address family preference: `-4` and `-6`.

use client::Address;

/// The preferred IP address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    V4,
    V6,
}

/// Resolves a host name to its first IP address of the preferred family. Returns `address` unchanged if there is none.
pub(crate) fn preferred(address: &Address, family: Option<Family>) -> Address {
    if let (Address::Tcp(at), Some(family)) = (address, family)
        && let Ok(mut found) = client::resolve(&at.host, at.port)
        && let Some(found) = found.find(|found| match family {
            Family::V4 => found.is_ipv4(),
            Family::V6 => found.is_ipv6(),
        })
    {
        return Address::tcp(found.ip().to_string(), at.port);
    }
    address.clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_of_the_other_family_is_unchanged() {
        let host = |host: &str, family| match preferred(&Address::tcp(host, 7), family) {
            Address::Tcp(at) => format!("{} {}", at.host, at.port),
            Address::Unix(_) => String::new(),
        };
        assert_eq!(host("localhost", Some(Family::V4)), "127.0.0.1 7");
        assert_eq!(host("localhost", None), "localhost 7");
        assert_eq!(host("::1", Some(Family::V4)), "::1 7");
        assert_eq!(host("::1", Some(Family::V6)), "::1 7");
    }
}
