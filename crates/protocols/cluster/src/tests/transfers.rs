//! Tests of atomic slot migration, including interrupted migrations.

use super::agree;
use super::net::{Net, text_of};
use crate::{MigrationTask, Phase, SlotSet, StagedKeyWork};
use base::NodeId;

/// The client ID of the source's connection to the target.
pub(super) const LINK: u64 = 7;

pub(super) fn slots(first: u16, last: u16) -> SlotSet {
    (first..=last).collect()
}

impl Net {
    /// Starts migrating slots 0 to 9 from the first node to the second.
    pub(super) fn begin(&mut self) -> MigrationTask {
        let target = self.id(1);
        self.ok(0, &format!("migrateslots slotsrange 0 9 node {target}"));
        let task = self.machine(0).next_task().expect("a migration task");
        let line = format!("receiveslots {} {} 0 9", task.name, task.source);
        assert_eq!(text_of(&self.command_of(1, LINK, &line).reply), "OK");
        task
    }

    /// Grants the slots, and returns the request for the target.
    pub(super) fn grant(&mut self, task: &MigrationTask) -> String {
        let machine = self.machine(0);
        for phase in [Phase::Copying, Phase::Following, Phase::Holding] {
            machine.advance_migration(task.name, phase).unwrap();
        }
        assert_eq!(machine.desired_role().routes.held, task.slots);
        let above = machine.grant(task.name).unwrap();
        self.perform(0);
        format!("takeslots {} {above} 0 9", task.name)
    }

    /// Aborts the migration on the first node.
    pub(super) fn abort(&mut self, task: &MigrationTask, why: &str) {
        let now = self.now;
        self.machine(0).handle_migration_failed(now, task.name, why);
        self.perform(0);
    }

    /// Gives a node a higher epoch than any with which its granted slots can be claimed.
    pub(super) fn outbid(&mut self, host: usize) {
        let now = self.now;
        self.machine(host).current_epoch += 5;
        self.machine(host).raise_epoch(now);
        self.perform(host);
    }

    pub(super) fn has(&mut self, host: usize, wanted: &SlotSet) -> bool {
        wanted.without(&self.machine(host).own_slots()).is_empty()
    }
}

#[test]
fn slots_migrate_and_all_nodes_agree() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let take = net.grant(&task);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    // Clients are blocked until the keys are visible.
    let held = |net: &mut Net, host: usize| net.machine(host).desired_role().routes.held;
    assert_eq!(held(&mut net, 1), task.slots);
    let third = net.id(2);
    net.ok(1, &format!("migrateslots slotsrange 0 0 node {third}"));
    assert_eq!(net.machine(1).next_task(), None);
    let arrived = net.machine(1).take_staged_work();
    assert_eq!(arrived, StagedKeyWork { publish: task.slots.clone(), drop: SlotSet::default() });
    net.machine(1).handle_published(&arrived.publish);
    assert!(held(&mut net, 1).is_empty());
    assert!(net.machine(1).next_task().is_some());
    net.ok(1, "cancelslotmigrations");
    let now = net.now;
    net.machine(0).handle_migration_done(now, task.name);
    net.perform(0);
    assert!(held(&mut net, 0).is_empty());
    assert_eq!(net.machine(0).take_lost(|_| false), task.slots);
    net.wait(1_000, |net| agree(net, &[0, 1, 2]));
    assert!(net.has(1, &task.slots));
}

#[test]
fn source_without_a_reply_learns_the_outcome_from_the_bus() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let take = net.grant(&task);
    net.command_of(1, LINK, &take);
    net.wait(1_000, |net| net.machine(0).is_taken_over(task.name));
    assert_eq!(net.machine(0).take_lost(|_| false), task.slots);
    // A retry gets the same reply.
    assert_eq!(net.answer(1, &take), "OK");
    // A refusal that arrives afterwards does not cause a new epoch.
    let now = net.now;
    let epoch = net.machine(0).myself.epoch;
    net.machine(0).handle_migration_failed(now, task.name, "refused");
    assert_eq!(net.machine(0).myself.epoch, epoch);
}

#[test]
fn grant_on_another_connection_is_refused_permanently() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let take = net.grant(&task);
    assert!(net.answer(1, &take).starts_with("NOTTAKEN "));
    assert!(text_of(&net.command_of(1, LINK, &take).reply).starts_with("NOTTAKEN "));
    // Keys that still arrive on the first connection are dropped with the rest.
    assert!(net.machine(1).take_staged_work().drop.is_empty());
    net.machine(1).handle_import_ended(task.name);
    assert_eq!(net.machine(1).take_staged_work().drop, task.slots);
    net.machine(1).handle_import_ended(task.name);
    assert!(net.machine(1).take_staged_work().drop.is_empty());
    let now = net.now;
    net.machine(0).handle_migration_failed(now, task.name, "refused");
    assert!(net.machine(0).desired_role().routes.held.is_empty());
    net.run(1_000);
    assert!(net.has(0, &task.slots) && agree(&mut net, &[0, 1, 2]));
}

/// The target claims the slots and crashes before announcing it, and its successor has no record of the grant. The
/// claim must be invalid when the target restarts.
#[test]
fn unannounced_claim_is_invalid_after_the_slots_return() {
    let mut net = Net::cluster(3, 3);
    let task = net.begin();
    let take = net.grant(&task);
    for host in [0, 2, 3, 4, 5] {
        net.cut.insert((1, host));
    }
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    net.kill(1);
    net.cut.clear();
    net.wait(10_000, |net| net.machine(4).myself.is_primary());
    let is_asked = |net: &mut Net| net.machine(0).other_end(task.name).map(|at| at.port);
    net.wait(5_000, |net| is_asked(net) == Some(7_004));
    assert!(net.answer(4, &take).starts_with("NOTTAKEN "));
    net.abort(&task, "refused");
    net.start(1);
    net.run(5_000);
    assert!(net.has(0, &task.slots) && agree(&mut net, &[0, 1, 2, 3, 4, 5]));
}

/// The target's successor has the grant and claims the slots, unless they have already returned to the source. The keys
/// may already be visible if the target claimed the slots without announcing it.
#[test]
fn successor_claims_slots_granted_to_its_primary() {
    for (goes_back, is_published) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut net = Net::cluster(3, 3);
        let task = net.begin();
        let take = net.grant(&task);
        let above = net.machine(0).current_epoch;
        net.machine(4).note_grant(task.slots.clone(), above);
        if goes_back {
            net.abort(&task, "refused");
            net.run(100);
        }
        net.kill(1);
        net.wait(10_000, |net| net.machine(4).myself.is_primary());
        // The outcome is unknown until the successor has checked its keys.
        assert!(net.answer(4, &take).starts_with("ERR "));
        let now = net.now;
        let none = SlotSet::default();
        let (found, staged) =
            if is_published { (&task.slots, &none) } else { (&none, &task.slots) };
        net.machine(4).handle_promoted(now, found, staged);
        net.perform(4);
        assert_eq!(net.answer(4, &take) == "OK", !goes_back);
        let lost = if goes_back { found } else { &none };
        assert_eq!(net.machine(4).take_lost(|_| false), *lost);
        net.run(1_000);
        let owner = if goes_back { 0 } else { 4 };
        assert!(net.has(owner, &task.slots) && agree(&mut net, &[0, 2, 3, 4, 5]));
        assert_eq!(net.machine(0).is_taken_over(task.name), !goes_back);
    }
}

/// The node still has its copy of the keys when it becomes a primary, and deletes them afterward.
#[test]
fn replica_that_leaves_its_shard_claims_no_granted_slots() {
    for command in ["replicate no one", "reset"] {
        let mut net = Net::cluster(3, 3);
        let task = net.begin();
        net.grant(&task);
        let above = net.machine(0).current_epoch;
        net.machine(4).note_grant(task.slots.clone(), above);
        net.ok(4, command);
        let now = net.now;
        net.machine(4).handle_promoted(now, &task.slots, &SlotSet::default());
        assert!(net.machine(4).myself.slots.is_empty(), "{command}");
    }
}

/// A primary deletes the keys of exported slots on its replicas too, but it may crash first.
#[test]
fn successor_deletes_keys_that_its_primary_exported() {
    let mut net = Net::cluster(3, 3);
    let task = net.begin();
    let take = net.grant(&task);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    let now = net.now;
    net.machine(0).handle_migration_done(now, task.name);
    net.perform(0);
    net.run(1_000);
    assert!(net.machine(3).take_lost(|_| false).is_empty());
    net.kill(0);
    net.wait(10_000, |net| net.machine(3).myself.is_primary());
    assert_eq!(net.machine(3).take_lost(|_| false), task.slots);
}

/// Otherwise, if this node crashed before its disk recovered, clients would have written to slots that return to the
/// source.
#[test]
fn keys_become_visible_once_ownership_is_saved() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let take = net.grant(&task);
    net.hosts[1].disk_fails = true;
    net.command_of(1, LINK, &take);
    assert_eq!(net.machine(1).take_staged_work(), StagedKeyWork::default());
    assert_eq!(net.machine(1).desired_role().routes.held, task.slots);
    // One of the slots moves to another node first.
    let third = net.id(2);
    net.command(1, &format!("setslot 0 node {third}"));
    net.hosts[1].disk_fails = false;
    net.run(2_000);
    let staged_work = net.machine(1).take_staged_work();
    assert_eq!((staged_work.publish, staged_work.drop), (slots(1, 9), slots(0, 0)));
}

/// This happens when the source imports other slots before it learns that the grant was accepted. The target may be
/// unreachable for any length of time.
#[test]
fn a_source_that_takes_a_higher_epoch_does_not_claim_what_it_has_granted() {
    for (away, is_answered) in [(0, true), (0, false), (3_000, true), (3_000, false)] {
        let mut net = Net::cluster(3, 0);
        let task = net.begin();
        let take = net.grant(&task);
        net.cut.extend([(1, 0), (1, 2)]);
        assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
        net.outbid(0);
        net.run(away);
        net.cut.clear();
        net.run(1_000);
        if is_answered {
            let now = net.now;
            net.machine(0).handle_migration_done(now, task.name);
            net.perform(0);
        }
        net.run(5_000);
        assert!(net.has(1, &task.slots) && agree(&mut net, &[0, 1, 2]), "{away} {is_answered}");
        assert!(net.machine(1).take_lost(|_| false).is_empty());
        assert_eq!(net.machine(0).take_lost(|_| false), task.slots);
    }
}

#[test]
fn a_source_claims_again_what_its_target_has_refused() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    net.grant(&task);
    net.outbid(0);
    net.run(1_000);
    assert_eq!(net.machine(2).unclaimed, task.slots);
    net.abort(&task, "refused");
    net.run(1_000);
    assert!(net.has(0, &task.slots) && agree(&mut net, &[0, 1, 2]));
    assert!(net.machine(2).unclaimed.is_empty());
}

/// The target has served the slots since, and may be unreachable for any length of time.
#[test]
fn a_restarted_source_does_not_claim_what_it_has_granted() {
    for (away, is_cut_off) in [(100, false), (5_000, false), (5_000, true)] {
        let mut net = Net::cluster(3, 0);
        let task = net.begin();
        let take = net.grant(&task);
        net.outbid(0);
        net.kill(0);
        if is_cut_off {
            net.cut.extend([(1, 0), (1, 2)]);
        }
        assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
        net.run(away);
        net.start(0);
        assert_eq!(net.machine(0).desired_role().routes.held, task.slots);
        net.run(4_000);
        net.cut.clear();
        net.run(8_000);
        assert!(net.has(1, &task.slots) && agree(&mut net, &[0, 1, 2]), "{away} {is_cut_off}");
        assert!(net.machine(1).take_lost(|_| false).is_empty());
        assert!(!net.machine(0).to_file().contains("granted"));
    }
}

/// The target has also restarted, and has no record of the migration.
#[test]
fn restarted_source_gets_no_refusal_for_slots_that_moved_again() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let take = net.grant(&task);
    net.outbid(0);
    net.kill(0);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    net.run(200);
    let third = net.id(2);
    for (host, line) in [(2, format!("importing {}", task.target)), (2, format!("node {third}"))] {
        net.ok(host, &format!("setslot 0 {line}"));
    }
    net.run(1_000);
    net.kill(1);
    net.start(1);
    assert_eq!(net.answer(1, &take), "ERR This node may have been replaced");
    net.run(3_000);
    assert_eq!(net.answer(1, &take), "ERR The slots have moved to another node");
    net.start(0);
    net.run(8_000);
    assert!(net.has(2, &slots(0, 0)) && net.has(1, &slots(1, 9)) && agree(&mut net, &[0, 1, 2]));
}

#[test]
fn restarted_source_queries_the_outcome_of_its_grant() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let take = net.grant(&task);
    let granted_above = Some(net.machine(0).current_epoch);
    net.kill(0);
    net.start(0);
    assert_eq!(net.machine(0).next_task(), None, "the source may have been replaced");
    net.run(3_000);
    assert_eq!(net.machine(0).next_task(), Some(MigrationTask { granted_above, ..task.clone() }));
    assert_eq!(net.machine(0).next_task(), None);
    assert!(net.machine(0).transfers.known[0].created > base::Millis(0));
    assert!(net.answer(1, &take).starts_with("NOTTAKEN "));
    net.abort(&task, "refused");
    net.kill(0);
    net.start(0);
    net.run(3_000);
    assert!(net.machine(0).desired_role().routes.held.is_empty());
    assert!(net.has(0, &task.slots) && agree(&mut net, &[0, 1, 2]));
}

/// The source learns the newest epoch from a message that does not mention its successor.
#[test]
fn refusal_does_not_restore_a_replaced_source() {
    let mut net = Net::cluster(3, 3);
    let task = net.begin();
    net.grant(&task);
    net.cut.extend((1..6).map(|host| (0, host)));
    net.wait(10_000, |net| net.machine(3).myself.is_primary());
    let newest = net.machine(3).current_epoch;
    net.set_current_epoch(0, newest);
    net.abort(&task, "refused");
    net.cut.clear();
    net.run(5_000);
    assert!(net.has(3, &task.slots) && agree(&mut net, &[0, 1, 2, 3, 4, 5]));
}

/// A node's messages arrive on two connections, which are not ordered relative to each other.
#[test]
fn a_stale_claim_does_not_count_under_the_later_epoch() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let old = net.machine(0).header();
    let take = net.grant(&task);
    net.command_of(1, LINK, &take);
    net.run(500);
    net.outbid(0);
    net.run(500);
    let now = net.now;
    net.machine(1).process_slots(now, task.source, &old);
    assert!(net.has(1, &task.slots));
}

/// The source may have served the slots since.
#[test]
fn partitioned_target_does_not_reclaim_slots() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    let take = net.grant(&task);
    net.cut.extend([(1, 0), (1, 2)]);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    net.run(3_000);
    net.abort(&task, "cancelled");
    net.cut.clear();
    net.run(8_000);
    assert!(net.has(0, &task.slots) && agree(&mut net, &[0, 1, 2]));
    assert!(net.answer(1, &take).starts_with("NOTTAKEN "));
}

#[test]
fn source_that_exported_all_slots_can_replace_its_target_immediately() {
    let mut net = Net::cluster(3, 0);
    let source = net.id(0);
    let target = net.id(1);
    net.ok(0, &format!("migrateslots slotsrange 0 5460 node {target}"));
    let name = net.machine(0).next_task().expect("a migration task").name;
    net.command_of(1, LINK, &format!("receiveslots {name} {source} 0 5460"));
    let above = net.machine(0).grant(name).unwrap();
    net.perform(0);
    net.command_of(1, LINK, &format!("takeslots {name} {above} 0 5460"));
    net.run(200);
    assert!(net.machine(0).myself.follows(target));
    net.ok(0, "failover takeover");
    net.run(1_000);
    // The target's reply is read late.
    let now = net.now;
    net.machine(0).handle_migration_done(now, name);
    net.perform(0);
    net.run(4_000);
    assert!(net.machine(1).myself.follows(source) && agree(&mut net, &[0, 1, 2]));
}

#[test]
fn an_import_waits_until_a_rejoining_primary_is_confirmed() {
    let mut net = Net::cluster(3, 0);
    net.kill(1);
    net.start(1);
    let line = format!("receiveslots {} {} 0 9", base::RunId::zero(), net.id(0));
    assert!(net.answer(1, &line).starts_with("TRYAGAIN "));
    net.wait(10_000, |net| net.answer(1, &line) == "OK");
}

#[test]
fn target_requests_slots() {
    let mut net = Net::cluster(3, 0);
    let name = net.answer(1, "migration import 0 9");
    let task = net.machine(1).next_task().expect("a task that requests the slots");
    let source = net.id(0);
    let target = net.id(1);
    assert_eq!((task.name.to_string(), task.source, task.target), (name, source, target));
    net.ok(0, &format!("sendslots {} {target} 0 9", task.name));
    assert_eq!(net.machine(0).next_task(), Some(task.clone()));
    let line = format!("receiveslots {} {source} 0 9", task.name);
    assert_eq!(text_of(&net.command_of(1, LINK, &line).reply), "OK");
    assert_eq!(net.answer(1, "migration cancel all"), "1");
    let take = format!("takeslots {} 9 0 9", task.name);
    assert!(text_of(&net.command_of(1, LINK, &take).reply).starts_with("NOTTAKEN "));
}

#[test]
fn migration_stops_on_cancel_or_topology_change() {
    let mut net = Net::cluster(3, 0);
    let task = net.begin();
    net.ok(0, "cancelslotmigrations");
    assert_eq!(
        net.machine(0).advance_migration(task.name, Phase::Copying),
        Err(crate::MigrationStop::Cancelled)
    );
    net.machine(1).handle_import_ended(task.name);
    assert_eq!(net.machine(1).take_staged_work().drop, task.slots);
    net.machine(1).handle_dropped();
    let task = net.begin();
    net.ok(0, "delslots 3");
    assert!(net.machine(0).advance_migration(task.name, Phase::Copying).is_err());
}

/// The last old key is deleted before the server has scanned all slots. Keys that arrived then would be deleted as old.
#[test]
fn import_waits_until_old_keys_are_dropped() {
    let mut net = Net::cluster(3, 0);
    net.hosts[1].keys.insert(3, 5);
    let target = net.id(1);
    net.ok(0, &format!("migrateslots slotsrange 0 9 node {target}"));
    let task = net.machine(0).next_task().expect("a migration task");
    let receive = format!("receiveslots {} {} 0 9", task.name, task.source);
    let is_refused = |net: &mut Net| net.answer(1, &receive).starts_with("TRYAGAIN ");
    assert!(is_refused(&mut net) && is_refused(&mut net));
    assert_eq!(net.machine(1).take_lost(|_| false), task.slots);
    assert_eq!(net.machine(1).take_staged_work().drop, task.slots);
    net.hosts[1].keys.clear();
    assert!(is_refused(&mut net));
    assert_eq!(net.machine(1).take_staged_work(), StagedKeyWork::default());
    net.machine(1).handle_dropped();
    assert_eq!(net.answer(1, &receive), "OK");
}

/// A node that starts or is promoted with staged keys retains those in its own slots.
#[test]
fn startup_reconciles_staged_keys() {
    let mut net = Net::cluster(3, 0);
    let now = net.now;
    net.machine(0).handle_promoted(now, &SlotSet::default(), &slots(5_450, 5_500));
    let staged_work = net.machine(0).take_staged_work();
    assert_eq!((staged_work.publish, staged_work.drop), (slots(5_450, 5_460), slots(5_461, 5_500)));
}

/// The texts are those that the Valkey 9 test suite expects.
#[test]
fn errors_match_valkey() {
    let mut net = Net::cluster(3, 1);
    let me = net.id(0);
    let other = net.id(1);
    let unknown = NodeId::parse(&[b'a'; 40]).unwrap();
    for (line, expected) in [
        ("migrateslots invalid 0 1".to_owned(), "syntax error"),
        ("migrateslots slotsrange 0".to_owned(), "No end slot for final slot range"),
        ("migrateslots slotsrange 16380 16388".to_owned(), "Invalid or out of range slot"),
        ("migrateslots slotsrange a 0".to_owned(), "No slot ranges specified"),
        ("migrateslots slotsrange 0 a".to_owned(), "Invalid or out of range slot"),
        (
            "migrateslots slotsrange 1 0".to_owned(),
            "Start slot number 1 is greater than end slot number 0.",
        ),
        ("migrateslots slotsrange 0 16383".to_owned(), "Requested slots span multiple shards"),
        (
            "migrateslots slotsrange 0 5 3 6".to_owned(),
            "Slot range 3-6 overlaps with previous range 0-5.",
        ),
        ("migrateslots slotsrange 0 0".to_owned(), "syntax error"),
        ("migrateslots slotsrange 0 0 node".to_owned(), "syntax error"),
        ("migrateslots slotsrange 0 0 node blah".to_owned(), "Invalid node name: blah"),
        (
            format!("migrateslots slotsrange 0 0 node {unknown}"),
            "Unknown node name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
        ),
        (
            format!("migrateslots slotsrange 1 1 node {other} slotsrange 0 2 node {other}"),
            "Slot ranges in migrations overlap",
        ),
        (format!("migrateslots slotsrange 0 0 node {me}"), "Target node can not be this node."),
        (
            format!("migrateslots slotsrange 16000 16000 node {other}"),
            "Slots are not served by this node.",
        ),
        ("cancelslotmigrations".to_owned(), "No migrations ongoing"),
    ] {
        assert_eq!(net.answer(0, &line), format!("ERR {expected}"), "{line}");
    }
    let line = format!("migrateslots slotsrange 0 0 node {other}");
    assert_eq!(net.answer(3, &line), "ERR Slot migration can only be used on primary nodes.");
    net.ok(0, &line);
    assert_eq!(net.answer(0, &line), "ERR I am already migrating slot 0.");
    let set_slot = format!("setslot 0 migrating {other}");
    assert_eq!(net.answer(0, &set_slot), "ERR Slot export in progress.");
    net.ok(0, "cancelslotmigrations");
    net.ok(0, &set_slot);
    assert_eq!(net.answer(0, &line), "ERR Slots are being manually migrated");
}

#[test]
fn a_target_with_a_redis_replica_refuses_an_atomic_migration() {
    let mut net = Net::cluster(3, 3);
    let source = net.id(0);
    let replica = net.id(4);
    net.machine(1).peers.get_mut(&replica).unwrap().knows_moves = false;
    let reply = net.answer(1, &format!("receiveslots {} {source} 0 9", "c".repeat(40)));
    assert_eq!(reply, format!("ERR Replica {replica} of the target node is not a Redoubt node"));
}
