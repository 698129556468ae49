//! The commands that change the catalog, from clients and from other nodes. They have exclusive access to the keyspace.

use crate::arguments::{Arguments, Bytes, borrowed, is, parse};
use crate::authorization::Permissions;
use crate::catalog::Catalog;
use crate::catalog::change::{DROP, verb};
use crate::clock::{Clock, Thread};
use crate::cluster::{self, PERIODIC};
use crate::error::{Code, Error, Result};
use crate::index::scan::scan;
use crate::index::view::Needs;
use crate::index::{Backfill, Index};
use crate::schema::definition::Definition;
use crate::state::State;
use crate::{purge, snapshot, workers};
use engine::args::Request;
use engine::connections::blocking::Waiter;
use engine::pipeline::InternalClient;
use engine::{Args, CommandError, CommandResult, Context, Node};
use keyspace::DbId;
use std::sync::Arc;

/// The size of a database up to which a command indexes the existing keys itself.
const INLINE_SCAN_KEYS_MAX: usize = 1_000;
/// How long the deletion of one batch of documents helps a scan that has not found them all.
const BATCH_SCAN_TIMEOUT_MS: u64 = 1;

fn check_internal(cx: &Context<'_>, request: Request<'_>) -> Result<()> {
    Permissions::of(cx, request).check_internal(cx.node)
}

/// Runs FT.CREATE and the like.
pub(super) fn define(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let request = args.request();
    let state = State::of(cx.node)?;
    let db = cx.keys.db;
    let words = request.arguments();
    let is_replayed = cx.session.is_replaying || cx.session.info.primary;
    let is_distributed = !is_replayed && cluster::has_peers(cx.node);
    if is_distributed && !cx.may_block() {
        return Err(CommandError::text(
            "ERR Can not run multi sharded command inside a multi exec, lua, or when blocking is not allowed",
        ));
    }
    for pair in words.windows(2).filter(|pair| !is_replayed && is(pair[0], "FILTER")) {
        cx.budget.reserve(crate::expression::parsed_bytes(pair[1]))?;
    }
    let permissions = Permissions::of(cx, request);
    if is_distributed {
        if verb(words[0]).0 == "CREATE"
            && Definition::parse(Arguments(&words[1..])).is_ok_and(|one| one.temporary_s.is_some())
        {
            return Err(Code::Option.error("TEMPORARY is not supported in a cluster, whose shards cannot tell when an index is idle").into());
        }
        state.coordinator.change(cx.node, cx.answer_later(request), permissions);
        return Ok(());
    }
    let catalog = state.catalog.lock().clone();
    permissions.check_change(cx.node, &catalog, db, &words)?;
    if let Some(index) = catalog.purged_by(db, &words)?.and_then(|one| state.index(db, &one.name)) {
        let is_large = index.statistics().documents > purge::BATCH_DOCUMENTS
            || index.scan_progress().is_some();
        if let Some(node) = cx.node.shared().filter(|_| is_large && !is_replayed && cx.may_block())
        {
            drop_later(state, &node, cx.answer_later(request), index);
            return Ok(());
        }
        delete_documents(cx, &index, None)?;
    }
    // A dictionary that this copy shares would be copied by the change.
    drop(catalog);
    if !is_replayed {
        let copied_bytes = state.catalog.lock().copied_bytes(db, &words);
        cx.budget.reserve_if_large(copied_bytes)?;
        cx.keys.release();
        cx.budget.leave_room_for_keys()?;
    }
    apply(cx, db, &words, !is_replayed)
}

/// Drops an index and its documents on a worker thread, and replies.
fn drop_later(state: &State, node: &Arc<Node>, waiter: Arc<Waiter>, index: Arc<Index>) {
    let shared = Arc::clone(node);
    let client = Arc::clone(&waiter);
    let generation = index.generation();
    let task = move || {
        let result = purge::drop_index(&shared, &InternalClient::default(), &index, generation);
        workers::answer(&shared, client, |_, out| result.map(|()| out.ok()));
    };
    if !state.workers.submit(node, task) {
        workers::answer(node, waiter, |_, _| Err(workers::no_thread()));
    }
}

/// Applies a command to this node's catalog, and replies.
fn apply(cx: &mut Context<'_>, db: DbId, words: &[&[u8]], is_original: bool) -> CommandResult {
    let state = State::of(cx.node)?;
    let mut catalog = state.catalog.lock();
    let mut change = catalog.apply(db, words)?;
    let is_versioned = is_original && change.replicated.is_some() && cx.node.data().slots().is_on();
    let version =
        is_versioned.then(|| catalog.version.next()).inspect(|version| catalog.version = *version);
    drop(catalog);
    if let Some(command) = change.replicated.take() {
        let steps = [command].into_iter().chain(version.map(crate::catalog::Version::command));
        install(cx, steps.map(|words| (db, words)).collect(), change.skips_scan)?;
    }
    change.write_reply(&mut cx.reply);
    Ok(())
}

/// Replicates the steps that have changed the catalog, and updates the indexes.
fn install(
    cx: &mut Context<'_>,
    steps: Vec<(DbId, Vec<Bytes>)>,
    skips_scan: bool,
) -> CommandResult {
    let state = State::of(cx.node)?;
    let keyspace = cx.node.data().keyspace();
    cx.keys.release();
    // A staging node passes on only its catalog, and an index that awaits its scan costs nothing.
    let backfill = if skips_scan && !cx.node.is_staging() {
        Backfill::Skipped
    } else if cx.session.is_replaying || cx.session.info.primary {
        Backfill::Required
    } else {
        Backfill::Requested
    };
    state.install(keyspace, backfill);
    let indexes = state.indexes();
    let mut scanning = indexes
        .all
        .values()
        .filter(|index| index.db == cx.keys.db && index.scan_progress().is_some())
        .peekable();
    if scanning.peek().is_some()
        && !cx.node.is_staging()
        && keyspace.census().of(cx.keys.db).keys <= INLINE_SCAN_KEYS_MAX
    {
        scan(keyspace, scanning, usize::MAX, || false);
    }
    for (db, words) in steps {
        cx.effects.changed_silently();
        cx.effects.log_instead(db, &borrowed(&words));
    }
    Ok(())
}

/// Deletes all documents of an index, or a batch of them. Returns whether more may follow.
fn delete_documents(
    cx: &mut Context<'_>,
    index: &Arc<Index>,
    batch: Option<usize>,
) -> Result<bool> {
    cx.keys.release();
    let needs = Needs {
        scan_timeout_ms: batch.map_or(u64::MAX, |_| BATCH_SCAN_TIMEOUT_MS),
        ..Needs::default()
    };
    let (view, loader) = index.view(cx.node, &Clock::unlimited(Thread::Transaction), needs)?;
    let keys: Vec<_> = view.keys().take(batch.unwrap_or(usize::MAX)).map(<[u8]>::to_vec).collect();
    let has_more = keys.len() < view.len
        || view.is_partial && !(keys.is_empty() && index.is_scan_paused(cx.node));
    drop((view, loader));
    let own = std::mem::replace(&mut cx.keys.db, index.db);
    for key in keys {
        if cx.delete(&key) {
            cx.effects.log_instead(index.db, &[b"DEL", &key]);
        }
    }
    cx.keys.db = own;
    Ok(has_more)
}

fn database(cx: &Context<'_>, args: &mut Args<'_>) -> std::result::Result<DbId, CommandError> {
    check_internal(cx, args.request())?;

    parse(args.bytes()?)
        .and_then(|number| cx.node.db_layout().client(number))
        .ok_or_else(|| CommandError::text("ERR DB index is out of range"))
}

/// Runs `FT._APPLY db command ...`.
pub(super) fn apply_for_peer(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let db = database(cx, args)?;
    apply(cx, db, &args.arguments().collect::<Vec<_>>(), true)
}

/// Runs [`FT._PURGE`](mod@purge).
pub(super) fn purge(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let db = database(cx, args)?;
    let name = args.bytes()?;
    let index = State::of(cx.node)?.index(db, name);
    let Some(count) = args.next() else {
        index.map(|index| delete_documents(cx, &index, None)).transpose()?;
        cx.reply.ok();
        return Ok(());
    };
    let count = parse(count).ok_or(CommandError::Syntax)?;
    let digest = args.bytes()?;
    let generation = args.next();
    let is_same = |index: &Arc<Index>| {
        purge::digest(&index.definition()) == digest
            && generation.is_none_or(|generation| parse(generation) == Some(index.generation()))
    };
    let index = index.filter(is_same).ok_or_else(|| {
        Code::Dropped.error("Cannot delete all documents: another client has dropped the index or swapped its database. The other documents remain")
    })?;
    let has_more = delete_documents(cx, &index, Some(count))?;
    if !has_more && generation.is_some() {
        return apply(cx, db, &[DROP.as_bytes(), name], true);
    }
    cx.reply.integer(has_more.into());
    Ok(())
}

/// Runs `FT._CATALOG digest`, which returns null if the catalog has that digest.
pub(super) fn catalog(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    check_internal(cx, args.request())?;
    engine::connections::catalog_exchange::hold_copy(cx.node, &cx.session.info)?;
    let catalog = State::of(cx.node)?.catalog.lock().clone();
    let encoded = catalog.encode();
    if cluster::digest(&encoded) == args.bytes()? {
        cx.reply.null();
    } else {
        cx.reply.bulk(encoded);
    }
    Ok(())
}

/// Runs `FT._JOIN catalog [PERIODIC]`.
pub(super) fn join(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    check_internal(cx, args.request())?;
    let mut other = Catalog::default();
    other.apply_encoded(args.bytes()?)?;
    if args.take_token(PERIODIC) && !State::of(cx.node)?.coordinator.accepts_repairs() {
        other = Catalog::default();
    }
    replace(cx, |own| own.join(other))
}

/// Runs `_FT._RESTOREIFNX SCHEMA version fields`, which Redis sends at the start of a slot migration.
pub(super) fn restore(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    check_internal(cx, args.request())?;
    let keyword = args.bytes()?;
    let version = args.bytes()?;
    let fields = args.bytes()?;
    let definition = parse(version)
        .filter(|_| is(keyword, "SCHEMA"))
        .and_then(|version| snapshot::decode_definition(version, fields));
    let definition =
        definition.ok_or_else(|| Error::Reply("ERRBADVAL Failed to deserialize schema".into()))?;
    let mut other = Catalog::default();
    other.definitions_mut().insert((DbId::ZERO, definition.name.clone()), definition);
    replace(cx, |own| {
        if other.definitions.keys().any(|name| own.definitions.contains_key(name)) {
            own
        } else {
            own.join(other)
        }
    })
}

fn replace(cx: &mut Context<'_>, change: impl FnOnce(Catalog) -> Catalog) -> CommandResult {
    let state = State::of(cx.node)?;
    let old = state.catalog.lock().clone();
    let new = change(old.clone());
    let steps = new.steps_from(&old);
    if !steps.is_empty() {
        // As on the node that made the change, a new index with SKIPINITIALSCAN starts empty.
        let mut created = new
            .definitions
            .iter()
            .filter(|(name, _)| !old.definitions.contains_key(*name))
            .peekable();
        let skips_scan = created.peek().is_some()
            && new.version.number == old.version.number + 1
            && created.all(|(_, one)| one.has(crate::schema::definition::flag::SKIP_SCAN));
        *state.catalog.lock() = new;
        install(cx, steps, skips_scan)?;
    }
    cx.reply.ok();
    Ok(())
}
