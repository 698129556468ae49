//! Combines the replies of several slots or nodes as a command's row declares.

use super::part::Reply;
use base::random::Random;
use resp::Value;
use spec::ReplyJoin;

/// Combines `replies`. Only for [`ReplyJoin::AnySuccess`] may they be errors.
pub(super) fn join(join: ReplyJoin, mut replies: Vec<Reply>) -> Value {
    let chosen = match join {
        ReplyJoin::Same | ReplyJoin::PerKey => replies.first(),
        ReplyJoin::Longest => replies.iter().max_by_key(|reply| reply.0.len()),
        ReplyJoin::AnySuccess => replies
            .iter()
            .min_by_key(|reply| reply.error_text().map(|text| text.starts_with(b"NOTBUSY"))),
        ReplyJoin::Random => {
            replies.retain(|reply| !reply.is_null());
            let at = Random::for_sampling().below(replies.len().max(1) as u64);
            replies.get(usize::try_from(at).unwrap_or(0))
        }
        ReplyJoin::Sum | ReplyJoin::SumPerName => return fold(replies, i64::saturating_add),
        ReplyJoin::Min => return fold(replies, i64::min),
        ReplyJoin::Concatenation => return concatenate(replies),
        ReplyJoin::Union | ReplyJoin::UnionSize => {
            let Value::Array(mut names) = concatenate(replies) else { return Value::Null };
            names.sort_unstable_by(|one, other| one.as_bytes().cmp(&other.as_bytes()));
            names.dedup();
            let size = Value::Integer(i64::try_from(names.len()).unwrap_or(i64::MAX));
            return if join == ReplyJoin::Union { Value::Array(names) } else { size };
        }
    };
    chosen.map_or(Value::Null, Reply::value)
}

/// Combines the integers at equal positions. Everything else comes from the first reply.
fn fold(replies: Vec<Reply>, combine: fn(i64, i64) -> i64) -> Value {
    fn pair(one: Value, other: Value, combine: fn(i64, i64) -> i64) -> Value {
        match (one, other) {
            (Value::Integer(one), Value::Integer(other)) => Value::Integer(combine(one, other)),
            (Value::Array(one), Value::Array(other)) => {
                Value::Array(one.into_iter().zip(other).map(|(a, b)| pair(a, b, combine)).collect())
            }
            (one, _) => one,
        }
    }
    let values = replies.into_iter().map(|reply| reply.value());
    values.reduce(|one, other| pair(one, other, combine)).unwrap_or(Value::Null)
}

/// Concatenates arrays, maps or texts. Null replies are skipped.
pub(super) fn concatenate(replies: Vec<Reply>) -> Value {
    let append = |mut all: Value, next: Value| {
        match (&mut all, next) {
            (Value::Array(all), Value::Array(next)) => all.extend(next),
            (Value::Map(all), Value::Map(next)) => all.extend(next),
            (Value::Bulk(all), Value::Bulk(next))
            | (Value::Verbatim { text: all, .. }, Value::Verbatim { text: next, .. }) => {
                all.extend(next);
            }
            (Value::Null, next) => return next,
            _ => {}
        }
        all
    };
    replies.into_iter().map(|reply| reply.value()).fold(Value::Null, append)
}

#[cfg(test)]
mod tests {
    use super::*;
    use resp::reply::{Protocol, Writer};

    #[test]
    fn replies_are_combined_as_declared() {
        let a = "*1\r\n$1\r\na\r\n";
        let b = "*2\r\n$1\r\nb\r\n$1\r\na\r\n";
        let count = |count| format!("*2\r\n$1\r\na\r\n:{count}\r\n");
        for (how, replies, expected) in [
            (ReplyJoin::Sum, [":1\r\n", ":2\r\n"], ":3\r\n"),
            (ReplyJoin::Min, ["*2\r\n:1\r\n:0\r\n", "*2\r\n:0\r\n:2\r\n"], "*2\r\n:0\r\n:0\r\n"),
            (ReplyJoin::SumPerName, [&count(1), &count(2)], &count(3)),
            (ReplyJoin::Concatenation, ["$1\r\na\r\n", "$1\r\nb\r\n"], "$2\r\nab\r\n"),
            (ReplyJoin::Union, [a, b], "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
            (ReplyJoin::UnionSize, [a, b], ":2\r\n"),
            (ReplyJoin::Random, ["$-1\r\n", "$1\r\na\r\n"], "$1\r\na\r\n"),
            (ReplyJoin::Random, ["$-1\r\n", "$-1\r\n"], "$-1\r\n"),
            (ReplyJoin::AnySuccess, ["-NOTBUSY x\r\n", "+OK\r\n"], "+OK\r\n"),
            (ReplyJoin::AnySuccess, ["-NOTBUSY x\r\n", "-UNKILLABLE x\r\n"], "-UNKILLABLE x\r\n"),
        ] {
            let replies = replies.map(|text| Reply(text.into()));
            let mut out = Vec::new();
            Writer::new(&mut out, Protocol::Resp2).value(&join(how, replies.into()));
            assert_eq!(String::from_utf8_lossy(&out), expected, "{how:?}");
        }
    }
}
