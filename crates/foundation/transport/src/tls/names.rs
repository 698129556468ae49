//! Compares the names in certificates: distinguished names (RFC 5280, section 7.1), host names
//! (RFC 9525) and name constraints (RFC 5280, section 4.2.1.10).

use super::x509::X509;
use rustls::pki_types::{IpAddr, ServerName};
use std::mem::discriminant;
use x509_cert::der::asn1::Ia5String;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc3280::EMAIL_ADDRESS;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Any, Tag, Tagged};
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;

/// Maximum number of comparisons between the names of one certificate and the constraints of one CA.
const COMPARISONS_MAX: usize = 1 << 16;

/// A distinguished name in a form that ignores string types, ASCII case and repeated white space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CanonicalName(Vec<Vec<(ObjectIdentifier, Vec<u8>)>>);

impl CanonicalName {
    pub(super) fn new(name: &Name) -> CanonicalName {
        let parts = name.0.iter().map(|part| {
            let attributes = part.0.iter().map(|one| (one.oid, canonical_value(&one.value)));
            let mut attributes: Vec<_> = attributes.collect();
            attributes.sort();
            attributes
        });
        CanonicalName(parts.collect())
    }
}

fn canonical_value(value: &Any) -> Vec<u8> {
    let Some(text) = text(value) else { return value.value().to_vec() };
    text.split_ascii_whitespace().collect::<Vec<_>>().join(" ").to_ascii_lowercase().into_bytes()
}

fn text(value: &Any) -> Option<String> {
    let bytes = value.value();
    match value.tag() {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::PrintableString | Tag::Ia5String | Tag::VisibleString | Tag::TeletexString => {
            Some(bytes.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let units = bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

/// Returns whether one of the certificate's alternative names is `host`. The common name is not used.
pub(super) fn matches_host(certificate: &X509, host: &ServerName<'_>) -> bool {
    certificate.extensions.alternative_names.iter().any(|name| match (name, host) {
        (GeneralName::DnsName(pattern), ServerName::DnsName(host)) => {
            matches_dns(pattern.as_str(), host.as_ref().trim_end_matches('.'))
        }
        (GeneralName::IpAddress(bytes), ServerName::IpAddress(IpAddr::V4(ip))) => {
            bytes.as_bytes() == ip.as_ref()
        }
        (GeneralName::IpAddress(bytes), ServerName::IpAddress(IpAddr::V6(ip))) => {
            bytes.as_bytes() == ip.as_ref()
        }
        _ => false,
    })
}

/// Matches a host name. A wildcard replaces the entire first label, and at least two labels must follow it.
fn matches_dns(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(domain) => {
            domain.contains('.')
                && host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        None => pattern.eq_ignore_ascii_case(host),
    }
}

/// Returns whether all names of a certificate satisfy the constraints of a CA above it.
pub(super) fn satisfies(certificate: &X509, is_leaf: bool, constraints: &NameConstraints) -> bool {
    let permitted = constraints.permitted_subtrees.as_deref().unwrap_or_default();
    let excluded = constraints.excluded_subtrees.as_deref().unwrap_or_default();
    let Some(names) = constrained_names(certificate, is_leaf) else { return false };
    if names.len() * (permitted.len() + excluded.len()) > COMPARISONS_MAX {
        return false;
    }
    names.iter().all(|name| {
        let applies = |subtree: &&GeneralSubtree| is_same_type(name, &subtree.base);
        let mut permitted = permitted.iter().filter(applies).peekable();
        // A name that cannot be compared is not permitted, and is excluded.
        (permitted.peek().is_none() || permitted.any(|tree| is_within(name, tree) == Some(true)))
            && excluded.iter().filter(applies).all(|tree| {
                is_within(name, tree) == Some(false) && !wildcard_covers(name, &tree.base)
            })
    })
}

/// Returns the names that constraints apply to, or `None` if one of them cannot be read.
fn constrained_names(certificate: &X509, is_leaf: bool) -> Option<Vec<GeneralName>> {
    if certificate.extensions.has_unreadable_name {
        return None;
    }
    let mut names = certificate.extensions.alternative_names.clone();
    let has_dns_name = names.iter().any(|name| matches!(name, GeneralName::DnsName(_)));
    if !certificate.subject.0.is_empty() {
        names.push(GeneralName::DirectoryName(certificate.subject.clone()));
    }
    for attribute in certificate.subject.0.iter().flat_map(|part| part.0.iter()) {
        if attribute.oid == EMAIL_ADDRESS {
            names.push(GeneralName::Rfc822Name(Ia5String::new(&text(&attribute.value)?).ok()?));
        } else if attribute.oid == COMMON_NAME && is_leaf && !has_dns_name {
            // OpenSSL constrains a common name that looks like a host name.
            let name = text(&attribute.value)?;
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            if name.contains('.') && name.chars().all(is_allowed) {
                names.push(GeneralName::DnsName(Ia5String::new(&name).ok()?));
            }
        }
    }
    Some(names)
}

fn is_same_type(name: &GeneralName, base: &GeneralName) -> bool {
    match (name, base) {
        (GeneralName::OtherName(name), GeneralName::OtherName(base)) => {
            name.type_id == base.type_id
        }
        _ => discriminant(name) == discriminant(base),
    }
}

/// Returns whether `name` is in the subtree, or `None` if the two cannot be compared.
fn is_within(name: &GeneralName, subtree: &GeneralSubtree) -> Option<bool> {
    use GeneralName::{DirectoryName, DnsName, IpAddress, Rfc822Name, UniformResourceIdentifier};
    if subtree.minimum != 0 || subtree.maximum.is_some() {
        return None;
    }
    Some(match (name, &subtree.base) {
        (DirectoryName(name), DirectoryName(base)) => {
            CanonicalName::new(name).0.starts_with(&CanonicalName::new(base).0)
        }
        (DnsName(name), DnsName(base)) => {
            let name = name.as_str();
            let base = base.as_str();
            base.is_empty()
                || is_host_within(name, base)
                || is_host_within(name, &format!(".{base}"))
        }
        (Rfc822Name(name), Rfc822Name(base)) => {
            let (user, host) = name.as_str().rsplit_once('@')?;
            let (only_user, base) = base.as_str().rsplit_once('@').unwrap_or(("", base.as_str()));
            (only_user.is_empty() || only_user == user) && is_host_within(host, base)
        }
        (UniformResourceIdentifier(name), UniformResourceIdentifier(base)) => {
            let authority = name.as_str().split_once("://")?.1.split(['/', '?', '#']).next()?;
            let host = authority.rsplit('@').next()?.split(':').next()?;
            is_host_within(Some(host).filter(|host| !host.is_empty())?, base.as_str())
        }
        (IpAddress(name), IpAddress(base)) => {
            let name = name.as_bytes();
            let base = base.as_bytes();
            let (network, mask) = base.split_at_checked(base.len() / 2)?;
            name.len() * 2 == base.len()
                && name.iter().zip(network).zip(mask).all(|((a, b), mask)| a & mask == b & mask)
        }
        _ => return None,
    })
}

/// A base that starts with a dot matches the subdomains; any other base matches only itself.
fn is_host_within(host: &str, base: &str) -> bool {
    if base.starts_with('.') {
        host.len() > base.len() && host.to_ascii_lowercase().ends_with(&base.to_ascii_lowercase())
    } else {
        host.eq_ignore_ascii_case(base)
    }
}

/// Returns whether `name` is a wildcard that would match the excluded host `base`.
fn wildcard_covers(name: &GeneralName, base: &GeneralName) -> bool {
    let (GeneralName::DnsName(name), GeneralName::DnsName(base)) = (name, base) else {
        return false;
    };
    matches_dns(name.as_str(), base.as_str())
}
