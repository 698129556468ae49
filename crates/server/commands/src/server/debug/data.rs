//! DEBUG DIGEST, DIGEST-VALUE, LOADAOF, OBJECT, POPULATE and RELOAD: subcommands that operate on the dataset.

use base::Millis;
use base::thread::OnPanic;
use engine::budget::Exceeded;
use engine::data::image;
use engine::debug_switches::DebugSwitch;
use engine::keys::{KeyLocation, kind_of};
use engine::memory::cold_store::MemoryUse;
use engine::scripts::functions::Libraries;
use engine::{Args, CommandError, CommandResult, Context};
use keyspace::{
    ColdValue, DbId, DbKind, Entry, Keyspace, Residence, SHARD_COUNT, Shard, StoredEntry,
};
use persist::append_only::{self, load};
use persist::snapshot::{LoadOptions, load_file, save_now};
use rdb::{Encoder, payload};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use values::digest::{DatasetDigest, Digest, KeysDigest, ValueDigest};
use values::{Kind, List, ListRef};

fn digest_of(types: rdb::DataTypes, initial: ValueDigest, entry: &Entry) -> Digest {
    image::digest(initial, entry, types).finish(entry.expire_at().is_some())
}

pub(super) fn digest(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let mut dbs: BTreeMap<DbId, KeysDigest> = BTreeMap::new();
    let types = cx.node.data_types();
    let of_key =
        |entry: &Entry| digest_of(types, ValueDigest::of_key(entry.key(), kind_of(entry)), entry);
    for index in 0..SHARD_COUNT {
        let shard = cx.node.data().keyspace().lock(index);
        let mut cold_dbs = Vec::new();
        let has_values = |db: DbId| matches!(db.kind(), DbKind::Client | DbKind::Staged);
        for (number, db) in shard.all_dbs().filter(|(db, _)| has_values(*db)) {
            let keys = dbs.entry(number).or_default();
            let mut cold = Vec::new();
            for entry in db.iter() {
                match entry.residence() {
                    Residence::Cold(value) => cold.push(value.detach()),
                    Residence::Resident(entry) => keys.add(of_key(entry)),
                }
            }
            cold_dbs.push((number, cold));
        }
        // Other values may have to move to disk before a large one can be read.
        drop(shard);
        for (number, cold) in cold_dbs {
            let keys = dbs.entry(number).or_default();
            let digests = ColdValue::read_all(&cold, |_, entry| of_key(&entry));
            for digest in digests.map_err(|error| CommandError::unreadable(&error))? {
                keys.add(digest);
            }
        }
    }
    let mut sum = DatasetDigest::default();
    for (db, keys) in dbs {
        sum.add_db(db.number(), keys);
    }
    cx.reply.simple(sum.finish().to_string());
    Ok(())
}

pub(super) fn digest_value(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.reply.array(args.left());
    while let Some(key) = args.next() {
        let entry = cx.keys.peek(key);
        let digest = entry
            .map(|entry| digest_of(cx.node.data_types(), ValueDigest::new(kind_of(entry)), entry));
        cx.reply.simple(digest.unwrap_or_default().to_string());
        cx.keys.release();
    }
    Ok(())
}

/// Formats the extra DEBUG OBJECT fields for a list with the given numbers of nodes, elements and bytes.
fn about_nodes(cx: &Context<'_>, nodes: usize, count: usize, bytes: usize) -> String {
    // In hundredths, truncated.
    let Some(average) = (count * 100).checked_div(nodes) else { return String::new() };
    let settings = cx.node.settings();
    format!(
        " ql_nodes:{nodes} ql_avg_node:{}.{:02} ql_listpack_max:{} ql_compressed:{} \
         ql_uncompressed_size:{}",
        average / 100,
        average % 100,
        settings.list_max_listpack_size.get(),
        u8::from(settings.list_compress_depth.get() != 0),
        bytes
    )
}

pub(super) fn object(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.bytes()?;
    let clock = cx.node.access_clock();
    let mut encoder = Encoder::new(cx.node.settings().rdbcompression.get());
    if let Some(cold) = cx.keys.cold_value(key) {
        cx.budget
            .reserve_if_large(usize::try_from(cold.entry().memory_bytes()).unwrap_or(usize::MAX))?;
    }
    // Include expired keys.
    let db = cx.keys.db;
    let place = KeyLocation::of(key);
    let shard = cx.keys.shard_at(place.shard()).ok_or(CommandError::NoSuchKey)?;
    shard.load(db, place.hash, key).map_err(|error| CommandError::unreadable(&error))?;
    let entry = shard
        .find(db, place.hash, key)
        .and_then(StoredEntry::resident)
        .ok_or(CommandError::NoSuchKey)?;
    let encoding = image::encoding(entry);
    cx.budget.reserve(image::payload_memory_bytes(entry))?;
    // Exclude the leading type byte and the trailer.
    let len = payload::dump(&mut encoder, image::saved(entry, cx.node.data_types())).len()
        - payload::FRAME_LEN;
    let access = entry.access();
    let place = std::ptr::from_ref(entry);
    let idle_s = clock.idle_s(access);
    let mut line = format!(
        "Value at:{place:p} refcount:1 encoding:{encoding} serializedlength:{len} \
         lru:{access} lru_seconds_idle:{idle_s}"
    );
    if kind_of(entry) == Kind::List {
        let settled = cx.keys.peek_at::<List>(key)?.map(|list| match list {
            ListRef::Large(quick) => (quick.node_count(), list.len(), quick.plain_bytes()),
            ListRef::Packed(_) => (0, 0, 0),
        });
        let (nodes, count, bytes) = settled.unwrap_or_default();
        line += &about_nodes(cx, nodes, count, bytes);
    }
    cx.reply.simple(line);
    Ok(())
}

/// Refuses an `operation` that changes the data behind the log's back, if other voters rely on that log.
fn refuse_on_voter(cx: &Context<'_>, operation: &'static str) -> CommandResult {
    if cx.node.role().is_voter() {
        Err(engine::role::RoleError::Voter(operation).into())
    } else {
        Ok(())
    }
}

pub(super) fn populate(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    refuse_on_voter(cx, "DEBUG POPULATE")?;
    let count = u64::try_from(args.integer()?).map_err(|_| CommandError::NotPositive)?;
    let prefix = String::from_utf8_lossy(args.next().unwrap_or(b"key")).into_owned();
    let size = match args.next() {
        Some(_) if args.left() > 0 => return Err(CommandError::Syntax),
        Some(word) => {
            let size = values::string::parse_i64(word).ok_or(CommandError::NotInteger)?;
            Some(usize::try_from(size).map_err(|_| CommandError::NotPositive)?)
        }
        None => None,
    };
    let limit = cx.node.settings().proto_max_bulk_len.count();
    if size.is_some_and(|size| size as u64 > limit) {
        return Err(CommandError::TooLong);
    }
    for number in 0..count {
        // The value exists twice while it is stored.
        if cx.node.is_exhausted() || !cx.node.has_room_for(2 * size.unwrap_or(0)) {
            return Err(Exceeded::ProcessMemory.into());
        }
        let key = format!("{prefix}:{number}");
        if cx.keys.peek_metadata(key.as_bytes()).is_none() {
            let mut value = format!("value:{number}").into_bytes();
            if let Some(size) = size.filter(|&size| size > 0) {
                value.resize(size, 0);
            }
            cx.keys.put_string(key.as_bytes(), &value, None);
        }
        cx.keys.release();
        cx.node.memory().await_free(MemoryUse::Writes);
    }
    cx.reply.ok();
    Ok(())
}

/// Returns the load options for a reload.
fn load_options<'a>(cx: &Context<'a>, expired_before: Option<Millis>) -> LoadOptions<'a> {
    let options = LoadOptions::of(cx.node, expired_before);
    let checksum = options.checksum && !cx.node.debug().is_on(DebugSwitch::SkipChecksums);
    LoadOptions { checksum, ..options }
}

pub(super) fn load_append_only(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    args.end()?;
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    cx.keys.release();
    let node = cx.node;
    let directory = append_only::directory(node.settings(), node.persistence().disk());
    let loaded = append_only::flush(node).map_err(|error| error.to_string()).and_then(|()| {
        let found = load::find(&directory, None).map_err(|error| error.to_string())?;
        let found = found.ok_or("there is no append-only file")?;
        let options = load_options(cx, None);
        // The staging node has its own global keyspace lock, and this thread already holds one.
        let load = || load::load(node, &directory, found, options);
        let loaded = thread::scope(|scope| {
            base::thread::spawn_scoped(scope, "load", OnPanic::ExitThread, load)
                .map(thread::ScopedJoinHandle::join)
        });
        let loaded =
            loaded.map_err(|error| format!("Cannot start a thread to load the AOF: {error}"))?;
        loaded.map_err(|_| "the load panicked")?.map_err(|error| error.to_string())
    });
    match loaded {
        Ok(loaded) => drop(loaded.dataset.install(node, exclusive)),
        Err(error) => {
            tracing::error!("{error}");
            let text = "ERR Error trying to load the AOF files, check server logs.";
            return Err(CommandError::text(text));
        }
    }
    tracing::warn!("DEBUG LOADAOF reloaded the dataset from the AOF");
    cx.reply.ok();
    Ok(())
}

/// Merges the data from before a load with the loaded data. On a conflict, the loaded data wins if `merges` is set.
/// Otherwise this restores the previous state and returns false.
fn merge_previous(
    cx: &mut Context<'_>,
    mut before: Vec<Shard>,
    libraries: &Arc<Libraries>,
    merges: bool,
) -> bool {
    let node = cx.node;
    let mut joined = Libraries::clone(&node.scripts().functions().libraries());
    let mut clashes = false;
    for code in libraries.codes() {
        clashes |= joined.add(code.to_vec(), false).is_err();
    }
    let mut keys: Vec<(u16, DbId, Box<[u8]>)> = Vec::new();
    for (index, shard) in (0..).zip(&before) {
        for (number, db) in shard.all_dbs() {
            keys.extend(db.iter().map(|entry| (index, number, entry.key().into())));
        }
    }
    let is_there = |(index, db, key): &(u16, DbId, Box<[u8]>)| {
        node.data().keyspace().lock(*index).find(*db, Keyspace::hash(key), key).is_some()
    };
    clashes |= keys.iter().any(is_there);
    if clashes && !merges {
        node.scripts().functions().replace(Libraries::clone(libraries));
        for (index, old) in (0..).zip(&mut before) {
            let mut shard = node.data().keyspace().lock(index);
            let numbers: BTreeSet<DbId> =
                shard.all_dbs().chain(old.all_dbs()).map(|(db, _)| db).collect();
            for db in numbers {
                drop(shard.replace(db, old.clear(db).unwrap_or_default(), cx.now));
            }
        }
        return false;
    }
    node.scripts().functions().replace(joined);
    for (index, db, key) in keys {
        let hash = Keyspace::hash(&key);
        // A stub may be outside a database only under the lock.
        let mut shard = node.data().keyspace().lock(index);
        let entry = before.get_mut(usize::from(index)).and_then(|old| old.remove(db, hash, &key));
        if let Some(entry) = entry.filter(|_| shard.find(db, hash, &key).is_none()) {
            shard.insert(db, hash, entry);
        }
    }
    true
}

pub(super) fn reload(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let mut saves = true;
    let mut flushes = true;
    let mut merges = false;
    while args.left() > 0 {
        if args.take_token("nosave") {
            saves = false;
        } else if args.take_token("noflush") {
            flushes = false;
        } else if args.take_token("merge") {
            merges = true;
        } else {
            let text = "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.";
            return Err(CommandError::text(text));
        }
    }
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    if !saves || !flushes {
        refuse_on_voter(cx, "DEBUG RELOAD with NOSAVE or NOFLUSH")?;
    }
    if saves {
        save_now(cx.node, exclusive).map_err(|error| CommandError::Text(format!("ERR {error}")))?;
    }
    let settings = cx.node.settings();
    let path = Path::new(&settings.dir.string()).join(settings.dbfilename.string());
    let options = load_options(cx, (!cx.node.role().is_replica()).then_some(cx.now));
    let loaded = load_file(&**cx.node.persistence().disk(), &path, options, |_| {}).ok().flatten();
    let is_loaded = loaded.is_some_and(|dataset| {
        let libraries = cx.node.scripts().functions().libraries();
        let keys = dataset.install(cx.node, exclusive);
        flushes || merge_previous(cx, keys, &libraries, merges)
    });
    if !is_loaded {
        let text = "ERR Error trying to load the RDB dump, check server logs.";
        return Err(CommandError::text(text));
    }
    tracing::warn!("DEBUG RELOAD reloaded the dataset from the snapshot");
    cx.reply.ok();
    Ok(())
}
