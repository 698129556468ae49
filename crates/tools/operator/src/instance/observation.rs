//! The state that a server and its embedded sentinel report.

use crate::facts::Role;
use admin::doctor::Obstacles;
use base::host_port::parse_port;
use base::{HostPort, Millis};
use client::lossless::Status;
use client::replication::ReplicaRow;
use client::{group, info};
use resp::Value;
use std::collections::BTreeMap;

/// The latest observation of the pod's server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Observation {
    /// The server responds, even if it is still loading its data.
    pub(super) responds: bool,
    /// The role that the server reports.
    pub(super) role: Role,
    /// The host of the primary: this server's own host, or the one that it replicates from.
    pub(super) primary: String,
    /// The number of connected replicas.
    pub(super) replicas: u64,
    /// The seconds since the last acknowledgment of each replica that is online, by host.
    pub(super) replica_lags: BTreeMap<String, u64>,
    /// The Unix time at which INFO was requested.
    pub(super) requested_at: Millis,
    /// The replication offset.
    pub(super) offset: u64,
    /// The server has the primary's data and its replication link is up.
    pub(super) is_in_sync: bool,
    /// The server has been in sync at some point since it started.
    pub(super) was_in_sync: bool,
    /// Seconds since the last contact with the primary.
    pub(super) lag: u64,
    /// The epoch of the last election that the sentinel has recorded.
    pub(super) epoch: u64,
    /// How long the other sentinels' replies still let a primary accept writes, in milliseconds.
    pub(super) lease_ms: Option<u64>,
    /// The primary according to the sentinel.
    pub(super) named: Option<HostPort>,
    /// The server is a standby primary.
    pub(super) is_standby: bool,
    /// Why the standby primary does not replicate.
    pub(super) standby_error: Option<String>,
    /// See [`crate::facts::Report::region_links`].
    pub(super) region_links: BTreeMap<String, Option<String>>,
    /// The lossless section of INFO.
    pub(super) lossless_info: String,
    /// See [`crate::facts::Report::is_unsaved`].
    pub(super) is_unsaved: bool,
    /// What the server and its sentinel cannot do now.
    pub(super) obstacles: Obstacles,
    /// The version of the server.
    pub(super) version: String,
}

impl Observation {
    /// Updates the observation from the reply of the server at `host` to `INFO replication persistence`.
    pub(super) fn read_info(&mut self, text: &str, host: &str) {
        let number =
            |name: &str| info::number(text, name).and_then(|number| u64::try_from(number).ok());
        let is_on = |name: &str, word: &str| info::field(text, name) == Some(word);
        let offset = |name: &str| number(name).unwrap_or_default();
        match info::field(text, "role") {
            // A server does not count as a primary until it has loaded its data.
            Some("master") if is_on("loading", "1") => self.role = Role::Unknown,
            Some("master") => {
                (self.role, self.is_in_sync, self.lag) = (Role::Primary, true, 0);
                self.offset = offset("master_repl_offset");
                host.clone_into(&mut self.primary);
            }
            Some("slave") => {
                self.role = Role::Replica;
                self.is_in_sync =
                    is_on("master_link_status", "up") && is_on("master_sync_in_progress", "0");
                self.offset = offset("slave_repl_offset");
                let last_io = number("master_last_io_seconds_ago");
                self.lag = last_io.or(number("master_link_down_since_seconds")).unwrap_or_default();
                info::field(text, "master_host").unwrap_or_default().clone_into(&mut self.primary);
            }
            _ => self.role = Role::Unknown,
        }
        let lossless = text.lines().filter(|line| line.starts_with("lossless_"));
        self.lossless_info = lossless.flat_map(|line| [line, "\n"]).collect();
        self.is_in_sync &= self.voter().is_none_or(|status| status.has_quorum);
        self.replicas = number("connected_slaves").unwrap_or_default();
        self.replica_lags = text.lines().filter_map(replica_lag).collect();
        self.was_in_sync |= self.is_in_sync;
        self.is_standby = info::field(text, "standby_link_up").is_some();
        let syncing = is_on("standby_link_up", "0").then_some("the sync is not complete");
        self.standby_error = info::field(text, "standby_last_error").or(syncing).map(str::to_owned);
        self.region_links = text.lines().filter_map(region_link).collect();
        self.is_unsaved = is_on("aof_enabled", "0") && is_on("rdb_last_bgsave_status", "err");
        self.lease_ms = number("redoubt_lease_ms");
    }

    /// Updates the observation from the replies to `SENTINEL MASTER` and to the preceding
    /// `SENTINEL GET-MASTER-ADDR-BY-NAME`. The sentinel that leads a failover reports the new primary in the latter
    /// first.
    pub(super) fn read_group(&mut self, row: &Value, address: &Value) {
        if let Some((listed, epoch)) = named(row) {
            self.named = Some(group::address(address.as_array(), 0).unwrap_or(listed));
            self.epoch = epoch;
        }
    }

    /// Returns the status of a server that is a voter of a lossless group.
    pub(super) fn voter(&self) -> Option<Status> {
        Status::parse(&self.lossless_info).filter(Status::is_voter)
    }

    /// Returns the earliest Unix time at which the last acknowledgment of the replica at `host` can have arrived.
    pub(super) fn last_ack(&self, host: &str) -> Option<Millis> {
        // INFO rounds the lag down.
        self.replica_lags.get(host).map(|lag| self.requested_at.since(Millis((lag + 1) * 1_000)))
    }

    /// Returns whether the server is a primary, and its sentinel or a quorum of the voters agrees.
    pub(super) fn leads(&self) -> bool {
        if let Some(status) = Status::parse(&self.lossless_info) {
            return status.is_serving_primary();
        }
        self.role == Role::Primary
            && self
                .named
                .as_ref()
                .is_some_and(|named| named.host.eq_ignore_ascii_case(&self.primary))
    }
}

/// Parses the `slaveN` line of a replica that is online into its host and its lag.
fn replica_lag(line: &str) -> Option<(String, u64)> {
    let row = ReplicaRow::parse(line).filter(ReplicaRow::is_online)?;
    Some((row.address.host, row.lag_s?))
}

/// Parses a `region_peerN` line of INFO into the region and the reason why its link is not up.
fn region_link(line: &str) -> Option<(String, Option<String>)> {
    let (fields, error) =
        line.strip_prefix("region_peer")?.split_once(':')?.1.split_once(",error=")?;
    let field = |name: &str| fields.split(',').find_map(|field| field.strip_prefix(name));
    let problem = match field("link=")? {
        "up" => None,
        "sync" => Some("a full sync is in progress"),
        _ if error.is_empty() => Some("the link is down"),
        _ => Some(error),
    };
    let region = field("name=").filter(|name| !name.is_empty()).or(field("addr="))?;
    Some((region.to_owned(), problem.map(str::to_owned)))
}

/// Extracts the primary and the epoch of its election from a reply to `SENTINEL MASTER`.
pub(super) fn named(reply: &Value) -> Option<(HostPort, u64)> {
    let pairs = reply.as_pairs()?;
    let field = |name: &str| {
        let found = pairs.iter().find(|(key, _)| key.as_bytes() == Some(name.as_bytes()));
        found.and_then(|(_, value)| value.as_text())
    };
    let port = parse_port(field("port")?.as_bytes())?;
    Some((HostPort::new(field("ip")?, port), field("config-epoch")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgments_of_online_replicas_are_dated_from_the_request() {
        let text = "slave0:ip=db-1.db,port=6379,state=online,offset=14,lag=1\r\n\
                    slave1:ip=db-2.db,port=6379,state=wait_bgsave,offset=0,lag=0\r\n";
        let mut observed = Observation { requested_at: Millis(10_500), ..Observation::default() };
        observed.read_info(text, "db-0.db");
        assert_eq!(observed.last_ack("db-1.db"), Some(Millis(8_500)));
        assert_eq!(observed.last_ack("db-2.db"), None);
    }

    #[test]
    fn region_links_are_read_with_their_errors() {
        let text = "region_peers:2\r\nregion_peer0:name=a,addr=h:1,link=up,lag_ms=1,error=\r\n\
                    region_peer1:name=b,addr=h:2,link=down,lag_ms=9,error=refused, twice\r\n";
        let mut observed = Observation::default();
        observed.read_info(text, "db-0.db");
        let expected =
            [("a".to_owned(), None), ("b".to_owned(), Some("refused, twice".to_owned()))];
        assert_eq!(observed.region_links, expected.into());
    }

    #[test]
    fn a_replica_is_in_sync_once_its_link_is_up_and_it_has_everything() {
        // The format of Redis 7.0.15.
        let text = |link: &str, syncing: u8, rest: &str| {
            format!(
                "# Replication\r\nrole:slave\r\nmaster_host:db-1.db\r\nmaster_port:6379\r\n\
                 master_link_status:{link}\r\nslave_repl_offset:1523\r\n\
                 master_sync_in_progress:{syncing}\r\n{rest}\r\n"
            )
        };
        let mut observed = Observation::default();
        for (link, syncing, rest, is_in_sync, was_in_sync, lag) in [
            (
                "down",
                1,
                "master_last_io_seconds_ago:-1\r\nmaster_link_down_since_seconds:-1",
                false,
                false,
                0,
            ),
            ("up", 0, "master_last_io_seconds_ago:2", true, true, 2),
            (
                "down",
                0,
                "master_last_io_seconds_ago:-1\r\nmaster_link_down_since_seconds:31",
                false,
                true,
                31,
            ),
        ] {
            observed.read_info(&text(link, syncing, rest), "db-0.db");
            assert_eq!(
                (observed.is_in_sync, observed.was_in_sync, observed.lag),
                (is_in_sync, was_in_sync, lag)
            );
            assert_eq!(
                (observed.role, observed.offset, observed.primary.as_str()),
                (Role::Replica, 1523, "db-1.db")
            );
        }
    }

    #[test]
    fn primary_must_be_confirmed_by_its_sentinel() {
        let word = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let address = |host: &str| Value::Array([host, "6379"].map(word).into());
        let group = |host: &str| {
            let words = ["name", "m", "ip", host, "port", "6379", "config-epoch", "7"];
            Value::Array(words.map(word).into())
        };
        let mut observed = Observation::default();
        observed.read_info("role:master\r\nmaster_repl_offset:9\r\n", "db-0.db");
        assert!(!observed.leads());
        observed.read_info("role:master\r\nmaster_repl_offset:9\r\nloading:1\r\n", "db-0.db");
        assert_eq!(observed.role, Role::Unknown);
        observed.read_info("role:master\r\nmaster_repl_offset:9\r\nloading:0\r\n", "db-0.db");
        observed.read_group(&group("db-1.db"), &address("db-1.db"));
        assert!(!observed.leads());
        // During a failover, `SENTINEL MASTER` still reports the old primary.
        observed.read_group(&group("db-1.db"), &address("DB-0.db"));
        assert_eq!((observed.leads(), observed.epoch, observed.offset), (true, 7, 9));
        let unknown = Value::Error(b"ERR No such master with that name".to_vec());
        observed.read_group(&unknown, &Value::Null);
        assert!(observed.leads());
    }
}
