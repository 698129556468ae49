//! Compares listpacks with vectors of strings and with bytes written by Redis.

use super::*;
use crate::Item;
use proptest::prelude::*;

fn strings(pack: Listpack<'_>) -> Vec<Vec<u8>> {
    pack.iter().map(Item::to_vec).collect()
}

fn pack(items: &[&[u8]]) -> ListpackBuf {
    let mut pack = ListpackBuf::new();
    for item in items {
        pack.push_back(item);
    }
    pack
}

/// Checks every encoding against the specification.
#[test]
fn elements_have_the_bytes_of_the_specification() {
    let rows: &[(&[u8], &[u8])] = &[
        (b"0", &[0, 1]),
        (b"127", &[127, 1]),
        (b"128", &[0xc0, 128, 2]),
        (b"-1", &[0xdf, 0xff, 2]),
        (b"4095", &[0xcf, 0xff, 2]),
        (b"-4096", &[0xd0, 0, 2]),
        (b"4096", &[0xf1, 0, 0x10, 3]),
        (b"-4097", &[0xf1, 0xff, 0xef, 3]),
        (b"32768", &[0xf2, 0, 0x80, 0, 4]),
        (b"-8388608", &[0xf2, 0, 0, 0x80, 4]),
        (b"8388608", &[0xf3, 0, 0, 0x80, 0, 5]),
        (b"-2147483648", &[0xf3, 0, 0, 0, 0x80, 5]),
        (b"2147483648", &[0xf4, 0, 0, 0, 0x80, 0, 0, 0, 0, 9]),
        (b"-9223372036854775808", &[0xf4, 0, 0, 0, 0, 0, 0, 0, 0x80, 9]),
        (b"", &[0x80, 1]),
        (b"a", &[0x81, b'a', 2]),
        (b"01", &[0x82, b'0', b'1', 3]),
        (b"-0", &[0x82, b'-', b'0', 3]),
        (b"+1", &[0x82, b'+', b'1', 3]),
    ];
    for (spelled, encoded) in rows {
        let pack = pack(&[spelled]);
        assert_eq!(element_len(Item::of(spelled)), encoded.len());
        assert_eq!(&pack.as_bytes()[HEADER_LEN..pack.as_bytes().len() - 1], *encoded);
        assert_eq!(strings(Listpack::validate(pack.as_bytes()).unwrap()), [spelled.to_vec()]);
    }
    for len in [63, 64, 126, 127, 4095, 4096, 16_377, 16_378, 16_379, 70_000, 2_097_145, 2_097_146]
    {
        let long = vec![b'x'; len];
        let pack = pack(&[b"1", &long, b"2"]);
        let view = Listpack::validate(pack.as_bytes()).unwrap();
        assert_eq!(strings(view), [b"1".to_vec(), long, b"2".to_vec()]);
        assert_eq!(pack.as_bytes().len(), EMPTY_LEN + view.iter().map(element_len).sum::<usize>());
    }
}

#[test]
fn more_elements_than_the_header_counts() {
    let mut pack = ListpackBuf::new();
    for _ in 0..70_000 {
        pack.push_back(b"7");
    }
    assert_eq!(Listpack::validate(pack.as_bytes()).map(Listpack::len), Some(70_000));
}

fn string() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        any::<i64>().prop_map(|value| value.to_string().into_bytes()),
        (-5000_i64..5000).prop_map(|value| value.to_string().into_bytes()),
        prop::collection::vec(any::<u8>(), 0..100),
        "[-+0-9]{0,4}".prop_map(String::into_bytes),
        (4000_usize..4200).prop_map(|len| vec![b'y'; len]),
    ]
}

proptest! {
    #[test]
    fn a_listpack_returns_its_strings(model in prop::collection::vec(string(), 0..40)) {
        let pack = pack(&model.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let view = Listpack::validate(pack.as_bytes()).expect("a built listpack is valid");
        prop_assert_eq!(view.len(), model.len());
        prop_assert_eq!(strings(view), model);
    }

    #[test]
    fn corrupt_listpacks_are_rejected_or_traversable(
        items in prop::collection::vec(string(), 0..8),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        cut in 0_usize..3,
    ) {
        let items: Vec<&[u8]> = items.iter().map(Vec::as_slice).collect();
        let mut bytes = pack(&items).into_bytes();
        bytes.truncate(bytes.len() - cut);
        for (place, byte) in damage {
            let at = place.index(bytes.len());
            bytes[at] = byte;
        }
        if let Some(view) = Listpack::validate(&bytes) {
            prop_assert_eq!(view.len(), view.iter().count());
        }
    }

    #[test]
    fn untrusted_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
        let _ = Listpack::validate(&bytes);
    }

    #[test]
    fn only_canonical_integers_are_parsed(bytes in "-?[0-9]{0,20}") {
        let known = bytes.parse::<i64>().ok().filter(|value| value.to_string() == bytes);
        prop_assert_eq!(Item::Bytes(bytes.as_bytes()).as_int(), known);
    }
}
