//! The RDB form of a series: the module type `TSDB-TYPE`. Encoding versions 0 to 9 are read, and 9 is written.
//!
//! ```text
//! series        key, retention, chunk size, encoding (1), last timestamp, last value, sample count (2),
//!               duplicate policy (3), has source [, source] (2), IGNORE time, IGNORE value (8),
//!               count, labels..., count, rules..., count, chunks... (before 2: timestamp and value pairs)
//! rule          destination, duration, alignment (6), aggregator, open bucket or -1, has samples (9), accumulator
//! compressed    size, count, bits, first value, first timestamp, last timestamp, interval, last value,
//!               leading, trailing, data
//! uncompressed  first timestamp, count, size, data
//! ```
//!
//! A number in parentheses is the version that added the field. The data of a chunk is padded to its size. The decoder
//! uses only the samples of a chunk, and derives all redundant fields from them.

use crate::accumulator::{Accumulator, Integral};
use crate::aggregator::{Aggregator, Grid};
use crate::chunk::{Chunk, Encoding, SAMPLE_BYTES};
use crate::rule::Rule;
use crate::sample::{DuplicatePolicy, Sample};
use crate::series::{Ignore, Parameters, Series};
use rdb::{DataType, DecodeError, FieldReader};
use values::Field::{Bytes, Double, Signed, Unsigned};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, Relink, RelocationStep};

/// The name of the type, and its decoder.
pub(crate) const TYPE: DataType =
    DataType::new(ModuleTypeId::new("TSDB-TYPE", 9), |fields, version| {
        load(fields, version).map(ExtensionRef::new)
    });

/// The largest chunk size that is loaded. Old versions of Redis allowed more than TS.CREATE does.
const LOADED_CHUNK_SIZE_MAX: usize = 16 << 20;

const OUT_OF_RANGE: DecodeError = DecodeError("a time series with a number out of range");
const BAD_SAMPLES: DecodeError = DecodeError("a time series with truncated or unordered samples");

impl ExtensionValue for Series {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.samples.relocate(step);
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let Parameters { retention, chunk_size, duplicate_policy, ignore } = self.parameters;
        let last = self.last_or_zero();
        write_all(write, &[Bytes(&self.key), Signed(retention), size(chunk_size)]);
        write_all(
            write,
            &[Unsigned(self.samples.encoding() as u64), Signed(last.at), Double(last.value)],
        );
        let policy = Unsigned(duplicate_policy.map_or(0, |policy| policy as u64));
        write_all(write, &[size(self.samples.len()), policy, flag(self.source.is_some())]);
        if let Some(source) = &self.source {
            write(Bytes(source));
        }
        write_all(
            write,
            &[Signed(ignore.time), Double(ignore.value), size(self.labels.iter().count())],
        );
        self.labels.iter().for_each(|(name, value)| write_all(write, &[Bytes(name), Bytes(value)]));
        write(size(self.rules.len()));
        self.rules.iter().for_each(|rule| save_rule(rule, write));
        write(size(self.samples.chunk_count()));
        self.samples.chunks().for_each(|chunk| save_chunk(chunk, write));
    }

    fn heap_bytes(&self) -> usize {
        let names = self.key.len() + self.source.as_ref().map_or(0, |source| source.len());
        let rules = self.rules.capacity() * size_of::<Rule>();
        names + rules + self.labels.heap_bytes() + self.samples.heap_bytes()
    }

    fn linked_keys(&self) -> Vec<&[u8]> {
        self.rules.iter().map(|rule| &*rule.destination).chain(self.source.as_deref()).collect()
    }

    fn relinked(&self, change: Relink<'_>) -> Option<ExtensionRef> {
        let detached = || Series { source: None, rules: Vec::new(), ..self.clone() };
        Some(ExtensionRef::new(match change {
            Relink::Renamed(key) => Series { key: key.into(), ..self.clone() },
            Relink::Restored(key) if *key != *self.key => Series { key: key.into(), ..detached() },
            Relink::Detached if self.has_links() => detached(),
            Relink::PeerRenamed { from, to } if self.linked_keys().contains(&from) => {
                let mut series = self.clone();
                series.rules.retain(|rule| *rule.destination != *to);
                let destinations = series.rules.iter_mut().map(|rule| &mut rule.destination);
                for name in destinations.chain(&mut series.source).filter(|name| ***name == *from) {
                    *name = to.into();
                }
                series
            }
            _ => return None,
        }))
    }
}

fn write_all(write: &mut dyn FnMut(Field<'_>), fields: &[Field<'_>]) {
    for field in fields {
        // Redis reads every integer of a series as unsigned.
        write(if let Signed(number) = *field { Unsigned(number.cast_unsigned()) } else { *field });
    }
}

fn size(count: usize) -> Field<'static> {
    Unsigned(count as u64)
}

fn flag(holds: bool) -> Field<'static> {
    Unsigned(holds.into())
}

fn save_rule(rule: &Rule, write: &mut dyn FnMut(Field<'_>)) {
    let Rule { destination, aggregator, grid, open, has_samples, accumulator } = rule;
    write_all(write, &[Bytes(destination), Signed(grid.duration), Signed(grid.alignment)]);
    write_all(
        write,
        &[Unsigned(*aggregator as u64), Signed(open.unwrap_or(-1)), flag(*has_samples)],
    );
    let fields: &[Field<'_>] = match *accumulator {
        Accumulator::Single(value) => &[Double(value)],
        Accumulator::First(first) => &[Double(first.unwrap_or(0.0)), flag(first.is_none())],
        Accumulator::Extremes { max, min } => &[Double(max), Double(min)],
        Accumulator::Mean { total, count, is_mean } => {
            &[Double(total), Double(count), flag(is_mean)]
        }
        Accumulator::Moments { sum, squares, count } => {
            &[Double(sum), Double(squares), Signed(count)]
        }
        Accumulator::Integral(integral) => &[
            Double(integral.area),
            Signed(integral.previous.at),
            Double(integral.previous.value),
            Signed(integral.entry),
            Signed(integral.exit),
            Signed(integral.covered.0),
            Signed(integral.covered.1),
            flag(!integral.has_predecessor),
            Unsigned(integral.count),
            // Whether samples are read in reverse.
            flag(false),
        ],
    };
    write_all(write, fields);
}

fn save_chunk(chunk: &Chunk, write: &mut dyn FnMut(Field<'_>)) {
    let Chunk { first, cursor, .. } = chunk;
    let header: &[Field<'_>] = match chunk.encoding {
        Encoding::Uncompressed => &[Signed(first.at), size(chunk.len), size(chunk.size)],
        Encoding::Compressed => &[
            size(chunk.size),
            size(chunk.len),
            size(chunk.bits),
            Unsigned(first.value.to_bits()),
            Signed(first.at),
            Signed(cursor.last.at),
            Signed(cursor.interval),
            Unsigned(cursor.last.value.to_bits()),
            Unsigned(cursor.leading.into()),
            Unsigned(cursor.trailing.into()),
        ],
    };
    write_all(write, header);
    let mut data = Vec::with_capacity(chunk.size);
    data.extend(chunk.words.iter().flat_map(|word| word.to_le_bytes()));
    data.resize(chunk.size, 0);
    write(Bytes(&data));
}

fn natural(fields: &mut FieldReader<'_>) -> Result<i64, DecodeError> {
    i64::try_from(fields.unsigned()?).map_err(|_| OUT_OF_RANGE)
}

fn count(fields: &mut FieldReader<'_>) -> Result<usize, DecodeError> {
    usize::try_from(fields.unsigned()?).map_err(|_| OUT_OF_RANGE)
}

/// Skips integers that are redundant.
fn skip(fields: &mut FieldReader<'_>, count: usize) -> Result<(), DecodeError> {
    (0..count).try_for_each(|_| fields.unsigned().map(drop))
}

fn load(fields: &mut FieldReader<'_>, version: u16) -> Result<Series, DecodeError> {
    let key = fields.bytes()?;
    let retention = natural(fields)?;
    let chunk_size = count(fields)?.saturating_mul(if version < 2 { SAMPLE_BYTES } else { 1 });
    if !(1..=LOADED_CHUNK_SIZE_MAX).contains(&chunk_size) {
        return Err(OUT_OF_RANGE);
    }
    let is_compressed = version >= 1 && fields.unsigned()? & Encoding::Uncompressed as u64 == 0;
    let encoding = if is_compressed { Encoding::Compressed } else { Encoding::Uncompressed };
    if version >= 2 {
        let _last_and_count = (fields.unsigned()?, fields.double()?, fields.unsigned()?);
    }
    let policy = if version >= 3 { count(fields)?.checked_sub(1) } else { None };
    let policy = policy.map(|index| DuplicatePolicy::ALL.get(index).copied().ok_or(OUT_OF_RANGE));
    let has_source = version >= 2 && fields.unsigned()? != 0;
    let source = has_source.then(|| fields.bytes()).transpose()?;
    let mut ignore = Ignore::default();
    if version >= 8 {
        ignore = Ignore { time: natural(fields)?, value: fields.double()? };
    }
    let labels = (0..fields.unsigned()?).map(|_| Ok((fields.bytes()?, fields.bytes()?)));
    let labels = labels.collect::<Result<_, DecodeError>>()?;
    let parameters =
        Parameters { retention, chunk_size, duplicate_policy: policy.transpose()?, ignore };
    let mut series = Series::new(&key, encoding, parameters, labels);
    series.source = source.map(Vec::into_boxed_slice);
    for _ in 0..fields.unsigned()? {
        series.rules.push(load_rule(fields, version)?);
    }
    for _ in 0..fields.unsigned()? {
        let after = series.samples.last().map_or(-1, |last| last.at);
        if version >= 2 {
            let chunk = load_chunk(fields, encoding, after)?;
            if chunk.len > 0 || after < 0 {
                series.samples.push_chunk(chunk);
            }
        } else {
            let sample = Sample { at: natural(fields)?, value: fields.double()? };
            if sample.at < after {
                return Err(BAD_SAMPLES);
            }
            series.store(sample);
        }
    }
    Ok(series)
}

fn load_rule(fields: &mut FieldReader<'_>, version: u16) -> Result<Rule, DecodeError> {
    let destination = fields.bytes()?;
    let duration = natural(fields)?;
    let alignment = if version >= 6 { natural(fields)? } else { 0 };
    let aggregator = count(fields)?.checked_sub(1).and_then(|index| Aggregator::ALL.get(index));
    let (aggregator, _) = aggregator.filter(|_| duration > 0).ok_or(OUT_OF_RANGE)?;
    let mut rule = Rule::new(&destination, *aggregator, Grid { duration, alignment });
    rule.open = Some(fields.signed()?).filter(|start| *start >= 0);
    rule.has_samples = version < 9 || fields.unsigned()? != 0;
    match &mut rule.accumulator {
        Accumulator::Single(value) => {
            *value = fields.double()?;
            skip(fields, (3..7).contains(&version).into())?;
        }
        Accumulator::First(first) => {
            let value = fields.double()?;
            *first = (version >= 3 && fields.unsigned()? == 0).then_some(value);
        }
        Accumulator::Extremes { max, min } => {
            (*max, *min) = (fields.double()?, fields.double()?);
            if version < 6 {
                fields.bytes()?;
            }
        }
        Accumulator::Mean { total, count, is_mean } => {
            (*total, *count) = (fields.double()?, fields.double()?);
            *is_mean = version >= 4 && fields.unsigned()? != 0;
        }
        Accumulator::Moments { sum, squares, count } => {
            (*sum, *squares, *count) = (fields.double()?, fields.double()?, natural(fields)?);
        }
        Accumulator::Integral(integral) => {
            *integral = Integral {
                area: fields.double()?,
                previous: Sample { at: fields.signed()?, value: fields.double()? },
                entry: fields.signed()?,
                exit: fields.signed()?,
                covered: (fields.signed()?, fields.signed()?),
                has_predecessor: fields.unsigned()? == 0,
                count: fields.unsigned()?,
            };
            skip(fields, 1)?;
        }
    }
    Ok(rule)
}

/// Loads a chunk whose samples must be later than `after`.
fn load_chunk(
    fields: &mut FieldReader<'_>,
    encoding: Encoding,
    mut after: i64,
) -> Result<Chunk, DecodeError> {
    let mut stored = Chunk::new(encoding, 0);
    skip(fields, 1)?;
    stored.len = count(fields)?;
    skip(fields, 1)?;
    if encoding == Encoding::Compressed {
        stored.first = Sample { value: f64::from_bits(fields.unsigned()?), at: fields.signed()? };
        skip(fields, 5)?;
    }
    let mut data = fields.bytes()?;
    data.resize(data.len().max(1).next_multiple_of(size_of::<u64>()), 0);
    stored.words = data.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect();
    let ascending =
        stored.iter().take_while(|sample| std::mem::replace(&mut after, sample.at) < sample.at);
    let chunk = Chunk::of(encoding, data.len(), ascending);
    if chunk.len == stored.len { Ok(chunk) } else { Err(BAD_SAMPLES) }
}
