//! Settings that extensions add to the built-in table. Files, CONFIG GET, SET and REWRITE treat both kinds alike.

use crate::cell::Cell;
use crate::plain::Plain;
use crate::row::Row;
use crate::table::{self, ROWS, Settings};
use base::lock::{Mutex, Rank};

/// The rows of the extensions, and their values in the same order.
#[derive(Debug, Default)]
pub(crate) struct ExtensionSettings {
    pub(crate) rows: &'static [Row],
    values: Vec<Mutex<Plain>>,
}

impl ExtensionSettings {
    pub(crate) fn cells(&self) -> impl Iterator<Item = &dyn Cell> {
        self.values.iter().map(|value| value as &dyn Cell)
    }

    fn position(&self, name: &[u8]) -> Option<usize> {
        self.rows.iter().position(|row| row.is_named(name))
    }
}

impl Cell for Mutex<Plain> {
    fn plain(&self) -> Plain {
        self.lock().clone()
    }

    fn store(&self, value: Plain) {
        *self.lock() = value;
    }
}

impl Settings {
    /// Creates the built-in settings and those in `rows`, with their default values.
    pub fn with_extensions(rows: &'static [Row]) -> Settings {
        let values = rows.iter().map(|row| Mutex::new(Rank::Settings, row.default_value()));
        let mut settings = Settings::new();
        settings.extensions = ExtensionSettings { rows, values: values.collect() };
        settings
    }

    /// Returns the value of an extension's setting. Takes a lock and O(extension settings) time.
    pub fn extension_value(&self, name: &str) -> Option<Plain> {
        self.extensions.values.get(self.extensions.position(name.as_bytes())?).map(Cell::plain)
    }

    /// Returns the value of an extension's integer setting, or 0 if there is no such setting.
    pub fn extension_number(&self, name: &str) -> i64 {
        if let Some(Plain::Number(number)) = self.extension_value(name) { number } else { 0 }
    }

    /// Iterates over all rows, in the order of [`Settings::cells`].
    pub(crate) fn rows(&self) -> impl Iterator<Item = &'static Row> + use<> {
        ROWS.iter().chain(self.extensions.rows)
    }

    /// Returns the index and the row of the setting with the given name or alias, ignoring case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<(usize, &'static Row)> {
        let of_extension = || self.extensions.position(name).map(|at| ROWS.len() + at);
        let at = table::position(name).or_else(of_extension)?;
        Some((at, self.rows().nth(at)?))
    }
}
