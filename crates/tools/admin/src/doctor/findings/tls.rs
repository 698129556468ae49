//! Servers that are running but cannot be queried with the TLS options of the command line.

use super::{Finding, Step};
use crate::doctor::topology::{FailureCause, TlsProblem, Topology};

const CLIENT_CERTIFICATE: &str =
    "if the server requires a client certificate (tls-auth-clients), add --cert FILE --key FILE";

/// Reports each server with which no TLS connection, or no plaintext connection, is possible.
pub(super) fn mismatch(topology: &Topology, findings: &mut Vec<Finding>) {
    for failed in &topology.failed {
        let FailureCause::Tls(problem) = &failed.cause else { continue };
        let at = &failed.at;
        let (name, cause, evidence, steps): (_, _, _, &[&str]) = match problem {
            TlsProblem::Required => (
                "tls-required",
                format!("{at} requires TLS"),
                "it closes plaintext connections and accepts a TLS handshake",
                &["run doctor again with --tls --cacert FILE", CLIENT_CERTIFICATE],
            ),
            TlsProblem::NotEnabled => (
                "tls-not-enabled",
                format!("{at} does not use TLS"),
                "the TLS handshake fails, and it replies to a plaintext PING",
                &["run doctor again without --tls and rediss://, or use the server's tls-port"],
            ),
            TlsProblem::Handshake(error) => (
                "tls-handshake-failed",
                format!("the TLS handshake with {at} failed"),
                error.as_str(),
                &[
                    "check that --cacert is the CA of the server's certificate, and that the certificate is \
                     valid for the host or for --sni",
                    CLIENT_CERTIFICATE,
                ],
            ),
            TlsProblem::NoCertificate(error) => (
                "tls-client-certificate",
                format!("{at} rejects TLS connections without a client certificate"),
                error.as_str(),
                &["run doctor again with --cert FILE --key FILE"],
            ),
            TlsProblem::CertificateRejected(error) => (
                "tls-client-certificate",
                format!("{at} rejects the TLS client certificate"),
                error.as_str(),
                &[
                    "use a --cert that has not expired and was issued by a CA in the server's tls-ca-cert-file",
                ],
            ),
        };
        let fix = steps.iter().copied().map(Step::manual).collect();
        findings.push(Finding { name, cause, evidence: vec![evidence.to_owned()], fix });
    }
}
