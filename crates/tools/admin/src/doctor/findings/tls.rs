//! Rules for TLS: certificates that expire, and servers that cannot be queried with the options of the command line.

use super::{Finding, Step};
use crate::doctor::topology::{FailureCause, TlsProblem, Topology};
use client::shell_word;

const CLIENT_CERTIFICATE: &str =
    "if the server requires a client certificate (tls-auth-clients), add --cert FILE --key FILE";
/// A certificate is reported this many days before it expires.
const EXPIRY_DAYS: i64 = 14;
const DAY_SECONDS: i64 = 86_400;

/// Reports the servers whose certificates have expired or soon will.
pub(super) fn expiry(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let describe = |(field, kind): (&str, &str)| {
            let seconds: i64 = server.text(field).parse().ok()?;
            let state = match seconds {
                ..0 => "has expired".to_owned(),
                _ if seconds < DAY_SECONDS => format!("expires in {} minutes", seconds / 60),
                _ => format!("expires in {} hours", seconds / 3_600),
            };
            (seconds < EXPIRY_DAYS * DAY_SECONDS).then(|| format!("its {kind} certificate {state}"))
        };
        let certificates = [
            ("tls_server_cert_expires_in_seconds", "server"),
            ("tls_client_cert_expires_in_seconds", "client"),
            ("tls_ca_cert_expires_in_seconds", "CA"),
        ];
        let evidence: Vec<String> = certificates.into_iter().filter_map(describe).collect();
        if evidence.is_empty() {
            continue;
        }
        let reload =
            format!("CONFIG SET tls-cert-file {}", shell_word(server.setting("tls-cert-file")));
        findings.push(Finding {
            name: "certificate-expiring",
            cause: format!(
                "TLS connections of {} will fail within {EXPIRY_DAYS} days",
                server.at()
            ),
            evidence,
            fix: vec![
                Step::manual("replace the files with renewed certificates"),
                Step::run("then reload them", server.at(), reload),
            ],
        });
    }
}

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

#[cfg(test)]
mod tests {
    use super::super::tests::found;
    use super::*;
    use crate::doctor::topology::tests::group;

    #[test]
    fn a_certificate_is_reported_from_14_days_before_its_expiry() {
        for (field, expected) in [
            ("tls_server_cert_expires_in_seconds:1209600", None),
            (
                "tls_server_cert_expires_in_seconds:172800",
                Some("its server certificate expires in 48 hours"),
            ),
            (
                "tls_client_cert_expires_in_seconds:600",
                Some("its client certificate expires in 10 minutes"),
            ),
            ("tls_ca_cert_expires_in_seconds:-1", Some("its CA certificate has expired")),
        ] {
            let mut topology = group();
            topology.servers[1].info.push_str(field);
            let evidence = found(expiry, &topology).pop().map(|finding| finding.evidence.concat());
            assert_eq!(evidence.as_deref(), expected, "{field}");
        }
    }
}
