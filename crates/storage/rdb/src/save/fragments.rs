//! Encodes records incrementally: a header with the number of parts, the parts, and a trailer for streams. The
//! encodings are the same as for complete values.

use super::collection::{push_count, push_time_if_any};
use super::{Encoder, ListNode, push_length};
use crate::format::{Attributes, Dialect, node, value_type};
use base::Millis;
use values::Kind;
use values::fragment::{CollectionHeader, Fragment};

impl Encoder {
    /// Appends the header of a value. It must be followed by the number of members in `outline`, in any order
    /// ([`Encoder::push_fragment`]), or by a [`super::LongText`] for a string. In a hash with field expiry, no field
    /// may expire before the time in `outline`.
    pub fn begin_fragments(
        &mut self,
        out: &mut Vec<u8>,
        key: &[u8],
        outline: CollectionHeader,
        attributes: &Attributes,
    ) {
        let kind = match (outline.kind, outline.soonest) {
            (Kind::String, _) => value_type::STRING,
            (Kind::SortedSet, _) => value_type::ZSET_2,
            (Kind::Hash, None) => value_type::HASH,
            (Kind::Hash, Some(_)) if self.dialect == Dialect::Valkey => value_type::VALKEY_HASH,
            (Kind::Hash, Some(_)) => value_type::HASH_METADATA,
            _ => value_type::SET,
        };
        self.begin_key(out, kind, key, attributes);
        if let (value_type::HASH_METADATA, Some(Millis(soonest))) = (kind, outline.soonest) {
            out.extend_from_slice(&soonest.to_le_bytes());
        }
        if outline.kind != Kind::String {
            push_count(out, outline.len);
        }
    }

    /// Appends a fragment. The expiry times of set and sorted set members follow the record
    /// ([`Encoder::encode_member_expiry`]).
    pub fn push_fragment(
        &mut self,
        out: &mut Vec<u8>,
        fragment: Fragment<'_>,
        outline: CollectionHeader,
    ) {
        match fragment {
            // String chunks are encoded together by `LongText`.
            Fragment::Chunk(..) => {}
            Fragment::Member(member, _) => self.push_bytes(out, member),
            Fragment::Scored(member, score, _) => {
                self.push_bytes(out, member);
                out.extend_from_slice(&score.to_le_bytes());
            }
            Fragment::Field(field, value, at) => {
                let is_valkey = self.dialect == Dialect::Valkey;
                if let Some(Millis(soonest)) = outline.soonest.filter(|_| !is_valkey) {
                    push_length(out, at.map_or(0, |Millis(at)| at.saturating_sub(soonest) + 1));
                }
                self.push_bytes(out, field);
                self.push_bytes(out, value);
                if is_valkey && outline.soonest.is_some() {
                    push_time_if_any(out, at);
                }
            }
        }
    }

    /// Appends the header of a list whose nodes follow ([`Encoder::push_node`]).
    pub fn begin_list(
        &mut self,
        out: &mut Vec<u8>,
        key: &[u8],
        nodes: usize,
        attributes: &Attributes,
    ) {
        self.begin_key(out, value_type::LIST_QUICKLIST_2, key, attributes);
        push_count(out, nodes);
    }

    /// Appends a node of a list.
    pub fn push_node(&mut self, out: &mut Vec<u8>, node: &ListNode<'_>) {
        let (kind, bytes) = match node {
            ListNode::Packed(bytes) => (node::PACKED, bytes),
            ListNode::Plain(bytes) => (node::PLAIN, bytes),
        };
        push_length(out, kind);
        self.push_bytes(out, bytes);
    }

    /// Appends the header of a stream. Its blocks ([`Encoder::push_block`]) and its trailer follow.
    pub fn begin_stream(
        &mut self,
        out: &mut Vec<u8>,
        key: &[u8],
        blocks: usize,
        stream: &crate::StreamImage,
        attributes: &Attributes,
    ) {
        self.begin_key(out, stream.kind(self.dialect), key, attributes);
        push_count(out, blocks);
    }

    /// Appends the header of an array, opaque value or extension value with the RDB type `kind`. Its bytes follow.
    pub fn begin_opaque(
        &mut self,
        out: &mut Vec<u8>,
        kind: u8,
        key: &[u8],
        attributes: &Attributes,
    ) {
        self.begin_key(out, kind, key, attributes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::save::{SavedField, SavedValue};
    use structures::Item;

    fn outline(kind: Kind, soonest: Option<u64>) -> CollectionHeader {
        CollectionHeader { kind, len: 2, soonest: soonest.map(Millis) }
    }

    /// Incremental encoding produces the same bytes as encoding the complete value.
    #[test]
    fn fragments_match_the_complete_encoding() {
        let attributes = Attributes { expire_at: Some(Millis(77)), ..Attributes::default() };
        let a = Item::Bytes(b"a");
        let b = Item::Int(12);
        let at = Some(Millis(500));
        let fields = [
            SavedField { field: a, value: b, expire_at: at },
            SavedField { field: b, value: a, expire_at: None },
        ];
        let rows = || -> [(SavedValue<'_>, CollectionHeader, [Fragment<'_>; 2]); 4] {
            [
                (
                    SavedValue::SortedSet(2, Box::new([(b, 2.5), (a, -1.0)].into_iter())),
                    outline(Kind::SortedSet, None),
                    [Fragment::Scored(b"12", 2.5, None), Fragment::Scored(b"a", -1.0, at)],
                ),
                (
                    SavedValue::Hash(2, Box::new([(a, b), (b, a)].into_iter())),
                    outline(Kind::Hash, None),
                    [Fragment::Field(b"a", b"12", None), Fragment::Field(b"12", b"a", None)],
                ),
                (
                    SavedValue::ExpiringHash(fields.to_vec()),
                    outline(Kind::Hash, Some(500)),
                    [Fragment::Field(b"a", b"12", at), Fragment::Field(b"12", b"a", None)],
                ),
                (
                    SavedValue::Set(2, Box::new([a, b].into_iter())),
                    outline(Kind::Set, None),
                    [Fragment::Member(b"a", None), Fragment::Member(b"12", at)],
                ),
            ]
        };
        let rows =
            [Dialect::Redis, Dialect::Valkey].map(|dialect| rows().map(|row| (dialect, row)));
        for (dialect, (value, outline, fragments)) in rows.into_iter().flatten() {
            let mut encoder = Encoder::new(true).with_dialect(dialect);
            let mut whole = Vec::new();
            let mut parts = Vec::new();
            encoder.encode_key(&mut whole, b"key", value, &attributes);
            encoder.begin_fragments(&mut parts, b"key", outline, &attributes);
            for fragment in fragments {
                encoder.push_fragment(&mut parts, fragment, outline);
            }
            assert_eq!(parts, whole, "{outline:?}");
        }
    }
}
