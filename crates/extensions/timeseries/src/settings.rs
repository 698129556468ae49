//! The `ts-*` settings: the defaults of new series, and the rules that they receive.

use crate::aggregator::{Aggregator, Grid};
use crate::chunk::Encoding;
use crate::sample::DuplicatePolicy;
use crate::series::{Ignore, Parameters};
use conf::{Kind, Plain, Row, Settings, ValueError};
use values::string::{parse_double, parse_i64};

const COMPACTION_POLICY: &str = "ts-compaction-policy";
const RETENTION: &str = "ts-retention-policy";
const DUPLICATE_POLICY: &str = "ts-duplicate-policy";
const CHUNK_SIZE: &str = "ts-chunk-size-bytes";
const ENCODING: &str = "ts-encoding";
const IGNORE_TIME: &str = "ts-ignore-max-time-diff";
const IGNORE_VALUE: &str = "ts-ignore-max-val-diff";

const CHUNK_SIZE_DEFAULT: usize = 4096;

/// The units of the durations in a compaction policy, in descending order.
const UNITS: [(u8, i64); 5] =
    [(b'd', 86_400_000), (b'h', 3_600_000), (b'M', 60_000), (b's', 1000), (b'm', 1)];

/// All settings.
pub(crate) const ROWS: &[Row] = &[
    Row::new(COMPACTION_POLICY, Kind::Text { default: "", canon: canonical_policy }).describe(
        "Compaction rules for each series that TS.ADD, TS.INCRBY or TS.DECRBY creates, such as `max:1M:1d;avg:1h:30d`.",
    ),
    Row::number(RETENTION, 0, 0, i64::MAX)
        .describe("Default retention period of a new time series, in milliseconds. 0 retains all samples."),
    Row::choice(DUPLICATE_POLICY, &DuplicatePolicy::NAMES, 0)
        .describe("Default duplicate policy of a new time series."),
    Row::new(CHUNK_SIZE, Kind::Text { default: "4096", canon: canonical_chunk_size })
        .describe("Default chunk size of a new time series: a multiple of 8 from 48 to 1048576 bytes."),
    Row::choice(ENCODING, &[Encoding::Compressed.name(), Encoding::Uncompressed.name()], 0)
        .describe("Encoding of the time series that `ts-compaction-policy` creates."),
    Row::number(IGNORE_TIME, 0, 0, i64::MAX)
        .describe("Default time difference of the IGNORE option of a new time series, in milliseconds."),
    Row::new(IGNORE_VALUE, Kind::Text { default: "0.000000", canon: canonical_difference })
        .describe("Default value difference of the IGNORE option of a new time series."),
    Row::number("ts-num-threads", 3, 1, 16)
        .describe("Accepted for compatibility; has no effect. In Redis, it sizes the thread pool for queries across shards."),
    Row::choice("ts-libmr-protocol", &["INTERNAL", "GEARS"], 0)
        .immutable()
        .describe("Accepted for compatibility; has no effect. In Redis, it selects the protocol between shards."),
];

/// One rule of `ts-compaction-policy`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PolicyRule {
    pub(crate) aggregator: Aggregator,
    pub(crate) grid: Grid,
    pub(crate) retention: i64,
}

impl PolicyRule {
    /// Parses `aggregator:duration:retention[:alignment]`.
    fn parse(text: &[u8]) -> Option<PolicyRule> {
        let mut fields = parts(text, b':');
        let aggregator = Aggregator::parse(fields.next()?)?;
        let duration = parse_duration(fields.next()?).filter(|duration| *duration > 0)?;
        let retention = parse_duration(fields.next()?)?;
        let grid = Grid { duration, alignment: fields.next().map_or(Some(0), parse_duration)? };
        fields.next().is_none().then_some(PolicyRule { aggregator, grid, retention })
    }

    /// Returns the key of the rule's destination for the series at `source`.
    pub(crate) fn destination(&self, source: &[u8]) -> Vec<u8> {
        let name = self.aggregator.name().to_uppercase();
        let Grid { duration, alignment } = self.grid;
        let alignment = if alignment == 0 { String::new() } else { format!("_{alignment}") };
        [source, format!("_{name}_{duration}{alignment}").as_bytes()].concat()
    }
}

pub(crate) fn is_chunk_size(size: usize) -> bool {
    (48..=1 << 20).contains(&size) && size.is_multiple_of(8)
}

/// Returns the default parameters of a new series.
pub(crate) fn parameters(settings: &Settings) -> Parameters {
    let number = |name| match settings.extension_value(name) {
        Some(Plain::Number(number)) => number,
        _ => 0,
    };
    let chunk_size = text(settings, CHUNK_SIZE, |text| usize::try_from(parse_i64(text)?).ok());
    let value = text(settings, IGNORE_VALUE, parse_double).unwrap_or(0.0);
    Parameters {
        retention: number(RETENTION),
        chunk_size: chunk_size.unwrap_or(CHUNK_SIZE_DEFAULT),
        duplicate_policy: Some(duplicate_policy(settings)),
        ignore: Ignore { time: number(IGNORE_TIME), value },
    }
}

pub(crate) fn duplicate_policy(settings: &Settings) -> DuplicatePolicy {
    DuplicatePolicy::ALL[choice(settings, DUPLICATE_POLICY)]
}

pub(crate) fn encoding(settings: &Settings) -> Encoding {
    if choice(settings, ENCODING) == 0 { Encoding::Compressed } else { Encoding::Uncompressed }
}

pub(crate) fn compaction_policy(settings: &Settings) -> Vec<PolicyRule> {
    text(settings, COMPACTION_POLICY, parse_policy).unwrap_or_default()
}

fn choice(settings: &Settings, name: &str) -> usize {
    if let Some(Plain::Choice(index)) = settings.extension_value(name) { index.into() } else { 0 }
}

fn text<T>(settings: &Settings, name: &str, parse: impl FnOnce(&[u8]) -> Option<T>) -> Option<T> {
    if let Plain::Text(text) = settings.extension_value(name)? { parse(&text) } else { None }
}

fn parts(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    text.split(move |&byte| byte == separator).filter(|part| !part.is_empty())
}

fn parse_policy(text: &[u8]) -> Option<Vec<PolicyRule>> {
    parts(text, b';').map(PolicyRule::parse).collect()
}

fn parse_duration(text: &[u8]) -> Option<i64> {
    if text == b"0" {
        return Some(0);
    }
    let (unit, digits) =
        text.split_last().filter(|_| text.first().is_some_and(u8::is_ascii_digit))?;
    let (_, millis) = UNITS.iter().find(|(letter, _)| letter == unit)?;
    std::str::from_utf8(digits).ok()?.parse::<i64>().ok()?.checked_mul(*millis)
}

fn canonical_policy(text: &[u8]) -> Result<Vec<u8>, ValueError> {
    let duration = |millis: i64| {
        let (letter, unit) =
            UNITS.into_iter().find(|(_, unit)| millis % unit == 0).unwrap_or((b'm', 1));
        format!("{}{}", millis / unit, char::from(letter))
    };
    let rule = |PolicyRule { aggregator, grid, retention }| {
        let mut fields =
            vec![aggregator.name().to_owned(), duration(grid.duration), duration(retention)];
        fields.extend((grid.alignment != 0).then(|| duration(grid.alignment)));
        fields.join(":")
    };
    let rules = parse_policy(text).ok_or(ValueError::Rule("Invalid compaction policy"))?;
    Ok(rules.into_iter().map(rule).collect::<Vec<_>>().join(";").into_bytes())
}

fn canonical_chunk_size(text: &[u8]) -> Result<Vec<u8>, ValueError> {
    let size = parse_i64(text).ok_or(ValueError::Integer)?;
    if !usize::try_from(size).is_ok_and(is_chunk_size) {
        return Err(ValueError::Rule(
            "TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]",
        ));
    }
    Ok(text.to_vec())
}

/// Formats the number with 6 decimals, as Redis does, unless that would change it.
fn canonical_difference(text: &[u8]) -> Result<Vec<u8>, ValueError> {
    let value = parse_double(text).filter(|value| (0.0..=f64::MAX).contains(value));
    let value = value.ok_or(ValueError::Rule("Invalid value for `ts-ignore-max-val-diff`"))?;
    let fixed = format!("{value:.6}");
    Ok(if fixed.parse() == Ok(value) { fixed } else { value.to_string() }.into_bytes())
}
