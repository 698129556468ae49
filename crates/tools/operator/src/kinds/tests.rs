//! Tests of manifest parsing. The expected values come from the guide and from the documentation of the original
//! operators.

use crate::group::{Group, Shape, Users};
use crate::kinds::{KINDS, definitions};
use crate::samples::{self, CLUSTER, DATABASE, ENTERPRISE, FAILOVER, OWN, of_kind, own, read};

const SPOTAHOME: &str = "databases.spotahome.com/v1";
const OPS_TREE: &str = "redis.redis.opstreelabs.in/v1beta2";
const REDIS_LABS: &str = "app.redislabs.com/v1alpha1";

fn setting<'a>(group: &'a Group, name: &str) -> Option<&'a str> {
    let found = group.settings.iter().rev().find(|setting| setting.0 == name);
    found.map(|setting| setting.1.as_str())
}

fn storage(group: &Group) -> (String, Option<String>) {
    let spec = group.claim.clone().unwrap().spec.unwrap();
    let requests = spec.resources.unwrap().requests.unwrap();
    (requests["storage"].0.clone(), spec.storage_class_name)
}

fn names(group: &Group) -> Vec<String> {
    group.members().into_iter().map(|member| member.name).collect()
}

#[test]
fn the_guides_failover_is_accepted_unchanged() {
    let group = read(FAILOVER).unwrap();
    assert_eq!(group.shape, Shape::Replicated { servers: 3, witnesses: 0 });
    assert_eq!(names(&group), ["rfr-redis-ha-0", "rfr-redis-ha-1", "rfr-redis-ha-2"]);
    assert_eq!(group.members()[0].claim.as_deref(), Some("redis-data-rfr-redis-ha-0"));
    assert_eq!(group.sentinel_name, "mymaster");
    assert_eq!(setting(&group, "save"), Some("900 1 300 10 60 10000"));
    assert_eq!(setting(&group, "maxmemory"), Some("6gb"));
    let sentinels = [("down-after-milliseconds", "5000"), ("failover-timeout", "60000")];
    assert_eq!(group.sentinel_settings, sentinels.map(|(a, b)| (a.into(), b.into())));
    assert_eq!(storage(&group), ("50Gi".into(), Some("longhorn".into())));
    let exporter = group.exporter.unwrap();
    assert_eq!(exporter.image.as_deref(), Some("oliver006/redis_exporter:latest"));
    assert_eq!(exporter.args.unwrap(), ["--include-system-metrics"]);
    assert!(!group.deletes_claims);
    assert_eq!(group.unserved, [""; 0]);
}

#[test]
fn the_guides_cluster_is_accepted_unchanged() {
    let group = read(CLUSTER).unwrap();
    assert_eq!(group.shape, Shape::Sharded { shards: 3, replicas: 1, forwards: false });
    let pods = [
        "redis-cluster-leader-0",
        "redis-cluster-leader-1",
        "redis-cluster-leader-2",
        "redis-cluster-follower-0",
        "redis-cluster-follower-1",
        "redis-cluster-follower-2",
    ];
    assert_eq!(names(&group), pods);
    // `OpsTree`'s operator names the PVC template after the stateful set.
    let claim = "redis-cluster-follower-redis-cluster-follower-0";
    assert_eq!(group.members()[3].claim.as_deref(), Some(claim));
    assert_eq!(setting(&group, "appendfsync"), Some("everysec"));
    assert_eq!(group.replica_settings[1], ("replica-read-only".into(), "yes".into()));
    assert_eq!(storage(&group), ("50Gi".into(), Some("longhorn".into())));
    // The image is not a Redoubt image.
    assert_eq!((group.image, group.replaced_images), (None, vec!["redis:7.2-alpine".into()]));
    assert_eq!(group.unserved, [""; 0]);
}

#[test]
fn the_guides_database_is_one_endpoint_over_three_shards() {
    let group = samples::read_with_related(DATABASE, &[ENTERPRISE]).unwrap();
    assert_eq!(group.shape, Shape::Sharded { shards: 3, replicas: 1, forwards: true });
    // Redis Enterprise includes the memory of replicas, so 10 GiB is divided among six servers.
    assert_eq!(setting(&group, "maxmemory"), Some("1789569706"));
    assert_eq!(setting(&group, "appendonly"), Some("yes"));
    assert_eq!(setting(&group, "maxmemory-policy"), Some("volatile-lru"));
    let password = group.password.clone().unwrap();
    assert_eq!((password.secret.as_str(), password.is_made), ("redb-redis-ha-db", true));
    assert!(group.tls.as_ref().is_some_and(|tls| tls.is_made));
    assert_eq!(storage(&group), ("9Gi".into(), Some("longhorn".into())));
    assert_eq!(group.unserved, [""; 0]);
    let with_graph = DATABASE.replace("name: search", "name: graph");
    let group = samples::read_with_related(&with_graph, &[ENTERPRISE]).unwrap();
    assert_eq!(group.unserved, ["spec.modulesList.graph"]);
}

#[test]
fn minimal_native_manifest_has_safe_defaults() {
    let group = read(OWN).unwrap();
    assert_eq!(names(&group), ["shop-0", "shop-1", "shop-2"]);
    assert_eq!(group.members()[2].claim.as_deref(), Some("data-shop-2"));
    assert_eq!(setting(&group, "maxmemory"), Some("3221225472"));
    assert!(group.password.is_some_and(|password| password.is_made));
    assert!(!group.deletes_claims);
    assert_eq!(group.unserved, [""; 0]);
}

#[test]
fn two_servers_have_a_majority() {
    let shape = |spec: &str| own(spec).unwrap().shape;
    assert_eq!(shape("{servers: 1}"), Shape::Replicated { servers: 1, witnesses: 0 });
    assert_eq!(shape("{servers: 2}"), Shape::Replicated { servers: 2, witnesses: 1 });
    assert_eq!(shape("{servers: 5}"), Shape::Replicated { servers: 5, witnesses: 0 });
    let sharded = Shape::Sharded { shards: 3, replicas: 1, forwards: false };
    assert_eq!(shape("{shards: 3, servers: 2}"), sharded);
    let more = of_kind(SPOTAHOME, "RedisFailover", "{sentinel: {replicas: 5}}").unwrap();
    assert_eq!(more.shape, Shape::Replicated { servers: 3, witnesses: 2 });
    assert_eq!(names(&more)[3..], ["rfs-shop-0", "rfs-shop-1"]);
}

#[test]
fn settings_are_parsed_in_every_form() {
    let forms = [
        "{redis: {customConfig: {maxmemory: 100mb, appendonly: true, hz: 20, save: ''}}}",
        "{redis: {customConfig: ['maxmemory 100mb', 'appendonly yes', 'hz 20', 'save']}}",
        r##"{redis: {customConfig: "# mine\nmaxmemory 100mb\n\nappendonly   yes\nhz 20\nsave\n"}}"##,
    ];
    for form in forms {
        let group = of_kind(SPOTAHOME, "RedisFailover", form).unwrap();
        let found = ["maxmemory", "appendonly", "hz", "save"].map(|name| setting(&group, name));
        assert_eq!(found, [Some("100mb"), Some("yes"), Some("20"), Some("")], "{form}");
    }
}

#[test]
fn unsupported_fields_are_reported_by_path() {
    let check = |kind: &str, version: &str, spec: &str, expected: &[&str]| {
        let group = of_kind(version, kind, spec).unwrap();
        assert_eq!(group.unserved, expected, "{spec}");
    };
    let check_failover =
        |spec: &str, expected: &[&str]| check("RedisFailover", SPOTAHOME, spec, expected);
    check_failover("{redis: {image: 'redis:6', replicas: '3'}}", &[]);
    check_failover("{redis: {customConfig: ['port 7000']}}", &["spec.redis.customConfig.port"]);
    check_failover(
        "{redis: {customLivenessProbe: {exec: {command: [a]}}}}",
        &["spec.redis.customLivenessProbe"],
    );
    check_failover("{redis: {tolerations: [{kee: a}]}}", &["spec.redis.tolerations[0].kee"]);
    check_failover(
        "{redis: {storage: {keepAfterDeletion: false}}}",
        &["spec.redis.storage.keepAfterDeletion"],
    );
    check_failover("{redis: {resources: {limits: {cpu: 2}}}, sentinel: {}}", &[]);
    check(
        "Redis",
        OPS_TREE,
        "{kubernetesConfig: {image: redoubt}, hostPort: 6379}",
        &["spec.hostPort"],
    );
}

#[test]
fn protective_fields_are_enforced_or_rejected() {
    let refused = |version: &str, kind: &str, spec: &str, path: &str| {
        let error = of_kind(version, kind, spec).expect_err(spec);
        assert_eq!(error.path, path, "{error}");
    };
    let failover = |spec: &str, path: &str| refused(SPOTAHOME, "RedisFailover", spec, path);
    failover("{redis: {customConfig: {requirepass: a}}}", "spec.redis.customConfig.requirepass");
    failover("{redis: {customConfig: {a: \"b\\nrequirepass c\"}}}", "spec.redis.customConfig");
    failover(
        "{redis: {customCommandRenames: [{from: CONFIG, to: a}]}}",
        "spec.redis.customCommandRenames",
    );
    failover("{bootstrapNode: {port: 1}}", "spec.bootstrapNode.host");
    failover("{tls: {enabled: true}}", "spec.tls.certificateSecret.secretName");
    failover(
        "{tls: {certificateSecret: {secretName: a}, authClients: all}}",
        "spec.tls.authClients.tls-auth-clients",
    );
    failover("{redis: {customConfig: ['tls-port 6380']}}", "setting tls-port");
    failover("{redis: {customConfig: ['bind 127.0.0.1']}}", "spec.redis.customConfig.bind");
    failover("{redis: {customConfig: ['include /a.conf']}}", "spec.redis.customConfig.include");
    failover(
        "{redis: {command: [redis-server, /redis/redis.conf, --requirepass, a]}}",
        "spec.redis.command.requirepass",
    );
    failover("{redis: {command: [sh, -c, 'redis-server --aclfile a']}}", "spec.redis.command");
    failover("{sentinel: {customConfig: ['user default off']}}", "spec.sentinel.customConfig.user");
    failover("{auth: {secretPath: a, aclSecret: b}}", "spec.auth.aclSecret");
    failover("{redis: {replicas: many}}", "spec.redis.replicas");
    let image = "kubernetesConfig: {image: a}";
    refused(
        OPS_TREE,
        "Redis",
        &format!("{{{image}, TLS: {{ca: a}}}}"),
        "spec.TLS.secret.secretName",
    );
    for (fields, path) in [
        ("env: [{name: REDIS_PASSWORD, value: a}]", "spec.env.REDIS_PASSWORD"),
        ("env: [{name: TLS_MODE, value: 'true'}]", "spec.env.TLS_MODE"),
        (
            "acl: {secret: {secretName: a}}, redisConfig: {dynamicConfig: [aclfile b]}",
            "setting aclfile",
        ),
        ("sentinel: {size: 3, redisSecret: {name: a}}", "spec.sentinel.redisSecret"),
    ] {
        refused(OPS_TREE, "RedisReplication", &format!("{{{image}, {fields}}}"), path);
    }
    refused(OPS_TREE, "RedisCluster", &format!("{{{image}, clusterSize: 2}}"), "spec.clusterSize");
    refused(REDIS_LABS, "RedisEnterpriseDatabase", "{defaultUser: false}", "spec.defaultUser");
    let sources = "{replicaSources: [{}]}";
    refused(REDIS_LABS, "RedisEnterpriseDatabase", sources, "spec.replicaSources");
    // The database's cluster cannot be determined.
    refused(REDIS_LABS, "RedisEnterpriseDatabase", "{}", "spec.redisEnterpriseCluster.name");
}

#[test]
fn regions_keep_their_own_elections() {
    for shape in ["servers: 2, replicaOf: {standby: true, ", "shards: 3, replicaOf: {"] {
        let group = own(&format!("{{{shape}addresses: ['a:1', 'b:2']}}}}")).unwrap();
        assert_eq!((group.follows, group.region.unwrap().standby_of), (None, "a:1,b:2".into()));
        assert_ne!(group.shape, Shape::Replicated { servers: 2, witnesses: 0 });
    }
    let peers = "[{name: b, addresses: ['b:1', 'b:2']}, {name: c, addresses: ['c:1']}]";
    let group = own(&format!("{{activeActive: {{region: a, peers: {peers}}}}}")).unwrap();
    let settings: Vec<_> =
        group.settings.iter().map(|(name, value)| format!("{name} {value}")).collect();
    assert_eq!(settings, ["region-pubsub yes", "region-name a", "region-peers b=b:1,b:2 c=c:1"]);
}

#[test]
fn replica_of_and_backups_are_validated() {
    let spec = "{servers: 2, replicaOf: {addresses: ['berlin:26379'], masterName: a, password: {secret: b}},
        backup: {store: 's3://a/b', keep: 7d}}";
    let group = own(spec).unwrap();
    let follows = group.follows.unwrap();
    assert_eq!((&follows.addresses[0][..], follows.name.as_deref()), ("berlin:26379", Some("a")));
    assert_eq!(follows.password, Some(("b".into(), "password".into())));
    // A group that replicates from another group holds no elections.
    assert_eq!(group.shape, Shape::Replicated { servers: 2, witnesses: 0 });
    let backups = group.backups.unwrap();
    assert_eq!((&*backups.store.place, backups.keep.as_deref()), ("s3://a/b", Some("7d")));
    assert_eq!(group.unserved, [""; 0]);
    let restore = own("{restore: {claim: c, folder: old/shop}}").unwrap().restore.unwrap();
    assert_eq!((&*restore.store.place, restore.store.claim.as_deref()), ("old/shop", Some("c")));
    let cluster = own("{shards: 3, backup: {claim: a}, restore: {claim: b}}").unwrap();
    assert!(cluster.backups.is_some() && cluster.restore.is_some());
    for (spec, path) in [
        ("{replicaOf: {addresses: []}}", "spec.replicaOf.addresses"),
        ("{replicaOf: {addresses: [berlin]}}", "spec.replicaOf.addresses"),
        ("{shards: 3, replicaOf: {standby: false, addresses: ['a:1']}}", "spec.replicaOf.standby"),
        ("{shards: 3, replicaOf: {addresses: [berlin]}}", "spec.replicaOf.addresses"),
        ("{replicaOf: {discard: true, addresses: ['a:1']}}", "spec.replicaOf.discard"),
        (
            "{activeActive: {region: a, peers: [{name: a, addresses: ['a:1']}]}}",
            "spec.activeActive.peers",
        ),
        ("{backup: {store: 's3://a', claim: a}}", "spec.backup"),
        ("{backup: {store: /a}}", "spec.backup"),
        ("{backup: {claim: a, every: often}}", "spec.backup.every"),
        ("{restore: {claim: a, folder: ../b}}", "spec.restore.folder"),
    ] {
        assert_eq!(own(spec).expect_err(spec).path, path, "{spec}");
    }
}

#[test]
fn renamed_commands_are_lines_of_the_configuration() {
    let spec =
        "{redis: {customCommandRenames: [{from: FLUSHALL, to: ''}, {from: KEYS, to: all-keys}]}}";
    let group = of_kind(SPOTAHOME, "RedisFailover", spec).unwrap();
    let lines = [r#"FLUSHALL """#, r#"KEYS "all-keys""#];
    assert_eq!(group.settings[2..], lines.map(|line| ("rename-command".into(), line.into())));
}

#[test]
fn redis_sentinel_configures_its_replication() {
    let replication = "{apiVersion: redis.redis.opstreelabs.in/v1beta2, kind: RedisReplication,
        metadata: {name: shop}, spec: {clusterSize: 2, kubernetesConfig: {image: redoubt}}}";
    let sentinel = "{apiVersion: redis.redis.opstreelabs.in/v1beta2, kind: RedisSentinel, metadata: {name: watch},
        spec: {clusterSize: 3, kubernetesConfig: {image: redoubt}, hostPort: 1, redisSentinelConfig:
        {redisReplicationName: shop, downAfterMilliseconds: '3000', quorum: '2'}}}";
    let group = samples::read_with_related(replication, &[sentinel]).unwrap();
    assert_eq!(group.shape, Shape::Replicated { servers: 2, witnesses: 1 });
    assert_eq!(group.sentinel_service, "watch-sentinel");
    assert_eq!(group.sentinel_name, "myMaster");
    let settings = [
        ("down-after-milliseconds", "3000"),
        ("failover-timeout", "10000"),
        ("parallel-syncs", "1"),
    ];
    assert_eq!(group.sentinel_settings, settings.map(|(name, value)| (name.into(), value.into())));
    assert_eq!(group.unserved, ["RedisSentinel watch: spec.hostPort"]);
}

#[test]
fn referenced_config_map_is_read() {
    let yaml = "{apiVersion: redis.redis.opstreelabs.in/v1beta2, kind: Redis, metadata: {name: shop},
        spec: {kubernetesConfig: {image: redoubt}, redisConfig: {additionalRedisConfig: external}}}";
    let object = samples::object(yaml);
    assert_eq!(super::config_maps(&object, &[]), ["external"]);
    assert_eq!(super::config_maps(&samples::object(CLUSTER), &[]), [""; 0]);
    let mut related = super::RelatedObjects::default();
    let error = super::read(&object, &related).expect_err("the config map is missing");
    assert_eq!(
        error.to_string(),
        "spec.redisConfig.additionalRedisConfig: config map external not found"
    );
    let data = [("redis-additional.conf".to_owned(), "hz 20".to_owned())].into();
    related.config_maps.insert("external".into(), data);
    let group = super::read(&object, &related).unwrap();
    assert_eq!(group.settings, [("hz".into(), "20".into())]);
}

#[test]
fn definitions_fit_into_an_annotation() {
    for kind in &KINDS {
        let size = definitions::of(kind).to_string().len();
        assert!(size < 200 * 1024, "{}: {size} bytes", kind.name);
    }
}

/// The expected values are from `entrypoint.sh` of `OpsTree`'s image and the configuration template of spotahome's operator.
#[test]
fn each_kind_has_the_defaults_of_its_own_operator() {
    const IMAGE: &str = "kubernetesConfig: {image: a}";
    const VOLUME: &str = "storage: {volumeClaimTemplate: {spec: {}}}";
    let ops_tree = |kind, fields: &str| of_kind(OPS_TREE, kind, &format!("{{{IMAGE}, {fields}}}"));
    let failover = |spec| of_kind(SPOTAHOME, "RedisFailover", spec);
    let dynamic = "redisConfig: {dynamicConfig: [appendonly no, save 60 1]}";
    let cases = vec![
        (ops_tree("Redis", VOLUME), "appendonly", "yes"),
        (ops_tree("RedisReplication", VOLUME), "save", "900 1 300 10 60 10000"),
        (ops_tree("Redis", &format!("{VOLUME}, {dynamic}")), "appendonly", "no"),
        (ops_tree("Redis", &format!("{VOLUME}, {dynamic}")), "save", "60 1"),
        (ops_tree("Redis", "env: []"), "appendonly", "no"),
        (ops_tree("RedisCluster", "clusterSize: 3"), "cluster-require-full-coverage", "no"),
        (
            ops_tree("RedisCluster", "env: [{name: CLUSTER_NODE_TIMEOUT, value: '9000'}]"),
            "cluster-node-timeout",
            "9000",
        ),
        (failover("{}"), "save", "900 1 300 10"),
        (failover("{}"), "tcp-keepalive", "60"),
        (failover("{redis: {customConfig: [save 60 1]}}"), "save", "60 1"),
        (failover("{redis: {command: [redis-server, /redis/redis.conf, --hz, '20']}}"), "hz", "20"),
        (own("{storage: {size: 1Gi}}"), "appendonly", "yes"),
        (own("{storage: {size: 1Gi}, settings: {appendonly: 'no'}}"), "appendonly", "no"),
    ];
    for (group, name, expected) in cases {
        let lines =
            group.unwrap().settings.into_iter().map(|(name, value)| format!("{name} {value}"));
        let stdin = Some(lines.collect::<Vec<_>>().join("\n"));
        let loaded =
            conf::Settings::load(&conf::LoadRequest { stdin, ..Default::default() }).unwrap();
        assert_eq!(loaded.settings.get(&[name])[0].1, expected.as_bytes(), "{name}");
    }
    let cluster = "{apiVersion: app.redislabs.com/v1, kind: RedisEnterpriseCluster, metadata: {name: rec, namespace: redis-enterprise}}";
    assert!(samples::read_with_related(DATABASE, &[cluster]).unwrap().claim.is_some());
}

#[test]
fn passwords_certificates_and_users_are_found_in_every_field() {
    let ops_tree = |fields: &str| {
        of_kind(
            OPS_TREE,
            "RedisReplication",
            &format!("{{kubernetesConfig: {{image: a}}, {fields}}}"),
        )
        .unwrap()
    };
    let variable = "env: [{name: REDIS_PASSWORD, valueFrom: {secretKeyRef: {name: s, key: k}}}]";
    let group =
        ops_tree(&format!("{variable}, sentinel: {{size: 3, redisSecret: {{name: s, key: k}}}}"));
    assert_eq!(setting(&group, "sentinel-open-discovery"), Some("no"));
    assert_eq!(group.password.map(|at| (at.secret, at.key)), Some(("s".into(), "k".into())));
    let claim = Users::Claim { claim: "c".into(), file: "user.acl".into() };
    assert_eq!(ops_tree("acl: {persistentVolumeClaim: c}").users, Some(claim));
    let spec = "{redis: {customConfig: [aclfile users.acl]}, auth: {secretPath: s}, bootstrapNode: {host: a},
        tls: {enabled: true, authClients: 'yes', certificateSecret: {secretName: t}}}";
    let group = of_kind(SPOTAHOME, "RedisFailover", spec).unwrap();
    assert_eq!(setting(&group, "tls-auth-clients"), Some("yes"));
    assert_eq!(group.users, Some(Users::File("/data/users.acl".into())));
    let follows = group.follows.unwrap();
    assert_eq!(
        (follows.addresses, follows.password),
        (vec!["a:6379".into()], Some(("s".into(), "password".into())))
    );
    assert_eq!(group.tls.unwrap().secret, "t");
}

#[test]
fn settings_that_the_operator_would_override_are_refused() {
    let mount = "extraVolumeMounts: [{name: v, mountPath: /mnt}]";
    for (fields, path) in [
        ("command: [redis-server, /conf/redis.conf]", "spec.redis.command"),
        (
            "command: [sh, -c, 'redis-server /redis/redis.conf --user default off']",
            "spec.redis.command",
        ),
        ("command: [redis-server, /redis/redis.conf, --dir, /mnt/d]", "spec.redis.command.dir"),
        ("customConfig: [dir /mnt]", "spec.redis.customConfig.dir"),
    ] {
        let spec = format!("{{redis: {{{mount}, {fields}}}}}");
        assert_eq!(of_kind(SPOTAHOME, "RedisFailover", &spec).expect_err(&spec).path, path);
    }
    let ops_tree = |fields: &str| of_kind(OPS_TREE, "Redis", &format!("{{{fields}}}"));
    let tls = "TLS: {secret: {secretName: t, items: [{key: root.pem, path: ca.crt}]}}";
    let volume = |at: &str| {
        format!("storage: {{volumeMount: {{mountPath: [{{name: v, mountPath: {at}}}]}}}}")
    };
    for (fields, path) in [
        (
            format!("{tls}, redisConfig: {{dynamicConfig: [tls-ca-cert-file /x/ca.crt]}}"),
            "setting tls-ca-cert-file",
        ),
        (
            format!("{}, env: [{{name: DATA_DIR, value: /mnt}}]", volume("/mnt")),
            "spec.env.DATA_DIR.dir",
        ),
        (volume("/data/"), "volume mount v"),
        (
            "env: [{name: PERSISTENCE_ENABLED, valueFrom: {configMapKeyRef: {name: c, key: k}}}]"
                .into(),
            "spec.env.PERSISTENCE_ENABLED",
        ),
        (
            "kubernetesConfig: {redisSecret: {key: password}}".into(),
            "spec.kubernetesConfig.redisSecret.name",
        ),
    ] {
        assert_eq!(ops_tree(&fields).expect_err(&fields).path, path);
    }
    let group = ops_tree(&format!("{tls}, env: [{{name: TLS_MODE, value: 'true'}}]")).unwrap();
    assert_eq!(group.tls.unwrap().keys, ["tls.crt", "tls.key", "root.pem"]);
}

#[test]
fn every_field_of_the_native_kind_has_a_description() {
    fn check(path: &str, schema: &serde_json::Value) {
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            assert!(field["description"].is_string(), "{path}.{name}");
            check(&format!("{path}.{name}"), field);
        }
    }
    let definition = definitions::of(&KINDS[0]);
    for part in ["spec", "status"] {
        let schema =
            &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"][part];
        assert!(schema["properties"]["servers"].is_object());
        check(part, schema);
    }
}

#[test]
fn backup_fields_are_accepted_under_their_deprecated_names() {
    let read = |fields: &str| {
        of_kind("redoubt.io/v1", "RedoubtCluster", &format!("{{backup: {{{fields}}}}}"))
    };
    let new = "persistentVolumeClaim: c, path: p, credentialsSecret: s, caSecret: {secret: ca}, snapshotInterval: 1h, retention: 2d";
    let old = "claim: c, folder: p, access: s, authority: {secret: ca}, every: 1h, keep: 2d";
    assert_eq!(read(new).unwrap(), read(old).unwrap());
    assert_ne!(read(new).unwrap(), read("persistentVolumeClaim: c").unwrap());
    assert_eq!(read(&format!("{new}, keep: 3d")).unwrap_err().path, "spec.backup.keep");
}

#[test]
fn flash_fields_enable_tiered_storage() {
    let group = own("{flash: {size: 100Gi}, resources: {limits: {memory: 4Gi}}}").unwrap();
    assert_eq!(setting(&group, "storage-provider"), Some("flash /data/redoubt.flash 102400mb"));
    assert!(own("{flash: {size: 100Gi}}").unwrap_err().to_string().contains("maxmemory"));
    assert!(own("{flash: {size: big}, settings: {maxmemory: 1gb}}").is_err());

    let database = format!("{DATABASE}  isRof: true\n  rofRamSize: 3GB\n");
    let refusal = samples::read_with_related(&database, &[ENTERPRISE]).unwrap_err();
    assert!(refusal.to_string().contains("redisOnFlashSpec.enabled"), "{refusal}");
    let cluster = format!(
        "{ENTERPRISE}  redisOnFlashSpec: {{enabled: true, bigStoreDriver: speedb, storageClassName: nvme, flashDiskSize: 100G}}\n"
    );
    let group = samples::read_with_related(&database, &[&cluster]).unwrap();
    // Six servers share 3 GiB of memory and 10 GiB of data.
    assert_eq!(setting(&group, "maxmemory"), Some("536870912"));
    assert_eq!(setting(&group, "storage-provider"), Some("flash /data/redoubt.flash 5120mb"));
    assert_eq!(group.flash.unwrap().spec.unwrap().storage_class_name.as_deref(), Some("nvme"));
    let plain = samples::read_with_related(DATABASE, &[&cluster]).unwrap();
    assert_eq!((plain.flash, plain.unserved), (None, group.unserved));
}
