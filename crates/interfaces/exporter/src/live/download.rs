//! The download of an entire value.
//!
//! One command reads the value, so the file has the value of one instant, however often the key is written. The reply is
//! relayed in parts and never held by the console. The node shares a large string with its reply. It copies other types,
//! so they are refused if the copy would delay other clients, or make a cache evict keys.

mod transcoder;

use super::browser::MISSING_KEY;
use crate::connection::Connection;
use crate::info::Info;
use std::time::Duration;
use std::{io, mem};
use transcoder::{Format, Transcoder};
use web::{Parts, Response};

/// The bytes of the reply that become one part of the response.
const PART_BYTES: usize = 64 << 10;
/// The memory of the largest value that the node may copy.
const COPY_BYTES_MAX: u64 = 32 << 20;
/// The size of a reply, with the growth of its buffer, relative to the memory of the value.
const REPLY_BYTES_PER_BYTE: u64 = 4;
/// The size up to which a node sends a reply without making room for it.
const SMALL_REPLY_BYTES_MAX: u64 = 1 << 20;
/// The timeout for each part. The node builds the entire reply before it sends the first part.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The number of bytes of a key that its file name contains.
const NAME_BYTES_MAX: usize = 100;

/// How a type is downloaded.
#[derive(Clone, Copy)]
struct Method {
    /// The command, whose first argument is the key.
    command: &'static str,
    /// The arguments after the key.
    arguments: &'static [&'static str],
    format: Format,
    /// The extension of the file name.
    extension: &'static str,
}

/// The rest of a reply, as the parts of a file.
struct Relay {
    connection: Connection,
    transcoder: Transcoder,
    /// The first part, which is read before the response starts, so that an error reply becomes an HTTP status.
    first_part: Vec<u8>,
}

impl Method {
    fn of(kind: &str) -> Method {
        let json =
            |command, arguments, format| Method { command, arguments, format, extension: "json" };
        let bytes = |command, extension| Method {
            command,
            arguments: &[],
            format: Format::Bytes,
            extension,
        };
        match kind {
            "string" => bytes("GET", "bin"),
            "ReJSON-RL" => bytes("JSON.GET", "json"),
            "list" => json("LRANGE", &["0", "-1"], Format::Array),
            "set" => json("SMEMBERS", &[], Format::Array),
            "hash" => json("HGETALL", &[], Format::Object),
            "zset" => json("ZRANGE", &["0", "-1", "WITHSCORES"], Format::Object),
            "stream" => json("XRANGE", &["-", "+"], Format::Array),
            "array" => json("ARSCAN", &["0", "18446744073709551614"], Format::Array),
            "TSDB-TYPE" => json("TS.RANGE", &["-", "+"], Format::Array),
            _ => bytes("DUMP", "dump"),
        }
    }
}

impl Relay {
    fn read_part(&mut self) -> Result<Vec<u8>, String> {
        self.transcoder.convert(&self.connection.receive_raw(PART_BYTES)?)
    }
}

impl Iterator for Relay {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        if !self.first_part.is_empty() {
            return Some(Ok(mem::take(&mut self.first_part)));
        }
        (!self.transcoder.is_complete()).then(|| self.read_part().map_err(io::Error::other))
    }
}

/// Returns a response with the value of `key` as a file.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects a command, or the value is missing or too large.
pub fn response(mut connection: Connection, key: &[u8]) -> Result<Response, String> {
    connection.set_timeout(TIMEOUT)?;
    let kind = type_of(&mut connection, key)?;
    if kind != "string" {
        let bytes = connection.query(&[&b"MEMORY"[..], b"USAGE", key])?;
        let bytes = bytes.as_integer().ok_or(MISSING_KEY)?.unsigned_abs();
        // Without the permission for INFO, only the budget of the command limits the reply.
        let memory = connection.text(&["INFO", "memory"]).unwrap_or_default();
        check_copy(bytes, &Info::read(&memory))?;
    }
    let method = Method::of(&kind);
    let mut command = vec![method.command.as_bytes(), key];
    command.extend(method.arguments.iter().map(|argument| argument.as_bytes()));
    connection.send(&command)?;
    let transcoder = Transcoder::new(method.format);
    let mut relay = Relay { connection, transcoder, first_part: Vec::new() };
    while relay.first_part.is_empty() && !relay.transcoder.is_complete() {
        relay.first_part = relay.read_part()?;
    }
    if matches!(&relay.first_part[..], b"[]" | b"{}") && relay.transcoder.is_complete() {
        // A collection that has just been deleted has the same reply as an empty stream.
        type_of(&mut relay.connection, key)?;
    }
    let len = relay.transcoder.file_bytes();
    let disposition = format!("attachment; filename=\"{}.{}\"", file_stem(key), method.extension);
    Ok(Response::parts("application/octet-stream", Parts::new(relay, len))
        .with_header("Content-Disposition", disposition))
}

fn type_of(connection: &mut Connection, key: &[u8]) -> Result<String, String> {
    let kind = connection.text(&[b"TYPE", key])?;
    if kind == "none" { Err(MISSING_KEY.to_owned()) } else { Ok(kind) }
}

/// Checks that a node with the INFO section `memory` can copy a value that uses `bytes`.
fn check_copy(bytes: u64, memory: &Info<'_>) -> Result<(), String> {
    let megabytes = |bytes: u64| bytes.div_ceil(1 << 20);
    if bytes > COPY_BYTES_MAX {
        return Err(format!(
            "Cannot download a value of {} MB: reading more than {} MB at once would delay other clients. \
             Read it in parts with redoubt cli.",
            megabytes(bytes),
            megabytes(COPY_BYTES_MAX)
        ));
    }
    let field = |name| memory.get(name).parse::<u64>().unwrap_or(0);
    let limit_bytes = field("maxmemory_process");
    let free_bytes = limit_bytes.saturating_sub(field("used_memory_process"));
    let reply_bytes = bytes * REPLY_BYTES_PER_BYTE;
    if limit_bytes > 0 && reply_bytes > free_bytes.max(SMALL_REPLY_BYTES_MAX) {
        return Err(format!(
            "Cannot download the value: the reply can need {} MB, and the node has {} MB of free memory. \
             Read it in parts with redoubt cli.",
            megabytes(reply_bytes),
            free_bytes >> 20
        ));
    }
    Ok(())
}

/// Returns the start of `key`, with only characters that are safe in a header and in a file name.
fn file_stem(key: &[u8]) -> String {
    let character = |&byte: &u8| {
        if byte.is_ascii_alphanumeric() || byte == b'-' { char::from(byte) } else { '_' }
    };
    if key.is_empty() {
        "_".to_owned()
    } else {
        key.iter().take(NAME_BYTES_MAX).map(character).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_must_be_small_and_fit_into_the_free_memory() {
        let full = "maxmemory_process:104857600\r\nused_memory_process:104857600\r\n";
        let spacious = "maxmemory_process:104857600\r\nused_memory_process:62914560\r\n";
        for (bytes, memory, refusal) in [
            (32 << 20, "", None),
            (33 << 20, "", Some("a value of 33 MB")),
            (10 << 20, spacious, None),
            (11 << 20, spacious, Some("can need 44 MB, and the node has 40 MB")),
            (1 << 20, full, Some("the node has 0 MB")),
            (1000, full, None),
        ] {
            match (check_copy(bytes, &Info::read(memory)), refusal) {
                (Ok(()), None) => {}
                (Err(error), Some(expected)) if error.contains(expected) => {}
                other => panic!("{bytes} bytes: {other:?}"),
            }
        }
    }

    #[test]
    fn a_file_name_has_no_special_characters() {
        assert_eq!(file_stem(b"../user:1\"\r\n\xff-a"), "___user_1____-a");
        assert_eq!(file_stem(b""), "_");
        assert_eq!(file_stem(&[b'a'; 500]).len(), NAME_BYTES_MAX);
    }
}
