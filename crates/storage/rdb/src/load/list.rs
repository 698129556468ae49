//! Loads lists stored as individual elements, one ziplist, several ziplists, or listpacks and long elements.

use super::{LoadError, LoadedNode, LoadedValue, Loader};
use crate::format::{node, value_type};

impl Loader<'_> {
    pub(super) fn list(&mut self, kind: u8) -> Result<LoadedValue, LoadError> {
        Ok(LoadedValue::List(match kind {
            value_type::LIST => vec![LoadedNode::Elements(self.strings()?)],
            value_type::LIST_ZIPLIST => vec![LoadedNode::Packed(self.ziplist()?)],
            _ => {
                let (count, mut nodes) = self.count()?;
                for _ in 0..count {
                    let node = self.node(kind)?;
                    self.push_element(&mut nodes, node, LoadedValue::List);
                }
                nodes
            }
        }))
    }

    fn node(&mut self, kind: u8) -> Result<LoadedNode, LoadError> {
        if kind == value_type::LIST_QUICKLIST {
            return self.ziplist().map(LoadedNode::Packed);
        }
        match self.source.length()? {
            node::PLAIN => Ok(LoadedNode::Elements(vec![self.bytes()?])),
            node::PACKED => self.pack().map(LoadedNode::Packed),
            _ => {
                self.unreadable("an unknown kind of list node");
                self.skip_string().map(|()| LoadedNode::Elements(Vec::new()))
            }
        }
    }
}
