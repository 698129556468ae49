//! Parses the `sentinel ...` lines of all configuration files before anything is started, so that an error is reported
//! with its file, line number and text.

use super::scripts::can_run;
use ::sentinel::{Config, Line};
use conf::{ForeignLine, LoadError, Loaded, Origin};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Parses the `sentinel` lines.
///
/// # Errors
/// Returns an error that identifies the invalid line.
pub fn configured(loaded: &Loaded) -> Result<Config, LoadError> {
    let lines = in_force(&loaded.sentinel);
    let full_line = |line: &&ForeignLine| -> Line {
        std::iter::once(b"sentinel".to_vec()).chain(line.arguments.iter().cloned()).collect()
    };
    let arguments: Vec<Line> = lines.iter().map(full_line).collect();
    let refuse = |index: usize, reason: String| match lines.get(index) {
        Some(line) => Err(line.refused(reason)),
        None => unreachable!("the index is that of a line"),
    };
    let config = match Config::parse(&arguments) {
        Ok(config) => config,
        Err((index, error)) => return refuse(index, error.to_string()),
    };
    let dir = loaded.settings.dir.string();
    for (index, line) in arguments.iter().enumerate() {
        if let Some((script, error)) = Config::script_of(line)
            && !script.is_empty()
            && !can_run(Path::new(&dir).join(OsStr::from_bytes(script)).as_os_str().as_bytes())
        {
            return refuse(index, error.to_string());
        }
    }
    Ok(config)
}

/// Returns `lines` without the `monitor` lines that another file overrides. If a group is defined in an included file
/// or on the command line, the sentinel writes its own `monitor` line when the primary changes.
fn in_force(lines: &[ForeignLine]) -> Vec<&ForeignLine> {
    let group = |line: &ForeignLine| match line.arguments.as_slice() {
        [option, name, ..] if option.eq_ignore_ascii_case(b"monitor") => Some(name.clone()),
        _ => None,
    };
    let in_file = |line: &ForeignLine| matches!(line.origin, Origin::File(_));
    let is_overruled = |at: usize, line: &ForeignLine| {
        let name = group(line);
        let overrules = |(other_at, other): (usize, &ForeignLine)| {
            group(other) == name
                && other.origin != line.origin
                && in_file(other)
                && (other_at > at || !in_file(line))
        };
        name.is_some() && lines.iter().enumerate().any(overrules)
    };
    let in_force = lines.iter().enumerate().filter(|&(at, line)| !is_overruled(at, line));
    in_force.map(|(_, line)| line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use conf::{LoadRequest, Settings};
    use std::fs;
    use std::path::PathBuf;

    fn load(path: PathBuf) -> Result<Config, LoadError> {
        let request = LoadRequest { path: Some(path), sentinel_mode: true, ..Default::default() };
        configured(&Settings::load(&request).unwrap())
    }

    #[test]
    fn an_error_reports_its_file_line_and_text() {
        let dir = tempfile::tempdir().unwrap();
        let main = dir.path().join("main.conf");
        let part = dir.path().join("part.conf");
        let group = "sentinel monitor g 127.0.0.1 1 1";
        for (own, included, file, number, reason) in [
            ("# c\n\nsentinel monitor h ::1 1 0", group, &main, 3, "Quorum must be 1 or greater."),
            ("sentinel auth-pass h x", group, &main, 1, "No such master with specified name."),
            (
                "sentinel notification-script g /no/such",
                group,
                &main,
                1,
                "Notification script seems non existing or non executable.",
            ),
            (
                "",
                "\nsentinel monitor g ::1 1 1\nSentinel monitor g ::1 2 1",
                &part,
                3,
                "Duplicate master name.",
            ),
        ] {
            fs::write(&main, format!("{own}\ninclude {}\n", part.display())).unwrap();
            fs::write(&part, included).unwrap();
            let text = fs::read_to_string(file).unwrap();
            let line = text.lines().nth(number - 1).unwrap();
            let expected = format!("{}, at line {number}\n>>> '{line}'\n{reason}", file.display());
            let error = load(main.clone()).unwrap_err().to_string();
            assert!(error.ends_with(&expected), "{error}");
        }
    }

    #[test]
    fn a_later_file_moves_a_group() {
        let dir = tempfile::tempdir().unwrap();
        let main = dir.path().join("main.conf");
        let part = dir.path().join("part.conf");
        fs::write(&part, "sentinel monitor g 127.0.0.1 1 1\n").unwrap();
        let text = format!("include {}\nsentinel monitor g 127.0.0.1 2 1\n", part.display());
        fs::write(&main, text).unwrap();
        let arguments = ["--sentinel", "monitor", "g", "127.0.0.1", "3", "1"];
        let arguments: Vec<String> = arguments.map(str::to_owned).into();
        for arguments in [Vec::new(), arguments] {
            let path = Some(main.clone());
            let request =
                LoadRequest { path, arguments, sentinel_mode: true, ..Default::default() };
            let config = configured(&Settings::load(&request).unwrap()).unwrap();
            assert_eq!(config.groups["g"].primary.port, 2);
        }
    }
}
