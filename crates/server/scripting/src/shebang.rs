//! The shebang line, `#!lua name=… flags=…`, and the flags that scripts and functions declare.

use resp::inline;

/// The flags of a script or function, which determine when the server may run it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent flag")]
pub struct Flags {
    /// The script does not write.
    pub no_writes: bool,
    /// The script may run while memory usage exceeds `maxmemory`.
    pub allow_oom: bool,
    /// The script may run on a replica with stale data.
    pub allow_stale: bool,
    /// The script must not run in a cluster.
    pub no_cluster: bool,
    /// The script may access keys in several slots.
    pub allow_cross_slot_keys: bool,
}

impl Flags {
    /// The names of the flags, in the order that Redis uses.
    pub const NAMES: [&str; 5] =
        ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

    /// Sets the flag called `name`. Returns false if there is no such flag.
    pub fn set(&mut self, name: &str) -> bool {
        let flag = match name {
            "no-writes" => &mut self.no_writes,
            "allow-oom" => &mut self.allow_oom,
            "allow-stale" => &mut self.allow_stale,
            "no-cluster" => &mut self.no_cluster,
            "allow-cross-slot-keys" => &mut self.allow_cross_slot_keys,
            _ => return false,
        };
        *flag = true;
        true
    }

    /// Returns the names of the flags that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let set = [
            self.no_writes,
            self.allow_oom,
            self.allow_stale,
            self.no_cluster,
            self.allow_cross_slot_keys,
        ];
        Flags::NAMES.into_iter().zip(set).filter(|(_, is_set)| *is_set).map(|(name, _)| name)
    }
}

/// A script, split into its first line and its code.
pub struct SplitScript<'a> {
    /// The arguments of the first line; `None` if it is empty or its quotes are unbalanced.
    pub arguments: Option<Vec<Vec<u8>>>,
    /// The rest, including the line break, so that line numbers are preserved.
    pub code: &'a [u8],
}

/// Splits off the first line. Returns `None` if the line is unterminated.
pub fn part(script: &[u8]) -> Option<SplitScript<'_>> {
    let end = script.iter().position(|&byte| byte == b'\n')?;
    let (line, code) = script.split_at(end);
    let arguments = inline::split(line).ok().filter(|arguments| !arguments.is_empty());
    Some(SplitScript { arguments, code })
}
