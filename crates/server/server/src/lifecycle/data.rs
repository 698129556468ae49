//! Selects and loads the data files at startup.
//!
//! The append-only file is loaded with `appendonly yes`, and never with `appendonly no`. A snapshot is loaded despite
//! `appendonly yes` in two cases: there is no append-only file, or a user has restored the snapshot since the server
//! last ran ([`restored`]). In the second case, the old append-only file is preserved. If it is unknown whether the
//! snapshot was restored, the server does not start.
//!
//! A server never starts empty if the directory contains data that it cannot read, unless `--allow-empty-start` is given.
//! It never starts without a key whose value is corrupt, unless `--allow-dropped-keys` is given ([`damage`]).

mod damage;
pub(super) mod last_primary;
mod restored;

use super::error::{ConfigError, DataError};
use ::sentinel::start::DatasetHeader;
use aof::Directory;
use base::disk::{Disk, SystemDisk};
use conf::Settings;
use engine::Node;
use persist::append_only::{self, AofTail, load};
use persist::inventory;
use persist::snapshot::{Dataset, LoadOptions};
use rdb::{Fields, LoadError};
use restored::Arrival;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Command-line options that apply to this start only.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StartOptions {
    /// Start without data even if the directory contains unreadable data.
    pub(crate) allow_empty: bool,
    /// Start without the keys whose values are corrupt.
    pub(crate) allow_dropped_keys: bool,
    /// Start without waiting for the sentinels of an existing group.
    pub(crate) is_new_group: bool,
    /// Load the append-only file up to the end of this Unix second.
    pub(crate) restore_to: Option<u64>,
}

impl StartOptions {
    /// Removes these options from `arguments` and parses them.
    ///
    /// # Errors
    /// Returns an error if an option is invalid.
    pub(crate) fn take(arguments: &mut Vec<String>) -> Result<StartOptions, ConfigError> {
        let mut options = StartOptions::default();
        for (flag, is_given) in [
            ("--allow-empty-start", &mut options.allow_empty),
            ("--allow-dropped-keys", &mut options.allow_dropped_keys),
            ("--new-group", &mut options.is_new_group),
        ] {
            *is_given = arguments.extract_if(.., |word| word == flag).count() > 0;
        }
        if let Some(at) = arguments.iter().position(|word| word == "--restore-to") {
            arguments.remove(at);
            let time = if at < arguments.len() { arguments.remove(at) } else { String::new() };
            options.restore_to = Some(time.parse().map_err(|_| ConfigError::RestoreTime(time))?);
        }
        Ok(options)
    }
}

/// The data in the directory that is to be loaded.
#[derive(Debug)]
pub(crate) enum StartupData {
    /// There is no data to load.
    Nothing,
    /// A snapshot.
    Snapshot {
        /// The snapshot's metadata.
        head: DatasetHeader,
        /// The snapshot is loaded instead of the append-only file, which is renamed and preserved.
        replaces_file: bool,
    },
    /// An append-only file.
    AppendOnly {
        /// The result of scanning the file.
        file: Box<load::ScannedAof>,
        /// The Unix second up to which the file is loaded, if one is given.
        until: Option<u64>,
        /// The snapshot may have newer data, and is preserved because the next save would replace it.
        spares_snapshot: bool,
    },
}

impl StartupData {
    /// Inspects the data directory.
    ///
    /// # Errors
    /// Returns an error if the server cannot start.
    pub(crate) fn inspect(
        settings: &Settings,
        disk: &Arc<dyn Disk>,
        start: &StartOptions,
    ) -> Result<StartupData, DataError> {
        let selected = StartupData::select(settings, disk, start)?;
        // This precedes the startup check, which would otherwise compare the replicas with data that cannot be loaded.
        if start.allow_empty
            && matches!(selected, StartupData::Snapshot { .. })
            && damage::set_aside_if_corrupt(settings, &**disk)?
        {
            return StartupData::select(settings, disk, start);
        }
        Ok(selected)
    }

    fn select(
        settings: &Settings,
        disk: &Arc<dyn Disk>,
        start: &StartOptions,
    ) -> Result<StartupData, DataError> {
        let snapshot = Snapshot::inspect(settings, &**disk)?;
        let directory = append_only::directory(settings, disk);
        let until = start.restore_to;
        let arrival = match &snapshot {
            Some(snapshot) if until.is_none() => {
                restored::arrival(settings, &directory, &snapshot.fields)
                    .map_err(DataError::Origin)?
            }
            _ => Arrival::Earlier,
        };
        if arrival == Arrival::SaveOrRestore {
            let snapshot = inventory::snapshot(settings);
            return Err(DataError::AmbiguousSnapshot {
                snapshot,
                aof: directory.path().to_owned(),
            });
        }
        let is_restored = arrival == Arrival::Restore;
        let found = |replaces_file| match &snapshot {
            Some(snapshot) => {
                let head = DatasetHeader { is_restored, ..snapshot.head() };
                StartupData::Snapshot { head, replaces_file }
            }
            None => StartupData::Nothing,
        };
        if until.is_none() && !settings.appendonly.get() {
            if snapshot.is_none() && directory.manifest_metadata().is_some() {
                let path = directory.path().display();
                tracing::warn!("'appendonly no': the append-only file in {path} is not loaded.");
            }
            return Ok(found(false));
        }
        if is_restored && directory.last_written().map_err(DataError::Origin)?.is_some() {
            return Ok(found(true));
        }
        let Some(file) = find_file(&directory, start)? else {
            return match until {
                Some(_) => Err(DataError::NothingToRestore),
                None => Ok(found(false)),
            };
        };
        let spares_snapshot = match snapshot.and_then(|snapshot| snapshot.head().history) {
            // The other server may have run without the append-only file, or the snapshot may be a copy after all.
            _ if arrival == Arrival::Save => true,
            Some((replid, offset)) if file.histories.contains(&replid) => {
                file.place.is_some_and(|end| offset > end.offset)
            }
            // The snapshot may have been saved while the append-only file was disabled.
            Some(_) => restored::is_saved_since(settings, &directory).map_err(DataError::Origin)?,
            None => false,
        };
        Ok(StartupData::AppendOnly { file: Box::new(file), until, spares_snapshot })
    }

    /// Returns the name of a part of the append-only file whose end is missing, although later parts exist.
    pub(crate) fn shortened_file(&self) -> Option<&str> {
        let StartupData::AppendOnly { file, .. } = self else { return None };
        file.shortened_file()
    }

    /// Returns the metadata of the data to load.
    pub(crate) fn head(&self) -> DatasetHeader {
        match self {
            StartupData::Nothing => DatasetHeader::default(),
            StartupData::Snapshot { head, .. } => head.clone(),
            StartupData::AppendOnly { file, until, .. } => DatasetHeader {
                history: file.place.map(|place| (place.replid, place.offset)),
                has_keys: file.has_data,
                // With `--restore-to`, later data is discarded on purpose.
                is_restored: until.is_some(),
            },
        }
    }

    /// Loads the data into `node`. Returns the position at which the append-only file continues, if it can be
    /// continued.
    ///
    /// # Errors
    /// Returns an error if the server cannot start.
    pub(crate) fn load(
        self,
        node: &Arc<Node>,
        will_follow: bool,
        start: &StartOptions,
    ) -> Result<Option<AofTail>, DataError> {
        let settings = node.settings();
        let directory = append_only::directory(settings, node.persistence().disk());
        let began = base::clock::monotonic();
        let options = LoadOptions::of(node, (!will_follow).then(base::clock::unix));
        let took = || {
            let took = base::clock::monotonic().since(began).0;
            format!("{}.{:03} seconds", took / 1000, took % 1000)
        };
        match self {
            StartupData::Nothing => Ok(None),
            StartupData::Snapshot { head, replaces_file } => {
                if replaces_file {
                    tracing::warn!(
                        "{} was replaced after the append-only file was last written; loading it instead of \
                         the append-only file.",
                        settings.dbfilename.string()
                    );
                }
                let keeps_expired = head.history.is_some();
                load_snapshot(node, LoadOptions { keeps_expired, ..options }, start)?;
                tracing::info!("DB loaded from disk: {}", took());
                if replaces_file {
                    set_aside(&directory)?;
                }
                Ok(None)
            }
            StartupData::AppendOnly { file, until, spares_snapshot } => {
                // Load the expired keys of the base file too, because later commands may refer to them.
                let options = LoadOptions { expired_before: None, ..options };
                node.data().loading().begin(file.bytes);
                let loaded = load::load(node, &directory, *file, options)?;
                // Only a base file can contain serialized values.
                let base =
                    loaded.tail.manifest.base.as_ref().map(|base| directory.file(&base.name));
                if let Some(base) = &base {
                    damage::check_dropped_keys(base, loaded.dataset.lost, start)?;
                }
                let lost = loaded.dataset.lost + loaded.dataset.left_out;
                adopt(node, loaded.dataset);
                tracing::info!("DB loaded from append only file: {}", took());
                if until.is_some() {
                    // Until the append-only file is rewritten, only the old file contains the data.
                    save_preserving_old(node)?;
                    set_aside(&directory)?;
                    return Ok(None);
                }
                if spares_snapshot {
                    spare_snapshot(settings, &directory)?;
                }
                if let Some(base) = &base {
                    spare_lost(base, lost);
                }
                Ok(Some(loaded.tail))
            }
        }
    }
}

/// Returns whether the files to load are smaller than `loading-process-events-interval-bytes`. Redis loads that much
/// before it replies to any client, so its clients never see LOADING for such a data set.
pub(crate) fn is_small(settings: &Settings) -> bool {
    let mut paths = vec![inventory::snapshot(settings)];
    if settings.appendonly.get() {
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        let directory = append_only::directory(settings, &disk);
        // Files that cannot be read fail the load, which reports the cause.
        let entries = fs::read_dir(directory.path()).into_iter().flatten().flatten();
        paths.extend(entries.map(|entry| entry.path()));
        paths.push(Path::new(&settings.dir.string()).join(directory.name()));
    }
    let sizes = paths.iter().filter_map(|path| fs::metadata(path).ok()).map(|file| file.len());
    settings.key_load_delay.get() == 0
        && sizes.sum::<u64>() < settings.loading_process_events_interval_bytes.count()
}

/// Returns the append-only file in `directory`, if there is one.
fn find_file(
    directory: &Directory,
    start: &StartOptions,
) -> Result<Option<load::ScannedAof>, DataError> {
    match load::find(directory, start.restore_to) {
        Err(load::AofError::Directory(error @ aof::DirectoryError::NoManifest { .. }))
            if start.allow_empty =>
        {
            let preserved = directory.set_aside(now_s())?;
            tracing::warn!("{error}. The directory is preserved as {}.", preserved.display());
            Ok(None)
        }
        found => Ok(found?),
    }
}

fn now_s() -> u64 {
    base::clock::unix().0 / 1000
}

fn set_aside(directory: &Directory) -> Result<(), DataError> {
    let preserved = directory.set_aside(now_s())?;
    tracing::warn!("The old append-only file is preserved as {}.", preserved.display());
    Ok(())
}

/// Creates a hard link to the file at `path`, so that its contents survive when it is replaced. Returns the new path,
/// or `None` if the file does not exist.
fn keep(path: &Path) -> Result<Option<PathBuf>, DataError> {
    let mut number = now_s();
    loop {
        let mut preserved = path.as_os_str().to_owned();
        preserved.push(format!(".kept-{number}"));
        let preserved = PathBuf::from(preserved);
        let named = fs::hard_link(path, &preserved).or_else(|error| match error.kind() {
            ErrorKind::AlreadyExists | ErrorKind::NotFound => Err(error),
            // The file system does not support hard links.
            _ => copy(path, &preserved),
        });
        match named {
            Ok(()) => return Ok(Some(preserved)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(DataError::Preserve { path: path.to_owned(), preserved, error });
            }
        }
    }
}

/// Copies a file to a path that must not exist. An existing path might be the same file, which copying would truncate.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let file = File::create_new(to)?;
    // A network volume may report a lost write only to the sync, and the original is about to be replaced.
    fs::copy(from, to).and_then(|_| file.sync_all()).inspect_err(|_| {
        // A partial copy is useless.
        let _ = fs::remove_file(to);
    })
}

/// Like [`keep`], but does nothing if the file already has another hard link, for example from the previous start.
fn keep_once(path: &Path) -> Result<Option<PathBuf>, DataError> {
    let has_other_names = fs::metadata(path).is_ok_and(|facts| facts.nlink() > 1);
    if has_other_names { Ok(None) } else { keep(path) }
}

/// Preserves a snapshot that may be newer than the loaded data.
fn spare_snapshot(settings: &Settings, directory: &Directory) -> Result<(), DataError> {
    let name = settings.dbfilename.string();
    if let Some(preserved) = keep_once(&inventory::snapshot(settings))? {
        tracing::warn!(
            "{name} may have newer data than the append-only file, which 'appendonly yes' loads. It is preserved \
             as {}; to load it, stop the server, move {} away, and copy that file to {name}.",
            preserved.display(),
            directory.path().display()
        );
    }
    Ok(())
}

/// Preserves the file at `path` if `count` of its keys could not be loaded, because the next save or rewrite replaces
/// it.
fn spare_lost(path: &Path, count: u64) {
    if count == 0 || damage::is_preserved(path) {
        return;
    }
    match keep(path) {
        Ok(Some(preserved)) => tracing::warn!(
            "{count} keys of {} could not be loaded. The file will be replaced, so it is preserved as {}.",
            path.display(),
            preserved.display()
        ),
        Ok(None) => {}
        // If no file can be created, this one cannot be replaced either.
        Err(error) => tracing::warn!("{error}"),
    }
}

/// Saves the data, and preserves the existing snapshot.
fn save_preserving_old(node: &Node) -> Result<(), DataError> {
    if let Some(preserved) = keep(&inventory::snapshot(node.settings()))? {
        tracing::warn!("The old snapshot is preserved as {}.", preserved.display());
    }
    let exclusive = node.data().keyspace().global_lock.exclusive();
    Ok(persist::snapshot::save_now(node, &exclusive)?)
}

fn load_snapshot(
    node: &Arc<Node>,
    options: LoadOptions<'_>,
    start: &StartOptions,
) -> Result<(), DataError> {
    let name = node.settings().dbfilename.string();
    node.data()
        .loading()
        .begin(node.persistence().disk().metadata(Path::new(&name)).map_or(0, |facts| facts.bytes));
    let loaded = persist::snapshot::load_file(
        &**node.persistence().disk(),
        Path::new(&name),
        options,
        |bytes| {
            node.data().loading().note(bytes);
        },
    );
    let loaded = loaded.map_err(|error| {
        if damage::is_corruption(&error) {
            tracing::warn!(
                "{name} is corrupt. Restore a backup, or start once with --allow-empty-start, which preserves the \
                 file and starts without it."
            );
        }
        // The checker's report contains key names.
        if !options.hides_keys {
            log_corruption(node.settings(), &error);
        }
        tracing::error!("Exiting because the snapshot cannot be loaded");
        DataError::LoadSnapshot(name, error)
    })?;
    let Some(dataset) = loaded else { return Ok(()) };
    dataset.log_loaded();
    let path = inventory::snapshot(node.settings());
    damage::check_dropped_keys(&path, dataset.lost, start)?;
    spare_lost(&path, dataset.lost + dataset.left_out);
    adopt(node, dataset);
    Ok(())
}

/// Logs the `check-rdb` report for a snapshot that could not be loaded.
fn log_corruption(settings: &Settings, error: &LoadError) {
    if matches!(error, LoadError::Io { .. }) {
        return;
    }
    let mut output = Vec::new();
    let bar = persist::check::Bar::default();
    let mut arguments = vec![settings.dbfilename.string()];
    let key_file = settings.encryption_key_file.string();
    if !key_file.is_empty() {
        arguments.extend(["--key-file".to_owned(), key_file]);
    }
    persist::check::check_rdb("", &arguments, true.into(), &mut output, &bar);
    for line in String::from_utf8_lossy(&output).lines() {
        tracing::warn!("{line}");
    }
}

fn adopt(node: &Arc<Node>, dataset: Dataset) {
    node.persistence().saves().record_load(dataset.keys, dataset.expired);
    dataset.adopt(node);
}

/// The metadata of a snapshot, which precedes its first key.
struct Snapshot {
    fields: Fields,
    has_keys: bool,
}

impl Snapshot {
    /// Reads the metadata of the snapshot, if there is one. A damaged snapshot gives no error at this point, and fails
    /// later when it is loaded.
    ///
    /// # Errors
    /// Returns an error if the snapshot exists but cannot be read.
    fn inspect(settings: &Settings, disk: &dyn Disk) -> Result<Option<Snapshot>, DataError> {
        let name = settings.dbfilename.string();
        let mut input = match disk.read(&inventory::snapshot(settings)) {
            Ok(file) => BufReader::new(file),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(DataError::OpenSnapshot(name, error)),
        };
        // An encrypted snapshot that is damaged also gives no error yet.
        let begun = input.fill_buf().map(drop).or_else(|error| match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof => Ok(()),
            _ => Err(error),
        });
        begun.map_err(|error| DataError::ReadSnapshot(name, error))?;
        let (fields, has_keys) = Fields::of_head(input);
        Ok(Some(Snapshot { fields, has_keys }))
    }

    fn head(&self) -> DatasetHeader {
        let history = self.fields.replication().map(|place| (place.id, place.offset));
        DatasetHeader { history, has_keys: self.has_keys, is_restored: false }
    }
}

#[cfg(test)]
mod tests;
