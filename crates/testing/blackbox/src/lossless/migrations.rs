//! Moves the slots of the clients' objects between random shards, one atomic migration after another.
//!
//! Faults abort some migrations and make others impossible to start, so only completed ones are counted.

use super::client::Progress;
use super::deployment::Servers;
use super::objects::TAGS;
use base::random::Random;
use client::member::{self, Member};
use harness::failure::{Failure, Outcome, ensure};
use harness::wait;
use harness::wire::ValueExt;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

/// The time after which the next migration starts, even if the previous one is still running.
const MIGRATION_MS: u64 = 1_500;
/// The pause between two migrations.
const PAUSE: Duration = Duration::from_millis(50);

/// Migrates slots until the run is over. Fails if no migration completes.
pub fn run(servers: Servers, progress: &Progress, seed: u64) -> Outcome {
    let mut random = Random::from_seed(!seed);
    let mut started = 0;
    let mut completed = 0;
    let mut last_error = String::new();
    while !progress.is_over.load(SeqCst) {
        wait::pause(PAUSE);
        let migrated = start(servers, &mut random).and_then(|(slot, target)| {
            started += 1;
            wait::until("a migration", MIGRATION_MS, || {
                let members = members(servers, target).ok()?;
                members.iter().any(|one| one.is_myself() && one.slots.contains(slot)).then_some(())
            })
        });
        match migrated {
            Ok(()) => completed += 1,
            Err(failure) => last_error = failure.to_string(),
        }
    }
    println!("Slot migrations: {started} started, {completed} completed within {MIGRATION_MS} ms");
    ensure(completed > 0, || format!("no migration completed: {last_error}"))
}

/// Starts the migration of a random object's slot, and returns the slot and the target server.
fn start(servers: Servers, random: &mut Random) -> Outcome<(u16, usize)> {
    let target = usize::try_from(random.below(servers.all().end as u64))?;
    let tag = random.below(TAGS as u64).to_string();
    let slot = servers.query(target, &["CLUSTER", "KEYSLOT", &tag])?.text();
    let members = members(servers, target)?;
    let number = slot.parse()?;
    let index =
        |one: &Member| servers.all().find(|server| servers.address(*server).port() == one.port);
    let myself = members.iter().find(|one| one.is_myself());
    let primary_id = myself.map(|one| one.primary.as_ref().unwrap_or(&one.id));
    let primary = members.iter().find(|one| Some(&one.id) == primary_id);
    let source = members.iter().find(|one| one.slots.contains(number)).and_then(index);
    let (Some(source), Some(id), Some(target)) = (source, primary_id, primary.and_then(index))
    else {
        return Err(Failure::new(format!("server {target} has an incomplete view of the cluster")));
    };
    servers.query(source, &["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &slot, &slot, "NODE", id])?;
    Ok((number, target))
}

fn members(servers: Servers, server: usize) -> Outcome<Vec<Member>> {
    let text = servers.query(server, &["CLUSTER", "NODES"])?.text();
    member::read(&text).ok_or_else(|| Failure::new(format!("invalid CLUSTER NODES: {text}")))
}
