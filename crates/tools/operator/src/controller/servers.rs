//! Sends commands to the servers of a group, to manage cluster nodes and to start switchovers.

use super::Failure;
use crate::facts::INTERNAL_USER;
use crate::plan::{ClusterOperation, View};
use crate::revision::Usage;
use base::HostPort;
use client::tls::Connector;
use client::{Address, Client, ClientError, member};
use std::time::Duration;

/// The timeout for a server's reply.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a switchover, in milliseconds.
const HANDOVER_MS: &str = "10000";

/// The network location of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodAddress {
    /// The IP address, which changes when the pod is recreated.
    pub address: String,
    /// The DNS name, which the server's certificate contains.
    pub host: String,
}

/// The connection settings for the servers of a group.
#[derive(Clone)]
pub struct Servers {
    /// The port of the servers.
    pub port: u16,
    /// The password of the internal user. Servers of other operators and earlier releases do not have that user.
    pub internal_password: String,
    /// The passwords of the default user: the desired one, and the previous one that servers may still use.
    pub passwords: Vec<String>,
    /// The TLS connector, if TLS is enabled.
    pub connector: Option<Connector>,
}

impl Servers {
    /// Opens an authenticated connection.
    pub(super) fn connect(&self, to: &PodAddress) -> Result<Client, ClientError> {
        let address = Address::Tcp(HostPort::new(to.address.clone(), self.port));
        let tls = self.connector.as_ref().map(|connector| (connector, Some(to.host.as_str())));
        let mut client = Client::connect_over(&address, TIMEOUT, tls)?;
        match client.log_in(Some(INTERNAL_USER), &self.internal_password) {
            Err(ClientError::Refused(_)) => {}
            other => return other.map(|()| client),
        }
        let mut reply = Ok(());
        for password in &self.passwords {
            reply = client.log_in(None, password);
            if !matches!(reply, Err(ClientError::Refused(_))) {
                break;
            }
        }
        reply.map(|()| client)
    }

    /// Returns a node's view of its cluster, or `None` if the node does not respond or is not in cluster mode.
    pub fn view(&self, of: &PodAddress) -> Option<View> {
        let mut client = self.connect(of).ok()?;
        let text = client.call(&["CLUSTER", "NODES"]).ok()?;
        let (mine, others) =
            member::read(&text.as_text()?)?.into_iter().partition(member::Member::is_myself);
        let mine: Vec<member::Member> = mine;
        let moves = client.call(&["CLUSTER", "GETSLOTMIGRATIONS"]).ok()?;
        let is_moving = moves.as_array().into_iter().flatten().any(|one| {
            let pairs = one.as_pairs().unwrap_or_default();
            let state = pairs.iter().find(|(key, _)| key.as_text().as_deref() == Some("state"));
            let state = state.and_then(|(_, value)| value.as_text());
            state.is_some_and(|state| !["success", "failed", "cancelled"].contains(&&*state))
        });
        // A lossless server without a quorum rejects DBSIZE.
        let info = client.call(&["INFO"]).ok()?;
        let info = info.as_text()?;
        if client::info::field(&info, "loading") != Some("0") {
            return None;
        }
        let keys = client::info::field(&info, "db0")
            .and_then(|row| row.strip_prefix("keys=")?.split(',').next()?.parse().ok())
            .unwrap_or(0);
        let memory = usage(&info);
        let state = client.call(&["CLUSTER", "INFO"]).ok()?;
        let is_down = state.as_text().is_some_and(|text| text.contains("cluster_state:fail"));
        Some(View { me: mine.into_iter().next()?, others, is_moving, is_down, keys, memory })
    }

    /// Returns the size of a server's data, or `None` if the server does not respond or is still loading it.
    pub fn usage(&self, of: &PodAddress) -> Option<Usage> {
        let info =
            self.connect(of).and_then(|mut client| client.call(&["INFO", "everything"])).ok()?;
        let info = info.as_text()?;
        let is = |name, value| client::info::field(&info, name) == Some(value);
        let bytes = |name| client::info::number(&info, name).map_or(0, i64::unsigned_abs);
        let index =
            |line: &str| line.strip_prefix("db")?.split_once(":keys=")?.0.parse::<u64>().ok();
        let last_database = info.lines().filter_map(index).max();
        let memory = bytes("used_memory").saturating_sub(bytes("mem_not_counted_for_evict"));
        (is("loading", "0") && !is("master_link_status", "down")).then(|| Usage {
            bytes: if last_database.is_none() { 0 } else { memory + bytes("tier_live_bytes") },
            tier_bytes: bytes("tier_live_bytes"),
            is_encrypted: bytes("encryption_files_to_rotate") > 0
                || client::info::field(&info, "encryption_key_id")
                    .is_some_and(|id| id != "plaintext"),
            last_database: last_database.unwrap_or(0),
            is_primary: is("role", "master"),
        })
    }

    /// Returns the replica count and replication offset of a primary, or `None` if the server does not respond or is
    /// not a primary.
    pub fn primary_progress(&self, at: &PodAddress) -> Option<(usize, i64)> {
        let role = self.connect(at).and_then(|mut client| client.call(&["ROLE"])).ok()?;
        let [role, offset, replicas] = role.as_array()? else { return None };
        let is_primary = role.as_text().as_deref() == Some("master");
        is_primary.then_some((replicas.as_array()?.len(), offset.as_integer()?))
    }

    /// Sends a command. An error that contains one of `known` means that the command was already applied, and is
    /// ignored.
    fn send_command(
        &self,
        to: &PodAddress,
        args: &[String],
        known: &[&str],
    ) -> Result<(), Failure> {
        let reply = self.connect(to).and_then(|mut client| client.call(args));
        let failed =
            |error: &str| Failure::Server(format!("{}: {}: {error}", to.host, args.join(" ")));
        let reply = reply.map_err(|error| failed(&error.to_string()))?;
        match reply.as_error() {
            Some(error) if !known.iter().any(|known| error.contains(known)) => Err(failed(&error)),
            _ => Ok(()),
        }
    }

    /// Executes a cluster operation. `pod_address` returns the address of a pod.
    ///
    /// # Errors
    /// Returns an error if a server rejects a command or does not respond.
    pub fn execute(
        &self,
        order: &ClusterOperation,
        pod_address: impl Fn(&str) -> Option<PodAddress>,
    ) -> Result<(), Failure> {
        let pod_address = |pod: &str| {
            pod_address(pod).ok_or_else(|| Failure::Server(format!("pod {pod} has no IP address")))
        };
        let cluster = |rest: &[&str]| -> Vec<String> {
            ["CLUSTER"].iter().chain(rest).map(|word| (*word).to_owned()).collect()
        };
        let ranges = |slots: &[(u16, u16)]| -> Vec<String> {
            slots.iter().flat_map(|(first, last)| [first.to_string(), last.to_string()]).collect()
        };
        match order {
            ClusterOperation::AssignSlots { at, epoch, slots } => {
                let at = pod_address(at)?;
                if *epoch > 0 {
                    let args = cluster(&["SET-CONFIG-EPOCH", &epoch.to_string()]);
                    self.send_command(
                        &at,
                        &args,
                        &["already non-zero", "does not know any other node"],
                    )?;
                }
                let args = [cluster(&["ADDSLOTSRANGE"]), ranges(slots)].concat();
                self.send_command(&at, &args, &[])
            }
            ClusterOperation::Meet { at, whom } => {
                let at = pod_address(at)?;
                for pod in whom {
                    let args =
                        cluster(&["MEET", &pod_address(pod)?.address, &self.port.to_string()]);
                    self.send_command(&at, &args, &[])?;
                }
                Ok(())
            }
            ClusterOperation::Replicate { at, primary } => {
                self.send_command(&pod_address(at)?, &cluster(&["REPLICATE", primary]), &[])
            }
            ClusterOperation::Detach { at } => {
                self.send_command(&pod_address(at)?, &cluster(&["REPLICATE", "NO", "ONE"]), &[])
            }
            ClusterOperation::MigrateSlots { from, to, slots } => {
                let slots = ranges(slots);
                let to = cluster(&["NODE", to])[1..].to_vec();
                let args = [cluster(&["MIGRATESLOTS", "SLOTSRANGE"]), slots, to].concat();
                self.send_command(&pod_address(from)?, &args, &[])
            }
            ClusterOperation::TakeOver { at } => {
                self.send_command(&pod_address(at)?, &cluster(&["FAILOVER", "TAKEOVER"]), &[])
            }
            ClusterOperation::Forget { at, id } => {
                for pod in at {
                    self.send_command(
                        &pod_address(pod)?,
                        &cluster(&["FORGET", id]),
                        &["Unknown node"],
                    )?;
                }
                Ok(())
            }
        }
    }

    /// Starts a manual failover on a cluster replica.
    ///
    /// # Errors
    /// Returns an error if the server rejects the command or does not respond.
    pub fn take_over(&self, at: &PodAddress) -> Result<(), Failure> {
        // The node is already a primary.
        let known = ["You should send CLUSTER FAILOVER to a replica"];
        self.send_command(at, &["CLUSTER".to_owned(), "FAILOVER".to_owned()], &known)
    }

    /// Starts a switchover from a primary to one of its replicas, using the name under which the primary lists that
    /// replica.
    ///
    /// # Errors
    /// Returns an error if the primary rejects the command, does not respond, or does not list the replica.
    pub fn switch_over(&self, from: &PodAddress, to: &PodAddress) -> Result<(), Failure> {
        let failed = |error: String| Failure::Server(format!("{}: {error}", from.host));
        let role = self.connect(from).and_then(|mut client| client.call(&["ROLE"]));
        let role = role.map_err(|error| failed(error.to_string()))?;
        let replicas = role.as_array().and_then(|role| role.get(2)?.as_array()).unwrap_or_default();
        let known = replicas.iter().find_map(|replica| {
            let replica = replica.as_array()?;
            let host = replica.first()?.as_text()?;
            let port = replica.get(1)?.as_text()?;
            let is_it = *host == to.address || is_name_of(&host, &to.host);
            is_it.then(|| (host.into_owned(), port.into_owned()))
        });
        let (host, port) =
            known.ok_or_else(|| failed(format!("{} is not a replica of this server", to.host)))?;
        let args = ["FAILOVER", "TO", &host, &port, "TIMEOUT", HANDOVER_MS].map(str::to_owned);
        self.send_command(from, &args, &["already in progress"])
    }
}

/// Returns whether both names refer to the same host. One may be more qualified: `db-0.db.shop.svc` and
/// `db-0.db.shop.svc.cluster.local`.
fn is_name_of(one: &str, other: &str) -> bool {
    let (short, long) = if one.len() < other.len() { (one, other) } else { (other, one) };
    !short.is_empty()
        && long.strip_prefix(short).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns the size of a server's data and its capacity, from INFO. With tiered storage, memory is always nearly full, so both
/// include the disk.
fn usage(info: &str) -> (u64, u64) {
    let bytes = |name| client::info::number(info, name).map(i64::unsigned_abs);
    let used = bytes("used_memory")
        .unwrap_or(0)
        .saturating_sub(bytes("mem_not_counted_for_evict").unwrap_or(0));
    let limit = bytes("maxmemory_effective").or(bytes("maxmemory")).unwrap_or(0);
    // Compaction and a full sync need 2.5 times the size of the values.
    let capacity = limit + bytes("tier_max_bytes").unwrap_or(0) / 5 * 2;
    match client::info::field(info, "tier_status") {
        None | Some("ok") => (used + bytes("tier_live_bytes").unwrap_or(0), capacity),
        Some(_) => (capacity, capacity),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_shorter_and_longer_names() {
        for (one, other, expected) in [
            ("db-0.db.shop.svc", "db-0.db.shop.svc.cluster.local", true),
            ("db-0.db.shop.svc", "db-0.db.shop.svc", true),
            ("db-1", "db-10", false),
            ("", "db-10", false),
        ] {
            assert_eq!(is_name_of(one, other), expected, "{one} {other}");
            assert_eq!(is_name_of(other, one), expected, "{one} {other}");
        }
    }

    #[test]
    fn tiered_storage_counts_toward_the_capacity_while_it_accepts_values() {
        let info = |more: &str| {
            usage(&format!(
                "used_memory:95\r\nmem_not_counted_for_evict:5\r\nmaxmemory:100\r\n{more}"
            ))
        };
        assert_eq!(info(""), (90, 100));
        assert_eq!(info("maxmemory_effective:92\r\n"), (90, 92));
        let tier = |status| {
            info(&format!("tier_status:{status}\r\ntier_live_bytes:60\r\ntier_max_bytes:1000\r\n"))
        };
        assert_eq!([tier("ok"), tier("no_candidates")], [(150, 500), (500, 500)]);
    }
}
