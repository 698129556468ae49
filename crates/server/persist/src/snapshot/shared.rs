//! Large lists, streams, arrays and module values, which are shared copy-on-write. The scan takes references to their parts
//! under the shard lock, and the scan thread writes them without the lock. A writer copies each node, block or slice that it
//! modifies, once per scan. Overwritten or deleted data stays in memory until it has been written.

use super::cold;
use engine::data::image;
use keyspace::{DbId, Entry};
use rdb::format::value_type;
use rdb::{Attributes, Encoder, ListNode, StreamImage};
use std::io;
use std::sync::Arc;
use structures::ValueMut;
use values::chunks::catch_read_error;
use values::list::{Part, SharedNodes};
use values::stream::{StoredBlock, StreamId};
use values::{Array, ExtensionRef, Object, Opaque, Shared};

/// The number of encoded bytes that are buffered before they are written to the sink.
const PART_BYTES: usize = 64 << 10;

/// A pending record whose value is shared copy-on-write.
#[derive(Debug)]
pub(super) struct SharedRecord {
    pub(super) db: DbId,
    key: Box<[u8]>,
    attributes: Attributes,
    value: Value,
    /// The number of bytes that were copied for this record.
    pub(super) copied_bytes: usize,
    /// The number of existing bytes that only this record may be keeping alive.
    pub(super) retained_bytes: usize,
}

#[derive(Debug)]
enum Value {
    List(SharedNodes),
    /// The shared blocks, and a copy of everything else, mainly the consumer groups.
    Stream(Vec<(StreamId, Shared<StoredBlock>)>, Box<StreamImage>),
    Array(Box<Array>),
    Module(Arc<Opaque>),
    Extension(ExtensionRef),
}

impl SharedRecord {
    /// Returns a reference to the value of `entry`, if it is large and its type supports sharing.
    pub(super) fn of(db: DbId, entry: &mut Entry, attributes: Attributes) -> Option<SharedRecord> {
        let (value, copied_bytes, retained_bytes) = match entry.value_mut() {
            ValueMut::Boxed(object) if object.is_large() => {
                let bytes = object.heap_bytes();
                let (value, copied_bytes) = match object {
                    Object::List(list) => (Value::List(list.share()?), 0),
                    Object::Stream(stream) => {
                        let rest = Box::new(image::stream_rest(stream));
                        (Value::Stream(stream.share(), rest), stream.groups_bytes())
                    }
                    Object::Array(array) => (Value::Array(array.clone()), 0),
                    Object::Module(value) => (Value::Module(Arc::clone(value)), 0),
                    Object::Extension(value) => (Value::Extension(value.clone()), 0),
                    Object::Text(_)
                    | Object::Set(_)
                    | Object::Hash(_)
                    | Object::SortedSet(_)
                    | Object::Stub(_) => {
                        return None;
                    }
                };
                (value, copied_bytes, bytes - copied_bytes)
            }
            _ => return None,
        };
        Some(SharedRecord {
            db,
            key: entry.key().into(),
            attributes,
            value,
            copied_bytes,
            retained_bytes,
        })
    }

    /// Writes the record part by part.
    ///
    /// # Errors
    /// Returns any error from `write`, or from reading the parts that are on disk.
    pub(super) fn write(
        &self,
        encoder: &mut Encoder,
        write: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        catch_read_error(|| self.write_parts(encoder, write))
            .map_err(|error| cold::unreadable(&error))?
    }

    fn write_parts(
        &self,
        encoder: &mut Encoder,
        mut write: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut out = Vec::new();
        let mut flush_from = |out: &mut Vec<u8>, least: usize| {
            if out.len() >= least {
                write(out)?;
                out.clear();
            }
            io::Result::Ok(())
        };
        match &self.value {
            Value::Module(value) => {
                encoder.begin_opaque(&mut out, value.kind(), &self.key, &self.attributes);
                flush_from(&mut out, 0)?;
                return write(value.bytes());
            }
            Value::Extension(value) => {
                encoder.begin_opaque(&mut out, value_type::MODULE, &self.key, &self.attributes);
                let mut result = Ok(());
                encoder.push_extension(&mut out, value, &mut |out| match result {
                    Ok(()) => result = flush_from(out, PART_BYTES),
                    Err(_) => out.clear(),
                });
                result?;
            }
            Value::Array(array) => {
                encoder.begin_opaque(&mut out, value_type::ARRAY, &self.key, &self.attributes);
                let mut result = Ok(());
                encoder.push_array(&mut out, array, &mut |out| match result {
                    Ok(()) => result = flush_from(out, PART_BYTES),
                    Err(_) => out.clear(),
                });
                result?;
            }
            Value::List(nodes) => {
                let parts = nodes.parts();
                encoder.begin_list(&mut out, &self.key, parts.len(), &self.attributes);
                for part in parts {
                    let node = match part {
                        Part::Listpack(bytes) => ListNode::Packed(bytes.into()),
                        Part::Long(bytes) => ListNode::Plain(bytes),
                    };
                    encoder.push_node(&mut out, &node);
                    flush_from(&mut out, PART_BYTES)?;
                }
            }
            Value::Stream(blocks, rest) => {
                encoder.begin_stream(&mut out, &self.key, blocks.len(), rest, &self.attributes);
                for (id, block) in blocks {
                    let id = rdb::StreamId { ms: id.ms, seq: id.seq };
                    encoder.push_block(&mut out, id, &block.to_listpack());
                    flush_from(&mut out, PART_BYTES)?;
                }
                encoder.end_stream(&mut out, rest);
            }
        }
        flush_from(&mut out, 0)
    }
}
