//! Tests of speculative execution: a rollback restores the data exactly, and a commit equals the plain commands.

use crate::harness::Server;
use base::Millis;
use base::lock::{Mutex, Rank};
use base::random::Random;
use engine::context::Outcome;
use engine::data::image;
use engine::keys::kind_of;
use keyspace::{DbId, KeyObserver, StoredEntry};
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use values::ValueDigest;

/// Runs the commands in `ARGV`, which are separated by `;`, and then the code that replaces `END`.
const RUNNER: &str = "local command = {} \
    for _, word in ipairs(ARGV) do \
      if word == ';' then redis.pcall(unpack(command)) command = {} else command[#command + 1] = word end \
    end END";

/// The keys, by their first letter: hashes, sets, sorted sets, lists, streams and strings.
const KEYS: [&str; 12] = ["h0", "h1", "s0", "s1", "z0", "z1", "l0", "l1", "x0", "x1", "t0", "t1"];

/// Commands with placeholders: `H`, `S`, `Z`, `L`, `X` and `T` are keys of one type, `K` is any key, `M` is a member,
/// `V` a value, `N` a small number, `B` a large number, `F` a future time, `I` a stream ID, `G` a group and `C` a consumer.
const TEMPLATES: &str = "hset H M V M V|hdel H M M|hincrby H M N|hpexpireat H F fields 2 M M|hpersist H fields 1 M|\
    hgetdel H fields 1 M|sadd S M M|srem S M M|smove S S M|sunionstore S S S|pexpirememberat S M F|\
    zadd Z N M N M|zincrby Z N M|zrem Z M M|zpopmin Z N|zremrangebyrank Z N N|zremrangebyscore Z N +inf|\
    zunionstore Z 2 Z Z|pexpirememberat Z M F|lpush L V M|rpush L M V M|lpop L N|rpop L|lset L N V|\
    linsert L before M V|lrem L 0 M|lrem L -1 M|ltrim L N -2|ltrim L 0 N|lmove L L left right|\
    xadd X B-* a V|xadd X maxlen N B-* a M|xtrim X minid I|xdel X I I|xsetid X I|xgroup create X G 0|\
    xgroup destroy X G|xgroup createconsumer X G C|xgroup delconsumer X G C|xgroup setid X G I|\
    xreadgroup group G C count N streams X >|xreadgroup group G C streams X 0|xack X G I I|\
    xclaim X G C 0 I force|xautoclaim X G C 0 0 count 3|xnack X G fail ids 1 I|xackdel X G delref ids 1 I|\
    xdelex X delref ids 1 I|xidmprecord X p M I|xcfgset X idmp-maxsize 5|setrange T B V|setbit T B 1|append T V|\
    bitfield T incrby u16 B 7|set T V|getdel T|del K|unlink K|pexpireat K F|persist K|pexpireat K 1|\
    rename K K|copy K K replace|move K 1|publish channel M";

struct Generator(Random);

impl Generator {
    fn word(&mut self, word: &str) -> String {
        let mut below = |bound: u64| self.0.below(bound);
        match word {
            "H" | "S" | "Z" | "L" | "X" | "T" => format!("{}{}", word.to_lowercase(), below(2)),
            "K" => KEYS[usize::try_from(below(12)).unwrap()].into(),
            "M" => format!("m{}", below(24)),
            "V" => "v".repeat([1, 9, 70, 300][usize::try_from(below(4)).unwrap()]),
            "N" => below(12).to_string(),
            "B" => below(30_000).to_string(),
            "B-*" => format!("{}-*", below(60)),
            "F" => (4_000_000_000_000 + below(9)).to_string(),
            "I" => format!("{}-0", below(24)),
            "G" => format!("g{}", below(2)),
            "C" => format!("c{}", below(2)),
            word => word.into(),
        }
    }

    /// Returns commands. Those of one call mostly share a type, so that they edit the same values repeatedly.
    fn commands(&mut self, templates: &[&str]) -> Vec<String> {
        let count = templates.len() as u64;
        let near = self.0.below(count);
        (0..=self.0.below(10))
            .map(|_| {
                let spread = if self.0.below(5) == 0 { count } else { 14 };
                let at = usize::try_from((near + self.0.below(spread)) % count).unwrap();
                templates[at].split(' ').map(|word| self.word(word)).collect::<Vec<_>>().join(" ")
            })
            .collect()
    }
}

/// The digest of the value and the expiry of each key, by database and name.
type Digests = BTreeMap<(DbId, Vec<u8>), (Vec<u8>, Option<Millis>)>;

fn digest(entry: StoredEntry<'_>) -> (Vec<u8>, Option<Millis>) {
    let entry = entry.resident().unwrap();
    let digest = image::digest(ValueDigest::new(kind_of(entry)), entry, rdb::DataTypes::default())
        .finish(false);
    (digest.as_bytes().to_vec(), entry.expire_at())
}

/// A key observer that requires each entry to be removed in the state in which it was added, as an index does.
struct Index(Mutex<Digests>);

impl KeyObserver for Index {
    fn removed(&self, db: DbId, entry: StoredEntry<'_>) {
        let added = self.0.lock().remove(&(db, entry.key().to_vec()));
        assert_eq!(added, Some(digest(entry)));
    }

    fn added(&self, db: DbId, entry: StoredEntry<'_>) {
        let old = self.0.lock().insert((db, entry.key().to_vec()), digest(entry));
        assert_eq!(old, None);
    }

    fn expiry_changed(&self, db: DbId, entry: StoredEntry<'_>) {
        self.0.lock().get_mut(&(db, entry.key().to_vec())).unwrap().1 = entry.expire_at();
    }
}

impl Index {
    fn of(server: &Server) -> Arc<Index> {
        let index = Arc::new(Index(Mutex::new(Rank::Leaf, Digests::new())));
        server.node().data().keyspace().add_observer(&(Arc::clone(&index) as Arc<dyn KeyObserver>));
        index
    }

    fn check(&self, server: &Server) {
        let mut stored = Digests::new();
        server.node().data().keyspace().each_shard(|_, shard| {
            for (number, db) in shard.all_dbs() {
                stored.extend(db.iter().map(|one| ((number, one.key().to_vec()), digest(one))));
            }
        });
        assert_eq!(server.panics(), 0);
        assert_eq!(*self.0.lock(), stored);
    }
}

/// Returns a server whose values are all in their large encodings.
fn filled(compress_depth: u64) -> Server {
    let mut server = Server::new();
    let limits = "hash-max-listpack-entries 4 set-max-listpack-entries 4 zset-max-listpack-entries 4 \
                  list-max-listpack-size 4 stream-node-max-entries 3";
    server.check(&format!("config set {limits} list-compress-depth {compress_depth}"), "+OK\r\n");
    for (copy, at) in (0..2).flat_map(|copy| (1..20).map(move |at| (copy, at))) {
        server.line(&format!("hset h{copy} m{at} {at}"));
        server.line(&format!("sadd s{copy} m{at}"));
        server.line(&format!("zadd z{copy} {} m{at}", at % 7));
        server.line(&format!("rpush l{copy} m{at} {}", "e".repeat(40)));
        server.line(&format!("xadd x{copy} {at}-0 a {at}"));
        server.line(&format!("setrange t{copy} {} {at}", at * 1000));
    }
    for copy in 0..2 {
        server.line(&format!("xgroup create x{copy} g0 0"));
        server.line(&format!("xreadgroup group g0 c0 count 9 streams x{copy} >"));
    }
    server
}

fn request(commands: &[String], end: &str) -> Vec<String> {
    let words = commands.iter().flat_map(|line| line.split(' ').chain([";"]));
    let head = ["eval".into(), RUNNER.replace("END", end), "0".into()];
    head.into_iter().chain(words.map(String::from)).collect()
}

fn as_bytes(words: &[String]) -> Vec<&[u8]> {
    words.iter().map(String::as_bytes).collect()
}

/// Returns everything that clients can observe about the keys, except when consumers were last seen.
fn observe(server: &mut Server) -> Vec<String> {
    let mut seen = vec![format!("{:?}", server.contents())];
    for key in KEYS {
        seen.push(server.line(&format!("object encoding {key}")));
        match server.line(&format!("type {key}")).trim_end() {
            "+list" => seen.push(format!("{:?}", server.dump(key))),
            "+hash" => seen.extend(
                (0..24).map(|at| server.line(&format!("hpexpiretime {key} fields 1 m{at}"))),
            ),
            "+stream" => {
                let info = server.line(&format!("xinfo stream {key} full count 0"));
                let mut parts = info.split("seen-time\r\n");
                seen.extend(parts.next().map(String::from));
                seen.extend(parts.filter_map(|part| Some(part.split_once('\n')?.1.to_owned())));
            }
            _ => {}
        }
    }
    let mut expiries = Vec::new();
    server.node().data().keyspace().each_shard(|_, shard| {
        for entry in shard.all_dbs().flat_map(|(_, db)| db.iter()).filter_map(StoredEntry::resident)
        {
            if let structures::ValueRef::Boxed(object) = entry.value() {
                assert!(object.journaled().is_none_or(|value| !value.is_recording()));
                let members = object.expiring_members();
                expiries.extend(members.map(|member| format!("{:?} {member:?}", entry.key())));
            }
        }
    });
    expiries.sort();
    [seen, expiries].concat()
}

/// Runs a script that is rolled back, calls `look` before it restarts on the script thread, and lets it finish.
fn roll_back(server: &mut Server, script: &[String], look: impl FnOnce(&mut Server)) {
    // The script thread waits for this reservation.
    let reservation = server.node().data().keyspace().global_lock.reserve();
    assert!(matches!(server.begin(&as_bytes(script)).1, Outcome::Blocked));
    let other = server.other_session();
    let own = mem::replace(&mut server.session, other);
    look(server);
    server.session = own;
    drop(reservation);
    server.end();
}

#[test]
fn a_rollback_restores_the_data() {
    let templates: Vec<&str> = TEMPLATES.split('|').chain(["spop S 17", "spop S"]).collect();
    let mut changed = 0;
    for seed in 0..60 {
        let mut server = filled(seed % 2);
        let mut generator = Generator(Random::from_seed(seed));
        for round in 0..10 {
            let commands = generator.commands(&templates);
            let before = observe(&mut server);
            let logged = server.node().role().log().end();
            // DBSIZE cannot run speculatively. Each script is new, so that it starts on the event loop.
            let script = request(&commands, &format!("redis.call('dbsize') return {round}"));
            roll_back(&mut server, &script, |server| {
                assert!(observe(server) == before, "seed {seed}: {commands:?}");
                assert_eq!(server.node().role().log().end(), logged);
            });
            changed += usize::from(server.node().role().log().end() > logged);
        }
    }
    assert!(changed > 400, "only {changed} scripts changed data");
}

#[test]
fn a_commit_equals_the_plain_commands() {
    let templates: Vec<&str> = TEMPLATES.split('|').collect();
    for seed in 100..120 {
        let mut server = filled(seed % 2);
        let mut plain = filled(seed % 2);
        let mut generator = Generator(Random::from_seed(seed));
        for round in 0..10 {
            let commands = generator.commands(&templates);
            server.run(&as_bytes(&request(&commands, &format!("return {round}"))));
            for line in &commands {
                plain.line(line);
            }
            observe(&mut server);
            assert!(server.contents() == plain.contents(), "seed {seed}: {commands:?}");
        }
    }
}

#[test]
fn observers_and_replicas_match_the_data_after_commits_and_rollbacks() {
    let templates: Vec<&str> = TEMPLATES.split('|').collect();
    for seed in 200..230 {
        let mut server = filled(seed % 2);
        let mut generator = Generator(Random::from_seed(seed));
        let index = Index::of(&server);
        for round in 0..10 {
            let commands = generator.commands(&templates);
            if round % 2 == 0 {
                server.run(&as_bytes(&request(&commands, &format!("return {round}"))));
            } else {
                let script = request(&commands, &format!("redis.call('dbsize') return {round}"));
                roll_back(&mut server, &script, |server| index.check(server));
            }
            index.check(&server);
        }
        server.check_replica();
    }
}

#[test]
fn edits_of_large_values_and_messages_stay_on_the_event_loop() {
    for line in [
        "xadd x0 maxlen 5 * a b",
        "xreadgroup group g0 c0 streams x0 >",
        "hset h0 a b",
        "sadd s0 a",
        "zpopmin z0",
        "lpush l0 a",
        "setbit t0 9 1",
        "pexpire t0 100000",
        "del t0",
        "set t0 a",
        "publish channel a",
        "spublish channel a",
    ] {
        // A script also leaves the event loop if its thread is preempted.
        let stays = (0..20).any(|_| {
            let script = request(&[line.to_owned()], "");
            matches!(filled(0).begin(&as_bytes(&script)).1, Outcome::Done)
        });
        assert!(stays, "{line}");
    }
}

#[test]
fn messages_are_sent_once_and_in_order_with_events() {
    let publish = "redis.call('publish', '__keyevent@0__:message', 'm')";
    let mut server = Server::new();
    let rolled_back = format!("eval \"{publish} redis.call('dbsize')\" 0");
    server.check_events(&rolled_back, &["message m"]);
    let committed = format!("eval \"{publish} redis.call('set', 'a', 1) {publish}\" 0");
    server.check_events(&committed, &["message m", "set a", "message m"]);
    for line in ["subscribe a", "psubscribe a* b*", "ssubscribe a"] {
        let other = server.other_session();
        let own = mem::replace(&mut server.session, other);
        server.line(line);
        server.session = own;
    }
    let counts =
        "eval \"return {redis.call('publish', 'a', 1), redis.call('spublish', 'a', 1)}\" 0";
    server.check(counts, "*2\r\n:2\r\n:1\r\n");
}
