//! Slots that change hands as a whole, and what breaks off.

use super::agree;
use super::net::{Net, text_of};
use crate::{Arrivals, Errand, Phase, SlotSet};
use base::NodeId;

/// The client by which the source speaks to the target.
const LINK: u64 = 7;

fn slots(first: u16, last: u16) -> SlotSet {
    (first..=last).collect()
}

impl Net {
    /// The first node begins to give slots 0 to 9 to the second.
    fn begin(&mut self) -> Errand {
        let target = self.id(1);
        self.ok(0, &format!("migrateslots slotsrange 0 9 node {target}"));
        let errand = self.machine(0).next_errand().expect("something to do");
        let line = format!("receiveslots {} {} 0 9", errand.name, errand.source);
        assert_eq!(text_of(&self.command_of(1, LINK, &line).reply), "OK");
        errand
    }

    /// It grants them; the request that tells the target.
    fn grant(&mut self, errand: &Errand) -> String {
        let machine = self.machine(0);
        for phase in [Phase::Copying, Phase::Following, Phase::Holding] {
            machine.carry_on(errand.name, phase).unwrap();
        }
        assert_eq!(machine.duty().routes.held, errand.slots);
        let above = machine.grant(errand.name).unwrap();
        self.perform(0);
        format!("takeslots {} {above} 0 9", errand.name)
    }

    /// The first node hears that nothing has come of it.
    fn give_up(&mut self, errand: &Errand, why: &str) {
        let now = self.now;
        self.machine(0).handle_given_up(now, errand.name, why);
        self.perform(0);
    }

    /// A node takes an epoch above that under which anybody claims what it has granted.
    fn outbid(&mut self, host: usize) {
        let now = self.now;
        self.machine(host).current_epoch += 5;
        self.machine(host).raise_epoch(now);
        self.perform(host);
    }

    fn has(&mut self, host: usize, wanted: &SlotSet) -> bool {
        wanted.without(&self.machine(host).own_slots()).is_empty()
    }
}

#[test]
fn slots_change_hands_and_all_agree() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    let take = net.grant(&errand);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    // Clients wait until the keys are where they are looked for.
    let held = |net: &mut Net, host: usize| net.machine(host).duty().routes.held;
    assert_eq!(held(&mut net, 1), errand.slots);
    let third = net.id(2);
    net.ok(1, &format!("migrateslots slotsrange 0 0 node {third}"));
    assert_eq!(net.machine(1).next_errand(), None);
    let arrived = net.machine(1).take_arrivals();
    assert_eq!(arrived, Arrivals { settle: errand.slots.clone(), drop: SlotSet::default() });
    net.machine(1).handle_settled(&arrived.settle);
    assert!(held(&mut net, 1).is_empty());
    assert!(net.machine(1).next_errand().is_some());
    net.ok(1, "cancelslotmigrations");
    let now = net.now;
    net.machine(0).handle_taken(now, errand.name);
    net.perform(0);
    assert!(held(&mut net, 0).is_empty());
    assert_eq!(net.machine(0).take_lost(), errand.slots);
    net.wait(1_000, |net| agree(net, &[0, 1, 2]));
    assert!(net.has(1, &errand.slots));
}

#[test]
fn a_source_that_hears_no_answer_learns_it_from_the_bus() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    let take = net.grant(&errand);
    net.command_of(1, LINK, &take);
    net.wait(1_000, |net| net.machine(0).is_taken_over(errand.name));
    assert_eq!(net.machine(0).take_lost(), errand.slots);
    // Who asks again hears the same.
    assert_eq!(net.answer(1, &take), "OK");
    // A refusal that is read after that is no reason for a new epoch.
    let (now, epoch) = (net.now, net.machine(0).myself.epoch);
    net.machine(0).handle_given_up(now, errand.name, "refused");
    assert_eq!(net.machine(0).myself.epoch, epoch);
}

#[test]
fn a_target_that_is_asked_by_another_connection_has_refused_for_good() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    let take = net.grant(&errand);
    assert!(net.answer(1, &take).starts_with("NOTTAKEN "));
    assert!(text_of(&net.command_of(1, LINK, &take).reply).starts_with("NOTTAKEN "));
    // What may still come by the first one goes with the rest.
    assert!(net.machine(1).take_arrivals().drop.is_empty());
    net.machine(1).handle_import_ended(errand.name);
    assert_eq!(net.machine(1).take_arrivals().drop, errand.slots);
    net.machine(1).handle_import_ended(errand.name);
    assert!(net.machine(1).take_arrivals().drop.is_empty());
    let now = net.now;
    net.machine(0).handle_given_up(now, errand.name, "refused");
    assert!(net.machine(0).duty().routes.held.is_empty());
    net.run(1_000);
    assert!(net.has(0, &errand.slots) && agree(&mut net, &[0, 1, 2]));
}

/// The target has claimed the slots, and dies before anybody hears of it; its successor knows nothing. When it is back, its
/// claim counts no more.
#[test]
fn a_claim_that_nobody_heard_is_void_once_the_slots_went_back() {
    let mut net = Net::cluster(3, 3);
    let errand = net.begin();
    let take = net.grant(&errand);
    for host in [0, 2, 3, 4, 5] {
        net.cut.insert((1, host));
    }
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    net.kill(1);
    net.cut.clear();
    net.wait(10_000, |net| net.machine(4).myself.is_primary());
    let is_asked = |net: &mut Net| net.machine(0).other_end(errand.name).map(|at| at.port);
    net.wait(5_000, |net| is_asked(net) == Some(7_004));
    assert!(net.answer(4, &take).starts_with("NOTTAKEN "));
    net.give_up(&errand, "refused");
    net.start(1);
    net.run(5_000);
    assert!(net.has(0, &errand.slots) && agree(&mut net, &[0, 1, 2, 3, 4, 5]));
}

/// The target's successor knows of the grant, and claims in its stead; but not what went back to the source before. The keys
/// may be where clients find them: then the target has claimed the slots, and nobody has heard of it.
#[test]
fn a_successor_takes_what_was_granted_to_its_primary() {
    for (goes_back, is_settled) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut net = Net::cluster(3, 3);
        let errand = net.begin();
        let take = net.grant(&errand);
        let above = net.machine(0).current_epoch;
        net.machine(4).note_grant(errand.slots.clone(), above);
        if goes_back {
            net.give_up(&errand, "refused");
            net.run(100);
        }
        net.kill(1);
        net.wait(10_000, |net| net.machine(4).myself.is_primary());
        // Until it has looked at its keys nobody knows what becomes of them.
        assert!(net.answer(4, &take).starts_with("ERR "));
        let (now, none) = (net.now, SlotSet::default());
        let (found, staged) =
            if is_settled { (&errand.slots, &none) } else { (&none, &errand.slots) };
        net.machine(4).handle_promoted(now, found, staged);
        net.perform(4);
        assert_eq!(net.answer(4, &take) == "OK", !goes_back);
        let lost = if goes_back { found } else { &none };
        assert_eq!(net.machine(4).take_lost(), *lost);
        net.run(1_000);
        let owner = if goes_back { 0 } else { 4 };
        assert!(net.has(owner, &errand.slots) && agree(&mut net, &[0, 2, 3, 4, 5]));
        assert_eq!(net.machine(0).is_taken_over(errand.name), !goes_back);
    }
}

/// A primary deletes the keys of slots that it has given away, here as well; but it may die before.
#[test]
fn a_successor_deletes_what_its_primary_has_given_away() {
    let mut net = Net::cluster(3, 3);
    let errand = net.begin();
    let take = net.grant(&errand);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    let now = net.now;
    net.machine(0).handle_taken(now, errand.name);
    net.perform(0);
    net.run(1_000);
    assert!(net.machine(3).take_lost().is_empty());
    net.kill(0);
    net.wait(10_000, |net| net.machine(3).myself.is_primary());
    assert_eq!(net.machine(3).take_lost(), errand.slots);
}

/// Clients would write to slots that are the source's again, should this node die before its disk has recovered.
#[test]
fn keys_are_found_once_their_slots_are_on_disk() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    let take = net.grant(&errand);
    net.hosts[1].disk_fails = true;
    net.command_of(1, LINK, &take);
    assert_eq!(net.machine(1).take_arrivals(), Arrivals::default());
    assert_eq!(net.machine(1).duty().routes.held, errand.slots);
    // One of them goes to somebody else before.
    let third = net.id(2);
    net.command(1, &format!("setslot 0 node {third}"));
    net.hosts[1].disk_fails = false;
    net.run(2_000);
    let arrivals = net.machine(1).take_arrivals();
    assert_eq!((arrivals.settle, arrivals.drop), (slots(1, 9), slots(0, 0)));
}

/// As when it takes slots over itself meanwhile: it does not know yet that these are taken. The target may be out of touch
/// for as long as it likes.
#[test]
fn a_source_that_takes_a_higher_epoch_does_not_claim_what_it_has_granted() {
    for (away, is_answered) in [(0, true), (0, false), (3_000, true), (3_000, false)] {
        let mut net = Net::cluster(3, 0);
        let errand = net.begin();
        let take = net.grant(&errand);
        net.cut.extend([(1, 0), (1, 2)]);
        assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
        net.outbid(0);
        net.run(away);
        net.cut.clear();
        net.run(1_000);
        if is_answered {
            let now = net.now;
            net.machine(0).handle_taken(now, errand.name);
            net.perform(0);
        }
        net.run(5_000);
        assert!(net.has(1, &errand.slots) && agree(&mut net, &[0, 1, 2]), "{away} {is_answered}");
        assert!(net.machine(1).take_lost().is_empty());
        assert_eq!(net.machine(0).take_lost(), errand.slots);
    }
}

#[test]
fn a_source_claims_again_what_its_target_has_refused() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    net.grant(&errand);
    net.outbid(0);
    net.run(1_000);
    assert_eq!(net.machine(2).unclaimed, errand.slots);
    net.give_up(&errand, "refused");
    net.run(1_000);
    assert!(net.has(0, &errand.slots) && agree(&mut net, &[0, 1, 2]));
    assert!(net.machine(2).unclaimed.is_empty());
}

/// The target has served the slots since. It may be out of touch for as long as it likes.
#[test]
fn a_restarted_source_does_not_claim_what_it_has_granted() {
    for (away, is_cut_off) in [(100, false), (5_000, false), (5_000, true)] {
        let mut net = Net::cluster(3, 0);
        let errand = net.begin();
        let take = net.grant(&errand);
        net.outbid(0);
        net.kill(0);
        if is_cut_off {
            net.cut.extend([(1, 0), (1, 2)]);
        }
        assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
        net.run(away);
        net.start(0);
        assert_eq!(net.machine(0).duty().routes.held, errand.slots);
        net.run(4_000);
        net.cut.clear();
        net.run(8_000);
        assert!(net.has(1, &errand.slots) && agree(&mut net, &[0, 1, 2]), "{away} {is_cut_off}");
        assert!(net.machine(1).take_lost().is_empty());
        assert!(!net.machine(0).to_file().contains("granted"));
    }
}

/// The target has been started again as well, and knows nothing of the transfer.
#[test]
fn a_restarted_source_is_not_refused_slots_that_have_gone_on() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    let take = net.grant(&errand);
    net.outbid(0);
    net.kill(0);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    net.run(200);
    let third = net.id(2);
    for (host, line) in [(2, format!("importing {}", errand.target)), (2, format!("node {third}"))]
    {
        net.ok(host, &format!("setslot 0 {line}"));
    }
    net.run(1_000);
    net.kill(1);
    net.start(1);
    assert_eq!(net.answer(1, &take), "ERR This node may have been replaced");
    net.run(3_000);
    assert_eq!(net.answer(1, &take), "ERR The slots have gone on");
    net.start(0);
    net.run(8_000);
    assert!(net.has(2, &slots(0, 0)) && net.has(1, &slots(1, 9)) && agree(&mut net, &[0, 1, 2]));
}

#[test]
fn a_restarted_source_asks_what_has_become_of_its_grant() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    let take = net.grant(&errand);
    let granted_above = Some(net.machine(0).current_epoch);
    net.kill(0);
    net.start(0);
    assert_eq!(net.machine(0).next_errand(), None, "it may have been replaced");
    net.run(3_000);
    assert_eq!(net.machine(0).next_errand(), Some(Errand { granted_above, ..errand.clone() }));
    assert_eq!(net.machine(0).next_errand(), None);
    assert!(net.machine(0).transfers.known[0].created > base::Millis(0));
    assert!(net.answer(1, &take).starts_with("NOTTAKEN "));
    net.give_up(&errand, "refused");
    net.kill(0);
    net.start(0);
    net.run(3_000);
    assert!(net.machine(0).duty().routes.held.is_empty());
    assert!(net.has(0, &errand.slots) && agree(&mut net, &[0, 1, 2]));
}

/// It hears of the newest epoch from somebody who says nothing of its successor.
#[test]
fn a_source_that_was_replaced_does_not_come_back_by_a_refusal() {
    let mut net = Net::cluster(3, 3);
    let errand = net.begin();
    net.grant(&errand);
    net.cut.extend((1..6).map(|host| (0, host)));
    net.wait(10_000, |net| net.machine(3).myself.is_primary());
    net.machine(0).current_epoch = net.machine(3).current_epoch;
    net.give_up(&errand, "refused");
    net.cut.clear();
    net.run(5_000);
    assert!(net.has(3, &errand.slots) && agree(&mut net, &[0, 1, 2, 3, 4, 5]));
}

/// Messages of a node come by two connections, each in its own order.
#[test]
fn a_stale_claim_does_not_count_under_the_later_epoch() {
    let mut net = Net::cluster(3, 0);
    let (errand, old) = (net.begin(), net.machine(0).header());
    let take = net.grant(&errand);
    net.command_of(1, LINK, &take);
    net.run(500);
    net.outbid(0);
    net.run(500);
    let now = net.now;
    net.machine(1).hear_slots(now, errand.source, &old);
    assert!(net.has(1, &errand.slots));
}

/// The source may have served the slots since.
#[test]
fn a_target_that_was_out_of_touch_gives_way() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    let take = net.grant(&errand);
    net.cut.extend([(1, 0), (1, 2)]);
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    net.run(3_000);
    net.give_up(&errand, "cancelled");
    net.cut.clear();
    net.run(8_000);
    assert!(net.has(0, &errand.slots) && agree(&mut net, &[0, 1, 2]));
    assert!(net.answer(1, &take).starts_with("NOTTAKEN "));
}

#[test]
fn a_source_that_has_given_all_away_may_take_the_place_of_its_target_at_once() {
    let mut net = Net::cluster(3, 0);
    let (source, target) = (net.id(0), net.id(1));
    net.ok(0, &format!("migrateslots slotsrange 0 5460 node {target}"));
    let name = net.machine(0).next_errand().expect("something to do").name;
    net.command_of(1, LINK, &format!("receiveslots {name} {source} 0 5460"));
    let above = net.machine(0).grant(name).unwrap();
    net.perform(0);
    net.command_of(1, LINK, &format!("takeslots {name} {above} 0 5460"));
    net.run(200);
    assert!(net.machine(0).myself.follows(target));
    net.ok(0, "failover takeover");
    net.run(1_000);
    // The target's answer is read late.
    let now = net.now;
    net.machine(0).handle_taken(now, name);
    net.perform(0);
    net.run(4_000);
    assert!(net.machine(1).myself.follows(source) && agree(&mut net, &[0, 1, 2]));
}

#[test]
fn a_target_asks_for_slots() {
    let mut net = Net::cluster(3, 0);
    let name = net.answer(1, "migration import 0 9");
    let errand = net.machine(1).next_errand().expect("the source to be asked");
    let (source, target) = (net.id(0), net.id(1));
    assert_eq!((errand.name.to_string(), errand.source, errand.target), (name, source, target));
    net.ok(0, &format!("sendslots {} {target} 0 9", errand.name));
    assert_eq!(net.machine(0).next_errand(), Some(errand.clone()));
    let line = format!("receiveslots {} {source} 0 9", errand.name);
    assert_eq!(text_of(&net.command_of(1, LINK, &line).reply), "OK");
    assert_eq!(net.answer(1, "migration cancel all"), "1");
    let take = format!("takeslots {} 9 0 9", errand.name);
    assert!(text_of(&net.command_of(1, LINK, &take).reply).starts_with("NOTTAKEN "));
}

#[test]
fn a_transfer_ends_when_it_is_cancelled_or_its_nodes_are_not_what_they_were() {
    let mut net = Net::cluster(3, 0);
    let errand = net.begin();
    net.ok(0, "cancelslotmigrations");
    assert_eq!(net.machine(0).carry_on(errand.name, Phase::Copying), Err("Cancelled".into()));
    net.machine(1).handle_import_ended(errand.name);
    assert_eq!(net.machine(1).take_arrivals().drop, errand.slots);
    net.machine(1).handle_dropped();
    let errand = net.begin();
    net.ok(0, "delslots 3");
    assert!(net.machine(0).carry_on(errand.name, Phase::Copying).is_err());
}

/// The last old key is gone before the server has looked through all slots: what came then would be taken for old.
#[test]
fn no_keys_come_while_old_ones_are_dropped() {
    let mut net = Net::cluster(3, 0);
    net.hosts[1].keys.insert(3, 5);
    let target = net.id(1);
    net.ok(0, &format!("migrateslots slotsrange 0 9 node {target}"));
    let errand = net.machine(0).next_errand().expect("something to do");
    let receive = format!("receiveslots {} {} 0 9", errand.name, errand.source);
    let is_refused = |net: &mut Net| net.answer(1, &receive).starts_with("TRYAGAIN ");
    assert!(is_refused(&mut net) && is_refused(&mut net));
    assert_eq!(net.machine(1).take_lost(), errand.slots);
    assert_eq!(net.machine(1).take_arrivals().drop, errand.slots);
    net.hosts[1].keys.clear();
    assert!(is_refused(&mut net));
    assert_eq!(net.machine(1).take_arrivals(), Arrivals::default());
    net.machine(1).handle_dropped();
    assert_eq!(net.answer(1, &receive), "OK");
}

/// Whoever starts or is promoted with keys that came with slots keeps those of its own.
#[test]
fn a_start_finds_out_what_has_become_of_slots() {
    let mut net = Net::cluster(3, 0);
    let now = net.now;
    net.machine(0).handle_promoted(now, &SlotSet::default(), &slots(5_450, 5_500));
    let arrivals = net.machine(0).take_arrivals();
    assert_eq!((arrivals.settle, arrivals.drop), (slots(5_450, 5_460), slots(5_461, 5_500)));
}

/// As the tests of Valkey 9 want them.
#[test]
fn refusals_have_the_texts_of_valkey() {
    let mut net = Net::cluster(3, 1);
    let (me, other) = (net.id(0), net.id(1));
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
    let (source, replica) = (net.id(0), net.id(4));
    net.machine(1).peers.get_mut(&replica).unwrap().knows_moves = false;
    let reply = net.answer(1, &format!("receiveslots {} {source} 0 9", "c".repeat(40)));
    assert_eq!(reply, format!("ERR Replica {replica} of the target node is not a Redoubt node"));
}
