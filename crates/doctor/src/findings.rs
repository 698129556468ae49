//! What can be wrong: a table of rules, each of which looks at what was seen and nothing else.
//!
//! A rule is silent about what is healthy, and about what it cannot know. What a finding proposes leaves nothing for the
//! same rule to find.

mod cluster;
mod lost;
mod memory;
mod migration;
mod sentinels;
mod settings;
mod slow;
mod split;
mod syncs;
mod tls;

use crate::seen::{Seen, Server};
use base::HostPort;

/// Something that is wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Finding {
    /// What programs know it by.
    pub(crate) name: &'static str,
    pub(crate) cause: String,
    /// By what one can tell.
    pub(crate) evidence: Vec<String>,
    /// What mends it, in this order.
    pub(crate) mend: Vec<Step>,
}

/// One step of a remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// What it does.
    pub(crate) what: String,
    /// How it is done, if a command can do it.
    pub(crate) order: Option<Order>,
}

/// A command of the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// These words, for the server or sentinel there.
    To(HostPort, String),
    /// `--cluster` with these words.
    Manage(String),
}

impl Step {
    /// A step that no command can do.
    fn by_hand(what: impl Into<String>) -> Step {
        Step { what: what.into(), order: None }
    }

    fn ask(what: impl Into<String>, to: &HostPort, words: impl Into<String>) -> Step {
        Step { what: what.into(), order: Some(Order::To(to.clone(), words.into())) }
    }

    fn manage(what: impl Into<String>, words: impl Into<String>) -> Step {
        Step { what: what.into(), order: Some(Order::Manage(words.into())) }
    }
}

/// Looks for one kind of finding.
type Rule = fn(&Seen, &mut Vec<Finding>);

/// The worst first.
const RULES: &[Rule] = &[
    split::two_primaries,
    tls::mismatch,
    lost::silent,
    cluster::slots,
    cluster::bare_primaries,
    sentinels::no_quorum,
    sentinels::disagreement,
    sentinels::too_few,
    sentinels::nobody_to_promote,
    migration::apply_errors,
    migration::repeated_full_syncs,
    migration::full_syncs_of_absent_replica,
    migration::dropped_keys,
    syncs::endless,
    syncs::storm,
    syncs::broken_link,
    memory::full,
    memory::no_limit,
    memory::fragmented,
    slow::commands,
    settings::unwritable_primary,
    settings::failed_saves,
    settings::missing_password,
    settings::writable_replica,
    settings::smaller_replica,
    settings::connections,
    migration::opaque_data,
];

/// Everything that is wrong with what was seen.
pub(crate) fn all(seen: &Seen) -> Vec<Finding> {
    let mut findings = Vec::new();
    for rule in RULES {
        rule(seen, &mut findings);
    }
    findings
}

/// Sets `name` at each of `servers`, and keeps it where there is a file for that.
fn set<'s>(
    what: &str,
    servers: impl IntoIterator<Item = &'s Server>,
    name: &str,
    value: &str,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for server in servers {
        steps.push(Step::ask(what, server.at(), format!("CONFIG SET {name} {value}")));
        if !server.text("config_file").is_empty() {
            steps.push(Step::ask("keep that over a restart", server.at(), "CONFIG REWRITE"));
        }
    }
    steps
}

/// A primary and whoever follows it.
fn group<'s>(seen: &'s Seen, primary: &'s Server) -> Vec<&'s Server> {
    [primary].into_iter().chain(seen.followers(primary)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seen::tests::{group, watched};

    /// What `rule` finds, by name.
    pub(super) fn names(rule: Rule, seen: &Seen) -> Vec<&'static str> {
        found(rule, seen).iter().map(|finding| finding.name).collect()
    }

    pub(super) fn found(rule: Rule, seen: &Seen) -> Vec<Finding> {
        let mut findings = Vec::new();
        rule(seen, &mut findings);
        findings
    }

    /// The words of every command that is proposed.
    pub(super) fn words(finding: &Finding) -> Vec<String> {
        let orders = finding.mend.iter().filter_map(|step| step.order.as_ref());
        let words = orders.map(|order| match order {
            Order::To(to, words) => format!("{}: {words}", to.port),
            Order::Manage(words) => format!("--cluster {words}"),
        });
        words.collect()
    }

    #[test]
    fn nothing_is_wrong_with_a_healthy_group() {
        assert_eq!(all(&group()), []);
        assert_eq!(all(&watched()), []);
    }
}
