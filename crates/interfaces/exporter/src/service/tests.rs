//! Tests the endpoints against a mock server with canned replies.

use super::*;
use std::ffi::OsString;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread;

/// Starts a mock server and returns its address. Each request gets the RESP reply of the first entry that is a prefix
/// of it.
pub(crate) fn server(answers: Vec<(String, String)>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let answers = answers.clone();
            thread::spawn(move || {
                let mut input = Vec::new();
                let mut decoder = resp::Decoder::new();
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = stream.read(&mut bytes) {
                    input.extend_from_slice(&bytes[..count]);
                    while let Some((request, taken)) = decoder.decode(&input).unwrap() {
                        input.drain(..taken);
                        let words = request.as_array().unwrap().iter();
                        let words: Vec<_> = words.filter_map(resp::Value::as_text).collect();
                        let line = words.join(" ");
                        let found =
                            answers.iter().find(|(name, _)| line.starts_with(name.as_str()));
                        let reply =
                            found.map_or("-ERR unknown command\r\n", |(_, reply)| reply.as_str());
                        if stream.write_all(reply.as_bytes()).is_err() {
                            return;
                        }
                    }
                }
            });
        }
    });
    address
}

fn listed(answers: &[(&str, &str)]) -> SocketAddr {
    server(answers.iter().map(|(name, reply)| ((*name).into(), (*reply).into())).collect())
}

fn service(words: &[&str]) -> Service {
    let words: Vec<OsString> = words.iter().map(OsString::from).collect();
    match options::parse("exporter", &words, &|_| None).unwrap() {
        options::Action::Serve(options) => Service::new(*options),
        options::Action::Version => panic!("{words:?}"),
    }
}

fn get(service: &Service, path: &str, query: &[(&str, &str)]) -> (u16, String) {
    let response = service.answer(&request(path, query));
    (response.status, response.body)
}

fn request(path: &str, query: &[(&str, &str)]) -> Request {
    Request {
        method: "GET".into(),
        path: path.into(),
        query: query.iter().map(|(a, b)| ((*a).into(), (*b).into())).collect(),
        login: None,
        host: String::new(),
        peer: SocketAddr::from(([127, 0, 0, 1], 1)),
    }
}

const INFO: (&str, &str) = ("INFO ALL", "$23\r\n# Memory\r\nused_memory:7\r\n");

#[test]
fn server_that_supports_only_info_is_up() {
    let address = listed(&[INFO]);
    let service = service(&[&format!("--redis.addr={address}"), "--group=g"]);
    let (status, page) = get(&service, "/metrics", &[]);
    assert_eq!(status, 200);
    for line in [
        "redis_up{group=\"g\"} 1",
        "redis_memory_used_bytes{group=\"g\"} 7",
        "redis_exporter_last_scrape_error{err=\"\",group=\"g\"} 0",
        "redis_exporter_scrape_duration_seconds_count{group=\"g\"} 1",
        "# TYPE process_open_fds gauge",
    ] {
        assert!(page.contains(line), "{line} is not in\n{page}");
    }
}

#[test]
fn unreachable_target_is_down_and_reports_the_cause() {
    let gone = format!("127.0.0.1:{}", ports::free(1).unwrap());
    let service = service(&["--redis.addr="]);
    let (status, page) = get(&service, "/scrape", &[("target", &gone)]);
    assert_eq!(status, 200);
    assert!(page.contains("redis_up 0") && page.contains("refused"), "{page}");
    assert!(!get(&service, "/metrics", &[]).1.contains("redis_up"));
}

#[test]
fn invalid_targets_are_rejected() {
    let service = service(&["--redis.addr="]);
    for query in [
        &[][..],
        &[("target", "redis://h:x")],
        &[("target", "127.0.0.1:1"), ("check_keys", "dbx=a")],
    ] {
        assert_eq!(get(&service, "/scrape", query).0, 400, "{query:?}");
    }
    assert!(get(&service, "/metrics", &[]).1.contains("target_scrape_request_errors_total 3"));
    let closed = self::service(&["--disable-scrape-endpoint"]);
    assert_eq!(get(&closed, "/scrape", &[("target", "127.0.0.1:1")]).0, 404);
}

#[test]
fn target_passwords_come_from_a_reloadable_file() {
    let address = listed(&[("AUTH u secret", "+OK\r\n"), ("AUTH", "-WRONGPASS no\r\n"), INFO]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "{}").unwrap();
    let path = file.path().display();
    let service = service(&["--redis.addr=", &format!("--redis.password-file={path}")]);
    let target = format!("redis://u:ignored@{address}");
    let known = format!("{{\"redis://u@{address}\": \"secret\"}}");
    std::fs::write(file.path(), known).unwrap();
    assert_eq!(get(&service, "/-/reload", &[]), (200, "ok".into()));
    let page = get(&service, "/scrape", &[("target", &target)]).1;
    assert!(page.contains("redis_up 1"), "{page}");
    std::fs::write(file.path(), "no").unwrap();
    assert_eq!(get(&service, "/-/reload", &[]).0, 500);
}

#[test]
fn the_password_option_is_sent_only_to_configured_targets() {
    // These servers are down for a client that sends the password, and up for any other.
    let detector = || listed(&[("AUTH secret", "-ERR password received\r\n"), INFO]).to_string();
    let node = detector();
    let other = detector();
    let nodes = format!("a {node}@17 master - 0 0 1 x\n");
    let nodes = format!("${}\r\n{nodes}\r\n", nodes.len());
    let seed = listed(&[("AUTH", "+OK\r\n"), ("CLUSTER NODES", &nodes)]);
    let at_node = format!("--redis.addr={node}");
    let at_seed = format!("--redis.addr={seed}");
    let only_node = format!("--redis.password-targets=unused:1, {node}");
    for (options, target, is_sent) in [
        (vec![&*at_node], &node, true),
        (vec![&at_node], &other, false),
        (vec![&format!("--redis.addr=rediss://{node}")], &node, false),
        (vec![&at_seed], &node, false),
        (vec![&at_seed, "--is-cluster"], &node, true),
        (vec![&at_seed, "--is-cluster"], &other, false),
        (vec![&at_seed, "--redis.password-targets=127.0.0.1:*"], &other, true),
        (vec!["--redis.addr=", &only_node], &node, true),
        (vec!["--redis.addr=", &only_node], &other, false),
        (vec!["--redis.addr="], &other, true),
    ] {
        let service = service(&[&options[..], &["--redis.password=secret"]].concat());
        let page = get(&service, "/scrape", &[("target", target)]).1;
        assert_eq!(page.contains("password received"), is_sent, "{options:?} {target}\n{page}");
        assert_eq!(page.contains("redis_up 1"), !is_sent, "{options:?} {target}\n{page}");
    }
}

#[test]
fn nodes_are_listed_for_prometheus() {
    let address = listed(&[("CLUSTER NODES", "$33\r\na 10.0.0.1:7@17 master - 0 0 1 x\n\r\n")]);
    let service = service(&["--is-cluster", &format!("--redis.addr={address}")]);
    let (status, text) = get(&service, "/discover-cluster-nodes", &[]);
    let found: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(status, 200);
    let expected = serde_json::json!([{"targets": ["redis://10.0.0.1:7"], "labels": {}}]);
    assert_eq!(found, expected);
    assert_eq!(get(&self::service(&[]), "/discover-cluster-nodes", &[]).0, 400);
}

#[test]
fn basic_authentication_is_enforced() {
    let hash = bcrypt::hash("p", 4).unwrap();
    for password in
        ["--basic-auth-password=p".to_owned(), format!("--basic-auth-hash-password={hash}")]
    {
        let service = service(&["--redis.addr=", "--basic-auth-username=u", &password]);
        for (login, status) in [(None, 401), (Some(("u", "q")), 401), (Some(("u", "p")), 200)] {
            let login = login.map(|(user, password)| (user.to_owned(), password.to_owned()));
            let request = Request { login, ..request("/health", &[]) };
            assert_eq!(service.answer(&request).status, status, "{password}");
        }
    }
}
