//! TLS certificates for test servers and their clients.

use crate::failure::{During, Outcome};
use client::tls::authority::{Authority, IssuedCertificate, Lifetime};
use client::tls::{Authorities, ClientTlsOptions, Connector, Pair};
use std::fs;
use std::path::Path;

/// Creates a CA and writes its `ca.crt` to `path`, along with `redis.crt` and its key, which both a server and a
/// client can use.
///
/// # Errors
/// Returns an error if a certificate cannot be created or written.
pub fn certify(path: &Path) -> Outcome {
    let authority = Authority::new("guide")?;
    let server = authority.issue("server", &["localhost"], Lifetime::Unlimited)?;
    fs::write(path.join("ca.crt"), authority.certificate())?;
    put(path, "redis", &server)
}

/// Returns the settings of a server with TLS on `port` and the files that [`certify`] has written to `path`.
pub fn settings(path: &Path, port: u16) -> Vec<String> {
    let file = |name: &str| path.join(name).display().to_string();
    vec![
        format!("tls-port {port}"),
        format!("tls-cert-file {}", file("redis.crt")),
        format!("tls-key-file {}", file("redis.key")),
        format!("tls-ca-cert-file {}", file("ca.crt")),
    ]
}

/// Returns a connector that trusts the CA in `path` and presents the client certificate `name`.
///
/// # Errors
/// Returns an error if a file cannot be loaded.
pub fn connector(path: &Path, name: &str) -> Outcome<Connector> {
    let authorities = Authorities { file: Some(path.join("ca.crt")), directory: None };
    build_connector(path, name, Some(authorities))
}

/// Like [`connector`], without verifying the server certificate, which makes load generation cheaper.
///
/// # Errors
/// See [`connector`].
pub fn unverified_connector(path: &Path, name: &str) -> Outcome<Connector> {
    build_connector(path, name, None)
}

fn build_connector(
    path: &Path,
    name: &str,
    authorities: Option<Authorities>,
) -> Outcome<Connector> {
    let file = |end: &str| path.join(format!("{name}.{end}"));
    let pair = Pair { certificate: file("crt"), key: file("key"), password: Vec::new() };
    let rules = ClientTlsOptions { pair: Some(pair), authorities, ..ClientTlsOptions::default() };
    Connector::new(&rules).during(|| path.display().to_string())
}

/// Replaces the certificate `name` and its key in a directory that also contains the CA key.
///
/// # Errors
/// Returns an error if the CA cannot be loaded or the files cannot be written.
pub fn renew(path: &Path, authority: &str, name: &str) -> Outcome {
    let read = |name: &str| fs::read_to_string(path.join(name)).during(|| name.to_owned());
    let authority = Authority::known(authority, &read("ca.crt")?, &read("ca.key")?)?;
    let hosts = ["localhost", "127.0.0.1"];
    put(path, name, &authority.issue(name, &hosts, Lifetime::Unlimited)?)
}

/// Writes a certificate and its key, each atomically.
fn put(path: &Path, name: &str, issued: &IssuedCertificate) -> Outcome {
    for (end, text) in [("key", &issued.key), ("crt", &issued.certificate)] {
        let new = path.join("new");
        fs::write(&new, text)?;
        fs::rename(new, path.join(format!("{name}.{end}")))?;
    }
    Ok(())
}
