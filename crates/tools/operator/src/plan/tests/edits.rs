//! Edits of real manifests: revisions, refusals and phases.

mod fields;
mod simulation;

use super::chaos::cases;
use crate::group::TlsStage::{Accepted, Off, Preferred, Required};
use crate::plan::Step;
use k8s_openapi::jiff::Timestamp;
use proptest::prelude::*;
use simulation::{Simulation, yaml};
use std::time::Duration;

const LIMITED: &str = "{resources: {limits: {memory: 4Gi}}, storage: {size: 1Gi}}";

fn closed_window() -> String {
    let time =
        |hours| (Timestamp::now() + Duration::from_hours(hours)).strftime("%H:%M").to_string();
    format!("{{maintenance: {{window: '{}-{}'}}}}", time(10), time(11))
}

#[test]
fn a_deferred_or_failed_revision_leaves_the_configuration_of_the_pods() {
    for obstacle in [&closed_window(), "{image: 'redoubt:broken'}"] {
        let mut group = Simulation::native(LIMITED);
        group
            .patch(obstacle)
            .patch("{resources: {limits: {memory: 8Mi}}, settings: {databases: 2, hz: 20}}");
        group.converge().world.kill("db-1");
        for pod in group.converge().uids().keys() {
            let expected =
                "appendonly yes\nhz 20\nmaxmemory 3221225472\n# memory limit: 4294967296\n";
            assert_eq!(group.settings(pod), expected, "{obstacle}");
        }
        assert!(group.patch("{maintenance: null, image: null}").converge().is_as_requested());
        assert!(group.settings("db-0").contains("databases 2"));
    }
}

#[test]
fn a_destructive_edit_waits_for_consent_while_the_group_is_repaired() {
    for (spec, edit, token) in [
        (LIMITED, "{resources: {limits: {memory: 8Mi}}}", "memory=6291456"),
        (LIMITED, "{settings: {maxmemory: 1000000}}", "memory=1000000"),
        (
            "{shards: 4, servers: 2, storage: {size: 1Gi}, settings: {maxmemory: 120m}}",
            "{shards: 3}",
            "memory=360000000",
        ),
        ("{flash: {size: 1Gi}, settings: {maxmemory: 9m}}", "{flash: null}", "memory=9000000"),
        (LIMITED, "{password: {enabled: false}}", "no-authentication"),
        ("{password: {enabled: false}, users: {secret: a}}", "{users: null}", "no-authentication"),
        (LIMITED, "{storage: null}", "no-storage"),
        ("{servers: 3}", "{stopped: true}", "data-loss"),
    ] {
        let mut group = Simulation::native(spec);
        group.bytes = 100 << 20;
        let templates = group.world.versions().join(" ");
        let pod = group.uids().pop_last().unwrap().0;
        let settings = group.settings(&pod).to_owned();
        group.patch(edit).allow("memory=1").converge().world.kill(&pod);
        assert!(
            group.converge().refusal().contains(&format!("`{token}`")),
            "{edit}: {}",
            group.refusal()
        );
        assert_eq!(
            (group.world.versions().join(" "), group.settings(&pod)),
            (templates, &*settings)
        );
        assert!(group.allow(token).converge().is_as_requested(), "{edit}");
        assert_eq!(group.allow("").converge().refusal(), "");
    }
}

#[test]
fn settings_with_which_the_data_would_not_load_are_refused() {
    let mut group = Simulation::native(LIMITED);
    assert!(
        group
            .patch("{settings: {databases: 1}}")
            .converge()
            .refusal()
            .contains("database 1 has keys")
    );
    group.patch("{settings: null, stopped: true}").converge();
    group.patch("{settings: {appenddirname: other}, stopped: null}").converge();
    assert!(group.refusal().contains("`data-loss`") && group.uids().is_empty());
}

#[test]
fn a_lower_limit_is_checked_again_when_the_window_opens() {
    let mut group = Simulation::native(LIMITED);
    let uids = group
        .patch(&closed_window())
        .patch("{resources: {limits: {memory: 1Gi}}}")
        .converge()
        .uids();
    group.bytes = 2 << 30;
    assert!(group.patch("{maintenance: null}").converge().refusal().contains("needs 2048 MiB"));
    assert_eq!(group.uids(), uids);
}

#[test]
fn a_single_server_without_a_volume_retains_its_data_through_a_restart() {
    let mut group = Simulation::native("{servers: 1}");
    let uids = group.uids();
    group.world.restarted = uids["db-0"];
    assert!(group.converge().is_as_requested());
    assert_ne!(group.uids(), uids);
}

#[test]
fn tls_is_turned_on_and_off_in_stages() {
    for spec in ["{servers: 1}", LIMITED, "{shards: 3, servers: 2, storage: {size: 1Gi}}"] {
        let mut group = Simulation::native(spec);
        for edit in ["{tls: {secret: a}}", "{tls: null}"] {
            assert!(group.patch(edit).converge().is_as_requested(), "{spec} {edit}");
        }
        group.stages.dedup();
        assert_eq!(
            group.stages,
            [Accepted, Preferred, Required, Preferred, Accepted, Off],
            "{spec}"
        );
    }
}

#[test]
fn tls_waits_for_an_image_that_accepts_both_protocols() {
    let mut group = Simulation::native(LIMITED);
    group.lacks_bridge = true;
    assert!(group.patch("{tls: {secret: a}}").converge().refusal().starts_with("ImageTooOld"));
    assert_eq!(group.group().tls_stage(), Accepted);
}

#[test]
fn tls_waits_for_a_fenced_pod() {
    let mut group = Simulation::native(LIMITED);
    group.world.fenced.insert("db-2".into());
    assert!(group.patch("{tls: {secret: a}}").converge().refusal().starts_with("PodFenced"));
    group.world.fenced.clear();
    assert!(group.restart_operator().converge().is_as_requested());
}

#[test]
fn the_outdated_manifest_of_an_earlier_release_is_not_restored() {
    let mut group = Simulation::native("{servers: 5, settings: {databases: 32}}");
    let uids = group.uids();
    let history = group.history.clone();
    group.history = group.with_selector(|selector| selector.adopt(&yaml("{servers: 3}")));
    assert_eq!(group.history, history);
    assert_eq!(group.restart_operator().converge().uids(), uids);
}

const EDITS: &[&str] = &[
    "{tls: {enabled: true, allowPlaintext: null}}",
    "{tls: {enabled: true, allowPlaintext: true}}",
    "{tls: null}",
    "{password: {enabled: false}}",
    "{password: null}",
    "{servers: 1}",
    "{servers: 2}",
    "{servers: 3}",
    "{shards: 4}",
    "{shards: null}",
    "{storage: {size: 2Gi}}",
    "{storage: {size: 2Gi, storageClassName: fast}}",
    "{storage: null}",
    "{resources: {limits: {memory: 1Mi}}}",
    "{resources: {limits: {memory: 1Gi}}}",
    "{settings: {databases: 4}}",
    "{settings: {requirepass: invalid}}",
    "{settings: null}",
    "{image: 'redoubt:broken'}",
    "{image: null}",
];

#[derive(Clone, Debug)]
enum Event {
    Edit(&'static str),
    /// The manifest returns to its first version.
    Revert,
    Consent(bool),
    /// The pod at this index is lost, unless it has the only copy of some data.
    LosePod(usize),
    /// The operator is absent for this many ticks.
    RestartOperator(u8),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => prop::sample::select(EDITS).prop_map(Event::Edit),
        1 => Just(Event::Revert),
        1 => any::<bool>().prop_map(Event::Consent),
        2 => (0..6usize).prop_map(Event::LosePod),
        1 => (0..5u8).prop_map(Event::RestartOperator),
    ]
}

fn apply(group: &mut Simulation, event: &Event, first: &str) {
    match event {
        Event::Edit(patch) => _ = group.patch(patch),
        Event::Revert => *group.spec("RedoubtCluster") = yaml(first),
        Event::Consent(is_given) => {
            _ = group.allow(if *is_given { "no-authentication,no-storage" } else { "" });
        }
        Event::LosePod(index) => {
            let world = &mut group.world;
            let Some((name, pod)) = world.observed().pods.into_iter().nth(*index) else { return };
            let is_replica = match &pod.view {
                Some(view) => view.me.slots.is_empty(),
                None => world.primary.as_ref().is_some_and(|primary| *primary != name),
            };
            let is_stored =
                pod.claim.is_some() && world.has_claims && world.storage.former_has_claims;
            if is_stored || is_replica && world.pods.keys().all(|pod| world.runs(pod)) {
                world.kill(&name);
            }
        }
        Event::RestartOperator(ticks) => {
            group.restart_operator();
            (0..*ticks).for_each(|_| group.world.pass());
        }
    }
}

proptest! {
    #![proptest_config(cases(6))]

    #[test]
    fn random_edits_end_as_requested_or_with_an_explanation(
        first in prop::sample::select(&["{servers: 1}", "{tls: {enabled: true}}", LIMITED, "{shards: 3, servers: 2, storage: {size: 1Gi}}"][..]),
        events in prop::collection::vec((event(), 0..25u8), 1..12),
    ) {
        let mut group = Simulation::native(first);
        for (event, rounds) in &events {
            apply(&mut group, event, first);
            let _ = (0..*rounds).any(|_| group.round() == Step::Idle);
        }
        group.converge().restart_operator().converge();
        let is_rolled_back = super::policies::condition(&group.world, "RolloutStalled").holds;
        assert!(group.is_as_requested() || is_rolled_back || !group.refusal().is_empty());
        apply(&mut group, &Event::Revert, first);
        assert!(group.allow("no-storage").converge().is_as_requested(), "{}", group.refusal());
    }
}
