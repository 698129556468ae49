//! The certificate verifiers that `rustls` calls during a handshake. The rules are in [`super::chain`].
//!
//! Nodes connect to each other by address, and addresses change. As in Redis, a server's name is
//! therefore verified only if the caller gives one.

use super::chain::{ChainError, Fault, Purpose, TrustStore};
use super::names;
use super::signature::{self, PublicKey, RSA_BITS_MIN, SignatureError};
use super::x509::X509;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, IpAddr, Ipv4Addr, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use std::net;
use std::sync::Arc;

/// The placeholder for a connection without a server name. It is neither sent nor verified.
pub(super) fn no_name() -> ServerName<'static> {
    ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from(net::Ipv4Addr::UNSPECIFIED)))
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// `None` accepts every certificate.
    pub(super) store: Option<Arc<TrustStore>>,
    pub(super) verifies_name: bool,
}

/// Verifies the certificates of clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) store: Arc<TrustStore>,
    pub(super) requires_certificate: bool,
}

/// The variant decides which alert the peer receives. Only `Other` can carry a description.
impl From<ChainError> for Error {
    fn from(error: ChainError) -> Error {
        Error::InvalidCertificate(match error {
            ChainError::UnknownIssuer => CertificateError::UnknownIssuer,
            ChainError::Certificate { is_leaf: true, fault: Fault::Expired(_), .. } => {
                CertificateError::Expired
            }
            error => CertificateError::Other(OtherError(Arc::new(error))),
        })
    }
}

fn parse(certificate: &CertificateDer<'_>) -> Result<X509, ChainError> {
    Ok(X509::parse(certificate)?)
}

type Verify = fn(&PublicKey, SignatureScheme, &[u8], &[u8]) -> Result<(), SignatureError>;

/// Verifies that the peer has the private key of its certificate.
fn verify_signature(
    verify: Verify,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = parse(certificate)?;
    PublicKey::new(&certificate.key, RSA_BITS_MIN)
        .and_then(|key| verify(&key, signed.scheme, message, signed.signature()))
        .map_err(|error| Fault::from(error).of(&certificate, true))?;
    Ok(HandshakeSignatureValid::assertion())
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(store) = &self.store {
            let leaf = parse(certificate)?;
            store.verify(&leaf, others, Purpose::Server, now.as_secs())?;
            if self.verifies_name && !names::matches_host(&leaf, name) {
                return Err(Fault::Host(name.to_str().into_owned()).of(&leaf, true).into());
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(PublicKey::verify_tls12, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(PublicKey::verify_tls13, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::supported_schemes()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_certificate
    }

    /// Lists no CAs, like Redis. The names in a system bundle exceed Java's limit of 32 KB.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.store.verify(&parse(certificate)?, others, Purpose::Client, now.as_secs())?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(PublicKey::verify_tls12, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(PublicKey::verify_tls13, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::supported_schemes()
    }
}
