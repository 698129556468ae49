//! Parses configuration lines into settings, and holds the state of one load.

use super::error::{LineError, LoadError, Warning};
use super::{ForeignLine, LoadRequest, Loaded, Origin, RawLine, include, modules, retired};
use crate::access::words_of;
use crate::cluster_bus::UnprotectedBus;
use crate::plain::{Plain, parse};
use crate::row::{Kind, Part, Row, Status};
use crate::split;
use crate::table::{ROWS, Settings};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum nesting depth of includes.
pub const INCLUDE_DEPTH_MAX: usize = 16;
/// Maximum number of included files in one configuration.
pub const INCLUDE_FILES_MAX: usize = 4096;

/// The default port of a standalone sentinel.
const SENTINEL_PORT: i64 = 26379;

struct Reader {
    loaded: Loaded,
    has_save_line: bool,
    first_sentinel: Option<LoadError>,
    /// The error to return if the complete configuration does not protect the cluster bus.
    unprotected_bus: Option<LoadError>,
    /// Whether invalid lines are skipped. Used to inspect a file, never at startup.
    lenient: bool,
}

pub(super) fn load(request: &LoadRequest) -> Result<Loaded, LoadError> {
    read(request, false)?.finish()
}

/// Returns what the valid lines of `request` configure.
pub(super) fn load_valid_lines(request: &LoadRequest) -> Option<Loaded> {
    // A pipe cannot be read twice.
    let path = request.path.clone().filter(|path| path.is_file());
    read(&LoadRequest { path, ..request.clone() }, true).ok().map(|reader| reader.loaded)
}

fn read(request: &LoadRequest, lenient: bool) -> Result<Reader, LoadError> {
    let mut reader = Reader::new(lenient, request.extension_settings);
    reader.loaded.sentinel_mode = request.wants_sentinel();
    if reader.loaded.sentinel_mode {
        reader.loaded.settings.port.set(SENTINEL_PORT);
        reader.loaded.settings.protected_mode.set(false);
    }
    if let Some(path) = &request.path {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let bytes = include::read(&path)
            .map_err(|source| LoadError::Open { path: path.clone(), source })?;
        reader.lines(&Origin::File(path.clone()), &bytes, 0)?;
        reader.loaded.path = Some(path);
    }
    if let Some(text) = &request.stdin {
        reader.lines(&Origin::Stdin, text.as_bytes(), 0)?;
    }
    for (at, line) in request.argument_lines().iter().enumerate() {
        reader.line(&Origin::Arguments, at + 1, line, 0)?;
    }
    Ok(reader)
}

/// Returns the settings in the file at `path`, skipping invalid lines. Used for comparisons, never at startup.
pub(crate) fn replay(path: &Path, extension_settings: &'static [Row]) -> Settings {
    reread(path, extension_settings).settings
}

/// Returns the `sentinel ...` lines of the file at `path` and its includes, in order.
pub(crate) fn sentinel_lines(path: &Path) -> Vec<ForeignLine> {
    reread(path, &[]).sentinel
}

fn reread(path: &Path, extension_settings: &'static [Row]) -> Loaded {
    let mut reader = Reader::new(true, extension_settings);
    if let Ok(bytes) = include::read(path) {
        // A lenient reader never fails.
        let _ = reader.lines(&Origin::File(path.to_path_buf()), &bytes, 0);
    }
    reader.loaded
}

/// Returns the arguments of a line, splitting a single quoted argument as CONFIG SET does.
pub(crate) fn words_of_line(row: &Row, arguments: &[Vec<u8>]) -> Vec<Vec<u8>> {
    match arguments {
        [word] if !word.is_empty() => words_of(row, word),
        _ => arguments.to_vec(),
    }
}

/// Returns the error for an unknown directive. Module settings have the form `module.name`.
fn unknown(directive: &str) -> LineError {
    match directive.split_once('.') {
        Some((module, _)) if !module.is_empty() => LineError::Module(module.to_owned()),
        _ => LineError::Directive,
    }
}

impl Reader {
    fn new(lenient: bool, extension_settings: &'static [Row]) -> Reader {
        let loaded = Loaded {
            settings: Settings::with_extensions(extension_settings),
            path: None,
            warnings: Vec::new(),
            sentinel_mode: false,
            sentinel: Vec::new(),
            users: Vec::new(),
            roles: Vec::new(),
            renamed: Vec::new(),
            modules: Vec::new(),
            directives: Vec::new(),
            includes: Vec::new(),
            explicit: Vec::new(),
        };
        Reader {
            loaded,
            has_save_line: false,
            first_sentinel: None,
            unprotected_bus: None,
            lenient,
        }
    }

    fn finish(self) -> Result<Loaded, LoadError> {
        let settings = &self.loaded.settings;
        let is_sentinel = self.loaded.sentinel_mode || settings.sentinel_port.get() != 0;
        if let Some(error) = self.first_sentinel
            && !is_sentinel
        {
            return Err(error);
        }
        if let Some(error) = self.unprotected_bus
            && settings.check_cluster_bus().is_err()
        {
            return Err(error);
        }
        let dir = settings.dir.string();
        if let Ok(absolute) = std::path::absolute(&dir) {
            use std::os::unix::ffi::OsStrExt;
            let clean: PathBuf = absolute.components().collect();
            settings.dir.set(Arc::from(clean.as_os_str().as_bytes()));
        }
        Ok(self.loaded)
    }

    fn lines(&mut self, origin: &Origin, text: &[u8], depth: usize) -> Result<(), LoadError> {
        for (at, line) in text.split(|byte| *byte == b'\n').enumerate() {
            self.line(origin, at + 1, line, depth)?;
        }
        Ok(())
    }

    fn line(
        &mut self,
        origin: &Origin,
        line_number: usize,
        line: &[u8],
        depth: usize,
    ) -> Result<(), LoadError> {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            return Ok(());
        }
        let error = |reason| LoadError::Line {
            origin: origin.clone(),
            line_number,
            line: String::from_utf8_lossy(line).into_owned(),
            reason,
        };
        let Some((words, _)) = split::words(line) else {
            return if self.lenient { Ok(()) } else { Err(error(LineError::Quotes)) };
        };
        let Some((name, arguments)) = words.split_first() else { return Ok(()) };
        if name.eq_ignore_ascii_case(b"include") && arguments.len() == 1 {
            return self.include(&arguments.concat(), depth, error);
        }
        self.loaded.directives.push(words.clone());
        if name.eq_ignore_ascii_case(b"sentinel") {
            if !arguments.is_empty() {
                self.first_sentinel.get_or_insert_with(|| error(LineError::NotSentinel));
                let arguments = arguments.to_vec();
                let text = String::from_utf8_lossy(line).into_owned();
                let origin = origin.clone();
                self.loaded.sentinel.push(ForeignLine { origin, line_number, text, arguments });
            }
            return Ok(());
        }
        let acl_lines = [("user", &mut self.loaded.users), ("role", &mut self.loaded.roles)];
        if let Some((keyword, lines)) =
            acl_lines.into_iter().find(|(keyword, _)| name.eq_ignore_ascii_case(keyword.as_bytes()))
            && let Some(subject) = arguments.first()
        {
            // Omit the rules after the name, because they may contain a password.
            let subject = String::from_utf8_lossy(subject);
            let text = format!("{keyword} {} ...", subject.split(' ').next().unwrap_or_default());
            let origin = origin.clone();
            let arguments = arguments.to_vec();
            lines.push(ForeignLine { origin, line_number, text, arguments });
            return Ok(());
        }
        if name.eq_ignore_ascii_case(b"cluster-bus-port-protected-mode") {
            self.unprotected_bus = Some(error(LineError::Refused(UnprotectedBus.to_string())));
        }
        match self.directive(name, arguments, line_number) {
            Err(reason) if !self.lenient => Err(error(reason)),
            _ => Ok(()),
        }
    }

    fn directive(
        &mut self,
        name: &[u8],
        arguments: &[Vec<u8>],
        line_number: usize,
    ) -> Result<(), LineError> {
        if let Some((at, row)) = self.loaded.settings.find(name) {
            return self.setting(at, row, arguments, line_number);
        }
        let lower = String::from_utf8_lossy(name).to_ascii_lowercase();
        let raw = || {
            let words = std::iter::once(name.to_vec()).chain(arguments.iter().cloned());
            RawLine { line_number, words: words.collect() }
        };
        match (lower.as_str(), arguments) {
            ("rename-command", [old, new]) => {
                self.loaded.renamed.push((old.clone(), new.clone()));
            }
            ("loadmodule", [path, arguments @ ..]) => {
                self.loaded.modules.push(raw());
                if modules::is_built_in(path) {
                    for pair in modules::split(arguments) {
                        self.module_argument(pair, line_number)?;
                    }
                } else {
                    self.not_built("loadmodule", Part::Modules, line_number);
                }
            }
            (name, _) => {
                let (directive, advice) = retired::advice(name).ok_or_else(|| unknown(name))?;
                self.loaded.warnings.push(Warning::Retired { directive, advice, line_number });
            }
        }
        Ok(())
    }

    fn setting(
        &mut self,
        at: usize,
        row: &'static Row,
        arguments: &[Vec<u8>],
        line_number: usize,
    ) -> Result<(), LineError> {
        let cells = self.loaded.settings.cells();
        let cell = cells.get(at).ok_or(LineError::Directive)?;
        // The first `save` line replaces the default save points, and later lines add to them.
        let before = match row.kind {
            Kind::SaveRules if !self.has_save_line => Plain::SaveRules(Arc::default()),
            _ => cell.plain(),
        };
        let value = parse::value(row, &words_of_line(row, arguments), &before)?;
        let is_off = value.is_off(&row.kind) && row.default_value().is_off(&row.kind);
        cell.store(value);
        self.has_save_line |= matches!(row.kind, Kind::SaveRules);
        if !self.loaded.explicit.contains(&row.name) {
            self.loaded.explicit.push(row.name);
        }
        if let Status::NotBuilt(part) = row.status
            && !is_off
        {
            self.not_built(row.name, part, line_number);
        }
        Ok(())
    }

    /// Applies a name and a value of a `loadmodule` line. A directive for the same setting takes precedence, wherever it
    /// is, so that the result of CONFIG REWRITE does.
    fn module_argument(&mut self, pair: &[Vec<u8>], line_number: usize) -> Result<(), LineError> {
        let Some((name, value)) = pair.split_first() else { return Ok(()) };
        let Loaded { settings, warnings, explicit, .. } = &mut self.loaded;
        let found = settings.find(modules::setting_of(name)).filter(|(at, _)| *at >= ROWS.len());
        let cells = settings.cells();
        let Some((row, cell)) = found.and_then(|(at, row)| Some((row, cells.get(at)?))) else {
            let name = String::from_utf8_lossy(name).into_owned();
            warnings.push(Warning::ModuleArgument { name, line_number });
            return Ok(());
        };
        let value = parse::value(row, value, &cell.plain())?;
        if !explicit.contains(&row.name) {
            cell.store(value);
        }
        Ok(())
    }

    /// Warns about an unimplemented feature, once per directive.
    fn not_built(&mut self, directive: &'static str, part: Part, line_number: usize) {
        if !self.loaded.warnings.iter().any(|warning| warning.directive() == directive) {
            self.loaded.warnings.push(Warning::NotBuilt { directive, part, line_number });
        }
    }

    fn include(
        &mut self,
        pattern: &[u8],
        depth: usize,
        error: impl Fn(LineError) -> LoadError,
    ) -> Result<(), LoadError> {
        for path in include::files(pattern) {
            let is_over_limit =
                depth >= INCLUDE_DEPTH_MAX || self.loaded.includes.len() >= INCLUDE_FILES_MAX;
            let bytes = match include::read(&path) {
                _ if is_over_limit => Err(LineError::Includes),
                Ok(bytes) => Ok(bytes),
                Err(source) => Err(LineError::Include { path: path.clone(), source }),
            };
            match bytes {
                Ok(bytes) => {
                    self.loaded.includes.push(path.clone());
                    self.lines(&Origin::File(path), &bytes, depth + 1)?;
                }
                Err(_) if self.lenient => {}
                Err(reason) => return Err(error(reason)),
            }
        }
        Ok(())
    }
}
