//! Parses the fields that a sentinel uses from the INFO reply of a primary or replica.
//!
//! The input is untrusted: unknown lines and malformed values are skipped, and lists are bounded.

use crate::group::MEMBERS_MAX;
use crate::instance::{DiskFault, LosslessReport, Role};
use crate::setting::text_number;
use base::host_port::{HostPort, parse_host, parse_port};
use base::{Millis, Offset, RunId};
use lineage::Position;

/// The parsed fields of an INFO reply.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) run_id: Option<RunId>,
    pub(crate) uptime_seconds: Option<u64>,
    pub(crate) role: Option<Role>,
    /// The replicas that a primary lists.
    pub(crate) replicas: Vec<HostPort>,
    /// The host of a replica's primary.
    pub(crate) primary_host: Option<String>,
    pub(crate) primary_port: Option<u16>,
    pub(crate) link_up: Option<bool>,
    /// Absent while the link is up; -1 if it never was.
    pub(crate) link_down_seconds: Option<i64>,
    pub(crate) priority: Option<u64>,
    pub(crate) replica_offset: Option<u64>,
    pub(crate) announced: Option<bool>,
    pub(crate) primary_offset: Option<u64>,
    /// `master_replid` and `master_replid2`.
    pub(crate) replids: Vec<RunId>,
    /// The first offset that is not shared with the secondary replication ID.
    pub(crate) second_repl_offset: Option<u64>,
    /// The ID of the replication group. Only Redoubt reports this and `epoch`.
    pub(crate) group: Option<RunId>,
    pub(crate) epoch: Option<u64>,
    pub(crate) loading: bool,
    pub(crate) keys: u64,
    pub(crate) saves: Option<u64>,
    pub(crate) changes_since_save: Option<u64>,
    pub(crate) lossless: LosslessReport,
    pub(crate) disk_fault: Option<DiskFault>,
    /// The replica whose disk is better than that of this primary, and the time for which it has been.
    pub(crate) disk_successor: Option<(HostPort, Millis)>,
}

impl Report {
    /// Returns the position of the server's data. `offset` is the reported offset that applies to the server's role.
    pub(crate) fn position(&self, offset: u64) -> Position {
        Position {
            group: self.group.filter(|_| self.epoch.is_some()),
            epoch: self.epoch.unwrap_or(0),
            replid: self.replids.first().copied(),
            previous_replid: self.replids.get(1).copied(),
            branch_offset: self.second_repl_offset.map(|next| Offset(next.saturating_sub(1))),
            // INFO cannot show this: a replica also has a single replication ID after a full sync.
            is_from_scratch: false,
            offset: Offset(offset),
        }
    }
}

/// Parses `text`. O(bytes).
pub(crate) fn parse(text: &[u8]) -> Report {
    let mut report = Report::default();
    for line in text.split(|&byte| byte == b'\n') {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let Some(at) = line.iter().position(|&byte| byte == b':') else { continue };
        let field = &line[..at];
        let value = &line[at + 1..];
        read_field(&mut report, field, value);
    }
    report
}

fn read_field(report: &mut Report, field: &[u8], value: &[u8]) {
    match field {
        b"run_id" => report.run_id = RunId::parse(value),
        b"uptime_in_seconds" => report.uptime_seconds = text_number(value),
        b"role" => {
            report.role = match value {
                b"master" => Some(Role::Primary),
                b"slave" => Some(Role::Replica),
                _ => None,
            };
        }
        b"master_host" => report.primary_host = parse_host(value, true),
        b"master_port" => report.primary_port = parse_port(value),
        b"master_link_status" => report.link_up = Some(value == b"up"),
        b"master_link_down_since_seconds" => report.link_down_seconds = text_number(value),
        // A Redoubt server without data sends the second field after the first. Redis Sentinel ignores it and sees
        // priority 0.
        b"slave_priority" | b"slave_priority_once_synced" => report.priority = text_number(value),
        b"slave_repl_offset" => report.replica_offset = text_number(value),
        b"replica_announced" => report.announced = Some(value != b"0"),
        b"master_replid" | b"master_replid2" => {
            // All zeros means that there is no secondary ID.
            report.replids.extend(RunId::parse(value).filter(|id| *id != RunId::zero()));
        }
        b"second_repl_offset" => report.second_repl_offset = text_number(value),
        b"master_repl_offset" => report.primary_offset = text_number(value),
        b"redoubt_group_id" => report.group = RunId::parse(value),
        b"redoubt_epoch" => report.epoch = text_number(value),
        b"lossless_enabled" => report.lossless.is_on = value == b"1",
        b"lossless_has_quorum" => report.lossless.has_quorum = value == b"1",
        b"lossless_term" => {
            report.lossless.term =
                text_number::<i64>(value).map_or(0, |term| term.max(0).unsigned_abs());
        }
        b"disk_status" => {
            report.disk_fault = match value {
                b"stalled" => Some(DiskFault::Stalled),
                b"failing" => Some(DiskFault::Failing),
                _ => None,
            };
        }
        b"disk_successor" => {
            let better_for = attribute(value, b"ms").and_then(text_number).map(Millis);
            report.disk_successor = listed_replica(value).zip(better_for);
        }
        b"rdb_saves" => report.saves = text_number(value),
        b"rdb_changes_since_last_save" => report.changes_since_save = text_number(value),
        b"loading" => report.loading = value == b"1",
        _ if numbered(field, b"db") => {
            let keys: u64 = attribute(value, b"keys").and_then(text_number).unwrap_or(0);
            report.keys = report.keys.saturating_add(keys);
        }
        _ if numbered(field, b"slave") && report.replicas.len() < MEMBERS_MAX => {
            report.replicas.extend(listed_replica(value));
        }
        _ => {}
    }
}

/// Returns whether `field` is `prefix` followed only by digits.
fn numbered(field: &[u8], prefix: &[u8]) -> bool {
    field
        .strip_prefix(prefix)
        .is_some_and(|rest| !rest.is_empty() && rest.iter().all(u8::is_ascii_digit))
}

/// Returns the value of `name=value` in a comma-separated list.
fn attribute<'a>(list: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    list.split(|&byte| byte == b',')
        .find_map(|item| item.strip_prefix(name).and_then(|rest| rest.strip_prefix(b"=")))
}

/// Parses `ip=10.0.0.1,port=6379,state=online,...`, or `10.0.0.1,6379,online` from servers older than 2.8.
fn listed_replica(value: &[u8]) -> Option<HostPort> {
    let mut items = value.split(|&byte| byte == b',');
    let host = attribute(value, b"ip").or_else(|| items.next())?;
    let port = attribute(value, b"port").or_else(|| items.next())?;
    Some(HostPort::new(parse_host(host, true)?, parse_port(port)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_lists_its_replicas() {
        let report = parse(
            b"# Server\r\nrun_id:8966719e5c5709654f0c0ff58bab2bcc6c37a7da\r\nrole:master\r\n\
              slave0:ip=127.0.0.1,port=7102,state=online,offset=14,lag=0\r\n\
              slave1:10.0.0.2,6379,online\r\nslave_x:1\r\nmaster_repl_offset:42\r\n\
              db0:keys=3,expires=0,avg_ttl=0\r\ndb5:keys=4,expires=0\r\n",
        );
        assert_eq!(report.role, Some(Role::Primary));
        assert_eq!(
            report.replicas,
            [HostPort::new("127.0.0.1", 7102), HostPort::new("10.0.0.2", 6379)]
        );
        assert_eq!((report.primary_offset, report.keys), (Some(42), 7));
        assert!(report.run_id.is_some());
    }

    #[test]
    fn replica_reports_its_primary_and_link_status() {
        let report = parse(
            b"role:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:7101\r\nmaster_link_status:down\r\n\
              master_link_down_since_seconds:-1\r\nslave_repl_offset:1\r\nslave_priority:50\r\n\
              replica_announced:0\r\nloading:1\r\n",
        );
        assert_eq!(report.primary_port, Some(7101));
        assert_eq!(report.link_up, Some(false));
        assert_eq!(report.link_down_seconds, Some(-1));
        assert_eq!((report.priority, report.replica_offset), (Some(50), Some(1)));
        assert_eq!((report.announced, report.loading), (Some(false), true));
    }

    #[test]
    fn junk_is_skipped() {
        for text in [&b""[..], b"\xff\xfe:::", b"run_id:zz", b"slave0:ip=,port=", b"role:king"] {
            assert_eq!(parse(text), Report::default(), "{text:?}");
        }
    }
}
