//! Building blocks for test files and values.

use structures::intset::IntsetBuf;
use structures::listpack::ListpackBuf;

/// Appends the version and checksum to `body`, as DUMP does.
pub fn with_footer(mut body: Vec<u8>, version: u16) -> Vec<u8> {
    body.extend_from_slice(&version.to_le_bytes());
    let mut sum = rdb::checksum::Checksum::new();
    sum.update(&body);
    body.extend_from_slice(&sum.value().to_le_bytes());
    body
}

/// Builds a snapshot of `records` in database 0, in RDB version `version`.
pub fn file(version: u16, records: &[u8]) -> Vec<u8> {
    let mut bytes = match version {
        80.. => format!("VALKEY{version:03}").into_bytes(),
        _ => format!("REDIS{version:04}").into_bytes(),
    };
    if version >= 7 {
        bytes.extend_from_slice(&[&[0xfa], &text(b"redis-ver")[..], &text(b"some")].concat());
    }
    bytes.extend_from_slice(b"\xfe\x00");
    if version >= 7 {
        bytes.extend_from_slice(b"\xfb\x01\x00");
    }
    bytes.extend_from_slice(records);
    bytes.push(0xff);
    if version >= 5 {
        let mut sum = rdb::checksum::Checksum::new();
        sum.update(&bytes);
        bytes.extend_from_slice(&sum.value().to_le_bytes());
    }
    bytes
}

/// Encodes a length in its shortest form.
pub fn length(len: usize) -> Vec<u8> {
    match u32::try_from(len).unwrap() {
        short @ 0..64 => vec![u8::try_from(short).unwrap()],
        medium @ 64..16384 => (0x4000 | medium).to_be_bytes()[2..].to_vec(),
        long => [&[0x80][..], &long.to_be_bytes()].concat(),
    }
}

/// Encodes a raw string.
pub fn text(bytes: &[u8]) -> Vec<u8> {
    [&length(bytes.len()), bytes].concat()
}

/// Encodes a count and that many strings.
pub fn strings(words: &[&[u8]]) -> Vec<u8> {
    counted(words.len(), words.iter().map(|word| text(word)))
}

/// Encodes a count followed by `parts`.
pub fn counted(count: usize, parts: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut bytes = length(count);
    bytes.extend(parts.into_iter().flatten());
    bytes
}

/// Encodes an integer ziplist entry from its header and body.
pub fn zip_int(head: u8, body: &[u8]) -> Vec<u8> {
    [&[head], body].concat()
}

/// Encodes a string ziplist entry.
pub fn zip_text(bytes: &[u8]) -> Vec<u8> {
    let head = match u32::try_from(bytes.len()).unwrap() {
        short @ 0..64 => vec![u8::try_from(short).unwrap()],
        medium @ 64..16384 => (0x4000 | medium).to_be_bytes()[2..].to_vec(),
        long => [&[0x80][..], &long.to_be_bytes()].concat(),
    };
    [&head, bytes].concat()
}

/// Builds a ziplist from encoded entries.
pub fn ziplist(entries: &[Vec<u8>]) -> Vec<u8> {
    let mut body = Vec::new();
    let mut before = 0;
    let mut last = 10;
    for entry in entries {
        last = 10 + body.len();
        let mut whole = match u8::try_from(before) {
            Ok(short @ 0..254) => vec![short],
            _ => [&[0xfe][..], &u32::try_from(before).unwrap().to_le_bytes()].concat(),
        };
        whole.extend_from_slice(entry);
        before = whole.len();
        body.extend_from_slice(&whole);
    }
    let total = u32::try_from(11 + body.len()).unwrap();
    let count = u16::try_from(entries.len()).unwrap();
    let last = u32::try_from(last).unwrap();
    [&total.to_le_bytes()[..], &last.to_le_bytes(), &count.to_le_bytes(), &body, &[0xff]].concat()
}

/// Builds a ziplist of strings.
pub fn zip_words(words: &[&[u8]]) -> Vec<u8> {
    ziplist(&words.iter().map(|word| zip_text(word)).collect::<Vec<_>>())
}

/// Builds a listpack, in which numeric strings are encoded as integers.
pub fn listpack(words: &[&str]) -> Vec<u8> {
    let mut pack = ListpackBuf::new();
    for word in words {
        pack.push_back(word.as_bytes());
    }
    pack.into_bytes()
}

/// Builds an intset.
pub fn intset(members: &[i64]) -> Vec<u8> {
    let mut set = IntsetBuf::new();
    for member in members {
        set.insert(*member);
    }
    set.as_bytes().to_vec()
}
