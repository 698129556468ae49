//! Tests the logins that only a failover would use. An established connection outlives its password and its permissions, so
//! a working group proves nothing about them.

use crate::doctor::topology::{MonitoredGroup, Sentinel, Server, Topology};
use crate::doctor::visit::{HELLO_CHANNEL, TIMEOUT};
use base::HostPort;
use client::{ClientError, ConnectionConfig, PARALLEL_MAX, QueryError};
use resp::Value;
use std::collections::BTreeMap;

/// A command, after the ACL rule that permits it.
type Permission = (&'static str, &'static [&'static str]);

/// The commands without which a sentinel completes no failover.
const FAILOVER_COMMANDS: [Permission; 5] = [
    ("+info", &["INFO"]),
    ("+publish allchannels", &["PUBLISH", HELLO_CHANNEL, ""]),
    ("+multi", &["MULTI"]),
    ("+slaveof", &["SLAVEOF", "NO", "ONE"]),
    ("+exec", &["EXEC"]),
];
/// The commands without which a replica cannot connect.
const REPLICATION_COMMANDS: [Permission; 1] = [("+psync", &["PSYNC", "?", "-1"])];

/// The logins that one server would reject.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectedLogins {
    /// The servers that could not replicate from it, each with the cause.
    pub(crate) replicas: Vec<(HostPort, String)>,
    /// The sentinels whose password it no longer has, each with the name of the group.
    pub(crate) sentinels: Vec<(HostPort, String)>,
    /// The users of the sentinels, each with an ACL rule that it lacks for a failover.
    pub(crate) missing_permissions: Vec<(String, &'static str)>,
}

/// The settings with which a server logs in to its primary.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReplicaLogin<'s> {
    user: &'s str,
    password: &'s str,
    /// Redoubt also accepts a primary that requires no password.
    is_optional: bool,
}

/// The tests of one server.
struct Tests<'t> {
    connector: &'t ConnectionConfig,
    topology: &'t Topology,
    server: &'t Server,
    rejected: RejectedLogins,
    /// The tests that were not possible, each with its error.
    skipped: Vec<String>,
}

/// Records the logins that each server would reject.
pub(crate) fn test(connector: &ConnectionConfig, topology: &mut Topology) {
    let results = base::thread::map("logins", PARALLEL_MAX, &topology.servers, |server| {
        let rejected = RejectedLogins::default();
        let mut tests = Tests { connector, topology, server, rejected, skipped: Vec::new() };
        let results = [tests.replicas(), tests.sentinel_permissions(), tests.sentinel_passwords()];
        tests.skipped.extend(results.into_iter().filter_map(Result::err));
        (tests.rejected, tests.skipped)
    });
    for (server, (rejected, skipped)) in topology.servers.iter_mut().zip(results) {
        server.rejected_logins = rejected;
        server.rejections.extend(skipped);
    }
}

impl Tests<'_> {
    /// Logs in as each other server of the group would after the promotion of this one.
    fn replicas(&mut self) -> Result<(), String> {
        let server = self.server;
        if !server.is_primary() && !server.is_promotable() {
            return Ok(());
        }
        let Some(primary) = self.topology.upstream(server).pop() else { return Ok(()) };
        let group = [primary].into_iter().chain(self.topology.replicas_of(primary));
        let mut by_login: BTreeMap<ReplicaLogin<'_>, Vec<&HostPort>> = BTreeMap::new();
        for other in group.filter(|other| other.at() != server.at()) {
            if let Some(login) = ReplicaLogin::to_test(other, server) {
                by_login.entry(login).or_default().push(other.at());
            }
        }
        for (login, others) in by_login {
            if let Some(cause) = self.rejection(&login)? {
                let rejected = others.into_iter().map(|at| (at.clone(), cause.clone()));
                self.rejected.replicas.extend(rejected);
            }
        }
        Ok(())
    }

    /// Returns why a replica with `login` could not connect, unless it could.
    fn rejection(&self, login: &ReplicaLogin<'_>) -> Result<Option<String>, String> {
        let user = Some(login.user).filter(|user| !user.is_empty());
        let attempt = || {
            let mut client = self.connector.connect_anonymously(self.server.at(), TIMEOUT)?;
            match login.password {
                "" => {}
                password if login.is_optional => client.log_in(user, password)?,
                password => client.auth(user, password)?,
            }
            client.call(&["PING"])
        };
        match attempt() {
            Err(ClientError::Refused(text)) => Ok(Some(text)),
            Err(error) => Err(format!("the login with masterauth failed: {error}")),
            Ok(reply) if reply.as_error().is_some_and(|text| text.starts_with("NOAUTH")) => {
                Ok(Some("it requires a password".to_owned()))
            }
            Ok(_) => {
                let Some(user) = user else { return Ok(None) };
                let missing = self.missing(user, &REPLICATION_COMMANDS)?;
                Ok(missing.first().map(|rule| format!("the user {user} lacks {rule}")))
            }
        }
    }

    fn sentinel_permissions(&mut self) -> Result<(), String> {
        for user in &self.server.sentinel_users {
            let missing = self.missing(user, &FAILOVER_COMMANDS)?;
            let missing = missing.into_iter().map(|rule| (user.clone(), rule));
            self.rejected.missing_permissions.extend(missing);
        }
        Ok(())
    }

    /// Returns the rules of those `permissions` that `user` does not have, without running any of the commands.
    fn missing(&self, user: &str, permissions: &[Permission]) -> Result<Vec<&'static str>, String> {
        let mut missing = Vec::new();
        for (rule, command) in permissions {
            let request = [&["ACL", "DRYRUN", user], *command].concat();
            let reply = self.connector.query(self.server.at(), &request);
            if !reply.map_err(|error| format!("ACL DRYRUN failed: {error}"))?.is_status("OK") {
                missing.push(*rule);
            }
        }
        Ok(missing)
    }

    /// Asks each sentinel whether it has one of the current passwords of its user. No command reveals its password.
    fn sentinel_passwords(&mut self) -> Result<(), String> {
        for user in &self.server.sentinel_users {
            let hashes = self.password_hashes(user)?;
            let views = self.topology.groups().into_values().flatten();
            let views = views.filter(|(_, group)| group.lists(self.server) && !hashes.is_empty());
            for (sentinel, group) in views {
                let has_password = self.has_password(sentinel, group, user, &hashes);
                if !has_password.map_err(|error| format!("SENTINEL CKAUTH failed: {error}"))? {
                    self.rejected.sentinels.push((sentinel.at().clone(), group.name.clone()));
                }
            }
        }
        Ok(())
    }

    /// Returns the hashes of the passwords of `user`. It has none with `nopass`, or if a certificate authenticates it.
    fn password_hashes(&self, user: &str) -> Result<Vec<String>, String> {
        let reply = self.connector.query(self.server.at(), &["ACL", "GETUSER", user]);
        let reply = reply.map_err(|error| format!("ACL GETUSER failed: {error}"))?;
        let fields = reply.as_pairs().unwrap_or_default();
        let passwords = fields.into_iter().find(|(name, _)| name.as_bytes() == Some(b"passwords"));
        let hashes = passwords.and_then(|(_, hashes)| hashes.as_array()).unwrap_or_default();
        Ok(hashes.iter().filter_map(|hash| Some(hash.as_text()?.into_owned())).collect())
    }

    fn has_password(
        &self,
        sentinel: &Sentinel,
        group: &MonitoredGroup,
        user: &str,
        hashes: &[String],
    ) -> Result<bool, QueryError> {
        let mut request = vec!["SENTINEL", "CKAUTH", &group.name, user];
        request.extend(hashes.iter().map(String::as_str));
        let reply = self.connector.for_sentinels().query(sentinel.at(), &request)?;
        Ok(reply != Value::Integer(0))
    }
}

impl<'s> ReplicaLogin<'s> {
    /// Returns the login of `replica` on `primary`, unless it cannot be tested or another rule reports its failure.
    fn to_test(replica: &'s Server, primary: &Server) -> Option<ReplicaLogin<'s>> {
        let password = replica.settings.get("masterauth")?;
        let is_binary = password.contains(char::REPLACEMENT_CHARACTER);
        let uses_certificate = !["", "off"].contains(&primary.setting("tls-auth-clients-user"));
        let requires_password = !primary.setting("requirepass").is_empty();
        let is_cut_off = replica.text("master_link_status") == "down";
        if is_binary || is_cut_off || password.is_empty() && (uses_certificate || requires_password)
        {
            return None;
        }
        let is_optional = !replica.text("redoubt_version").is_empty();
        Some(ReplicaLogin { user: replica.setting("masteruser"), password, is_optional })
    }
}
