//! Compares packs with vectors of strings, and their listpacks with those that are built directly.

use super::{Element, Pack, PackBuf, Position};
use crate::listpack::ListpackBuf;
use crate::{Item, names, size_class};
use proptest::prelude::*;

/// A string, and whether it is stored as a name.
type Word = (Vec<u8>, bool);

#[derive(Clone, Debug)]
enum Edit {
    Splice { index: usize, removed: usize, added: Vec<Word> },
    RemoveGroups { group_len: usize, first_len: usize },
    Append(Vec<Word>),
    ExtendGroups(usize),
    ReplaceInt(usize, i64),
}

fn words() -> impl Strategy<Value = Vec<Word>> {
    let long_len = prop_oneof![62_usize..66, 78_usize..82, 124_usize..130, 16_380_usize..16_386];
    let string = prop_oneof![
        2 => (any::<i64>(), 0..64_u32).prop_map(|(number, shift)| (number >> shift).to_string()),
        2 => (-2..130_i32).prop_map(|number| number.to_string()),
        1 => (4094..4098_i32).prop_map(|number| number.to_string()),
        1 => "[-+0-9]{0,3}",
        4 => "name[a-z]{0,1}[ab]",
        1 => long_len.prop_map(|len| "y".repeat(len)),
    ];
    prop::collection::vec((string.prop_map(String::into_bytes), any::<bool>()), 0..5)
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![
        6 => (any::<usize>(), 0_usize..4, words())
            .prop_map(|(index, removed, added)| Edit::Splice { index, removed, added }),
        2 => (1_usize..4, 0_usize..7)
            .prop_map(|(group_len, first_len)| Edit::RemoveGroups { group_len, first_len }),
        1 => words().prop_map(Edit::Append),
        1 => (8_usize..12).prop_map(Edit::ExtendGroups),
        2 => (any::<usize>(), -2..200_i64).prop_map(|(index, number)| Edit::ReplaceInt(index, number)),
    ]
}

fn elements(words: &[Word]) -> Vec<Element<'_>> {
    let mut elements = Vec::new();
    for (bytes, is_name) in words {
        elements.push(if *is_name { Element::name(Item::of(bytes)) } else { Element::of(bytes) });
    }
    elements
}

fn apply(pack: &mut PackBuf, model: &mut Vec<Vec<u8>>, edit: Edit) {
    let len = model.len();
    let strings = |words: Vec<Word>| words.into_iter().map(|(bytes, _)| bytes);
    match edit {
        Edit::Splice { index, removed, added } => {
            let index = index % (len + 1);
            if index == len && removed > 0 {
                pack.push(&elements(&added));
            } else {
                pack.splice(pack.view().position(index), removed, &elements(&added));
            }
            model.splice(index..len.min(index + removed), strings(added));
        }
        Edit::RemoveGroups { group_len, first_len } => {
            pack.remove_groups(group_len, |mut group| group.next().unwrap().len() == first_len);
            let retained = model.chunks(group_len).filter(|group| group[0].len() != first_len);
            *model = retained.flatten().cloned().collect();
        }
        Edit::Append(added) => {
            pack.append(PackBuf::of(&elements(&added)).view());
            model.extend(strings(added));
        }
        Edit::ReplaceInt(index, number) => {
            if let Some(index) = index.checked_rem(len) {
                pack.replace_int(pack.view().position(index), number);
                model[index] = number.to_string().into_bytes();
            }
        }
        Edit::ExtendGroups(group_len) => {
            pack.extend_groups(group_len, Element::of(b"7"));
            *model = model
                .chunks(group_len)
                .flat_map(|group| [group, &[b"7".to_vec()]].concat())
                .collect();
        }
    }
}

fn check(pack: Pack<'_>, model: &[Vec<u8>]) {
    let items = || model.iter().map(|bytes| Item::of(bytes));
    assert_eq!(pack.len(), model.len());
    assert!(pack.iter().eq(items()));
    assert!(pack.iter().rev().eq(items().rev()));
    assert_eq!(pack.forward(Position::START, model.len() + 1), None);
    assert_eq!(pack.backward(pack.end(), model.len() + 1), None);
    assert_eq!(pack.position(model.len() + 1), pack.end());
    for (index, bytes) in model.iter().enumerate() {
        let at = pack.position(index);
        assert_eq!(pack.forward(Position::START, index), Some(at));
        assert_eq!(pack.backward(pack.end(), model.len() - index), Some(at));
        assert_eq!(pack.get(at, 0), Some(Item::of(bytes)));
        assert_eq!(pack.read_int(&mut at.clone()), Item::of(bytes).as_int());
        let first = model.iter().position(|other| other == bytes);
        assert_eq!(pack.find::<1>(Position::START, bytes).map(Position::index), first);
        let pair = model.chunks_exact(2).position(|pair| pair[0] == *bytes);
        assert_eq!(pack.find::<2>(Position::START, bytes).map(|at| at.index() / 2), pair);
    }
    let last_integers = model.chunks_exact(3).filter_map(|group| Item::of(&group[2]).as_int());
    assert!(pack.last_integers::<3>().eq(last_integers));
    let mut listpack = ListpackBuf::new();
    listpack.extend(items());
    assert_eq!(pack.to_listpack(), listpack.as_bytes());
    assert_eq!(pack.listpack_len(), listpack.as_bytes().len());
    assert_eq!(PackBuf::of_listpack(listpack.view()).view(), pack);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 2 } else { 128 }))]

    #[test]
    fn a_pack_is_a_vector(edits in prop::collection::vec(edit(), 0..if cfg!(miri) { 8 } else { 40 })) {
        let mut pack = PackBuf::default();
        let mut model = Vec::new();
        for edit in edits {
            apply(&mut pack, &mut model, edit);
            check(pack.view(), &model);
        }
    }
}

#[test]
fn elements_have_the_sizes_of_the_format() {
    let size = |text: &str| PackBuf::of(&[Element::of(text.as_bytes())]).as_bytes().len() - 2;
    let numbers = ["0", "99", "100", "4095", "4096", "-1", "1800000000000", "-9223372036854775808"];
    assert_eq!(numbers.map(size), [1, 1, 2, 2, 3, 2, 7, 9]);
    assert_eq!([0, 79, 80, 127, 128].map(|len| size(&"x".repeat(len)) - len), [1, 1, 3, 3, 5]);
}

#[test]
fn a_name_is_found_whether_or_not_it_was_shared_when_it_was_stored() {
    let name = b"a-name-that-becomes-shared";
    let new = || PackBuf::of(&[Element::name(Item::Bytes(name)), Element::of(b"1")]);
    let first = new();
    let shared = (0..1500).map(|_| new()).find(|_| names::find(name).is_some()).unwrap();
    assert_eq!(first.as_bytes().len(), name.len() + 4);
    assert!(shared.as_bytes().len() <= 5);
    assert_eq!(first, shared);
    for pack in [first, shared] {
        check(pack.view(), &[name.to_vec(), b"1".to_vec()]);
    }
}

#[test]
fn a_pack_that_grows_or_shrinks_in_steps_has_little_spare_capacity() {
    let steps = if cfg!(miri) { 40 } else { 400 };
    let mut pack = PackBuf::of(&[]);
    for _ in 0..steps {
        pack.push(&[Element::of(b"an element of 22 bytes")]);
        assert_eq!(pack.capacity(), size_class(pack.as_bytes().len()));
    }
    for _ in 0..steps {
        pack.remove(Position::START, 1);
        assert!(pack.capacity() <= pack.as_bytes().len() * 4 + 256);
    }
    assert!(pack.is_empty());
}
