//! INFO tls: the certificates in use and their expiry, as in Valkey 9.1. Empty without TLS.

use super::Field::{self, When};
use super::facts::Facts;
use transport::tls::Certificate;

pub(super) const FIELDS: &[Field] = &[
    When("tls_server_cert_serial", |facts| serial(facts, 0)),
    When("tls_server_cert_expires_in_seconds", |facts| seconds_left(facts, 0)),
    When("tls_client_cert_serial", |facts| serial(facts, 1)),
    When("tls_client_cert_expires_in_seconds", |facts| seconds_left(facts, 1)),
    When("tls_ca_cert_serial", |facts| serial(facts, 2)),
    When("tls_ca_cert_expires_in_seconds", |facts| seconds_left(facts, 2)),
    When("tls_handshake_failures", |facts| {
        Some(facts.node.process().tls.handshake_failures()?.count.to_string())
    }),
    When("tls_handshake_last_error", |facts| facts.node.process().tls.handshake_failures()?.last),
];

/// Returns the server certificate (0), the client certificate (1) or the CA certificate (2).
fn certificate(facts: &Facts<'_>, which: usize) -> Option<Certificate> {
    facts.node.process().tls.certificates().into_iter().nth(which).flatten()
}

fn serial(facts: &Facts<'_>, which: usize) -> Option<String> {
    Some(certificate(facts, which)?.serial)
}

/// Returns the seconds until the certificate expires, which are negative once it has expired.
fn seconds_left(facts: &Facts<'_>, which: usize) -> Option<String> {
    let seconds = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    let until = seconds(certificate(facts, which)?.until_s);
    Some(until.saturating_sub(seconds(base::clock::unix().0 / 1000)).to_string())
}
