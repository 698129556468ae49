//! Loads the AOF in two passes: [`find`] scans the files, and [`load`] builds the data.
//!
//! The data is built in a staging node that serves no clients. The base file is a snapshot or requests, and the
//! incremental files are requests, which are applied like a primary's stream. Partially loaded data is therefore never
//! served, and a failed load changes nothing.

use super::writer::AofTail;
use crate::snapshot::{Dataset, Delay, LoadOptions, Rest, read_dataset};
use aof::{
    Corruption, Directory, DirectoryError, FileKind, Manifest, ManifestEntry, Record, Records,
    ScanResult, StreamPosition,
};
use base::{Offset, RunId};
use engine::Node;
use engine::args::{OwnedRequest, Request};
use engine::connections::client::Origin;
use engine::connections::session::Session;
use engine::connections::transaction;
use engine::pipeline::{ApplyResult, Worker};
use engine::tiering::Offloader;
use rdb::LoadError;
use std::io::{self, BufRead, BufReader, Read};

/// Read-ahead, in bytes.
const BUFFER_BYTES: usize = 1 << 20;

/// An AOF that has been found on disk and scanned.
#[derive(Debug)]
pub struct ScannedAof {
    manifest: Manifest,
    /// Whether the manifest on disk lacks the last file.
    has_unlisted_file: bool,
    /// The scan results in manifest order, with `None` for files in RDB format.
    surveys: Vec<Option<ScanResult>>,
    /// The replication ID and offset at the end of the AOF, if it records them.
    pub place: Option<StreamPosition>,
    /// All replication IDs that occur in the AOF.
    pub histories: Vec<RunId>,
    /// The total size of the files in bytes.
    pub bytes: u64,
    /// Whether the AOF may contain keys.
    pub has_data: bool,
    /// Data written after this Unix second is ignored.
    until: Option<u64>,
}

impl ScannedAof {
    /// Returns the name of a file other than the last that has lost its end, but still parses.
    pub fn shortened_file(&self) -> Option<&str> {
        let has_gap =
            |next: &Option<ScanResult>| next.as_ref().is_some_and(|scan| scan.follows_gap);
        let mut files = self.manifest.pieces().zip(&self.surveys).enumerate();
        // Snapshots have no scan result, and verify their own end.
        let (_, (piece, _)) = files.find(|(index, (piece, survey))| {
            let was_snapshot = piece.name.rsplit('.').next() == Some("rdb");
            survey.is_some() && (was_snapshot || self.surveys.get(index + 1).is_some_and(has_gap))
        })?;
        Some(&piece.name)
    }

    /// Returns the manifest with the next incremental file, if that exists and starts exactly where the listed files end.
    /// The process was then killed while a rewrite switched files. After a power failure, the old file can end earlier. No
    /// write to the new one had been synced in that case.
    fn with_unlisted_file(&self, directory: &Directory) -> Result<Option<Manifest>, AofError> {
        let is_whole = |scan: &ScanResult| scan.damage.is_none() && scan.newer_at.is_none();
        let ends_cleanly = self.surveys.last().and_then(Option::as_ref).is_some_and(is_whole);
        // Only an intact last file with a known end position can prove that the next file continues it without a gap.
        if !ends_cleanly || self.place.is_none() || self.manifest.increments.is_empty() {
            return Ok(None);
        }
        let mut manifest = self.manifest.clone();
        manifest.next_increment(directory.name());
        let Some(next) = manifest.increments.last() else { return Ok(None) };
        if let Err(DirectoryError::Missing(_)) = directory.look(next) {
            return Ok(None);
        }
        let continues = aof::first_place(open(directory, next)?) == self.place;
        Ok(continues.then_some(manifest))
    }
}

/// An error from loading the AOF.
#[derive(Debug, thiserror::Error)]
pub enum AofError {
    /// The files do not match the manifest, or cannot be read.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// An RDB preamble cannot be read.
    #[error("Cannot load the snapshot at the start of the AOF {0}: {1}")]
    Snapshot(String, LoadError),
    /// A file is truncated.
    #[error(
        "Unexpected end of file reading the append only file {file} at offset {offset}. To \
         discard the incomplete write, restart with aof-load-truncated yes, or copy the AOF \
         directory and run redoubt check-aof --fix <filename.manifest>"
    )]
    Truncated {
        /// The file name.
        file: String,
        /// The offset at which the truncation was detected.
        offset: u64,
    },
    /// A file is corrupt.
    #[error(
        "Bad file format reading the append only file {file}: {reason} at offset {offset}. To \
         discard everything from that offset, copy the AOF directory and run redoubt check-aof \
         --fix <filename.manifest>"
    )]
    Corrupt {
        /// The file name.
        file: String,
        /// The byte offset at which the corruption was detected.
        offset: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// The AOF cannot be restored to the requested time.
    #[error(
        "Cannot restore the append-only file to Unix time {until}: the earliest time that \
         {file} can be restored to is {from}"
    )]
    TimeUnavailable {
        /// The requested time, in Unix seconds.
        until: u64,
        /// The file name.
        file: String,
        /// The earliest time that can be restored, in Unix seconds.
        from: u64,
    },
    /// A request cannot be executed.
    #[error(
        "{reason} reading the append only file {file} at offset {offset}. If Redis or Valkey wrote \
         the file, stop writes there and run BGREWRITEAOF with aof-use-rdb-preamble yes: Redoubt \
         retains the values of unknown types in a snapshot, but cannot run their commands"
    )]
    Refused {
        /// The file name.
        file: String,
        /// The offset at which the request ends.
        offset: u64,
        /// The error message.
        reason: String,
    },
}

/// The result of loading an AOF.
#[derive(Debug)]
pub struct LoadedAof {
    /// The loaded data.
    pub dataset: Dataset,
    /// The state needed to continue appending.
    pub tail: AofTail,
}

/// Checks whether an AOF exists and how much of it is valid. Reads all requests but applies none. Data written after
/// the Unix second `until` is ignored.
///
/// # Errors
/// Returns [`AofError`]. It is [`AofError::TimeUnavailable`] if the base file is newer than `until`, or if requests without
/// timestamps may be newer.
pub fn find(directory: &Directory, until: Option<u64>) -> Result<Option<ScannedAof>, AofError> {
    let Some(manifest) = directory.open()? else { return Ok(None) };
    let listed = scan(directory, manifest, until)?;
    let Some(manifest) = listed.with_unlisted_file(directory)? else { return Ok(Some(listed)) };
    Ok(Some(ScannedAof { has_unlisted_file: true, ..scan(directory, manifest, until)? }))
}

/// Scans the files of `manifest`.
fn scan(
    directory: &Directory,
    manifest: Manifest,
    until: Option<u64>,
) -> Result<ScannedAof, AofError> {
    let mut surveys = Vec::new();
    let mut place = None;
    let mut has_data = false;
    let mut histories = Vec::new();
    let mut bytes = 0;
    let mut earliest: Option<(u64, String)> = None;
    for piece in manifest.pieces() {
        let (size, at) = directory.look(piece)?;
        bytes += size;
        let mut input = open(directory, piece)?;
        if starts_with_snapshot(&mut input, piece)? {
            let (fields, has_keys) = rdb::Fields::of_head(input);
            place = fields.replication().map(|at| StreamPosition::new(at.id, at.offset));
            histories.extend(place.map(|place| place.replid));
            has_data |= has_keys;
            let from_s = fields.created.map_or(at, |created| created.0 / 1000);
            earliest = earliest.max(Some((from_s, piece.name.clone())));
            surveys.push(None);
            continue;
        }
        let mut survey = aof::survey(input, 0, until, place);
        if survey.damage.is_some() || survey.newer_at.is_some() {
            // Scan only the valid prefix again, to get the replication position at its end.
            let valid_len = survey.newer_at.unwrap_or(survey.valid_until);
            let again = aof::survey(open(directory, piece)?.take(valid_len), 0, None, place);
            survey.place = again.place;
        }
        if place.is_some() && survey.requests == 0 && survey.histories.is_empty() {
            // Only the first checksum tells whether a leading SELECT is a part of the stream. Counting one that is not
            // would make a partial resync skip as many bytes.
            (survey.valid_until, survey.place) = (0, place);
        }
        has_data |= survey.requests > 0;
        histories.append(&mut survey.histories);
        place = survey.place;
        let from_s = earliest_restorable(piece, &survey, at);
        earliest = earliest.max(from_s.map(|from_s| (from_s, piece.name.clone())));
        let is_end = survey.newer_at.is_some();
        surveys.push(Some(survey));
        if is_end {
            break;
        }
    }
    if let (Some(until), Some((from, file))) = (until, earliest)
        && from > until
    {
        return Err(AofError::TimeUnavailable { until, file, from });
    }
    Ok(ScannedAof {
        manifest,
        has_unlisted_file: false,
        surveys,
        place,
        histories,
        bytes,
        has_data,
        until,
    })
}

/// Like [`find`], for the part of the AOF up to the replication offset `end`. Returns `None` if the base file is newer, or no
/// request ends there.
///
/// # Errors
/// Returns [`AofError`].
pub fn find_prefix(directory: &Directory, end: Offset) -> Result<Option<ScannedAof>, AofError> {
    let Some(mut found) = find(directory, None)? else { return Ok(None) };
    let mut before = None;
    let mut count = None;
    for (index, (piece, survey)) in found.manifest.pieces().zip(&mut found.surveys).enumerate() {
        let input = open(directory, piece)?;
        let Some(survey) = survey else {
            before = rdb::Fields::of_head(input)
                .0
                .replication()
                .map(|at| StreamPosition::new(at.id, at.offset));
            count = before.filter(|place| place.offset == end).map(|_| index + 1);
            if count.is_some() {
                break;
            }
            continue;
        };
        if let Some(len) = aof::length_at(input, before, end) {
            (survey.newer_at, survey.damage, count) = (Some(len), None, Some(index + 1));
            break;
        }
        before = survey.place;
    }
    Ok(count.map(|count| {
        found.surveys.truncate(count);
        found
    }))
}

/// Loads the AOF that [`find`] returned, and reports progress to `node`.
///
/// # Errors
/// Returns [`AofError`] and discards all loaded data.
pub fn load(
    node: &Node,
    directory: &Directory,
    found: ScannedAof,
    options: LoadOptions<'_>,
) -> Result<LoadedAof, AofError> {
    if node.tier().is_some() {
        engine::memory::usage::use_shared_arena();
    }
    let scratch = node.staging_node();
    let mut loading = AofLoader::new(&scratch, directory, options)?;
    loading.offloader = node.tier().map(|tier| Offloader::new(tier, &scratch));
    let ScannedAof { manifest, has_unlisted_file, surveys, until, .. } = found;
    loading.until = until;
    let count = surveys.len();
    let mut length = None;
    for (index, (piece, survey)) in manifest.pieces().zip(&surveys).enumerate() {
        let is_last = index + 1 == count;
        let began = base::clock::monotonic();
        let valid_len = loading.file(node, piece, survey.as_ref(), is_last)?;
        let took = base::clock::monotonic().since(began).0;
        let title = if piece.part == FileKind::Base { "base" } else { "incr" };
        tracing::info!(
            "DB loaded from {title} file {}: {}.{:03} seconds",
            piece.name,
            took / 1000,
            took % 1000
        );
        length = (is_last && piece.part == FileKind::Incremental).then_some(valid_len);
    }
    let dataset = loading.finish();
    // Without a recorded replication position, the log starts at offset 0.
    let end = dataset.history.map_or(Offset(0), |(_, end)| end);
    Ok(LoadedAof { dataset, tail: AofTail { manifest, has_unlisted_file, length, end } })
}

/// Returns the earliest Unix second to which a command file, last modified at `written_s`, can be restored, or `None`
/// if there is no lower limit.
fn earliest_restorable(piece: &ManifestEntry, survey: &ScanResult, written_s: u64) -> Option<u64> {
    match survey.first_s {
        // A base file represents one point in time, unless it is a single-file AOF from before Redis 7.
        Some(first_s) => (piece.part == FileKind::Base).then_some(first_s),
        None => (survey.requests > 0).then_some(written_s),
    }
}

fn open(
    directory: &Directory,
    piece: &ManifestEntry,
) -> Result<BufReader<Box<dyn Read + Send>>, DirectoryError> {
    let path = directory.file(&piece.name);
    let file = directory.disk().read(&path);
    let file =
        file.map_err(|source| DirectoryError::Disk { action: "Cannot open", path, source })?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, file))
}

fn starts_with_snapshot(input: &mut impl BufRead, piece: &ManifestEntry) -> Result<bool, AofError> {
    let is_incremental = piece.part == FileKind::Incremental;
    match input.fill_buf() {
        Ok(head) => Ok(rdb::format::is_snapshot(head)),
        // The first write to an encrypted file was interrupted, which the scan reports.
        Err(error) if is_incremental && error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(unreadable(piece, 0, &error)),
    }
}

fn unreadable(piece: &ManifestEntry, offset: u64, error: &io::Error) -> AofError {
    let reason = format!("read error: {error}");
    AofError::Corrupt { file: piece.name.clone(), offset, reason }
}

/// A load in progress.
struct AofLoader<'n> {
    scratch: &'n Node,
    worker: Worker<'n>,
    session: Session,
    directory: &'n Directory,
    options: LoadOptions<'n>,
    /// The metadata of the dataset. The keys are in the staging node during the load.
    dataset: Dataset,
    read: u64,
    /// Data written after this Unix second is not loaded.
    until: Option<u64>,
    /// Moves the values of the staging node to tiered storage.
    offloader: Option<Offloader<'n>>,
}

impl<'n> AofLoader<'n> {
    fn new(
        scratch: &'n Node,
        directory: &'n Directory,
        options: LoadOptions<'n>,
    ) -> Result<AofLoader<'n>, AofError> {
        let Some(worker) = Worker::new(scratch) else {
            let file = directory.name().to_owned();
            let reason = "No free worker slot".to_owned();
            return Err(AofError::Refused { file, offset: 0, reason });
        };
        let info =
            scratch.connections().clients().add(Origin { primary: true, ..Origin::default() });
        Ok(AofLoader {
            scratch,
            worker,
            session: Session::new(info),
            directory,
            options,
            dataset: Dataset::empty(),
            read: 0,
            until: None,
            offloader: None,
        })
    }

    /// Loads one file and returns the length of its valid prefix.
    fn file(
        &mut self,
        node: &Node,
        piece: &ManifestEntry,
        survey: Option<&ScanResult>,
        is_last: bool,
    ) -> Result<u64, AofError> {
        let mut input = open(self.directory, piece)?;
        let Some(survey) = survey else {
            let (rest, offset) = self.snapshot(node, piece, input)?;
            let mut head = BufReader::new(rest);
            let is_over = head.fill_buf().map_err(|error| unreadable(piece, offset, &error))?;
            if is_over.is_empty() {
                return Ok(offset);
            }
            let (_, written_s) = self.directory.look(piece)?;
            // The scan has not checked the timestamps of the commands after a snapshot, so the file's own time is the
            // limit.
            if let Some(until) = self.until.filter(|&until| until < written_s) {
                let file = piece.name.clone();
                let from = written_s;
                return Err(AofError::TimeUnavailable { until, file, from });
            }
            tracing::info!("Replaying the commands that follow the snapshot in the AOF");
            let mut records = Records::new(head, offset);
            let damage = self.requests(node, piece, &mut records)?;
            return match damage {
                None => Ok(records.valid_until()),
                Some(damage) => {
                    let torn = damage.is_truncation() || damage.is_gap();
                    check_corruption(node, piece, &damage, torn && is_last)?;
                    Ok(records.valid_until())
                }
            };
        };
        if let Some(damage) = &survey.damage {
            // Only the last file may be torn. Truncating an earlier one would drop writes from the middle of the
            // history.
            check_corruption(node, piece, damage, survey.is_torn && is_last)?;
        }
        let valid_len = survey.newer_at.unwrap_or(survey.valid_until);
        let mut records = Records::new((&mut input).take(valid_len), 0);
        match self.requests(node, piece, &mut records)? {
            None => Ok(valid_len),
            // The file has changed since it was scanned.
            Some(damage) => check_corruption(node, piece, &damage, false).map(|()| valid_len),
        }
    }

    fn snapshot<'r>(
        &mut self,
        node: &Node,
        piece: &ManifestEntry,
        input: impl Read + 'r,
    ) -> Result<(Rest<'r>, u64), AofError> {
        let before = self.read;
        let read =
            read_dataset(input, self.options, |bytes| node.data().loading().note(before + bytes));
        let (dataset, rest, offset) =
            read.map_err(|error| AofError::Snapshot(piece.name.clone(), error))?;
        self.dataset = dataset;
        self.read += offset;
        drop(self.dataset.put_into(self.scratch));
        Ok((rest, offset))
    }

    /// Applies requests up to the end of the file or the first corruption.
    fn requests(
        &mut self,
        node: &Node,
        piece: &ManifestEntry,
        records: &mut Records<impl BufRead>,
    ) -> Result<Option<Corruption>, AofError> {
        /// The number of requests between two progress reports.
        const PROGRESS_REQUESTS: u64 = 1024;
        let mut count = 0;
        let begin = records.offset();
        let mut has_requests = false;
        // A SELECT normally does not carry over between files. The exception is files with a replication position: only
        // Redoubt writes those, and a replica's file continues in the previous database.
        let selected = self.dataset.history.map_or(0, |_| self.dataset.stream_db);
        self.session.db = self.options.databases.id(selected);
        let mut delay = self.options.delay.map(Delay::new);
        self.worker.enter();
        let result = loop {
            match records.next_record() {
                Ok(Some(Record::Request(arguments))) => {
                    has_requests = true;
                    if let Some(reason) = self.apply(&arguments) {
                        let file = piece.name.clone();
                        let offset = records.offset();
                        break Err(AofError::Refused { file, offset, reason });
                    }
                    if let Some(delay) = &mut delay {
                        delay.wait(1, || true);
                    }
                }
                Ok(Some(Record::Annotation(_))) => {}
                Ok(None) => break Ok(None),
                Err(damage) => break Ok(Some(damage)),
            }
            count += 1;
            if count % PROGRESS_REQUESTS == 0 {
                node.data().loading().note(self.read + records.offset() - begin);
            }
        };
        self.worker.leave();
        self.read += records.offset() - begin;
        let before =
            self.dataset.history.map(|(replid, offset)| StreamPosition::new(replid, offset));
        self.dataset.history = records.place(before).map(|place| (place.replid, place.offset));
        // Discard an incomplete transaction.
        self.session.queue = None;
        if has_requests {
            self.dataset.stream_db = self.session.db.number();
        }
        result
    }

    /// Applies one request. Returns the reason if it is refused.
    fn apply(&mut self, arguments: &[Vec<u8>]) -> Option<String> {
        let request = OwnedRequest::from_arguments(arguments.iter().map(Vec::as_slice));
        let ends_transaction = request.request().argument(0).eq_ignore_ascii_case(b"exec");
        if ends_transaction
            && self.offloader.is_some()
            && let Some(queue) = transaction::take_queue(&mut self.session)
        {
            // No client sees the staging node, so values may move to disk between the commands.
            return queue.requests.iter().find_map(|queued| self.apply_request(queued.request()));
        }
        self.apply_request(request.request())
    }

    fn apply_request(&mut self, request: Request<'_>) -> Option<String> {
        if let Some(offloader) = &mut self.offloader {
            offloader.make_room(self.session.db, request);
        }
        let result = self.worker.apply(&mut self.session, request, &[], &|| true);
        self.offloader.iter_mut().for_each(Offloader::free_memory);
        self.scratch.await_room();
        let ApplyResult::Failed(reason) = result else { return None };
        let name = request.argument(0);
        if self.scratch.table().find(name).is_none() {
            return Some(format!("Unknown command '{}'", String::from_utf8_lossy(name)));
        }
        Some(reason)
    }

    fn finish(mut self) -> Dataset {
        self.dataset.take_from(self.scratch);
        self.dataset
    }
}

/// Decides whether corruption is fatal. A torn tail is accepted if `aof-load-truncated` is enabled.
fn check_corruption(
    node: &Node,
    piece: &ManifestEntry,
    damage: &Corruption,
    torn: bool,
) -> Result<(), AofError> {
    let file = piece.name.clone();
    if torn && node.settings().aof_load_truncated.get() {
        tracing::warn!("The AOF {file} ends with an incomplete write");
        tracing::warn!(
            "Loaded the AOF {file} up to the last complete write (aof-load-truncated yes): \
             {damage}"
        );
        return Ok(());
    }
    let offset = damage.offset;
    Err(if damage.is_truncation() {
        AofError::Truncated { file, offset }
    } else {
        AofError::Corrupt { file, offset, reason: damage.reason.to_string() }
    })
}
