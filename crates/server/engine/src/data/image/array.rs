//! Arrays in snapshots and digests.

use super::{BadValue, Image, Repair, WithRepair};
use conf::Settings;
use rdb::SavedValue;
use values::digest::ValueDigest;
use values::{Array, ArrayLimits};

/// The longest run of unused indexes that a digest includes one by one, as Redis does. A longer one contributes only
/// its length, because it could take years otherwise.
const DIGESTED_GAP_MAX: u64 = 1 << 16;

/// Returns the slice settings for arrays.
pub(super) fn limits(settings: &Settings) -> ArrayLimits {
    ArrayLimits {
        slice_size: settings.array_slice_size.size(),
        sparse_min: settings.array_sparse_kmin.size(),
        sparse_max: settings.array_sparse_kmax.size(),
    }
}

/// Builds an array from `elements`. As in Redis, the last element with a given index is used.
pub(super) fn build(
    elements: Vec<(u64, Vec<u8>)>,
    cursor: u64,
    limits: ArrayLimits,
) -> Result<WithRepair<Array>, BadValue> {
    if elements.is_empty() {
        return Err(BadValue::Empty);
    }
    let mut array = Array::default();
    let repaired = add(&mut array, elements, limits);
    array.cursor = cursor;
    Ok((array, repaired))
}

/// Sets `elements`, and frees each one after it has been copied.
pub(super) fn add(
    array: &mut Array,
    elements: Vec<(u64, Vec<u8>)>,
    limits: ArrayLimits,
) -> Option<Repair> {
    let replaced =
        elements.into_iter().filter(|(index, element)| !array.set(*index, element, limits));
    (replaced.count() > 0).then_some(Repair::Duplicates)
}

impl Image for Array {
    fn saved<'a>(array: &'a Array) -> SavedValue<'a>
    where
        Self: 'a,
    {
        SavedValue::Array(array)
    }

    fn encoding(_: &Array) -> &'static str {
        "sliced-array"
    }

    fn digest(array: &Array, begun: ValueDigest) -> ValueDigest {
        let mut digest = begun;
        let mut next = 0;
        for (index, element) in array.elements() {
            digest = match index - next {
                gap @ ..=DIGESTED_GAP_MAX => {
                    (0..gap).fold(digest, |digest, _| digest.part(b"(null)"))
                }
                gap => digest.part(format!("({gap} nulls)").as_bytes()),
            };
            (digest, next) = (digest.part(element), index + 1);
        }
        digest
    }
}
