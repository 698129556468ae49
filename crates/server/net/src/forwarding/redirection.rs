//! Recognizes the errors with which a cluster node refuses a command without running it.

use base::HostPort;

/// The starts of the errors that end with a slot migration, a failover or a restart. They are longer than the error codes,
/// which a script that has run could return too.
const TRANSIENT: [&str; 8] = [
    "TRYAGAIN The placement rules for this key",
    "TRYAGAIN Multiple keys request",
    "CLUSTERDOWN The ",
    "CLUSTERDOWN This server belongs",
    "CLUSTERDOWN Hash slot not served",
    "LOADING Redis is loading",
    "LOADING Valkey is loading",
    "UNBLOCKED force unblock",
];

/// Where a call is sent next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Redirection {
    /// The node, or `None` for the slot's owner according to this node.
    pub(super) address: Option<HostPort>,
    /// The request must be preceded by ASKING.
    pub(super) asks: bool,
}

/// Returns the slot and the redirection in the `error` for a command that was sent for `slot`, if it can be sent again.
pub(super) fn parse(error: &str, slot: u16) -> Option<(u16, Redirection)> {
    if TRANSIENT.iter().any(|start| error.starts_with(start)) && !error.contains(" script: ") {
        return Some((slot, Redirection::default()));
    }
    let mut words = error.split(' ');
    let asks = match words.next()? {
        "MOVED" => false,
        "ASK" => true,
        _ => return None,
    };
    let slot = words.next()?.parse().ok().filter(|slot| *slot < keyspace::SLOT_COUNT)?;
    let (host, port) = words.next()?.rsplit_once(':')?;
    let port = port.parse().ok().filter(|_| !host.is_empty() && host != "?");
    Some((slot, Redirection { address: port.map(|port| HostPort::new(host, port)), asks }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirections_are_parsed() {
        for (error, expected) in [
            ("MOVED 3999 127.0.0.1:6381", Some((Some("127.0.0.1"), false))),
            ("ASK 3999 ::1:6381", Some((Some("::1"), true))),
            ("MOVED 3999 ?:6381", Some((None, false))),
            ("ASK 3999 :6381", Some((None, true))),
            ("TRYAGAIN Multiple keys request during rehashing of slot", Some((None, false))),
            ("CLUSTERDOWN The cluster is down", Some((None, false))),
            ("CLUSTERDOWN The cluster is down script: 0a1b, on @user_script:1.", None),
            ("TRYAGAIN the job is locked", None),
            ("MOVED 16384 127.0.0.1:6381", None),
            ("ERR syntax error", None),
            ("MOVED", None),
        ] {
            let expected = expected.map(|(host, asks)| Redirection {
                address: host.map(|host| HostPort::new(host, 6381)),
                asks,
            });
            assert_eq!(parse(error, 3999), expected.map(|to| (3999, to)), "{error}");
        }
    }
}
