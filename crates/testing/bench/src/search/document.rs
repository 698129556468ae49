//! Writes documents as hashes. They are encoded once, so that even an unoptimized build sends a million in a few seconds.

use super::{BATCH, LIMIT_MS};
use harness::failure::{Outcome, ensure};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// The fields of a hash.
pub(super) struct Document {
    /// The number of arguments in `encoded`.
    arguments: usize,
    /// The names and values of the fields as RESP bulk strings.
    encoded: Vec<u8>,
}

impl Document {
    /// Encodes pairs of a field name and a value.
    pub(super) fn new<'a>(fields: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Document {
        let mut document = Document { arguments: 0, encoded: Vec::new() };
        for (name, value) in fields {
            let header = format!("${}\r\n{name}\r\n${}\r\n", name.len(), value.len());
            document.encoded.extend_from_slice(header.as_bytes());
            document.encoded.extend_from_slice(value);
            document.encoded.extend_from_slice(b"\r\n");
            document.arguments += 2;
        }
        document
    }
}

/// Writes to each key `doc:N` the document with the index N + `shift`, wrapping around at the end.
pub(super) fn store(port: u16, documents: &[Document], shift: usize) -> Outcome {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_millis(LIMIT_MS)))?;
    let mut replies = BufReader::new(stream.try_clone()?);
    let mut requests = Vec::new();
    let mut reply = String::new();
    for first in (0..documents.len()).step_by(BATCH) {
        let numbers = first..documents.len().min(first + BATCH);
        requests.clear();
        for number in numbers.clone() {
            let Document { arguments, encoded } = &documents[(number + shift) % documents.len()];
            let key = format!("doc:{number}");
            write!(requests, "*{}\r\n$4\r\nHSET\r\n${}\r\n{key}\r\n", arguments + 2, key.len())?;
            requests.extend_from_slice(encoded);
        }
        stream.write_all(&requests)?;
        for number in numbers {
            reply.clear();
            replies.read_line(&mut reply)?;
            ensure(reply.starts_with(':'), || format!("HSET doc:{number} returned {reply:?}"))?;
        }
    }
    Ok(())
}
