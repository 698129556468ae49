//! Parses node addresses in subcommand arguments: `host:port`, `host:port@bus`, or host and port as two arguments.

use super::manager::Manager;
use crate::session::CliError;

/// Parses an address from one argument.
pub(super) fn address(arg: &[u8]) -> Option<(String, u16)> {
    let arg = std::str::from_utf8(arg).ok()?;
    let (at, _) = arg.rsplit_once('@').unwrap_or((arg, ""));
    let (host, port) = at.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let port = port.parse().ok().filter(|port| *port != 0)?;
    (!host.is_empty()).then(|| (host.to_owned(), port))
}

/// Parses an address from one or two arguments, and prints an error if it is invalid.
pub(super) fn require_address(
    manager: &mut Manager,
    args: &[Vec<u8>],
) -> Result<(String, u16), CliError> {
    let found = match args {
        [arg] => address(arg),
        [host, port, ..] => address(&[host, b":".as_slice(), port].concat()),
        [] => None,
    };
    found.ok_or_else(|| {
        manager.console.print_error(
            "[ERR] Invalid arguments: you need to pass either a valid address (ie. 120.0.0.1:7000) or space separated \
             IP and port (ie. 120.0.0.1 7000)",
        );
        CliError::Failed
    })
}

/// Converts a text argument, such as a node ID, to a string.
pub(super) fn text(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_from_the_end() {
        for (arg, expected) in [
            ("127.0.0.1:7000", Some(("127.0.0.1", 7000))),
            ("node-1:7000@17000", Some(("node-1", 7000))),
            ("::1:7000", Some(("::1", 7000))),
            ("[::1]:7000", Some(("::1", 7000))),
            ("127.0.0.1", None),
            ("127.0.0.1:x", None),
            ("127.0.0.1:0", None),
            (":7000", None),
        ] {
            let expected = expected.map(|(host, port)| (host.to_owned(), port));
            assert_eq!(address(arg.as_bytes()), expected, "{arg}");
        }
    }
}
