//! The `bf-*` and `cf-*` settings: the parameters of filters that are created without explicit ones.

use conf::{Plain, Row, ValueError};
use engine::Context;
use std::ops::RangeInclusive;
use values::string::parse_double;

/// An integer setting. Its bounds also apply to the corresponding command option.
pub(crate) struct Setting {
    name: &'static str,
    default: i64,
    pub(crate) min: i64,
    pub(crate) max: i64,
}

pub(crate) const BLOOM_CAPACITY: Setting = Setting::new("bf-initial-size", 100, 1, 1 << 30);
pub(crate) const BLOOM_EXPANSION: Setting = Setting::new("bf-expansion-factor", 2, 0, 32_768);
pub(crate) const CUCKOO_BUCKET_SIZE: Setting = Setting::new("cf-bucket-size", 2, 1, 255);
pub(crate) const CUCKOO_CAPACITY: Setting = Setting::new("cf-initial-size", 1024, 4, 1 << 30);
pub(crate) const CUCKOO_ITERATIONS: Setting = Setting::new("cf-max-iterations", 20, 1, 65_535);
pub(crate) const CUCKOO_EXPANSION: Setting = Setting::new("cf-expansion-factor", 1, 0, 32_768);
pub(crate) const CUCKOO_TABLES: Setting = Setting::new("cf-max-expansions", 32, 1, 65_536);

const ERROR_RATE: &str = "bf-error-rate";

/// Higher error rates are reduced to this one.
pub(crate) const ERROR_RATE_MAX: f64 = 0.25;

pub(crate) const ROWS: &[Row] = &[
    Row::text(ERROR_RATE, "0.01").canon(canonical_error_rate).describe(
        "False positive rate of a Bloom filter that is created implicitly. Values above 0.25 are reduced to 0.25.",
    ),
    BLOOM_CAPACITY.row("Capacity of a Bloom filter that is created implicitly."),
    BLOOM_EXPANSION.row("Default growth factor of a full Bloom filter. 0 disables scaling."),
    CUCKOO_BUCKET_SIZE.row("Default number of items in a bucket of a cuckoo filter."),
    CUCKOO_CAPACITY.row("Capacity of a cuckoo filter that is created implicitly."),
    CUCKOO_ITERATIONS.row("Default number of relocations before a cuckoo filter counts as full."),
    CUCKOO_EXPANSION.row("Default growth factor of a full cuckoo filter. 0 disables scaling."),
    CUCKOO_TABLES.row("Number of sub-filters at which a cuckoo filter rejects further items."),
];

impl Setting {
    const fn new(name: &'static str, default: i64, min: i64, max: i64) -> Setting {
        Setting { name, default, min, max }
    }

    const fn row(&self, summary: &'static str) -> Row {
        Row::number(self.name, self.default, self.min, self.max).describe(summary)
    }

    pub(crate) fn range(&self) -> RangeInclusive<i64> {
        self.min..=self.max
    }

    /// Returns the current value.
    pub(crate) fn get(&self, cx: &Context<'_>) -> i64 {
        cx.node.settings().extension_number(self.name)
    }
}

/// Returns the value of `bf-error-rate`.
pub(crate) fn error_rate(cx: &Context<'_>) -> f64 {
    match cx.node.settings().extension_value(ERROR_RATE) {
        Some(Plain::Text(text)) => parse_double(&text),
        _ => None,
    }
    .unwrap_or(0.01)
}

/// Returns whether `number` is strictly between 0 and 1.
pub(crate) fn is_probability(number: f64) -> bool {
    number > 0.0 && number < 1.0
}

fn canonical_error_rate(text: &[u8]) -> Result<Vec<u8>, ValueError> {
    match parse_double(text) {
        None => Err(ValueError::Rule("Invalid value for `bf-error-rate`")),
        Some(rate) if !is_probability(rate) => Err(ValueError::Rule(
            "Value for `bf-error-rate` must be in the range (0.000000, 1.000000)",
        )),
        Some(rate) if rate > ERROR_RATE_MAX => Ok(ERROR_RATE_MAX.to_string().into_bytes()),
        Some(_) => Ok(text.to_vec()),
    }
}
