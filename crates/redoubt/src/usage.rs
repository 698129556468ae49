//! The help texts of the server, the sentinel and the check commands. `{}` is replaced with the name under which the
//! command was invoked.

use crate::Role;
use std::path::Path;

pub(crate) const SERVER: &str = "\
Usage: {} [/path/to/redis.conf] [options] [-]
       {} - (read the configuration from standard input)
       {} -v or --version
       {} -h or --help
       {} --check-config /path/to/redis.conf
       {} ... --allow-empty-start (set aside a corrupt snapshot, or an AOF without a manifest)
       {} ... --allow-dropped-keys (start without the keys whose values are corrupt)
       {} ... --new-group (do not wait for the sentinels of an existing group; for one start only)
       {} ... --restore-to SECONDS (load the append-only file up to that Unix time)

Examples:
       {} (start with the default settings)
       echo 'maxmemory 128mb' | {} -
       {} /etc/redis/6379.conf
       {} --port 7777
       {} --port 7777 --replicaof 127.0.0.1 8888
       {} /etc/redis/redis.conf --loglevel verbose -

Sentinel mode:
       {} /etc/sentinel.conf --sentinel
";

pub(crate) const SENTINEL: &str = "\
Usage: {} /path/to/sentinel.conf [options]
       {} -v or --version
       {} -h or --help
       {} --check-config /path/to/sentinel.conf

The file must be writable, because the sentinel saves its state in it. A Redis sentinel.conf works unchanged.
A minimal configuration:

       port 26379
       sentinel monitor mymaster 127.0.0.1 6379 2

Example:
       {} /etc/sentinel.conf --port 26380
";

pub(crate) const CHECK_RDB: &str = "\
Usage: {} <rdb-file-name>
       {} -v or --version
       {} -h or --help

Verifies an RDB file and reports the location of any corruption. Exits with 0 if the file is valid.

  --key-file <file>    The key file, if the RDB file is encrypted
  --decrypt-to <file>  Write a decrypted copy of a valid RDB file
";

pub(crate) const CHECK_AOF: &str = "\
Usage: {} [--fix|--truncate-to-timestamp $timestamp] <file.manifest|file.aof>
       {} -v or --version
       {} -h or --help

Verifies an append-only file, or all files listed in a manifest, and reports the location of any corruption.
Exits with 0 if the files are valid.

  --fix                               Truncate the corrupted tail, after confirmation
  --truncate-to-timestamp $timestamp  Remove the writes made after this Unix time, in seconds
  --key-file <file>                   The key file, if the files are encrypted
  --decrypt-to <path>                 Write a decrypted copy of valid files; for a manifest, to a new directory
";

/// Returns the help text of `role`, invoked as `name`, if `word` is a help option. The other commands handle `--help`
/// themselves.
pub(crate) fn help_text(role: &Role, name: &str, word: Option<&str>) -> Option<String> {
    let text = match role {
        Role::Server => SERVER,
        Role::Sentinel => SENTINEL,
        Role::CheckRdb => CHECK_RDB,
        Role::CheckAof => CHECK_AOF,
        _ => return None,
    };
    matches!(word, Some("-h" | "--help")).then(|| text.replace("{}", name))
}

/// Returns the error for an unknown option of a command that takes a file. An existing file may have a name that looks
/// like an option.
pub(crate) fn unknown_option(role: &Role, name: &str, word: Option<&str>) -> Option<String> {
    let known: &[&str] = match role {
        Role::CheckRdb => &["-v", "--version", "--key-file", "--decrypt-to"],
        Role::CheckAof => {
            &["-v", "--version", "--fix", "--truncate-to-timestamp", "--key-file", "--decrypt-to"]
        }
        _ => return None,
    };
    let word = word.filter(|word| word.starts_with('-') && !known.contains(word))?;
    (!Path::new(word).exists())
        .then(|| format!("Unrecognized option: '{word}'; see {name} --help\n"))
}
