//! Counts the replicas of a migration's target, which must have the keys before the source deletes them.

use resp::Value;

/// The request whose reply [`count_online`] reads.
pub(crate) const QUERY: [&str; 2] = ["INFO", "replication"];

/// Returns the number of connected replicas that can replace the target. A replica without a listening port, such as a
/// backup, is never promoted.
pub(crate) fn count_online(info: &Value) -> usize {
    let text = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
    text.lines()
        .filter(|line| line.contains(",state=online,") && !line.contains(",port=0,"))
        .count()
}
