//! The config maps of a group: the configuration for its agents, and the user's settings. Each revision has its own; see
//! [`fixed`].

mod fixed;

use super::object;
use crate::facts::{
    FACTS_FILE, Facts, MEMORY_LIMIT_COMMENT, Peer, SETTINGS_FILE, TlsFacts, USERS_DIR,
};
use crate::group::{Group, Member, Naming, Shape, UnreachableNodes, Users};
use fixed::Configuration;
use kube::core::DynamicObject;
use serde_json::json;
use std::collections::BTreeMap;

/// The files of a config map, by name.
type Files = BTreeMap<String, String>;

/// Returns the name of a pod's config map.
pub(super) fn name(group: &Group, member: &Member) -> String {
    let place = u16::from(member.place > 0 && has_follower_map(group));
    let configuration =
        Configuration { facts: fixed_facts(group), settings: settings(group, place) };
    format!("{}-{}", prefix(group, place), configuration.hash())
}

/// Returns whether the replicas of a cluster can have settings of their own, and so have a separate config map.
fn has_follower_map(group: &Group) -> bool {
    group.is_sharded() && group.naming == Naming::OpsTree
}

fn prefix(group: &Group, place: u16) -> String {
    if place > 0 { format!("{}-follower", group.base()) } else { group.base() }
}

pub(super) fn maps(group: &Group, first_primary: Option<&str>) -> Vec<DynamicObject> {
    let maps = files(group, first_primary).into_iter();
    maps.map(|(name, files)| object(group, "v1", "ConfigMap", &name, json!({ "data": files })))
        .collect()
}

/// Returns the files of each config map: those of the group's revision, and the retained ones with its live changes.
pub fn files(group: &Group, first_primary: Option<&str>) -> BTreeMap<String, Files> {
    let facts = facts(group, first_primary);
    let current = |place| Configuration { facts: facts.clone(), settings: settings(group, place) };
    let mut all = BTreeMap::new();
    for (name, files) in &group.retained_maps {
        let current = current(name.starts_with(&prefix(group, 1)).into());
        let updated = parse(files).map(|retained| serialize(retained.updated(&current)));
        all.insert(name.clone(), updated.unwrap_or_else(|| files.clone()));
    }
    for place in 0..=has_follower_map(group).into() {
        all.insert(name(group, &Member { place, ..Member::default() }), serialize(current(place)));
    }
    all
}

fn parse(files: &Files) -> Option<Configuration> {
    let facts = serde_json::from_str(files.get(FACTS_FILE)?).ok()?;
    Some(Configuration { facts, settings: files.get(SETTINGS_FILE)?.clone() })
}

fn serialize(Configuration { facts, settings }: Configuration) -> Files {
    let facts = serde_json::to_string_pretty(&facts).unwrap_or_default();
    [(FACTS_FILE.to_owned(), facts), (SETTINGS_FILE.to_owned(), settings)].into()
}

/// Returns the settings file of the servers at index `place` of a shard.
fn settings(group: &Group, place: u16) -> String {
    // The default comes first, so that the user's value replaces it.
    let timeout = group.environment.node_timeout_ms.filter(|_| group.is_sharded());
    let mut text = timeout.map(|ms| format!("cluster-node-timeout {ms}\n")).unwrap_or_default();
    let has_endpoint = group.is_sharded() && group.endpoint_port().is_some();
    let databases = group.environment.cluster_databases.filter(|_| has_endpoint);
    text.extend(databases.map(|count| format!("cluster-initial-databases {count}\n")));
    text.push_str(&lines(&group.settings));
    if let Shape::Sharded { forwards: true, .. } = group.shape {
        text.push_str("cluster-forward yes\n");
    }
    if place > 0 {
        text.push_str(&lines(&group.replica_settings));
    }
    text.extend(group.memory_limit(place).map(|bytes| format!("{MEMORY_LIMIT_COMMENT}{bytes}\n")));
    text
}

fn lines(settings: &[(String, String)]) -> String {
    let line = |(name, value): &(String, String)| match value.as_str() {
        "" => format!("{name} \"\"\n"),
        value => format!("{name} {value}\n"),
    };
    settings.iter().map(line).collect()
}

fn facts(group: &Group, first_primary: Option<&str>) -> Facts {
    let (witnesses, servers): (Vec<Member>, Vec<Member>) =
        group.all_members().into_iter().partition(|member| member.is_witness);
    let sentinels = u16::try_from(servers.len() + witnesses.len()).unwrap_or(u16::MAX);
    let peers = |members: Vec<Member>| {
        members
            .into_iter()
            .map(|member| Peer { host: group.host(&member), name: member.name })
            .collect()
    };
    // The default comes first, so that the user's value replaces it.
    let down_after = group.environment.down_after_ms.filter(|_| !group.is_sharded());
    let down_after = down_after.map(|ms| ("down-after-milliseconds".to_owned(), ms.to_string()));
    Facts {
        name: group.sentinel_name.clone(),
        generation: group.owner.generation,
        uid: group.owner.uid.clone(),
        is_lossless: group.starts_lossless,
        servers: peers(servers),
        witnesses: peers(witnesses),
        quorum: sentinels / 2 + 1,
        sentinel_settings: down_after.into_iter().chain(group.sentinel_settings.clone()).collect(),
        first_primary: first_primary.map(str::to_owned),
        primary_labels: group.primary_labels(),
        replica_labels: group.replica_labels(),
        fenced: group.fenced.clone(),
        lease: group.lease(),
        waits_for_nodes: group.environment.unreachable_nodes == UnreachableNodes::Wait,
        follows: group.follows.clone(),
        region: group.region.clone(),
        allows_empty_password: group.allows_empty_password,
        has_internal_user: !group.has_pods_without_internal_user,
        zones: group.pod_zones.clone(),
        ..fixed_facts(group)
    }
}

/// Returns the facts that belong to the revision.
fn fixed_facts(group: &Group) -> Facts {
    Facts {
        is_sharded: group.is_sharded(),
        port: group.port,
        tls: group.tls.as_ref().map(|_| TlsFacts::default()),
        has_bridge: group.bridge.is_some(),
        acl_file: match &group.users {
            Some(Users::File(path)) => Some(path.clone()),
            Some(Users::Claim { file, .. }) => Some(format!("{USERS_DIR}/{file}")),
            Some(Users::Secret(_)) | None => None,
        },
        ..Facts::default()
    }
}
