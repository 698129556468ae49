//! Errors, classified by how a running copy proceeds after them.

use crate::event::Event;
use base::HostPort;

/// The prefixes of error replies that a failover, a restart or a slot migration causes.
const TRANSIENT: [&str; 5] = ["LOADING ", "READONLY ", "MASTERDOWN ", "BUSY ", "NOREPLICAS "];

/// Parts of errors, with their remedies.
const REMEDIES: [(&str, &str); 11] = [
    ("OOM ", "Raise its maxmemory or, if both sides have an eviction policy, add --allow-eviction"),
    ("rejected PSUBSCRIBE", "Permit that, or add --no-follow"),
    ("NOAUTH ", "Put the user and the password in the URI, or use a password file option"),
    ("WRONGPASS ", "Check the user and the password; for a sentinel, use --sentinel-password"),
    (
        "not valid for name",
        "Check --sni, --source-sni and --target-sni, or the host in the address",
    ),
    ("certificate verify", "Use --cacert, or --target-cacert"),
    ("NOPERM ", "Permit this to the user, or use an administrator"),
    ("DB index is out of range", "Raise its `databases`, or `cluster-databases` in a cluster"),
    ("SELECT is not allowed", "Start the cluster with `cluster-databases`"),
    ("client certificate", "Use --cert and --key, or --target-cert and --target-key"),
    (
        "connect",
        "Check the address, and that its URI starts with rediss:// exactly if the port uses TLS",
    ),
];

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A change may have been missed. The copy reconnects and scans again.
    #[error("{0}")]
    Gap(String),
    /// The request fails, and the copy continues.
    #[error("{0}")]
    Refused(String),
    /// The copy exits.
    #[error("{0}")]
    Fatal(String),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns the event that ends a step, with a remedy for the errors of servers.
    pub(crate) fn event(&self) -> Event {
        let text = self.to_string();
        let remedy = REMEDIES.iter().find(|(part, _)| text.contains(part));
        let remedy = remedy.map(|(_, remedy)| format!("{}. {remedy}", text.trim_end_matches('.')));
        Event::Error { message: remedy.unwrap_or(text) }
    }

    /// Classifies the error reply `text` of `server` to `command`.
    pub(crate) fn of_reply(server: &HostPort, command: &str, text: &str) -> Error {
        let message = format!("{server} rejected {command}: {text}");
        if is_transient(text) { Error::Gap(message) } else { Error::Fatal(message) }
    }
}

/// Returns whether an error reply describes a passing state of the server.
pub(crate) fn is_transient(text: &str) -> bool {
    client::slots::has_moved(text.as_bytes())
        || TRANSIENT.iter().any(|prefix| text.starts_with(prefix))
}
