//! The RDB form of a document, the module type `ReJSON-RL`.
//!
//! ```text
//! version 0  a tree of fields: a type code, then a scalar, or a count and the items
//! version 2  the JSON text, a count, and two strings of index data if the count is not 0
//! version 3  the JSON text
//! version 4  CBOR (Redis 8.8)
//! ```
//!
//! Version 3 is written, which every Redis with JSON 2.0 or later reads, unless the document has a typed array.

use crate::cbor;
use crate::document::Document;
use crate::number::Number;
use crate::packed::{self, Shape};
use crate::value::{DEPTH_LIMIT, Value};
use rdb::{DataType, DecodeError, FieldReader, InlineForm, Member, MemberForm, Merging};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, RelocationStep};

const TEXT: ModuleTypeId = ModuleTypeId::new("ReJSON-RL", 3);
const BINARY: ModuleTypeId = ModuleTypeId::new("ReJSON-RL", 4);

pub(crate) const TYPE: DataType = DataType {
    inline: Some(InlineForm {
        bytes: |value| value.get::<Document>()?.packed(),
        boxed: |bytes| ExtensionRef::new(Document::from_packed(bytes.to_vec())),
        expanded_bytes: |bytes| bytes.len() + Value::unpack(bytes).shared_name_bytes(),
    }),
    is_offloadable: true,
    merging: Merging::ByMember(MemberForm { split, join, event: &"json.set" }),
    ..DataType::new(BINARY, load)
};

const INVALID: DecodeError = DecodeError("an invalid JSON document");

impl Document {
    /// Decodes a document from untrusted CBOR.
    ///
    /// # Errors
    /// Returns an error if the input is not one complete item with a JSON equivalent.
    pub fn from_cbor(input: &[u8]) -> Result<Document, DecodeError> {
        cbor::decode(input).map(Document::from_packed)
    }
}

/// The largest document whose text is saved from one buffer, so that it can be compressed.
const CONTIGUOUS_BYTES_MAX: usize = 2 << 20;

impl ExtensionValue for Document {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.relocate_parts(step);
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        if self.root().has_typed_array() { BINARY } else { TEXT }
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        if self.root().has_typed_array() {
            let mut bytes = Vec::with_capacity(self.size());
            cbor::encode(&mut bytes, self.root());
            write(Field::Bytes(&bytes));
        } else if self.size() > CONTIGUOUS_BYTES_MAX {
            write(Field::Generated(values::Generator(&|sink| self.root().print_in_parts(sink))));
        } else {
            write(Field::Bytes(&self.root().to_json()));
        }
    }

    fn heap_bytes(&self) -> usize {
        self.size()
    }
}

/// Returns the names and values of an object as JSON text.
fn split(value: &ExtensionRef) -> Option<Vec<Member>> {
    let root = value.get::<Document>()?.root();
    let members = root.object().filter(|_| !root.has_typed_array())?.items();
    Some(members.map(|(name, value)| (Value::String(name).to_json(), value.to_json())).collect())
}

fn join(members: &[Member]) -> Option<ExtensionRef> {
    let members: Vec<Vec<u8>> =
        members.iter().map(|(name, text)| [name, &b":"[..], text].concat()).collect();
    let text = String::from_utf8([b"{", &members.join(&b',')[..], b"}"].concat()).ok()?;
    Document::parse(&text, None).ok().map(ExtensionRef::new)
}

fn load(fields: &mut FieldReader<'_>, version: u16) -> Result<ExtensionRef, DecodeError> {
    Ok(ExtensionRef::new(match version {
        0 => {
            let mut out = Vec::new();
            load_tree(fields, &mut out, 1)?;
            Document::from_packed(out)
        }
        2 | 3 => {
            let text = load_text(fields)?;
            if version == 2 && fields.unsigned()? > 0 {
                fields.bytes().and_then(|_| fields.bytes())?;
            }
            Document::parse(&text, None).map_err(|_| INVALID)?
        }
        4 => Document::from_cbor(&fields.bytes()?)?,
        _ => return Err(DecodeError("a JSON document in an unknown encoding")),
    }))
}

fn load_text(fields: &mut FieldReader<'_>) -> Result<String, DecodeError> {
    String::from_utf8(fields.bytes()?).map_err(|_| INVALID)
}

fn load_tree(
    fields: &mut FieldReader<'_>,
    out: &mut Vec<u8>,
    depth: usize,
) -> Result<(), DecodeError> {
    const OBJECT: u64 = 0x20;
    const ARRAY: u64 = 0x40;
    const MEMBER: u64 = 0x80;
    match fields.unsigned()? {
        0x01 => packed::push_value(out, Value::Null),
        0x02 => packed::push_string(out, load_text(fields)?.as_bytes()),
        0x04 => {
            let number = Some(fields.double()?).filter(|number| number.is_finite());
            packed::push_number(out, Number::Float(number.ok_or(INVALID)?));
        }
        0x08 => packed::push_number(out, Number::Integer(fields.signed()?)),
        0x10 => packed::push_value(out, Value::Bool(fields.bytes()?.starts_with(b"1"))),
        code @ (OBJECT | ARRAY) if depth < DEPTH_LIMIT => {
            let count = usize::try_from(fields.unsigned()?).map_err(|_| INVALID)?;
            let start = packed::open(out);
            for _ in 0..count {
                if code == OBJECT {
                    (fields.unsigned()? == MEMBER).then_some(()).ok_or(INVALID)?;
                    packed::push_name(out, load_text(fields)?.as_bytes());
                }
                load_tree(fields, out, depth + 1)?;
            }
            if code == OBJECT {
                packed::close_object(out, start, count);
            } else {
                packed::close(out, start, Shape::Array, count);
            }
        }
        _ => return Err(INVALID),
    }
    Ok(())
}
