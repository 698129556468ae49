//! A private CA that issues certificates for a group of nodes that only need to trust each other.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use thiserror::Error;

/// An error in generating a certificate.
#[derive(Debug, Error)]
#[error("cannot generate a certificate: {0}")]
pub struct GenerateError(#[from] rcgen::Error);

/// A certificate authority (CA).
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

/// A certificate and its private key, in PEM format.
#[derive(Clone, Debug)]
pub struct IssuedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// The validity period of a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lifetime {
    /// The certificate effectively never expires.
    #[default]
    Unlimited,
    /// The certificate has already expired.
    Expired,
}

impl Authority {
    /// Creates a CA with the given name and a new key.
    ///
    /// # Errors
    /// Returns an error if the system cannot provide random numbers.
    pub fn new(name: &str) -> Result<Authority, GenerateError> {
        let key = KeyPair::generate()?;
        let params = ca_params(name)?;
        let certificate = params.self_signed(&key)?.pem();
        Ok(Authority { issuer: Issuer::new(params, key), certificate })
    }

    /// Loads an existing CA from its name, certificate and key. The certificate and key are in PEM format.
    ///
    /// # Errors
    /// Returns an error if the key is invalid.
    pub fn known(name: &str, certificate: &str, key: &str) -> Result<Authority, GenerateError> {
        let issuer = Issuer::new(ca_params(name)?, KeyPair::from_pem(key)?);
        Ok(Authority { issuer, certificate: certificate.to_owned() })
    }

    /// Returns the CA's private key in PEM format. The key allows impersonating any node, so it must remain secret.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Returns the CA certificate in PEM format, for distribution to peers.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Issues a certificate for `name` that is valid for the host names and IP addresses in `hosts`.
    ///
    /// # Errors
    /// Returns an error if a host is invalid.
    pub fn issue(
        &self,
        name: &str,
        hosts: &[&str],
        lifetime: Lifetime,
    ) -> Result<IssuedCertificate, GenerateError> {
        let key = KeyPair::generate()?;
        let mut params = params(name, hosts)?;
        params.use_authority_key_identifier_extension = true;
        if lifetime == Lifetime::Expired {
            params.not_after = date_time_ymd(2001, 1, 1);
        }
        let certificate = params.signed_by(&key, &self.issuer)?.pem();
        Ok(IssuedCertificate { certificate, key: key.serialize_pem() })
    }
}

fn ca_params(name: &str) -> Result<CertificateParams, GenerateError> {
    let mut params = params(name, &[])?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn params(name: &str, hosts: &[&str]) -> Result<CertificateParams, GenerateError> {
    let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.remove(DnType::CommonName);
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}
