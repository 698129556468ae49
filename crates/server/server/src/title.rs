//! The process title, which `ps` shows instead of the command line (`proc-title-template`).
//!
//! Linux shows the current contents of the memory that held the command-line arguments. To make space for a title that
//! is longer than the command line, the server immediately re-executes itself with an extra blank argument. The title
//! then overwrites all arguments, padded with zeros. The arguments are not read after startup. If `/proc` is missing or
//! not writable, the title is unchanged.
//!
//! Source: proc(5), `/proc/pid/cmdline`, `stat` (`arg_start`, `arg_end`) and `mem`.

use conf::Settings;
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// The length of the blank argument, in bytes.
const PADDING_BYTES: usize = 512;
/// The index of `arg_start` in `/proc/self/stat`, counted after the parenthesized process name.
const START_FIELD: usize = 45;

/// Reserves space for the title by re-executing the process with a blank argument, or removes that argument from
/// `arguments` if it is present. Also returns if the process cannot be re-executed.
pub fn reserve_space(arguments: &mut Vec<OsString>) {
    let blank = OsString::from(" ".repeat(PADDING_BYTES));
    if arguments.len() > 1 && arguments.last() == Some(&blank) {
        arguments.pop();
        return;
    }
    let (Ok(program), Some((name, rest))) = (std::env::current_exe(), arguments.split_first())
    else {
        return;
    };
    // `exec` returns only on failure. The title is then limited to the existing space.
    let _error = Command::new(program).arg0(name).args(rest).arg(blank).exec();
}

/// The parts of the title that do not come from settings.
#[derive(Debug)]
pub(crate) struct Title {
    /// The name under which the binary was invoked.
    pub(crate) name: String,
    /// The path of the configuration file.
    pub(crate) config: Option<PathBuf>,
    /// `[sentinel]`, or an empty string.
    pub(crate) mode: &'static str,
}

impl Title {
    /// Sets the process title if `set-proc-title` is enabled.
    pub(crate) fn show(&self, settings: &Settings) {
        if settings.set_proc_title.get()
            && let Err(error) = write(self.text(settings).as_bytes())
        {
            tracing::debug!("Cannot set the process title: {error}");
        }
    }

    /// Expands the title template. The setting accepts only known variables in braces.
    fn text(&self, settings: &Settings) -> String {
        let template = settings.proc_title_template.string();
        let mut text = String::new();
        let mut rest = template.as_str();
        while let Some((before, (variable, after))) =
            rest.split_once('{').and_then(|(before, tail)| Some((before, tail.split_once('}')?)))
        {
            text.push_str(before);
            text.push_str(&self.value(variable, settings));
            rest = after;
        }
        text.push_str(rest);
        text.trim().to_owned()
    }

    fn value(&self, variable: &str, settings: &Settings) -> String {
        match variable {
            "title" => self.name.clone(),
            "listen-addr" => {
                let port = settings.own_port();
                if port == 0 {
                    return settings.unixsocket.string();
                }
                let addresses = settings.bind.get();
                let address = addresses.first().map_or("*".into(), |a| String::from_utf8_lossy(a));
                format!("{address}:{port}")
            }
            "server-mode" => self.mode.to_owned(),
            "port" => settings.port.get().to_string(),
            "tls-port" => settings.tls_port.get().to_string(),
            "unixsocket" => settings.unixsocket.string(),
            "config-file" => {
                self.config.as_ref().map_or_else(String::new, |path| path.display().to_string())
            }
            _ => String::new(),
        }
    }
}

/// Overwrites the command-line arguments with `title`, truncated to fit.
fn write(title: &[u8]) -> io::Result<()> {
    let (begin, end) =
        argument_range(&fs::read_to_string("/proc/self/stat")?).ok_or_else(|| {
            io::Error::other("/proc/self/stat does not contain the address of the arguments")
        })?;
    let capacity = usize::try_from(end - begin).unwrap_or(0);
    // The last byte must stay zero, or the displayed title continues into the environment.
    let mut bytes = title[..title.len().min(capacity.saturating_sub(1))].to_vec();
    bytes.resize(capacity, 0);
    OpenOptions::new().write(true).open("/proc/self/mem")?.write_all_at(&bytes, begin)
}

/// Masks the passwords in the command line that `ps` shows. Call it after the arguments have been copied. It has no
/// effect without a writable `/proc`.
pub fn hide_passwords() {
    let hidden = || -> io::Result<()> {
        let shown = fs::read("/proc/self/cmdline")?;
        let masked = crate::secrets::masked(&shown);
        if masked == shown {
            return Ok(());
        }
        let stat = fs::read_to_string("/proc/self/stat")?;
        let (begin, end) = argument_range(&stat).ok_or(io::ErrorKind::NotFound)?;
        if masked.len() as u64 > end - begin {
            return Err(io::ErrorKind::InvalidData.into());
        }
        OpenOptions::new().write(true).open("/proc/self/mem")?.write_all_at(&masked, begin)
    };
    if let Err(error) = hidden() {
        tracing::debug!("Cannot mask passwords in the command line: {error}");
    }
}

/// Returns the start and end addresses of the command-line arguments from the contents of `/proc/self/stat`.
fn argument_range(stat: &str) -> Option<(u64, u64)> {
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut fields = fields.split(' ').skip(START_FIELD);
    let begin = fields.next()?.parse().ok()?;
    let end = fields.next()?.parse().ok()?;
    (begin != 0 && begin < end).then_some((begin, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_is_made_of_its_template() {
        let settings = Settings::new();
        let path = Some(PathBuf::from("/etc/r.conf"));
        let title = Title { name: "redis-server".into(), config: path, mode: "[sentinel]" };
        assert_eq!(title.text(&settings), "redis-server *:6379 [sentinel]");
        let title = Title { mode: "", ..title };
        assert_eq!(title.text(&settings), "redis-server *:6379");
        settings.bind.set(vec![b"127.0.0.1".to_vec(), b"::1".to_vec()].into());
        settings.unixsocket.set(b"/tmp/s"[..].into());
        let template = b"T {listen-addr} {port}-{tls-port}{unixsocket} {config-file}{";
        settings.proc_title_template.set(template[..].into());
        assert_eq!(title.text(&settings), "T 127.0.0.1:6379 6379-0/tmp/s /etc/r.conf{");
        settings.port.set(0);
        settings.proc_title_template.set(b"{listen-addr} "[..].into());
        assert_eq!(title.text(&settings), "/tmp/s");
    }

    #[test]
    fn the_argument_range_is_found_after_any_process_name() {
        let fields: Vec<String> = (3..=52).map(|number| number.to_string()).collect();
        let stat = format!("1 (a) b) {}\n", fields.join(" "));
        assert_eq!(argument_range(&stat), Some((48, 49)));
        assert_eq!(argument_range("1 (a) S 1 2"), None);
    }
}
