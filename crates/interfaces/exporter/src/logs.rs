//! Metrics about slow and large commands, from SLOWLOG, COMMANDLOG and LATENCY.

use crate::connection::{Connection, find, number, texts};
use crate::info::Info;
use crate::page::Page;
use client::info::column;
use resp::Value;

/// Adds the length of the slow log, and the ID and duration of its last entry.
pub(crate) fn slow(page: &mut Page, connection: &mut Connection) {
    if let Some(len) = connection.number(&["SLOWLOG", "LEN"]) {
        page.gauge("slowlog_length", len, &[]);
    }
    let Ok(last) = connection.query(&["SLOWLOG", "GET", "1"]) else { return };
    let entry = last.as_array().and_then(|entries| entries.first()?.as_array());
    let field = |at: usize| entry.and_then(|entry| number(entry.get(at)?)).unwrap_or_default();
    page.gauge("slowlog_last_id", field(0), &[]);
    page.gauge("last_slow_execution_duration_seconds", field(2) / 1e6, &[]);
}

/// Adds the lengths and limits of Valkey's command logs, if the server supports them.
pub(crate) fn commands(page: &mut Page, connection: &mut Connection, config: Option<&str>) {
    let known = connection.query(&["COMMAND", "INFO", "COMMANDLOG"]);
    let first = known.as_ref().ok().and_then(|rows| rows.as_array()?.first());
    if first.is_none_or(Value::is_null) {
        return;
    }
    for kind in ["slow", "large-request", "large-reply"] {
        if let Some(len) = connection.number(&["COMMANDLOG", "LEN", kind]) {
            page.gauge(&format!("commandlog_{}_length", kind.replace('-', "_")), len, &[]);
        }
    }
    let settings =
        config.and_then(|config| connection.query(&[config, "GET", "commandlog-*"]).ok());
    let settings = settings.as_ref().map(texts).unwrap_or_default();
    for name in [
        "commandlog-execution-slower-than",
        "commandlog-slow-execution-max-len",
        "commandlog-request-larger-than",
        "commandlog-large-request-max-len",
        "commandlog-reply-larger-than",
        "commandlog-large-reply-max-len",
    ] {
        if let Some(Ok(number)) = find(&settings, name).map(str::parse) {
            page.gauge(&name.replace('-', "_"), number, &[]);
        }
    }
}

/// Adds the last latency spike of each event, and the latency histogram of each command.
pub(crate) fn latency(page: &mut Page, connection: &mut Connection, info: &Info<'_>) {
    let latest = connection.query(&["LATENCY", "LATEST"]);
    for event in latest.iter().filter_map(Value::as_array).flatten() {
        let Some([name, at, ms, ..]) = event.as_array() else { continue };
        let (Some(name), Some(at), Some(ms)) = (name.as_text(), number(at), number(ms)) else {
            continue;
        };
        page.gauge("latency_spike_last", at, &[("event_name", &name)]);
        page.gauge("latency_spike_duration_seconds", ms / 1e3, &[("event_name", &name)]);
    }
    let histograms = connection.query(&["LATENCY", "HISTOGRAM"]);
    let histograms = histograms.iter().filter_map(Value::as_pairs).flatten();
    for (command, reply) in histograms {
        let (Some(command), Some(reply)) = (command.as_text(), reply.as_pairs()) else { continue };
        let field = |name: &str| {
            reply.iter().find(|(key, _)| key.as_text().as_deref() == Some(name)).map(|pair| pair.1)
        };
        let calls = field("calls").and_then(number).unwrap_or_default();
        let buckets = field("histogram_usec").and_then(Value::as_pairs).unwrap_or_default();
        let buckets: Vec<(f64, f64)> = buckets
            .into_iter()
            .filter_map(|(bound, count)| number(bound).zip(number(count)))
            .collect();
        let labels = [("cmd", &*command)];
        page.histogram("commands_latencies_usec", &labels, &buckets, calls, usec(info, &command));
    }
}

/// Returns the total microseconds spent in `command`, including its subcommands.
fn usec(info: &Info<'_>, command: &str) -> f64 {
    let lines = info.section("Commandstats").filter_map(|(field, value)| {
        let rest = field.strip_prefix("cmdstat_")?.strip_prefix(command)?;
        let is_it = rest.is_empty() || rest.starts_with('|');
        is_it.then(|| column(value, "usec")?.parse::<f64>().ok())?
    });
    lines.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_takes_as_long_as_its_subcommands_together() {
        let text = "# Commandstats\r\ncmdstat_config|get:calls=1,usec=5,usec_per_call=5.00\r\n\
                    cmdstat_config|set:calls=1,usec=7,usec_per_call=7.00\r\n\
                    cmdstat_configure:calls=1,usec=100,usec_per_call=100.00\r\n";
        let info = Info::read(text);
        assert!((usec(&info, "config") - 12.0).abs() < f64::EPSILON);
        assert!((usec(&info, "config|get") - 5.0).abs() < f64::EPSILON);
    }
}
