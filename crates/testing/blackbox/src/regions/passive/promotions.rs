//! Promotions of a cluster while slots migrate, the link of one shard stalls, and standby primaries crash.
//!
//! The disaster suspends all servers of the active region and cuts their links. After the promotion they resume, must be
//! fenced, and rejoin as the passive region.

use super::deployment::{ActivePassiveRegion, LIMIT_MS};
use super::keys;
use base::random::Random;
use base::{Millis, clock};
use client::member;
use harness::failure::{Failure, Outcome, ensure};
use harness::program::Program;
use harness::wait;
use rustix::process::Signal;
use std::path::Path;
use std::time::Duration;

/// The keys that exist before the first round. No promotion may lose any.
const OLD_KEYS: usize = 2_000;
/// The slots per migration.
const SLOTS: usize = 1_000;
/// The longest time between the start of a migration and the disaster.
const DISASTER_MS_MAX: u64 = 700;

pub(super) fn run(program: &Program, dir: &Path, rounds: usize) -> Outcome<String> {
    let [mut active, mut passive] = ActivePassiveRegion::pair(program, dir, true)?;
    let old = keys::fill(&active.ports(), "old", OLD_KEYS)?;
    let mut random = Random::from_seed(1);
    let mut oldest_lost = 0;
    let mut slowest = 0;
    for round in 0..rounds {
        passive.catch_up_with(&active)?;
        let writer = keys::start(active.ports(), &format!("w{round}"));
        keys::await_writes(&writer)?;
        let target = migrate(&active, &mut random)?;
        // The standby primary of the target falls behind that of the source.
        active.link.proxies[target].freeze(round % 2 == 0);
        wait::pause(Duration::from_millis(random.below(DISASTER_MS_MAX)));
        let crashed = (round % 3 == 1).then(|| passive.primaries()[round / 3 % 3]);
        let disaster = clock::monotonic();
        set_lost(&mut active, true);
        if let Some(index) = crashed {
            passive.deployment.nodes[index].kill();
        }
        let writes = writer.stop()?;
        wait::until("a failover", LIMIT_MS, || (passive.primaries().len() == 3).then_some(()))?;
        let began = clock::monotonic();
        passive.run(&["promote", &passive.local()])?;
        keys::fill(&passive.ports(), &format!("new{round}"), 20)?;
        slowest = slowest.max(clock::monotonic().since(began).0);
        let lost = keys::missing(&old, &passive.ports())?.len();
        ensure(lost == 0, || format!("round {round} has lost {lost} old keys"))?;
        let first_lost: Option<Millis> = keys::missing(&writes, &passive.ports())?.first().copied();
        oldest_lost = oldest_lost.max(first_lost.map_or(0, |at| disaster.since(at).0));
        crashed.map(|index| passive.deployment.nodes[index].start()).transpose()?;
        rejoin(&mut active, &passive)?;
        std::mem::swap(&mut active, &mut passive);
    }
    passive.catch_up_with(&active)?;
    Ok(format!(
        "{rounds} promotions, no old key lost; writes accepted after at most {slowest} ms (target: 1000), \
         oldest lost write {oldest_lost} ms before the disaster (target: 1000)"
    ))
}

/// Starts migrating slots from the largest shard to another one, and returns the index of that primary.
fn migrate(region: &ActivePassiveRegion, random: &mut Random) -> Outcome<usize> {
    let own = |&index: &usize| {
        let members =
            member::read(&region.deployment.nodes[index].query(&["CLUSTER", "NODES"]).ok()?)?;
        Some((index, members.into_iter().find(member::Member::is_myself)?))
    };
    let mut primaries: Vec<_> = region.primaries().iter().filter_map(own).collect();
    primaries.sort_by_key(|(_, member)| member.slots.len());
    let [first, second, (source, owner)] = &primaries[..] else {
        return Err(Failure::new("the cluster does not have 3 primaries"));
    };
    let (target, receiver) = if random.one_in(2) { first } else { second };
    let mut slots = owner.slots.iter();
    let start = slots.next().unwrap_or(0);
    let run = slots.zip(start + 1..).take(SLOTS).take_while(|(slot, next)| slot == next);
    let (start, end) = (start.to_string(), run.last().map_or(start, |(slot, _)| slot).to_string());
    let request = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &start, &end, "NODE", &receiver.id];
    region.deployment.nodes[*source].query(&request)?;
    Ok(*target)
}

fn set_lost(region: &mut ActivePassiveRegion, is_lost: bool) {
    let signal = if is_lost { Signal::STOP } else { Signal::CONT };
    for (node, proxy) in region.deployment.nodes.iter_mut().zip(&region.link.proxies) {
        node.signal(signal);
        proxy.cut(is_lost);
    }
    region.link.freeze(false);
}

/// Resumes the lost region, and makes it replicate from the promoted one.
fn rejoin(lost: &mut ActivePassiveRegion, promoted: &ActivePassiveRegion) -> Outcome {
    set_lost(lost, false);
    wait::until("the old region to be fenced", LIMIT_MS, || {
        lost.deployment
            .nodes
            .iter()
            .all(|node| node.info("replication", "standby_mode") == "fenced")
            .then_some(())
    })?;
    lost.await_health()?;
    promoted.await_health()?;
    lost.run(&["replicate", &lost.local(), &promoted.remote(), "--discard"]).map(drop)
}
