//! An absent region holds up neither expiry nor the agreement of the others, and loses none of its writes.

use crate::support::active_active::{
    connect, expect, partition, regions, run, run_all, shown, start_in, synchronize,
    synchronize_fully, wait_for,
};
use crate::support::server::wait_until;

#[test]
fn data_expires_without_the_other_region_and_returns_if_that_has_extended_it() {
    let servers = regions(2);
    run_all(
        &servers[0],
        "set text 1; incrby count 5; hset hash a 1 b 2; rpush list a b; xadd stream 1-1 f v; set expired 1; \
         hset fields extended 1 expired 1 other 1",
    );
    synchronize_fully(&servers);
    partition(&servers);
    for key in ["text", "count", "hash", "list", "stream", "expired"] {
        run(&servers[0], &format!("pexpire {key} 100"));
    }
    run(&servers[0], "hpexpire fields 100 fields 2 extended expired");
    run_all(
        &servers[1],
        "expire text 1000; incr count; expire count 1000; hset hash c 3; expire hash 1000; expire list 1000; \
         expire stream 1000; hexpire fields 1000 fields 1 extended",
    );
    wait_for(&servers[0], "dbsize", "1");
    wait_for(&servers[0], "hlen fields", "1");
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "mget text count expired", "1 6 nil");
        expect(server, "hmget hash a b c", "1 2 3");
        expect(server, "lrange list 0 -1", "a b");
        expect(server, "xlen stream", "1");
        expect(server, "hmget fields extended expired other", "1 nil 1");
        assert!(run(server, "ttl hash").parse::<i64>().unwrap() > 900);
        assert!(run(server, "httl fields fields 1 extended").parse::<i64>().unwrap() > 900);
    }
}

#[test]
fn restored_data_does_not_replace_the_writes_that_followed_its_expiry() {
    let servers = regions(2);
    let keys = ["text", "hash", "count", "sum", "deleted", "edited"];
    run_all(
        &servers[0],
        "set text old; hset hash a old b old; incrby count 5; incrby sum 5; set deleted old; set edited old",
    );
    synchronize_fully(&servers);
    partition(&servers);
    for key in keys {
        run(&servers[0], &format!("pexpire {key} 100"));
        run(&servers[1], &format!("expire {key} 1000"));
    }
    wait_for(&servers[0], "dbsize", "0");
    run_all(
        &servers[0],
        "set text new; hset hash a new; incr count; set count 100; incr sum; set deleted new; del deleted; \
         append edited new",
    );
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "mget text count sum deleted", "new 100 6 nil");
        expect(server, "hmget hash a b", "new old");
        assert!(run(server, "get edited").ends_with("new"));
    }
}

#[test]
fn an_expiry_that_has_passed_does_not_delete_a_key_that_was_created_later() {
    let servers = regions(2);
    let keys = ["count", "hash", "list"];
    run_all(&servers[0], "set count 5; hset hash a old; rpush list old");
    synchronize_fully(&servers);
    partition(&servers);
    for (server, ms) in servers.iter().zip([100, 200]) {
        for key in keys {
            run(server, &format!("pexpire {key} {ms}"));
        }
        wait_for(server, "dbsize", "0");
    }
    run_all(&servers[0], "incr count; hset hash b new; rpush list new");
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "get count", "1");
        expect(server, "hgetall hash", "b new");
        expect(server, "lrange list 0 -1", "new");
        expect(server, "ttl hash", "-1");
    }
}

#[test]
fn the_windows_of_a_rate_limiter_add_up_after_both_regions_have_expired_the_previous_one() {
    let servers = regions(2);
    run(&servers[0], "incrby limit 10");
    synchronize_fully(&servers);
    partition(&servers);
    for server in &servers {
        run(server, "pexpire limit 100");
        wait_for(server, "dbsize", "0");
        run_all(server, "incr limit; expire limit 1000");
    }
    synchronize_fully(&servers);
    expect(&servers[0], "get limit", "2");
}

#[test]
fn a_read_removes_expired_members() {
    let servers = regions(2);
    for server in &servers {
        run(server, "debug set-active-expire 0");
    }
    run_all(&servers[0], "sadd set a b; zadd scores 1 a 2 b");
    synchronize(&servers);
    run_all(&servers[0], "expiremember set a 100 ms; expiremember scores a 100 ms");
    for line in ["smembers set", "zrange scores 0 -1"] {
        wait_until(|| run(&servers[0], line) == "b", || run(&servers[0], line));
    }
    synchronize_fully(&servers);
}

#[test]
fn a_write_retains_its_expiry_in_a_region_that_has_deleted_the_key() {
    let servers = regions(2);
    run_all(
        &servers[0],
        "incr count; expire count 1000; hincrby hash f 1; hexpire hash 1000 fields 1 f",
    );
    synchronize_fully(&servers);
    // Only the first region can send, so it does not learn of the deletion.
    run(&servers[0], "acl setuser default -region|frame");
    run(&servers[1], "del count hash");
    run_all(&servers[0], "incr count; hincrby hash f 1");
    wait_for(&servers[1], "hget hash f", "1");
    expect(&servers[1], "get count", "1");
    assert!(run(&servers[1], "ttl count").parse::<i64>().unwrap() > 900);
    assert!(run(&servers[1], "httl hash fields 1 f").parse::<i64>().unwrap() > 900);
    run(&servers[0], "acl setuser default +region|frame");
    synchronize_fully(&servers);
}

#[test]
fn two_regions_agree_on_a_document_that_is_still_written_while_the_third_is_down() {
    for writer in 0..2 {
        let servers = regions(3);
        run(&servers[0], r#"json.set order $ {"visits":0,"payment":{"state":"open"}}"#);
        synchronize_fully(&servers);
        partition(&servers);
        run(&servers[0], r#"json.set order $.payment.state "canceled""#);
        run(&servers[1], r#"json.set order $.payment.state "paid""#);
        servers[2].freeze();
        let [a, b, c] = [0, 1, 2].map(|region| servers[region].port);
        servers[0].connect().set("region-peers", &format!("b=127.0.0.1:{b} c=127.0.0.1:{c}"));
        servers[1].connect().set("region-peers", &format!("a=127.0.0.1:{a} c=127.0.0.1:{c}"));
        for server in &servers[..2] {
            expect(server, "region wait 1 0", "1");
        }
        let mut client = servers[writer].connect();
        let mut visits = 0;
        let states = || [0, 1].map(|at| run(&servers[at], "json.get order $.payment.state"));
        let agree = || {
            visits += 1;
            let sum = client.call(&["json.numincrby", "order", "$.visits", "1"]);
            assert_eq!(shown(&sum), format!("[{visits}]"));
            let [first, second] = states();
            first == second
        };
        wait_until(agree, || format!("{:?}", states()));
        servers[2].signal("CONT");
        connect(&servers);
        synchronize_fully(&servers);
        expect(&servers[2], "json.get order $.visits", &format!("[{visits}]"));
    }
}

#[test]
fn an_extension_that_its_region_has_lost_restores_the_key() {
    let mut servers = regions(3);
    run(&servers[0], "set session 1");
    synchronize_fully(&servers);
    // The third region keeps the extension unconfirmed.
    servers[2].freeze();
    expect(&servers[0], "save", "OK");
    run(&servers[0], "expire session 1000");
    expect(&servers[0], "region wait 1 0", "1");
    let dir = servers.remove(0).kill();
    servers.insert(0, start_in(dir, "a", &[]));
    run(&servers[0], "pexpire session 100");
    wait_for(&servers[0], "dbsize", "0");
    servers[2].signal("CONT");
    synchronize_fully(&servers);
    expect(&servers[0], "get session", "1");
}
