//! Reads the replication stream back from the incremental files of the AOF.
//!
//! Each checksum line records a replication position. The requests between two of them are returned only if their length
//! equals the distance of the positions, so the end of the AOF and parts that differ from the stream are omitted.

use aof::{Annotation, Corruption, Directory, DirectoryError, Record, Records, StreamPosition};
use base::{Offset, RunId};
use std::collections::VecDeque;
use std::io::{BufReader, Read};

/// Read-ahead, in bytes.
const BUFFER_BYTES: usize = 64 << 10;
/// A longer range is omitted.
const RANGE_BYTES_MAX: usize = 256 << 20;

/// Consecutive bytes of the replication stream.
#[derive(Debug, PartialEq, Eq)]
pub struct StreamRange {
    /// A replication history that contains these bytes, and all before them.
    pub replid: RunId,
    /// The offset of the first byte.
    pub start: Offset,
    /// The encoded requests.
    pub bytes: Vec<u8>,
}

/// A reader of the files that the manifest listed when it was opened. A later rewrite does not affect it.
pub struct StreamReader {
    files: VecDeque<Records<BufReader<Box<dyn Read + Send>>>>,
    /// The requests since the last checksum.
    range: Option<StreamRange>,
}

impl StreamReader {
    /// Opens the incremental files.
    ///
    /// # Errors
    /// Returns an error if the manifest or one of the files cannot be opened.
    pub fn open(directory: &Directory) -> Result<StreamReader, DirectoryError> {
        let mut files = VecDeque::new();
        for entry in directory.open()?.unwrap_or_default().increments {
            let path = directory.file(&entry.name);
            let file = directory.disk().read(&path);
            let file = file.map_err(|source| DirectoryError::Disk {
                action: "Cannot open",
                path,
                source,
            })?;
            files.push_back(Records::new(BufReader::with_capacity(BUFFER_BYTES, file), 0));
        }
        Ok(StreamReader { files, range: None })
    }

    /// Returns the next range, which may be empty or follow a gap, or `None` at the end of the files.
    ///
    /// # Errors
    /// Returns an error if a file is corrupt or cannot be read.
    pub fn next_range(&mut self) -> Result<Option<StreamRange>, Corruption> {
        // The length of the range without a final SELECT, which the writer may have added to the stream.
        let mut len_min = 0;
        while let Some(file) = self.files.front_mut() {
            match file.next_record() {
                Ok(None) => drop(self.files.pop_front()),
                Ok(Some(Record::Request(arguments))) => {
                    let Some(StreamRange { bytes, .. }) = &mut self.range else { continue };
                    len_min = bytes.len();
                    resp::command_into(bytes, &arguments);
                    if arguments.first().is_none_or(|name| name != b"SELECT") {
                        len_min = bytes.len();
                    }
                    self.range.take_if(|range| range.bytes.len() > RANGE_BYTES_MAX);
                }
                Ok(Some(Record::Annotation(Annotation::Checksum(checksum)))) => {
                    let StreamPosition { replid, offset: end } = checksum.place;
                    let len_min = std::mem::take(&mut len_min);
                    let next = StreamRange { replid, start: end, bytes: Vec::new() };
                    let Some(mut range) = self.range.replace(next) else { continue };
                    let fits = |len: &usize| range.start + *len as u64 == end;
                    if let Some(len) = [range.bytes.len(), len_min].into_iter().find(fits) {
                        range.bytes.truncate(len);
                        return Ok(Some(range));
                    }
                }
                Ok(Some(Record::Annotation(_))) => {}
                // The writer is appending to the file.
                Err(error) if error.is_truncation() => self.files.clear(),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aof::{Appender, Manifest};
    use base::disk::SystemDisk;
    use std::sync::Arc;

    #[test]
    fn only_verified_bytes_of_the_stream_are_returned() {
        let ping = "*1\r\n$4\r\nPING\r\n";
        let select = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";
        let parent = tempfile::tempdir().unwrap();
        let directory = Directory::new(Arc::new(SystemDisk), parent.path(), "d", "a");
        directory.make().unwrap();
        let mut manifest = Manifest::default();
        let path = directory.file(manifest.next_increment("a"));
        let mut file = Appender::create(&SystemDisk, &path).unwrap();
        directory.write_manifest(&manifest).unwrap();
        for (parts, end) in [
            ([ping, ""], 100),
            ([ping, select], 114),
            (["#TS:1\r\n", select], 137),
            ([ping, ping], 151),
            ([ping, ""], 165),
        ] {
            file.write(parts.concat().as_bytes()).unwrap();
            file.seal(StreamPosition::new(RunId::zero(), Offset(end))).unwrap();
        }
        file.write([ping, "*1"].concat().as_bytes()).unwrap();
        let mut reader = StreamReader::open(&directory).unwrap();
        for (start, bytes) in [(100, ping), (114, select), (151, ping)] {
            let range =
                StreamRange { replid: RunId::zero(), start: Offset(start), bytes: bytes.into() };
            assert_eq!(reader.next_range().unwrap(), Some(range));
        }
        assert_eq!(reader.next_range().unwrap(), None);
        let damaged = std::fs::read_to_string(&path).unwrap().replace("SELECT", "SELEKT");
        std::fs::write(&path, damaged).unwrap();
        assert!(StreamReader::open(&directory).unwrap().next_range().is_err());
    }
}
