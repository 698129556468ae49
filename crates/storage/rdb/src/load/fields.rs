//! Collects the auxiliary fields of a snapshot that a server uses.
//!
//! Unknown fields and known fields with invalid values are ignored, because they do not invalidate the snapshot. The
//! replication position is used only if both the ID and the offset are present; otherwise a replica could resume at the
//! wrong position.

use super::{Item, Loader};
use crate::save::Replication;
use base::{Millis, Offset, RunId};
use std::io;
use values::string::parse_i64;

/// The auxiliary field that marks a snapshot from a cluster node with multiple databases.
pub const CLUSTER_DATABASES: &[u8] = b"redoubt-cluster-databases";

/// The auxiliary fields read so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    /// The RDB version, or 0 if the fields did not come from [`Fields::of_head`].
    pub format: u16,
    /// The version of the server that wrote the snapshot.
    pub redis_version: Option<String>,
    /// The Unix time of the snapshot point.
    pub created: Option<Millis>,
    /// The memory usage of that server, in bytes.
    pub used_memory: Option<u64>,
    /// Whether the snapshot is the base of an AOF.
    pub aof_base: bool,
    /// Whether that server is a cluster node with multiple databases.
    pub has_cluster_databases: bool,
    stream_db: u32,
    id: Option<RunId>,
    offset: Option<Offset>,
}

impl Fields {
    /// Records one [`Item::Aux`].
    pub fn note(&mut self, key: &[u8], value: &[u8]) {
        let number = || parse_i64(value).and_then(|number| u64::try_from(number).ok());
        match key {
            b"redis-ver" => self.redis_version = String::from_utf8(value.to_vec()).ok(),
            b"ctime" => self.created = number().map(|seconds| Millis(seconds.saturating_mul(1000))),
            b"used-mem" => self.used_memory = number(),
            // Before Redis 7.0, the field was called `aof-preamble`.
            b"aof-base" | b"aof-preamble" => self.aof_base = number() == Some(1),
            b"repl-stream-db" => {
                self.stream_db = number().and_then(|db| u32::try_from(db).ok()).unwrap_or(0);
            }
            CLUSTER_DATABASES => self.has_cluster_databases = number() == Some(1),
            b"repl-id" => self.id = RunId::parse(value),
            b"repl-offset" => self.offset = number().map(Offset),
            _ => {}
        }
    }

    /// Reads the leading fields of a snapshot, and returns them and whether it has keys. On an error, returns the
    /// fields read so far; loading the snapshot reports the error. O(fields).
    pub fn of_head(input: impl io::Read) -> (Fields, bool) {
        let mut loader = Loader::new(input).verify_checksum(false);
        let mut fields = Fields::default();
        let has_keys = loop {
            // The first key can be larger than memory.
            if loader.is_at_key() {
                break true;
            }
            match loader.next_item() {
                Ok(Some(Item::Aux { key, value })) => fields.note(&key, &value),
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break false,
            }
        };
        fields.format = loader.version();
        (fields, has_keys)
    }

    /// Returns the replication position, if the snapshot records one.
    pub fn replication(&self) -> Option<Replication> {
        Some(Replication { stream_db: self.stream_db, id: self.id?, offset: self.offset? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Info, Item, Loader, Options, Writer};

    fn read(bytes: &[u8]) -> Fields {
        let mut loader = Loader::new(bytes);
        let mut fields = Fields::default();
        while let Some(item) = loader.next_item().unwrap() {
            if let Item::Aux { key, value } = item {
                fields.note(&key, &value);
            }
        }
        fields
    }

    #[test]
    fn the_first_value_is_not_read() {
        // A list that declares 2^32 - 1 elements, and has none.
        for head in [&b"REDIS0009"[..], b"REDIS0009\xfa\x01a\x01b\xfe\x00"] {
            assert!(Fields::of_head(&[head, b"\x01\x01k\x80\xff\xff\xff\xff"].concat()[..]).1);
            assert!(!Fields::of_head(&[head, b"\xff"].concat()[..]).1);
        }
    }

    #[test]
    fn written_fields_are_read_back() {
        let id = RunId::parse(b"02b6f7b5f112b171221ca6c8d00164c18d5949db").unwrap();
        for offset in [0, 123_456, i64::MAX.unsigned_abs()] {
            let replication = Some(Replication { stream_db: 3, id, offset: Offset(offset) });
            let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
            let info = Info {
                redis_version: "7.2.4",
                created: Millis(1_795_376_515_000),
                used_memory: u64::from(u32::MAX),
                replication,
                aof_base: true,
            };
            writer.info(&info).unwrap();
            let fields = read(&writer.finish().unwrap());
            assert_eq!(fields.redis_version.as_deref(), Some("7.2.4"));
            assert_eq!(fields.created, Some(info.created));
            assert_eq!(fields.used_memory, Some(info.used_memory));
            assert!(fields.aof_base);
            assert_eq!(fields.replication(), replication);
        }
    }

    #[test]
    fn incomplete_replication_position_is_ignored() {
        let rows: [&[(&str, &str)]; 4] = [
            &[("repl-id", "02b6f7b5f112b171221ca6c8d00164c18d5949db")],
            &[("repl-offset", "5")],
            &[("repl-id", "short"), ("repl-offset", "5")],
            &[("repl-id", "02b6f7b5f112b171221ca6c8d00164c18d5949db"), ("repl-offset", "-1")],
        ];
        for row in rows {
            let mut fields = Fields::default();
            for (key, value) in row {
                fields.note(key.as_bytes(), value.as_bytes());
            }
            assert_eq!(fields.replication(), None, "{row:?}");
        }
    }
}
