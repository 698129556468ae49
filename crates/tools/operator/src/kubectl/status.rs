//! The output of `kubectl redoubt status`.

use super::handle::Member;
use super::table::table;
use crate::facts::{Report, Role};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;
use std::fmt::Write;

/// The collected state of a group.
pub(super) struct Status<'a> {
    pub(super) name: &'a str,
    pub(super) namespace: &'a str,
    pub(super) kind: &'a str,
    pub(super) members: &'a [Member],
    pub(super) fenced: &'a [String],
    pub(super) lease: Option<&'a Lease>,
    /// The conditions in the status of the custom resource.
    pub(super) conditions: &'a [Value],
    pub(super) now: Timestamp,
}

impl Status<'_> {
    /// Formats the status for a terminal.
    pub(super) fn text(&self) -> String {
        let mut out = format!("{}, a {} in namespace {}\n", self.name, self.kind, self.namespace);
        for (name, value) in self.summary() {
            // Writing to a string cannot fail.
            let _ = writeln!(out, "  {name:<15}{value}");
        }
        if !self.members.is_empty() {
            let head = ["POD", "ROLE", "STATE", "BEHIND", "LAG", "VERSION", "NODE"];
            let head = head.map(str::to_owned).to_vec();
            let rows = self.members.iter().map(|member| self.row(member));
            let _ = write!(out, "\n{}", table(&[vec![head], rows.collect()].concat()));
        }
        // Most conditions describe problems, so omit those that are false and have no message.
        let is_visible = |condition: &&Value| {
            condition["status"] != "False" || condition["message"].as_str() != Some("")
        };
        let visible: Vec<&Value> = self.conditions.iter().filter(is_visible).collect();
        if !visible.is_empty() {
            let head = ["CONDITION", "STATUS", "SINCE", "MESSAGE"].map(str::to_owned).to_vec();
            let rows = visible.into_iter().map(|condition| self.condition(condition));
            let _ = write!(out, "\n{}", table(&[vec![head], rows.collect()].concat()));
        }
        for member in self.members {
            if let Err(reason) = &member.report {
                let _ = writeln!(out, "\ncannot get the status of {}: {reason}", member.name);
            }
            for (name, settings) in member.reports().flat_map(|report| {
                [("needs a restart for", &report.needs_restart), ("rejected", &report.refused)]
            }) {
                if !settings.is_empty() {
                    let _ = writeln!(out, "\n{} {name} {}", member.name, settings.join(", "));
                }
            }
        }
        out
    }

    fn summary(&self) -> Vec<(&'static str, String)> {
        let primaries: Vec<&str> = self.with_role(Role::Primary).map(|(name, _)| name).collect();
        let replicas = self.with_role(Role::Replica).count();
        let in_sync = self.with_role(Role::Replica).filter(|(_, report)| report.is_in_sync);
        let (count, lag) =
            in_sync.fold((0, 0), |(count, lag), (_, report)| (count + 1, report.lag.max(lag)));
        let primary = match &primaries[..] {
            [] => "none".to_owned(),
            all => all.join(", "),
        };
        let behind = if count == 0 { String::new() } else { format!(", at most {lag} s behind") };
        let mut lines = vec![
            ("primary", primary),
            ("in sync", format!("{count} of {replicas} replicas{behind}")),
        ];
        let spec = self.lease.and_then(|lease| lease.spec.as_ref());
        if let Some((spec, since)) = spec.and_then(|spec| Some((spec, spec.acquire_time.as_ref()?)))
        {
            let epoch = spec.lease_transitions.unwrap_or(0);
            let ago = self.age(since.0);
            let since = since.0.strftime("%Y-%m-%d %H:%M:%S UTC");
            lines.push(("last election", format!("{since}, {ago} ago, epoch {epoch}")));
        }
        lines
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = (&str, &Report)> {
        let reports = self
            .members
            .iter()
            .flat_map(|member| member.reports().map(|report| (member.name.as_str(), report)));
        reports.filter(move |(_, report)| report.role == role)
    }

    fn row(&self, member: &Member) -> Vec<String> {
        let none = || "-".to_owned();
        let report = member.reports().next();
        let role = report.map_or_else(none, |report| role(report.role));
        let version = report.map(|report| report.version.clone());
        let version = version.filter(|version| !version.is_empty()).unwrap_or_else(none);
        let replica = report.filter(|report| report.role == Role::Replica);
        // A replica's offset is comparable only with that of its own primary.
        let followed = replica.and_then(|replica| {
            let named = |name: &str| replica.primary.split('.').next() == Some(name);
            self.with_role(Role::Primary).find(|(name, _)| named(name))
        });
        let behind = replica.zip(followed).map_or_else(none, |(replica, (_, primary))| {
            bytes(primary.offset.saturating_sub(replica.offset))
        });
        let lag = replica.map_or_else(none, |replica| format!("{} s", replica.lag));
        let node = if member.node.is_empty() { none() } else { member.node.clone() };
        vec![member.name.clone(), role, self.state(member), behind, lag, version, node]
    }

    fn state(&self, member: &Member) -> String {
        let report = member.reports().next();
        if self.fenced.contains(&member.name) {
            return "fenced".to_owned();
        }
        if let Some(obstacle) = &member.obstacle {
            return obstacle.clone();
        }
        let state = match report {
            Some(report) if report.role == Role::Replica && !report.is_in_sync => "syncing",
            _ if !member.is_ready => "not ready",
            Some(report) if report.role == Role::Replica => "in sync",
            _ => "ready",
        };
        state.to_owned()
    }

    fn condition(&self, condition: &Value) -> Vec<String> {
        let text = |name: &str| condition[name].as_str().unwrap_or("-").to_owned();
        let since = text("lastTransitionTime").parse().ok();
        let since = since.map_or_else(|| "-".to_owned(), |since| self.age(since));
        vec![text("type"), text("status"), since, text("message")]
    }

    /// Formats an age as `kubectl` does, in the largest unit that gives a value of at least 2.
    fn age(&self, since: Timestamp) -> String {
        let seconds = (self.now.as_second() - since.as_second()).max(0);
        match seconds {
            0..120 => format!("{seconds}s"),
            120..7200 => format!("{}m", seconds / 60),
            7200..172_800 => format!("{}h", seconds / 3600),
            _ => format!("{}d", seconds / 86_400),
        }
    }
}

impl Member {
    /// Returns the agent's report, if it could be fetched.
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.report.iter()
    }
}

fn role(role: Role) -> String {
    let name = match role {
        Role::Unknown => "-",
        Role::Primary => "primary",
        Role::Replica => "replica",
        Role::Witness => "witness",
    };
    name.to_owned()
}

fn bytes(count: u64) -> String {
    match count {
        0..10_000 => format!("{count} B"),
        10_000..10_000_000 => format!("{} kB", count / 1000),
        _ => format!("{} MB", count / 1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::coordination::v1::LeaseSpec;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
    use serde_json::json;

    fn member(name: &str, role: Role, offset: u64) -> Member {
        let report = Report {
            role,
            offset,
            primary: "redis-1.redis-headless.default.svc".to_owned(),
            is_in_sync: true,
            version: "0.1.0".to_owned(),
            ..Report::default()
        };
        let node = format!("node-{}", &name[6..]);
        Member { name: name.to_owned(), node, is_ready: true, obstacle: None, report: Ok(report) }
    }

    #[test]
    fn status_summarizes_the_group() {
        let now: Timestamp = "2026-12-24T06:00:00Z".parse().unwrap();
        let since: Timestamp = "2026-12-24T05:50:12Z".parse().unwrap();
        let mut late = member("redis-2", Role::Replica, 900);
        late.is_ready = false;
        if let Ok(report) = &mut late.report {
            (report.is_in_sync, report.lag) = (false, 7);
            report.needs_restart = vec!["databases".to_owned()];
        }
        let mut gone = member("redis-3", Role::Unknown, 0);
        gone.report = Err("no response within 3 s".to_owned());
        gone.obstacle = Some("ImagePullBackOff".to_owned());
        let members = [
            member("redis-0", Role::Replica, 1_000),
            member("redis-1", Role::Primary, 1_200),
            late,
            gone,
        ];
        let spec = LeaseSpec {
            acquire_time: Some(MicroTime(since)),
            lease_transitions: Some(4),
            ..LeaseSpec::default()
        };
        let status = Status {
            name: "redis",
            namespace: "default",
            kind: "RedoubtCluster",
            members: &members,
            fenced: &[],
            lease: Some(&Lease { metadata: ObjectMeta::default(), spec: Some(spec) }),
            conditions: &[
                json!({
                    "type": "Ready", "status": "False", "message": "redis-3 does not run",
                    "lastTransitionTime": "2026-12-24T05:59:00Z",
                }),
                json!({ "type": "RolloutStalled", "status": "False", "message": "" }),
            ],
            now,
        };
        let desired = "\
redis, a RedoubtCluster in namespace default
  primary        redis-1
  in sync        1 of 2 replicas, at most 0 s behind
  last election  2026-12-24 05:50:12 UTC, 9m ago, epoch 4

POD       ROLE      STATE              BEHIND   LAG   VERSION   NODE
redis-0   replica   in sync            200 B    0 s   0.1.0     node-0
redis-1   primary   ready              -        -     0.1.0     node-1
redis-2   replica   syncing            300 B    7 s   0.1.0     node-2
redis-3   -         ImagePullBackOff   -        -     -         node-3

CONDITION   STATUS   SINCE   MESSAGE
Ready       False    60s     redis-3 does not run

redis-2 needs a restart for databases

cannot get the status of redis-3: no response within 3 s
";
        assert_eq!(status.text(), desired);
    }
}
