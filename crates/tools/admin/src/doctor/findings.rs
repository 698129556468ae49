//! The table of diagnostic rules. Each rule is a pure function of the observed topology.
//!
//! A rule reports nothing if the system is healthy or the data it needs is unavailable. Applying the proposed fix must
//! clear the finding.

mod candidates;
mod cluster;
mod cross_region;
mod encryption;
mod kept_files;
mod lossless;
mod memory;
mod migration;
mod no_primary;
mod replicas;
mod search;
mod sentinels;
mod settings;
mod slow;
mod split_brain;
mod syncs;
mod tier;
mod tls;
mod unreachable;
mod zones;

use crate::doctor::topology::{Server, Topology};
use base::HostPort;

/// A detected problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The stable identifier used in JSON output.
    pub(crate) name: &'static str,
    pub(crate) cause: String,
    /// The observations that support the finding.
    pub(crate) evidence: Vec<String>,
    /// The steps that fix the problem, in order.
    pub(crate) fix: Vec<Step>,
}

/// One step of a fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The description of the step.
    pub(crate) description: String,
    /// The command that performs the step, if there is one.
    pub(crate) command: Option<CliCommand>,
}

/// An invocation of `redoubt cli`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CliCommand {
    /// Arguments for the server or sentinel at this address.
    To(HostPort, String),
    /// Arguments for `--cluster`.
    Manage(String),
}

impl Step {
    /// Creates a step that must be performed manually.
    fn manual(description: impl Into<String>) -> Step {
        Step { description: description.into(), command: None }
    }

    fn run(description: impl Into<String>, to: &HostPort, words: impl Into<String>) -> Step {
        Step {
            description: description.into(),
            command: Some(CliCommand::To(to.clone(), words.into())),
        }
    }

    fn manage(description: impl Into<String>, words: impl Into<String>) -> Step {
        Step { description: description.into(), command: Some(CliCommand::Manage(words.into())) }
    }
}

/// Detects one kind of problem.
type Rule = fn(&Topology, &mut Vec<Finding>);

/// The rules, most severe first. Those about sentinels and manual role changes do not apply to lossless groups.
const RULES: &[Rule] = &[
    |all, found| split_brain::two_primaries(&lossless::asynchronous(all), found),
    lossless::splits,
    no_primary::cycles,
    tls::mismatch,
    lossless::groups,
    lossless::outsiders,
    lossless::mixed_shards,
    lossless::contested_slots,
    unreachable::failed_nodes,
    cross_region::modes,
    cluster::slots,
    |all, found| cluster::primaries_without_replicas(&lossless::asynchronous(all), found),
    |all, found| cluster::no_election(&lossless::asynchronous(all), found),
    |all, found| sentinels::no_quorum(&lossless::asynchronous(all), found),
    |all, found| sentinels::disagreement(&lossless::asynchronous(all), found),
    |all, found| sentinels::too_few(&lossless::asynchronous(all), found),
    |all, found| sentinels::no_promotable_replica(&lossless::asynchronous(all), found),
    |all, found| sentinels::missing_permissions(&lossless::asynchronous(all), found),
    |all, found| sentinels::rejected_logins(&lossless::asynchronous(all), found),
    encryption::keys,
    tls::expiry,
    zones::not_redundant,
    migration::apply_errors,
    replicas::skipped_commands,
    replicas::differences,
    migration::repeated_full_syncs,
    migration::full_syncs_of_absent_replica,
    migration::dropped_keys,
    kept_files::unsaved,
    kept_files::saved,
    syncs::endless,
    syncs::repeated_resyncs,
    syncs::broken_link,
    cross_region::links,
    cross_region::conflicts,
    tier::blocked,
    tier::untiered_replica,
    memory::full,
    memory::no_limit,
    memory::over_budget,
    memory::fragmented,
    slow::commands,
    search::lag,
    search::incomplete_results,
    search::indexing_failures,
    settings::unwritable_primary,
    settings::failed_saves,
    settings::paused_writes,
    settings::fenced_writes,
    candidates::unusable_disk,
    settings::missing_password,
    candidates::rejected_login,
    settings::writable_replica,
    settings::import_mode,
    settings::import_exclusive,
    candidates::smaller_replica,
    candidates::replica_without_aof,
    settings::connections,
    migration::opaque_data,
    no_primary::unexplained,
];

/// Runs all rules and returns their findings.
pub(crate) fn all(topology: &Topology) -> Vec<Finding> {
    apply(RULES, topology)
}

/// Returns the reasons why a primary rejects or delays writes now.
pub(crate) fn of_writes(topology: &Topology) -> Vec<Finding> {
    let primaries = |is_affected: fn(&Server) -> bool| Topology {
        servers: topology.primaries().filter(|server| is_affected(server)).cloned().collect(),
        ..Topology::default()
    };
    let rules: [Rule; 4] = [
        lossless::rejected_writes,
        settings::unwritable_primary,
        settings::paused_writes,
        settings::fenced_writes,
    ];
    let mut findings = apply(&rules, topology);
    settings::failed_saves(&primaries(settings::stops_writes), &mut findings);
    memory::full(&primaries(memory::is_over_limit), &mut findings);
    findings
}

/// Returns the reasons why a server cannot write the data files that its settings require.
pub(crate) fn of_storage(topology: &Topology) -> Vec<Finding> {
    let servers = topology.servers.iter().filter(|server| settings::cannot_persist(server));
    let affected = Topology { servers: servers.cloned().collect(), ..Topology::default() };
    apply(&[settings::failed_saves, lossless::disk_space], &affected)
}

/// Returns the reasons why the disk of a server is unusable, although no write has failed.
pub(crate) fn of_disk(topology: &Topology) -> Vec<Finding> {
    apply(&[candidates::unusable_disk], topology)
}

/// Returns the reasons why a sentinel cannot lead a failover.
pub(crate) fn of_election(topology: &Topology) -> Vec<Finding> {
    apply(&[sentinels::no_quorum], topology)
}

fn apply(rules: &[Rule], topology: &Topology) -> Vec<Finding> {
    let mut findings = Vec::new();
    for rule in rules {
        rule(topology, &mut findings);
    }
    findings
}

/// Returns the steps that set `name` on each of `servers` and rewrite the configuration file, if there is one.
fn set<'s>(
    description: &str,
    servers: impl IntoIterator<Item = &'s Server>,
    name: &str,
    value: &str,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for server in servers {
        steps.push(Step::run(description, server.at(), format!("CONFIG SET {name} {value}")));
        if !server.text("config_file").is_empty() {
            steps.push(Step::run("persist the setting", server.at(), "CONFIG REWRITE"));
        }
    }
    steps
}

/// Returns a primary and its replicas.
fn group<'s>(topology: &'s Topology, primary: &'s Server) -> Vec<&'s Server> {
    [primary].into_iter().chain(topology.replicas_of(primary)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::topology::tests::{group, watched};

    /// Returns the names of the findings of `rule`.
    pub(super) fn names(rule: Rule, topology: &Topology) -> Vec<&'static str> {
        found(rule, topology).iter().map(|finding| finding.name).collect()
    }

    pub(super) fn found(rule: Rule, topology: &Topology) -> Vec<Finding> {
        let mut findings = Vec::new();
        rule(topology, &mut findings);
        findings
    }

    /// Returns the arguments of every proposed command.
    pub(super) fn words(finding: &Finding) -> Vec<String> {
        let orders = finding.fix.iter().filter_map(|step| step.command.as_ref());
        let words = orders.map(|command| match command {
            CliCommand::To(to, words) => format!("{}: {words}", to.port),
            CliCommand::Manage(words) => format!("--cluster {words}"),
        });
        words.collect()
    }

    #[test]
    fn healthy_group_has_no_findings() {
        assert_eq!(all(&group()), []);
        assert_eq!(all(&watched()), []);
    }
}
