//! The TDIGEST.* commands.

use super::centroid::Centroid;
use super::value::{COMPRESSION_MAX, Digest};
use crate::arguments::{after, arity_error, double, integer};
use crate::filter::peek;
use crate::row::{self, KEY, READ_FAST, WRITE_FAST, command};
use engine::budget::{Budget, Exceeded};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};

const COMPRESSION_DEFAULT: u64 = 100;

const READ: CommandSpec = CommandSpec { flags: READ_FAST, ..row::reader("tdigest", "2.4.0") };
const WRITE: CommandSpec = row::writer("tdigest", "2.4.0");
const ESTIMATE: CommandSpec = CommandSpec {
    complexity: "O(C) per argument, where C is the compression.",
    args: &[KEY, Arg::double("value").multiple()],
    reply: &[ReplyShape::Array("One estimate for each argument.")],
    ..READ
};
const RANKS: &[Arg] = &[KEY, Arg::integer("rank").multiple()];
const COMPRESSION: Arg = Arg::integer("compression").token("COMPRESSION").optional();
const NUMBER: &[ReplyShape] =
    &[ReplyShape::Double("The value, or nan if there are no observations.")];

pub(crate) const COMMANDS: &[Command] = &[
    command(
        create,
        CommandSpec {
            name: "tdigest.create",
            summary: "Creates an empty t-digest.",
            flags: WRITE_FAST,
            args: &[KEY, COMPRESSION],
            ..WRITE
        },
    ),
    command(
        reset,
        CommandSpec {
            name: "tdigest.reset",
            summary: "Removes all observations from a t-digest.",
            flags: WRITE_FAST,
            ..WRITE
        },
    ),
    command(
        add,
        CommandSpec {
            name: "tdigest.add",
            summary: "Adds observations to a t-digest.",
            complexity: "Amortized O(log C) per value, where C is the compression.",
            args: ESTIMATE.args,
            ..WRITE
        },
    ),
    command(
        merge,
        CommandSpec {
            name: "tdigest.merge",
            summary: "Adds the observations of t-digests to another. Creates the key if it does not exist.",
            complexity: "O(K * C log C), where K is the number of sources and C is the compression.",
            args: &[
                Arg::key("destination-key"),
                Arg::integer("numkeys"),
                Arg::key("source-key").multiple(),
                COMPRESSION,
                Arg::word("override", "OVERRIDE").optional(),
            ],
            ..row::merger("tdigest", "2.4.0")
        },
    ),
    command(
        extreme::<false>,
        CommandSpec {
            name: "tdigest.min",
            summary: "Returns the smallest observation of a t-digest.",
            reply: NUMBER,
            ..READ
        },
    ),
    command(
        extreme::<true>,
        CommandSpec {
            name: "tdigest.max",
            summary: "Returns the largest observation of a t-digest.",
            reply: NUMBER,
            ..READ
        },
    ),
    command(
        quantile,
        CommandSpec {
            name: "tdigest.quantile",
            summary: "Estimates the values below which given fractions of the observations lie.",
            args: &[KEY, Arg::double("quantile").multiple()],
            ..ESTIMATE
        },
    ),
    command(
        cumulative,
        CommandSpec {
            name: "tdigest.cdf",
            summary: "Estimates the fractions of the observations that lie below given values.",
            ..ESTIMATE
        },
    ),
    command(
        rank::<false>,
        CommandSpec {
            name: "tdigest.rank",
            summary: "Estimates the numbers of observations that lie below given values.",
            ..ESTIMATE
        },
    ),
    command(
        rank::<true>,
        CommandSpec {
            name: "tdigest.revrank",
            summary: "Estimates the numbers of observations that lie above given values.",
            ..ESTIMATE
        },
    ),
    command(
        by_rank::<false>,
        CommandSpec {
            name: "tdigest.byrank",
            summary: "Estimates the observations with given ranks, counted from the smallest.",
            args: RANKS,
            ..ESTIMATE
        },
    ),
    command(
        by_rank::<true>,
        CommandSpec {
            name: "tdigest.byrevrank",
            summary: "Estimates the observations with given ranks, counted from the largest.",
            args: RANKS,
            ..ESTIMATE
        },
    ),
    command(
        trimmed_mean,
        CommandSpec {
            name: "tdigest.trimmed_mean",
            summary: "Estimates the mean of the observations between two quantiles.",
            complexity: "O(C), where C is the compression.",
            args: &[KEY, Arg::double("low_cut_quantile"), Arg::double("high_cut_quantile")],
            reply: NUMBER,
            ..row::reader("tdigest", "2.4.0")
        },
    ),
    command(
        info,
        CommandSpec {
            name: "tdigest.info",
            summary: "Returns the parameters and counters of a t-digest.",
            reply: &[ReplyShape::Map("Names and values.")],
            ..READ
        },
    ),
];

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum DigestError {
    #[error("key does not exist")]
    NotFound,
    #[error("key already exists")]
    Exists,
    #[error("error parsing {0}")]
    Parse(&'static str),
    #[error("{0} needs to be a positive integer")]
    NotPositive(&'static str),
    #[error("wrong keyword")]
    Keyword,
    #[error("allocation failed")]
    Memory,
    #[error("allocation of destination digest failed")]
    MergeMemory,
    #[error("val parameter needs to be a finite number")]
    Infinite,
    #[error("overflow detected")]
    Overflow,
    #[error("rank needs to be non negative")]
    NegativeRank,
    #[error("quantile should be in [0,1]")]
    QuantileRange,
    #[error("low_cut_percentile and high_cut_percentile should be in [0,1]")]
    CutRange,
    #[error("low_cut_percentile should be lower than high_cut_percentile")]
    CutOrder,
}

impl From<DigestError> for CommandError {
    fn from(error: DigestError) -> CommandError {
        CommandError::text(format!("ERR T-Digest: {error}"))
    }
}

fn positive(args: &mut Args<'_>, name: &'static str) -> Result<u64, DigestError> {
    let number = integer(args).ok_or(DigestError::Parse(name))?;
    if number > 0 { Ok(number.unsigned_abs()) } else { Err(DigestError::NotPositive(name)) }
}

/// Parses each remaining argument.
fn parse_all<T>(
    args: &mut Args<'_>,
    parse: impl Fn(&mut Args<'_>) -> Result<T, DigestError>,
) -> Result<Vec<T>, DigestError> {
    (0..args.left()).map(|_| parse(args)).collect()
}

/// Creates an empty digest, unless it could outgrow the memory that is available now.
fn new_digest(cx: &Context<'_>, compression: u64) -> Option<Digest> {
    let digest =
        Digest::new(u32::try_from(compression).ok().filter(|&number| number <= COMPRESSION_MAX)?);
    if !cx.session.is_replaying {
        cx.budget.approve_value(digest.capacity() as u64 * size_of::<Centroid>() as u64)?;
    }
    Some(digest)
}

fn create(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if !matches!(args.left(), 0 | 2) {
        return Err(arity_error(args));
    } else if peek::<Digest>(cx, key)?.is_some() {
        return Err(DigestError::Exists.into());
    }
    let mut compression = COMPRESSION_DEFAULT;
    if args.left() > 0 {
        after(args, "COMPRESSION").ok_or(DigestError::Keyword)?;
        args.next();
        compression = positive(args, "compression parameter")?;
    }
    let digest = new_digest(cx, compression).ok_or(DigestError::Memory)?;
    cx.keys.put_extension(key, digest);
    row::reply_changed(cx)
}

fn reset(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let reset = |digest: &mut Digest| *digest = Digest::new(digest.compression);
    cx.keys.edit_extension(args.key()?, reset)?.ok_or(DigestError::NotFound)?;
    row::reply_changed(cx)
}

fn add(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let digest = peek::<Digest>(cx, key)?.ok_or(DigestError::NotFound)?;
    let values = parse_all(args, |args| {
        let value = double(args).ok_or(DigestError::Parse("val parameter"))?;
        if value.is_finite() { Ok(value) } else { Err(DigestError::Infinite) }
    })?;
    if !digest.can_add(values.len() as u64) {
        return Err(DigestError::Overflow.into());
    }
    let is_replaying = cx.session.is_replaying;
    let has_merged = cx.keys.edit_extension(key, |digest: &mut Digest| {
        let merges = digest.has_cached_merge() && !is_replaying;
        if merges {
            digest.merge_buffer();
        }
        for mean in values {
            digest.add(Centroid { mean, weight: 1 });
        }
        merges
    })?;
    if has_merged == Some(true) {
        // A query is the only command that makes Redis merge the buffer and do nothing else.
        cx.effects.log_instead(cx.keys.db, &[b"TDIGEST.QUANTILE", key, b"0"]);
        cx.effects.log_instead(cx.keys.db, &args.request().arguments());
    }
    row::reply_changed(cx)
}

fn merge(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let own_compression = peek::<Digest>(cx, key)?.map(|digest| u64::from(digest.compression));
    let count = usize::try_from(positive(args, "numkeys")?).unwrap_or(usize::MAX);
    if count > args.left() {
        return Err(arity_error(args));
    }
    let sources: Vec<&[u8]> = (0..count).filter_map(|_| args.next()).collect();
    let compression = match after(args, "COMPRESSION") {
        Some(rest) if rest.left() == 0 => return Err(arity_error(args)),
        Some(mut rest) => Some(positive(&mut rest, "compression parameter")?),
        None => None,
    };
    let overrides = after(args, "OVERRIDE").is_some();
    if args.left() > 0 && compression.is_none() && !overrides {
        return Err(DigestError::Keyword.into());
    }
    let mut highest = 0;
    for source in &sources {
        let source: &Digest = cx.keys.read_extension(source)?.ok_or(DigestError::NotFound)?;
        // A key can be named any number of times, and each merge sorts the centroids.
        let centroids = source.distribution().centroids;
        cx.budget.allow_input(size_of_val(centroids));
        cx.budget.spend(16 * centroids.len())?;
        highest = highest.max(source.compression.into());
    }
    let own_compression = own_compression.filter(|_| !overrides);
    let compression = compression.or(own_compression).unwrap_or(highest);
    let mut merged = new_digest(cx, compression).ok_or(DigestError::MergeMemory)?;
    for source in own_compression.map(|_| key).into_iter().chain(sources) {
        let source = peek::<Digest>(cx, source)?.ok_or(DigestError::NotFound)?;
        if !merged.can_add(source.weight()) {
            return Err(DigestError::Overflow.into());
        }
        merged.merge_buffer();
        for centroid in source.distribution().centroids {
            merged.add(*centroid);
        }
    }
    // Redis also replaces the key, which removes its expiration.
    cx.keys.put_extension(key, merged);
    row::reply_changed(cx)
}

fn extreme<const IS_MAX: bool>(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let digest: &Digest = cx.keys.read_extension(args.key()?)?.ok_or(DigestError::NotFound)?;
    let value = if IS_MAX { digest.max } else { digest.min };
    cx.reply.double(if digest.weight() == 0 { f64::NAN } else { value });
    Ok(())
}

/// Accounts for `count` lookups, each of which scans the centroids.
fn spend_on_scans(budget: &Budget<'_>, digest: &Digest, count: usize) -> Result<(), Exceeded> {
    let centroids = u32::try_from(digest.weight()).unwrap_or(u32::MAX).min(digest.compression);
    budget.spend(count.saturating_mul(centroids as usize / 8))
}

fn quantile(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if cx.session.is_replaying {
        // The primary has merged its buffer at this point of the log.
        cx.keys.edit_extension(key, Digest::merge_buffer)?;
    }
    let digest: &Digest = cx.keys.read_extension(key)?.ok_or(DigestError::NotFound)?;
    let fractions = parse_all(args, |args| match double(args) {
        Some(fraction @ 0.0..=1.0) => Ok(fraction),
        Some(_) => Err(DigestError::QuantileRange),
        None => Err(DigestError::Parse("quantile")),
    })?;
    spend_on_scans(cx.budget, digest, fractions.len())?;
    cx.reply.array(fractions.len());
    for fraction in fractions {
        cx.reply.double(digest.distribution().quantile(fraction));
    }
    Ok(())
}

fn cumulative(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let digest: &Digest = cx.keys.read_extension(args.key()?)?.ok_or(DigestError::NotFound)?;
    let values = parse_all(args, |args| double(args).ok_or(DigestError::Parse("cdf")))?;
    spend_on_scans(cx.budget, digest, values.len())?;
    cx.reply.array(values.len());
    for value in values {
        cx.reply.double(digest.distribution().fraction_below(value));
    }
    Ok(())
}

#[allow(
    clippy::cast_possible_truncation,
    reason = "a rank is an integer of at most the total weight"
)]
fn rank<const IS_REVERSE: bool>(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let digest: &Digest = cx.keys.read_extension(args.key()?)?.ok_or(DigestError::NotFound)?;
    let values = parse_all(args, |args| double(args).ok_or(DigestError::Parse("value")))?;
    let total = digest.weight() as f64;
    spend_on_scans(cx.budget, digest, values.len())?;
    cx.reply.array(values.len());
    for value in values {
        let rank = if total == 0.0 {
            -2.0
        } else if value < digest.min || value > digest.max {
            if (value < digest.min) == IS_REVERSE { total } else { -1.0 }
        } else {
            // Halves are rounded towards the start of the ranking.
            let below = digest.distribution().fraction_below(value) * total;
            if IS_REVERSE { total - below.round() } else { (below - 0.5).ceil() }
        };
        cx.reply.integer(rank as i64);
    }
    Ok(())
}

fn by_rank<const IS_REVERSE: bool>(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let digest: &Digest = cx.keys.read_extension(args.key()?)?.ok_or(DigestError::NotFound)?;
    let ranks = parse_all(args, |args| {
        let rank = integer(args).ok_or(DigestError::Parse("rank"))?;
        u64::try_from(rank).map_err(|_| DigestError::NegativeRank)
    })?;
    let total = digest.weight();
    let (first, beyond) =
        if IS_REVERSE { (digest.max, f64::NEG_INFINITY) } else { (digest.min, f64::INFINITY) };
    spend_on_scans(cx.budget, digest, ranks.len())?;
    cx.reply.array(ranks.len());
    for rank in ranks {
        cx.reply.double(match rank {
            _ if total == 0 => f64::NAN,
            0 => first,
            _ if rank >= total => beyond,
            _ => {
                let below = if IS_REVERSE { total - rank - 1 } else { rank };
                digest.distribution().quantile(below as f64 / total as f64)
            }
        });
    }
    Ok(())
}

fn trimmed_mean(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let digest: &Digest = cx.keys.read_extension(args.key()?)?.ok_or(DigestError::NotFound)?;
    let low = double(args).ok_or(DigestError::Parse("low_cut_percentile"))?;
    let high = double(args).ok_or(DigestError::Parse("high_cut_percentile"))?;
    if ![low, high].iter().all(|cut| (0.0..=1.0).contains(cut)) {
        return Err(DigestError::CutRange.into());
    } else if low >= high {
        return Err(DigestError::CutOrder.into());
    }
    cx.reply.double(digest.distribution().trimmed_mean(low, high));
    Ok(())
}

fn info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    /// What Redis adds to the size of the centroids.
    const OVERHEAD_BYTES: u64 = 80;
    let digest: &Digest = cx.keys.read_extension(args.key()?)?.ok_or(DigestError::NotFound)?;
    let counters = digest.counters();
    let capacity = digest.capacity() as u64;
    let fields = [
        ("Compression", digest.compression.into()),
        ("Capacity", capacity),
        ("Merged nodes", counters.merged_len as u64),
        ("Unmerged nodes", counters.buffered_len as u64),
        ("Merged weight", counters.merged_weight),
        ("Unmerged weight", counters.buffered_weight),
        ("Observations", digest.weight()),
        ("Total compressions", counters.merges),
        ("Memory usage", OVERHEAD_BYTES + capacity * size_of::<Centroid>() as u64),
    ];
    row::reply_fields(cx, &fields, 0);
    Ok(())
}
