//! `redoubt migrate` with unusual sources: separate shards, a full cache, and services that reveal or report little.

use super::guards::{require_named, require_reply, run};
use super::sides::Side;
use super::tool::Tool;
use super::{CUTOVER, CaseContext, MANAGED};
use harness::failure::{Outcome, ensure};
use harness::setup::peers::{self, Peer};
use harness::wait;
use harness::wire::{ValueExt, Wire};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

/// Two servers behind a proxy, one of which has a leftover copy of a key of the other.
pub fn separate_shards(context: &CaseContext) -> Outcome {
    let second = CaseContext { directory: context.directory.join("second"), ..context.clone() };
    let shards = [Side::single(context, "", &[])?, Side::single(&second, "", &[])?];
    let target = Side::redoubt(context, &[&[0]])?;
    shards[0].fill(2_000)?;
    run(&shards[0], &["SET moved current", "SET counter:0 1"])?;
    run(&shards[1], &["SET moved leftover", "SET counter:1 1", "SET session v"])?;
    run(&target, &["SET own v"])?;
    let mut tool = Tool::new(context, &shards[0], &target);
    tool.arguments[0] = format!("{},{}", shards[0].address, shards[1].address);
    tool.run("copy", &["--replace"])?.require_error("add --source-shards")?;
    tool.arguments.push("--source-shards".to_owned());
    let mut copy = tool.start("copy", &["--replace"])?;
    let verify = tool.run("verify", &[])?;
    verify.require(1, "verified")?;
    require_named(&verify, &["0 moved", "0 moved"])?;
    run(&shards[1], &["DEL moved session", "INCR counter:1"])?;
    copy.kill();

    let one_shard = vec![shards[0].address.clone(), target.address.clone()];
    let all_shards = std::mem::replace(&mut tool.arguments, one_shard);
    tool.run("copy", &[])?.require_error("a migration from 2 shards")?;
    tool.arguments = all_shards;
    copy = tool.start("copy", &[])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    run(&shards[0], &["INCRBY counter:0 2"])?;
    // The proxy ejects the first shard for a moment, and an administrator then rebalances some keys.
    run(&shards[1], &["SET moved temporary", "INCR counter:0"])?;
    tool.run("cutover", &CUTOVER)?.require_error("cannot be copied")?;
    run(&shards[1], &["DEL moved counter:0"])?;
    let port = shards[1].port();
    let migrate = |number| format!("MIGRATE 127.0.0.1 {port} {{0}}static:{number} 0 60000");
    let moves: Vec<String> = (0..300).map(migrate).collect();
    run(&shards[0], &moves.iter().map(String::as_str).collect::<Vec<_>>())?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    copy.finish()?;
    target.require_filled(2_000)?;
    let expected = r#"["current", "3", "2", null, null]"#;
    require_reply(&target, &["MGET moved counter:0 counter:1 session own"], expected)?;
    require_reply(&shards[1], &["SET late v"], "-NOREPLICAS Not enough good replicas to write.")?;
    tool.run("rollback", &CUTOVER)?.require_error("separate shards")
}

/// Both sides have the same `maxmemory`, and each is full when it is copied.
pub fn full_cache(context: &CaseContext) -> Outcome {
    let source = Side::single(context, "", &["maxmemory 24mb", "maxmemory-policy allkeys-lru"])?;
    let target = Side::redoubt(context, &[&[0]])?;
    run(&target, &["CONFIG SET maxmemory 24mb"])?;
    let tool = Tool::new(context, &source, &target);
    let keys = fill_cache(&mut source.wire()?, "old")?;
    let mut copy = tool.start("copy", &["--allow-eviction"])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    copy.finish()?;
    require_most(&target, keys)?;
    let keys = fill_cache(&mut target.wire()?, "new")?;
    tool.run("rollback", &[&CUTOVER[..], &["--allow-eviction"]].concat())?
        .require(0, "cut_over")?;
    require_most(&source, keys)
}

/// Writes until the server has evicted 2,000 more keys. Returns its number of keys.
fn fill_cache(wire: &mut Wire, prefix: &str) -> Outcome<u64> {
    let evicted =
        |wire: &mut Wire| Outcome::Ok(wire.info("stats", "evicted_keys")?.parse::<u64>()?);
    let goal = evicted(wire)? + 2_000;
    let value = "v".repeat(4_000);
    for batch in 0.. {
        let set = |key| vec!["SET".to_owned(), format!("{prefix}:{batch}:{key}"), value.clone()];
        wire.pipeline(&(0..100).map(set).collect::<Vec<_>>())?;
        if evicted(wire)? >= goal {
            break;
        }
    }
    Ok(wire.ok(&["DBSIZE"])?.text().parse()?)
}

fn require_most(side: &Side, keys: u64) -> Outcome {
    let copied: u64 = side.wire()?.ok(&["DBSIZE"])?.text().parse()?;
    ensure(copied > keys / 2, || format!("{copied} of {keys} keys were copied"))
}

/// The source reports no changes at all, and has some after the verification.
pub fn without_a_feed(context: &CaseContext) -> Outcome {
    let source = Side::single(context, "-psync -sync -client -psubscribe", &[])?;
    let target = Side::redoubt(context, &[&[0]])?;
    source.fill(2_000)?;
    run(&source, &["SET changed old", "SET deleted v"])?;
    let tool = Tool::new(context, &source, &target);
    tool.run("copy", &[])?.require_error("--no-follow")?;
    let mut copy = tool.start("copy", &["--no-follow"])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    run(&source, &["SET changed new", "DEL deleted", "SET created v"])?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    copy.finish()?;
    target.require_filled(2_000)?;
    require_reply(&target, &["MGET changed deleted created"], r#"["new", null, "v"]"#)
}

/// INFO has no role, offset, command statistics or databases. The cutover must still wait for a writer.
pub fn without_statistics(context: &CaseContext) -> Outcome {
    let source = Side::single(context, &format!("{MANAGED} -role"), &[])?;
    let target = Side::redoubt(context, &[&[0]])?;
    source.fill(2_000)?;
    let mut tool = Tool::new(context, &source, &target);
    let relay = start_relay(source.port())?;
    tool.arguments[0] = source.address.replace(&source.port().to_string(), &relay.to_string());
    tool.run("check", &[])?.require(0, "checked")?;
    let mut copy = tool.start("copy", &[])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    let mut cutover = tool.start("cutover", &["--quiet-period", "20"])?;
    cutover.await_event("stop_writers")?;
    let mut wire = source.wire()?;
    let count = wait::retry("a reminder", || {
        let count = wire.ok(&["INCR", "counter"])?.text();
        let events = cutover.events()?;
        let is_reminded = events.iter().any(|event| event.to_string().contains("still receiving"));
        ensure(is_reminded, || format!("{events:?}")).map(|()| count)
    })?;
    cutover.finish()?.require(0, "cut_over")?;
    copy.finish()?;
    target.require_filled(2_000)?;
    require_reply(&target, &["GET counter"], &format!("\"{count}\""))?;
    tool.run("rollback", &CUTOVER)?.require_error("requires --replace")
}

/// A flush of one database leaves the verification valid.
pub fn flushed_database(context: &CaseContext) -> Outcome {
    let source = Side::single(context, "", &[])?;
    let target = Side::redoubt(context, &[&[0]])?;
    run(&source, &["SET k v", "SELECT 3", "MSET page v hits 5"])?;
    let tool = Tool::new(context, &source, &target);
    let _copy = tool.start("copy", &[])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    run(&source, &["SELECT 3", "FLUSHDB", "INCR hits"])?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    require_reply(&target, &["SELECT 3", "MGET page hits"], r#"[null, "1"]"#)?;
    require_reply(&target, &["GET k"], r#""v""#)
}

/// JSON documents and their index move in and back. No packaged peer has those modules, so the source is Redoubt, unless
/// [`peers::redis8_modules`] includes `redisearch.so`.
pub fn search_index(context: &CaseContext) -> Outcome {
    // Redis misses the last digit of the weight, and stores the sizes in 16 bits.
    const ORDER: &str = r#"{"item":"book","weight":0.49557743033253876,"sizes":[1.5,2.5]}"#;
    let modules = peers::redis8_modules()?;
    let (redis, settings) = if modules.iter().any(|line| line.contains("redisearch.so")) {
        (Peer::Redis8.program()?, modules.iter().map(String::as_str).collect())
    } else {
        (context.redoubt.clone(), Vec::new())
    };
    let context = &CaseContext { redis, ..context.clone() };
    let source = Side::single(context, "", &settings)?;
    let target = Side::redoubt(context, &[&[0]])?;
    let add =
        |side: &Side, number: u32| run(side, &[&format!("JSON.SET order:{number} $ {ORDER}")]);
    let require_count = |side: &Side, expected: &str| {
        wait::retry("the index", || {
            require_reply(side, &["FT.SEARCH orders @item:{book} LIMIT 0 0"], expected)
        })
    };
    run(&source, &["FT.CREATE orders ON JSON PREFIX 1 order: SCHEMA $.item AS item TAG"])?;
    run(&source, &["FT.ALIASADD current orders"])?;
    add(&source, 1)?;
    let tool = Tool::new(context, &source, &target);
    let mut copy = tool.start("copy", &[])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    add(&source, 2)?;
    tool.run("verify", &[])?.require(0, "verified")?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    copy.finish()?;
    require_count(&target, "[:2]")?;
    add(&target, 3)?;
    run(&target, &["FT.ALTER orders SCHEMA ADD $.item AS title TEXT"])?;
    run(&target, &["FT.SYNUPDATE orders 1 book novel"])?;
    tool.run("rollback", &CUTOVER)?.require(0, "cut_over")?;
    require_count(&source, "[:3]")?;
    // The index of the source has gained the field and the synonym, and retains its alias.
    wait::retry("the alias", || {
        require_reply(&source, &["FT.SEARCH current @title:novel LIMIT 0 0"], "[:3]")
    })
}

/// Starts a relay to `port` that hides fields of INFO, and returns its port.
fn start_relay(port: u16) -> Outcome<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let own_port = listener.local_addr()?.port();
    let serve = move |client: TcpStream| {
        let server = TcpStream::connect(("127.0.0.1", port))?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let mut from = client.try_clone()?;
        let mut to = server.try_clone()?;
        thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
        thread::spawn(move || hide_fields(server, client));
        io::Result::Ok(())
    };
    thread::spawn(move || listener.incoming().flatten().try_for_each(serve));
    Ok(own_port)
}

/// Forwards whole replies, and renames the fields in them without changing their lengths.
fn hide_fields(mut server: TcpStream, mut client: TcpStream) -> io::Result<()> {
    const HIDDEN: [&[u8]; 4] = [b"\nrole:", b"\nmaster_repl", b"\ncmdstat_", b"\ndb0:"];
    let mut decoder = resp::Decoder::new();
    let mut input = Vec::new();
    let mut chunk = vec![0; 64 << 10];
    while let count @ 1.. = server.read(&mut chunk)? {
        input.extend_from_slice(&chunk[..count]);
        let mut len = 0;
        while let Some((_, more)) = decoder.decode(&input[len..]).map_err(io::Error::other)? {
            len += more;
        }
        let mut replies: Vec<u8> = input.drain(..len).collect();
        for at in 0..len {
            if replies[at] == b'\n' && HIDDEN.iter().any(|name| replies[at..].starts_with(name)) {
                replies[at + 1] = b'x';
            }
        }
        client.write_all(&replies)?;
    }
    client.shutdown(Shutdown::Both)
}
