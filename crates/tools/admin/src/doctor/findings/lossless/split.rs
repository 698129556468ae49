//! The rule for several lossless groups that serve the same data, as after `LOSSLESS RECOVER FORCE`.

use super::super::split_brain::back_up;
use super::group::{Family, Group};
use super::{Finding, Step};
use crate::doctor::topology::{Server, Topology};

/// Reports each group that exists in addition to the one that has replaced it.
pub(in super::super) fn splits(topology: &Topology, findings: &mut Vec<Finding>) {
    let mut found = Vec::new();
    for Family { current, others } in Family::all(topology) {
        found.extend(others.iter().map(|other| finding(topology, &current, other)));
    }
    found.sort_by_key(|finding| finding.name != "two-primaries");
    findings.extend(found);
}

fn finding(topology: &Topology, current: &Group<'_>, other: &Group<'_>) -> Finding {
    let (name, cause) = match (other.primary(), current.primary()) {
        (Some(second), Some(first)) => (
            "two-primaries",
            format!(
                "{second} and {first} both accept writes, as primaries of different lossless groups"
            ),
        ),
        (second, first) => (
            "lossless-old-group",
            format!(
                "{} {} a lossless group that the group of {} has replaced",
                second.unwrap_or(other.newest.0.at()),
                if second.is_some() { "accepts writes in" } else { "is a voter of" },
                first.unwrap_or(current.newest.0.at())
            ),
        ),
    };
    let mut evidence = vec![describe(topology, current), describe(topology, other)];
    evidence.extend(current.taken_from(other).map(|server| {
        let at = server.at();
        let group = &other.newest.1.group;
        format!("{at} has left the group {group}, as after LOSSLESS RECOVER FORCE")
    }));
    Finding { name, cause, evidence, fix: fix(current, other) }
}

/// Lists the members of a group, and how many sentinels send clients to it.
fn describe(topology: &Topology, group: &Group<'_>) -> String {
    let servers: Vec<String> = group.servers().map(|server| server.at().to_string()).collect();
    let views = topology.sentinels.iter().flat_map(|sentinel| &sentinel.groups);
    let primaries = views.filter_map(|view| view.primary.as_ref());
    let votes = primaries.filter(|at| group.servers().any(|it| it.addresses.contains(at))).count();
    let sentinels = match topology.sentinels.len() {
        0 => String::new(),
        all => format!("; sentinels that send clients there: {votes} of {all}"),
    };
    format!("lossless_group is {} on {}{sentinels}", group.newest.1.group, servers.join(", "))
}

fn fix(current: &Group<'_>, other: &Group<'_>) -> Vec<Step> {
    let retained = &current.newest.1.group;
    let id = &other.newest.1.group;
    let mut fix = match other.primary() {
        Some(primary) => vec![
            Step::manual(format!(
                "only one group can remain, and the writes that only the other has acknowledged are lost; these steps \
                 retain {retained}"
            )),
            back_up(&format!("stop the clients that write to {primary}, and back it up"), primary),
            Step::manual(format!(
                "stop all voters of {id}, and from then on run only one of them at a time"
            )),
        ],
        None => vec![Step::manual(format!(
            "do not start further voters of {id}, and do not run LOSSLESS RECOVER there: both can create a second primary"
        ))],
    };
    let Some(primary) = current.primary() else {
        fix.push(Step::manual(format!("restore the quorum of {retained}, and run doctor again")));
        return fix;
    };
    for at in other.servers().map(Server::at) {
        let description = format!(
            "move {at} to the group of {primary}; this discards its data, including acknowledged writes that {primary} \
             does not have, so copy its directory first"
        );
        fix.push(Step::run(&description, at, "LOSSLESS RESET"));
        fix.push(Step::run(description, primary, format!("LOSSLESS ADD {at}")));
    }
    fix
}
