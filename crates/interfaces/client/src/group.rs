//! The primary and replicas of a replication group, and whether it can tolerate a failure.

use crate::{ConnectionConfig, QueryError, info};
use base::HostPort;
use resp::Value;

/// The members of a replication group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The address of the primary.
    pub primary: HostPort,
    /// The addresses of the replicas.
    pub replicas: Vec<HostPort>,
}

impl Group {
    /// Returns all servers of the group, with the primary first.
    pub fn nodes(&self) -> Vec<HostPort> {
        [&self.primary].into_iter().chain(&self.replicas).cloned().collect()
    }

    /// Checks that the group can tolerate the loss of a node.
    ///
    /// # Errors
    /// Returns an error if the group has no replica, or if a replica is not in sync.
    pub fn check(&self, config: &ConnectionConfig) -> Result<(), QueryError> {
        if self.replicas.is_empty() {
            return Err(QueryError::NoReplica(self.primary.clone()));
        }
        for replica in &self.replicas {
            let reply = config.query(replica, &["INFO", "replication"])?;
            let text = reply.as_text().unwrap_or_default();
            if info::field(&text, "master_link_status") != Some("up") {
                return Err(QueryError::ReplicaOutOfSync(replica.clone()));
            }
        }
        Ok(())
    }
}

/// Parses the host at index `at` and the port after it, which may be an integer or a string.
pub fn address(values: Option<&[Value]>, at: usize) -> Option<HostPort> {
    let values = values?.get(at..)?;
    let port = values.get(1)?;
    let port = match port.as_integer() {
        Some(port) => u16::try_from(port).ok()?,
        None => port.as_text()?.parse().ok()?,
    };
    Some(HostPort::new(values.first()?.as_text()?.into_owned(), port))
}
