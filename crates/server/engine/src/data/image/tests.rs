//! Tests with payloads and digests from Redis 7.0.15, and with invalid values.

use super::stream::Blocks;
use super::*;
use rdb::{Encoder, HashField, payload, restore};

/// Decodes hexadecimal `digits`.
fn unhex(digits: &str) -> Vec<u8> {
    let byte = |at: usize| u8::from_str_radix(&digits[2 * at..2 * at + 2], 16).unwrap();
    (0..digits.len() / 2).map(byte).collect()
}

fn built(value: LoadedValue) -> Entry {
    entry(b"k", value, None, &Limits::default()).unwrap().entry
}

/// Asserts that the `DUMP` `payload` has the given `DEBUG DIGEST-VALUE` and, if `same` is set, is saved byte for byte.
#[track_caller]
pub(super) fn check(payload: &str, digest: &str, same: bool) {
    let bytes = unhex(payload);
    let entry = built(restore(&bytes, true, true).unwrap());
    let kind = Kind::of_tag(entry.tag()).0;
    let found =
        super::digest(ValueDigest::new(kind), &entry, rdb::DataTypes::default()).finish(false);
    assert_eq!(found.to_string(), digest);
    if same {
        assert_eq!(
            payload::dump(&mut Encoder::new(true), saved(&entry, rdb::DataTypes::default())),
            bytes
        );
    }
}

#[test]
fn redis_payloads_round_trip() {
    let digest = "bff1310353f341fe4488c7323df3673679c04f02";
    check("0b0e0200000003000000010002002c010a00e510b28e7b9529aa", digest, true);
    let digest = "56367bfc1435b3c453549fc1b99f2e428787163c";
    check("1013130000000400816102010181620282787803ff0a0073224008fdda76d5", digest, true);
    let digest = "a991762a32e9cd24ab9a240b1cc4e77c781581fe";
    // Redoubt compresses strings differently from Redis.
    check("04010166c3094064017878e057000178780a00521178d175a9af13", digest, false);
    // The order of a hash table is implementation-specific.
    let digest = "4db2915dc242371e719444ddc8b328e38ac18e1c";
    check("0203c007016201610a00039469d4e73b803f", digest, false);
    let digest = "7e0a149ff63c2cabb37905f8eb7bae6990c54426";
    check("1115150000000400816302dffd0281620283312e3504ff0a0043fcf36541b6b1cf", digest, true);
    // After loading, the value is small enough for a listpack.
    let digest = "f2ad7cda97b68291b8199d655f83d19f6e41e93c";
    check(
        "0503016200000000000004400161000000000000f03f0163000000000000f0ff0a009a24ca8fdcb1d08c",
        digest,
        false,
    );
    // The sign of zero is preserved if a long member prevents listpack encoding.
    let digest = "924abe227d60f4ca08ad251eb0b53f55a2d729ac";
    check(
        "050201610000000000000080c3094041016d6de03400016d6d000000000000f0bf0a0099f165859fc2041a",
        digest,
        false,
    );
}

#[test]
fn impossible_values_are_refused() {
    for (value, reason) in [
        (LoadedValue::Set(Vec::new()), BadValue::Empty),
        (LoadedValue::ExpiringSet(Vec::new()), BadValue::Empty),
        (LoadedValue::Hash(Vec::new()), BadValue::Empty),
        (LoadedValue::SortedSet(Vec::new()), BadValue::Empty),
        (LoadedValue::Unreadable("odd"), BadValue::Damaged("odd")),
    ] {
        assert_eq!(entry(b"k", value, None, &Limits::default()).unwrap_err(), reason);
    }
    let nan = LoadedValue::SortedSet(vec![(b"m".to_vec(), f64::NAN)]);
    assert!(matches!(entry(b"k", nan, None, &Limits::default()), Err(BadValue::Damaged(_))));
}

/// Asserts that `value` is built with the repair `repaired` and then equals `expected`.
#[track_caller]
fn check_repaired(value: LoadedValue, repaired: Repair, expected: LoadedValue) {
    let limits = Limits::default();
    let built = entry(b"k", value, None, &limits).unwrap();
    assert_eq!(built.repaired, Some(repaired));
    let expected = entry(b"k", expected, None, &limits).unwrap();
    assert_eq!(expected.repaired, None);
    let digest = |entry| {
        super::digest(ValueDigest::new(Kind::List), entry, rdb::DataTypes::default()).finish(false)
    };
    assert_eq!(digest(&built.entry), digest(&expected.entry));
}

#[test]
fn first_duplicate_wins() {
    let words = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect();
    let pack = |words: &[&str]| {
        let mut pack = structures::listpack::ListpackBuf::new();
        for word in words {
            pack.push_back(word.as_bytes());
        }
        pack.into_bytes()
    };
    let field = |field: &str, value: &str, expire_at| HashField {
        field: field.into(),
        value: value.into(),
        expire_at,
    };
    let set = || LoadedValue::Set(words(&["1", "2"]));
    check_repaired(LoadedValue::Set(words(&["1", "2", "1"])), Repair::Duplicates, set());
    check_repaired(LoadedValue::SetPack(pack(&["1", "2", "1"])), Repair::Duplicates, set());
    let hash = || LoadedValue::Hash(vec![field("f", "v", None), field("g", "w", None)]);
    let twice = pack(&["f", "v", "g", "w", "f", "other"]);
    check_repaired(LoadedValue::HashPack(twice), Repair::Duplicates, hash());
    let twice =
        vec![field("f", "v", Some(Millis(9))), field("g", "w", None), field("f", "x", None)];
    check_repaired(LoadedValue::Hash(twice), Repair::Duplicates, hash());
    let sorted = |rows: &[(&str, f64)]| {
        LoadedValue::SortedSet(rows.iter().map(|&(m, score)| (m.into(), score)).collect())
    };
    let expected = || sorted(&[("m", 1.0), ("n", 3.0)]);
    check_repaired(sorted(&[("m", 1.0), ("n", 3.0), ("m", 2.0)]), Repair::Duplicates, expected());
    let twice = pack(&["m", "1", "m", "2", "n", "3"]);
    check_repaired(LoadedValue::SortedSetPack(twice), Repair::Duplicates, expected());
}

#[test]
fn redis_streams_round_trip() {
    // One block with entries of two layouts and a tombstone; a group with two consumers and one with none.
    let payload = "130110000000000000000100000000000000013f3f000000190002010101020181660281670200\
         010201000100018176020c0105010301000101018177020d010501000101010401010181680281\
         76020601ff0202050101010203020167010181ffffffffffffffff010000000000000001000000\
         0000000001b80b0d22a201000001020163b80b0d22a20100000100000000000000010000000000\
         0000010164bc0b0d22a201000000026732020581ffffffffffffffff00000a00c97521261d7ed0\
         0c";
    check(payload, "5f864defb7973b2200ea1446333d00c9785754bd", true);
}

#[test]
fn block_of_deleted_entries_is_skipped() {
    // XADD s 4-0 d -1, XADD s 9-9 c -1, XDEL s 9-9, XTRIM s MINID 5-5.
    let payload = "\
        130110000000000000000400000000000000002d2d00000011000001020101018164020001030100\
        010001dfff0204010101050109010101816302dfff020601ff0009090000090902000a002992bbb4\
        df1518f2\
        ";
    check(payload.trim(), "06bd01623de1d087bbd377851096317b1af476a2", false);
}

/// In Redis 7.0, `XSETID` can set a stream's last ID below deleted IDs.
#[test]
fn stream_continues_below_deleted_ids() {
    let limits = values::stream::Limits { block_bytes: 4096, block_entries: 100 };
    let words: &[&[u8]] = &[b"f", b"v"];
    let mut stream = Stream::default();
    for ms in [1, 10] {
        stream.add(values::stream::StreamId::new(ms, 0), words, limits).unwrap();
    }
    stream.delete(values::stream::StreamId::new(10, 0));
    let image = |stream: &Stream| match Stream::saved(stream) {
        SavedValue::Stream(image) => image.into_owned(),
        _ => panic!("a stream"),
    };
    let mut lowered = image(&stream);
    lowered.last_id = rdb::StreamId { ms: 5, seq: 0 };
    let (mut built, repaired) = super::stream::build(Blocks::default(), lowered).unwrap();
    assert_eq!(repaired, None);
    built.add(values::stream::StreamId::new(6, 0), words, limits).unwrap();
    assert_eq!(super::stream::build(Blocks::default(), image(&built)).unwrap().0.len(), 2);
}

/// Returns a stream with entries 1-0 to 9-0 in two blocks. The first three are pending for alice and bob.
fn streamed() -> rdb::StreamImage {
    let limits = values::stream::Limits { block_bytes: 4096, block_entries: 5 };
    let mut stream = Stream::default();
    for ms in 1..10 {
        stream.add(values::stream::StreamId::new(ms, 0), &[b"f", b"v"], limits).unwrap();
    }
    let mut group = values::stream::Group::new(values::stream::StreamId::new(3, 0), Some(3));
    for (ms, name) in [(1, &b"alice"[..]), (2, b"bob"), (3, b"alice")] {
        group.create_consumer(name, 5);
        group.assign(values::stream::StreamId::new(ms, 0), name, 7, 1);
    }
    assert!(stream.add_group(b"g", group));
    match Stream::saved(&stream) {
        SavedValue::Stream(image) => image.into_owned(),
        _ => panic!("a stream"),
    }
}

#[test]
fn inconsistent_stream_is_repaired() {
    type Change = fn(&mut rdb::StreamImage);
    let rows: [(Repair, Change); 8] = [
        (Repair::Length, |image| image.len = 12),
        (Repair::Order, |image| image.last_id = rdb::StreamId { ms: 8, seq: 9 }),
        (Repair::Order, |image| image.blocks.reverse()),
        (Repair::Order, |image| image.blocks.extend(image.blocks.clone())),
        (Repair::Pending, |image| {
            image.groups[0].consumers[1].pending.insert(0, rdb::StreamId { ms: 1, seq: 0 });
        }),
        (Repair::Consumers, |image| {
            let again = image.groups[0].consumers.clone();
            image.groups[0].consumers.extend(again);
        }),
        (Repair::Pending, |image| image.groups.extend(image.groups.clone())),
        (Repair::Producers, |image| {
            image.producers = Some(rdb::StreamProducers { duration_s: 0, ..Default::default() });
        }),
    ];
    let sound = super::stream::build(Blocks::default(), streamed()).unwrap();
    assert_eq!(sound.1, None);
    for (repaired, change) in rows {
        let mut image = streamed();
        change(&mut image);
        let (stream, found) = super::stream::build(Blocks::default(), image).unwrap();
        assert_eq!(found, Some(repaired));
        assert_eq!(stream.last_id, sound.0.last_id);
        let entries = |stream: &Stream| {
            let all = stream.range(values::stream::StreamId::MIN, values::stream::StreamId::MAX);
            all.map(|entry| entry.id).collect::<Vec<_>>()
        };
        assert_eq!(entries(&stream), entries(&sound.0), "{repaired:?}");
        assert_eq!(stream.groups(), sound.0.groups(), "{repaired:?}");
    }
    // One entry is pending only for a consumer, and another only for the group.
    let mut image = streamed();
    image.groups[0].pending.remove(0);
    image.groups[0].consumers[1].pending.clear();
    let (stream, found) = super::stream::build(Blocks::default(), image).unwrap();
    assert_eq!(found, Some(Repair::Pending));
    let held: Vec<_> = stream.groups()[&b"g"[..]]
        .pending()
        .iter()
        .map(|(id, one)| (id.ms, &*one.consumer))
        .collect();
    assert_eq!(held, [(1, &b"alice"[..]), (2, b""), (3, b"alice")]);
}

#[test]
fn a_value_in_parts_equals_the_value_in_one() {
    let hash = |rows: &[(&str, &str)]| {
        let field = |&(name, value): &(&str, &str)| HashField {
            field: name.into(),
            value: value.into(),
            expire_at: None,
        };
        LoadedValue::Hash(rows.iter().map(field).collect())
    };
    let sorted = |rows: &[(&str, f64)]| {
        LoadedValue::SortedSet(rows.iter().map(|&(member, score)| (member.into(), score)).collect())
    };
    let set =
        |members: &[&str]| LoadedValue::Set(members.iter().map(|&member| member.into()).collect());
    let array = |indexes: &[u64], cursor| LoadedValue::Array {
        elements: indexes.iter().map(|&index| (index, b"x".to_vec())).collect(),
        cursor,
    };
    let limits = Limits::default();
    let describe = |loaded: Result<LoadedEntry, BadValue>| {
        loaded.map(|LoadedEntry { entry, repaired }| {
            let begun = ValueDigest::new(crate::keys::kind_of(&entry));
            (digest(begun, &entry, limits.types).finish(false).to_string(), repaired)
        })
    };
    for (first, last, all) in [
        (hash(&[("f", "1")]), hash(&[("g", "2")]), hash(&[("f", "1"), ("g", "2")])),
        (hash(&[("f", "1")]), hash(&[("f", "2")]), hash(&[("f", "1"), ("f", "2")])),
        (set(&["1", "a"]), set(&["a", "b"]), set(&["1", "a", "a", "b"])),
        (sorted(&[("m", 2.0)]), sorted(&[("n", 1.0)]), sorted(&[("m", 2.0), ("n", 1.0)])),
        (sorted(&[("m", 2.0)]), sorted(&[("m", 1.0)]), sorted(&[("m", 2.0), ("m", 1.0)])),
        (array(&[1], 0), array(&[5], 6), array(&[1, 5], 6)),
        (set(&["a"]), LoadedValue::Unreadable("odd"), LoadedValue::Unreadable("odd")),
    ] {
        let mut leading = PartialValue::default();
        let case = format!("{all:?}");
        leading.add(first, &limits);
        let joined = describe(leading.into_entry(b"k", last, None, &limits));
        assert_eq!(joined, describe(entry(b"k", all, None, &limits)), "{case}");
    }
}
