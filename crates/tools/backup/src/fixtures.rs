//! Backups for tests. Their stream is a series of equal commands, and offsets are counted in commands.

use crate::archive::{self, Backup, Position, Snapshot};
use crate::naming;
use crate::replay;
use crate::segment::{Segment, SegmentWriter};
use crate::store::Store;
use base::{Millis, Offset, RunId};

const COMMAND: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";

pub(crate) fn offset(commands: u64) -> Offset {
    Offset(commands * COMMAND.len() as u64)
}

/// A backup under construction.
pub(crate) struct Fixture {
    root: Store,
    name: String,
    /// The backup's directory.
    pub(crate) store: Store,
    /// The number of commands before the next segment.
    pub(crate) end: u64,
}

impl Fixture {
    /// A backup whose snapshot was taken at `time`, after `start` commands.
    pub(crate) fn new(root: &Store, time: u64, start: u64) -> Fixture {
        let name = naming::name(Millis(time));
        let position = Position {
            replid: RunId::zero(),
            offset: offset(start),
            time: Millis(time),
            keys: None,
        };
        let store = root.within(&name);
        store.put(archive::SNAPSHOT, b"").unwrap();
        store
            .put(
                archive::DESCRIPTION,
                Snapshot { position, bytes: 0, crc: 0 }.to_string().as_bytes(),
            )
            .unwrap();
        Fixture { root: root.clone(), name, store, end: start }
    }

    /// Appends a segment with one chunk of `count` commands.
    pub(crate) fn append(&mut self, time: u64, count: u64) -> Segment {
        let segment = Segment::new(offset(self.end), offset(self.end + count), Millis(time));
        let mut writer = SegmentWriter::new(Vec::new(), segment.from).unwrap();
        writer.chunk(segment.time, &COMMAND.repeat(usize::try_from(count).unwrap())).unwrap();
        self.store.put(&segment.to_string(), &writer.finish().unwrap()).unwrap();
        self.end += count;
        segment
    }

    /// Records that the log is complete until `time`.
    pub(crate) fn position(&self, time: u64) {
        let position = Position {
            replid: RunId::zero(),
            offset: offset(self.end),
            time: Millis(time),
            keys: None,
        };
        self.store.put(archive::POSITION, position.to_string().as_bytes()).unwrap();
    }

    pub(crate) fn load(&self) -> Backup {
        Backup::load(&self.root, &self.name).unwrap().unwrap()
    }

    /// The time of each command that `backup` replays.
    pub(crate) fn times(&self, backup: &Backup) -> Vec<u64> {
        let mut times = Vec::new();
        let range = backup.snapshot.position.offset..backup.end.offset;
        let read = replay::read(&self.store, &backup.segments, range, |chunk| {
            chunk.commands(|_| {
                times.push(chunk.time.0);
                Ok(())
            })
        });
        read.map(|()| times).unwrap()
    }
}
