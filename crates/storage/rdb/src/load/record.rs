//! Loads key records: the attributes, the type, the key name and the value.
//!
//! A value that is correctly delimited but corrupt affects only its own key. The decoder calls [`Loader::unreadable`]
//! and continues, and the value becomes [`LoadedValue::Unreadable`]. Corruption is an error only if the start of the
//! next record cannot be determined.

use super::span::Reach;
use super::{Item, LoadError, LoadedKey, LoadedValue, Loader, Section, unix_millis};
use crate::format::{self, Attributes, opcode, value_type};
use values::Opaque;

/// The flag of a key metadata class that allows a server without the module to skip the metadata.
const KEY_META_ALLOW_IGNORE: u32 = 1;

impl Loader<'_> {
    /// Returns whether Valkey's opcodes and type numbers apply.
    pub(super) fn is_valkey(&self) -> bool {
        self.version >= format::VERSION_VALKEY_MIN
    }

    /// Returns whether the version supports key metadata and hash templates.
    pub(super) fn has_key_meta(&self) -> bool {
        self.version >= format::VERSION_KEY_META_MIN && !self.is_valkey()
    }

    /// Returns whether a record that starts with `first` is a key record.
    pub(super) fn is_key(&self, first: u8) -> bool {
        let is_meta = matches!(first, opcode::NO_EVICTION | opcode::KEY_META);
        self.is_value(first)
            || matches!(first, opcode::IDLE | opcode::FREQUENCY)
            || matches!(first, opcode::EXPIRE_MS | opcode::EXPIRE_S)
            || first == value_type::MODULE
            || (is_meta && self.has_key_meta())
    }

    /// Returns whether `kind` is a value type whose end the loader can find.
    pub(super) fn is_value(&self, kind: u8) -> bool {
        use value_type as t;
        match kind {
            t::STRING..=t::ZSET_2 | t::HASH_ZIPMAP..=t::STREAM_3 => true,
            t::VALKEY_HASH..=t::VALKEY_PATH_HASH if self.is_valkey() => true,
            // Arrays and opaque values are written back under any header.
            t::ARRAY | t::BITMAP | t::GCRA | t::CRON => true,
            t::HASH_METADATA_EARLY..=t::GCRA => !self.is_valkey(),
            _ => false,
        }
    }

    /// Reads the type and value of a payload, and any metadata before them.
    pub(crate) fn typed_value(&mut self) -> Result<LoadedValue, LoadError> {
        loop {
            let offset = self.source.offset();
            match self.source.byte()? {
                opcode::NO_EVICTION if self.has_key_meta() => {}
                opcode::KEY_META if self.has_key_meta() => self.skip_key_meta()?,
                kind if self.is_value(kind) => return self.value(kind),
                value_type::MODULE => {
                    let (_, value) = self.module_value()?;
                    return value.ok_or_else(|| unsupported(value_type::MODULE, offset));
                }
                kind => return Err(unsupported(kind, offset)),
            }
        }
    }

    /// Reads attributes, type, key and value. `kind` is the first byte of the record, read at `offset`.
    pub(super) fn key(&mut self, mut kind: u8, mut offset: u64) -> Result<Item, LoadError> {
        self.section = Section::Keys;
        let mut attributes = Attributes::default();
        loop {
            match kind {
                opcode::EXPIRE_MS => {
                    let at = i64::from_le_bytes(self.source.array()?);
                    attributes.expire_at = unix_millis(at);
                }
                opcode::EXPIRE_S => {
                    let at = i32::from_le_bytes(self.source.array()?);
                    attributes.expire_at = unix_millis(i64::from(at).saturating_mul(1000));
                }
                opcode::IDLE => attributes.lru_idle_s = Some(self.source.length()?),
                opcode::FREQUENCY => attributes.lfu_frequency = Some(self.source.byte()?),
                opcode::NO_EVICTION if self.has_key_meta() => {}
                opcode::KEY_META if self.has_key_meta() => self.skip_key_meta()?,
                _ => break,
            }
            offset = self.source.offset();
            kind = self.source.byte()?;
        }
        match kind {
            value_type::MODULE => self.module_key(attributes),
            value_type::CRON if !self.modules.keeps_unknown => self.skip_key(kind, "cron"),
            value_type::VALKEY_PATH_HASH if self.is_valkey() && !self.modules.keeps_unknown => {
                self.skip_key(kind, "pathhash")
            }
            _ if !self.is_value(kind) => Err(unsupported(kind, offset)),
            _ => {
                let key = self.bytes()?;
                let value = self.value(kind)?;
                Ok(Item::Key(LoadedKey { key, value, attributes }))
            }
        }
    }

    /// Reads a value of the type `kind`.
    fn value(&mut self, kind: u8) -> Result<LoadedValue, LoadError> {
        self.unreadable = None;
        self.section = Section::Value;
        let value = self.readable_value(kind);
        self.section = Section::Keys;
        let value = value?;
        Ok(self.unreadable.take().map_or(value, LoadedValue::Unreadable))
    }

    fn readable_value(&mut self, kind: u8) -> Result<LoadedValue, LoadError> {
        use value_type as t;
        match kind {
            t::STRING => self.string(),
            t::LIST | t::LIST_ZIPLIST | t::LIST_QUICKLIST | t::LIST_QUICKLIST_2 => self.list(kind),
            t::SET | t::SET_INTSET | t::SET_LISTPACK | t::SET_LISTPACK_EX | t::SET_METADATA => {
                self.set(kind)
            }
            t::ZSET | t::ZSET_2 | t::ZSET_ZIPLIST | t::ZSET_LISTPACK => self.sorted_set(kind),
            t::STREAM | t::STREAM_2 | t::STREAM_3 | t::STREAM_4 | t::STREAM_5 => self.stream(kind),
            // Redis uses the same type number for another type, so the value cannot be written back.
            t::VALKEY_PATH_HASH if self.is_valkey() => {
                self.walk_value(kind, Reach::All)?;
                Err(self.unretainable("a path hash of Valkey 9.2"))
            }
            t::BITMAP => self.bitmap(),
            t::ARRAY => self.array(),
            t::GCRA | t::CRON => self.opaque_value(kind),
            _ => self.hash(kind),
        }
    }

    /// Skips a key and its value, whose type is called `name`.
    fn skip_key(&mut self, kind: u8, name: &str) -> Result<Item, LoadError> {
        let key = self.bytes()?;
        self.walk_value(kind, Reach::All)?;
        Ok(Item::ModuleSkipped { module: name.to_owned(), key: Some(key) })
    }

    fn unretainable(&self, what: &'static str) -> LoadError {
        LoadError::Unretainable { what, offset: self.source.offset() }
    }

    /// Retains a value as raw bytes.
    fn opaque_value(&mut self, kind: u8) -> Result<LoadedValue, LoadError> {
        self.source.capture(Vec::new());
        let walked = self.walk_value(kind, Reach::All);
        let bytes = self.source.captured();
        walked.map(|_| LoadedValue::Opaque(Opaque::of_type(kind, bytes)))
    }

    /// Marks the current value as corrupt. Returns a placeholder, so that the caller can read on to the end of the
    /// value.
    pub(super) fn unreadable(&mut self, what: &'static str) -> LoadedValue {
        self.unreadable.get_or_insert(what);
        LoadedValue::Unreadable(what)
    }

    /// Skips the metadata that modules have attached to a key. As in Redis without the module, this is an error
    /// unless the module has marked its metadata as optional, or module data is being dropped.
    pub(super) fn skip_key_meta(&mut self) -> Result<(), LoadError> {
        let count = self.source.length()?;
        for _ in 0..count {
            let class = u32::from_le_bytes(self.source.array()?);
            self.skip_parts()?;
            if self.modules.keeps_unknown && class & KEY_META_ALLOW_IGNORE == 0 {
                return Err(self.unretainable("metadata that a module has attached to a key"));
            }
        }
        Ok(())
    }
}

/// Returns the error for an unsupported type.
pub(super) fn unsupported(kind: u8, offset: u64) -> LoadError {
    if kind == value_type::MODULE_EARLY {
        let what = "a module value from a Redis 4.0 release candidate, which only the \
                    module can read";
        return LoadError::Malformed { what, offset };
    }
    LoadError::UnsupportedType { kind, offset }
}
