//! TS.READ: returns the samples from a timestamp on, and can wait for new ones.
//!
//! A wait that times out returns the samples that exist by then. The timeout is therefore a timed retry of the request.

use super::reply;
use super::rows::{KEY, READS, ROW, command};
use crate::error::Error;
use crate::keywords::{Keywords, is};
use crate::links::Shared;
use crate::number::parse_timestamp;
use crate::sample::{Direction, Sample, Timestamp};
use base::Millis;
use engine::args::OwnedRequest;
use engine::connections::blocking::{TimeoutReply, Wait};
use engine::{Args, Command, CommandError, CommandResult, Context, Request};
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use values::string::parse_i64;

/// The position of the timestamp in a request.
const CURSOR_POSITION: usize = 2;

pub(super) const READ: Command = command(
    CommandSpec {
        name: "ts.read",
        since: "8.10.0",
        summary: "Returns the samples of a time series from a timestamp on. Can block until enough samples exist.",
        complexity: "O(N) in the number of samples in the chunks that are read.",
        flags: &[Flag::ReadOnly, Flag::Blocking],
        keys: READS,
        args: &[
            KEY,
            Arg::bytes("timestamp"),
            Arg::block("block", &[Arg::integer("milliseconds"), Arg::integer("min_count")])
                .token("BLOCK")
                .optional(),
            Arg::integer("max_count").token("MAX_COUNT").optional(),
        ],
        reply: &[ReplyShape::Array("For each sample, the timestamp and the value.")],
        tips: &["dont_cache"],
        ..ROW
    },
    read,
);

/// The options of a request.
struct Limits {
    /// The longest wait, or `None` for no limit.
    timeout: Option<Millis>,
    /// The number of samples that ends the wait; 0 without BLOCK.
    count_min: usize,
    count_max: usize,
}

impl Limits {
    fn parse(keywords: &Keywords<'_>) -> Result<Limits, Error> {
        let (block, count_max) = match keywords.words[..] {
            [] => (None, None),
            [cap, max] if is(cap, "MAX_COUNT") => (None, Some(max)),
            [block, timeout, min] if is(block, "BLOCK") => (Some((timeout, min)), None),
            [block, timeout, min, cap, max] | [cap, max, block, timeout, min]
                if is(block, "BLOCK") && is(cap, "MAX_COUNT") =>
            {
                (Some((timeout, min)), Some(max))
            }
            _ => return Err(keywords.arity()),
        };
        let positive = |count: Option<i64>, name| {
            let count = count.and_then(|count| usize::try_from(count).ok());
            count.filter(|count| *count > 0).ok_or(Error::NotPositive(name))
        };
        let mut limits = Limits { timeout: None, count_min: 0, count_max: usize::MAX };
        if let Some((timeout, min)) = block {
            let (timeout, min) =
                parse_timestamp(timeout).zip(parse_i64(min)).ok_or(Error::Timeout)?;
            limits.timeout = (timeout > 0).then_some(Millis(timeout.cast_unsigned()));
            limits.count_min = positive(Some(min), "BLOCK min_count")?;
        }
        if let Some(max) = count_max {
            limits.count_max = positive(parse_i64(max), "MAX_COUNT")?;
        }
        if limits.count_min > limits.count_max { Err(Error::MinAboveMax) } else { Ok(limits) }
    }
}

fn read(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let cursor = args.bytes()?;
    let limits = Limits::parse(&Keywords::new(cx, args))?;
    let series = cx.keys.find(key).map(|entry| Shared::of(entry).ok_or(CommandError::WrongType));
    let last = series.iter().flatten().find_map(|series| series.samples.last());
    let from = resolve(cursor, last)?;
    let series = series.transpose()?;
    let samples = series
        .iter()
        .zip(from)
        .flat_map(|(series, from)| series.range(from..=Timestamp::MAX, Direction::Forward));
    let samples: Vec<_> = samples.take(limits.count_max).collect();
    let time_left = if cx.session.served { time_left(cx) } else { limits.timeout };
    let is_deleted = cx.session.served && series.is_none();
    if samples.len() >= limits.count_min || is_deleted || time_left == Some(Millis(0)) {
        reply::rows(&mut cx.reply, &samples.into_iter().collect());
    } else if cx.may_block() {
        block(cx, args.request(), key, from, time_left);
    } else {
        return Err(Error::CannotBlock.into());
    }
    Ok(())
}

/// Returns the first timestamp to read, or `None` if no sample can follow `last`.
fn resolve(cursor: &[u8], last: Option<Sample>) -> Result<Option<Timestamp>, Error> {
    Ok(match (cursor, last) {
        (b"+", Some(last)) => Some(last.at),
        (b"$", Some(last)) => last.at.checked_add(1),
        (b"-" | b"+" | b"$", _) => Some(0),
        _ => Some(parse_timestamp(cursor).ok_or(Error::Cursor)?),
    })
}

/// Returns the time until the wait of the blocked client ends.
fn time_left(cx: &Context<'_>) -> Option<Millis> {
    let waiter = cx.node.connections().waiters().of_client(cx.session.info.id)?;
    Some(waiter.again_at()?.since(base::clock::monotonic()))
}

/// Blocks the client. The retried request has the resolved timestamp, so that `+` and `$` do not advance.
fn block(
    cx: &mut Context<'_>,
    request: Request<'_>,
    key: &[u8],
    from: Option<Timestamp>,
    again_in: Option<Millis>,
) {
    let mut digits = itoa::Buffer::new();
    let mut words = request.arguments().to_vec();
    if let Some(from) = from {
        words[CURSOR_POSITION] = digits.format(from).as_bytes();
    }
    let wait = Wait {
        keys: &[key],
        kind: None,
        timeout: None,
        on_timeout: TimeoutReply::EmptyArray,
        request: Some(OwnedRequest::from_arguments(words)),
        wakes_on_delete: true,
        again_in,
    };
    cx.block(request, wait);
}
