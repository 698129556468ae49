//! Property tests in which any event can happen at any time, and the operator can crash after any step.

use super::backups::{Backup, new};
use super::volumes::MISSING;
use super::world::World;
use crate::group::Shape;
use crate::plan::{Step, Timeouts, next};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
enum Event {
    /// The pod at this index dies.
    Kill(usize),
    /// The node of the pod at this index dies.
    LoseNode(usize),
    /// The kubelet of the pod at this index hangs.
    HangKubelet(usize),
    /// A sidecar fails in the pod at this index.
    FailSidecar(usize),
    /// A sidecar fails in all pods of the current template.
    FailSidecars,
    FillVolume(usize),
    /// All pods of an unsharded group but its primary are cut off together.
    Partition,
    /// The kubelets, sidecars, volumes and the network recover.
    Heal,
    Empty(usize),
    Resize(u16, u16),
    NewTemplate {
        is_bad: bool,
    },
    NewSettings,
    Grow,
    StorageClass(&'static str),
    Stop,
    Start,
    Fence(usize),
    Unfence,
    /// The restore pod dies.
    KillRestorer,
    /// The manifest changes to another backup, if it specifies one.
    Backup,
    /// The next step is executed twice, by a second operator or by the same one before a crash.
    Twice,
    /// Time passes while no operator is running.
    Absence(u8),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        (0..9usize).prop_map(Event::Kill),
        (0..9usize).prop_map(Event::LoseNode),
        (0..9usize).prop_map(Event::HangKubelet),
        (0..9usize).prop_map(Event::FailSidecar),
        Just(Event::FailSidecars),
        (0..9usize).prop_map(Event::FillVolume),
        Just(Event::Partition),
        Just(Event::Heal),
        (0..9usize).prop_map(Event::Empty),
        (1..6u16, 0..3u16).prop_map(|(servers, others)| Event::Resize(servers, others)),
        any::<bool>().prop_map(|is_bad| Event::NewTemplate { is_bad }),
        Just(Event::NewSettings),
        Just(Event::Grow),
        prop::sample::select(&["a", "b", MISSING][..]).prop_map(Event::StorageClass),
        Just(Event::Stop),
        Just(Event::Start),
        (0..9usize).prop_map(Event::Fence),
        Just(Event::Unfence),
        Just(Event::KillRestorer),
        Just(Event::Backup),
        Just(Event::Twice),
        (1..12u8).prop_map(Event::Absence),
    ]
}

/// The events that destroy no data by themselves, even without volumes.
fn event_of_pods() -> impl Strategy<Value = Event> {
    event().prop_filter("destroys data", |event| {
        !matches!(event, Event::Kill(_) | Event::Stop | Event::Fence(_) | Event::StorageClass(_))
    })
}

fn happen(world: &mut World, event: &Event) {
    let at = |world: &World, place: usize| world.pods.keys().nth(place).cloned();
    match event {
        Event::Kill(place) => {
            if let Some(pod) = at(world, *place) {
                world.kill(&pod);
            }
        }
        Event::LoseNode(place) => {
            let turn = world.turn;
            // Only one node fails at a time, because an election needs a majority.
            if world.pods.values().all(|pod| pod.silent.is_none())
                && let Some(pod) = at(world, *place)
            {
                world.pods.get_mut(&pod).unwrap().silent = Some(turn);
            }
        }
        Event::HangKubelet(place) => world.hang_kubelet(*place),
        Event::FailSidecar(place) => world.fail_sidecar(*place),
        Event::FailSidecars => drop(world.broken_sidecars.insert(world.version)),
        Event::FillVolume(place) => world.fill_volume(*place),
        Event::Partition => world.partition(),
        Event::Heal => world.heal(),
        Event::Empty(place) => {
            if let Some(pod) = at(world, *place) {
                world.pods.get_mut(&pod).unwrap().is_leaving_node = true;
            }
        }
        Event::Resize(first, second) => {
            world.shape = match world.shape {
                Shape::Replicated { .. } => {
                    Shape::Replicated { servers: *first, witnesses: *second }
                }
                Shape::Sharded { forwards, .. } => {
                    Shape::Sharded { shards: (*first).min(4), replicas: *second, forwards }
                }
            }
        }
        Event::NewTemplate { is_bad } => {
            world.version += 1;
            if *is_bad {
                world.broken.insert(world.version);
            }
        }
        Event::NewSettings => world.settings += 1,
        Event::Grow => world.bytes += 1,
        Event::StorageClass(class) => world.storage.class = Some((*class).to_owned()),
        Event::Stop => world.is_stopped = true,
        Event::Start => world.is_stopped = false,
        Event::Fence(place) => {
            if let Some(pod) = at(world, *place).filter(|_| world.fenced.is_empty()) {
                world.fenced.insert(pod);
            }
        }
        Event::Unfence => world.fenced.clear(),
        Event::KillRestorer => world.backup.iter_mut().for_each(Backup::kill),
        Event::Backup => {
            let desired = world.backup.iter_mut().filter_map(|backup| backup.version.as_mut());
            desired.for_each(|version| *version += 1);
        }
        Event::Twice => {
            let step = next(&world.desired(), &world.observed(), &Timeouts::default());
            world.take(&step);
            world.take(&step);
        }
        Event::Absence(turns) => (0..*turns).for_each(|_| world.pass()),
    }
}

/// Applies the events while the simulation checks its invariants. At the end, lost nodes return and the manifest is
/// valid.
fn run_events(mut world: World, events: &[(Event, u8)]) {
    world.separate_pods();
    for (event, turns) in events {
        happen(&mut world, event);
        for _ in 0..*turns {
            let step = world.act();
            if matches!(step, Step::Wait(_) | Step::Idle) && !world.is_stopped {
                world.check_reachability();
            }
            world.pass();
        }
    }
    world.heal();
    world.pods.values_mut().for_each(|pod| pod.silent = None);
    (world.is_stopped, world.fenced, world.broken) = (false, BTreeSet::new(), BTreeSet::new());
    world.storage.class.take_if(|class| class == MISSING);
    world.version += 1;
    world.converge();
    let version = world.version.to_string();
    assert!(world.versions().iter().all(|found| *found == version));
    assert_eq!(world.pods.len(), world.desired().members.len());
    assert_eq!(world.act(), Step::Idle);
    assert!(world.backup.is_none_or(|backup| backup.is_there && backup.is_served));
}

/// After the stop, one pod starts on its new volume and knows no other node. The other one has all slots, and starts later.
#[test]
fn an_update_waits_for_a_starting_pod_that_may_be_the_primary() {
    let world = World::healthy(Shape::Sharded { shards: 1, replicas: 0, forwards: false });
    for turns in 0..15 {
        run_events(world.clone(), &[(Event::StorageClass("a"), turns), (Event::Stop, 3)]);
    }
}

/// Uses the same cases in every run. `PROPTEST_RNG_SEED` selects other cases, and `PROPTEST_CASES` sets their number.
pub(super) fn cases(count: u32) -> ProptestConfig {
    let is_set = |name: &str| std::env::var_os(name).is_some();
    let usual = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    let cases = if is_set("PROPTEST_CASES") { usual.cases } else { count };
    let rng_seed = if is_set("PROPTEST_RNG_SEED") { usual.rng_seed } else { RngSeed::Fixed(1) };
    // A case that does not converge takes about 1 s.
    let max_shrink_iters = usual.max_shrink_iters.min(50);
    ProptestConfig { cases, rng_seed, max_shrink_iters, ..usual }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn group_survives_random_failures(events in prop::collection::vec((event(), 0..20u8), 0..12)) {
        run_events(World::healthy(Shape::Replicated { servers: 3, witnesses: 0 }), &events);
    }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn group_without_storage_survives_random_failures(
        events in prop::collection::vec((event_of_pods(), 0..20u8), 0..12),
    ) {
        run_events(World::without_storage(Shape::Replicated { servers: 3, witnesses: 0 }), &events);
    }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn cluster_survives_random_failures(events in prop::collection::vec((event(), 0..20u8), 0..12)) {
        run_events(World::healthy(Shape::Sharded { shards: 3, replicas: 1, forwards: false }), &events);
    }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn restore_survives_random_failures(
        turns in 0..30u8,
        events in prop::collection::vec((event(), 0..20u8), 0..12),
    ) {
        let mut world = new();
        for _ in 0..turns {
            world.act();
            world.pass();
        }
        run_events(world, &events);
    }
}
