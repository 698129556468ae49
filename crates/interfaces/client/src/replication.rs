//! The typed rows of `INFO replication`.

use crate::info;
use base::{HostPort, Offset};

/// A client of the replication stream, as its primary lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaRow {
    /// The address that it announces. Backups and migrations announce port 0.
    pub address: HostPort,
    /// `online`, or the stage of its full sync.
    pub state: String,
    /// The offset that it has acknowledged.
    pub offset: Offset,
    /// The time since its last acknowledgment. Very old servers do not report it.
    pub lag_s: Option<u64>,
}

impl ReplicaRow {
    /// Parses a `slaveN` line.
    pub fn parse(line: &str) -> Option<ReplicaRow> {
        let (number, row) = line.strip_prefix("slave")?.split_once(':')?;
        number.parse::<u32>().ok()?;
        let count = |name| info::column(row, name).and_then(|text| text.parse().ok());
        Some(ReplicaRow {
            address: address(info::column(row, "ip")?, info::column(row, "port")?)?,
            state: info::column(row, "state")?.to_owned(),
            offset: Offset(count("offset").unwrap_or(0)),
            lag_s: count("lag"),
        })
    }

    /// Returns whether it has completed its full sync.
    pub fn is_online(&self) -> bool {
        self.state == "online"
    }
}

/// Returns the servers that replicate from the one with the INFO `text`, without backups and migrations.
pub fn replicas(text: &str) -> impl Iterator<Item = ReplicaRow> {
    text.lines().filter_map(ReplicaRow::parse).filter(|row| row.address.port != 0)
}

/// Returns the server that a replica with the INFO `text` follows. A voter without a primary reports port 0.
pub fn primary(text: &str) -> Option<HostPort> {
    address(info::field(text, "master_host")?, info::field(text, "master_port")?)
        .filter(|address| address.port != 0)
}

fn address(host: &str, port: &str) -> Option<HostPort> {
    Some(HostPort::new(host.trim_matches(['[', ']']), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_servers_are_replicas() {
        let text = "slave_priority:100\r\n\
                    slave0:ip=::1,port=7,state=online,offset=42,lag=1\r\n\
                    slave1:ip=10.0.0.1,port=0,state=online,offset=0,lag=0\r\n\
                    slave2:ip=db,port=8,state=wait_bgsave,offset=0\r\n";
        let rows: Vec<_> = replicas(text)
            .map(|row| (row.is_online(), row.address, row.offset.0, row.lag_s))
            .collect();
        let at = HostPort::new;
        assert_eq!(rows, [(true, at("::1", 7), 42, Some(1)), (false, at("db", 8), 0, None)]);
    }
}
