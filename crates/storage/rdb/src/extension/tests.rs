//! Tests of how the values and auxiliary data of extensions are saved and loaded.

use super::*;
use crate::save::{Encoder, Options, SavedValue, Writer};
use crate::{Attributes, Item, LoadedValue, Loader, payload};
use values::{ExtensionValue, Field};

const ID: ModuleTypeId = ModuleTypeId::new("ReJSON-RL", 3);

#[derive(Clone, Debug)]
struct Sample(i64, u64, f32, f64, Vec<u8>);

impl ExtensionValue for Sample {
    fn module_type(&self) -> ModuleTypeId {
        ID
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        write(Field::Signed(self.0));
        write(Field::Unsigned(self.1));
        write(Field::Float(self.2));
        write(Field::Double(self.3));
        write(Field::Bytes(&self.4));
    }

    fn heap_bytes(&self) -> usize {
        self.4.capacity()
    }
}

const SAMPLE: DataType = DataType::new(ID, |fields, _| {
    let signed = fields.signed()?;
    let unsigned = fields.unsigned()?;
    let float = fields.float()?;
    let double = fields.double()?;
    Ok(ExtensionRef::new(Sample(signed, unsigned, float, double, fields.bytes()?)))
});

/// Stops before the last field.
const SHORT: DataType = DataType::new(ID, |fields, _| fields.signed().map(|_| sample(b"")));

/// Expects another first field.
const MISMATCHED: DataType = DataType::new(ID, |fields, _| fields.bytes().map(|_| sample(b"")));

const OLDER: DataType = DataType { id: ModuleTypeId::new("ReJSON-RL", 2), ..SAMPLE };

fn sample(bytes: &[u8]) -> ExtensionRef {
    ExtensionRef::new(Sample(-1, 5, 1.0, 2.0, bytes.to_vec()))
}

fn policy(types: &'static [DataType], keeps_unknown: bool) -> ModulePolicy {
    ModulePolicy { keeps_unknown, value_types: types, aux_types: types }
}

/// Returns a snapshot with the value as the key `a`, followed by the string `b`.
fn snapshot(value: &ExtensionRef, has_aux: bool) -> Vec<u8> {
    let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
    if has_aux {
        writer.extension_aux(value).unwrap();
    }
    let mut out = Vec::new();
    let attributes = Attributes::default();
    let mut encoder = Encoder::new(true);
    encoder.encode_key(&mut out, b"a", SavedValue::Extension(value), &attributes);
    encoder.encode_key(&mut out, b"b", SavedValue::String(crate::StringRef::Int(1)), &attributes);
    writer.records(&out).unwrap();
    writer.finish().unwrap()
}

fn items(bytes: &[u8], policy: ModulePolicy) -> Result<Vec<Item>, crate::LoadError> {
    let mut loader = Loader::new(bytes).keep_modules(policy);
    std::iter::from_fn(|| loader.next_item().transpose()).collect()
}

fn values(bytes: &[u8], policy: ModulePolicy) -> Vec<LoadedValue> {
    let value = |item| if let Item::Key(key) = item { Some(key.value) } else { None };
    items(bytes, policy).unwrap().into_iter().filter_map(value).collect()
}

#[test]
fn fields_have_the_layout_of_redis_modules() {
    let dumped = payload::dump(&mut Encoder::new(false), SavedValue::Extension(&sample(b"hi")));
    let expected: [&[u8]; 8] = [
        b"\x07",
        b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03",
        b"\x02\x81\xff\xff\xff\xff\xff\xff\xff\xff",
        b"\x02\x05",
        b"\x03\x00\x00\x80\x3f",
        b"\x04\x00\x00\x00\x00\x00\x00\x00\x40",
        b"\x05\x02hi",
        b"\x00",
    ];
    assert_eq!(dumped[..dumped.len() - 10], expected.concat());
    let restored = payload::restore(&dumped, true, policy(&[SAMPLE], false));
    assert_eq!(restored, Ok(LoadedValue::Extension(sample(b"hi"))));
    assert!(payload::restore(&dumped, true, policy(&[OLDER], false)).is_err());
}

#[test]
fn known_types_are_decoded_whether_or_not_unknown_ones_are_kept() {
    for (bytes, keeps_unknown) in [(&b"12"[..], false), (&[b'x'; 5000], true)] {
        let value = sample(bytes);
        let policy = policy(&[SAMPLE], keeps_unknown);
        let saved = snapshot(&value, true);
        assert_eq!(items(&saved, policy).unwrap()[0], Item::ExtensionAux(value.clone()));
        assert_eq!(values(&saved, policy), [LoadedValue::Extension(value), LoadedValue::Int(1)]);
    }
}

#[test]
fn a_newer_encoding_is_retained_as_opaque() {
    let saved = snapshot(&sample(b"hi"), true);
    let policy = policy(&[OLDER], true);
    assert!(matches!(items(&saved, policy).unwrap()[0], Item::ModuleData(_)));
    assert!(matches!(values(&saved, policy)[..], [LoadedValue::Opaque(_), LoadedValue::Int(1)]));
}

#[test]
fn a_rejected_value_loses_only_its_key_and_rejected_aux_data_fails_the_load() {
    for types in [&[SHORT], &[MISMATCHED]] {
        let loaded = values(&snapshot(&sample(b"hi"), false), policy(types, true));
        assert!(matches!(loaded[..], [LoadedValue::Unreadable(_), LoadedValue::Int(1)]));
        assert!(items(&snapshot(&sample(b"hi"), true), policy(types, true)).is_err());
    }
}

#[test]
fn every_truncation_is_an_error() {
    let saved = snapshot(&sample(b"hi"), true);
    for len in 0..saved.len() {
        assert!(items(&saved[..len], policy(&[SAMPLE], true)).is_err(), "{len}");
    }
}
