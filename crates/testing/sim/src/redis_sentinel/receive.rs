//! Processing of replies, hellos and commands in the model of Redis Sentinel.

use super::failover::Step;
use super::{
    INFO_PERIOD, Instance, InstanceId, PUBLISH_PERIOD, ReconfigState, RedisSentinel, RequestKind,
};
use crate::setup::GROUP;
use base::{HostPort, Millis, RunId};
use sentinel::{Action, ClientId, HELLO_CHANNEL, Hello, LinkId, Reply};
use std::collections::btree_map::Entry;

impl RedisSentinel {
    pub(crate) fn handle_connected(&mut self, now: Millis, link: LinkId) {
        let Some(instance_id) = self.links.get(&link).cloned() else { return };
        let Some(known) = self.known.get_mut(&instance_id) else { return };
        let is_command = known.command.id == Some(link);
        let opened = if is_command { &mut known.command } else { &mut known.channel };
        (opened.is_up, opened.since, opened.last_received) = (true, now, now);
        if is_command {
            self.ping(&instance_id, now);
        } else {
            let command = ["SUBSCRIBE", HELLO_CHANNEL].map(|word| word.as_bytes().to_vec());
            self.actions.push_back(Action::Send { link, command: command.into() });
        }
    }

    pub(crate) fn handle_closed(&mut self, link: LinkId) {
        self.lose(link);
    }

    pub(crate) fn handle_reply(&mut self, now: Millis, link: LinkId, reply: &Reply) {
        let Some(instance_id) = self.links.get(&link).cloned() else { return };
        let Some(known) = self.known.get_mut(&instance_id) else { return };
        if known.command.id != Some(link) {
            known.channel.last_received = now;
            if let Reply::Array(items) = reply
                && let [_, _, text] = items.as_slice()
                && let Some(hello) = text.as_bytes().and_then(|text| Hello::parse(text, false))
            {
                self.handle_hello(now, &hello);
            }
            return;
        }
        match known.pending.pop_front() {
            Some(RequestKind::Ping) => {
                known.ponged = now;
                let serves = |text: &str| {
                    ["PONG", "LOADING", "MASTERDOWN"].iter().any(|word| text.starts_with(word))
                };
                if reply.as_text().is_some_and(serves) {
                    (known.available, known.unanswered) = (now, None);
                }
            }
            Some(RequestKind::Info) => {
                if let Some(text) = reply.as_text() {
                    self.informed(now, &instance_id, text);
                }
            }
            Some(RequestKind::IsDown) => {
                let Reply::Array(items) = reply else { return };
                let [down, leader, epoch] = items.as_slice() else { return };
                known.answered = now;
                known.reports_down = down.as_integer() == Some(1);
                let epoch = epoch.as_integer().and_then(|epoch| u64::try_from(epoch).ok());
                known.vote = leader.as_bytes().and_then(RunId::parse).zip(epoch).or(known.vote);
            }
            Some(RequestKind::Other) | None => {}
        }
    }

    /// Processes a server's INFO reply.
    fn informed(&mut self, now: Millis, instance_id: &InstanceId, text: &str) {
        let field =
            |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let number = |name: &str| field(name).and_then(|value| value.parse::<u64>().ok());
        let reports_primary = field("role") == Some("master");
        let Some(known) = self.known.get_mut(instance_id) else { return };
        known.informed = Some(now);
        field("run_id").unwrap_or_default().clone_into(&mut known.run_id);
        if known.reports_primary != reports_primary {
            (known.reports_primary, known.role_since) = (reports_primary, now);
        }
        if !reports_primary {
            let follows = field("master_host")
                .zip(number("master_port"))
                .map(|(host, port)| HostPort::new(host, u16::try_from(port).unwrap_or(0)));
            if known.follows.as_ref().map(|(at, _)| at) != follows.as_ref() {
                known.follows = follows.map(|at| (at, now));
            }
            known.is_linked = field("master_link_status") == Some("up");
            let seconds = number("master_link_down_since_seconds").unwrap_or(0);
            known.unlinked_for = Millis(seconds * 1_000);
            known.priority = number("slave_priority").unwrap_or(100);
            known.offset = number("slave_repl_offset").unwrap_or(0);
        } else if *instance_id == InstanceId::Primary {
            self.note_replicas(now, text);
        }
        if !self.is_tilted(now) && matches!(instance_id, InstanceId::Replica(_)) {
            self.compare(now, instance_id);
        }
    }

    fn note_replicas(&mut self, now: Millis, text: &str) {
        let rows = text.lines().filter(|line| line.starts_with("slave") && line.contains(":ip="));
        let address = |row: &str| {
            let value = |name: &str| row.split([':', ',']).find_map(|item| item.strip_prefix(name));
            Some(HostPort::new(value("ip=")?, value("port=")?.parse().ok()?))
        };
        for address in rows.filter_map(address) {
            let instance_id = InstanceId::Replica(address.clone());
            if let Entry::Vacant(entry) = self.known.entry(instance_id) {
                entry.insert(Instance::new(address, false, now));
                self.save();
            }
        }
    }

    /// Acts on the role that a replica reports: completes a promotion or reconfiguration, or corrects a misconfigured
    /// replica.
    fn compare(&mut self, now: Millis, instance_id: &InstanceId) {
        let Some(primary) = self.known.get(&InstanceId::Primary).map(|known| known.address.clone())
        else {
            return;
        };
        let promoted = self.failover.as_ref().and_then(|failover| failover.promoted.clone());
        let step = self.failover.as_ref().map(|failover| failover.step);
        let is_sane = self.is_sane(now);
        let Some(known) = self.known.get_mut(instance_id) else { return };
        let is_promoted = promoted.as_ref() == Some(&known.address);
        if let (Some((followed, _)), Some(promoted)) = (&known.follows, &promoted)
            && followed == promoted
        {
            match known.reconfig {
                ReconfigState::Sent(_) => known.reconfig = ReconfigState::InProgress,
                ReconfigState::InProgress if known.is_linked => {
                    known.reconfig = ReconfigState::Done;
                }
                _ => {}
            }
        }
        if known.reports_primary && is_promoted {
            if step == Some(Step::WaitPromotion) {
                self.promoted(now);
            }
            return;
        }
        let steady = |span: Millis| {
            known.down.is_none() && known.was_down.is_none_or(|at| now.since(at) > span)
        };
        let hello_periods = Millis(PUBLISH_PERIOD.0 * 4);
        let timeout = self.settings.failover_timeout;
        let is_stray = match &known.follows {
            _ if known.reports_primary => {
                steady(hello_periods) && now.since(known.role_since) > hello_periods
            }
            Some((followed, since)) => {
                *followed != primary && steady(timeout) && now.since(*since) > timeout
            }
            None => false,
        };
        if is_stray && is_sane {
            self.order(instance_id, Some(&primary));
        }
    }

    /// Returns whether the primary is healthy and has recently reported the primary role.
    fn is_sane(&self, now: Millis) -> bool {
        let fresh = Millis(INFO_PERIOD.0 * 2);
        let primary = self.known.get(&InstanceId::Primary);
        !self.is_down
            && primary.is_some_and(|known| {
                known.reports_primary
                    && known.down.is_none()
                    && known.informed.is_some_and(|at| now.since(at) < fresh)
            })
    }

    /// Processes a hello from another sentinel.
    fn handle_hello(&mut self, now: Millis, hello: &Hello) {
        if hello.id == self.id || hello.group != GROUP {
            return;
        }
        let instance_id = InstanceId::Sentinel(hello.id);
        if self.known.get(&instance_id).is_none_or(|known| known.address != hello.sender) {
            // The previous sentinel at this address still counts as a voter, although it is never reached again.
            let is_old = |(other, known): &(&InstanceId, &mut Instance)| {
                **other == instance_id
                    || matches!(other, InstanceId::Sentinel(_)) && known.address == hello.sender
            };
            let mut left = Vec::new();
            for (_, known) in self.known.iter_mut().filter(is_old) {
                known.address.port = 0;
                left.extend(known.command.id);
            }
            for link in left {
                self.close_link(link);
            }
            self.known.insert(instance_id, Instance::new(hello.sender.clone(), false, now));
            self.save();
        }
        self.adopt_epoch(hello.current_epoch);
        if hello.config_epoch > self.config_epoch {
            self.config_epoch = hello.config_epoch;
            let primary = self.known.get(&InstanceId::Primary).map(|known| &known.address);
            if primary != Some(&hello.primary) {
                self.switch(now, &hello.primary);
            }
        }
    }

    /// Runs a command from a client or another sentinel.
    pub(crate) fn handle_command(&mut self, now: Millis, client: ClientId, args: &[Vec<u8>]) {
        let words: Vec<&str> =
            args.iter().map(|word| std::str::from_utf8(word).unwrap_or_default()).collect();
        let reply = match words.as_slice() {
            ["PING"] => Reply::Status("PONG".to_owned()),
            ["PUBLISH", _, text] => {
                if let Some(hello) = Hello::parse(text.as_bytes(), false) {
                    self.handle_hello(now, &hello);
                }
                Reply::Integer(1)
            }
            ["SENTINEL", word, host, port, epoch, candidate]
                if word.eq_ignore_ascii_case("is-master-down-by-addr") =>
            {
                self.is_down_for(now, host, port, (epoch, candidate))
            }
            ["SENTINEL", word, _] if word.eq_ignore_ascii_case("get-master-addr-by-name") => {
                let (primary, _) = self.primary();
                let port = primary.port.to_string();
                Reply::Array(vec![Reply::bulk(primary.host), Reply::bulk(port)])
            }
            ["SENTINEL", word, _] if word.eq_ignore_ascii_case("master") => self.row(),
            _ => Reply::Error("ERR unknown command".to_owned()),
        };
        self.actions.push_back(Action::Reply { client, reply, needs_persist: false });
    }

    fn is_down_for(
        &mut self,
        now: Millis,
        host: &str,
        port: &str,
        vote_request: (&str, &str),
    ) -> Reply {
        let none = |down: bool| {
            Reply::Array(vec![Reply::Integer(i64::from(down)), Reply::bulk("*"), Reply::Integer(0)])
        };
        let Some(primary) = self.known.get(&InstanceId::Primary) else { return none(false) };
        if primary.address.host != host || primary.address.port.to_string() != port {
            return none(false);
        }
        let is_down = primary.down.is_some() && !self.is_tilted(now);
        let candidate =
            RunId::parse(vote_request.1.as_bytes()).zip(vote_request.0.parse::<u64>().ok());
        let Some((candidate, epoch)) = candidate else { return none(is_down) };
        let Some(leader) = self.vote(now, epoch, candidate) else { return none(is_down) };
        Reply::Array(vec![
            Reply::Integer(i64::from(is_down)),
            Reply::bulk(leader.as_str()),
            Reply::Integer(i64::try_from(self.leader_epoch).unwrap_or(i64::MAX)),
        ])
    }

    /// Builds the SENTINEL MASTER fields that a starting node reads.
    fn row(&self) -> Reply {
        // Until the failover ends, Redis reports the old address with the new epoch.
        let Some(primary) = self.known.get(&InstanceId::Primary) else { return Reply::Null };
        let step = self.failover.as_ref().map(|failover| failover.step);
        let mut flags = "master".to_owned();
        if primary.down.is_some() {
            flags += ",s_down";
        }
        if self.is_down {
            flags += ",o_down";
        }
        if self.failover.is_some() {
            flags += ",failover_in_progress";
        }
        let rows = [
            ("name", GROUP.to_owned()),
            ("ip", primary.address.host.clone()),
            ("port", primary.address.port.to_string()),
            ("flags", flags),
            ("failover-state", step.map_or("none", Step::word).to_owned()),
            ("config-epoch", self.config_epoch.to_string()),
            ("down-after-milliseconds", self.settings.down_after.to_string()),
            ("failover-timeout", self.settings.failover_timeout.to_string()),
        ];
        Reply::Array(
            rows.iter().flat_map(|(name, value)| [Reply::bulk(name), Reply::bulk(value)]).collect(),
        )
    }
}
