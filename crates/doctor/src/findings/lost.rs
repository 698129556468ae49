//! Servers and sentinels that others know and that do not answer.

use super::{Finding, Step};
use crate::seen::{Seen, Sentinel, Server, Silent, Watched, Why};

/// Everybody who is silent.
pub(super) fn silent(seen: &Seen, findings: &mut Vec<Finding>) {
    for silent in &seen.silent {
        let Some(evidence) = evidence(&silent.why) else { continue };
        let mut finding = Finding { evidence: vec![evidence], ..Finding::default() };
        let watching = watching(seen, silent);
        let member = seen
            .servers
            .iter()
            .flat_map(|server| &server.members)
            .find(|member| member.host == silent.at.host && member.port == silent.at.port);
        if let Why::Closed(reply) = &silent.why {
            closed(silent, reply, &mut finding);
        } else if let Why::Dropped(_) = silent.why {
            dropped(silent, &mut finding);
        } else if silent.why == Why::Busy {
            busy(silent, &mut finding);
        } else if seen.has_sentinel(&silent.at) {
            sentinel(seen, silent, &mut finding);
        } else if let Some(member) = member {
            finding.name = "node-lost";
            finding.cause = format!("node {} of the cluster is lost", silent.at);
            finding.mend.push(start_again("its data and its place come back with it"));
            finding.mend.push(Step::manage(
                "or, if it is gone for good, have the others forget it",
                format!("call {} CLUSTER FORGET {}", anybody(seen), member.id),
            ));
        } else if let Some(groups) = watching.primary {
            lost_primary(silent, &groups, &mut finding);
        } else if let Some(groups) = watching.replica {
            lost_replica(seen, silent, &groups, &mut finding);
        } else {
            unwatched(seen, silent, &mut finding);
        }
        findings.push(finding);
    }
}

/// Returns `None` for TLS problems, which have their own rule.
fn evidence(why: &Why) -> Option<String> {
    Some(match why {
        Why::Refused => "nothing listens there: its process has ended".to_owned(),
        Why::Unreachable(text) => format!("no connection comes about: {text}"),
        Why::Mute => "it takes connections and does not answer: it stands still".to_owned(),
        Why::Busy => "it runs a script, and answers BUSY to everything else".to_owned(),
        Why::Closed(text) => format!("it answers: {text}"),
        Why::Dropped(error) => format!("the port is open, but the request failed: {error}"),
        Why::Tls(_) => return None,
    })
}

type Word<'s> = (&'s Sentinel, &'s Watched);

/// The sentinels that know a silent server, by what they take it for.
struct Watching<'s> {
    primary: Option<Vec<Word<'s>>>,
    replica: Option<Vec<Word<'s>>>,
}

fn watching<'s>(seen: &'s Seen, silent: &Silent) -> Watching<'s> {
    let who = |is_so: &dyn Fn(&Watched) -> bool| {
        let all = seen.groups().into_values().flatten();
        let words: Vec<Word> = all.filter(|(_, group)| is_so(group)).collect();
        (!words.is_empty()).then_some(words)
    };
    Watching {
        primary: who(&|group| group.primary.as_ref() == Some(&silent.at)),
        replica: who(&|group| group.replicas.contains(&silent.at)),
    }
}

fn start_again(then: &str) -> Step {
    Step::by_hand(format!("start it again: {then}"))
}

/// Somebody of the cluster who answers.
fn anybody(seen: &Seen) -> String {
    seen.servers.first().map(|server| server.at().to_string()).unwrap_or_default()
}

fn dropped(silent: &Silent, finding: &mut Finding) {
    finding.name = "connection-closed";
    finding.cause = format!("{} accepts connections but sends no valid reply", silent.at);
    finding.mend = vec![
        Step::by_hand(
            "if the port uses TLS, check --tls, --cacert, --cert and --key; the server logs the cause",
        ),
        Step::by_hand(
            "if the address is a proxy or a forwarded port, check that its server is running",
        ),
    ];
}

fn closed(silent: &Silent, reply: &str, finding: &mut Finding) {
    if reply.starts_with("ERR max number of clients") {
        finding.name = "connections-full";
        finding.cause = format!("{} has no connections left", silent.at);
        finding.mend.push(Step::by_hand("close idle clients, or raise maxclients"));
        return;
    }
    finding.name = "no-access";
    finding.cause = format!("{} does not let us in", silent.at);
    let what = "give the password in REDISCLI_AUTH or by --password, and the user by --user";
    finding.mend.push(Step::by_hand(what));
}

fn busy(silent: &Silent, finding: &mut Finding) {
    finding.name = "script-blocks";
    finding.cause = format!("a script holds up {}", silent.at);
    finding.mend.push(Step::ask("end it, unless it has written", &silent.at, "SCRIPT KILL"));
}

fn sentinel(seen: &Seen, silent: &Silent, finding: &mut Finding) {
    finding.name = "sentinel-lost";
    finding.cause = format!("sentinel {} is lost", silent.at);
    finding.mend.push(start_again("it knows the others"));
    for (sentinel, group) in seen.groups().into_values().flatten() {
        if group.sentinels.contains(&silent.at) {
            finding.mend.push(forget(sentinel, group));
        }
    }
}

/// Sentinels forget nobody by themselves.
fn forget(sentinel: &Sentinel, group: &Watched) -> Step {
    let what = "or, if it is gone for good, have the sentinels forget it";
    Step::ask(what, sentinel.at(), format!("SENTINEL RESET {}", group.name))
}

/// The sentinels still name it as the primary.
fn lost_primary(silent: &Silent, groups: &[Word<'_>], finding: &mut Finding) {
    let (sentinel, group) = groups[0];
    finding.name = "primary-lost";
    finding.cause = format!("{}, the primary of {}, is lost", silent.at, group.name);
    finding.evidence.push(format!("{} takes it for {}", sentinel.at(), group.flags));
    match &group.lacks_quorum {
        Some(text) => {
            finding.evidence.push(format!("nobody can be promoted: {text}"));
            let what = "start the sentinels that are lost: together they promote a replica";
            finding.mend.push(Step::by_hand(what));
        }
        None => finding.mend.push(Step::ask(
            "the sentinels promote a replica by themselves; to have it done at once",
            sentinel.at(),
            format!("SENTINEL FAILOVER {}", group.name),
        )),
    }
}

/// It is lost, and another one is the primary.
fn lost_replica(seen: &Seen, silent: &Silent, groups: &[Word<'_>], finding: &mut Finding) {
    let group = groups[0].1;
    finding.name = "server-lost";
    finding.cause = format!("{} of {} is lost", silent.at, group.name);
    let primary = group.primary.as_ref().and_then(|at| seen.server(at));
    if let Some(primary) = primary {
        finding.cause = format!("{}, and {} is the primary", finding.cause, primary.at());
        finding.evidence.extend(promotion(primary, group));
    }
    finding.mend.push(start_again("it comes back as a replica"));
    finding.mend.extend(groups.iter().map(|(sentinel, group)| forget(sentinel, group)));
}

/// That this one has not been the primary from the beginning.
fn promotion(primary: &Server, group: &Watched) -> Option<String> {
    let was_promoted = !primary.text("master_replid2").trim_matches('0').is_empty();
    was_promoted.then(|| {
        let (at, offset) = (primary.at(), primary.text("second_repl_offset"));
        format!("{at} was promoted at offset {offset}, in epoch {}", group.epoch)
    })
}

/// No sentinel knows it: nobody promotes anybody.
fn unwatched(seen: &Seen, silent: &Silent, finding: &mut Finding) {
    finding.name = "server-lost";
    finding.cause = format!("{} does not answer", silent.at);
    finding.mend.push(start_again("the others are there"));
    let follows = |server: &&Server| server.primary().as_ref() == Some(&silent.at);
    let mut replicas: Vec<&Server> = seen.servers.iter().filter(follows).collect();
    replicas.sort_by_key(|server| server.number("slave_repl_offset"));
    let Some(best) = replicas.pop() else { return };
    finding.name = "primary-lost";
    finding.cause = format!("{}, a primary that no sentinel watches, is lost", silent.at);
    let holds = best.text("slave_repl_offset");
    finding.evidence.push(format!("{} holds most of its data, up to {holds}", best.at()));
    let what = "or, if it does not come back soon, promote the one that holds most";
    finding.mend.push(Step::ask(what, best.at(), "REPLICAOF NO ONE"));
    for replica in replicas {
        let words = format!("REPLICAOF {}", best.at().words());
        finding.mend.push(Step::ask("and have the others follow it", replica.at(), words));
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, words};
    use super::*;
    use crate::seen::tests::{at, group, primary, watched};

    /// The same without whoever is at `port`.
    fn without(mut seen: Seen, port: u16) -> Seen {
        seen.servers.retain(|server| *server.at() != at(port));
        seen.sentinels.retain(|sentinel| *sentinel.at() != at(port));
        seen.silent.push(Silent { at: at(port), why: Why::Refused });
        seen
    }

    #[test]
    fn whoever_is_lost_is_named_by_what_it_is_for_the_others() {
        for (seen, port, name, expected) in [
            (watched(), 1, "primary-lost", &["11: SENTINEL FAILOVER g"][..]),
            (
                watched(),
                2,
                "server-lost",
                &["11: SENTINEL RESET g", "12: SENTINEL RESET g", "13: SENTINEL RESET g"],
            ),
            (watched(), 11, "sentinel-lost", &["12: SENTINEL RESET g", "13: SENTINEL RESET g"]),
            (group(), 1, "primary-lost", &["3: REPLICAOF NO ONE", "2: REPLICAOF 10.0.0.1 3"]),
            (group(), 3, "server-lost", &[]),
        ] {
            let findings = found(silent, &without(seen, port));
            assert_eq!(findings.len(), 1, "{port}");
            assert_eq!(findings[0].name, name, "{port}");
            assert_eq!(words(&findings[0]), expected, "{port}");
        }
    }

    #[test]
    fn a_failover_that_nobody_can_decide_is_told() {
        let mut seen = without(watched(), 1);
        for sentinel in &mut seen.sentinels {
            sentinel.groups[0].lacks_quorum = Some("NOQUORUM 1 usable Sentinels.".to_owned());
        }
        let findings = found(silent, &seen);
        assert!(findings[0].evidence.iter().any(|text| text.contains("NOQUORUM")), "{findings:?}");
        assert_eq!(words(&findings[0]), [""; 0]);
    }

    #[test]
    fn the_one_that_took_its_place_is_named() {
        let mut seen = without(watched(), 1);
        let promoted = "master_replid2:5cce5a0b\r\nsecond_repl_offset:4711";
        seen.servers[0] = primary(2, promoted, &[3]);
        for sentinel in &mut seen.sentinels {
            let group = &mut sentinel.groups[0];
            (group.primary, group.replicas, group.epoch) = (Some(at(2)), vec![at(1), at(3)], 1);
        }
        let findings = found(silent, &seen);
        assert_eq!(findings[0].cause, "10.0.0.1:1 of g is lost, and 10.0.0.1:2 is the primary");
        let evidence = "10.0.0.1:2 was promoted at offset 4711, in epoch 1";
        assert_eq!(findings[0].evidence[1], evidence);
    }

    #[test]
    fn one_that_is_there_and_tells_us_nothing_is_not_lost() {
        for (why, name, expected) in [
            (Why::Busy, "script-blocks", &["1: SCRIPT KILL"][..]),
            (Why::Closed("NOAUTH Authentication required.".to_owned()), "no-access", &[]),
            (Why::Closed("ERR max number of clients reached".to_owned()), "connections-full", &[]),
            (Why::Dropped("server closed the connection".to_owned()), "connection-closed", &[]),
        ] {
            let mut seen = without(watched(), 1);
            seen.silent[0].why = why;
            let findings = found(silent, &seen);
            assert_eq!(findings[0].name, name);
            assert_eq!(words(&findings[0]), expected);
        }
    }
}
