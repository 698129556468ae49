//! Loading, saving and digests of hashes.

use super::{BadValue, Image, Repair, WithRepair};
use base::Millis;
use conf::Settings;
use rdb::{HashField, SavedField, SavedValue};
use structures::Item;
use structures::listpack::Listpack;
use values::digest::ValueDigest;
use values::{Collection as _, Hash, HashLimits, HashRef};

/// Returns the listpack limits for hashes.
pub(super) fn limits(settings: &Settings) -> HashLimits {
    HashLimits {
        entries: settings.hash_max_listpack_entries.size(),
        value: settings.hash_max_listpack_value.size(),
    }
}

/// Builds a hash from `fields`.
pub(super) fn build(
    fields: Vec<HashField>,
    limits: HashLimits,
) -> Result<WithRepair<Hash>, BadValue> {
    if fields.is_empty() {
        return Err(BadValue::Empty);
    }
    let mut hash = Hash::default();
    let repaired = add(&mut hash, fields, limits);
    Ok((hash, repaired))
}

/// Adds the `fields` that `hash` lacks, and frees each one after it has been copied.
pub(super) fn add(hash: &mut Hash, fields: Vec<HashField>, limits: HashLimits) -> Option<Repair> {
    let mut repaired = None;
    for HashField { field, value, expire_at } in fields {
        if hash.as_ref().get(&field, Millis(0)).is_some() {
            repaired = Some(Repair::Duplicates);
        } else {
            hash.set(&field, &value, expire_at, limits);
        }
    }
    repaired
}

/// Builds a hash from a valid listpack of field-value pairs.
pub(super) fn build_packed(bytes: &[u8], limits: HashLimits) -> Result<WithRepair<Hash>, BadValue> {
    let listpack = Listpack::of(bytes);
    if listpack.is_empty() {
        return Err(BadValue::Empty);
    }
    if let Some(hash) = Hash::of_listpack(listpack, limits) {
        return Ok((hash, None));
    }
    let mut elements = listpack.iter().map(Item::to_vec);
    let mut fields = Vec::new();
    while let (Some(field), Some(value)) = (elements.next(), elements.next()) {
        fields.push(HashField { field, value, expire_at: None });
    }
    build(fields, limits)
}

impl Image for Hash {
    fn saved<'a>(hash: HashRef<'a>) -> SavedValue<'a>
    where
        Self: 'a,
    {
        if let HashRef::Packed(packed) = hash
            && let Some(pairs) = packed.pairs()
        {
            return SavedValue::HashPack(pairs.to_listpack().into());
        }
        if hash.soonest().is_none() {
            return SavedValue::Hash(hash.len(), Box::new(hash.iter(Millis(0))));
        }
        let mut fields = Vec::with_capacity(hash.len());
        hash.each(|field, value, expire_at| fields.push(SavedField { field, value, expire_at }));
        SavedValue::ExpiringHash(fields)
    }

    fn encoding(hash: HashRef<'_>) -> &'static str {
        hash.encoding()
    }

    fn digest(hash: HashRef<'_>, mut digest: ValueDigest) -> ValueDigest {
        let mut name = itoa::Buffer::new();
        let mut text = itoa::Buffer::new();
        hash.each(|field, value, _| {
            digest = digest.unordered(&[field.bytes(&mut name), value.bytes(&mut text)]);
        });
        digest
    }
}
