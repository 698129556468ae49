//! Fuzzes packs: after any edits, a pack has the elements of a vector in both directions, and the size of their listpack.
#![no_main]

mod input;

use input::{string, take};
use libfuzzer_sys::fuzz_target;
use structures::Item;
use structures::listpack::Listpack;
use structures::pack::{Element, PackBuf, Position};

fuzz_target!(|input: &[u8]| {
    let mut input = input;
    let mut pack = PackBuf::default();
    let mut model: Vec<&[u8]> = Vec::new();
    while !input.is_empty() {
        let [index, removed, added, is_name] = take(&mut input);
        let index = usize::from(index).min(model.len());
        let end = model.len().min(index + usize::from(removed % 4));
        let added: Vec<_> = (0..added % 4).map(|_| string(&mut input)).collect();
        let encode = if is_name % 2 == 1 { Element::name } else { Element::from };
        let elements: Vec<_> = added.iter().map(|bytes| encode(Item::of(bytes))).collect();
        pack.splice(pack.view().position(index), end - index, &elements);
        model.splice(index..end, added);
    }
    let view = pack.view();
    let items = || model.iter().map(|bytes| Item::of(bytes));
    assert!(view.iter().eq(items()) && view.iter().rev().eq(items().rev()));
    for bytes in model.iter().take(16) {
        let first = model.iter().position(|other| other == bytes);
        assert_eq!(view.find::<1>(Position::START, bytes).map(Position::index), first);
    }
    let listpack = view.to_listpack();
    assert_eq!(listpack.len(), view.listpack_len());
    assert_eq!(
        PackBuf::of_listpack(Listpack::validate(&listpack).expect("a valid listpack")),
        pack
    );
});
