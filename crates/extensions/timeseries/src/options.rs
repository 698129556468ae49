//! The options with which a series is created or altered.

use crate::chunk::Encoding;
use crate::error::Error;
use crate::keywords::{self, Keywords, is};
use crate::labels::Labels;
use crate::sample::DuplicatePolicy;
use crate::series::{Ignore, Parameters, Series};
use crate::settings::{self, is_chunk_size};
use conf::Settings;
use values::string::parse_i64;

/// The options that a request specifies.
pub(crate) struct Options {
    pub(crate) labels: Option<Labels>,
    retention: Option<i64>,
    chunk_size: Option<usize>,
    encoding: Option<Encoding>,
    duplicate_policy: Option<DuplicatePolicy>,
    ignore: Option<Ignore>,
}

impl Options {
    pub(crate) fn parse(keywords: &Keywords<'_>) -> Result<Options, Error> {
        let labels = keywords.after("LABELS").map(labels).transpose()?;
        let retention = keywords.integer("RETENTION")?;
        if retention.is_some_and(i64::is_negative) {
            return Err(Error::NegativeRetention);
        }
        let chunk_size = keywords.integer("CHUNK_SIZE")?.map(|size| {
            usize::try_from(size).ok().filter(|size| is_chunk_size(*size)).ok_or(Error::ChunkSize)
        });
        Ok(Options {
            labels,
            retention,
            chunk_size: chunk_size.transpose()?,
            encoding: encoding(keywords)?,
            duplicate_policy: duplicate_policy(keywords, "DUPLICATE_POLICY")?,
            ignore: keywords.after("IGNORE").map(ignore).transpose()?,
        })
    }

    /// Returns `base` with the specified options applied.
    pub(crate) fn over(&self, base: Parameters) -> Parameters {
        Parameters {
            retention: self.retention.unwrap_or(base.retention),
            chunk_size: self.chunk_size.unwrap_or(base.chunk_size),
            duplicate_policy: self.duplicate_policy.or(base.duplicate_policy),
            ignore: self.ignore.unwrap_or(base.ignore),
        }
    }

    /// Creates a series. As in Redis, `ts-encoding` applies only to the destinations of `ts-compaction-policy`.
    pub(crate) fn create(self, key: &[u8], settings: &Settings) -> Series {
        let parameters = self.over(settings::parameters(settings));
        let encoding = self.encoding;
        Series::new(
            key,
            encoding.unwrap_or(Encoding::Compressed),
            parameters,
            self.labels.unwrap_or_default(),
        )
    }
}

/// Returns the policy that follows `keyword`.
pub(crate) fn duplicate_policy(
    keywords: &Keywords<'_>,
    keyword: &str,
) -> Result<Option<DuplicatePolicy>, Error> {
    let name = keywords.argument(keyword, Error::Unparsable("DUPLICATE_POLICY"))?;
    name.map(|name| DuplicatePolicy::parse(name).ok_or(Error::UnknownPolicy)).transpose()
}

fn labels(words: &[&[u8]]) -> Result<Labels, Error> {
    let pair = |&[name, value]: &[&[u8]; 2]| {
        !name.is_empty() && !value.is_empty() && !value.iter().any(|byte| b"(),".contains(byte))
    };
    let (pairs, _) = words.as_chunks();
    if !pairs.iter().all(pair) {
        return Err(Error::Unparsable("LABELS"));
    }
    Ok(pairs.iter().map(|&[name, value]| (name, value)).collect())
}

fn encoding(keywords: &Keywords<'_>) -> Result<Option<Encoding>, Error> {
    let mut all = [Encoding::Compressed, Encoding::Uncompressed].into_iter();
    match keywords.argument("ENCODING", keywords.arity())? {
        Some(name) => all
            .find(|one| is(name, one.name()))
            .map(Some)
            .ok_or(Error::UnknownParameter("ENCODING")),
        // Older clients send the name without the keyword.
        None => Ok(all.find(|one| keywords.has(one.name()))),
    }
}

fn ignore(words: &[&[u8]]) -> Result<Ignore, Error> {
    let error = Error::Unparsable("IGNORE");
    let [time, value, ..] = words else { return Err(error) };
    let time = parse_i64(time).ok_or(error)?;
    let value = keywords::double(value, "IGNORE")?;
    if time < 0 || value < 0.0 { Err(Error::NegativeIgnore) } else { Ok(Ignore { time, value }) }
}
