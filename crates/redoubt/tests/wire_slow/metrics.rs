//! The HTTP endpoints on `metrics-port`: access control and availability.

use crate::support::metrics::{GUEST, get, get_from, start};
use crate::support::server::{Server, ask};
use resp::value::Value;
use std::net::{TcpListener, TcpStream};

#[test]
fn metrics_are_served_at_the_client_limit() {
    let (server, port) = start(&[]);
    let mut client = server.connect();
    client.set("maxclients", "1");
    client.call(&["set", "key", "value"]);
    let (status, page) = get(port, "/metrics", "");
    assert_eq!(status, 200, "{page}");
    for line in ["redis_up 1", "redis_db_keys{db=\"db0\"} 1", "redis_config_maxclients 1"] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
    assert!(get(port, "/", "").1.contains("<title>Redoubt</title>"));
    assert_eq!(get(port, "/nothing", "").0, 404);
    // DNS rebinding: a foreign site whose name resolves to this server.
    assert_eq!(get_from("example.com", port, "/metrics", "").0, 403);
}

#[test]
fn a_server_starts_if_its_metrics_port_is_in_use() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let server = Server::start(&["--metrics-port", &port]);
    assert_eq!(server.connect().call(&["ping"]), Value::Simple(b"PONG".to_vec()));
}

#[test]
fn idle_connections_do_not_block_a_scrape() {
    let (_server, port) = start(&[]);
    let _idle: Vec<_> =
        (0..200).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    assert_eq!(get(port, "/metrics", "").0, 200);
}

#[test]
fn the_state_shows_why_a_primary_rejects_writes() {
    for (options, code) in [
        (&["--min-replicas-to-write", "1"][..], "NOREPLICAS"),
        (&["--maxmemory", "1"], "OOM"),
        (&["--save", "3600", "1"], "MISCONF"),
        (
            &["--cluster-enabled", "yes", "--cluster-port", &ports::free(1).unwrap().to_string()],
            "CLUSTERDOWN",
        ),
    ] {
        let (server, port) = start(options);
        let mut client = server.connect();
        if code == "MISCONF" {
            assert!(get(port, "/state", "").1.contains("\"rejects_writes\":null"));
            // The snapshot cannot replace a directory.
            std::fs::create_dir(server.dir.path().join("dump.rdb")).unwrap();
            client.call(&["bgsave"]);
            server.wait_for_info("rdb_bgsave_in_progress", 0);
        }
        let error = ask(&mut client, "set key value");
        assert!(error.starts_with(code), "{error}");
        let state = get(port, "/state", "").1;
        assert!(state.contains(&format!("\"rejects_writes\":\"{code} ")), "{state}");
        let counter = state.split_once(&format!("\"{code}\":"));
        assert!(counter.is_some_and(|(_, count)| !count.starts_with('0')), "{state}");
    }
}

#[test]
fn the_password_is_sent_only_to_replicas_that_log_in_as_masteruser() {
    let (server, port) = start(&["--requirepass", "secret", "--masteruser", "node"]);
    let mut admin = server.connect();
    ask(&mut admin, "auth secret");
    let mut replicas = Vec::new();
    for user in ["node", "backup"] {
        ask(&mut admin, &format!("acl setuser {user} on >pw +psync +replconf +ping"));
        let options =
            format!("--masteruser {user} --masterauth pw --replicaof 127.0.0.1 {}", server.port);
        replicas.push(Server::start(&options.split(' ').collect::<Vec<_>>()));
    }
    let untrusted = replicas[1].port;
    let mut forger = server.connect();
    ask(&mut forger, "auth backup pw");
    let forged = format!("x\r\nslave9:ip=127.0.0.1,port={untrusted}");
    forger.call(&["replconf", "ip-address", &forged]);
    forger.send(b"PSYNC ? -1\r\n");
    ask(&mut admin, "acl setuser guest on >secret ~* &* +@all");
    crate::support::server::wait_until(
        || ask(&mut admin, "info replication").contains("connected_slaves:3"),
        || "the replicas do not connect".into(),
    );
    // The replicas have no user `guest`, so they log every attempt.
    let has_password = |replica: &Server| {
        let log = replica.connect().call(&["acl", "log"]);
        let mut fields = log.as_array().unwrap().iter().flat_map(|entry| entry.as_array().unwrap());
        fields.any(|field| field.as_bytes() == Some(&b"guest"[..]))
    };
    for path in ["/findings", "/state", &format!("/keys?node=127.0.0.1:{untrusted}")] {
        let body = get(port, path, GUEST).1;
        assert!(body.contains("the password was not sent"), "{path}: {body}");
    }
    crate::support::server::wait_until(
        || has_password(&replicas[0]),
        || "the trusted replica is not queried".into(),
    );
    assert!(!has_password(&replicas[1]));
}

#[test]
fn the_console_links_only_to_trusted_replicas() {
    let (server, port) = start(&["--masteruser", "node"]);
    let replicas = ["node", "backup"].map(|user| {
        ask(&mut server.connect(), &format!("acl setuser {user} on >pw +psync +replconf +ping"));
        let options =
            format!("--masteruser {user} --masterauth pw --replicaof 127.0.0.1 {}", server.port);
        start(&options.split(' ').collect::<Vec<_>>())
    });
    server.wait_for_info("connected_slaves", 2);
    let has_link = |state: &str, port| state.contains(&format!("\"metrics_port\":{port}"));
    crate::support::server::wait_until(
        || {
            let state = get(port, "/state", "").1;
            assert!(!has_link(&state, replicas[1].1), "{state}");
            has_link(&state, replicas[0].1) && state.matches("\"role\":\"slave\"").count() == 2
        },
        || "the state omits a replica or its console".into(),
    );
}
