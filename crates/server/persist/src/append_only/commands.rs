//! Writes a base file in command format (`aof-use-rdb-preamble no`) by converting a snapshot into requests.
//!
//! Strings, lists, sets, sorted sets, hashes and arrays become ordinary commands. Streams become a RESTORE of their payload,
//! because no command recreates consumer groups exactly, and so do module values. A function library becomes a FUNCTION
//! LOAD. Member expiry uses the `KeyDB` command PEXPIREMEMBERAT. No command can express module auxiliary data, so a
//! rewrite that has any writes a snapshot instead.

use aof::{Annotation, Appender, StreamPosition};
use base::disk::Disk;
use base::{Millis, double};
use engine::data::image::{self, Limits};
use engine::keys::{Text, kind_of, view};
use keyspace::Entry;
use rdb::file::IncrementalSync;
use rdb::{Encoder, Item, LoadedKey, Loader, MemberExpiry};
use std::error::Error;
use std::io::BufReader;
use std::path::Path;
use values::{Array, Hash, Kind, List, Set, SortedSet};

/// The maximum number of elements per request, as in Redis.
const ELEMENTS_MAX: usize = 64;
/// The number of bytes written at a time.
const PIECE_BYTES: usize = 1 << 20;

/// Converts the snapshot at `from` into requests, writes them to `to` and syncs the file. `timestamp_s` is an optional
/// timestamp annotation for the start of the file, in Unix seconds. The replication stream continues after the file in
/// database `stream_db` at position `place`.
///
/// # Errors
/// Returns an error if either file cannot be accessed, or a value has no commands.
pub(super) fn transcribe(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    timestamp_s: Option<u64>,
    incremental_sync: bool,
    stream_db: u32,
    place: StreamPosition,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let input = BufReader::with_capacity(PIECE_BYTES, disk.read(from)?);
    let mut loader = Loader::new(input).keep_modules(true);
    let mut out = Appender::create(disk, to)?;
    let mut piece = Vec::new();
    let mut sync = IncrementalSync::new(incremental_sync);
    if let Some(timestamp_s) = timestamp_s {
        Annotation::Time(timestamp_s).write(&mut piece);
    }
    let mut name = Vec::new();
    let mut expiry = MemberExpiry::default();
    while let Some(item) = loader.next_item()? {
        match item {
            Item::SelectDb(db) => oplog::encode_select(db, &mut piece),
            Item::Function(code) => command(&[b"FUNCTION", b"LOAD", &code], &mut piece),
            Item::Key(key) => {
                (name, expiry) = (key.key.clone(), MemberExpiry::default());
                requests(key, &mut piece)?;
            }
            Item::Aux { key, value } => {
                if let Some((member, Millis(at))) = expiry.take(&key, value) {
                    let at = at.to_string();
                    let line: [&[u8]; 4] = [b"PEXPIREMEMBERAT", &name, &member, at.as_bytes()];
                    command(&line, &mut piece);
                }
            }
            _ => {}
        }
        if piece.len() >= PIECE_BYTES {
            out.write(&piece)?;
            if sync.is_due(piece.len()) {
                out.sync()?;
            }
            piece.clear();
        }
    }
    // A replica's stream contains a SELECT only when the database changes, so select the current one.
    oplog::encode_select(stream_db, &mut piece);
    out.write(&piece)?;
    out.seal(place)?;
    Ok(out.sync()?)
}

/// Appends one request.
fn request<'a>(arguments: impl ExactSizeIterator<Item = &'a [u8]>, out: &mut Vec<u8>) {
    let mut digits = itoa::Buffer::new();
    out.push(b'*');
    out.extend_from_slice(digits.format(arguments.len()).as_bytes());
    out.extend_from_slice(b"\r\n");
    for argument in arguments {
        out.push(b'$');
        out.extend_from_slice(digits.format(argument.len()).as_bytes());
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(argument);
        out.extend_from_slice(b"\r\n");
    }
}

fn command(arguments: &[&[u8]], out: &mut Vec<u8>) {
    request(arguments.iter().copied(), out);
}

/// Builds requests of the form `name key element...`. An element can consist of several arguments.
struct Elements<'a> {
    name: &'a [u8],
    key: &'a [u8],
    arguments: Vec<Vec<u8>>,
    count: usize,
    out: &'a mut Vec<u8>,
}

impl<'a> Elements<'a> {
    fn new(name: &'a [u8], key: &'a [u8], out: &'a mut Vec<u8>) -> Elements<'a> {
        Elements { name, key, arguments: Vec::new(), count: 0, out }
    }

    fn add(&mut self, element: &[&[u8]]) {
        self.arguments.extend(element.iter().map(|argument| argument.to_vec()));
        self.count += 1;
        if self.count == ELEMENTS_MAX {
            self.end();
        }
    }

    fn end(&mut self) {
        if self.count > 0 {
            let mut line: Vec<&[u8]> = vec![self.name, self.key];
            line.extend(self.arguments.iter().map(Vec::as_slice));
            command(&line, self.out);
            self.arguments.clear();
            self.count = 0;
        }
    }
}

/// Appends the requests that recreate `key`.
fn requests(key: LoadedKey, out: &mut Vec<u8>) -> Result<(), image::BadValue> {
    let LoadedKey { key, value, attributes } = key;
    let entry = image::entry(&key, value, attributes.expire_at, &Limits::default())?.entry;
    match kind_of(&entry) {
        Kind::String => {
            let text = Text::of(&entry).map(|text| text.to_vec()).unwrap_or_default();
            command(&[b"SET", &key, &text], out);
        }
        Kind::List => list(&key, &entry, out),
        Kind::Set => set(&key, &entry, out),
        Kind::SortedSet => sorted_set(&key, &entry, out),
        Kind::Hash => hash(&key, &entry, out),
        Kind::Array => array(&key, &entry, out),
        Kind::Stream | Kind::Module => {
            let bytes = image::dump(&mut Encoder::new(false), &entry, rdb::DataTypes::default());
            command(&[b"RESTORE", &key, b"0", &bytes], out);
        }
    }
    if let Some(at) = attributes.expire_at {
        command(&[b"PEXPIREAT", &key, at.0.to_string().as_bytes()], out);
    }
    Ok(())
}

fn list(key: &[u8], entry: &Entry, out: &mut Vec<u8>) {
    let mut digits = itoa::Buffer::new();
    let mut elements = Elements::new(b"RPUSH", key, out);
    if let Ok(list) = view::<List>(entry) {
        list.walk(0, |item| {
            elements.add(&[item.bytes(&mut digits)]);
            true
        });
    }
    elements.end();
}

fn set(key: &[u8], entry: &Entry, out: &mut Vec<u8>) {
    let mut digits = itoa::Buffer::new();
    let mut elements = Elements::new(b"SADD", key, out);
    for member in view::<Set>(entry).iter().flat_map(|set| set.iter()) {
        elements.add(&[member.bytes(&mut digits)]);
    }
    elements.end();
}

fn array(key: &[u8], entry: &Entry, out: &mut Vec<u8>) {
    let Ok(array) = view::<Array>(entry) else { return };
    let mut digits = itoa::Buffer::new();
    let mut elements = Elements::new(b"ARMSET", key, out);
    for (index, element) in array.elements() {
        elements.add(&[digits.format(index).as_bytes(), element]);
    }
    elements.end();
    if array.cursor > 0 {
        command(&[b"ARSEEK", key, digits.format(array.cursor).as_bytes()], out);
    }
}

fn sorted_set(key: &[u8], entry: &Entry, out: &mut Vec<u8>) {
    let mut digits = itoa::Buffer::new();
    let mut elements = Elements::new(b"ZADD", key, out);
    for (member, score) in view::<SortedSet>(entry).iter().flat_map(|set| set.iter(0..set.len())) {
        let mut text = Vec::new();
        double::write(&mut text, score);
        elements.add(&[&text, member.bytes(&mut digits)]);
    }
    elements.end();
}

fn hash(key: &[u8], entry: &Entry, out: &mut Vec<u8>) {
    let mut name = itoa::Buffer::new();
    let mut text = itoa::Buffer::new();
    let mut expiring = Vec::new();
    let mut elements = Elements::new(b"HMSET", key, out);
    if let Ok(hash) = view::<Hash>(entry) {
        hash.each(|field, value, expire_at| {
            let field = field.bytes(&mut name);
            elements.add(&[field, value.bytes(&mut text)]);
            expiring.extend(expire_at.map(|at| (field.to_vec(), at)));
        });
    }
    elements.end();
    for (field, Millis(at)) in expiring {
        let at = at.to_string();
        command(&[b"HPEXPIREAT", key, at.as_bytes(), b"FIELDS", b"1", &field], out);
    }
}
