//! The basic cases of tiered storage.

use crate::support::server::{Server, ask, request, wait_until};
use crate::support::tier::{ALL_COLD, compare, start};
use resp::value::Value;

#[test]
fn commands_return_the_same_replies_for_cold_values() {
    let servers = [start(ALL_COLD), start("")];
    let mut clients = servers.each_ref().map(Server::connect);
    let many = |item: &dyn Fn(usize) -> String| (0..600).map(item).collect::<Vec<_>>().join(" ");
    let long = "x".repeat(9000);
    let members = many(&|at| format!("member-number-{at}"));
    let pairs = many(&|at| format!("{at} v{at}"));
    let numbers = many(&|at| at.to_string());
    let document =
        format!("[{}]", many(&|at| format!("\"element-number-{at}\"")).replace(' ', ","));
    let create = format!(
        "set int 5; set text hello; set long {long}; set raw a; append raw b; pfadd hll a b c
         rpush list 3 1 2; rpush biglist {members}; sadd ints 1 2 3; sadd set a b; sadd bigset {numbers}
         hset hash a 1; hset bighash {pairs}; zadd zset 1 a 2 b; zadd bigzset {pairs}
         hset shrunk a {long} b 1; hdel shrunk a; rpush widelist {long}; arset array 5 five
         xadd stream 1-1 a b; xadd stream 2-1 c d; xgroup create stream group 0
         json.set json $ {{\"a\":[1,2]}}; json.set bigjson $ {document}; ts.add series 1 1
         hset volatile a 1; hpexpireat volatile 9999999999999 fields 1 a"
    );
    compare(&mut clients, &create);
    assert_eq!(servers[0].info("tier_keys"), 21, "all but the series");
    let keys = "int text long raw hll list biglist ints set bigset hash bighash zset bigzset shrunk widelist array \
                stream json bigjson series volatile";
    for key in keys.split(' ') {
        let inspect = "type K; object encoding K; debug digest-value K; pexpireat K 99999999999999; pexpiretime K
            copy K copy replace; rename copy K; move K 1; select 1; object encoding K; move K 0; select 0; persist K";
        compare(&mut clients, &inspect.replace('K', key));
    }
    compare(
        &mut clients,
        "incr int; append text !; getrange long 5 9; mget int text hash absent; set text new get; setnx text no
         set text again ifeq new; pfcount hll; lpush text a; lrange biglist 598 -1; lmove biglist list left right
         sinterstore common ints bigset; sunion ints; hincrby bighash 599x 1; zrange bigzset 0 2 withscores
         zunionstore union 2 zset set; arget array 5; xreadgroup group group reader count 1 streams stream >
         xpending stream group; json.arrappend json $.a 3; json.get json; json.get bigjson $[599]
         mset w1 3 w2 2 w3 1; sort ints by w* get w*; scan 0 count 9999 type ReJSON-RL match j*; info keysizes
         watch text; get text; multi; get text; select 1; set text other; select 0; hgetall hash; exec
         eval return{redis.call('incr','int'),redis.call('llen','biglist')} 0
         eval redis.call('expireat',KEYS[1],4e9)redis.call('lpop',KEYS[1])redis.call('flushdb','x') 1 list
         swapdb 0 1; get text; swapdb 0 1; debug digest; debug reload; debug digest; lrange list 0 -1; dbsize",
    );
    ask(&mut clients[0], "xgroup createconsumer stream group a-new-consumer");
    assert!(
        ask(&mut clients[0], "xinfo consumers stream group").contains("Integer(-1)"),
        "never active"
    );
    let mut blocked = servers[0].connect();
    blocked.send(&request(&["blmove", "queue", "biglist", "left", "left", "0"]));
    servers[0].wait_for_parked(1);
    ask(&mut clients[0], "rpush queue job");
    blocked.expect(b"$3\r\njob\r\n");
    assert_eq!(ask(&mut clients[0], "llen biglist"), "Integer(600)");
}

#[test]
fn search_indexes_cover_cold_documents() {
    let servers = [start(ALL_COLD), start("")];
    let mut clients = servers.each_ref().map(Server::connect);
    for number in 0..20 {
        compare(
            &mut clients,
            &format!("hset h:{number} n {number}; json.set j:{number} $ {{\"n\":{number}}}"),
        );
    }
    let queries = "ft.search hashes @n:[0,99] sortby n limit 0 99 dialect 2; ft.search documents * sortby n limit 0 99
                   ft.aggregate hashes * load 1 n groupby 0 reduce sum 1 @n as total";
    let await_indexes = || {
        for (server, name) in
            servers.iter().flat_map(|server| [(server, "hashes"), (server, "documents")])
        {
            let info = || server.connect().call(&["ft.info", name]);
            let is_complete = |fields: &[Value]| {
                fields[0].as_bytes() == Some(b"indexing") && matches!(fields[1], Value::Integer(0))
            };
            wait_until(
                || info().as_array().unwrap().windows(2).any(is_complete),
                || format!("{:?}", info()),
            );
        }
    };
    compare(
        &mut clients,
        "ft.create hashes prefix 1 h: schema n numeric; ft.create documents on json prefix 1 j: schema $.n as n numeric",
    );
    await_indexes();
    compare(&mut clients, queries);
    compare(
        &mut clients,
        "del h:1 j:1; set h:2 text; expire h:3 9999; expire j:3 9999; hset h:4 n 50; rename j:5 j:55",
    );
    compare(&mut clients, queries);
    assert!(ask(&mut clients[0], "ft.search hashes * limit 0 0").contains("Integer(18)"));
    compare(&mut clients, "debug reload");
    await_indexes();
    compare(&mut clients, queries);
}
