//! The value and expiry of a key as DUMP returns them, and their comparison across products.
//!
//! Equal values can have different payloads, which depend on the encoding and on the order of a hash table. Payloads that
//! differ are therefore decoded and compared by a digest of their contents.

mod document;

use crate::event::Method;
use base::Millis;
use engine::data::image::{self, Limits};
use json::Document;
use rdb::format::value_type;
use rdb::{LoadedValue, StreamId, StreamImage};
use std::fmt;
use values::digest::{Digest, ValueDigest};
use values::{Kind, ModuleTypeId};

/// The length of the version and checksum at the end of a payload.
const FOOTER_BYTES: usize = 10;
/// What expires within this time may be absent on one side, because the two are read at different moments and have their
/// own clocks.
const EXPIRY_MARGIN: Millis = Millis(1_000);
/// The bytes of a `HyperLogLog` that cache its cardinality. A read updates them.
const CACHED_CARDINALITY: std::ops::Range<usize> = 8..16;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    pub(crate) db: u32,
    pub(crate) name: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) payload: Vec<u8>,
    pub(crate) expire_at: Option<Millis>,
    /// Whether `expire_at` was derived from a time to live, because the server has no PEXPIRETIME.
    pub(crate) is_expiry_estimated: bool,
}

/// How a key on the destination differs from the origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Difference {
    Missing,
    Extra,
    Value,
    /// The entries of a stream are equal, but its last ID or its consumer groups are not.
    StreamState,
    /// The value has a module type whose serialization depends on chance or on its history.
    ModuleValue,
    /// Two JSON documents differ only in the values of floats.
    Floats,
    /// Two JSON documents differ only as Redis changes one that it loads: in the last digit of floats, or the width of their arrays.
    FloatFormat,
    Expiry(Option<Millis>, Option<Millis>),
}

impl Difference {
    /// Returns whether following the changes with `method` can cause this difference, which copying the key again removes.
    pub(crate) fn is_expected(self, method: Method) -> bool {
        use Difference::{FloatFormat, Floats, ModuleValue, StreamState};
        match method {
            Method::Replication => matches!(self, ModuleValue | Floats | FloatFormat),
            Method::Tracking | Method::Notifications => self == StreamState,
            Method::Comparison => false,
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |at: &Option<Millis>| at.map_or("none".to_owned(), |at| at.0.to_string());
        match self {
            Difference::Missing => out.write_str("missing from the copy"),
            Difference::Extra => out.write_str("exists only in the copy"),
            Difference::Value | Difference::ModuleValue => out.write_str("the value differs"),
            Difference::Floats | Difference::FloatFormat => {
                out.write_str("floating-point numbers in the document differ")
            }
            Difference::StreamState => out.write_str("the last ID or the consumer groups differ"),
            Difference::Expiry(original, copy) => {
                write!(out, "the expiry is {} instead of {} (Unix ms)", time(copy), time(original))
            }
        }
    }
}

/// The contents of a value.
#[derive(Debug, PartialEq, Eq)]
struct Contents {
    elements: Digest,
    /// What the digest of `DEBUG DIGEST-VALUE` omits: expiries of members, and the state of a stream.
    metadata: Digest,
}

impl Record {
    pub(crate) fn is_stream(&self) -> bool {
        use value_type::{STREAM, STREAM_2, STREAM_3, STREAM_4, STREAM_5};
        matches!(self.payload.first(), Some(&(STREAM | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5)))
    }

    pub(crate) fn is_time_series(&self) -> bool {
        self.module().is_some_and(|name| name == "TSDB-TYPE")
    }

    /// Returns the name of the module type, whose ID follows the type as a length of 64 bits.
    fn module(&self) -> Option<String> {
        let [value_type::MODULE, _, id @ ..] = &self.payload[..] else { return None };
        Some(ModuleTypeId(u64::from_be_bytes(*id.first_chunk()?)).name())
    }

    fn body(&self) -> &[u8] {
        &self.payload[..self.payload.len().saturating_sub(FOOTER_BYTES)]
    }

    fn decode(&self) -> Option<LoadedValue> {
        let policy =
            rdb::ModulePolicy { keeps_unknown: true, ..bundle::registry().module_policy() };
        rdb::restore(&self.payload, false, policy).ok()
    }

    /// Returns the contents without the members that expire by `horizon`.
    fn contents(&self, horizon: Millis) -> Result<Contents, image::BadValue> {
        let mut value = self.decode().ok_or(image::BadValue::Damaged("an unknown format"))?;
        let metadata = normalize(&mut value, horizon).finish(false);
        if let Some(elements) = unordered_elements(&value) {
            return Ok(Contents { elements, metadata });
        }
        let entry = image::entry(b"", value, None, &Limits::default())?.entry;
        let start = ValueDigest::new(Kind::of_tag(entry.tag()).0);
        let elements = image::digest(start, &entry, rdb::DataTypes::default()).finish(false);
        Ok(Contents { elements, metadata })
    }

    /// Returns the record of a set or sorted set without the expiries of its members, if it has any.
    fn without_member_expiry(&self) -> Option<Record> {
        let value = self.decode().filter(has_member_expiry)?;
        let entry = image::entry(b"", value, None, &Limits::default()).ok()?.entry;
        let value = image::saved(&entry, rdb::DataTypes::default());
        let payload = rdb::payload::dump(&mut rdb::Encoder::new(false), value);
        Some(Record { payload, ..*self })
    }

    fn expires_by(&self, horizon: Millis) -> bool {
        self.expire_at.is_some_and(|at| at <= horizon)
            || self.contents(horizon) == Err(image::BadValue::Empty)
    }
}

fn has_member_expiry(value: &LoadedValue) -> bool {
    matches!(value, LoadedValue::ExpiringSet(_) | LoadedValue::ExpiringSortedSet { .. })
}

/// Returns the digest of the elements if that of `DEBUG DIGEST-VALUE` is unsuitable: it covers every gap of a sparse array, and
/// the saved form of an extension's value.
fn unordered_elements(value: &LoadedValue) -> Option<Digest> {
    let mut digest = ValueDigest::new(Kind::Module);
    let mut add = |parts: &[&[u8]]| digest = digest.unordered(parts);
    match value {
        LoadedValue::Array { elements, .. } => {
            for (index, element) in elements {
                add(&[&index.to_be_bytes(), element]);
            }
        }
        LoadedValue::Extension(value) if value.each_element(&mut add) => {}
        _ => return None,
    }
    Some(digest.finish(false))
}

/// Removes the parts of `value` that may differ between equal keys, and returns the digest of its metadata.
fn normalize(value: &mut LoadedValue, horizon: Millis) -> ValueDigest {
    let digest = ValueDigest::new(Kind::String);
    let is_live = |at: Option<Millis>| at.is_none_or(|at| at > horizon);
    let with_expiry = |digest: ValueDigest, name: &[u8], at: Option<Millis>| match at {
        Some(at) => digest.unordered(&[name, &at.0.to_be_bytes()]),
        None => digest,
    };
    match value {
        LoadedValue::String(bytes) if bytes.starts_with(b"HYLL") => {
            bytes.get_mut(CACHED_CARDINALITY).unwrap_or_default().fill(0);
            digest
        }
        LoadedValue::Hash(fields) => {
            fields.retain(|field| is_live(field.expire_at));
            fields.iter().fold(digest, |digest, one| with_expiry(digest, &one.field, one.expire_at))
        }
        LoadedValue::ExpiringSet(members) => {
            members.retain(|(_, at)| is_live(*at));
            members.iter().fold(digest, |digest, (member, at)| with_expiry(digest, member, *at))
        }
        LoadedValue::ExpiringSortedSet { members, expiries } => {
            members.retain(|(member, _)| is_live(expiries.get(member).copied()));
            expiries.retain(|_, at| is_live(Some(*at)));
            expiries
                .iter()
                .fold(digest, |digest, (member, at)| with_expiry(digest, member, Some(*at)))
        }
        LoadedValue::Stream(stream) => stream_state(digest, stream),
        LoadedValue::Array { cursor, .. } => digest.part(&cursor.to_be_bytes()),
        _ => digest,
    }
}

/// Adds what determines the entries that consumers receive. Redis does not replicate all times, counters and idle consumers.
fn stream_state(mut digest: ValueDigest, stream: &StreamImage) -> ValueDigest {
    let bytes = |id: StreamId| [id.ms.to_be_bytes(), id.seq.to_be_bytes()].concat();
    digest = digest.part(&bytes(stream.last_id));
    for group in &stream.groups {
        digest = digest.unordered(&[&group.name, &bytes(group.last_id)]);
        let owned = group.consumers.iter().map(|consumer| (&consumer.name[..], &consumer.pending));
        // In Valkey's format, released entries belong to a consumer without a name.
        for (consumer, pending) in owned.chain([(&b""[..], &group.released)]) {
            for id in pending {
                digest = digest.unordered(&[&group.name, consumer, &bytes(*id)]);
            }
        }
    }
    digest
}

/// Compares a key with its copy at the Unix time `now`.
pub(crate) fn compare(
    original: Option<&Record>,
    copy: Option<&Record>,
    now: Millis,
) -> Option<Difference> {
    let horizon = now + EXPIRY_MARGIN;
    let (original, copy) = match (original, copy) {
        (None, None) => return None,
        (Some(only), None) => return (!only.expires_by(horizon)).then_some(Difference::Missing),
        (None, Some(only)) => return (!only.expires_by(horizon)).then_some(Difference::Extra),
        (Some(original), Some(copy)) => (original, copy),
    };
    let is_estimated = original.is_expiry_estimated || copy.is_expiry_estimated;
    let is_same_expiry = match (original.expire_at, copy.expire_at) {
        (Some(one), Some(other)) if is_estimated => one.0.abs_diff(other.0) <= EXPIRY_MARGIN.0,
        (one, other) => one == other,
    };
    let difference =
        (!is_same_expiry).then_some(Difference::Expiry(original.expire_at, copy.expire_at));
    match compare_values(original, copy, horizon) {
        // The caller may accept this difference, so it must not hide another one.
        Some(Difference::FloatFormat) => difference.or(Some(Difference::FloatFormat)),
        value => value.or(difference),
    }
}

fn compare_values(original: &Record, copy: &Record, horizon: Millis) -> Option<Difference> {
    if original.body() == copy.body() {
        return None;
    }
    // KeyDB and earlier releases replicate the expiries of members, but omit them from their payloads.
    if let Some(copy) = copy.without_member_expiry()
        && !original.decode().as_ref().is_some_and(has_member_expiry)
    {
        return compare_values(original, &copy, horizon);
    }
    match (original.contents(horizon), copy.contents(horizon)) {
        (Ok(one), Ok(other)) if one == other => None,
        (Err(image::BadValue::Empty), Err(image::BadValue::Empty)) => None,
        (Ok(one), Ok(other)) if one.elements == other.elements && original.is_stream() => {
            Some(Difference::StreamState)
        }
        _ if original.module().is_some_and(|name| name != "ReJSON-RL") => {
            Some(Difference::ModuleValue)
        }
        _ => Some(compare_documents(original, copy).unwrap_or(Difference::Value)),
    }
}

/// Classifies the difference between two unequal values. Returns `None` unless both are JSON documents.
fn compare_documents(original: &Record, copy: &Record) -> Option<Difference> {
    let decode = |record: &Record| match record.module().and_then(|_| record.decode())? {
        LoadedValue::Extension(value) => value.get::<Document>().cloned(),
        _ => None,
    };
    Some(document::classify(decode(original)?.root(), decode(copy)?.root()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Millis = Millis(1_000_000);

    /// Builds a record from a type and value in the RDB format. The checksum is not read.
    fn record(body: &[u8], version: u8, expire_at: Option<u64>) -> Record {
        let payload = [body, &[version, 0], &[0; 8]].concat();
        Record { payload, expire_at: expire_at.map(Millis), is_expiry_estimated: false }
    }

    /// A hash of Valkey 9 with the field `f`, which expires at `at`.
    fn expiring_field(at: u64) -> Record {
        record(&[b"\x16\x01\x01f\x01v", &at.to_le_bytes()[..]].concat(), 80, None)
    }

    /// A JSON document of less than 64 bytes, as text (`encoding` 3) or as CBOR (4).
    fn json(encoding: u16, contents: &[u8], expire_at: Option<u64>) -> Record {
        let id = ModuleTypeId::new("ReJSON-RL", encoding).0.to_be_bytes();
        let len = u8::try_from(contents.len()).unwrap();
        record(&[b"\x07\x81", &id[..], &[5, len], contents, &[0]].concat(), 12, expire_at)
    }

    #[test]
    fn json_floats_are_distinguished_from_other_differences() {
        use Difference::{FloatFormat, Floats, Value};
        let text = |text: &str| json(3, text.as_bytes(), None);
        // `[1.5,2.5]` as Redis 8.8 stores it, in 16 bits.
        let narrow = json(4, b"\xd8\x54\x44\x00\x3e\x00\x41", None);
        for (original, copy, expected) in [
            (json(4, b"\x82\x01\x02", None), "[1,2]", None),
            (narrow.clone(), "[1.5,2.5]", Some(FloatFormat)),
            (text("[0.9238829120510785]"), "[0.9238829120510784]", Some(FloatFormat)),
            (text("[0.9238829120510785]"), "[0.92388291205108]", Some(Floats)),
            (narrow, "[1.5,2.6]", Some(Floats)),
            (text("[1.5]"), "[-1.5]", Some(Floats)),
            (text("[1.5,1]"), "[2.5,2]", Some(Value)),
            (text("[1.0]"), "[1]", Some(Value)),
            (text("[1.5]"), "[1.5,1.5]", Some(Value)),
            (text("[]"), "{}", Some(Value)),
            (text(r#"{"a":1.5}"#), r#"{"b":1.5}"#, Some(Value)),
            (text(r#"{"a":1,"b":1}"#), r#"{"b":1,"a":1}"#, Some(Value)),
            (text(r#"{"a":"x"}"#), r#"{"a":"y"}"#, Some(Value)),
        ] {
            assert_eq!(compare(Some(&original), Some(&text(copy)), NOW), expected, "{copy}");
        }
    }

    #[test]
    fn a_float_format_does_not_hide_an_expiry() {
        let original = json(3, b"0.9238829120510785", Some(9_000_000));
        let copy = json(3, b"0.9238829120510784", None);
        let expected = Difference::Expiry(original.expire_at, None);
        assert_eq!(compare(Some(&original), Some(&copy), NOW), Some(expected));
    }

    #[test]
    fn only_replayed_commands_explain_other_floats() {
        for difference in [Difference::Floats, Difference::FloatFormat] {
            assert!(difference.is_expected(Method::Replication));
            assert!(!difference.is_expected(Method::Tracking));
        }
        assert!(!Difference::Value.is_expected(Method::Replication));
    }

    #[test]
    fn member_expiry_is_compared_if_the_original_shows_it() {
        let set = b"\x02\x01\x01m".to_vec();
        let sorted_set = [b"\x05\x01\x01m", &1.5_f64.to_le_bytes()[..]].concat();
        for value in [set, sorted_set] {
            let expiring = |at: &str| {
                let fields = b"\xfa\x13keydb-subexpire-key\x01m\xfa\x14keydb-subexpire-when\x07";
                record(&[&value, &fields[..], at.as_bytes()].concat(), 10, None)
            };
            let plain = record(&value, 10, None);
            let differs = Some(Difference::Value);
            assert_eq!(compare(Some(&plain), Some(&expiring("9000000")), NOW), None);
            assert_eq!(compare(Some(&expiring("9000000")), Some(&plain), NOW), differs);
            assert_eq!(
                compare(Some(&expiring("9000000")), Some(&expiring("9000001")), NOW),
                differs
            );
            assert_eq!(compare(Some(&expiring("1000001")), None, NOW), None);
        }
    }

    #[test]
    fn encodings_and_order_do_not_matter() {
        let table = record(b"\x02\x02\x012\x011", 10, None);
        let intset = record(b"\x0b\x0c\x02\0\0\0\x02\0\0\0\x01\0\x02\0", 11, None);
        let other = record(b"\x02\x02\x012\x013", 10, None);
        let list = record(b"\x01\x02\x012\x011", 10, None);
        assert_eq!(compare(Some(&table), Some(&intset), NOW), None);
        assert_eq!(compare(Some(&other), Some(&intset), NOW), Some(Difference::Value));
        assert_eq!(compare(Some(&table), Some(&list), NOW), Some(Difference::Value));
    }

    #[test]
    fn expiries_are_compared_exactly_unless_one_is_estimated() {
        let text = |at| record(b"\0\x01v", 10, at);
        let later = text(Some(9_000_000));
        let off = text(Some(9_000_001));
        let expected = Difference::Expiry(later.expire_at, off.expire_at);
        assert_eq!(compare(Some(&later), Some(&off), NOW), Some(expected));
        let estimated = Record { is_expiry_estimated: true, ..later.clone() };
        assert_eq!(compare(Some(&estimated), Some(&off), NOW), None);
        assert!(compare(Some(&estimated), Some(&text(None)), NOW).is_some());
        let one = expiring_field(9_000_000);
        let other = expiring_field(9_000_001);
        assert_eq!(compare(Some(&one), Some(&other), NOW), Some(Difference::Value));
    }

    #[test]
    fn only_what_is_about_to_expire_may_be_absent() {
        let text = |at| record(b"\0\x01v", 10, Some(at));
        for (record, expected) in [
            (text(NOW.0 + 5), None),
            (expiring_field(NOW.0 + 5), None),
            (text(NOW.0 + 5_000), Some(Difference::Missing)),
            (expiring_field(NOW.0 + 5_000), Some(Difference::Missing)),
        ] {
            assert_eq!(compare(Some(&record), None, NOW), expected);
            assert_eq!(compare(None, Some(&record), NOW), expected.map(|_| Difference::Extra));
        }
    }
}
