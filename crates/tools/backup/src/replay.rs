//! Reads a range of a backup's log in order, downloading small segments concurrently.
//!
//! Compaction may replace segments at any time. When one has disappeared, the log is listed again and reading continues at the
//! same offset.

use crate::archive::Index;
use crate::parallel;
use crate::segment::{Chunk, Segment};
use crate::store::Store;
use base::Offset;
use std::io::{self, ErrorKind, Read};
use std::ops::Range;

/// The number of segments that are downloaded together.
const BATCH_LEN_MAX: usize = 64;
/// The number of stream bytes that are downloaded together. A larger segment is streamed.
const BATCH_BYTES_MAX: u64 = 8 << 20;
/// How often the log is listed again without progress.
const ATTEMPTS_MAX: usize = 3;

/// Visits the chunks of `range`, which `segments` cover, in the backup whose directory is `store`.
pub(crate) fn read(
    store: &Store,
    segments: &[Segment],
    range: Range<Offset>,
    mut visit: impl FnMut(Chunk<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut segments = segments.to_vec();
    let mut cursor = range.start;
    let mut attempts = 0;
    loop {
        let start = cursor;
        segments.retain(|segment| segment.to > start && segment.from < range.end);
        let result = read_all(store, &segments, &mut |chunk: Chunk<'_>| {
            // Overlapping segments were cut at different commands.
            let index = |offset: Offset| {
                usize::try_from(offset.clamp(chunk.offset, chunk.end()) - chunk.offset)
            };
            let bytes = index(cursor)
                .ok()
                .zip(index(range.end).ok())
                .and_then(|(from, to)| chunk.bytes.get(from..to));
            let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok(()) };
            let rest = Chunk { offset: cursor, time: chunk.time, bytes };
            cursor = rest.end();
            visit(rest)
        });
        attempts = if cursor > start { 1 } else { attempts + 1 };
        match result {
            Ok(()) if cursor >= range.end => return Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ if attempts > ATTEMPTS_MAX => {
                let error = io::Error::other(format!("the segment at offset {cursor} is missing"));
                return Err(store.failed("read the log of", "", &error));
            }
            _ => segments = Index::load(store)?.cover(cursor),
        }
    }
}

fn read_all(
    store: &Store,
    mut segments: &[Segment],
    visit: &mut impl FnMut(Chunk<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let failed = |segment: &Segment, error| store.failed("replay", &segment.to_string(), &error);
    while let Some((first, after_first)) = segments.split_first() {
        let mut bytes = 0;
        let fits = |segment: &&Segment| {
            bytes += segment.len();
            bytes <= BATCH_BYTES_MAX
        };
        let (batch, rest) =
            segments.split_at(segments.iter().take(BATCH_LEN_MAX).take_while(fits).count());
        if batch.is_empty() {
            let read =
                store.read(&first.to_string()).and_then(|object| first.read(object, &mut *visit));
            read.map_err(|error| failed(first, error))?;
            segments = after_first;
            continue;
        }
        let objects = parallel::map(batch, |segment| {
            let mut contents = Vec::new();
            let read = store
                .read(&segment.to_string())
                .and_then(|mut object| object.read_to_end(&mut contents));
            read.map(|_| contents).map_err(|error| failed(segment, error))
        })?;
        for (segment, contents) in batch.iter().zip(objects) {
            segment.read(&contents[..], &mut *visit).map_err(|error| failed(segment, error))?;
        }
        segments = rest;
    }
    Ok(())
}
