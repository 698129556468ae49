//! Checks that every reply in a test has a shape that the command's row declares.

use engine::CommandEntry;
use resp::reply::Protocol;
use resp::value::{Value, decode};
use spec::{Flag, ReplyShape};

/// Checks a reply in `protocol` against the row of the command that produced it.
#[track_caller]
pub(crate) fn check(command: &CommandEntry, protocol: Protocol, reply: &[u8]) {
    let is_of_row = !reply.starts_with(b"-") && reply != b"+QUEUED\r\n";
    // The reply is empty if CLIENT REPLY suppressed it.
    if reply.is_empty() || !is_of_row || command.flags.has(Flag::RepliesByPush) {
        return;
    }
    let shown = String::from_utf8_lossy(reply);
    let (value, len) = decode(reply).ok().flatten().expect("a complete reply");
    assert_eq!(len, reply.len(), "{} has several replies: {shown}", command.full_name);
    let shapes = command.command.spec.reply;
    let fits = shapes.iter().any(|shape| has_shape(&value, *shape, protocol));
    assert!(fits, "{} returned {shown}, which its row does not declare", command.full_name);
}

fn has_shape(value: &Value, shape: ReplyShape, protocol: Protocol) -> bool {
    let is_old = protocol == Protocol::Resp2;
    match shape {
        ReplyShape::Status(_) => matches!(value, Value::Simple(_)),
        ReplyShape::Integer(_) => matches!(value, Value::Integer(_)),
        ReplyShape::Bulk(_) => matches!(value, Value::Bulk(_) | Value::Verbatim { .. }),
        ReplyShape::Null(_) => matches!(value, Value::Null),
        ReplyShape::Array(_) => matches!(value, Value::Array(_) | Value::Set(_)),
        ReplyShape::Map(_) if is_old => {
            matches!(value, Value::Array(pairs) if pairs.len().is_multiple_of(2))
        }
        ReplyShape::Map(_) => matches!(value, Value::Map(_)),
        ReplyShape::Double(_) if is_old => matches!(value, Value::Bulk(_)),
        ReplyShape::Double(_) => matches!(value, Value::Double { .. }),
        ReplyShape::Any(_) => true,
    }
}
