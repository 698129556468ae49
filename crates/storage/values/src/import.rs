//! Checks whether listpacks from external sources can be converted to packs element by element.
//!
//! The caller rebuilds a collection that exceeds a limit or has duplicates. Streams whose blocks are not in ascending ID
//! order are rebuilt too.

use crate::collection::LISTPACK_BYTES_MAX;
use crate::stream::{Block, Limits, StreamId};
use crate::{Stream, Value};
use smallvec::SmallVec;
use structures::listpack::Listpack;
use structures::pack::PackBuf;
use structures::{Item, KeyHash};

/// The longest integer is `-9223372036854775808`.
const DIGITS_MAX: usize = 20;

/// The number of fingerprints that are stored without allocating.
const FINGERPRINTS_INLINE: usize = 64;

/// Returns whether `listpack` can be packed as it is. Every `step`-th element, starting with the first, must be unique and
/// at most `value_max` bytes long; the others must be at most `other_max` bytes long. In rare cases, distinct elements are
/// mistaken for duplicates.
pub(crate) fn is_packable(
    listpack: Listpack<'_>,
    step: usize,
    value_max: usize,
    other_max: usize,
) -> bool {
    let mut fingerprints = SmallVec::<[u64; FINGERPRINTS_INLINE]>::new();
    for (at, item) in listpack.iter().enumerate() {
        let is_name = at.is_multiple_of(step);
        let len_max = if is_name { value_max } else { other_max };
        let fits = match item {
            Item::Int(_) => len_max >= DIGITS_MAX || item.len() <= len_max,
            Item::Bytes(bytes) => bytes.len() <= len_max,
        };
        if !fits {
            return false;
        }
        if is_name {
            fingerprints.push(fingerprint(item.canonical()));
        }
    }
    fingerprints.sort_unstable();
    listpack.as_bytes().len() < LISTPACK_BYTES_MAX
        && fingerprints.is_sorted_by(|one, next| one < next)
}

/// The block limits of a rebuilt stream, which are the defaults of Redis.
const BLOCKS: Limits = Limits { block_bytes: 4096, block_entries: 100 };

/// The maximum size of a rebuilt stream, as a multiple of the size of its input blocks. Entries that shared long field
/// names in one block may each need a copy of them.
const GROWTH_MAX: usize = 4;

/// Rebuilds a stream from the listpacks of `blocks`, each paired with its first ID. Entries may be in any order, and the stored counts
/// are ignored. If several entries have the same ID, the first is used. Returns `None` if an entry is incomplete or the
/// stream would be much larger than the blocks. O(n) in the number of entries, or O(n log n) if they are out of order.
pub fn reordered<'a>(blocks: impl IntoIterator<Item = (StreamId, &'a [u8])>) -> Option<Stream> {
    let mut entries = Vec::new();
    let mut bytes_max = BLOCKS.block_bytes;
    let mut packs = Vec::new();
    for (first, bytes) in blocks {
        bytes_max = bytes_max.saturating_add(bytes.len().saturating_mul(GROWTH_MAX));
        packs.push((first, PackBuf::of_listpack(Listpack::validate(bytes)?)));
    }
    for (first, pack) in packs.iter().filter(|(_, pack)| !pack.is_empty()) {
        entries.extend(Block::of_pack(*first, pack)?.live_entries()?);
    }
    entries.sort_by_key(|entry| entry.id);
    entries.dedup_by_key(|entry| entry.id);
    let mut stream = Stream::default();
    for entry in entries {
        let words: Vec<_> =
            entry.fields().flat_map(|(name, value)| [name.to_vec(), value.to_vec()]).collect();
        let words: Vec<_> = words.iter().map(Vec::as_slice).collect();
        stream.add(entry.id, &words, BLOCKS).ok()?;
        if stream.heap_bytes() > bytes_max {
            return None;
        }
    }
    Some(stream)
}

/// Returns a fingerprint that is the same for equal elements.
fn fingerprint(item: Item<'_>) -> u64 {
    /// An odd multiplier with well-mixed bits.
    const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;
    match item {
        Item::Int(value) => value.cast_unsigned().wrapping_mul(FACTOR),
        Item::Bytes(bytes) => KeyHash::of(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::reordered;
    use crate::stream::StreamId;
    use crate::{
        Collection, Hash, HashLimits, List, ListLimits, Set, SetLimits, SortedSet, SortedSetLimits,
    };
    use structures::listpack::{Listpack, ListpackBuf};

    fn pack(words: &[&str]) -> Vec<u8> {
        let mut pack = ListpackBuf::new();
        for word in words {
            pack.push_back(word.as_bytes());
        }
        pack.into_bytes()
    }

    /// Returns a listpack that stores the number 7 as text, which no server does.
    fn odd_pack() -> Vec<u8> {
        b"\x0d\x00\x00\x00\x02\x00\x817\x02\x81v\x02\xff".to_vec()
    }

    #[test]
    fn only_listpacks_of_unique_elements_within_the_limits_are_packed() {
        let hash = HashLimits { entries: 2, value: 4 };
        let set = SetLimits { intset_entries: 2, listpack_entries: 3, listpack_value: 4 };
        for (words, is_hash, is_set) in [
            (&["a", "1", "b", "1"][..], true, false),
            (&["a", "1", "a", "2"], false, false),
            (&["1", "a", "1", "b"], false, false),
            (&["a", "1", "b"], false, true),
            (&["a", "1", "b", "2", "c", "3"], false, false),
            (&["a", "longer"], false, false),
            (&["a", "12345"], false, false),
            (&["1", "2"], true, false),
        ] {
            if words.len().is_multiple_of(2) {
                assert_eq!(
                    Hash::of_listpack(Listpack::of(&pack(words)), hash).is_some(),
                    is_hash,
                    "{words:?}"
                );
            }
            assert_eq!(
                Set::of_listpack(Listpack::of(&pack(words)), set).is_some(),
                is_set,
                "{words:?}"
            );
        }
        // An integer that is stored as text is found.
        let odd = Hash::of_listpack(Listpack::of(&odd_pack()), hash).unwrap();
        assert!(odd.as_ref().get(b"7", base::Millis(0)).is_some());
        assert!(Set::of_listpack(Listpack::of(&odd_pack()), set).unwrap().as_ref().contains(b"7"));
    }

    #[test]
    fn only_ordered_sorted_set_listpacks_are_packed() {
        let limits = SortedSetLimits { entries: 3, value: 4 };
        for (words, is_kept) in [
            (&["a", "1", "b", "1", "c", "1.5"][..], true),
            (&["a", "-inf", "b", "inf"], true),
            (&["b", "1", "a", "1"], false),
            (&["a", "2", "b", "1"], false),
            (&["a", "1", "a", "2"], false),
            (&["a", "nan"], false),
            (&["a", "word"], false),
            (&["a", "0.12345678901234568"], true),
            (&["longer", "1"], false),
        ] {
            let set = SortedSet::of_listpack(Listpack::of(&pack(words)), limits);
            assert_eq!(set.is_some(), is_kept, "{words:?}");
        }
    }

    /// Builds a block of entries that share the field `name`. The value of each entry is its sequence number.
    fn block(name: &str, seqs: &[i64]) -> Vec<u8> {
        let count = i64::try_from(seqs.len()).expect("few");
        let mut pack = ListpackBuf::new();
        for number in [count, 0, 1] {
            pack.push_back_int(number);
        }
        pack.push_back(name.as_bytes());
        pack.push_back_int(0);
        for &seq in seqs {
            for number in [2, 0, seq, seq, 4] {
                pack.push_back_int(number);
            }
        }
        pack.into_bytes()
    }

    #[test]
    fn a_stream_is_rebuilt_from_unordered_blocks() {
        let id = |seq| StreamId::new(5, seq);
        let later = block("f", &[6, 5, 9]);
        let earlier = block("f", &[0, 3, 6]);
        let blocks = [(id(0), &later[..]), (id(0), &earlier[..])];
        let stream = reordered(blocks).expect("the entries are complete");
        let found: Vec<_> = stream.range(StreamId::MIN, StreamId::MAX).map(|one| one.id).collect();
        assert_eq!(found, [0, 3, 5, 6, 9].map(id));
        assert_eq!((stream.len(), stream.last_id), (5, id(9)));
        // A truncated entry, and a listpack that is not a block.
        let whole = Listpack::of(&earlier);
        let mut cut = ListpackBuf::new();
        cut.extend(whole.iter().take(whole.len() - 1));
        assert!(reordered([(id(0), cut.as_bytes())]).is_none());
        assert!(reordered([(id(0), &pack(&["a"])[..])]).is_none());
    }

    #[test]
    fn a_rebuilt_stream_is_not_much_larger_than_its_blocks() {
        let many: Vec<i64> = (0..1000).collect();
        for (name_len, is_made) in [(1, true), (1000, true), (5000, false)] {
            let block = block(&"f".repeat(name_len), &many);
            let blocks = [(StreamId::new(5, 0), &block[..])];
            assert_eq!(reordered(blocks).is_some(), is_made, "{name_len}");
        }
    }

    #[test]
    fn a_list_takes_listpacks_as_nodes() {
        let limits = ListLimits { size: 3, ..ListLimits::default() };
        let mut list = List::default();
        let mut expected = Vec::new();
        for words in [&["a", "1"][..], &["b"], &["c", "d", "e"], &[], &["f", "g", "h", "i"]] {
            list.push_listpack(Listpack::of(&pack(words)), limits);
            expected.extend(words.iter().map(|word| word.as_bytes().to_vec()));
        }
        list.push_listpack(Listpack::of(&odd_pack()), limits);
        expected.extend([b"7".to_vec(), b"v".to_vec()]);
        let mut found = Vec::new();
        list.as_ref().walk(0, |item| {
            found.push(item.to_vec());
            true
        });
        assert_eq!(found, expected);
        assert_eq!(list.as_ref().len(), expected.len());
        assert_eq!(list.as_ref().encoding(), "quicklist");
        // The integer stored as text is found, because it was re-encoded.
        assert_eq!(list.remove_equal(b"7", 1, false, limits), 1);
    }
}
