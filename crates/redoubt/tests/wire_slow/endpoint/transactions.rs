//! Transactions and scripts whose keys are on several shards.

use crate::support::endpoint::{check, cluster, connect, run};

#[test]
fn a_transaction_is_split_only_with_the_setting_and_without_watch() {
    let (_nodes, ports) = cluster(&[]);
    let mut client = connect(ports[0]);
    let start = [("multi", "OK"), ("incr {hello}", "QUEUED"), ("incr {foo}", "QUEUED")];
    check(&mut client, &start);
    let error = run(&mut client, "exec");
    assert!(
        error.contains("CROSSSLOT") && error.contains("endpoint-split-transactions"),
        "{error}"
    );
    check(&mut client, &[("config set endpoint-split-transactions yes", "OK")]);
    check(&mut client, &start);
    check(
        &mut client,
        &[
            ("mset {c} a {foo} 7", "QUEUED"),
            ("lpush {c} x", "QUEUED"),
            ("echo e", "QUEUED"),
            ("mget {foo} {c} {hello}", "QUEUED"),
            (
                "exec",
                "1 1 OK WRONGTYPE Operation against a key holding the wrong kind of value e 7 a 1",
            ),
            ("watch {hello}", "OK"),
        ],
    );
    check(&mut client, &start);
    assert!(run(&mut client, "exec").contains("CROSSSLOT"));
    check(&mut client, &[("mget {hello} {foo}", "1 7")]);
}

#[test]
fn an_error_after_a_partial_write_says_so() {
    let (nodes, ports) = cluster(&["--endpoint-split-transactions", "yes"]);
    nodes[2].ok("config set maxmemory 1");
    let mut client = connect(ports[0]);
    let error = run(&mut client, "mset {hello} 1 {foo} 1");
    assert!(error.starts_with("OOM") && error.contains("in part"), "{error}");
    check(
        &mut client,
        &[
            ("multi", "OK"),
            ("set {hello} 2", "QUEUED"),
            ("set {foo} 2", "QUEUED"),
            ("lpush {c} job", "QUEUED"),
            ("exec", "ERR The transaction has run in part..."),
            ("mget {hello} {foo}", "2 nil"),
            ("llen {c}", "0"),
        ],
    );
}

#[test]
fn a_script_that_needs_another_shard_is_rolled_back() {
    let (nodes, ports) = cluster(&["--busy-reply-threshold", "60000"]);
    // The second script is too slow for an event loop.
    for delay in ["", "for/i=1,3e6/do/end;"] {
        for access in [
            "redis.call('set','{foo}',1)",
            "redis.pcall('get','{foo}')",
            "pcall(redis.call,'get','{foo}')",
            "redis.pcall('keys','*')",
        ] {
            let script =
                format!("redis.call('incr',KEYS[1]);{delay}{access};return/1").replace('/', " ");
            for port in [ports[0], ports[1]] {
                let mut client = connect(port);
                check(&mut client, &[("set {hello} 5", "OK")]);
                let eval = ["eval", &script, "1", "{hello}"];
                assert!(client.call(&eval).is_error(), "{script}");
                check(&mut client, &[("multi", "OK"), ("incr {hello}", "QUEUED")]);
                client.call(&eval);
                check(&mut client, &[("exec", "EXECABORT..."), ("mget {hello} {foo}", "5 nil")]);
            }
        }
    }
    nodes[0].ok("set {hello}end 1");
    let mut replica = nodes[3].server.connect();
    nodes[3].wait("dbsize", |text| text == "Integer(2)");
    check(&mut replica, &[("readonly", "OK"), ("get {hello}", "5")]);
}

#[test]
fn an_error_that_a_script_returns_does_not_repeat_it() {
    let (_nodes, ports) = cluster(&[]);
    let mut client = connect(ports[0]);
    for (count, text) in
        ["CLUSTERDOWN The cluster is down", "MOVED 1 127.0.0.1:1"].into_iter().enumerate()
    {
        let script = "redis.call('incr',KEYS[1]) return redis.error_reply(ARGV[1])";
        let reply = client.call(&["eval", script, "1", "{foo}", text]);
        assert_eq!(reply.as_error().as_deref(), Some(text));
        check(&mut client, &[("get {foo}", &(count + 1).to_string())]);
    }
}

#[test]
fn a_script_without_declared_keys_runs_on_the_shard_of_its_first_key() {
    let (_nodes, ports) = cluster(&["--busy-reply-threshold", "60000"]);
    let mut count = 0;
    for delay in ["", "for i = 1, 3e6 do end "] {
        let script =
            format!("{delay}for _, key in ipairs(ARGV) do redis.call('incr', key) end return 1");
        for port in [ports[0], ports[2], ports[3]] {
            let mut client = connect(port);
            assert_eq!(client.call(&["eval", &script, "0", "{c}a", "{c}b"]).as_integer(), Some(1));
            let reply = client.call(&["eval", &script, "0", "{c}a", "{foo}"]);
            assert!(
                reply.as_error().is_some_and(|text| text.starts_with("CROSSSLOT")),
                "{reply:?}"
            );
            count += 1;
            check(&mut client, &[("mget {c}a {c}b {foo}", &format!("{count} {count} nil"))]);
        }
    }
}

/// During a switchover, the endpoint's routing table can still name the former primary.
#[test]
fn a_replica_sends_a_forwarded_script_without_keys_back() {
    let (nodes, _) = cluster(&[]);
    for (node, expected) in [(&nodes[0], "1"), (&nodes[3], "TRYAGAIN...")] {
        let mut link = node.server.connect();
        assert!(!link.call(&["client", "forwarder", "endpoint"]).is_error());
        check(&mut link, &[("eval return(1) 0", expected)]);
    }
}
