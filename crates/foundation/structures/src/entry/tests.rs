//! Compares entries with a plain struct, and checks the sizes that the layout guarantees.

use super::{Entry, NewValue, ValueMut, ValueRef};
use base::Millis;
use proptest::prelude::*;
use std::rc::Rc;

type Shared = Rc<()>;

/// A value of the safe reference model.
#[derive(Clone, Debug, PartialEq)]
enum Value {
    Int(i64),
    Bytes(Vec<u8>),
    Boxed,
}

#[derive(Clone, Debug)]
enum Step {
    Set(Value),
    Expire(Option<u64>),
    Rename(Vec<u8>),
    TakeBoxed,
    Marks(u32, u32, u8),
}

/// Short strings, and strings around the length `wide` from which an entry is wide.
fn bytes(wide: usize) -> impl Strategy<Value = Vec<u8>> {
    let len = prop_oneof![3 => 0_usize..60, 1 => wide - 2..wide + 2];
    (len, any::<u8>())
        .prop_map(|(len, first)| (first..=255).chain(0..=255).cycle().take(len).collect())
}

fn expiry() -> impl Strategy<Value = Option<u64>> {
    let limit = 1_u64 << 48;
    prop::option::of(prop_oneof![3 => 0..limit, 1 => limit - 2..limit + 2, 1 => any::<u64>()])
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        (any::<i64>(), 0..64_u32).prop_map(|(number, shift)| Value::Int(number >> shift)),
        bytes(512).prop_map(Value::Bytes),
        Just(Value::Boxed),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        value().prop_map(Step::Set),
        expiry().prop_map(Step::Expire),
        bytes(128).prop_map(Step::Rename),
        Just(Step::TakeBoxed),
        (any::<u32>(), 0_u32..1 << 24, 0_u8..16).prop_map(|(e, a, t)| Step::Marks(e, a, t)),
    ]
}

fn new_value<'a>(value: &'a Value, shared: &Shared) -> NewValue<'a, Shared> {
    match value {
        Value::Int(number) => NewValue::Int(*number),
        Value::Bytes(bytes) => NewValue::Bytes(bytes),
        Value::Boxed => NewValue::Boxed(Rc::clone(shared)),
    }
}

struct Model {
    key: Vec<u8>,
    value: Value,
    expire_at: Option<u64>,
    marks: (u32, u32, u8),
}

fn check(entry: &mut Entry<Shared>, model: &Model, shared: &Shared) {
    assert_eq!(entry.key(), model.key);
    assert_eq!(entry.expire_at(), model.expire_at.map(Millis));
    assert_eq!((entry.epoch(), entry.access(), entry.tag()), model.marks);
    match (&model.value, entry.value()) {
        (Value::Int(expected), ValueRef::Int(number)) => assert_eq!(number, *expected),
        (Value::Bytes(expected), ValueRef::Bytes(bytes)) => assert_eq!(bytes, expected),
        (Value::Boxed, ValueRef::Boxed(_)) => {}
        (expected, found) => panic!("expected {expected:?}, found {found:?}"),
    }
    let boxes = usize::from(model.value == Value::Boxed);
    assert_eq!(Rc::strong_count(shared), 1 + boxes, "a box was leaked or dropped twice");
    match entry.value_mut() {
        ValueMut::Bytes(bytes) => bytes.reverse(),
        ValueMut::Int(_) | ValueMut::Boxed(_) => return,
    }
    if let ValueMut::Bytes(bytes) = entry.value_mut() {
        bytes.reverse();
    }
}

fn run(entry: Entry<Shared>, model: &mut Model, step: Step, shared: &Shared) -> Entry<Shared> {
    let mut entry = entry;
    match step {
        Step::Set(value) => {
            let old = entry.set_value(new_value(&value, shared));
            assert_eq!(old.is_some(), model.value == Value::Boxed);
            model.value = value;
        }
        Step::Expire(at) => {
            entry.set_expire_at(at.map(Millis));
            model.expire_at = at;
        }
        Step::Rename(key) => {
            entry = entry.renamed(&key);
            model.key = key;
        }
        Step::TakeBoxed => {
            if entry.take_boxed().is_some() {
                model.value = Value::Int(0);
            }
        }
        Step::Marks(epoch, access, tag) => {
            entry.set_epoch(epoch);
            entry.set_access(access);
            entry.set_tag(tag);
            model.marks = (epoch, access, tag);
        }
    }
    entry
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 8 } else { 256 }))]

    #[test]
    fn behaves_as_a_plain_struct(
        key in bytes(128),
        first in value(),
        expire_at in expiry(),
        steps in prop::collection::vec(step(), 0..40),
    ) {
        let shared = Rc::new(());
        let mut entry = Entry::new(&key, new_value(&first, &shared), expire_at.map(Millis));
        let mut model = Model { key, value: first, expire_at, marks: (0, 0, 0) };
        check(&mut entry, &model, &shared);
        for step in steps {
            entry = run(entry, &mut model, step, &shared);
            check(&mut entry, &model, &shared);
        }
        drop(entry);
        prop_assert_eq!(Rc::strong_count(&shared), 1);
    }
}

#[test]
fn pointers_are_thin() {
    assert_eq!(size_of::<Entry<Shared>>(), 8);
    assert_eq!(size_of::<Option<Entry<Shared>>>(), 8);
}

#[test]
fn sizes_are_classes() {
    // A narrow entry has 10 bytes in addition to its key and value, and 6 more with an expiry. A wide one has 16 and 8.
    let rows = [
        (16, 70, false, 96),
        (16, 71, false, 112),
        (16, 64, true, 96),
        (16, 65, true, 112),
        (0, 0, false, 16),
        (127, 503, false, 640),
        (112, 512, false, 640),
        (113, 512, false, 768),
        (128, 8, true, 160),
        (128, 9, true, 192),
    ];
    for (key_len, value_len, expires, expected) in rows {
        let key = vec![b'k'; key_len];
        let value = vec![b'v'; value_len];
        let expire_at = expires.then_some(Millis(1));
        let entry = Entry::<u8>::new(&key, NewValue::Bytes(&value), expire_at);
        assert_eq!(entry.allocated_bytes(), expected, "{key_len} + {value_len}");
    }
}

#[test]
fn a_value_of_the_same_class_is_written_in_place() {
    let mut entry = Entry::<u8>::new(b"0123456789abcdef", NewValue::Bytes(&[1; 55]), None);
    let before = entry.key().as_ptr();
    entry.set_value(NewValue::Bytes(&[2; 64]));
    assert_eq!(entry.key().as_ptr(), before);
    assert_eq!(entry.value(), ValueRef::Bytes(&[2; 64]));
}

#[test]
fn the_access_clock_keeps_24_bits_and_leaves_the_tag() {
    let mut entry = Entry::<u8>::new(b"k", NewValue::Int(7), Some(Millis(9)));
    entry.set_tag(15);
    entry.set_access(u32::MAX);
    assert_eq!((entry.access(), entry.tag()), ((1 << 24) - 1, 15));
    assert_eq!((entry.value(), entry.expire_at()), (ValueRef::Int(7), Some(Millis(9))));
}

#[test]
fn an_integer_takes_only_the_bytes_that_it_needs() {
    let size =
        |number| Entry::<u8>::new(&[b'k'; 20], NewValue::Int(number), None).allocated_bytes();
    assert_eq!([-32_768, 32_767, 32_768].map(size), [32, 32, 48]);
}

#[test]
fn a_member_has_no_access_clock() {
    let member = Entry::<()>::new(&[b'm'; 19], NewValue::Int(1 << 46), None);
    member.set_access(u32::MAX);
    assert_eq!((member.allocated_bytes(), member.access()), (32, 0));
    assert_eq!((member.key(), member.value()), (&[b'm'; 19][..], ValueRef::Int(1 << 46)));
}

#[test]
fn entries_are_send_and_sync() {
    fn is_send_and_sync<T: Send + Sync>() {}
    is_send_and_sync::<Entry<Vec<u8>>>();
    is_send_and_sync::<crate::Table<Vec<u8>>>();
}
