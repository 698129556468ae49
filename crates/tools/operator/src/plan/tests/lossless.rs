//! Lossless mode: the next step for each state of the voters.

use super::world::World;
use crate::facts::Role;
use crate::group::Shape;
use crate::plan::{
    ClusterOperation, DesiredState, ObservedState, Stage, Step, Timeouts, VoterChange, conditions,
    next,
};
use std::fmt::Write;

/// The inputs of the planner, starting from those of a healthy group.
struct Case {
    desired: DesiredState,
    observed: ObservedState,
}

const THREE: [&str; 3] = ["db-0", "db-1", "db-2"];
const FIVE: [&str; 5] = ["db-0", "db-1", "db-2", "db-3", "db-4"];
const NEW: &str = "lossless_enabled:1\nlossless_state:new\n";

fn shards(shards: u16) -> Shape {
    Shape::Sharded { shards, replicas: 2, forwards: false }
}

impl Case {
    /// Returns an asynchronous group whose manifest has just enabled the mode.
    fn new(shape: Shape) -> Case {
        Case::of(&World::healthy(shape))
    }

    fn of(world: &World) -> Case {
        let desired = DesiredState { is_lossless: true, ..world.desired() };
        let mut case = Case { desired, observed: world.observed() };
        for pod in world.pods.keys() {
            case.set(pod, "lossless_enabled:0\n");
        }
        case
    }

    /// Returns a lossless group with these pods and voters, the first of which is the primary.
    fn group(pods: u16, voters: &[&str]) -> Case {
        let mut world = World::healthy(Shape::replicated(pods, 0));
        world.switch_over("db-0", voters[0]);
        world.converge();
        let mut case = Case::of(&world);
        case.bootstrap(voters);
        case
    }

    fn bootstrap(&mut self, voters: &[&str]) {
        self.observed.memory.is_lossless = true;
        for pod in voters {
            let state = if *pod == voters[0] { "primary" } else { "replica" };
            let mut info = format!(
                "lossless_enabled:1\nlossless_state:{state}\nlossless_id:{pod}\nlossless_group:g\nlossless_has_quorum:1\n"
            );
            for (index, voter) in voters.iter().enumerate() {
                let state = if index == 0 { "primary" } else { "in-sync" };
                writeln!(
                    info,
                    "lossless_voter{index}:id={voter},address={voter}.db:6379,state={state}"
                )
                .unwrap();
            }
            self.set(pod, &info);
        }
    }

    fn info(&mut self, pod: &str) -> &mut String {
        &mut self.observed.pods.get_mut(pod).unwrap().report.as_mut().unwrap().lossless_info
    }

    fn set(&mut self, pod: &str, info: &str) {
        info.clone_into(self.info(pod));
    }

    fn edit(&mut self, pod: &str, from: &str, to: &str) {
        let info = self.info(pod);
        assert!(info.contains(from), "{info}");
        *info = info.replace(from, to);
    }

    /// Changes the state that the primary `db-0` reports for a voter.
    fn mark(&mut self, voter: &str, state: &str) {
        let with = |state| format!("{voter}.db:6379,state={state}");
        self.edit("db-0", &with("in-sync"), &with(state));
    }

    fn scale_to_three(&mut self) {
        self.desired.members.truncate(3);
        self.desired.replicas = 2;
    }

    fn step(&self) -> Step {
        next(&self.desired, &self.observed, &Timeouts::default())
    }

    #[track_caller]
    fn expect(&self, expected: &str) {
        let step = self.step().to_string();
        assert!(step.contains(expected), "expected {expected:?}, found {step:?}");
    }

    fn condition(&self, kind: &str) -> (bool, &'static str) {
        let all = conditions(&self.desired, &self.observed, &self.step());
        all.iter().find(|one| one.kind == kind).map(|one| (one.holds, one.reason)).unwrap()
    }
}

#[test]
fn a_new_group_starts_in_the_mode_before_it_has_a_pod() {
    let case = Case::of(&World::new(Shape::replicated(3, 0)));
    assert!(matches!(case.step(), Step::SaveState(state) if state.is_lossless));
}

#[test]
fn an_existing_group_is_converted_once_all_servers_can_join() {
    let mut case = Case::new(Shape::replicated(3, 0));
    case.expect("enable lossless mode with the voters db-0, db-1, db-2");
    assert!(!case.condition("Available").0);
    assert_eq!(case.condition("Lossless"), (false, "NotBootstrapped"));
    // A server of an earlier release is updated first.
    case.set("db-2", "");
    case.observed.pods.get_mut("db-2").unwrap().is_old = true;
    case.expect("evict db-2");
}

#[test]
fn a_primary_that_has_lost_its_volume_never_bootstraps_over_a_voter() {
    let mut case = Case::group(3, &THREE);
    case.set("db-0", NEW);
    case.set("db-1", NEW);
    case.edit("db-2", "quorum:1", "quorum:0");
    for is_lossless in [true, false] {
        (case.desired.is_lossless, case.observed.memory.is_lossless) = (is_lossless, is_lossless);
        assert!(!matches!(case.step(), Step::Lossless(_)), "{}", case.step());
        assert!(!case.condition("Available").0);
    }
    assert_eq!(case.condition("Lossless"), (false, "NoQuorum"));
}

#[test]
fn ready_requires_a_quorum() {
    let mut case = Case::group(3, &THREE);
    assert_eq!(case.step(), Step::Idle);
    assert!(case.condition("Available").0 && case.condition("Lossless").0);
    case.edit("db-0", "quorum:1", "quorum:0");
    assert!(!case.condition("Available").0 && !case.condition("PrimaryAvailable").0);
}

#[test]
fn a_voter_that_has_lost_its_volume_is_replaced() {
    let mut case = Case::group(3, &THREE);
    case.mark("db-1", "replaced");
    case.set("db-1", NEW);
    case.expect("add db-1 as a voter");
    // The volume of a former primary has no `replicaof`.
    case.observed.pods.get_mut("db-1").unwrap().report.as_mut().unwrap().role = Role::Primary;
    case.expect("add db-1 as a voter");
    case.observed.pods.get_mut("db-1").unwrap().report.as_mut().unwrap().role = Role::Unknown;
    case.expect("has lost its data");
}

#[test]
fn pods_are_replaced_only_while_all_other_voters_are_in_sync() {
    let mut case = Case::group(3, &THREE);
    case.observed.pods.get_mut("db-2").unwrap().is_old = true;
    case.expect("evict db-2");
    case.mark("db-1", "syncing");
    case.expect("but voter db-1.db:6379 is not in sync");
    // The quorum depends on db-2, whatever its readiness probe reports.
    case.observed.pods.get_mut("db-2").unwrap().stage = Stage::Starting;
    assert!(matches!(case.step(), Step::Wait(_)), "{}", case.step());
}

#[test]
fn scaling_up_adds_voters_and_reuses_the_volumes_of_removed_ones() {
    let mut case = Case::group(5, &THREE);
    case.expect("add db-3 as a voter");
    // This voter was down when it was removed.
    let removed = "lossless_enabled:1\nlossless_state:replica\nlossless_id:x\nlossless_group:g\n";
    case.set("db-3", removed);
    case.expect("reset db-3");

    case.edit("db-3", "group:g", "group:other");
    case.expect("add db-4 as a voter");
}

#[test]
fn scaling_down_removes_voters_before_their_pods() {
    let mut case = Case::group(5, &FIVE);
    case.scale_to_three();
    case.expect("remove the voter db-3");
    case.mark("db-1", "unreachable");
    case.expect("still a voter");

    let mut case = Case::group(5, &["db-4", "db-0", "db-1", "db-2"]);
    case.scale_to_three();
    case.expect("switch over from db-4");
}

#[test]
fn the_conversion_back_waits_for_all_voters() {
    let mut case = Case::group(3, &THREE);
    case.desired.is_lossless = false;
    assert!(matches!(case.step(), Step::SaveState(state) if !state.is_lossless));
    case.observed.memory.is_lossless = false;
    case.expect("disable lossless mode on db-0");
    case.mark("db-2", "syncing");
    case.expect("is not in sync");

    let mut case = Case::new(Shape::replicated(3, 0));
    case.desired.is_lossless = false;
    case.set("db-1", NEW);
    case.expect("disable lossless mode on db-1");
}

#[test]
fn a_voter_that_has_missed_the_conversion_back_follows_the_primary() {
    let stranded =
        "lossless_enabled:1\nlossless_state:candidate\nlossless_id:x\nlossless_group:g\n";
    for (shape, pod, primary) in
        [(Shape::replicated(3, 0), "db-2", Some("db-0")), (shards(3), "db-1-2", None)]
    {
        let mut case = Case::new(shape);
        case.desired.is_lossless = false;
        case.observed.pods.get_mut(pod).unwrap().stage = Stage::Starting;
        let at = pod.to_owned();
        let primary = primary.map(str::to_owned);
        let release = Step::Lossless(VoterChange::Release { at, primary });
        // The second state is that after LOSSLESS RESET.
        for info in [stranded, NEW] {
            case.set(pod, info);
            assert_eq!(case.step(), release);
        }
        case.set(pod, &format!("{stranded}lossless_primary:db-1.db:6379\n"));
        assert_ne!(case.step(), release, "its group has a primary");
        case.set(pod, stranded);
        case.observed.pods.get_mut(pod).unwrap().report.as_mut().unwrap().offset = u64::MAX;
        assert_ne!(case.step(), release, "it has data that the primary lacks");
    }
}

#[test]
fn a_new_shard_is_bootstrapped_before_it_receives_slots() {
    let is_migration =
        |step: &Step| matches!(step, Step::Cluster(ClusterOperation::MigrateSlots { .. }));
    let mut world = World::healthy(shards(3));
    world.shape = shards(4);
    while !is_migration(&next(&world.desired(), &world.observed(), &Timeouts::default()))
        || world.pods.keys().any(|pod| !world.runs(pod))
    {
        if !is_migration(&next(&world.desired(), &world.observed(), &Timeouts::default())) {
            world.act();
        }
        world.pass();
    }
    let mut case = Case::of(&world);
    let mut bootstrapped = 0;
    while let Step::Lossless(VoterChange::Bootstrap { at, mut pods }) = case.step() {
        pods.sort_by_key(|pod| *pod != at);
        case.bootstrap(&pods.iter().map(String::as_str).collect::<Vec<_>>());
        bootstrapped += 1;
    }
    assert_eq!(bootstrapped, 4);
    assert!(is_migration(&case.step()), "{}", case.step());
    case.set("db-3-0", NEW);
    case.expect("slots migrate once the shard of db-3-0");
}
