//! `--stat`: prints a row of INFO statistics every second, or at the `-i` interval.

use super::query;
use crate::console::Console;
use crate::session::{CliError, Session};
use client::info;
use std::thread::sleep;
use std::time::Duration;

/// The default interval between rows.
const ROW: Duration = Duration::from_secs(1);
/// The number of rows between two headers.
const ROWS_PER_HEADER: u64 = 20;
const HEADER: &str = "\
------- data ------ --------------------- load -------------------- - child -
keys       mem      clients blocked requests            connections          
";

/// Prints rows until interrupted.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    session.connect(console)?;
    let interval = session.options.interval;
    let interval = if interval.is_zero() { ROW } else { interval };
    let mut rows = 0_u64;
    let mut requests = None;
    loop {
        let reply = query(session, console, "INFO")?;
        if let Some(text) = reply.as_error() {
            console.print_error(format!("ERROR: {text}"));
            return Err(CliError::Failed);
        }
        if rows.is_multiple_of(ROWS_PER_HEADER) {
            console.print(HEADER)?;
        }
        console.print(row(&reply.as_text().unwrap_or_default(), &mut requests))?;
        rows += 1;
        sleep(interval);
    }
}

/// Formats a row from an INFO reply. `requests` holds the command count of the previous row.
fn row(text: &str, requests: &mut Option<i64>) -> String {
    let number = |name: &str| info::number(text, name).unwrap_or(0);
    let now = number("total_commands_processed");
    let more = now - requests.replace(now).unwrap_or(now);
    let child = match (
        number("rdb_bgsave_in_progress"),
        number("aof_rewrite_in_progress"),
        number("loading"),
    ) {
        (0, 0, 0) => "",
        (_, 0, 0) => "SAVE",
        (0, _, 0) => "AOF",
        (_, _, 0) => "SAVE+AOF",
        _ => "LOAD",
    };
    format!(
        "{:<11}{:<8} {:<8}{:<8}{:<19} {:<12}{child}\n",
        keys(text),
        bytes(number("used_memory")),
        number("connected_clients"),
        number("blocked_clients"),
        format!("{now} (+{more})"),
        number("total_connections_received"),
    )
}

/// Sums the keys of all databases from lines such as `db0:keys=5,expires=0,avg_ttl=0`.
fn keys(text: &str) -> i64 {
    let databases = text.lines().filter_map(|line| line.strip_prefix("db")?.split_once(":keys="));
    databases.filter_map(|(_, rest)| rest.split(',').next()?.parse::<i64>().ok()).sum()
}

/// Formats a byte count with a suitable unit.
#[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
pub(crate) fn bytes(count: i64) -> String {
    let mut scaled = count as f64;
    for unit in ["B", "K", "M"] {
        if scaled.abs() < 1024.0 {
            return if unit == "B" { format!("{count}B") } else { format!("{scaled:.2}{unit}") };
        }
        scaled /= 1024.0;
    }
    format!("{scaled:.2}G")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_the_columns_of_redis_cli() {
        let text = "used_memory:1048576\r\nconnected_clients:2\r\nblocked_clients:0\r\n\
                    total_commands_processed:10\r\ntotal_connections_received:3\r\naof_rewrite_in_progress:1\r\n\
                    db0:keys=5,expires=0,avg_ttl=0\r\ndb11:keys=2,expires=0,avg_ttl=0\r\n";
        let mut requests = None;
        let first = "7          1.00M    2       0       10 (+0)             3           AOF\n";
        assert_eq!(row(text, &mut requests), first);
        let text = text.replace("processed:10", "processed:15");
        assert!(row(&text, &mut requests).contains(" 15 (+5) "));
        assert_eq!(HEADER.lines().map(str::len).collect::<Vec<_>>(), [77, 77]);
    }

    #[test]
    fn bytes_have_units() {
        for (count, expected) in
            [(0, "0B"), (1023, "1023B"), (1536, "1.50K"), (5 << 30, "5.00G"), (3 << 40, "3072.00G")]
        {
            assert_eq!(bytes(count), expected);
        }
    }
}
