//! Parses the replies to the queries of the startup check.

use crate::action::Reply;
use crate::group::Step;
use crate::info;
use crate::instance::Role;
use base::Millis;
use base::host_port::{HostPort, parse_port};
use lineage::Position;

/// The priority of a server that does not report one.
const PRIORITY_DEFAULT: u64 = 100;

/// Fields with their values.
pub(crate) type Row = Vec<(String, String)>;

/// One sentinel's view of the primary, with its configuration epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct View {
    pub(super) epoch: u64,
    pub(super) primary: HostPort,
    /// The time needed to detect that the primary is down and to complete a failover or fail twice.
    pub(super) timeout: Millis,
    /// Whether the sentinel has marked the primary as down, or is replacing it.
    pub(super) sees_primary_down: bool,
    /// Whether the sentinel has already promoted a replica. Redis Sentinel reports the old primary with the new epoch
    /// until all replicas are reconfigured.
    pub(super) may_be_old: bool,
}

/// A summary of a peer's dataset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DatasetSummary {
    pub(super) position: Position,
    pub(super) keys: u64,
    /// `replica-priority`; 0 if the peer must not be promoted.
    pub(super) priority: u64,
}

impl View {
    /// Parses the row of a group.
    pub(super) fn read(row: &Row) -> Option<View> {
        let number = |name: &str| field(row, name)?.parse::<u64>().ok();
        let tries = number("failover-timeout")?.saturating_mul(2);
        let signs = ["s_down", "o_down", "failover_in_progress"];
        let mut flags = field(row, "flags").unwrap_or_default().split(',');
        let moves = [Step::Reconfigure, Step::UpdateConfig].map(Step::word);
        Some(View {
            epoch: number("config-epoch")?,
            primary: address_of(row)?,
            timeout: Millis(number("down-after-milliseconds")?.saturating_add(tries)),
            sees_primary_down: flags.any(|flag| signs.contains(&flag)),
            may_be_old: field(row, "failover-state").is_some_and(|state| moves.contains(&state)),
        })
    }
}

impl DatasetSummary {
    /// Parses a server's INFO.
    pub(super) fn read(response: &Reply) -> Option<DatasetSummary> {
        let Reply::Bulk(text) = response else { return None };
        let report = info::parse(text);
        if report.loading {
            // The reported offset and key count are valid only after loading.
            return None;
        }
        let offset = match report.role? {
            Role::Replica => report.replica_offset,
            Role::Primary => report.primary_offset,
        };
        Some(DatasetSummary {
            position: report.position(offset?),
            keys: report.keys,
            priority: report.priority.unwrap_or(PRIORITY_DEFAULT),
        })
    }
}

/// Parses the rows of a sentinel's reply.
pub(crate) fn rows(response: &Reply) -> Option<Vec<Row>> {
    let Reply::Array(items) = response else { return None };
    Some(items.iter().filter_map(row).collect())
}

/// Parses a row, which is a map in RESP3 and a flat array in RESP2.
pub(crate) fn row(response: &Reply) -> Option<Row> {
    let text = |word: &Reply| {
        word.as_bytes().map(|bytes| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default()
    };
    match response {
        Reply::Map(pairs) => {
            Some(pairs.iter().map(|(name, value)| (text(name), text(value))).collect())
        }
        Reply::Array(words) => Some(
            words.as_chunks().0.iter().map(|[name, value]| (text(name), text(value))).collect(),
        ),
        _ => None,
    }
}

pub(crate) fn field<'r>(row: &'r Row, name: &str) -> Option<&'r str> {
    row.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
}

pub(crate) fn address_of(row: &Row) -> Option<HostPort> {
    Some(HostPort::new(field(row, "ip")?, parse_port(field(row, "port")?.as_bytes())?))
}
