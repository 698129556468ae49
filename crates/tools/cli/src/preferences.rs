//! User preferences: `:set hints` and `:set nohints`. Terminal sessions read them at startup from `$REDISCLI_RCFILE` or
//! `~/.redisclirc` (`/dev/null` disables this), and also accept them at the prompt.

use crate::console::Console;
use crate::lines::Lines;
use std::fs;
use std::io;
use std::path::PathBuf;

/// Applies a line that starts with a colon. The error names the unknown command or preference.
pub(crate) fn set(lines: &mut Lines, args: &[&str]) -> Result<(), String> {
    match args {
        [":set", "hints", ..] => lines.show_hints(true),
        [":set", "nohints", ..] => lines.show_hints(false),
        [":set", other, ..] => return Err(format!("unknown redis-cli preference '{other}'")),
        [first, ..] => return Err(format!("unknown redis-cli internal command '{first}'")),
        [] => {}
    }
    Ok(())
}

/// Applies the preferences file, if it exists. Invalid lines are reported and skipped.
pub(crate) fn load(console: &mut Console, lines: &mut Lines) -> io::Result<()> {
    let named = console.environment.get("REDISCLI_RCFILE").filter(|path| !path.is_empty());
    let at_home = || Some(PathBuf::from(console.environment.get("HOME")?).join(".redisclirc"));
    let Some(path) = named.map(PathBuf::from).or_else(at_home) else { return Ok(()) };
    let text = fs::read(path).unwrap_or_default();
    for line in String::from_utf8_lossy(&text).to_ascii_lowercase().lines() {
        let args: Vec<&str> = line.split_whitespace().collect();
        if let Err(unknown) = set(lines, &args) {
            console.print(format!(".redisclirc: {unknown}\n"))?;
        }
    }
    Ok(())
}
