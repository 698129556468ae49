//! The metadata of a setting: one [`Row`] of the table.
//!
//! Rows are constants created with small builders, such as `Row::bytes("repl-backlog-size", 1 << 20, 1, i64::MAX)`. By
//! default, a row is implemented, visible and mutable.

use crate::action::Action;
use crate::plain::{Plain, ValueError, parse};
use std::fmt;

/// Validates a string and returns its canonical form.
pub type TextCanon = fn(&[u8]) -> Result<Vec<u8>, ValueError>;

/// Validates a list of arguments and returns its canonical form.
pub type WordsCanon = fn(&[Vec<u8>]) -> Result<Vec<Vec<u8>>, ValueError>;

/// One setting of the table.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The lowercase name used in files, CONFIG GET and CONFIG SET.
    pub name: &'static str,
    /// Older or newer names that Redis reports in addition to `name`.
    pub aliases: &'static [&'static str],
    /// Names used by other servers. They are accepted, but CONFIG GET reports them only on an exact match.
    pub foreign: &'static [&'static str],
    /// Type, default and bounds.
    pub kind: Kind,
    /// Translates or refuses values that only newer servers have, before the value is parsed.
    pub translation: Option<WordsCanon>,
    /// Whether CONFIG SET may change the setting.
    pub mutability: Mutability,
    /// The actions to perform after CONFIG SET changes the setting.
    pub actions: &'static [Action],
    /// Whether the setting cannot be changed while the dataset is loading.
    pub waits_for_data: bool,
    /// Whether CONFIG GET patterns skip the setting.
    pub hidden: bool,
    /// Whether the value is a secret, kept out of logs and the slow log.
    pub sensitive: bool,
    /// Whether the feature that the setting controls is implemented.
    pub status: Status,
    /// The section of the table.
    pub area: &'static str,
    /// One or two sentences for the documentation.
    pub summary: &'static str,
}

/// The type of a setting with its default and bounds.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `yes` or `no`.
    Flag {
        /// The default value.
        default: bool,
    },
    /// An integer within inclusive bounds.
    Number {
        /// The default value.
        default: i64,
        /// The minimum value.
        min: i64,
        /// The maximum value.
        max: i64,
        /// The unit, which also determines the notation.
        unit: Unit,
    },
    /// One of several keywords.
    Choice {
        /// The index of the default keyword.
        default: u8,
        /// The keywords.
        words: &'static [&'static str],
    },
    /// A set of shutdown options.
    Shutdown,
    /// A byte string.
    Text {
        /// The default value. An empty string means unset.
        default: &'static str,
        /// Validates a value and returns its canonical form.
        canon: TextCanon,
    },
    /// A list of arguments.
    List {
        /// The default value.
        default: &'static [&'static str],
        /// Validates the arguments and returns their canonical form.
        canon: WordsCanon,
    },
    /// The output buffer limits of the three client classes.
    OutputLimits,
    /// Save points.
    SaveRules,
    /// An optional host and port.
    Address,
}

/// The unit of a numeric setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// No unit.
    Plain,
    /// Bytes, with an optional suffix: `k`, `kb`, `m`, `mb`, `g` or `gb`.
    Bytes,
    /// Bytes, or a percentage of `maxmemory`, which is stored as a negative number.
    BytesOrPercent,
    /// File permissions in octal.
    Octal,
    /// Seconds.
    Seconds,
    /// Minutes.
    Minutes,
    /// Milliseconds.
    Millis,
    /// Microseconds.
    Micros,
    /// Percent.
    Percent,
}

/// Whether CONFIG SET may change a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutability {
    /// The setting can be changed.
    Mutable,
    /// The setting can be changed if `enable-protected-configs` allows it.
    Protected,
    /// The setting can be set only at startup.
    Immutable,
}

/// Whether the feature that a setting controls is implemented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The feature is implemented.
    Live,
    /// The setting is parsed, stored and reported, but has no effect yet.
    NotBuilt(Part),
    /// The setting enables a protection that is not implemented, so only its disabled value is accepted.
    Refused(Part),
}

/// A feature that is not implemented yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the Display implementation describes each variant")]
pub enum Part {
    Cluster,
    CpuAffinity,
    CrashReport,
    DiffieHellman,
    Encodings,
    Eviction,
    HotKeys,
    Http,
    Modules,
    PeerName,
    Preload,
    Priority,
    Rdma,
    Repair,
    ScanOrder,
    Scripting,
    SecondCertificate,
    Sockets,
    Threads,
    ObjectSnapshots,
}

impl Part {
    const fn text(self) -> &'static str {
        match self {
            Part::Cluster => "this cluster feature",
            Part::CpuAffinity => "CPU affinity",
            Part::CrashReport => "the memory test in crash reports",
            Part::DiffieHellman => "DHE ciphers",
            Part::Encodings => "collections and their compact encodings",
            Part::Eviction => "this eviction mode",
            Part::HotKeys => "continuous hot key sampling; use HOTKEYS START",
            Part::PeerName => {
                "checking the name in a peer's certificate; use a CA that signs only for these nodes"
            }
            Part::Preload => "loading another file at startup; copy the files to 'dir'",
            Part::Priority => "connections reserved for administrators",
            Part::Http => "the HTTP interface",
            Part::Modules => {
                "modules that are not built in: their data is retained, but their commands are unknown"
            }
            Part::Rdma => "RDMA connections",
            Part::Repair => "automatic repair at startup; use redoubt check-aof --fix",
            Part::ScanOrder => "a SCAN order shared between servers",
            Part::Scripting => "this scripting feature",
            Part::SecondCertificate => "a second certificate",
            Part::Sockets => "this socket option",
            Part::Threads => "this threading option",
            Part::ObjectSnapshots => "snapshots in an object store",
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl Row {
    /// Creates an implemented, visible, mutable setting. Runs in O(1) time and is usable in constants.
    pub const fn new(name: &'static str, kind: Kind) -> Row {
        Row {
            name,
            aliases: &[],
            foreign: &[],
            kind,
            translation: None,
            mutability: Mutability::Mutable,
            actions: &[],
            waits_for_data: false,
            hidden: false,
            sensitive: false,
            status: Status::Live,
            area: "",
            summary: "",
        }
    }

    /// Creates a `yes` or `no` setting.
    pub const fn flag(name: &'static str, default: bool) -> Row {
        Row::new(name, Kind::Flag { default })
    }

    /// Creates an integer setting with inclusive bounds.
    pub const fn number(name: &'static str, default: i64, min: i64, max: i64) -> Row {
        Row::new(name, Kind::Number { default, min, max, unit: Unit::Plain })
    }

    /// Creates a size in bytes with inclusive bounds.
    pub const fn bytes(name: &'static str, default: i64, min: i64, max: i64) -> Row {
        Row::number(name, default, min, max).unit(Unit::Bytes)
    }

    /// Creates a string setting.
    pub const fn text(name: &'static str, default: &'static str) -> Row {
        Row::new(name, Kind::Text { default, canon: parse::any_text })
    }

    /// Creates a setting whose value is one of `words`. `default` is an index.
    pub const fn choice(name: &'static str, words: &'static [&'static str], default: u8) -> Row {
        Row::new(name, Kind::Choice { default, words })
    }

    pub(crate) const fn list(
        name: &'static str,
        default: &'static [&'static str],
        canon: WordsCanon,
    ) -> Row {
        Row::new(name, Kind::List { default, canon })
    }

    /// Sets the unit of a number.
    pub const fn unit(mut self, new: Unit) -> Row {
        if let Kind::Number { default, min, max, .. } = self.kind {
            self.kind = Kind::Number { default, min, max, unit: new };
        }
        self
    }

    /// Sets the description of an extension's setting, for the reference.
    pub const fn describe(mut self, summary: &'static str) -> Row {
        self.area = "Data type extensions";
        self.summary = summary;
        self
    }

    /// Sets the validator of a string.
    pub const fn canon(mut self, new: TextCanon) -> Row {
        if let Kind::Text { default, .. } = self.kind {
            self.kind = Kind::Text { default, canon: new };
        }
        self
    }

    pub(crate) const fn translated(mut self, translation: WordsCanon) -> Row {
        self.translation = Some(translation);
        self
    }

    pub(crate) const fn aliases(mut self, aliases: &'static [&'static str]) -> Row {
        self.aliases = aliases;
        self
    }

    pub(crate) const fn foreign(mut self, names: &'static [&'static str]) -> Row {
        self.foreign = names;
        self
    }

    /// Allows the setting only at startup.
    #[must_use]
    pub const fn immutable(mut self) -> Row {
        self.mutability = Mutability::Immutable;
        self
    }

    pub(crate) const fn protected(mut self) -> Row {
        self.mutability = Mutability::Protected;
        self
    }

    pub(crate) const fn acts(mut self, actions: &'static [Action]) -> Row {
        self.actions = actions;
        self
    }

    pub(crate) const fn waits_for_data(mut self) -> Row {
        self.waits_for_data = true;
        self
    }

    pub(crate) const fn hidden(mut self) -> Row {
        self.hidden = true;
        self
    }

    pub(crate) const fn sensitive(mut self) -> Row {
        self.sensitive = true;
        self
    }

    pub(crate) const fn not_built(mut self, part: Part) -> Row {
        self.status = Status::NotBuilt(part);
        self
    }

    pub(crate) const fn refused(mut self, part: Part) -> Row {
        self.status = Status::Refused(part);
        self
    }

    /// Returns whether `name` is one of the setting's names, ignoring case.
    pub(crate) fn is_named(&self, name: &[u8]) -> bool {
        let mut names = std::iter::once(&self.name).chain(self.aliases).chain(self.foreign);
        names.any(|own| own.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Returns the default value.
    pub fn default_value(&self) -> Plain {
        Plain::default_of(&self.kind)
    }

    /// Returns whether the value consists of several arguments, which CONFIG SET splits at spaces.
    pub fn takes_words(&self) -> bool {
        matches!(
            self.kind,
            Kind::List { .. }
                | Kind::OutputLimits
                | Kind::SaveRules
                | Kind::Address
                | Kind::Shutdown
        )
    }
}
