//! The data of a start: what lies in the directory, which of it is to be loaded, and loading that.
//!
//! With `appendonly yes` that is the append-only file, with `appendonly no` never. Two snapshots are loaded
//! all the same: one beside no append-only file, and one that somebody has put there since the server ran
//! ([`restored`]); the old append-only file is kept then. A server never starts empty beside data that it
//! does not understand, unless it is told to (`--allow-empty-start`).

mod restored;

use ::sentinel::start::Head;
use aof::Directory;
use base::disk::{Disk, SystemDisk};
use conf::Settings;
use engine::Node;
use persist::append_only::{self, Tail, load};
use persist::known;
use persist::snapshot::{Dataset, LoadOptions};
use rdb::{Fields, LoadError};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What the command line says about the data, for this start only.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StartOptions {
    /// Start without data although there may be some that nobody can read.
    pub(crate) allow_empty: bool,
    /// Load what the append-only file held at the end of this Unix second.
    pub(crate) restore_to: Option<u64>,
}

impl StartOptions {
    /// Takes the options out of `arguments`.
    ///
    /// # Errors
    /// A text, if one of them makes no sense.
    pub(crate) fn take(arguments: &mut Vec<String>) -> Result<StartOptions, String> {
        let mut options = StartOptions::default();
        if let Some(at) = arguments.iter().position(|word| word == "--allow-empty-start") {
            arguments.remove(at);
            options.allow_empty = true;
        }
        if let Some(at) = arguments.iter().position(|word| word == "--restore-to") {
            arguments.remove(at);
            let time = if at < arguments.len() { arguments.remove(at) } else { String::new() };
            let seconds = time.parse().ok();
            if seconds.is_none() {
                return Err(format!("--restore-to wants a Unix time in seconds, not '{time}'"));
            }
            options.restore_to = seconds;
        }
        Ok(options)
    }
}

/// What lies in the directory, and what of it is to be loaded.
#[derive(Debug)]
pub(crate) enum Found {
    /// Nothing.
    Nothing,
    /// A snapshot.
    Snapshot {
        /// What it says of itself.
        head: Head,
        /// It is loaded instead of the append-only file, which is set aside.
        replaces_file: bool,
    },
    /// An append-only file.
    AppendOnly {
        /// What is in it.
        file: Box<load::Found>,
        /// The Unix second up to which it counts, if one is given.
        until: Option<u64>,
        /// The snapshot beside it holds more: it is kept, for the next save takes its name.
        spares_snapshot: bool,
    },
}

impl Found {
    /// Looks into the directory.
    ///
    /// # Errors
    /// The text of what makes it impossible to start.
    pub(crate) fn look(settings: &Settings, start: &StartOptions) -> Result<Found, String> {
        let snapshot = Snapshot::look(settings)?;
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        let directory = append_only::directory(settings, &disk);
        let until = start.restore_to;
        let unclear =
            |error: io::Error| format!("Cannot tell where the snapshot comes from: {error}");
        let is_restored = match &snapshot {
            Some(snapshot) if until.is_none() => {
                restored::is_restored(settings, &directory, &snapshot.fields).map_err(unclear)?
            }
            _ => false,
        };
        let found = |replaces_file| match &snapshot {
            Some(snapshot) => {
                let head = Head { is_restored, ..snapshot.head() };
                Found::Snapshot { head, replaces_file }
            }
            None => Found::Nothing,
        };
        if until.is_none() && !settings.appendonly.get() {
            if snapshot.is_none() && directory.look_at_manifest().is_some() {
                let path = directory.path().display();
                tracing::warn!("'appendonly no': the append-only file in {path} is not loaded.");
            }
            return Ok(found(false));
        }
        if is_restored && directory.last_written().map_err(unclear)?.is_some() {
            return Ok(found(true));
        }
        let Some(file) = find_file(&directory, start)? else {
            return match until {
                Some(_) => Err("there is no append-only file to restore from".to_owned()),
                None => Ok(found(false)),
            };
        };
        let spares_snapshot = match snapshot.and_then(|snapshot| snapshot.head().history) {
            Some((replid, offset)) if file.histories.contains(&replid) => {
                file.place.is_some_and(|(_, end)| offset > end)
            }
            // It may have been saved while the append-only file was off.
            Some(_) => restored::is_saved_since(settings, &directory).map_err(unclear)?,
            None => false,
        };
        Ok(Found::AppendOnly { file: Box::new(file), until, spares_snapshot })
    }

    /// What is to be loaded says this of itself.
    pub(crate) fn head(&self) -> Head {
        match self {
            Found::Nothing => Head::default(),
            Found::Snapshot { head, .. } => head.clone(),
            Found::AppendOnly { file, until, .. } => Head {
                history: file.place,
                has_keys: file.has_data,
                // Whoever names a time knows that there was more.
                is_restored: until.is_some(),
            },
        }
    }

    /// Loads it into `node`. Gives how the append-only file goes on, if it is to and can.
    ///
    /// # Errors
    /// The text of what makes it impossible to start.
    pub(crate) fn load(self, node: &Arc<Node>, will_follow: bool) -> Result<Option<Tail>, String> {
        let settings = &node.settings;
        let directory = append_only::directory(settings, &node.disk);
        let began = base::clock::monotonic();
        let options = LoadOptions::of(node, (!will_follow).then(base::clock::unix));
        let took = || {
            let took = base::clock::monotonic().since(began).0;
            format!("{}.{:03} seconds", took / 1000, took % 1000)
        };
        match self {
            Found::Nothing => Ok(None),
            Found::Snapshot { head, replaces_file } => {
                if replaces_file {
                    tracing::warn!(
                        "{} was put there since the append-only file was written: it is loaded \
                         instead.",
                        settings.dbfilename.string()
                    );
                }
                let keeps_expired = head.history.is_some();
                load_snapshot(node, LoadOptions { keeps_expired, ..options })?;
                tracing::info!("DB loaded from disk: {}", took());
                if replaces_file {
                    set_aside(&directory)?;
                }
                Ok(None)
            }
            Found::AppendOnly { file, until, spares_snapshot } => {
                // A base keeps keys that have expired: what follows may speak of them.
                let options = LoadOptions { expired_before: None, ..options };
                node.load.begin(file.bytes);
                let loaded = load::load(node, &directory, *file, options);
                let loaded = loaded.map_err(|error| error.to_string())?;
                let lost = loaded.dataset.lost + loaded.dataset.left_out;
                adopt(node, loaded.dataset);
                tracing::info!("DB loaded from append only file: {}", took());
                if until.is_some() {
                    // Until it is written anew, the data is in the old file alone.
                    save_beside(node)?;
                    set_aside(&directory)?;
                    return Ok(None);
                }
                if spares_snapshot {
                    spare_snapshot(settings)?;
                }
                if let Some(base) = &loaded.tail.manifest.base {
                    spare_lost(&directory.file(&base.name), lost);
                }
                Ok(Some(loaded.tail))
            }
        }
    }
}

/// Whether the files to load are smaller than `loading-process-events-interval-bytes`. Redis loads that much before it
/// replies to any client, so its clients never see LOADING for such a data set.
pub(crate) fn is_small(settings: &Settings) -> bool {
    let mut paths = vec![known::snapshot(settings)];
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

/// The append-only file in `directory`, if there is one.
fn find_file(directory: &Directory, start: &StartOptions) -> Result<Option<load::Found>, String> {
    match load::find(directory, start.restore_to) {
        Err(load::AofError::Directory(error @ aof::DirectoryError::NoManifest { .. }))
            if start.allow_empty =>
        {
            let kept = directory.set_aside(now_s()).map_err(|error| error.to_string())?;
            tracing::warn!("{error}. It is kept as {}.", kept.display());
            Ok(None)
        }
        found => found.map_err(|error| error.to_string()),
    }
}

fn now_s() -> u64 {
    base::clock::unix().0 / 1000
}

fn set_aside(directory: &Directory) -> Result<(), String> {
    let kept = directory.set_aside(now_s()).map_err(|error| error.to_string())?;
    tracing::warn!("The old append-only file is kept as {}.", kept.display());
    Ok(())
}

/// Gives the file at `path` a second name, under which it stays when another takes the first. Gives that name,
/// if there is such a file.
fn keep(path: &Path) -> Result<Option<PathBuf>, String> {
    let mut number = now_s();
    loop {
        let mut kept = path.as_os_str().to_owned();
        kept.push(format!(".kept-{number}"));
        let kept = PathBuf::from(kept);
        let named = fs::hard_link(path, &kept).or_else(|error| match error.kind() {
            ErrorKind::AlreadyExists | ErrorKind::NotFound => Err(error),
            // A file system without second names.
            _ => copy(path, &kept),
        });
        match named {
            Ok(()) => return Ok(Some(kept)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                let (path, kept) = (path.display(), kept.display());
                return Err(format!("Cannot keep {path} as {kept}: {error}"));
            }
        }
    }
}

/// Copies a file to a name that is free: what has it might be the same file, which copying would empty.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    File::create_new(to)?;
    fs::copy(from, to).map(drop).inspect_err(|_| {
        // Half a copy is of no use.
        let _ = fs::remove_file(to);
    })
}

/// As [`keep`], unless it has a second name already, such as that of the start before.
fn keep_once(path: &Path) -> Result<Option<PathBuf>, String> {
    let has_other_names = fs::metadata(path).is_ok_and(|facts| facts.nlink() > 1);
    if has_other_names { Ok(None) } else { keep(path) }
}

/// Keeps a snapshot that holds more than what was loaded.
fn spare_snapshot(settings: &Settings) -> Result<(), String> {
    let name = settings.dbfilename.string();
    if let Some(kept) = keep_once(&known::snapshot(settings))? {
        tracing::warn!(
            "{name} holds more than the append-only file, which 'appendonly yes' loads. It is kept \
             as {}; to have it loaded, stop the server and copy that to {name}.",
            kept.display()
        );
    }
    Ok(())
}

/// Keeps the file at `path`, of which `count` keys could not be loaded: the next save or rewrite replaces it.
fn spare_lost(path: &Path, count: u64) {
    if count == 0 {
        return;
    }
    match keep_once(path) {
        Ok(Some(kept)) => tracing::warn!(
            "{count} keys of {} could not be loaded. Since it will be replaced, it is kept as {}.",
            path.display(),
            kept.display()
        ),
        Ok(None) => {}
        // Where no file can be made none is replaced.
        Err(error) => tracing::warn!("{error}"),
    }
}

/// Saves the data; a snapshot that is there already is kept.
fn save_beside(node: &Node) -> Result<(), String> {
    if let Some(kept) = keep(&known::snapshot(&node.settings))? {
        tracing::warn!("The old snapshot is kept as {}.", kept.display());
    }
    let alone = node.keyspace.gate.exclusive();
    let saved = persist::snapshot::save_now(node, &alone);
    saved.map_err(|error| format!("Cannot save what was restored: {error}"))
}

fn load_snapshot(node: &Arc<Node>, options: LoadOptions<'_>) -> Result<(), String> {
    let name = node.settings.dbfilename.string();
    node.load.begin(node.disk.look(Path::new(&name)).map_or(0, |facts| facts.bytes));
    let loaded = persist::snapshot::load_file(&*node.disk, Path::new(&name), options, |bytes| {
        node.load.note(bytes);
    });
    let loaded = loaded.map_err(|error| {
        // The checker's report names keys.
        if !options.hides_keys {
            tell_of_damage(&name, &error);
        }
        tracing::error!("Terminating server after rdb file reading failure.");
        format!("Fatal error loading the DB, check server logs. {name}: {error}")
    })?;
    let Some(dataset) = loaded else { return Ok(()) };
    dataset.log_loaded();
    spare_lost(&known::snapshot(&node.settings), dataset.lost + dataset.left_out);
    adopt(node, dataset);
    Ok(())
}

/// Logs what the checker says of a snapshot that could not be loaded.
fn tell_of_damage(name: &str, error: &LoadError) {
    if matches!(error, LoadError::Io { .. }) {
        return;
    }
    let mut said = Vec::new();
    crate::check::check_rdb("", &[name.to_owned()], &mut said, &crate::check::Bar::default());
    for line in String::from_utf8_lossy(&said).lines() {
        tracing::warn!("{line}");
    }
}

fn adopt(node: &Arc<Node>, dataset: Dataset) {
    node.saves.state().loaded = (dataset.keys, dataset.expired);
    dataset.adopt(node);
}

/// What a snapshot says of itself before its first key.
struct Snapshot {
    fields: Fields,
    has_keys: bool,
}

impl Snapshot {
    /// The one that is there, if any. One that is damaged says nothing here, and stops the start when it is
    /// loaded.
    ///
    /// # Errors
    /// The text of why a snapshot that is there cannot be read.
    fn look(settings: &Settings) -> Result<Option<Snapshot>, String> {
        let name = settings.dbfilename.string();
        let mut input = match File::open(Path::new(&settings.dir.string()).join(&name)) {
            Ok(file) => BufReader::new(file),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(format!(
                    "Fatal error: can't open the RDB file {name} for reading: {error}"
                ));
            }
        };
        let begun = input.fill_buf();
        begun.map_err(|error| format!("Fatal error: can't read the RDB file {name}: {error}"))?;
        let (fields, has_keys) = Fields::of_head(input);
        Ok(Some(Snapshot { fields, has_keys }))
    }

    fn head(&self) -> Head {
        let history = self.fields.replication().map(|place| (place.id, place.offset));
        Head { history, has_keys: self.has_keys, is_restored: false }
    }
}

#[cfg(test)]
mod tests;
