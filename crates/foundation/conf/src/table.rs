//! The settings table: [`Settings`] has one typed field for each row of [`ROWS`].
//!
//! Each section has its own file, with a macro that passes its rows to the next one. A single final expansion generates
//! the struct, the rows and the mapping between them, so they cannot disagree. To add a setting, add one entry to one
//! of these files. A field is named after its setting, with `-` replaced by `_`.

#[macro_use]
mod clients;
#[macro_use]
mod cluster;
#[macro_use]
mod debug;
#[macro_use]
mod encoding;
#[macro_use]
mod foreign;
#[macro_use]
mod latency;
#[macro_use]
mod lifecycle;
#[macro_use]
mod logging;
#[macro_use]
mod memory;
#[macro_use]
mod network;
#[macro_use]
mod persistence;
#[macro_use]
mod active_active;
#[macro_use]
mod lossless;
#[macro_use]
mod replication;
#[macro_use]
mod scripting;
#[macro_use]
mod security;
#[macro_use]
mod threads;
#[macro_use]
mod tier;
#[macro_use]
mod tls;
#[macro_use]
mod redis8;
#[macro_use]
mod valkey;

#[allow(clippy::enum_glob_use, reason = "rows refer to actions by their short names")]
use crate::action::{Action::*, ServerAction::*};
use crate::cell::{
    Address, Cell, Choice, Flag, List, Number, OutputLimits, SaveRules, Shutdown, Text,
};
use crate::choice::{
    AclPubsubDefault, AppendFsync, ConfigSaveBehavior, DisklessLoad, EndpointType, ForklessPolicy,
    IoBackend, Keyword, LogFormat, LogLevel, LogTimestampFormat, MaxmemoryPolicy, NoFailover,
    OomScoreAdj, OpenDiscovery, PropagationErrorBehavior, ProtectedAction, RdbFormat,
    RdbVersionCheck, SanitizeDumpPayload, Supervised, SyslogFacility, TlsAuthClients,
    TlsClientUser,
};
use crate::extension::ExtensionSettings;
use crate::plain::{flash, newer, parse};
use crate::row::{Kind, Part, Row, Unit};
use std::collections::HashMap;
use std::sync::LazyLock;

const INT: i64 = 0x7fff_ffff;
const UINT: i64 = 0xffff_ffff;
const LONG: i64 = i64::MAX;
const KB: i64 = 1 << 10;
const MB: i64 = 1 << 20;
const GB: i64 = 1 << 30;
/// Maximum size of an argument or request. It leaves headroom for commands below 4 GB, which is the limit for a key,
/// for a collection element and for argument offsets.
const BULK_MAX: i64 = 4095 * MB;

macro_rules! settings {
    ($($area:literal {
        $($(#[doc = $doc:literal])+ $field:ident: $type:ty = $row:expr;)+
    })+) => {
        /// All settings of a server. Each can be read independently from any thread.
        #[derive(Debug)]
        pub struct Settings {
            $($($(#[doc = $doc])+ pub $field: $type,)+)+
            pub(crate) extensions: ExtensionSettings,
        }

        /// The metadata of each setting, in table order.
        pub static ROWS: &[Row] = &[
            $($(Row { area: $area, summary: concat!($($doc),+), ..$row },)+)+
        ];

        impl Settings {
            /// Creates settings with their default values.
            pub fn new() -> Settings {
                let mut defaults = ROWS.iter().map(Row::default_value);
                let mut next = || defaults.next().expect("rows and fields come from one table");
                let extensions = ExtensionSettings::default();
                Settings { $($($field: <$type>::new(&next()),)+)+ extensions }
            }

            /// Returns the cells in the order of [`ROWS`], followed by those of the extensions.
            pub(crate) fn cells(&self) -> Vec<&dyn Cell> {
                let mut cells: Vec<&dyn Cell> = vec![$($(&self.$field,)+)+];
                cells.extend(self.extensions.cells());
                cells
            }

            /// Returns the cell of the row with index `at`.
            pub(crate) fn cell(&self, at: usize) -> Option<&dyn Cell> {
                const CELLS: &[fn(&Settings) -> &dyn Cell] = &[$($(|all| &all.$field,)+)+];
                match CELLS.get(at) {
                    Some(cell) => Some(cell(self)),
                    None => self.extensions.cells().nth(at - CELLS.len()),
                }
            }
        }
    };
}

macro_rules! collect {
    ([$first:ident $($areas:ident)*] $($rows:tt)*) => {
        $first! { collect! { [$($areas)*] $($rows)* } }
    };
    ([] $($rows:tt)*) => { settings! { $($rows)* } };
}

collect! { [
    network_settings clients_settings security_settings threads_settings lifecycle_settings
    logging_settings memory_settings tier_settings persistence_settings replication_settings latency_settings
    tls_settings cluster_settings scripting_settings encoding_settings debug_settings
    lossless_settings regions_settings valkey_settings redis8_settings foreign_settings
] }

impl Default for Settings {
    fn default() -> Settings {
        Settings::new()
    }
}

static BY_NAME: LazyLock<HashMap<&'static str, usize>> = LazyLock::new(|| {
    let names = ROWS.iter().enumerate().flat_map(|(at, row)| {
        let others = row.aliases.iter().chain(row.foreign);
        std::iter::once(&row.name).chain(others).map(move |name| (*name, at))
    });
    names.collect()
});

/// Returns the index of the row with the given name or alias, ignoring case. Runs in O(1) time.
pub(crate) fn position(name: &[u8]) -> Option<usize> {
    let name = name.to_ascii_lowercase();
    BY_NAME.get(std::str::from_utf8(&name).ok()?).copied()
}

/// Returns the row with the given name or alias, ignoring case. Runs in O(1) time.
pub fn row(name: &[u8]) -> Option<&'static Row> {
    ROWS.get(position(name)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plain::{Plain, show};
    use std::collections::HashSet;

    #[test]
    fn names_are_lowercase_and_unique() {
        let mut seen = HashSet::new();
        for row in ROWS {
            for name in std::iter::once(&row.name).chain(row.aliases).chain(row.foreign) {
                assert_eq!(*name, name.to_ascii_lowercase());
                assert!(seen.insert(*name), "{name} twice");
            }
            assert!(row.summary.trim().ends_with('.'), "{}: {}", row.name, row.summary);
        }
    }

    #[test]
    fn rows_and_cells_are_in_the_same_order() {
        let settings = Settings::new();
        for (row, cell) in ROWS.iter().zip(settings.cells()) {
            assert_eq!(row.default_value(), cell.plain(), "{}", row.name);
        }
        assert_eq!(ROWS.len(), settings.cells().len());
    }

    #[test]
    fn defaults_are_valid_values() {
        for row in ROWS {
            let shown = show::shown(row, &row.default_value());
            let words: Vec<Vec<u8>> = if row.takes_words() {
                shown.split(|byte| *byte == b' ').map(<[u8]>::to_vec).collect()
            } else {
                vec![shown]
            };
            let before = match row.kind {
                Kind::SaveRules => Plain::SaveRules(std::sync::Arc::default()),
                _ => row.default_value(),
            };
            let parsed = parse::value(row, &words, &before);
            assert_eq!(parsed, Ok(row.default_value()), "{}", row.name);
        }
    }
}
