//! The console's downloads and largest keys, with values that are large for their server.

use crate::support::metrics::{get, start};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

/// More than the socket buffers hold.
const LARGE_BYTES: usize = 48 << 20;

/// Starts the download of a string of `LARGE_BYTES` at the key `a`, and returns the stream at the start of the body.
fn start_download(port: u16) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(b"GET /download?key=61 HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).unwrap() > 0, "closed after {head:?}");
    }
    assert!(head.contains(&format!("Content-Length: {LARGE_BYTES}\r\n")), "{head}");
    reader
}

#[test]
fn a_download_neither_copies_a_string_nor_sees_later_writes() {
    let (server, port) = start(&[]);
    let mut client = server.connect();
    client.call(&["set", "a", &"x".repeat(LARGE_BYTES)]);
    let before = server.info("used_memory");
    let downloads = [start_download(port), start_download(port)];
    let growth = server.info("used_memory").saturating_sub(before);
    assert!(growth < LARGE_BYTES as u64 / 4, "{growth} bytes");
    client.call(&["setrange", "a", &(LARGE_BYTES - 1).to_string(), "y"]);
    client.call(&["del", "a"]);
    for mut download in downloads {
        let mut body = String::new();
        download.read_to_string(&mut body).unwrap();
        assert!(body == "x".repeat(LARGE_BYTES), "{} bytes", body.len());
    }
    assert_eq!(get(port, "/download?key=61", ""), (503, "The key does not exist.\n".to_owned()));
}

#[test]
fn a_download_that_loses_its_node_is_shorter_than_announced() {
    let (server, port) = start(&[]);
    let mut client = server.connect();
    client.call(&["set", "a", &"x".repeat(LARGE_BYTES)]);
    let mut download = start_download(port);
    client.call(&["client", "kill", "type", "normal"]);
    assert!(download.read_to_end(&mut Vec::new()).unwrap() < LARGE_BYTES);
}

#[test]
fn a_full_cache_refuses_a_download_instead_of_evicting() {
    let (server, port) = start(&["--maxmemory-policy", "allkeys-lru"]);
    let mut client = server.connect();
    for _ in 0..200 {
        client.call(&["rpush", "a", &"x".repeat(100_000)]);
    }
    let limit = server.info("used_memory_process") + (40 << 20);
    client.set("maxmemory-process", &limit.to_string());
    let (status, text) = get(port, "/download?key=61", "");
    assert!(status == 503 && text.contains("MB of free memory"), "{status}");
    assert_eq!(server.info("evicted_keys"), 0);
}

#[test]
fn the_largest_keys_are_not_loaded_from_tiered_storage() {
    let (server, port) =
        start(&["--storage-provider", "flash", "tier", "1", "--maxmemory", "20mb"]);
    let mut client = server.connect();
    for key in 0..300 {
        client.call(&["set", &key.to_string(), &"x".repeat(100_000)]);
    }
    server.wait_for_info_that("tier_keys", |keys| keys > 0);
    let (status, text) = get(port, "/largest", "");
    assert!(status == 503 && text.contains("tiered storage"), "{text}");
    assert_eq!(server.info("tier_loaded_values"), 0);
}

#[test]
fn a_page_of_large_elements_is_short_or_refused() {
    let (server, port) = start(&[]);
    let mut client = server.connect();
    for _ in 0..20 {
        client.call(&["rpush", "a", &"x".repeat(400_000)]);
    }
    let page: serde_json::Value = serde_json::from_str(&get(port, "/value?key=61", "").1).unwrap();
    assert_eq!(page["rows"].as_array().unwrap().len(), 2);
    assert_eq!(page["cursor"], "32", "the index 2 in hexadecimal");
    client.call(&["lpush", "a", &"x".repeat(5_000_000)]);
    let (status, text) = get(port, "/value?key=61", "");
    assert!(status == 503 && text.contains("Download the value"), "{status}");
}
