//! Parses the settings for TLS versions and ciphers, in the syntax of openssl-ciphers(1).
//!
//! As in OpenSSL, a cipher that is not available is skipped. If a list selects only ciphers that
//! OpenSSL has and Redoubt does not, its TLS version is disabled with a warning.

use super::signature::RSA_BITS_MIN;
use super::{ProtocolConfig, TlsError};
use rustls::crypto::aws_lc_rs::cipher_suite::{
    TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384, TLS13_CHACHA20_POLY1305_SHA256,
};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

/// The ciphers of TLS 1.3. AES-128 comes first because it is the fastest.
const TLS13_CIPHERS: [(&str, SupportedCipherSuite); 3] = [
    ("TLS_AES_128_GCM_SHA256", TLS13_AES_128_GCM_SHA256),
    ("TLS_AES_256_GCM_SHA384", TLS13_AES_256_GCM_SHA384),
    ("TLS_CHACHA20_POLY1305_SHA256", TLS13_CHACHA20_POLY1305_SHA256),
];

/// The ciphers of TLS 1.3 that only OpenSSL has.
const UNAVAILABLE_TLS13: [&str; 2] = ["TLS_AES_128_CCM_SHA256", "TLS_AES_128_CCM_8_SHA256"];

/// A cipher of TLS 1.2 with its name in OpenSSL.
type Cipher = (&'static str, SupportedCipherSuite);

/// The ciphers of TLS 1.2, in OpenSSL's order.
const TLS12_CIPHERS: [Cipher; 6] = [
    ("ECDHE-ECDSA-AES256-GCM-SHA384", TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-RSA-AES256-GCM-SHA384", TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-ECDSA-CHACHA20-POLY1305", TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-RSA-CHACHA20-POLY1305", TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-ECDSA-AES128-GCM-SHA256", TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-RSA-AES128-GCM-SHA256", TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
];

/// The list used if `tls-ciphers` is empty.
const DEFAULT_TLS12: &str = "AES128:AES256:CHACHA20";

/// The parts of the names and keywords of OpenSSL's ciphers, except for the broken ones.
const VOCABULARY: &str = "ALL DEFAULT HIGH FIPS TLSv1.2 TLSv1.0 TLSv1 SSLv3 ECDHE EECDH ECDH kECDHE \
    kEECDH DHE EDH DH kDHE kEDH RSA kRSA aRSA ECDSA aECDSA DSS aDSS AES AES128 AES256 AESGCM AESCCM \
    AESCCM8 GCM CCM CCM8 CBC CHACHA20 POLY1305 CAMELLIA CAMELLIA128 CAMELLIA256 ARIA ARIA128 ARIA256 \
    ARIAGCM SHA SHA1 SHA256 SHA384";

/// The size of the smallest RSA key at `@SECLEVEL=3`.
const RSA_BITS_MIN_LEVEL_3: u32 = 3072;

/// The versions, ciphers and key sizes that the settings allow.
#[derive(Debug)]
pub(super) struct Policy {
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    /// In order of preference.
    pub(super) suites: Vec<SupportedCipherSuite>,
    /// The minimum size of RSA keys in a peer's chain.
    pub(super) rsa_bits_min: u32,
    /// Log lines about settings that cannot take full effect.
    pub(super) warnings: Vec<String>,
}

impl Policy {
    pub(super) fn new(protocol_config: &ProtocolConfig) -> Result<Policy, TlsError> {
        let mut warnings = Vec::new();
        let mut versions = versions(&protocol_config.protocols, &mut warnings)?;
        let tls13 = select_tls13(&protocol_config.ciphersuites)?;
        let (tls12, rsa_bits_min) = select_tls12(&protocol_config.ciphers)?;
        if tls12.is_empty() && versions.contains(&&TLS12) {
            versions.retain(|version| **version != TLS12);
            let cause = no_match(&protocol_config.ciphers, &TLS12_CIPHERS);
            if versions.is_empty() {
                return Err(TlsError::Cipher(cause));
            }
            warnings.push(format!("TLS 1.2 is disabled by tls-ciphers: {cause}"));
        }
        if tls13.is_empty() && versions.contains(&&TLS13) {
            versions.retain(|version| **version != TLS13);
            let cause = no_match(&protocol_config.ciphersuites, &TLS13_CIPHERS);
            if versions.is_empty() {
                return Err(TlsError::Ciphersuite(cause));
            }
            warnings.push(format!("TLS 1.3 is disabled by tls-ciphersuites: {cause}"));
        }
        let suites = tls13.into_iter().chain(tls12).map(|(_, suite)| suite).collect();
        Ok(Policy { versions, suites, rsa_bits_min, warnings })
    }
}

fn no_match(list: &str, available: &[Cipher]) -> String {
    let names: Vec<&str> = available.iter().map(|&(name, _)| name).collect();
    format!("'{list}' selects none of the supported ciphers, which are {}", names.join(":"))
}

fn versions(
    protocols: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let mut versions = Vec::new();
    let mut obsolete = None;
    for name in protocols.split_whitespace() {
        match name.to_ascii_lowercase().as_str() {
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1.3" => versions.push(&TLS13),
            "tlsv1" | "tlsv1.1" => obsolete = Some("TLS 1.0 and 1.1 are unsafe and not supported"),
            _ => return Err(TlsError::Protocol(name.to_owned())),
        }
    }
    match obsolete {
        Some(cause) if versions.is_empty() => return Err(TlsError::Protocol(cause.to_owned())),
        Some(cause) => warnings.push(format!("Skipping part of tls-protocols: {cause}")),
        None => {}
    }
    Ok(if versions.is_empty() { vec![&TLS13, &TLS12] } else { versions })
}

fn select_tls13(list: &str) -> Result<Vec<Cipher>, TlsError> {
    if list.is_empty() {
        return Ok(TLS13_CIPHERS.to_vec());
    }
    let mut names = list.split(':').map(str::trim);
    let mut chosen = Vec::new();
    for name in names.clone() {
        let known = TLS13_CIPHERS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        chosen.extend(known.filter(|cipher| !chosen.contains(*cipher)));
    }
    if chosen.is_empty() && !names.any(|name| UNAVAILABLE_TLS13.contains(&name)) {
        return Err(TlsError::Ciphersuite(no_match(list, &TLS13_CIPHERS)));
    }
    Ok(chosen)
}

/// Returns the selected ciphers and the minimum size of RSA keys.
fn select_tls12(list: &str) -> Result<(Vec<Cipher>, u32), TlsError> {
    let list = if list.is_empty() { DEFAULT_TLS12 } else { list };
    let mut chosen = Vec::new();
    let mut unused = TLS12_CIPHERS.to_vec();
    let mut rsa_bits_min = RSA_BITS_MIN;
    let mut selects_known = false;
    for item in list.split([':', ',', ';', ' ']).filter(|item| !item.is_empty()) {
        // A command may follow a rule without a separator, as in `DEFAULT@SECLEVEL=1`.
        let mut parts = item.split('@');
        let rule = parts.next().unwrap_or_default();
        if let Some(rule) = rule.strip_prefix('!') {
            extract(&mut chosen, rule);
            extract(&mut unused, rule);
        } else if let Some(rule) = rule.strip_prefix('-') {
            unused.splice(..0, extract(&mut chosen, rule));
        } else if let Some(rule) = rule.strip_prefix('+') {
            let last = extract(&mut chosen, rule);
            chosen.extend(last);
        } else {
            chosen.extend(extract(&mut unused, rule));
            let is_known = |part| VOCABULARY.split_whitespace().any(|known| known == part);
            selects_known |= rule.split(['+', '-']).all(is_known);
        }
        for command in parts {
            match command {
                "STRENGTH" => chosen.sort_by_key(|(name, _)| name.contains("AES128")),
                "SECLEVEL=0" | "SECLEVEL=1" | "SECLEVEL=2" => rsa_bits_min = RSA_BITS_MIN,
                "SECLEVEL=3" => rsa_bits_min = RSA_BITS_MIN_LEVEL_3,
                _ => {
                    let cause = format!("@{command} is not supported; use @SECLEVEL=0 to 3");
                    return Err(TlsError::Cipher(cause));
                }
            }
        }
    }
    if chosen.is_empty() && !selects_known {
        return Err(TlsError::Cipher(no_match(list, &TLS12_CIPHERS)));
    }
    Ok((chosen, rsa_bits_min))
}

/// Removes and returns the ciphers that match all keywords of `rule`.
fn extract(ciphers: &mut Vec<Cipher>, rule: &str) -> Vec<Cipher> {
    // No cipher has two key exchanges, so in `ECDHE+RSA` the operator means the certificate.
    let rule = if rule.contains("ECDH") { rule.replace("+RSA", "+aRSA") } else { rule.into() };
    let is_match =
        |(name, suite): &mut Cipher| rule.split('+').all(|keyword| matches(name, *suite, keyword));
    ciphers.extract_if(.., is_match).collect()
}

/// Returns whether a cipher matches a keyword. In OpenSSL, `RSA` means RSA key exchange and `SHA256` means an HMAC, so
/// neither matches any supported cipher.
fn matches(name: &str, suite: SupportedCipherSuite, keyword: &str) -> bool {
    match keyword {
        "DEFAULT" | "ALL" | "HIGH" | "TLSv1.2" | "ECDH" | "ECDHE" | "EECDH" | "kECDHE"
        | "kEECDH" => true,
        "aRSA" => name.contains("-RSA-"),
        "ECDSA" | "aECDSA" => name.contains("-ECDSA-"),
        "AES" | "AESGCM" | "FIPS" => name.contains("-AES"),
        "AES128" | "AES256" | "CHACHA20" => name.contains(keyword),
        _ => keyword == name || suite.suite().as_str() == Some(keyword),
    }
}
