//! Reads a snapshot with a pull parser over any `io::Read`.
//!
//! The loader reads from its input only when it needs another byte, so the input can be a socket that carries other
//! data after the snapshot. [`Loader::into_rest`] returns any bytes read past the end. Items are returned in file
//! order, and each key includes its attributes. The end of the snapshot is reported only after the checksum has been
//! verified. A snapshot that Valkey has compressed as a whole is decompressed transparently.

mod array;
mod bitmap;
mod collection;
mod envelope;
mod fields;
mod hash;
mod list;
mod member_expiry;
mod module;
mod parts;
mod piece;
mod record;
mod sorted_set;
mod source;
mod span;
mod stream;
mod string;
mod template;
mod ziplist;

use crate::extension::ModulePolicy;
use crate::format::{self, Attributes, opcode};
use crate::stream::StreamImage;
use base::Millis;
use envelope::Decompressor;
pub use fields::{CLUSTER_DATABASES, Fields};
pub use hash::HashField;
pub use member_expiry::MemberExpiry;
pub use module::ModuleData;
use parts::PartSink;
pub use piece::{Piece, RawKeys};
use record::unsupported;
use source::Source;
use std::collections::BTreeMap;
use std::{io, mem};
use structures::lzf::LzfError;
use template::Templates;
use values::{ExtensionRef, Opaque};

/// The maximum string length, which is the most that an entry can store. The server that wrote the snapshot may have
/// used any `proto-max-bulk-len`.
pub const STRING_LEN_MAX: u64 = structures::KEY_BYTES_MAX as u64;

/// One item of a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// An auxiliary field, such as `redis-ver` or `repl-id`. Callers must ignore unknown fields.
    Aux {
        /// The name.
        key: Vec<u8>,
        /// The value; numbers are decimal.
        value: Vec<u8>,
    },
    /// Selects the database of the following keys.
    SelectDb(u32),
    /// The expected size of the database. This is a hint and may be wrong.
    ResizeDb {
        /// The number of keys.
        keys: u64,
        /// The number of keys with an expiry.
        expires: u64,
    },
    /// The expected size of a slot. This is a hint and may be wrong.
    SlotInfo {
        /// The number of the slot.
        slot: u64,
        /// The number of keys.
        keys: u64,
        /// The number of keys with an expiry.
        expires: u64,
    },
    /// The code of a function library.
    Function(Vec<u8>),
    /// The state of a slot import (Valkey 9), which was skipped.
    SlotImportSkipped,
    /// Field names that hashes share (Redis 8.10). The loader stores them.
    HashTemplate,
    /// The auxiliary data of an extension.
    ExtensionAux(ExtensionRef),
    /// The auxiliary data of an unknown module, if it is retained.
    ModuleData(ModuleData),
    /// Module data that was skipped.
    ModuleSkipped {
        /// The 9-character name of the module type.
        module: String,
        /// The key whose value was skipped, or `None` for auxiliary data.
        key: Option<Vec<u8>>,
    },
    /// A key.
    Key(LoadedKey),
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedKey {
    /// The name.
    pub key: Vec<u8>,
    /// The value.
    pub value: LoadedValue,
    /// The expiry and access data. The loader does not drop expired keys.
    pub attributes: Attributes,
}

/// A list node as stored in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadedNode {
    /// Elements in a validated listpack.
    Packed(Vec<u8>),
    /// Individual elements.
    Elements(Vec<Vec<u8>>),
}

/// A value as stored in the file. The structure of listpacks and intsets is validated, but their contents are not.
#[derive(Clone, Debug, PartialEq)]
pub enum LoadedValue {
    /// A string of bytes.
    String(Vec<u8>),
    /// A string that is the decimal form of this integer.
    Int(i64),
    /// The nodes of a list, in order.
    List(Vec<LoadedNode>),
    /// The members of a set in file order. Duplicates are not detected.
    Set(Vec<Vec<u8>>),
    /// The members of a set in a listpack.
    SetPack(Vec<u8>),
    /// The members of a set in an intset, ascending and unique.
    Intset(Vec<u8>),
    /// The members of a set with member expiry.
    ExpiringSet(Vec<(Vec<u8>, Option<Millis>)>),
    /// Members and scores, none of which is NaN. Duplicates are not detected.
    SortedSet(Vec<(Vec<u8>, f64)>),
    /// A sorted set with member expiry, from a payload.
    ExpiringSortedSet {
        /// The members and scores, as in [`LoadedValue::SortedSet`].
        members: Vec<(Vec<u8>, f64)>,
        /// The expiry of each member that has one.
        expiries: BTreeMap<Vec<u8>, Millis>,
    },
    /// Alternating members and scores in a listpack with an even number of elements.
    SortedSetPack(Vec<u8>),
    /// The fields of a hash. Duplicates are not detected.
    Hash(Vec<HashField>),
    /// Alternating fields and values in a listpack with an even number of elements.
    HashPack(Vec<u8>),
    /// A stream. The contents of its listpack blocks are not validated.
    Stream(Box<StreamImage>),
    /// A sparse array.
    Array {
        /// The elements with their valid indexes, in file order. Duplicates are not detected.
        elements: Vec<(u64, Vec<u8>)>,
        /// The index of the next sequential insert.
        cursor: u64,
    },
    /// A value of an unsupported type, retained as raw bytes.
    Opaque(Opaque),
    /// A value of an extension.
    Extension(ExtensionRef),
    /// A value that is correctly delimited but corrupt, with the reason.
    Unreadable(&'static str),
}

/// An error from loading a snapshot. `offset` is the byte at which it was detected.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// Reading the input failed.
    #[error("cannot read the snapshot at offset {offset}: {source}")]
    Io {
        /// The byte offset in the snapshot.
        offset: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The input ended before the snapshot did.
    #[error("the snapshot is truncated at offset {offset}")]
    UnexpectedEnd {
        /// The byte offset in the snapshot.
        offset: u64,
    },
    /// The input does not start with an RDB magic string.
    #[error("not an RDB snapshot: the input starts with {0:?}")]
    BadMagic(String),
    /// The version is too new or invalid.
    #[error("unsupported RDB version {0}")]
    UnsupportedVersion(String),
    /// An unknown value type or opcode.
    #[error("value type {kind} at offset {offset} is not supported")]
    UnsupportedType {
        /// The number of the type.
        kind: u8,
        /// The byte offset in the snapshot.
        offset: u64,
    },
    /// Valid data that Redoubt can neither use nor write back.
    #[error(
        "cannot retain {what} (offset {offset}); remove it on the source server, or set \
         rdb-keep-unknown-modules no to load without it and without all module data"
    )]
    Unretainable {
        /// The kind of data.
        what: &'static str,
        /// The offset at which the data ends.
        offset: u64,
    },
    /// The snapshot is that of a forkless full sync.
    #[error(
        "the snapshot contains commands from a forkless full sync of Valkey (offset {offset}); run SAVE on that server, \
         and copy the file again"
    )]
    InlineCommand {
        /// The byte offset in the snapshot.
        offset: u64,
    },
    /// A string longer than the limit.
    #[error("a string of {len} bytes at offset {offset} is longer than the limit of {max}")]
    TooLong {
        /// The length of the string.
        len: u64,
        /// The limit.
        max: u64,
        /// The byte offset in the snapshot.
        offset: u64,
    },
    /// A compressed string cannot be decompressed.
    #[error("{source} at offset {offset}")]
    Packed {
        /// The decompression error.
        source: LzfError,
        /// The byte offset in the snapshot.
        offset: u64,
    },
    /// The input is malformed.
    #[error("{what} at offset {offset}")]
    Malformed {
        /// A description of the problem.
        what: &'static str,
        /// The byte offset in the snapshot.
        offset: u64,
    },
    /// The checksum does not match.
    #[error("RDB CRC error: wrong checksum, expected {expected:016x}, got {computed:016x}")]
    Checksum {
        /// The checksum stored in the file.
        expected: u64,
        /// The checksum of the bytes read.
        computed: u64,
    },
}

/// Reads a snapshot item by item.
#[derive(Debug)]
pub struct Loader<'r> {
    source: Source<'r>,
    /// The input of `source`, if the snapshot is compressed as a whole.
    decompressor: Option<Decompressor<'r>>,
    verify: bool,
    has_checksum: bool,
    modules: ModulePolicy,
    version: u16,
    state: State,
    /// The already consumed start of a large record, which is read separately, and its offset.
    large: Option<(Vec<u8>, u64)>,
    /// Names of fields that hashes share.
    templates: Templates,
    section: Section,
    /// The first error found in the current value.
    unreadable: Option<&'static str>,
    /// The receiver of the leading elements of a large collection.
    parts: Option<PartSink<'r>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Header,
    Records,
    /// Raw records split from a snapshot. They end with the input.
    RawRecords,
    Finished,
    Failed,
}

/// The part of the snapshot that is being read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Section {
    /// The records before the first key.
    Head,
    /// Keys and their metadata.
    Keys,
    /// A value, in which a corrupt string is not fatal.
    Value,
}

impl<'r> Loader<'r> {
    /// Creates a loader for `input` without reading from it.
    pub fn new(input: impl io::Read + 'r) -> Loader<'r> {
        Loader { verify: true, ..Loader::of_source(Source::new(input), 0, State::Header) }
    }

    /// Creates a loader for one DUMP value of `len` bytes in RDB version `version`.
    pub(crate) fn of_value(input: impl io::Read + 'r, len: usize, version: u16) -> Loader<'r> {
        Loader::of_source(Source::with_buffer(input, len), version, State::Records)
    }

    /// Creates a loader for data in RDB version `version` that has no checksum.
    fn of_source(source: Source<'r>, version: u16, state: State) -> Loader<'r> {
        Loader {
            source,
            decompressor: None,
            verify: false,
            has_checksum: false,
            modules: ModulePolicy::default(),
            version,
            state,
            large: None,
            templates: Templates::default(),
            section: Section::Head,
            unreadable: None,
            parts: None,
        }
    }

    /// Sets which module data is decoded, retained as raw bytes or skipped. By default, all of it is skipped.
    pub fn keep_modules(mut self, policy: impl Into<ModulePolicy>) -> Loader<'r> {
        self.modules = policy.into();
        self
    }

    /// Sets whether the checksum is verified (`rdbchecksum`). It is read either way.
    pub fn verify_checksum(mut self, verify: bool) -> Loader<'r> {
        self.verify = verify;
        self
    }

    /// Returns whether the snapshot has a checksum. Valid once it has been read to its end.
    pub fn has_checksum(&self) -> bool {
        self.has_checksum
    }

    /// Returns the version in the header, or 0 before the first item.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Returns the number of snapshot bytes consumed so far.
    pub fn offset(&self) -> u64 {
        self.source.offset()
    }

    /// Returns the number of input bytes consumed so far. It differs from [`Loader::offset`] if the input is compressed.
    pub fn input_offset(&self) -> u64 {
        self.decompressor.as_ref().map_or_else(|| self.offset(), Decompressor::input_offset)
    }

    /// Returns the next item, or `None` once the snapshot is complete and its checksum matches.
    ///
    /// # Errors
    /// Returns [`LoadError`]. After an error, all later calls also fail and never return `None`.
    pub fn next_item(&mut self) -> Result<Option<Item>, LoadError> {
        let result = match self.state {
            State::Header => self.header().and_then(|()| self.item()),
            State::RawRecords if self.source.is_drained() => Ok(None),
            State::Records | State::RawRecords => self.item(),
            State::Finished => Ok(None),
            State::Failed => Err(self.source.malformed("read attempted after an earlier error")),
        };
        if result.is_err() {
            self.state = State::Failed;
        }
        result
    }

    /// Returns whether the next item is a key.
    fn is_at_key(&mut self) -> bool {
        if self.state == State::Header && self.header().is_err() {
            self.state = State::Failed;
        }
        self.state == State::Records && self.source.peek().is_ok_and(|first| self.is_key(first))
    }

    /// Returns the input, and the bytes that were read from it past the end of the snapshot.
    pub fn into_rest(self) -> (Box<dyn io::Read + 'r>, Vec<u8>) {
        self.source.into_rest()
    }

    fn header(&mut self) -> Result<(), LoadError> {
        let mut header: [u8; format::HEADER_LEN] = self.source.array()?;
        if header.starts_with(format::MAGIC_COMPRESSED) {
            self.start_decompression(header)?;
            header = self.source.array()?;
        }
        let shown = || String::from_utf8_lossy(&header).into_owned();
        let (digits, range) = if let Some(digits) = header.strip_prefix(format::MAGIC_REDIS) {
            (digits, 1..=format::VERSION_REDIS_MAX)
        } else if let Some(digits) = header.strip_prefix(format::MAGIC_VALKEY) {
            (digits, format::VERSION_VALKEY_MIN..=format::VERSION_VALKEY_MAX)
        } else {
            return Err(LoadError::BadMagic(shown()));
        };
        self.version = std::str::from_utf8(digits)
            .ok()
            .filter(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()))
            .and_then(|digits| digits.parse().ok())
            .filter(|version| range.contains(version))
            .ok_or_else(|| LoadError::UnsupportedVersion(shown()))?;
        self.state = State::Records;
        Ok(())
    }

    /// Replaces the source with its decompressed contents. `head` is the input that has been consumed.
    fn start_decompression(&mut self, head: [u8; format::HEADER_LEN]) -> Result<(), LoadError> {
        let (rest, unread) = mem::replace(&mut self.source, Source::new(io::empty())).into_rest();
        let input = io::Read::chain(io::Cursor::new([&head[..], &unread].concat()), rest);
        let opened = Decompressor::open(input);
        let decompressor = opened.map_err(|source| LoadError::Io { offset: 0, source })?;
        self.source = Source::new(decompressor.clone());
        self.decompressor = Some(decompressor);
        Ok(())
    }

    fn item(&mut self) -> Result<Option<Item>, LoadError> {
        let offset = self.source.offset();
        let item = match self.source.byte()? {
            opcode::END => return self.end().map(|()| None),
            opcode::AUX => Item::Aux { key: self.bytes()?, value: self.bytes()? },
            opcode::SELECT_DB => {
                let db = self.source.length()?;
                let db = u32::try_from(db)
                    .map_err(|_| self.source.malformed("database number out of range"))?;
                self.section = Section::Keys;
                Item::SelectDb(db)
            }
            opcode::RESIZE_DB => {
                Item::ResizeDb { keys: self.source.length()?, expires: self.source.length()? }
            }
            opcode::SLOT_INFO => Item::SlotInfo {
                slot: self.source.length()?,
                keys: self.source.length()?,
                expires: self.source.length()?,
            },
            opcode::SLOT_IMPORT if self.is_valkey() => self.skip_slot_import()?,
            opcode::INLINE_COMMAND if self.is_valkey() => {
                return Err(LoadError::InlineCommand { offset });
            }
            opcode::HASH_TEMPLATE if self.has_key_meta() => {
                self.take_template()?;
                Item::HashTemplate
            }
            opcode::FUNCTION => Item::Function(self.bytes()?),
            opcode::MODULE_AUX => self.module_aux()?,
            first => self.key(first, offset)?,
        };
        Ok(Some(item))
    }

    fn skip_slot_import(&mut self) -> Result<Item, LoadError> {
        self.skip_string()?;
        let ranges = self.source.length()?;
        for _ in 0..ranges {
            self.source.length()?;
            self.source.length()?;
        }
        Ok(Item::SlotImportSkipped)
    }

    fn end(&mut self) -> Result<(), LoadError> {
        if self.version >= format::VERSION_CHECKSUM_MIN {
            let computed = self.source.checksum();
            let expected = u64::from_le_bytes(self.source.array()?);
            // Zero means that the writer omitted the checksum.
            self.has_checksum = expected != 0;
            if self.verify && expected != 0 && expected != computed {
                return Err(LoadError::Checksum { expected, computed });
            }
        }
        if let Some(decompressor) = &mut self.decompressor {
            let offset = self.source.offset();
            let is_complete = self.source.is_drained()
                && decompressor.finish().map_err(|source| LoadError::Io { offset, source })?;
            if !is_complete {
                return Err(self.source.malformed("compressed data after the end of the snapshot"));
            }
            self.has_checksum |= decompressor.has_checksum;
        }
        self.state = State::Finished;
        Ok(())
    }
}

/// Converts a stored time. As in Redis, -1 means no expiry. Other times before 1970 become 0.
fn unix_millis(at: i64) -> Option<Millis> {
    (at != -1).then(|| Millis(u64::try_from(at).unwrap_or(0)))
}

#[cfg(test)]
mod tests;
