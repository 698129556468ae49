//! The settings that applications observe are copied. Those that depend on the hosts are only compared.

use super::{Definitions, Id, Kind, request};
use crate::connection::Connection;
use crate::error::Result;
use crate::event::Event;
use client::info;
use conf::Status;

const COPIED: [&str; 17] = [
    "acl-pubsub-default",
    "busy-reply-threshold",
    "client-query-buffer-limit",
    "cluster-allow-reads-when-down",
    "cluster-require-full-coverage",
    "hll-sparse-max-bytes",
    "latency-monitor-threshold",
    "lfu-decay-time",
    "lfu-log-factor",
    "maxmemory-policy",
    "maxmemory-samples",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "slowlog-log-slower-than",
    "slowlog-max-len",
    "stream-node-max-entries",
    "timeout",
];
/// The settings that protect data, memory or access, with the value that turns each off.
const COMPARED: [(&str, &str); 5] = [
    ("appendonly", "no"),
    ("maxmemory", "0"),
    ("min-replicas-to-write", "0"),
    ("save", ""),
    ("tls-port", "0"),
];

pub(super) fn read(node: &mut Connection) -> Result<Definitions> {
    let mut settings = node.settings("*")?;
    if settings.is_empty() {
        let policy = info::field(&node.info("memory")?, "maxmemory_policy").map(str::to_owned);
        settings.extend(policy.map(|policy| ("maxmemory-policy".to_owned(), policy)));
    }
    settings.retain(|name, _| COPIED.contains(&name.as_str()));
    let definition = |(name, value): (String, String)| {
        let set = request(&["CONFIG", "SET", &name, &value]);
        (Id { kind: Kind::Setting, name }, vec![set])
    };
    Ok(settings.into_iter().map(definition).collect())
}

/// Reports the settings of `source` that `target` does not get.
pub(super) fn findings(source: &mut Connection, target: &mut Connection) -> Result<Vec<Event>> {
    let wanted = source.settings("*")?;
    let present = target.settings("*")?;
    if wanted.is_empty() {
        let message = "the source does not permit CONFIG GET, so only maxmemory-policy is copied; set others, such as \
                       notify-keyspace-events, on the target";
        return Ok(vec![Event::Warning { message: message.to_owned() }]);
    }
    let mut findings = Vec::new();
    for (name, value) in
        wanted.iter().filter(|(name, value)| present.get(*name).is_some_and(|own| own != *value))
    {
        let is_off_on_target =
            COMPARED.iter().any(|(known, off)| known == name && present[name] == *off);
        let message = format!("the source has `{name} {value}`, which");
        findings.extend(
            match conf::table::row(name.as_bytes()).map(|row| (row.status, row.sensitive)) {
                Some((_, true)) => None,
                Some((Status::Refused(_), _)) => {
                    Some(Event::Problem { message: message + " Redoubt does not implement" })
                }
                _ if is_off_on_target => Some(Event::Warning {
                    message: message + " is off on the target and is not copied",
                }),
                Some((Status::NotBuilt(_), _)) => {
                    Some(Event::Warning { message: message + " has no effect in Redoubt" })
                }
                _ => None,
            },
        );
    }
    Ok(findings)
}
