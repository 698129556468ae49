//! Subcommands for quorum checks, votes, manual failovers and debugging.

use super::{ErrorReply, printable};
use crate::action::{Level, Reply};
use crate::failover::{CRASH_AFTER_ELECTION, CRASH_AFTER_PROMOTION};
use crate::group::Cause;
use crate::instance::RestartReport;
use crate::machine::Sentinel;
use crate::persist::NOT_SAVED;
use crate::setting::{parse_time, text_number};
use base::{HostPort, Millis, RunId};
use sha2::{Digest, Sha256};

impl Sentinel {
    /// Handles CKAUTH. It confirms a password without revealing it, and links outlive the password that opened them.
    pub(super) fn check_password(
        &self,
        name: &[u8],
        user: &[u8],
        hashes: &[Vec<u8>],
    ) -> Result<Reply, ErrorReply> {
        let (_, group) = self.group_named(name)?;
        let own_user = &group.settings.auth_user[..];
        let is_user = user == if own_user.is_empty() { b"default" } else { own_user };
        let hash = format!("{:x}", Sha256::digest(&group.settings.auth_pass));
        let is_listed = hashes.iter().any(|other| other.eq_ignore_ascii_case(hash.as_bytes()));
        Ok(Reply::Integer((!is_user || is_listed).into()))
    }

    pub(super) fn check_quorum(&self, name: &[u8]) -> Result<Reply, ErrorReply> {
        let (_, group) = self.group_named(name)?;
        let up = group.sentinels.values().filter(|&&id| self.at(id).down_since.is_none());
        let usable = up.count() + 1;
        let voters = group.sentinels.len() + 1;
        let majority = voters / 2 + 1;
        let quorum = usize::try_from(group.settings.quorum).unwrap_or(usize::MAX);
        if usable >= quorum && usable >= majority {
            return Ok(Reply::Status(format!(
                "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
            )));
        }
        let mut text = format!("NOQUORUM {usable} usable Sentinels. ");
        if usable < quorum {
            text += "Not enough available Sentinels to reach the specified quorum for this master";
        }
        if usable < majority {
            if usable < quorum {
                text += ". ";
            }
            text += "Not enough available Sentinels to reach the majority and authorize a failover";
        }
        Err(text)
    }

    /// Handles `is-master-down-by-addr ip port epoch runid|*`. The reply contains whether the primary is subjectively
    /// down, and this sentinel's vote. `vote` receives the group, the epoch and the candidate, and returns the current
    /// vote with its epoch.
    pub(crate) fn is_primary_down(
        &mut self,
        args: &[Vec<u8>],
        vote: impl FnOnce(&mut Sentinel, &str, u64, RunId) -> (Option<RunId>, u64),
    ) -> Result<Reply, ErrorReply> {
        let not_integer = || "ERR value is not an integer or out of range".to_owned();
        let port: i64 = text_number(&args[1]).ok_or_else(not_integer)?;
        let epoch: u64 = text_number(&args[2]).ok_or_else(not_integer)?;
        let asked = u16::try_from(port).ok().zip(std::str::from_utf8(&args[0]).ok());
        let asked = asked.map(|(port, host)| HostPort::new(host, port));
        let is_match = |group: &crate::group::Group| {
            let primary = &self.at(group.primary).address;
            asked.as_ref().is_some_and(|asked| self.is_same(primary, asked))
        };
        let group = self.groups.iter().find(|(_, group)| is_match(group));
        let Some((name, group)) = group else { return Ok(down_reply(false, None, 0)) };
        let name = name.clone();
        let primary = group.primary;
        self.discover_unlisted_replicas(&name, self.last_tick);
        self.check_for_lost_disk(&name, self.last_tick);
        let down = self.at(primary).down_since.is_some();
        let (leader, leader_epoch) = match RunId::parse(&args[3]) {
            Some(candidate) => vote(self, &name, epoch, candidate),
            None => (None, 0),
        };
        Ok(down_reply(down, leader, leader_epoch))
    }

    /// Handles `REPORT-RESTART name ip port offset`. The report starts no failover, but shortens the selection of a replica.
    pub(super) fn report_restart(
        &mut self,
        args: &[Vec<u8>],
        now: Millis,
    ) -> Result<Reply, ErrorReply> {
        let not_integer = || "ERR value is not an integer or out of range".to_owned();
        let port: u16 = text_number(&args[2]).ok_or_else(not_integer)?;
        let offset: u64 = text_number(&args[3]).ok_or_else(not_integer)?;
        let address = HostPort::new(String::from_utf8_lossy(&args[1]), port);
        let primary = self.group_named(&args[0])?.1.primary;
        // A report that crosses a failover does not describe the new primary.
        let is_primary = self.is_same(&self.at(primary).address, &address);
        if is_primary {
            let report = RestartReport { offset, received_at: now };
            let previous = self.at_mut(primary).restart_report.replace(report);
            if previous.is_none_or(|previous| !previous.is_valid(now)) {
                let text = format!(
                    "Received a report that the primary {} has restarted at offset {offset}; a failover \
                     does not wait for it to return with more data",
                    self.at(primary).address
                );
                self.log(Level::Notice, text);
            }
        }
        Ok(Reply::Integer(is_primary.into()))
    }

    pub(crate) fn start_manual_failover(
        &mut self,
        name: &[u8],
        now: Millis,
    ) -> Result<Reply, ErrorReply> {
        let (name, group) = self.group_named(name)?;
        if group.failover.is_some() {
            return Err("INPROG Failover already in progress".to_owned());
        }
        if self.chosen_replica(name, now).is_none() {
            return Err("NOGOODSLAVE No suitable replica to promote".to_owned());
        }
        if self.is_unsaved() {
            return Err(NOT_SAVED.to_owned());
        }
        let name = name.clone();
        if self.is_lossless(&name) {
            return self.request_lossless_switchover(&name);
        }
        self.log(
            Level::Notice,
            format!("Starting a manual failover of '{name}' (SENTINEL FAILOVER)"),
        );
        self.start_failover(&name, Cause::Manual, now);
        Ok(Reply::ok())
    }

    pub(super) fn flush_config(&mut self) -> Reply {
        self.persist();
        Reply::ok()
    }

    pub(super) fn simulate(&mut self, args: &[Vec<u8>]) -> Result<Reply, ErrorReply> {
        self.simulate_failure = 0;
        for arg in args {
            match arg.to_ascii_lowercase().as_slice() {
                b"crash-after-election" => self.simulate_failure |= CRASH_AFTER_ELECTION,
                b"crash-after-promotion" => self.simulate_failure |= CRASH_AFTER_PROMOTION,
                b"help" => {
                    let names = ["crash-after-election", "crash-after-promotion"];
                    return Ok(Reply::Array(names.iter().map(Reply::bulk).collect()));
                }
                _ => return Err("ERR Unknown failure simulation specified".to_owned()),
            }
        }
        Ok(Reply::ok())
    }

    pub(super) fn debug(&mut self, args: &[Vec<u8>]) -> Result<Reply, ErrorReply> {
        if args.is_empty() {
            let rows = self.periods.table().map(|(name, period)| {
                (Reply::bulk(name.to_uppercase()), Reply::bulk(period.to_string()))
            });
            return Ok(Reply::Map(rows.into()));
        }
        let mut periods = self.periods.clone();
        for pair in args.chunks(2) {
            let option = pair[0].to_ascii_lowercase();
            let mut table = periods.table();
            let row = table.iter_mut().find(|(name, _)| name.as_bytes() == option);
            let (Some((_, period)), Some(value)) = (row, pair.get(1)) else {
                let option = printable(&pair[0]);
                return Err(format!(
                    "ERR Unknown option or number of arguments for SENTINEL DEBUG '{option}'"
                ));
            };
            let Some(time) = parse_time(value) else {
                let value = printable(value);
                let option = printable(&pair[0]);
                return Err(format!(
                    "ERR Invalid argument '{value}' for SENTINEL DEBUG '{option}'"
                ));
            };
            **period = time;
        }
        self.periods = periods;
        Ok(Reply::ok())
    }
}

fn down_reply(down: bool, leader: Option<RunId>, epoch: u64) -> Reply {
    Reply::Array(vec![
        Reply::Integer(i64::from(down)),
        leader.map_or_else(|| Reply::bulk("*"), |id| Reply::bulk(id.as_str())),
        Reply::Integer(i64::try_from(epoch).unwrap_or(i64::MAX)),
    ])
}
