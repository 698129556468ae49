//! Compares the ACL users and roles of a primary and its replica. Reports contain no passwords or hashes.
//!
//! A passive region may have its own passwords and additional users, so only the permissions of the active region's
//! users are compared there.

use super::pair::{CONFIRM_PAUSE, Pair};
use super::permissions::{self, Categories, Selector, User};
use super::session::Session;
use super::settings;
use crate::doctor::checks::{Outcome, Problem};
use std::collections::BTreeMap;
use std::thread;

/// The maximum number of users that a finding names.
const NAMED_MAX: usize = 10;

pub(super) fn compare(pair: &mut Pair) -> Result<Outcome, String> {
    let (count, mut lines) = differences(pair)?;
    if !lines.is_empty() {
        // A replicated change may be in transit, or an administrator may be changing one server after the other.
        thread::sleep(CONFIRM_PAUSE);
        if settings::read(&mut pair.primary, "acl-replication")
            .is_ok_and(|it| it.as_deref() == Some("yes"))
        {
            pair.catch_up()?;
        }
        let (_, again) = differences(pair)?;
        lines.retain(|line| again.contains(line));
    }
    if lines.is_empty() {
        let except = if pair.is_cross_region { ", without their passwords" } else { "" };
        return Ok(Outcome::Passed(format!("{count} equal{except}")));
    }
    if lines.len() > NAMED_MAX {
        let more = lines.split_off(NAMED_MAX).len();
        lines.push(format!("and {more} more"));
    }
    Ok(Outcome::Failed(Problem::Users(lines)))
}

/// Returns the number of users and roles on the primary, and a line for each one that differs.
fn differences(pair: &mut Pair) -> Result<(usize, Vec<String>), String> {
    let on_primary = read(&mut pair.primary)?;
    let on_replica = read(&mut pair.replica)?;
    let mut lines = Vec::new();
    let mut categories = Vec::new();
    for (label, user) in &on_primary {
        let Some(other) = on_replica.get(label) else {
            lines.push(format!("{label} is missing on the replica"));
            continue;
        };
        if categories.is_empty() && user.selectors != other.selectors {
            categories =
                vec![read_categories(&mut pair.primary)?, read_categories(&mut pair.replica)?];
        }
        if user.is_enabled != other.is_enabled {
            lines.push(format!("{label} is enabled on only one of them"));
        } else if user.passwords != other.passwords && !pair.is_cross_region {
            lines.push(format!("{label} has different passwords"));
        } else if user.roles != other.roles {
            lines.push(format!("{label} has different roles"));
        } else if !has_same_permissions(user, other, &categories) {
            lines.push(format!("{label} has different permissions"));
        }
    }
    if !pair.is_cross_region {
        let extra = on_replica.keys().filter(|label| !on_primary.contains_key(*label));
        lines.extend(extra.map(|label| format!("{label} exists only on the replica")));
    }
    Ok((on_primary.len(), lines))
}

fn has_same_permissions(one: &User, other: &User, categories: &[Categories]) -> bool {
    // Versions have different commands, so the rules need to mean the same on only one of the servers.
    let is_equal = |one: &Selector, other: &Selector| {
        let means_the_same =
            |on: &Categories| on.expand(&one.commands) == on.expand(&other.commands);
        one.patterns == other.patterns
            && (one.commands == other.commands || categories.iter().any(means_the_same))
    };
    let covers = |one: &User, other: &User| {
        other.selectors.iter().all(|needed| one.selectors.iter().any(|own| is_equal(own, needed)))
    };
    covers(one, other) && covers(other, one)
}

fn read(session: &mut Session) -> Result<BTreeMap<String, User>, String> {
    let lines = session.texts(&["ACL", "LIST"])?;
    let users: Option<_> = lines.iter().map(|line| permissions::parse(line)).collect();
    users.ok_or_else(|| format!("{} returned an invalid reply to ACL LIST", session.at))
}

fn read_categories(session: &mut Session) -> Result<Categories, String> {
    let mut categories = BTreeMap::new();
    for name in session.texts(&["ACL", "CAT"])? {
        let commands = session.texts(&["ACL", "CAT", &name])?;
        categories.insert(name, commands.iter().map(|name| name.to_ascii_lowercase()).collect());
    }
    Ok(Categories(categories))
}
