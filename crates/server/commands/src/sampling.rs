//! Random sampling of elements, shared by SRANDMEMBER, HRANDFIELD, ZRANDMEMBER and SPOP.

use crate::elements::{Element, begin, write_all};
use base::random::Random;
use engine::budget::{Budget, REPLY_BYTES};
use engine::{Args, CommandError, CommandResult};
use resp::reply::Writer;
use std::collections::HashSet;

/// If at least 1/`LISTED_PART` of the elements is requested, they are sampled from a list of all elements.
const LISTED_PART: usize = 3;

/// The encoded size of the shortest possible element, an empty bulk string.
const ELEMENT_BYTES: u64 = b"$0\r\n\r\n".len() as u64;

/// A collection to sample from.
pub(crate) trait Pool {
    /// The type of a sampled element.
    type Element: Element;
    /// Returns the number of elements, or 0 if it cannot be determined without listing them.
    fn len(&self) -> usize;
    /// Returns all elements. O(len).
    fn all(&self) -> Vec<Self::Element>;
    /// Returns a uniformly random element, or `None` if the collection is empty.
    fn one(&self, random: &mut Random) -> Option<Self::Element>;
}

/// The requested sample size. A negative count argument allows repetition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SampleSize {
    /// Each element appears at most once.
    Distinct(usize),
    /// Elements may repeat.
    Repeated(u64),
}

impl SampleSize {
    /// Converts a count argument. If values are requested too, its magnitude is limited to half of `i64::MAX`.
    ///
    /// # Errors
    /// Returns `OutOfRange` if the count exceeds that limit.
    fn of(count: i64, with_values: bool) -> Result<SampleSize, CommandError> {
        if with_values && count.unsigned_abs() > i64::MAX.unsigned_abs() / 2 {
            return Err(CommandError::OutOfRange);
        }
        Ok(match usize::try_from(count) {
            Ok(count) => SampleSize::Distinct(count),
            Err(_) => SampleSize::Repeated(count.unsigned_abs()),
        })
    }
}

/// The parsed arguments that follow the key of a sampling command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SampleRequest {
    /// The sample size. `None` requests a single element, which is returned without an enclosing array.
    size: Option<SampleSize>,
    with_values: bool,
}

impl SampleRequest {
    /// Parses `[count [with_values]]`.
    ///
    /// # Errors
    /// Returns `NotInteger`, `OutOfRange` (a specific message for `i64::MIN`) or `Syntax`.
    pub(crate) fn parse(
        args: &mut Args<'_>,
        with_values: &str,
    ) -> Result<SampleRequest, CommandError> {
        let mut request = SampleRequest { size: None, with_values: false };
        if args.left() > 0 {
            let count = args.integer()?;
            if count == i64::MIN {
                // `i64::MIN` cannot be negated.
                return Err(CommandError::text(
                    "ERR value is out of range, value must between -9223372036854775807 and \
                     9223372036854775807",
                ));
            }
            request.with_values = args.take_token(with_values);
            args.end()?;
            request.size = Some(SampleSize::of(count, request.with_values)?);
        }
        Ok(request)
    }

    /// Parses `[count]`.
    ///
    /// # Errors
    /// Returns `NotInteger`, `OutOfRange` or `Syntax`.
    pub(crate) fn parse_count(args: &mut Args<'_>) -> Result<SampleRequest, CommandError> {
        // Extra arguments are reported before an invalid count.
        if args.left() > 1 {
            return Err(CommandError::Syntax);
        }
        SampleRequest::parse(args, "")
    }

    /// Replies with a sample of `pool`, which is `None` if the key does not exist.
    ///
    /// # Errors
    /// Returns an error if the reply is too long, before sampling if the count alone shows that.
    pub(crate) fn write_reply<P: Pool>(
        self,
        pool: Option<P>,
        budget: &Budget<'_>,
        reply: &mut Writer<'_>,
    ) -> CommandResult {
        let mut random = Random::for_sampling();
        match (pool, self.size) {
            (None, None) => reply.null(),
            (None, Some(_)) => reply.array(0),
            (Some(pool), None) => match pool.one(&mut random) {
                Some(element) => element.write(reply, false),
                None => reply.null(),
            },
            (Some(pool), Some(SampleSize::Distinct(count))) => {
                let chosen = different(&pool, count, &mut random);
                write_all(reply, chosen.into_iter(), self.with_values);
            }
            (Some(pool), Some(SampleSize::Repeated(count))) => {
                let start = reply.position();
                let least = count.saturating_mul(ELEMENT_BYTES);
                check_size(budget, usize::try_from(least).unwrap_or(usize::MAX))?;
                begin(reply, usize::try_from(count).unwrap_or(usize::MAX), self.with_values);
                for element in (0..count).map_while(|_| pool.one(&mut random)) {
                    element.write(reply, self.with_values);
                    check_size(budget, reply.position() - start)?;
                }
            }
        }
        Ok(())
    }
}

/// Checks the size of a reply with repeated elements. The row does not show that a count can repeat them, so the budget
/// alone would allow all the memory of the process.
fn check_size(budget: &Budget<'_>, bytes: usize) -> CommandResult {
    budget.check_reply(bytes.min(REPLY_BYTES))?;
    if bytes > REPLY_BYTES { Err(CommandError::ReplyTooLong) } else { Ok(()) }
}

/// Returns `count` distinct elements of `pool` in arbitrary order. O(count), or O(len) for a large sample.
pub(crate) fn different<P: Pool>(pool: &P, count: usize, random: &mut Random) -> Vec<P::Element> {
    if count.saturating_mul(LISTED_PART) >= pool.len() {
        let mut items = pool.all();
        if count >= items.len() {
            return items;
        }
        for at in 0..count {
            let left = (items.len() - at) as u64;
            let chosen = at + usize::try_from(random.below(left)).unwrap_or(0);
            items.swap(at, chosen);
        }
        items.truncate(count);
        return items;
    }
    let mut seen = HashSet::new();
    let mut items = Vec::with_capacity(count);
    while items.len() < count {
        let Some(item) = pool.one(random) else { break };
        if seen.insert(item.name().to_vec()) {
            items.push(item);
        }
    }
    items
}
