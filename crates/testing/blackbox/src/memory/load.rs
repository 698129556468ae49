//! A client that sends gigabytes quickly, even in a development build, and that need not read its replies.

use base::random::Random;
use harness::failure::{Failure, Outcome, ensure};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::LazyLock;
use std::time::Duration;

/// The timeout of every operation.
pub(super) const TIMEOUT_MS: u64 = 120_000;
/// The size of a pipeline.
const BATCH_BYTES: usize = 256 << 10;
/// The size of the largest [`value`].
const VALUE_BYTES_MAX: usize = 1 << 20;

/// Bytes that do not compress. Every four of them are also a finite float.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut random = Random::from_seed(1);
    let words = (0..VALUE_BYTES_MAX / 4).map(|_| random.next_u64() & 0x3fff_ffff_3fff_ffff);
    words.flat_map(u64::to_le_bytes).collect()
});

/// Returns `len` bytes that depend only on `number`.
pub(super) fn value(number: usize, len: usize) -> &'static [u8] {
    &NOISE[number * 7919 * 4 % VALUE_BYTES_MAX..][..len]
}

/// A connection with a pipeline.
pub(super) struct Load {
    socket: BufReader<TcpStream>,
    batch: Vec<u8>,
    unanswered: usize,
}

/// The summary of the replies to a pipeline.
#[derive(Default)]
pub(super) struct Replies {
    pub(super) errors: usize,
    pub(super) first_error: Option<String>,
}

impl Load {
    pub(super) fn open(port: u16) -> Outcome<Load> {
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_read_timeout(Some(Duration::from_millis(TIMEOUT_MS)))?;
        socket.set_write_timeout(Some(Duration::from_millis(TIMEOUT_MS)))?;
        Ok(Load { socket: BufReader::new(socket), batch: Vec::new(), unanswered: 0 })
    }

    /// Adds a request to the pipeline.
    pub(super) fn queue(&mut self, words: &[&[u8]]) -> Outcome {
        write!(self.batch, "*{}\r\n", words.len())?;
        for word in words {
            write!(self.batch, "${}\r\n", word.len())?;
            self.batch.extend_from_slice(word);
            self.batch.extend_from_slice(b"\r\n");
        }
        self.unanswered += 1;
        Ok(())
    }

    /// Like [`Load::queue`], and runs the pipeline when it is full.
    pub(super) fn push(&mut self, words: &[&[u8]]) -> Outcome {
        self.queue(words)?;
        if self.batch.len() >= BATCH_BYTES { self.finish() } else { Ok(()) }
    }

    /// Sends the pipeline without reading.
    pub(super) fn send(&mut self) -> Outcome {
        self.socket.get_mut().write_all(&self.batch)?;
        self.batch.clear();
        Ok(())
    }

    /// Sends the pipeline and reads all replies, of which none may be an error.
    pub(super) fn finish(&mut self) -> Outcome {
        self.exchange()?.first_error.map_or(Ok(()), |error| Err(Failure::new(error)))
    }

    /// Reads one message of a subscription.
    pub(super) fn receive(&mut self) -> Outcome {
        self.unanswered += 1;
        self.finish()
    }

    /// Sends the pipeline and reads all replies.
    pub(super) fn exchange(&mut self) -> Outcome<Replies> {
        self.send()?;
        let mut replies = Replies::default();
        let mut line = String::new();
        while self.unanswered > 0 {
            line.clear();
            ensure(self.socket.read_line(&mut line)? > 0, || {
                "the connection was closed".to_owned()
            })?;
            let count = line[1..].trim_end().parse::<usize>().ok();
            match (line.as_bytes()[0], count) {
                (b'*', Some(count)) => self.unanswered += count,
                (b'$', Some(len)) => self.skip(len + 2)?,
                (b'-', _) => {
                    replies.errors += 1;
                    replies.first_error.get_or_insert_with(|| line.trim_end().to_owned());
                }
                _ => {}
            }
            self.unanswered -= 1;
        }
        Ok(replies)
    }

    /// Waits until the first bytes of a reply have arrived or the server has closed the connection, and returns the first byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.socket.fill_buf().ok()?.first().copied()
    }

    fn skip(&mut self, mut bytes: usize) -> Outcome {
        while bytes > 0 {
            let len = self.socket.fill_buf()?.len().min(bytes);
            ensure(len > 0, || "the connection was closed".to_owned())?;
            self.socket.consume(len);
            bytes -= len;
        }
        Ok(())
    }
}
