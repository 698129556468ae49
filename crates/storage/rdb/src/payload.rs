//! The payload of DUMP and RESTORE: one value, followed by the RDB version and a checksum.
//!
//! ```text
//! type: u8   value   version: u16 little-endian   CRC-64 of the preceding bytes: u64 little-endian
//! ```
//!
//! The value of a set or sorted set is followed by the expiries of its members, in the auxiliary fields of a snapshot. Redis,
//! Valkey and earlier releases stop reading at the end of the value.
//!
//! The payload of FUNCTION DUMP contains function library records instead of the type and value.

use crate::checksum::Checksum;
use crate::format::{self, Dialect, opcode, value_type};
use crate::load::{HashField, Item, LoadedValue, Loader, RawKeys};
use crate::save::{Encoder, SavedField, SavedValue};
use base::Millis;
use structures::Item as Element;

/// The length of the version and the checksum.
const FOOTER_LEN: usize = 10;

/// The length of a payload, excluding the value.
pub const FRAME_LEN: usize = FOOTER_LEN + 1;

/// The reason why a payload is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The version is unsupported or the checksum does not match.
    #[error("DUMP payload version or checksum are wrong")]
    VersionOrChecksum,
    /// The value cannot be decoded.
    #[error("Bad data format")]
    BadData,
}

/// Returns the payload of `value`. It has Valkey's RDB version only if Redis cannot read it.
pub fn dump(encoder: &mut Encoder, value: SavedValue<'_>) -> Vec<u8> {
    dump_with_member_expiry(encoder, value, std::iter::empty())
}

/// Like [`dump`], for a value whose encoding lacks the expiries of the given `members`.
pub fn dump_with_member_expiry<'a>(
    encoder: &mut Encoder,
    value: SavedValue<'_>,
    members: impl Iterator<Item = (&'a [u8], Millis)>,
) -> Vec<u8> {
    let dialect = encoder.dialect();
    let kind = value.kind(dialect);
    let is_valkeys = dialect == Dialect::Valkey && kind == value_type::VALKEY_HASH;
    let mut out = vec![kind];
    encoder.push_value(&mut out, value);
    for (member, at) in members {
        encoder.encode_member_expiry(&mut out, member, at);
    }
    with_footer(out, if is_valkeys { dialect } else { Dialect::Redis })
}

/// Returns the payload of the function libraries with the given source code.
pub fn dump_libraries<'a>(codes: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut encoder = Encoder::new(true);
    let mut out = Vec::new();
    for code in codes {
        out.push(opcode::FUNCTION);
        encoder.push_bytes(&mut out, code);
    }
    with_footer(out, Dialect::Redis)
}

/// Appends the footer to `body`.
fn with_footer(mut body: Vec<u8>, dialect: Dialect) -> Vec<u8> {
    body.extend_from_slice(&dialect.version().to_le_bytes());
    let sum = checksum(&body);
    body.extend_from_slice(&sum.to_le_bytes());
    body
}

/// Returns whether Valkey 9 needs a different encoding of `payload`, which Redoubt wrote. This applies to hashes with
/// field expiry, and to streams with producers or released entries.
pub fn differs_for_valkey(payload: &[u8]) -> bool {
    matches!(
        payload.first(),
        Some(
            &(value_type::HASH_METADATA
                | value_type::HASH_LISTPACK_EX
                | value_type::STREAM_4
                | value_type::STREAM_5)
        )
    )
}

/// Encodes the payload of a hash or a stream again with `encoder`, which has Valkey's dialect. Returns `None` if that
/// is not possible.
pub fn for_valkey(encoder: &mut Encoder, payload: &[u8]) -> Option<Vec<u8>> {
    let fields = match restore(payload, false, false).ok()? {
        LoadedValue::Hash(fields) => fields,
        LoadedValue::Stream(stream) if differs_for_valkey(payload) => {
            let stream = std::borrow::Cow::Owned(*stream);
            return Some(dump(encoder, SavedValue::Stream(stream)));
        }
        _ => return None,
    };
    let saved = fields.iter().map(|HashField { field, value, expire_at }| SavedField {
        field: Element::Bytes(field),
        value: Element::Bytes(value),
        expire_at: *expire_at,
    });
    Some(dump(encoder, SavedValue::ExpiringHash(saved.collect())))
}

/// Decodes the value in `payload`. Checks the checksum if `verify` is set, and accepts the module values that `modules`
/// does not skip.
///
/// # Errors
/// Returns [`RestoreError`] if the payload is invalid.
pub fn restore(
    payload: &[u8],
    verify: bool,
    modules: impl Into<crate::ModulePolicy>,
) -> Result<LoadedValue, RestoreError> {
    let (body, version) = split_footer(payload, verify)?;
    let mut loader = Loader::of_value(body, body.len(), version).keep_modules(modules);
    let value = loader.typed_value().map_err(|_| RestoreError::BadData)?;
    Ok(loader.with_member_expiry(value))
}

/// Returns the source code of the function libraries in a FUNCTION DUMP payload.
///
/// # Errors
/// Returns [`RestoreError`] if the payload is invalid.
pub fn libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>, RestoreError> {
    let (body, version) = split_footer(payload, true)?;
    let mut loader = RawKeys::of_payload(body.to_vec(), version).into_loader();
    let mut codes = Vec::new();
    while let Some(item) = loader.next_item().map_err(|_| RestoreError::BadData)? {
        match item {
            Item::Function(code) => codes.push(code),
            _ => return Err(RestoreError::BadData),
        }
    }
    Ok(codes)
}

/// Validates the footer of `payload`, and returns the body and the RDB version.
fn split_footer(payload: &[u8], verify: bool) -> Result<(&[u8], u16), RestoreError> {
    let at = payload.len().checked_sub(FOOTER_LEN).ok_or(RestoreError::VersionOrChecksum)?;
    let (body, footer) = payload.split_at_checked(at).ok_or(RestoreError::VersionOrChecksum)?;
    let (version, sum) = footer.split_first_chunk().ok_or(RestoreError::VersionOrChecksum)?;
    let version = u16::from_le_bytes(*version);
    let computed = payload.get(..at + 2).map(checksum);
    let sum = sum.first_chunk().map(|&sum| u64::from_le_bytes(sum));
    if !format::is_known(version) || (verify && computed != sum) {
        return Err(RestoreError::VersionOrChecksum);
    }
    Ok((body, version))
}

/// Decodes the fields of a module value without a frame, as Redis's modules send them to each other. Returns `None` if
/// they are malformed.
pub fn module_fields(
    fields: &[u8],
    data_type: &crate::DataType,
    stored: values::ModuleTypeId,
) -> Option<values::ExtensionRef> {
    Loader::of_value(fields, fields.len(), format::VERSION_WRITTEN)
        .decode(data_type, stored)
        .ok()?
        .ok()
}

fn checksum(bytes: &[u8]) -> u64 {
    let mut sum = Checksum::new();
    sum.update(bytes);
    sum.value()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Matches the dump by Valkey 9.1.2 of a hash with the fields f and g, where g expires. Only the order may differ.
    #[test]
    fn streams_that_lose_their_producers_are_counted() {
        for (dialect, expected) in [(Dialect::Redis, 0), (Dialect::Valkey, 1)] {
            let mut encoder = Encoder::new(true).with_dialect(dialect);
            for producers in [None, Some(crate::StreamProducers::default())] {
                let stream = crate::StreamImage { producers, ..Default::default() };
                dump(&mut encoder, SavedValue::Stream(std::borrow::Cow::Owned(stream)));
            }
            assert_eq!(encoder.reduced_streams(), expected);
        }
    }

    #[test]
    fn a_hash_whose_fields_expire_has_a_form_for_valkey() {
        let at = Some(Millis(4_102_444_800_000));
        let field = |field, value, expire_at| SavedField {
            field: Element::Bytes(field),
            value: Element::Bytes(value),
            expire_at,
        };
        let fields = vec![field(b"f", b"v", None), field(b"g", b"w", at)];
        let ours = dump(&mut Encoder::new(true), SavedValue::ExpiringHash(fields));
        assert!(differs_for_valkey(&ours));
        let mut encoder = Encoder::new(true).with_dialect(Dialect::Valkey);
        let theirs = for_valkey(&mut encoder, &ours).unwrap();
        let expected =
            b"\x16\x02\x01f\x01v\xff\xff\xff\xff\xff\xff\xff\xff\x01g\x01w\0\xd8\xc3\x2c\xbb\x03\0\0\x50\0";
        assert_eq!(&theirs[..theirs.len() - 8], expected);
        let same = restore(&ours, true, false).unwrap();
        assert_eq!(restore(&theirs, true, false).unwrap(), same);
        assert!(!differs_for_valkey(&theirs));
    }
}
