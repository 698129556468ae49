//! Reads keys from one primary in pipelined batches.

use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::record::{Key, Record};
use base::{Millis, Offset, clock};
use client::info;
use resp::Value;

/// The COUNT of SCAN.
const SCAN_COUNT: &str = "1000";
/// The SAMPLES of MEMORY USAGE. Measuring all elements of many large keys at once would block the server.
const MEMORY_SAMPLES: &str = "32";

pub(crate) struct Reader {
    pub(crate) connection: Connection,
    has_expire_time: bool,
    /// Whether MEMORY USAGE has not failed yet.
    has_memory_usage: bool,
}

/// Records that were read between two positions of the replication stream.
pub(crate) struct Batch {
    /// The records contain every change up to this offset.
    pub(crate) before: Offset,
    pub(crate) records: Vec<Option<Record>>,
    /// The records contain no change after this offset.
    pub(crate) after: Offset,
}

/// The position of a scan over the databases of a server.
pub(crate) struct Scan {
    /// The databases that remain, with the current one last.
    databases: Vec<u32>,
    cursor: Vec<u8>,
}

impl Scan {
    /// Returns the start of a scan over one database.
    pub(crate) fn of(db: u32) -> Scan {
        Scan { databases: vec![db], cursor: b"0".to_vec() }
    }
}

impl Reader {
    pub(crate) fn new(mut connection: Connection) -> Result<Reader> {
        // Without this, every copied key would count as recently used. Servers before Redis 7.2 reject it.
        let _ = connection.try_call(&["CLIENT", "NO-TOUCH", "ON"])?;
        let has_expire_time = !connection.is_before_redis_7()?;
        Ok(Reader { connection, has_expire_time, has_memory_usage: true })
    }

    pub(crate) fn start_scan(&mut self) -> Result<Scan> {
        let databases = self.connection.databases()?.into_keys().rev().collect();
        Ok(Scan { databases, cursor: b"0".to_vec() })
    }

    /// Returns the next keys, which are in one database, or `None` at the end of the scan.
    pub(crate) fn scan(&mut self, scan: &mut Scan) -> Result<Option<Vec<Key>>> {
        let Some(&db) = scan.databases.last() else { return Ok(None) };
        self.connection.select(db)?;
        let request = [b"SCAN", &scan.cursor[..], b"COUNT", SCAN_COUNT.as_bytes()];
        let parts = match self.connection.call(&request)? {
            Value::Array(parts) => <[Value; 2]>::try_from(parts).ok(),
            _ => None,
        };
        let Some([Value::Bulk(cursor), Value::Array(names)]) = parts else {
            return Err(self.invalid("SCAN"));
        };
        if cursor == b"0" {
            scan.databases.pop();
        }
        scan.cursor = cursor;
        let key = |name| if let Value::Bulk(name) = name { Some(Key { db, name }) } else { None };
        Ok(Some(names.into_iter().filter_map(key).collect()))
    }

    /// Returns whether each of `keys` exists. They must be in one database.
    pub(crate) fn exist(&mut self, keys: &[Key]) -> Result<Vec<bool>> {
        self.select(keys.first())?;
        keys.iter().try_for_each(|key| self.connection.send(&[b"EXISTS", &key.name[..]]))?;
        let exists = |_| Ok(self.connection.receive("EXISTS")?.as_integer() != Some(0));
        keys.iter().map(exists).collect()
    }

    /// Returns those of `keys` that do not exist. They must be in one database.
    pub(crate) fn absent(&mut self, keys: Vec<Key>) -> Result<Vec<Key>> {
        let exist = self.exist(&keys)?;
        Ok(keys.into_iter().zip(exist).filter(|(_, exists)| !exists).map(|(key, _)| key).collect())
    }

    /// Returns the memory of each of `keys` that the server reports it for, and its INFO memory. They must be in one database.
    pub(crate) fn measure(&mut self, keys: &[Key]) -> Result<(Vec<Option<u64>>, String)> {
        self.select(keys.first())?;
        let queried = if self.has_memory_usage { keys } else { &[] };
        for key in queried {
            let samples = MEMORY_SAMPLES.as_bytes();
            self.connection.send(&[b"MEMORY", &b"USAGE"[..], &key.name, b"SAMPLES", samples])?;
        }
        self.connection.send(&["INFO", "memory"])?;
        let mut sizes = vec![None; keys.len()];
        for size in &mut sizes[..queried.len()] {
            match self.connection.try_receive("MEMORY")? {
                // The reply is null if the key does not exist.
                Ok(reply) => *size = Some(reply.as_integer().unwrap_or(0).unsigned_abs()),
                Err(_) => self.has_memory_usage = false,
            }
        }
        Ok((sizes, self.connection.receive_info()?))
    }

    /// Returns the current offset of the replication stream.
    pub(crate) fn offset(&mut self) -> Result<Offset> {
        self.connection.send(&["INFO", "replication"])?;
        self.receive_offset()
    }

    fn receive_offset(&mut self) -> Result<Offset> {
        let text = self.connection.receive_info()?;
        Ok(Offset(info::number(&text, "master_repl_offset").unwrap_or(0).unsigned_abs()))
    }

    /// Reads `keys`, which must be in one database.
    pub(crate) fn read<'k>(&mut self, keys: impl IntoIterator<Item = &'k Key>) -> Result<Batch> {
        let mut keys = keys.into_iter().peekable();
        self.select(keys.peek().copied())?;
        let expiry = if self.has_expire_time { "PEXPIRETIME" } else { "PTTL" };
        let mut count = 0;
        self.connection.send(&["INFO", "replication"])?;
        for key in keys {
            self.connection.send(&[b"DUMP", &key.name[..]])?;
            self.connection.send(&[expiry.as_bytes(), &key.name])?;
            count += 1;
        }
        self.connection.send(&["INFO", "replication"])?;
        let before = self.receive_offset()?;
        let records = (0..count).map(|_| self.receive_record(expiry)).collect::<Result<_>>()?;
        Ok(Batch { before, records, after: self.receive_offset()? })
    }

    fn receive_record(&mut self, expiry: &str) -> Result<Option<Record>> {
        let payload = self.connection.receive("DUMP")?;
        let time = self.connection.receive(expiry)?.as_integer();
        let (Value::Bulk(payload), time @ -1..) =
            (payload, time.ok_or_else(|| self.invalid(expiry))?)
        else {
            return Ok(None);
        };
        let start = if self.has_expire_time { Millis(0) } else { clock::unix() };
        let expire_at = u64::try_from(time).ok().map(|time| start + Millis(time));
        Ok(Some(Record { payload, expire_at, is_expiry_estimated: !self.has_expire_time }))
    }

    fn select(&mut self, key: Option<&Key>) -> Result<()> {
        key.map_or(Ok(()), |key| self.connection.select(key.db))
    }

    fn invalid(&self, command: &str) -> Error {
        Error::Fatal(format!("{} sent an invalid reply to {command}", self.connection.address))
    }
}
