//! Groups whose backups lie in a claim are deleted with their data, and others begin with them.

use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer, Written};
use super::{cluster, drills, mortal, operator};
use crate::backups::place::{Kind, Place};
use crate::failure::{Failure, Outcome, ensure};
use crate::{page, wait, workspace};
use base::clock;
use std::thread;

/// How long it may take until a new group has its backup.
const RESTORED_MS: u64 = 480_000;
/// Nothing happens to the group before it is deleted.
const GAP_MS_MAX: u64 = 1_000;
/// A shard elects a new primary within that.
const SHARD_GAP_MS_MAX: u64 = 10_000;
/// The pods of the group that has backups.
const SHOP: &str = "redoubt.io/group=shop";

/// Every write is there again, in a group without shards and in one with some.
///
/// # Errors
/// When it is not.
pub fn restored(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/backup.yaml"))?;
    space.ready(SHOP, 3, READY_MS)?;
    let writer = Writer::start(&space.name, Way::Service("shop", 6379), space.login("shop")?)?;
    is_kept(space)?;
    let written = writer.written();
    writer.finish(GAP_MS_MAX * space.patience)?;
    let count = |login: &Login, service: &str| {
        login.ask(&format!("{service}.{}.svc.cluster.local", space.name), &["DBSIZE"])
    };
    let all = count(&space.login("shop")?, "shop")?;
    has_everything(space)?;
    let events = space.kubectl(&["get", "events", "-o=jsonpath={.items[*].reason}"])?;
    ensure(events.contains("BackedUp"), || format!("no event tells of the backup: {events}"))?;
    is_lost(space)?;
    space.apply(include_str!("manifests/restore.yaml"))?;
    space.ready("redoubt.io/group=again", 3, READY_MS)?;
    let found = count(&space.login("again")?, "again")?;
    ensure(found == all, || format!("of {all} keys there are {found}"))?;
    let policy = space.field("networkpolicy/again-redoubt", "{.spec.policyTypes}");
    ensure(policy.contains("Ingress"), || "there is no network policy".to_owned())?;
    let spread = include_str!("manifests/restore.yaml").replace("name: again", "name: spread");
    space.apply(&spread.replace("spec:", "spec:\n  shards: 3\n  servers: 1"))?;
    space.until(
        "a restored backup",
        READY_MS,
        "redoubt/spread",
        &condition("Restored"),
        is_true,
    )?;
    written.is_at(Way::Service("spread", 6379), space.login("spread")?, READY_MS)
}

/// Backup to an S3 server and restore from it, with a service account as for workload identity.
///
/// # Errors
/// When a write is missing.
pub fn in_object_store(space: &Space) -> Outcome {
    let place = Place::start_at(Kind::S3, &workspace::scratch("kubernetes-s3")?, cluster::ADDRESS)?;
    let variables: Vec<String> =
        place.variables().iter().map(|(name, value)| format!("{name}: '{value}'")).collect();
    space.object("v1", "Secret", "s3", &format!("stringData: {{{}}}", variables.join(", ")))?;
    space.kubectl(&["create", "serviceaccount", "cloud"])?;
    let store = format!("{{store: '{}', access: s3, serviceAccountName: cloud}}", place.name());
    space.group("shop", &format!("servers: 2, storage: {{size: 1Gi}}, backup: {store}"))?;
    space.condition("redoubt/shop", "Ready", "True")?;
    let writer = Writer::start(&space.name, Way::Service("shop", 6379), space.login("shop")?)?;
    is_kept(space)?;
    let written = writer.written();
    writer.finish(GAP_MS_MAX * space.patience)?;
    has_everything(space)?;
    is_lost(space)?;
    space.group("again", &format!("storage: {{size: 1Gi}}, restore: {store}"))?;
    space.condition("redoubt/again", "Ready", "True")?;
    written.is_at(Way::Service("again", 6379), space.login("again")?, READY_MS)
}

/// A group with shards loses a primary and gets another shard while clients write. A new one with fewer shards begins with its
/// backup, made by operators that die behind each of their calls, and by a pod that dies as well. Clients find all data at once.
///
/// # Errors
/// When something is not there, or not at once.
pub fn resharded(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/shards.yaml"))?;
    space.ready(SHOP, 6, READY_MS)?;
    let authority = space.file("ca.crt", &space.secret("shop-tls", "ca.crt")?)?;
    let name = Some(format!("shop.{}.svc", space.name));
    let known = Login { authority: Some(authority), name, ..space.login("shop")? };
    let ways = ["shop", "shop-master", "shop-replicas"].map(|service| Way::Service(service, 6379));
    let writers = ways.map(|way| Writer::start(&space.name, way, known.clone()));
    let writers = writers.into_iter().collect::<Outcome<Vec<_>>>()?;
    is_kept(space)?;
    let primaries = format!("--selector={SHOP},redoubt.io/role=primary");
    let first = "-o=jsonpath={.items[0].metadata.name}";
    drills::kill(space, &space.kubectl(&["get", "pods", &primaries, first])?)?;
    let change = r#"{"spec":{"shards":4}}"#;
    space.kubectl(&["patch", "redoubt/shop", "--type=merge", "--patch", change])?;
    space.ready(SHOP, 8, READY_MS)?;
    let progress = condition("Progressing");
    space.until("slots at their place", READY_MS, "redoubt/shop", &progress, |on| on == "False")?;
    let written: Vec<Written> = writers.iter().map(Writer::written).collect();
    for writer in writers {
        writer.goes_on(READY_MS)?;
        writer.finish(SHARD_GAP_MS_MAX * space.patience)?;
    }
    has_everything(space)?;
    is_lost(space)?;
    operator::send_away()?;
    let restored = thread::scope(|scope| {
        let find = |written: &Written| {
            written.is_at(Way::Service("again", 6379), Login::default(), RESTORED_MS)
        };
        let finding: Vec<_> = written.iter().map(|one| scope.spawn(move || find(one))).collect();
        restored_by_mortals(space)?;
        finding.into_iter().try_for_each(|found| {
            found.join().map_err(|_| Failure::new("a client panicked")).flatten()
        })
    });
    operator::bring_back()?;
    restored?;
    // Nobody could load it as the data of one server.
    let one = include_str!("manifests/reshard.yaml").replace("shards: 3", "shards: 1");
    space.apply(&one.replace("name: again", "name: one"))?;
    let message = "{.status.conditions[?(@.type=='Progressing')].message}";
    space
        .until("a refusal", READY_MS, "redoubt/one", message, |why| why.contains("holds a cluster"))
}

fn restored_by_mortals(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/reshard.yaml"))?;
    let is_there = || !space.field("pod/again-restore", "{.status.startTime}").is_empty();
    mortal::follow(space, "a pod that restores the backup", is_there)?;
    space.kubectl(&["delete", "pod/again-restore", "--ignore-not-found"])?;
    let restored = condition("Restored");
    mortal::follow(space, "a restored backup", || is_true(&space.field("redoubt/again", &restored)))
}

fn is_true(status: &str) -> bool {
    status == "True"
}

fn condition(kind: &str) -> String {
    format!("{{.status.conditions[?(@.type=='{kind}')].status}}")
}

/// Waits until there is a backup of the group.
fn is_kept(space: &Space) -> Outcome {
    let shop = "redoubt/shop";
    space.until("a backup", READY_MS, shop, "{.status.lastBackup}", |name| !name.is_empty())?;
    space.until("its condition", READY_MS, shop, &condition("BackedUp"), is_true)
}

/// Nothing is left of the group but the backup.
fn is_lost(space: &Space) -> Outcome {
    space.kubectl(&["delete", "redoubt/shop"])?;
    space.kubectl(&["delete", "persistentvolumeclaims", &format!("--selector={SHOP}")]).map(drop)
}

/// Waits until everything is kept that was written up to now.
fn has_everything(space: &Space) -> Outcome {
    let now = clock::unix().0 / 1000 + 1;
    let path = "-o=jsonpath={.items[*].status.podIP}";
    let keeper = space.kubectl(&["get", "pods", "--selector=redoubt.io/backup-of=shop", path])?;
    wait::until("everything in the backup", READY_MS, || {
        let (_, told) = page::ask(keeper.trim(), 8181, "GET /status").ok()?;
        let until = told.split_once("\"kept_until\":")?.1.trim_end().strip_suffix('}')?;
        (until.parse::<u64>().ok()? >= now).then_some(())
    })
}
