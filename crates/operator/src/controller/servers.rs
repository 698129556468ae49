//! What servers are asked and told in their own protocol: nodes of a cluster, and primaries that have to hand over.

use super::Failure;
use crate::facts::INTERNAL_USER;
use crate::plan::{Order, View};
use base::HostPort;
use std::time::Duration;
use wireclient::tls::Connector;
use wireclient::{Address, Client, ClientError, member};

/// How long a server may take to answer.
const ANSWER: Duration = Duration::from_secs(2);
/// How long a primary tries to hand its role over.
const HANDOVER_MS: &str = "10000";

/// Where a server is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spot {
    /// Its address, which changes.
    pub address: String,
    /// Its name, which its certificate has.
    pub host: String,
}

/// How the servers of a group are reached.
#[derive(Clone)]
pub struct Servers {
    /// Their port.
    pub port: u16,
    /// The password of the internal user. Servers of other operators and earlier releases do not have that user.
    pub internal_password: String,
    /// The passwords of the default user: the one that there is to be, and the one that servers may still have.
    pub passwords: Vec<String>,
    /// If connections are encrypted.
    pub connector: Option<Connector>,
}

impl Servers {
    fn connect(&self, to: &Spot) -> Result<Client, ClientError> {
        let address = Address::Tcp(HostPort::new(to.address.clone(), self.port));
        let tls = self.connector.as_ref().map(|connector| (connector, Some(to.host.as_str())));
        let mut client = Client::connect_over(&address, ANSWER, tls)?;
        match client.log_in(Some(INTERNAL_USER), &self.internal_password) {
            Err(ClientError::Refused(_)) => {}
            other => return other.map(|()| client),
        }
        let mut answer = Ok(());
        for password in &self.passwords {
            answer = client.log_in(None, password);
            if !matches!(answer, Err(ClientError::Refused(_))) {
                break;
            }
        }
        answer.map(|()| client)
    }

    /// What a node says of its cluster; `None` if it does not answer, or is in none.
    pub fn view(&self, of: &Spot) -> Option<View> {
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
        let keys = client.call(&["DBSIZE"]).ok()?.as_integer()?;
        let keys = u64::try_from(keys).unwrap_or(0);
        Some(View { me: mine.into_iter().next()?, others, is_moving, keys })
    }

    /// How many replicas a primary has, and where its stream ends; `None` if it does not answer, or leads nobody.
    pub fn leads(&self, at: &Spot) -> Option<(usize, i64)> {
        let role = self.connect(at).and_then(|mut client| client.call(&["ROLE"])).ok()?;
        let [role, offset, replicas] = role.as_array()? else { return None };
        let is_primary = role.as_text().as_deref() == Some("master");
        is_primary.then_some((replicas.as_array()?.len(), offset.as_integer()?))
    }

    /// Says `words`; a refusal that has one of `known` in it means that it was said before.
    fn say(&self, to: &Spot, words: &[String], known: &[&str]) -> Result<(), Failure> {
        let answer = self.connect(to).and_then(|mut client| client.call(words));
        let failed =
            |error: &str| Failure::Server(format!("{}: {}: {error}", to.host, words.join(" ")));
        let answer = answer.map_err(|error| failed(&error.to_string()))?;
        match answer.as_error() {
            Some(error) if !known.iter().any(|known| error.contains(known)) => Err(failed(&error)),
            _ => Ok(()),
        }
    }

    /// Does what an order says. `spot` tells where a pod is.
    ///
    /// # Errors
    /// A server refuses, or does not answer.
    pub fn obey(&self, order: &Order, spot: impl Fn(&str) -> Option<Spot>) -> Result<(), Failure> {
        let spot =
            |pod: &str| spot(pod).ok_or_else(|| Failure::Server(format!("{pod} has no address")));
        let cluster = |rest: &[&str]| -> Vec<String> {
            ["CLUSTER"].iter().chain(rest).map(|word| (*word).to_owned()).collect()
        };
        let ranges = |slots: &[(u16, u16)]| -> Vec<String> {
            slots.iter().flat_map(|(first, last)| [first.to_string(), last.to_string()]).collect()
        };
        match order {
            Order::Take { at, epoch, slots } => {
                let at = spot(at)?;
                if *epoch > 0 {
                    let words = cluster(&["SET-CONFIG-EPOCH", &epoch.to_string()]);
                    self.say(&at, &words, &["already non-zero", "does not know any other node"])?;
                }
                let words = [cluster(&["ADDSLOTSRANGE"]), ranges(slots)].concat();
                self.say(&at, &words, &[])
            }
            Order::Meet { at, whom } => {
                let at = spot(at)?;
                for pod in whom {
                    let words = cluster(&["MEET", &spot(pod)?.address, &self.port.to_string()]);
                    self.say(&at, &words, &[])?;
                }
                Ok(())
            }
            Order::Follow { at, primary } => {
                self.say(&spot(at)?, &cluster(&["REPLICATE", primary]), &[])
            }
            Order::Move { from, to, slots } => {
                let (slots, to) = (ranges(slots), cluster(&["NODE", to])[1..].to_vec());
                let words = [cluster(&["MIGRATESLOTS", "SLOTSRANGE"]), slots, to].concat();
                self.say(&spot(from)?, &words, &[])
            }
            Order::Forget { at, id } => {
                for pod in at {
                    self.say(&spot(pod)?, &cluster(&["FORGET", id]), &["Unknown node"])?;
                }
                Ok(())
            }
        }
    }

    /// Lets a replica of a cluster take over from its primary.
    ///
    /// # Errors
    /// It refuses, or does not answer.
    pub fn take_over(&self, at: &Spot) -> Result<(), Failure> {
        // It leads already.
        let known = ["You should send CLUSTER FAILOVER to a replica"];
        self.say(at, &["CLUSTER".to_owned(), "FAILOVER".to_owned()], &known)
    }

    /// Lets a primary hand its role over to one of its replicas, which it knows by a name of its own.
    ///
    /// # Errors
    /// It refuses, does not answer, or does not know the replica.
    pub fn hand_over(&self, from: &Spot, to: &Spot) -> Result<(), Failure> {
        let failed = |error: String| Failure::Server(format!("{}: {error}", from.host));
        let role = self.connect(from).and_then(|mut client| client.call(&["ROLE"]));
        let role = role.map_err(|error| failed(error.to_string()))?;
        let replicas = role.as_array().and_then(|role| role.get(2)?.as_array()).unwrap_or_default();
        let known = replicas.iter().find_map(|replica| {
            let replica = replica.as_array()?;
            let (host, port) = (replica.first()?.as_text()?, replica.get(1)?.as_text()?);
            let is_it = *host == to.address || is_name_of(&host, &to.host);
            is_it.then(|| (host.into_owned(), port.into_owned()))
        });
        let (host, port) =
            known.ok_or_else(|| failed(format!("{} does not replicate it", to.host)))?;
        let words = ["FAILOVER", "TO", &host, &port, "TIMEOUT", HANDOVER_MS].map(str::to_owned);
        self.say(from, &words, &["already in progress"])
    }
}

/// Whether both are names of one host, of which one may be longer: `db-0.db.shop.svc` and
/// `db-0.db.shop.svc.cluster.local`.
fn is_name_of(one: &str, other: &str) -> bool {
    let (short, long) = if one.len() < other.len() { (one, other) } else { (other, one) };
    !short.is_empty()
        && long.strip_prefix(short).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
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
}
