//! The architecture names, commit IDs and times in images and packages. Times come from the commit, so builds are reproducible.

use crate::failure::{During, Failure, Outcome, ensure};
use crate::run;
use std::env;
use std::process::Command;

/// Returns the name that Debian and container engines use for the architecture of `target`.
///
/// # Errors
/// Returns an error if the architecture is not supported.
pub fn architecture(target: &str) -> Outcome<&'static str> {
    match target.split('-').next() {
        Some("x86_64") => Ok("amd64"),
        Some("aarch64") => Ok("arm64"),
        _ => Err(Failure::new(format!("no Debian architecture is known for {target}"))),
    }
}

/// Returns the commit ID for binaries and images: `REDOUBT_COMMIT`, or that of the last commit if this is a clone.
pub fn commit() -> Option<String> {
    let given = env::var("REDOUBT_COMMIT").ok().filter(|id| !id.is_empty());
    given.or_else(|| {
        let head = run::output(&mut run::command("git", &["--git-dir=.git", "rev-parse", "HEAD"]));
        head.ok().map(|id| id.trim().to_owned())
    })
}

/// Returns the timestamp for packaged files: `SOURCE_DATE_EPOCH`, or the time of the last commit.
///
/// # Errors
/// Returns an error if neither is available.
pub fn commit_time() -> Outcome<u64> {
    let time = match env::var("SOURCE_DATE_EPOCH") {
        Ok(time) => time,
        Err(_) => run::output(&mut run::command("git", &["log", "-1", "--format=%ct"]))
            .during(|| "without git, set SOURCE_DATE_EPOCH".to_owned())?,
    };
    time.trim().parse().during(|| format!("the time of the last commit, {time}"))
}

/// Formats a Unix time as `YYYY-MM-DDTHH:MM:SSZ`.
///
/// # Errors
/// Returns an error if `date` fails.
pub fn written(time: u64) -> Outcome<String> {
    let mut date = Command::new("date");
    let date =
        run::output(date.args(["--utc", "+%Y-%m-%dT%H:%M:%SZ", &format!("--date=@{time}")]))?;
    ensure(date.trim().len() == "YYYY-MM-DDTHH:MM:SSZ".len(), || {
        format!("unexpected output from date: {date}")
    })?;
    Ok(date.trim().to_owned())
}

/// Formats a Unix time as `YYYY-MM-DD`.
///
/// # Errors
/// Returns an error if `date` fails.
pub fn day(time: u64) -> Outcome<String> {
    Ok(written(time)?[.."YYYY-MM-DD".len()].to_owned())
}
