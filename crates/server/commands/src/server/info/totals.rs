//! INFO on a cluster's endpoint: replaces this node's amounts by the sums over all primaries.

use super::context::human;
use super::keyspace;
use resp::Value;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The sections that have such amounts.
pub(super) const SECTIONS: [&str; 6] =
    ["Memory", "Stats", "CPU", "Commandstats", "Errorstats", "Keyspace"];

/// The starts of the names of the fields that are added up. Ratios, times and the state of connections describe one node.
const SUMMED: [&str; 18] = [
    "used_memory",
    "maxmemory",
    "allocator_allocated",
    "allocator_active",
    "allocator_resident",
    "lazyfree",
    "total_commands_processed",
    "total_error_replies",
    "total_net_",
    "instantaneous_ops_per_sec",
    "instantaneous_input_",
    "instantaneous_output_",
    "expired_",
    "evicted_",
    "keyspace_",
    "memory_",
    "tracking_total_",
    "used_cpu_",
];

/// Returns the reply for the client, given the `own` text of this node and the replies of the primaries.
pub(super) fn merge(own: &str, replies: &[Value]) -> Value {
    let error = replies.iter().find_map(Value::as_error);
    // Clients check their connection with INFO, also while a shard is down.
    if let Some(error) = error.as_ref().filter(|_| own.trim_end() == "# Keyspace") {
        return Value::Error(error.as_bytes().to_vec());
    }
    let texts: Vec<_> =
        replies.iter().filter(|reply| !reply.is_error()).filter_map(Value::as_text).collect();
    let mut fields: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, value) in
        texts.iter().flat_map(|text| text.lines()).filter_map(|line| line.split_once(':'))
    {
        fields.entry(name).or_default().push(value);
    }
    let mut text = String::with_capacity(own.len());
    let mut heading = "";
    for line in own.lines() {
        let (name, _) = line.split_once(':').unwrap_or_default();
        heading = line.strip_prefix("# ").unwrap_or(heading);
        // Writing to a string cannot fail.
        let _ = match heading {
            "Commandstats" | "Errorstats" if !name.is_empty() => Ok(()),
            _ if SECTIONS.contains(&heading)
                && let Some(total) = total(name, &fields) =>
            {
                write!(text, "{name}:{total}\r\n")
            }
            _ => write!(text, "{line}\r\n"),
        };
        match (line.strip_prefix("# "), &error) {
            (Some("Keyspace"), None) => text.push_str(&keyspace::merge(replies)),
            (Some("Commandstats"), _) => write_counters("cmdstat_", &fields, &mut text),
            (Some("Errorstats"), _) => write_counters("errorstat_", &fields, &mut text),
            (Some("Memory" | "Stats" | "CPU" | "Keyspace"), Some(error)) => {
                let _ = write!(text, "{}_error:{error}\r\n", heading.to_ascii_lowercase());
            }
            _ => {}
        }
    }
    Value::Verbatim { kind: *b"txt", text: text.into_bytes() }
}

/// Returns the sum for the field `name`, if it has one.
fn total(name: &str, fields: &BTreeMap<&str, Vec<&str>>) -> Option<String> {
    if !SUMMED.iter().any(|start| name.starts_with(start))
        || name.ends_with("_time")
        || name.ends_with("_perc")
    {
        return None;
    }
    if let Some(amount) = name.strip_suffix("_human") {
        return total(amount, fields)?.parse().ok().map(human);
    }
    let values = fields.get(name)?;
    // One shard without a limit leaves the cluster without one.
    let is_unlimited = name.starts_with("maxmemory") && values.contains(&"0");
    if is_unlimited { Some("0".to_owned()) } else { sum(values) }
}

/// Adds numbers, and retains their number of decimals.
fn sum(values: &[&str]) -> Option<String> {
    match values.first()?.split_once('.') {
        None => values
            .iter()
            .try_fold(0, |sum: u64, value| sum.checked_add(value.parse().ok()?))
            .map(|sum| sum.to_string()),
        Some((_, decimals)) => {
            let sum: f64 =
                values.iter().map(|value| value.parse::<f64>().ok()).sum::<Option<_>>()?;
            Some(format!("{sum:.*}", decimals.len()))
        }
    }
}

/// Writes one line for each field that starts with `prefix`, whose value is a list of `name=number`.
fn write_counters(prefix: &str, fields: &BTreeMap<&str, Vec<&str>>, text: &mut String) {
    for (field, lists) in fields.range(prefix..).take_while(|(field, _)| field.starts_with(prefix))
    {
        let pairs = || {
            lists.iter().flat_map(|list| list.split(',')).filter_map(|pair| pair.split_once('='))
        };
        let values = |name: &str| {
            pairs().filter(|pair| pair.0 == name).map(|pair| pair.1).collect::<Vec<_>>()
        };
        let number = |value: &str| value.parse::<f64>().unwrap_or(0.0);
        let total = |name| sum(&values(name)).unwrap_or_default();
        let counter = |(name, _): (&str, &str)| match name {
            "usec_per_call" => {
                format!("{name}={:.2}", number(&total("usec")) / number(&total("calls")).max(1.0))
            }
            "slowlog_time_ms_max" => {
                format!("{name}={:.2}", values(name).into_iter().map(number).fold(0.0, f64::max))
            }
            _ => format!("{name}={}", sum(&values(name)).unwrap_or_default()),
        };
        // Only some nodes may have the counters of slow commands, which come last.
        let longest =
            lists.iter().max_by_key(|list| list.matches(',').count()).copied().unwrap_or_default();
        let counters: Vec<String> =
            longest.split(',').filter_map(|pair| pair.split_once('=')).map(counter).collect();
        // Writing to a string cannot fail.
        let _ = write!(text, "{field}:{}\r\n", counters.join(","));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(own: &str, replies: &[&str]) -> String {
        let crlf = |text: &str| text.replace(' ', "\r\n").replace('#', "# ");
        let reply = |text: &&str| match text.strip_prefix('-') {
            Some(error) => Value::Error(error.into()),
            None => Value::Bulk(crlf(text).into_bytes()),
        };
        let merged = merge(&crlf(own), &replies.iter().map(reply).collect::<Vec<_>>());
        merged.as_text().unwrap().replace("# ", "#").replace("\r\n", " ")
    }

    #[test]
    fn amounts_are_added_and_other_fields_retained() {
        let own = "#Memory used_memory:1 used_memory_human:1B used_memory_peak_time:5 maxmemory:9 maxmemory_policy:a  \
                   #CPU used_cpu_sys:0.1  #Commandstats cmdstat_info:calls=9 ";
        let one = "used_memory:1024 used_memory_peak_time:6 maxmemory:9 maxmemory_policy:a used_cpu_sys:0.25 \
                   cmdstat_get:calls=1,usec=2,usec_per_call=2.00";
        let other = "used_memory:2048 maxmemory:0 used_cpu_sys:1.50 cmdstat_get:calls=3,usec=4,usec_per_call=1.33";
        assert_eq!(
            merged(own, &[one, other]),
            "#Memory used_memory:3072 used_memory_human:3.00K used_memory_peak_time:5 maxmemory:0 maxmemory_policy:a  \
             #CPU used_cpu_sys:1.75  #Commandstats cmdstat_get:calls=4,usec=6,usec_per_call=1.50 "
        );
    }

    #[test]
    fn a_missing_shard_is_reported() {
        assert_eq!(
            merged("#Stats keyspace_hits:1  #Keyspace ", &["keyspace_hits:2", "-IOERR"]),
            "#Stats stats_error:IOERR keyspace_hits:2  #Keyspace keyspace_error:IOERR "
        );
    }
}
