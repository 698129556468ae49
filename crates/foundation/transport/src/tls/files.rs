//! Loads certificates and trusted CAs from PEM files.

use super::chain::TrustStore;
use super::pem::{self, PemError};
use super::signature::{PublicKey, RSA_BITS_MIN};
use super::x509::X509;
use super::{Authorities, Certificate, Pair, TlsError, private_key};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{env, fs, io};

/// Common locations of the system's CA bundle.
const SYSTEM_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The labels of PEM sections that contain a certificate.
const LABELS: [&str; 3] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];

/// The extensions of the certificate files that `openssl rehash` links.
const EXTENSIONS: [&str; 3] = ["pem", "crt", "cer"];

const NO_CERTIFICATE: &str = "there is no certificate in PEM format in it";

/// Loads a certificate and its key. If the file has no intermediate CAs, they are taken from
/// `store`, as in OpenSSL.
pub(super) fn pair(
    pair: &Pair,
    store: Option<&TrustStore>,
) -> Result<(Arc<SingleCertAndKey>, Certificate), TlsError> {
    let invalid = |reason: String| TlsError::Certificate { path: pair.certificate.clone(), reason };
    let sections = sections(&pair.certificate).map_err(|error| invalid(error.to_string()))?;
    let (first, rest) = sections.split_first().ok_or_else(|| invalid(NO_CERTIFICATE.into()))?;
    let leaf = X509::parse_with_trust(first);
    let leaf = leaf.map_err(|error| invalid(format!("it is malformed: {error}")))?;
    let public = PublicKey::new(&leaf.key, RSA_BITS_MIN);
    let public = public.map_err(|error| invalid(error.to_string()))?;
    let key = private_key::load(&pair.key, &pair.password, &public)
        .map_err(|error| TlsError::Key { path: pair.key.clone(), reason: error.to_string() })?;
    let mut chain = vec![leaf.der.clone()];
    // Trust settings are not sent. Whether a malformed certificate matters is up to the peer.
    chain.extend(rest.iter().map(|der| {
        X509::parse_with_trust(der).map_or_else(|_| CertificateDer::from(der.clone()), |ca| ca.der)
    }));
    if let Some(store) = store.filter(|_| rest.is_empty()) {
        chain.extend(store.intermediates(&leaf, UnixTime::now().as_secs()));
    }
    Ok((Arc::new(CertifiedKey::new(chain, key).into()), Certificate::of(&leaf)))
}

/// Returns the decoded certificate sections of a file.
fn sections(path: &Path) -> Result<Vec<Vec<u8>>, PemError> {
    let sections = pem::read(path)?;
    let certificates = sections.iter().filter(|section| LABELS.contains(&section.label.as_str()));
    certificates.map(pem::Section::decode).collect()
}

/// Loads the trusted certificates; without a file or directory, those of the system.
pub(super) fn authorities(
    authorities: &Authorities,
    rsa_bits_min: u32,
) -> Result<Arc<TrustStore>, TlsError> {
    let Authorities { file, directory } = if *authorities == Authorities::default() {
        system_authorities()
    } else {
        authorities.clone()
    };
    let failed = |path: &Path, reason: String| {
        TlsError::Authorities(format!("{}: {reason}", path.display()))
    };
    let mut found = Vec::new();
    if let Some(file) = &file {
        found.extend(sections(file).map_err(|error| failed(file, error.to_string()))?);
    }
    if let Some(directory) = &directory {
        let paths = listed(directory).map_err(|error| failed(directory, base::reason(&error)))?;
        // As in OpenSSL, a dangling link or an unreadable file does not affect the other CAs.
        found.extend(paths.iter().flat_map(|path| sections(path).unwrap_or_default()));
    }
    let mut seen = HashSet::new();
    let distinct = found.iter().filter(|der| seen.insert(der.as_slice()));
    let certificates: Vec<X509> =
        distinct.filter_map(|der| X509::parse_with_trust(der).ok()).collect();
    if certificates.is_empty() {
        return Err(match (&file, &directory) {
            (_, Some(directory)) => {
                failed(directory, "no certificate found; run 'openssl rehash' on it".into())
            }
            (Some(file), None) => failed(file, NO_CERTIFICATE.into()),
            (None, None) => {
                TlsError::Authorities("the system has no CA bundle; set SSL_CERT_FILE".into())
            }
        });
    }
    Ok(Arc::new(TrustStore::new(certificates, rsa_bits_min)))
}

/// Returns the trusted files of a CA directory.
///
/// OpenSSL reads only the hash names that `openssl rehash` creates, so removing a link retires a CA.
/// In a directory without any hash name, the files that `openssl rehash` would link are trusted.
fn listed(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<PathBuf>>>()?;
    if paths.iter().any(|path| is_hash_name(path)) {
        paths.retain(|path| is_hash_name(path));
    } else {
        paths.retain(|path| {
            let extension = path.extension().unwrap_or_default();
            EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
        });
    }
    paths.sort_unstable();
    Ok(paths)
}

/// A hash name is 8 hexadecimal digits, a dot and a sequence number.
fn is_hash_name(path: &Path) -> bool {
    let parts = path.file_name().and_then(|name| name.to_str()?.split_once('.'));
    parts.is_some_and(|(hash, number)| {
        hash.len() == 8
            && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
            && number.parse::<u32>().is_ok()
    })
}

/// Returns the CAs of the system, in the locations that OpenSSL uses.
fn system_authorities() -> Authorities {
    let named = |name| env::var_os(name).map(PathBuf::from);
    let known = || SYSTEM_FILES.iter().map(PathBuf::from).find(|path| path.is_file());
    match (named("SSL_CERT_FILE"), named("SSL_CERT_DIR")) {
        (None, None) => Authorities { file: known(), directory: None },
        (file, directory) => Authorities { file, directory },
    }
}
