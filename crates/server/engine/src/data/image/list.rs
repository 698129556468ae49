//! Loading, saving and digests of lists.

use super::{BadValue, Image};
use conf::Settings;
use rdb::{ListNode, LoadedNode, SavedValue};
use structures::listpack::Listpack;
use values::digest::ValueDigest;
use values::list::{End, Part};
use values::{List, ListLimits, ListRef, Value};

/// Returns the limits for list nodes.
pub(super) fn limits(settings: &Settings) -> ListLimits {
    ListLimits {
        size: settings.list_max_listpack_size.get(),
        compress_depth: settings.list_compress_depth.size(),
        long_bytes_min: 0,
    }
}

/// Builds a list from `nodes`.
pub(super) fn build(nodes: Vec<LoadedNode>, limits: ListLimits) -> Result<List, BadValue> {
    let mut list = List::default();
    add(&mut list, nodes, limits);
    if list.is_empty() { Err(BadValue::Empty) } else { Ok(list) }
}

/// Appends `nodes` to `list`.
pub(super) fn add(list: &mut List, nodes: Vec<LoadedNode>, limits: ListLimits) {
    for node in nodes {
        match node {
            LoadedNode::Packed(bytes) => list.push_listpack(Listpack::of(&bytes), limits),
            LoadedNode::Elements(elements) => {
                for element in elements {
                    list.push(End::Right, &element, limits);
                }
            }
        }
    }
}

impl Image for List {
    fn saved<'a>(list: ListRef<'a>) -> SavedValue<'a>
    where
        Self: 'a,
    {
        let node = |part| match part {
            Part::Listpack(bytes) => ListNode::Packed(bytes.into()),
            Part::Long(bytes) => ListNode::Plain(bytes),
        };
        SavedValue::List(list.parts().into_iter().map(node).collect())
    }

    fn encoding(list: ListRef<'_>) -> &'static str {
        list.encoding()
    }

    fn digest(list: ListRef<'_>, begun: ValueDigest) -> ValueDigest {
        let mut buffer = itoa::Buffer::new();
        let mut digest = begun;
        list.walk(0, |item| {
            digest = digest.part(item.bytes(&mut buffer));
            true
        });
        digest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::image::tests::check;

    #[test]
    fn redis_payloads_round_trip() {
        let digest = "d534d326d9b263d7a054399474d03e9f0248dd95";
        check("120102141400000004008161020101c12c028361626304ff0a005d85e0aff88fd21e", digest, true);
        // Three elements in two nodes become one listpack, as in newer Redis releases.
        let digest = "8bf72d812571eea9b927f3c11beb0c4165a6ff89";
        let two = "1202020d0d0000000200816102816202ff020a0a0000000100816302ff0a00a60192a8f736b5c0";
        check(two, digest, false);
    }

    #[test]
    fn empty_list_is_rejected() {
        assert_eq!(build(Vec::new(), ListLimits::default()), Err(BadValue::Empty));
    }
}
