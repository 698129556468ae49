//! Appends to one incremental file, and tracks how many bytes are written and how many are durable.
//!
//! Each append is atomic: a partial write to a full disk is truncated away. A failed sync marks the file as *suspect*,
//! because the kernel may have dropped the dirty pages and reports the error only once. So does a failed write after
//! unsynced ones on a network volume, whose error may be theirs. A suspect file is never written again.

use crate::annotation::{Digest, PAGE_BYTES, StreamPosition};
use base::disk::{Disk, DiskFile};

use std::io;
use std::path::Path;

/// The reason why an append failed.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The file is unchanged, and the append can be retried.
    #[error("{0}")]
    Refused(io::Error),
    /// The contents of the file are unknown.
    #[error("{0}")]
    Suspect(io::Error),
}

/// An incremental file that is open for appending.
#[derive(Debug)]
pub struct Appender {
    file: Box<dyn DiskFile>,
    length: u64,
    synced: u64,
    digest: Digest,
    /// The file offset at which the range of the next checksum starts.
    since: u64,
    is_suspect: bool,
}

/// A sync that runs while appends continue.
#[derive(Debug)]
pub struct ConcurrentSync {
    file: Box<dyn DiskFile>,
    length: u64,
}

impl ConcurrentSync {
    /// Syncs the file, and returns its durable length. The result must be passed to [`Appender::finish_sync`].
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn run(mut self) -> io::Result<u64> {
        self.file.sync().map(|()| self.length)
    }
}

impl Appender {
    /// Creates an empty file.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn create(disk: &dyn Disk, path: &Path) -> io::Result<Appender> {
        Ok(Appender::of(disk.create(path)?, 0))
    }

    /// Opens a file for appending and truncates it to `length` bytes. `place` is the replication position at that
    /// point. The file is synced before anything is appended; otherwise its existing contents could be mistaken for a
    /// torn write after a power failure.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn reopen(
        disk: &dyn Disk,
        path: &Path,
        length: u64,
        place: StreamPosition,
    ) -> io::Result<Appender> {
        let mut file = disk.append(path)?;
        file.truncate(length)?;
        file.sync()?;
        let mut appender = Appender::of(file, length);
        match appender.begin(place) {
            Ok(()) => appender.sync()?,
            Err(AppendError::Refused(error) | AppendError::Suspect(error)) => return Err(error),
        }
        Ok(appender)
    }

    fn of(file: Box<dyn DiskFile>, length: u64) -> Appender {
        let digest = Digest::default();
        Appender { file, length, synced: length, digest, since: length, is_suspect: false }
    }

    /// Returns the length of the file in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns whether a checksum is required before appending `bytes` bytes: part of the range without a checksum is
    /// durable, and the append would extend that range into another page.
    pub fn needs_checksum_before(&self, bytes: u64) -> bool {
        self.since < self.synced && self.crosses_page(self.length + bytes)
    }

    /// Returns whether a checksum is required before a sync: the range without a checksum extends into another page.
    pub fn needs_checksum(&self) -> bool {
        self.crosses_page(self.length)
    }

    /// Returns whether `end` is in a different page than the last checksum.
    fn crosses_page(&self, end: u64) -> bool {
        self.since / PAGE_BYTES != end / PAGE_BYTES
    }

    /// Appends `piece`, which need not end at a request boundary.
    ///
    /// # Errors
    /// Returns [`AppendError`] if the write fails or the file is suspect.
    pub fn write(&mut self, piece: &[u8]) -> Result<(), AppendError> {
        self.check_usable().map_err(AppendError::Suspect)?;
        if let Err(error) = self.file.write_all(piece) {
            let may_have_gap = self.synced < self.length && self.file.reports_errors_late();
            self.is_suspect = may_have_gap || self.file.truncate(self.length).is_err();
            return Err(if self.is_suspect {
                AppendError::Suspect(error)
            } else {
                AppendError::Refused(error)
            });
        }
        self.length += piece.len() as u64;
        self.digest.add(piece);
        Ok(())
    }

    /// Writes a checksum of the bytes since the previous one. Must be called between two requests. `place` is the
    /// current replication position.
    ///
    /// # Errors
    /// Returns [`AppendError`] if the write fails or the file is suspect.
    pub fn seal(&mut self, place: StreamPosition) -> Result<(), AppendError> {
        if self.since == self.length {
            return Ok(());
        }
        self.record_place(place)
    }

    /// Like [`Appender::seal`], but also if no byte was written since the previous checksum.
    ///
    /// # Errors
    /// Returns [`AppendError`] if the write fails or the file is suspect.
    pub fn record_place(&mut self, place: StreamPosition) -> Result<(), AppendError> {
        self.write_checksum(self.since, place)
    }

    /// Records that the following requests belong to the replication history of `place`. Preceding bytes that have no
    /// checksum remain without one.
    ///
    /// # Errors
    /// Returns [`AppendError`] if the write fails or the file is suspect.
    pub fn begin(&mut self, place: StreamPosition) -> Result<(), AppendError> {
        self.digest = Digest::default();
        self.write_checksum(self.length, place)
    }

    fn write_checksum(&mut self, since: u64, place: StreamPosition) -> Result<(), AppendError> {
        let mut line = Vec::new();
        self.digest.note(since, self.synced, place).write(&mut line);
        self.write(&line)?;
        self.digest = Digest::default();
        self.since = self.length;
        Ok(())
    }

    /// Prepares a sync of the bytes written so far, if the file supports that and ends with a checksum. Without one,
    /// later appends could extend a partly durable range into another page.
    pub fn start_sync(&self) -> Option<ConcurrentSync> {
        if self.is_suspect || self.since != self.length {
            return None;
        }
        Some(ConcurrentSync { file: self.file.sync_handle()?, length: self.length })
    }

    /// Records the result of [`ConcurrentSync::run`].
    ///
    /// # Errors
    /// Returns the error in `result`, after which the file is suspect, or an error if it has become suspect meanwhile.
    pub fn finish_sync(&mut self, result: io::Result<u64>) -> io::Result<()> {
        // A concurrent write may have received the error instead of the sync.
        self.check_usable()?;
        self.synced = self.synced.max(result.inspect_err(|_| self.is_suspect = true)?);
        Ok(())
    }

    /// Makes all written bytes durable.
    ///
    /// # Errors
    /// Returns any I/O error, after which the file is suspect.
    pub fn sync(&mut self) -> io::Result<()> {
        self.check_usable()?;
        if self.synced < self.length {
            self.file.sync().inspect_err(|_| self.is_suspect = true)?;
            self.synced = self.length;
        }
        Ok(())
    }

    fn check_usable(&self) -> io::Result<()> {
        if self.is_suspect {
            return Err(io::Error::other("the file is unusable after an earlier I/O error"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{Record, Records};
    use crate::survey::survey;
    use base::disk::memory::{Fault, MemoryDisk};
    use base::random::Random;
    use base::{Offset, RunId};

    const PATH: &str = "/d/a";

    fn request(number: u64) -> Vec<u8> {
        let word = number.to_string();
        format!("*2\r\n$3\r\nDEL\r\n${}\r\n{word}\r\n", word.len()).into_bytes()
    }

    fn numbers(bytes: &[u8]) -> Vec<u64> {
        let mut records = Records::new(bytes, 0);
        let mut found = Vec::new();
        while let Some(record) = records.next_record().unwrap() {
            if let Record::Request(words) = record {
                found.push(std::str::from_utf8(&words[1]).unwrap().parse().unwrap());
            }
        }
        found
    }

    fn place(offset: u64) -> StreamPosition {
        StreamPosition::new(RunId::zero(), Offset(offset))
    }

    #[test]
    fn appends_to_a_full_disk_are_atomic_and_can_be_retried() {
        for call in 1..12 {
            let disk = MemoryDisk::default();
            let mut appender = Appender::create(&disk, Path::new(PATH)).unwrap();
            disk.set_fault(Some(Fault::Once(call, io::ErrorKind::StorageFull)));
            for number in 0..10 {
                match appender.write(&request(number)) {
                    Ok(()) => {}
                    Err(AppendError::Refused(_)) => appender.write(&request(number)).unwrap(),
                    Err(AppendError::Suspect(error)) => panic!("{error}"),
                }
            }
            // The data is valid even without a checksum.
            let _ = appender.seal(place(7));
            let bytes = disk.bytes(Path::new(PATH)).unwrap();
            assert_eq!(numbers(&bytes), (0..10).collect::<Vec<_>>(), "call {call}");
            assert_eq!(bytes.len() as u64, appender.length());
        }
    }

    #[test]
    fn failed_sync_marks_the_file_suspect_permanently() {
        let disk = MemoryDisk::default();
        let mut appender = Appender::create(&disk, Path::new(PATH)).unwrap();
        appender.write(&request(1)).unwrap();
        disk.set_fault(Some(Fault::Once(1, io::ErrorKind::Other)));
        appender.sync().unwrap_err();
        appender.sync().unwrap_err();
        let error = appender.write(&request(2)).unwrap_err();
        assert!(matches!(error, AppendError::Suspect(_)));
    }

    #[test]
    fn nothing_is_appended_or_synced_after_the_loss_of_earlier_writes() {
        let disk = MemoryDisk::default();
        let mut appender = Appender::create(&disk, Path::new(PATH)).unwrap();
        appender.write(&request(1)).unwrap();
        appender.seal(place(1)).unwrap();
        appender.sync().unwrap();
        // Durable data is not affected.
        disk.set_fault(Some(Fault::LostWrites));
        assert!(matches!(appender.write(&request(2)), Err(AppendError::Refused(_))));
        appender.write(&request(2)).unwrap();
        appender.seal(place(2)).unwrap();
        let sync = appender.start_sync().unwrap();
        disk.set_fault(Some(Fault::LostWrites));
        for _ in 0..2 {
            assert!(matches!(appender.write(&request(3)), Err(AppendError::Suspect(_))));
        }
        appender.finish_sync(sync.run()).unwrap_err();
        let bytes = disk.bytes(Path::new(PATH)).unwrap();
        let found = survey(&bytes[..], 0, None, None);
        assert!(found.is_torn, "{found:?}");
        assert_eq!(numbers(&bytes[..usize::try_from(found.valid_until).unwrap()]), [1]);
    }

    #[test]
    fn synced_requests_survive_a_power_failure_intact() {
        let mut shortened = 0;
        for seed in 0..500 {
            let mut random = Random::from_seed(seed);
            let disk = MemoryDisk::default();
            let path = Path::new(PATH);
            let mut appender = Appender::create(&disk, path).unwrap();
            disk.sync_directory(Path::new("/d")).unwrap();
            let written = random.below(400);
            let mut synced = 0;
            let mut offset = 0;
            for number in 0..written {
                if appender.needs_checksum_before(request(number).len() as u64) {
                    appender.seal(place(offset)).unwrap();
                }
                appender.write(&request(number)).unwrap();
                offset += request(number).len() as u64;
                if random.one_in(6) {
                    // With `appendfsync always`, most syncs write no checksum.
                    if appender.needs_checksum() || random.one_in(3) {
                        appender.seal(place(offset)).unwrap();
                    }
                    appender.sync().unwrap();
                    synced = number + 1;
                }
            }
            let after = disk.cut_power(&mut random);
            let bytes = after.bytes(path).unwrap();
            let found = survey(&bytes[..], 0, None, None);
            assert!(found.damage.is_none() || found.is_torn, "seed {seed}: {found:?}");
            let whole = usize::try_from(found.valid_until).unwrap();
            let survived = numbers(&bytes[..whole]);
            assert!(survived.len() as u64 >= synced, "seed {seed}");
            assert_eq!(survived, (0..survived.len() as u64).collect::<Vec<_>>(), "seed {seed}");
            shortened += u64::from(found.damage.is_some());
            check_reopen(&after, found.valid_until, survived.len() as u64);
        }
        assert!(shortened > 50, "{shortened}");
    }

    fn check_reopen(disk: &MemoryDisk, length: u64, number: u64) {
        let mut appender = Appender::reopen(disk, Path::new(PATH), length, place(1000)).unwrap();
        appender.write(&request(number)).unwrap();
        let bytes = disk.bytes(Path::new(PATH)).unwrap();
        assert_eq!(numbers(&bytes).len() as u64, number + 1);
        let end = 1000 + request(number).len() as u64;
        assert_eq!(survey(&bytes[..], 0, None, None).place, Some(place(end)));
        appender.seal(place(end)).unwrap();
        let bytes = disk.bytes(Path::new(PATH)).unwrap();
        assert!(survey(&bytes[..], 0, None, None).damage.is_none());
    }

    #[test]
    fn bit_flip_in_durable_data_is_not_a_torn_write() {
        let disk = MemoryDisk::default();
        let path = Path::new(PATH);
        let mut appender = Appender::create(&disk, path).unwrap();
        let mut before_last = 0;
        for number in 0..5 {
            before_last = usize::try_from(appender.length()).unwrap();
            appender.write(&request(number)).unwrap();
            appender.seal(place(number)).unwrap();
            appender.sync().unwrap();
        }
        let whole = disk.bytes(path).unwrap();
        for at in 0..before_last {
            let mut bytes = whole.clone();
            bytes[at] ^= 4;
            let found = survey(&bytes[..], 0, None, None);
            assert!(found.damage.is_some() && !found.is_torn, "byte {at}: {found:?}");
        }
    }
}
