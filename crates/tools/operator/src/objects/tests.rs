//! Checks that the objects for the guide's manifests have the names and labels of the original operators.

use super::{
    TEMPLATE, claim, mount_former_password, pod, pod_restore_settings, restore_into,
    restore_settings, restorer, secrets, shared,
};
use crate::facts::{FACTS_FILE, Facts, SETTINGS_FILE};
use crate::group::Group;
use crate::samples::{CLUSTER, DATABASE, ENTERPRISE, FAILOVER, own, read, read_with_related};
use k8s_openapi::api::core::v1::Pod;
use kube::core::DynamicObject;

fn of_kind(group: &Group, kind: &str) -> Vec<DynamicObject> {
    let is_kind =
        |object: &DynamicObject| object.types.as_ref().is_some_and(|types| types.kind == kind);
    shared(group, Some("rfr-redis-ha-0")).into_iter().filter(is_kind).collect()
}

fn names(objects: &[DynamicObject]) -> Vec<&str> {
    objects.iter().filter_map(|object| object.metadata.name.as_deref()).collect()
}

#[test]
fn services_have_the_names_of_the_original_operators() {
    let check = |group: &Group, expected: &[&str]| {
        let services = of_kind(group, "Service");
        assert_eq!(names(&services), expected);
    };
    let failover =
        ["rfrm-redis-ha", "rfrs-redis-ha", "rfr-redis-ha", "redis-ha-master", "rfs-redis-ha"];
    check(&read(FAILOVER).unwrap(), &failover);
    let cluster = [
        "redis-cluster-leader",
        "redis-cluster-leader-headless",
        "redis-cluster-leader-additional",
        "redis-cluster-follower",
        "redis-cluster-follower-headless",
        "redis-cluster-follower-additional",
        "redis-cluster-master",
    ];
    check(&read(CLUSTER).unwrap(), &cluster);
    let database = ["redis-ha-db", "redis-ha-db-headless", "redis-ha-db-master"];
    check(&read_with_related(DATABASE, &[ENTERPRISE]).unwrap(), &database);
}

#[test]
fn every_accepted_name_yields_valid_and_distinct_services() {
    let mut all = std::collections::BTreeSet::new();
    // The names differ only in a part that is replaced by the hash.
    let names_of = |len: usize| {
        ["b", "c"].map(|middle| format!("{}{middle}{}", "a".repeat(38), "a".repeat(len - 39)))
    };
    for name in (43..=48).flat_map(names_of) {
        let mut manifest = crate::samples::object(CLUSTER);
        manifest.metadata.name = Some(name.clone());
        let group =
            crate::kinds::read(&manifest, &crate::kinds::RelatedObjects::default()).unwrap();
        let services = of_kind(&group, "Service");
        let services = names(&services);
        for service in &services {
            assert!(service.len() <= 63 && all.insert((*service).to_owned()), "{service}");
        }
        for member in group.members() {
            assert!(member.name.len() <= 63 && services.contains(&&*group.subdomain(&member)));
        }
        for suffix in ["leader-headless", "follower-headless", "follower-additional"] {
            let whole = format!("{name}-{suffix}");
            assert!(whole.len() > 63 || services.contains(&&*whole), "{whole} is renamed");
            assert!(services.iter().any(|service| service.ends_with(suffix)), "{services:?}");
        }
    }
}

#[test]
fn the_backup_pod_gets_a_google_credentials_file_and_its_token() {
    let spec = "{backup: {store: 'gs://b/shop', googleCredentials: {secret: federation, tokenAudience: pool}}}";
    let group = own(spec).unwrap();
    assert!(group.unserved.is_empty(), "{:?}", group.unserved);
    let deployment = of_kind(&group, "Deployment").remove(0);
    let pod = &deployment.data["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    assert_eq!(container["env"][0]["name"], "GOOGLE_APPLICATION_CREDENTIALS");
    assert_eq!(container["env"][0]["value"], "/etc/redoubt/google-credentials/google-credentials");
    assert_eq!(pod["volumes"][0]["secret"]["secretName"], "federation");
    assert_eq!(pod["volumes"][0]["secret"]["items"][0]["key"], "credentials.json");
    let token = &pod["volumes"][1]["projected"]["sources"][0]["serviceAccountToken"];
    assert_eq!(*token, serde_json::json!({ "audience": "pool", "path": "token" }));
    assert_eq!(container["volumeMounts"][1]["mountPath"], "/var/run/service-account");
    assert_eq!(group.backups.unwrap().store.credential_files().count(), 1);
}

#[test]
fn new_credentials_change_the_template_of_the_backup_pod() {
    let mut group = own("{backup: {store: 's3://b/shop', credentialsSecret: keys}}").unwrap();
    let without = of_kind(&group, "Deployment").remove(0);
    assert_eq!(without.data["spec"]["template"]["metadata"].get("annotations"), None);
    group.backup_credentials = Some("1f".to_owned());
    let with = of_kind(&group, "Deployment").remove(0);
    assert_eq!(with.data["spec"]["template"]["metadata"]["annotations"][super::CREDENTIALS], "1f");
}

#[test]
fn exporters_and_the_cli_do_not_depend_on_the_password_at_startup() {
    for (exporter, rest, user) in [
        ("", "", "redoubt-internal"),
        (", image: other", "", "redoubt-internal"),
        (", image: other", ", users: {secret: a}", "default"),
        (", env: [{name: REDIS_PASSWORD, value: a}]", "", "default"),
    ] {
        let group = own(&format!("{{exporter: {{enabled: true{exporter}}}{rest}}}")).unwrap();
        let containers = pod(&group, &group.members()[0]).spec.unwrap().containers;
        let value = |at: usize, name: &str| {
            containers[at].env.iter().flatten().find(|one| one.name == name)?.value.as_deref()
        };
        assert_eq!(value(1, "REDIS_USER"), Some(user), "{exporter}{rest}");
        assert_eq!(value(0, "REDISCLI_AUTH_FILE"), Some("/etc/redoubt/password/password"));
    }
}

/// Every Service selector matches pods, given the role label that the primary's agent sets.
#[test]
fn every_service_finds_pods() {
    let database = read_with_related(DATABASE, &[ENTERPRISE]).unwrap();
    let failover = read(FAILOVER).unwrap();
    let groups = vec![failover, read(CLUSTER).unwrap(), database, own("{servers: 2}").unwrap()];
    for group in groups {
        for service in of_kind(&group, "Service") {
            let selector = service.data["spec"]["selector"].as_object().unwrap().clone();
            let is_found = group.members().iter().any(|member| {
                [group.primary_labels(), group.replica_labels()].into_iter().any(|role| {
                    let mut labels = group.labels(member);
                    labels.extend(role);
                    selector
                        .iter()
                        .all(|(name, value)| labels.get(name).map(String::as_str) == value.as_str())
                })
            });
            assert!(is_found, "{:?}: {selector:?}", service.metadata.name);
        }
    }
}

/// A witness has no exporter, so a scraper would report it as down.
#[test]
fn only_pods_with_an_exporter_are_scraped() {
    let group = own("{servers: 2, exporter: {enabled: true}}").unwrap();
    let services = of_kind(&group, "Service");
    let mut ports =
        services.iter().flat_map(|service| service.data["spec"]["ports"].as_array().unwrap());
    let target = &ports.find(|port| port["port"] == 9121).unwrap()["targetPort"];
    let has_target = |pod: k8s_openapi::api::core::v1::Pod| {
        let mut ports =
            pod.spec.unwrap().containers.into_iter().flat_map(|one| one.ports.unwrap_or_default());
        ports.any(|port| port.name.as_deref() == target.as_str())
    };
    let found: Vec<bool> =
        group.members().iter().map(|member| has_target(pod(&group, member))).collect();
    assert_eq!(found, [true, true, false]);
}

#[test]
fn pod_has_the_original_labels_and_probes_its_agent() {
    let group = read(FAILOVER).unwrap();
    let member = &group.members()[1];
    let pod = pod(&group, member);
    let labels = pod.metadata.labels.unwrap();
    for (name, value) in [
        ("app.kubernetes.io/name", "redis-ha"),
        ("app.kubernetes.io/component", "redis"),
        ("app.kubernetes.io/part-of", "redis-failover"),
        ("redisfailovers.databases.spotahome.com/name", "redis-ha"),
    ] {
        assert_eq!(labels.get(name).map(String::as_str), Some(value), "{name}");
    }
    assert_eq!(group.primary_labels()["redisfailovers-role"], "master");
    assert_eq!(group.host(member), "rfr-redis-ha-1.rfr-redis-ha.production.svc.cluster.local");
    let spec = pod.spec.unwrap();
    assert_eq!(
        (spec.hostname.as_deref(), spec.subdomain.as_deref()),
        (Some("rfr-redis-ha-1"), Some("rfr-redis-ha"))
    );
    let containers: Vec<&str> = spec.containers.iter().map(|one| one.name.as_str()).collect();
    assert_eq!(containers, ["redis", "redis-exporter"]);
    assert_eq!(spec.containers[0].command.as_ref().unwrap(), &["redoubt-operator", "instance"]);
    let mounts = spec.containers[0].volume_mounts.as_ref().unwrap();
    let folders: Vec<(&str, &str)> =
        mounts.iter().map(|mount| (mount.name.as_str(), mount.mount_path.as_str())).collect();
    assert_eq!(folders[..2], [("redis-data", "/data"), ("group", "/etc/redoubt/group")]);
}

#[test]
fn pods_are_replaced_for_a_new_image_but_not_for_settings() {
    let template = |group: &Group| {
        let annotations = pod(group, &group.members()[0]).metadata.annotations.unwrap();
        annotations[TEMPLATE].clone()
    };
    let mut group = read(FAILOVER).unwrap();
    let first = template(&group);
    group.settings.push(("hz".into(), "20".into()));
    group.owner.uid = "another".into();
    assert_eq!(template(&group), first);
    group.environment.image = "redoubt:99".into();
    assert_ne!(template(&group), first);
}

#[test]
fn config_map_contains_the_agent_configuration() {
    let group = read(FAILOVER).unwrap();
    let maps = of_kind(&group, "ConfigMap");
    assert_eq!(names(&maps), [super::config::name(&group, &group.members()[0])]);
    let data = &maps[0].data["data"];
    let facts: Facts = serde_json::from_str(data[FACTS_FILE].as_str().unwrap()).unwrap();
    assert_eq!((facts.name.as_str(), facts.quorum, facts.servers.len()), ("mymaster", 2, 3));
    assert_eq!(facts.servers[0].host, "rfr-redis-ha-0.rfr-redis-ha.production.svc.cluster.local");
    assert_eq!(facts.first_primary.as_deref(), Some("rfr-redis-ha-0"));
    assert!(data[SETTINGS_FILE].as_str().unwrap().contains("save 900 1 300 10 60 10000\n"));
    let maps = of_kind(&read(CLUSTER).unwrap(), "ConfigMap");
    assert!(names(&maps)[1].starts_with("redis-cluster-redoubt-follower-"));
    let followers = maps[1].data["data"][SETTINGS_FILE].as_str().unwrap();
    assert!(
        followers.contains("appendonly yes\n") && followers.contains("replica-read-only yes\n")
    );
}

#[test]
fn pvcs_are_retained_by_default() {
    let owners = |spec: &str| {
        let group = own(spec).unwrap();
        claim(&group, &group.members()[0]).unwrap().metadata.owner_references.is_some()
    };
    assert!(!owners("{storage: {size: 1Gi}}"));
    assert!(owners("{storage: {size: 1Gi, reclaim: Delete}}"));
}

#[test]
fn budget_allows_one_eviction_at_a_time() {
    let budget = |spec: &str| {
        let budgets = of_kind(&own(spec).unwrap(), "PodDisruptionBudget");
        budgets[0].data["spec"]["minAvailable"].clone()
    };
    assert_eq!(budget("{servers: 1}"), 0);
    assert_eq!(budget("{servers: 2}"), 2, "two servers and a sentinel");
}

#[test]
fn each_pod_of_a_cluster_has_only_the_budget_of_the_shard_that_it_serves() {
    let mut group = own("{servers: 2, shards: 3}").unwrap();
    group.topology.shards.insert("shop-2-1".to_owned(), 1);
    let budgets = of_kind(&group, "PodDisruptionBudget");
    let spec = |shard: usize| &budgets[shard].data["spec"];
    assert_eq!([0, 1, 2].map(|shard| spec(shard)["minAvailable"].clone()), [1, 2, 0]);
    assert_eq!(budgets[0].metadata.name.as_deref(), Some("shop-pods"));
    for member in group.members() {
        let label = &group.labels(&member)["redoubt.io/shard"];
        let selects =
            |shard: &usize| spec(*shard)["selector"]["matchLabels"]["redoubt.io/shard"] == *label;
        assert!((0..3).filter(selects).eq([usize::from(group.shard_of(&member))]));
    }
}

#[test]
fn a_group_gets_a_password_and_certificates_of_its_own() {
    let group = read_with_related(DATABASE, &[ENTERPRISE]).unwrap();
    let all = secrets(&group).unwrap();
    let [password, tls, _internal] = &all[..] else { panic!("{all:?}") };
    assert_eq!(password.metadata.name.as_deref(), Some("redb-redis-ha-db"));
    let data = password.data.as_ref().unwrap();
    assert_eq!(data["password"].0.len(), 32);
    assert_eq!(data["port"].0, b"6379");
    assert_ne!(secrets(&group).unwrap()[0].data.as_ref().unwrap()["password"], data["password"]);
    let keys: Vec<&str> = tls.data.as_ref().unwrap().keys().map(String::as_str).collect();
    assert_eq!(keys, ["ca.crt", "tls.crt", "tls.key"]);
    // A secret that the manifest names is not generated.
    assert!(secrets(&own("{password: {secret: mine}}").unwrap()).unwrap().len() == 1);
}

/// A pod created during a manifest change has the same template hash as one created afterwards.
#[test]
fn startup_additions_do_not_change_the_template_hash() {
    let group = own("{password: {secret: new}, restore: {claim: backups, to: '7'}}").unwrap();
    let usual = pod(&group, &group.members()[0]);
    let mut first = usual.clone();
    mount_former_password(&mut first, own("{}").unwrap().password.as_ref().unwrap());
    restore_into(&mut first, &group);
    assert_eq!(pod_restore_settings(&first), restore_settings(&group));
    assert_eq!(pod_restore_settings(&usual), None);
    first.metadata.annotations.as_mut().unwrap().remove("redoubt.io/restore");
    assert_eq!(first.metadata, usual.metadata);
    let spec = first.spec.unwrap();
    let volume = |name: &str| spec.volumes.iter().flatten().find(|volume| volume.name == name);
    let sources = volume("password").unwrap().projected.clone().unwrap().sources.unwrap();
    let secrets = sources.into_iter().map(|source| source.secret.unwrap());
    let secrets: Vec<_> = secrets.map(|secret| (secret.name, secret.optional)).collect();
    assert_eq!(secrets, [("new".into(), None), ("shop-password".into(), Some(true))]);
    // A pod without a password still needs the password of the older pods.
    let open = own("{password: {enabled: false}}").unwrap();
    let mut last = pod(&open, &open.members()[0]);
    let count = |pod: &Pod| {
        let mounts = pod.spec.as_ref().unwrap().containers[0].volume_mounts.iter().flatten();
        mounts.filter(|mount| mount.mount_path == crate::facts::PASSWORD_DIR).count()
    };
    assert_eq!(count(&last), 0);
    mount_former_password(&mut last, group.password.as_ref().unwrap());
    assert_eq!(count(&last), 1);
    let restores = &spec.init_containers.as_ref().unwrap()[0];
    let words =
        ["redoubt-operator", "restore", &group.owner.uid, "dump.rdb", "/backups/shop", "--to", "7"];
    assert_eq!(restores.command.as_ref().unwrap(), &words);
    let folders = restores.volume_mounts.iter().flatten().map(|mount| mount.mount_path.as_str());
    assert_eq!(folders.collect::<Vec<_>>(), ["/backups", "/data"]);
    assert!(volume("backups").is_some());
}

#[test]
fn backup_pod_is_not_selected_by_services_or_budgets() {
    let spec = "{backup: {store: 's3://a/b', access: keys, serviceAccountName: cloud, every: 12h, passphrase: {secret: word}, authority: {secret: ca}}, tls: {enabled: true}}";
    let group = own(spec).unwrap();
    let deployment = &of_kind(&group, "Deployment")[0].data["spec"];
    let labels = deployment["template"]["metadata"]["labels"].as_object().unwrap();
    assert!(group.selector().keys().all(|name| !labels.contains_key(name)));
    let container = &deployment["template"]["spec"]["containers"][0];
    let words: Vec<&str> =
        container["command"].as_array().unwrap().iter().filter_map(|word| word.as_str()).collect();
    let expected = "redoubt backup run s3://a/b --key-file /etc/redoubt/passphrase/passphrase \
                    shop-sentinel.a.svc.cluster.local:26379 --listen 8181 --every 12h --tls \
                    --cacert /etc/redoubt/tls/ca.crt --cert /etc/redoubt/tls/tls.crt --key /etc/redoubt/tls/tls.key \
                    --user redoubt-internal --password-file /etc/redoubt/internal/password";
    assert_eq!(words.join(" "), expected);
    assert_eq!(container["envFrom"][0]["secretRef"]["name"], "keys");
    assert_eq!(container["env"][0]["value"], "/etc/redoubt/authority/authority");
    assert_eq!(deployment["template"]["spec"]["serviceAccountName"], "cloud");
    assert!(of_kind(&own("{}").unwrap(), "Deployment").is_empty());
}

#[test]
fn clients_find_a_cluster_once_its_backup_is_restored() {
    let spec = "{shards: 3, resources: {requests: {memory: 1Gi}, limits: {memory: 1Gi}}, tls: {enabled: true},
        backup: {claim: a}, restore: {claim: b, folder: old, to: '7'}, networkPolicy: {enabled: true}}";
    let mut group = own(spec).unwrap();
    let keeps = |group: &Group| of_kind(group, "Deployment")[0].data["spec"]["replicas"].clone();
    let closed = |group: &Group| -> Vec<String> {
        let services = of_kind(group, "Service").into_iter();
        let closed = services
            .filter(|one| one.data["spec"]["selector"].get("redoubt.io/restored").is_some());
        closed.filter_map(|one| one.metadata.name).collect()
    };
    assert_eq!((closed(&group), keeps(&group)), (vec![], 1.into()));
    group.awaits_backup = true;
    let all = ["shop", "shop-replicas", "shop-master"].map(str::to_owned).to_vec();
    assert_eq!((closed(&group), keeps(&group)), (all, 0.into()));
    let pod = restorer(&group).unwrap();
    let container = &pod.spec.as_ref().unwrap().containers[0];
    let expected = "redoubt backup restore /backups/old shop-headless.a.svc.cluster.local:6379 --flush --to 7 --tls \
                    --cacert /etc/redoubt/tls/ca.crt --cert /etc/redoubt/tls/tls.crt --key /etc/redoubt/tls/tls.key \
                    --sni shop-0-0.shop-headless.a.svc.cluster.local \
                    --user redoubt-internal --password-file /etc/redoubt/internal/password";
    assert_eq!(container.command.as_ref().unwrap().join(" "), expected);
    // A shard of the backup may be larger than one of the group.
    assert!(container.resources.as_ref().unwrap().limits.is_none());
    // Services and budgets do not select the restore pod, and the network policy lets it reach the servers.
    let labels = pod.metadata.labels.unwrap();
    assert!(group.selector().keys().all(|name| !labels.contains_key(name)));
    let policy =
        of_kind(&group, "NetworkPolicy").remove(0).data["spec"]["ingress"][0]["from"].clone();
    let is_let_in = |peer: &serde_json::Value| {
        let desired = peer["podSelector"]["matchLabels"].as_object().unwrap();
        desired.iter().all(|(name, value)| labels.get(name).map(String::as_str) == value.as_str())
    };
    assert!(policy.as_array().unwrap().iter().any(is_let_in));
    assert!(restorer(&own("{restore: {claim: b}}").unwrap()).is_none());
}

#[test]
fn network_policy_allows_all_service_ports() {
    for spec in ["", "shards: 3, ", "servers: 2, "] {
        let spec =
            format!("{{{spec}exporter: {{enabled: true}}, networkPolicy: {{enabled: true}}}}");
        let group = own(&spec).unwrap();
        let policy = of_kind(&group, "NetworkPolicy").remove(0);
        let rules = policy.data["spec"]["ingress"].as_array().unwrap();
        let to_all = rules.iter().filter(|rule| rule.get("from").is_none());
        let ports: Vec<_> = to_all.flat_map(|rule| rule["ports"].as_array().unwrap()).collect();
        for service in of_kind(&group, "Service") {
            for port in service.data["spec"]["ports"].as_array().unwrap() {
                let is_open = ports.iter().any(|open| open["port"] == port["port"]);
                let is_internal = port["name"] == "agent" || port["name"] == "bus";
                assert_eq!(is_open, !is_internal, "{spec}: {port}");
            }
        }
    }
    let from = "{networkPolicy: {enabled: true, from: [{podSelector: {}}]}}";
    let policy = of_kind(&own(from).unwrap(), "NetworkPolicy").remove(0);
    let rules = policy.data["spec"]["ingress"].as_array().unwrap();
    assert!(rules.iter().all(|rule| rule.get("from").is_some()));
    assert!(of_kind(&own("{}").unwrap(), "NetworkPolicy").is_empty());
}

/// The running pods of such a group mount these objects and announce these names.
#[test]
fn a_group_of_format_version_2_keeps_its_names() {
    let mut group = own("{networkPolicy: {enabled: true}}").unwrap();
    for (domain, name) in [(Some("cluster.local"), "shop-redoubt"), (None, "shop")] {
        group.environment.domain = domain.map(str::to_owned);
        for kind in ["ServiceAccount", "Role", "RoleBinding", "NetworkPolicy"] {
            assert_eq!(names(&of_kind(&group, kind)), [name], "{kind}");
        }
        assert_eq!(group.lease(), name);
    }
    assert_eq!(group.host(&group.members()[0]), "shop-0.shop-headless.a.svc");
}

#[test]
fn every_container_has_the_limits_that_a_quota_requires() {
    let spec = "{servers: 2, resources: {limits: {memory: 1Gi, cpu: 1}}, exporter: {enabled: true}, backup: {claim: a}}";
    let group = own(spec).unwrap();
    let specs =
        group.members().into_iter().map(|member| serde_json::json!(pod(&group, &member).spec));
    let backup = of_kind(&group, "Deployment")[0].data["spec"]["template"]["spec"].clone();
    for spec in specs.chain([backup]) {
        for container in spec["containers"].as_array().unwrap() {
            let limits = &container["resources"]["limits"];
            assert!(limits["memory"].is_string() && limits["cpu"].is_string(), "{container}");
        }
    }
}

#[test]
fn a_default_deny_namespace_still_allows_dns_peers_and_the_api_server() {
    let spec =
        |spec: &str| of_kind(&own(spec).unwrap(), "NetworkPolicy").remove(0).data["spec"].take();
    let egress = spec("{networkPolicy: {enabled: true}}")["egress"].to_string();
    for needed in ["redoubt.io/group", ":53,", ":443,", ":6443,"] {
        assert!(egress.contains(needed), "{needed}: {egress}");
    }
    let sidecar =
        "{networkPolicy: {enabled: true}, podTemplate: {spec: {containers: [{name: log}]}}}";
    assert_eq!(spec(sidecar)["policyTypes"], serde_json::json!(["Ingress"]));
}

#[test]
fn a_pod_can_start_without_the_password_secret() {
    let [missing, copy] = ["{secret: gone, key: k}", "{secret: copy}"]
        .map(|at| own(&format!("{{password: {at}, exporter: {{enabled: true}}}}")).unwrap());
    let member = &missing.members()[0];
    let mut replaced = pod(&missing, member);
    super::replace_secret_key(
        &mut replaced,
        missing.password.as_ref().unwrap(),
        copy.password.as_ref().unwrap(),
    );
    assert_eq!(replaced.spec, pod(&copy, member).spec);
}
