//! End-to-end tests against a minimal mock server.

use super::*;
use std::io::BufRead;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

/// Starts a mock server that responds to each RESP request with `reply`, and returns its port.
fn serve(reply: impl Fn(&str) -> Vec<u8> + Send + Sync + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        std::thread::scope(|scope| {
            for socket in listener.incoming() {
                let socket = socket.unwrap();
                let reply = &reply;
                scope.spawn(move || respond(&socket, reply));
            }
        });
    });
    port
}

fn respond(mut socket: &TcpStream, reply: &dyn Fn(&str) -> Vec<u8>) {
    let mut lines = io::BufReader::new(socket).lines();
    while let Some(Ok(head)) = lines.next() {
        let args = head.trim_start_matches('*').parse().unwrap_or(0);
        let mut next = || lines.next().and_then(Result::ok).unwrap_or_default();
        let args: Vec<String> = (0..args).map(|_| (next(), next()).1).collect();
        let reply = reply(&args.join(" "));
        if reply.is_empty() || socket.write_all(&reply).is_err() {
            return;
        }
    }
}

fn ok(_: &str) -> Vec<u8> {
    b"+OK\r\n".to_vec()
}

fn output(port: u16, line: &str) -> Result<String, String> {
    let line = format!("-p {port} {line}");
    let args: Vec<Vec<u8>> = line.split_whitespace().map(Into::into).collect();
    let Ok(Action::Run(options)) = options::parse(&args) else { panic!("options: {line}") };
    let mut out = Vec::new();
    run_all(&mut out, &options)?;
    let text = String::from_utf8(out).unwrap();
    // Drop the progress lines that were overwritten.
    let last = |line: &str| line.rsplit('\r').next().unwrap_or_default().to_owned();
    Ok(text.split('\n').map(last).collect::<Vec<_>>().join("\n"))
}

/// Replaces every number with `N`.
fn shape(text: &str) -> String {
    let mut out = String::new();
    for letter in text.chars() {
        if !letter.is_ascii_digit() && letter != '.' {
            out.push(letter);
        } else if !out.ends_with('N') {
            out.push('N');
        }
    }
    out
}

#[test]
fn every_form_of_output() {
    let port = serve(ok);
    let text = output(port, "-n 100 -c 3 -P 4 -q --threads 2 set k __rand_int__").unwrap();
    assert_eq!(
        shape(&text),
        "set k __rand_int__: N requests per second, p50=N msec\n".replace("50", "N")
    );
    let text = output(port, "-n 100 -t get,set --csv").unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0], report::csv_header(false));
    assert!(lines[1].starts_with("\"SET\",\"") && lines[2].starts_with("\"GET\",\""), "{text}");
    let text = output(port, "-n 10 -c 1 -P 4 -t get").unwrap();
    assert!(text.starts_with("====== GET ======\n  12 requests completed in 0."), "{text}");
    assert!(
        text.ends_with("\n\n") && text.contains("(cumulative count 12)\n\nSummary:\n"),
        "{text}"
    );
}

/// Returns the CLUSTER NODES reply for two primaries, of which the first owns slots 0 to `last`.
fn nodes(ports: [u16; 2], last: u16) -> Vec<u8> {
    let [first, second] = ports;
    let text = format!(
        "{a:a>40} 127.0.0.1:{first}@1 myself,master - 0 0 1 connected 0-{last}\n\
         {a:b>40} 127.0.0.1:{second}@1 master - 0 0 2 connected {}-16383\n\
         {a:c>40} 127.0.0.1:1@1 slave {a:a>40} 0 0 1 connected\n",
        last + 1,
        a = ""
    );
    format!("${}\r\n{text}\r\n", text.len()).into_bytes()
}

/// The first node gives up half of its slots and then redirects requests for them.
#[test]
fn a_cluster_is_measured_while_its_slots_move() {
    let ports = Arc::new(OnceLock::new());
    let node = |is_first: bool| {
        let ports = Arc::clone(&ports);
        let request_count = AtomicU64::new(0);
        serve(move |request| {
            let ports = *ports.get().unwrap();
            if request == "CLUSTER NODES" {
                let is_new = request_count.fetch_add(1, Ordering::Relaxed) > 0;
                return nodes(ports, if is_new { 4_000 } else { 8_000 });
            }
            let Some(key) = request.strip_prefix("GET ") else { return ok(request) };
            let slot = keyspace::Slot::of(key.as_bytes()).0;
            match (slot, is_first) {
                // Both nodes refuse it, because the clients of one can send all requests.
                _ if key == "foo" => b"-ERR refused\r\n".to_vec(),
                (..=4_000, true) | (4_001.., false) => ok(request),
                (..=8_000, true) => format!("-MOVED {slot} 127.0.0.1:{}\r\n", ports[1]).into(),
                _ => b"-ERR never here\r\n".to_vec(),
            }
        })
    };
    let both = [node(true), node(false)];
    ports.set(both).unwrap();
    let text = output(both[0], "--cluster -n 2000 -c 5 -t get").unwrap();
    let head =
        format!("Cluster has 2 master nodes:\n\nMaster 0: {:a>40} 127.0.0.1:{}\n", "", both[0]);
    assert!(text.starts_with(&head), "{text}");
    assert!(text.contains("  cluster mode: yes (2 masters)\n"), "{text}");
    assert!(text.contains("  multi-thread: yes\n  threads: 2\n"), "{text}");
    let text = output(both[0], "--cluster -n 20 -q nope").unwrap();
    assert!(text.contains("nope: "), "{text}");
    let text = output(both[0], "--cluster -n 200 -q GET foo").unwrap_err();
    assert!(text.trim().starts_with("Error from server 127.0.0.1:"), "{text}");
    let text = output(serve(|_| b"-ERR no cluster\r\n".to_vec()), "--cluster").unwrap_err();
    assert!(
        text.contains(" replied with error:\nERR no cluster\nFailed to fetch cluster"),
        "{text}"
    );
}

#[test]
fn reconnects_for_each_batch_and_replaces_placeholders() {
    let port = serve(|request| {
        assert!(request == "CLIENT TRACKING on" || !request.contains("__"), "{request}");
        b"+OK\r\n".to_vec()
    });
    let text = output(port, "-n 20 -c 2 -k 0 -r 9 --enable-tracking -q set k__rand_int__ __data__");
    assert!(text.unwrap().contains("requests per second"));
}

#[test]
fn a_proxy_may_close_the_connection_that_reads_the_settings() {
    let port =
        serve(|request| if request.starts_with("CONFIG") { Vec::new() } else { ok(request) });
    assert!(output(port, "-n 20 -q -t get").unwrap().contains("requests per second"));
}

#[test]
fn an_error_ends_the_run() {
    let refuses = |request: &str| match request {
        "get key:__rand_int__" | "nope" => b"-ERR no\r\n".to_vec(),
        _ => b"+OK\r\n".to_vec(),
    };
    let text = output(serve(refuses), "-n 100 --threads 3 -q nope").unwrap_err();
    assert_eq!(text.trim(), "Error from server: ERR no");
    let text = output(serve(|_| b"-NOAUTH no\r\n".to_vec()), "-q").unwrap_err();
    assert!(text.ends_with("replied with error:\nNOAUTH no"), "{text}");
    let free = ports::free(1).unwrap();
    let text = output(free, "-q").unwrap_err();
    assert_eq!(text, format!("Could not connect to Redis at 127.0.0.1:{free}: Connection refused"));
}

#[test]
fn idle_connections_that_are_refused_end_the_run() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let (first, _) = listener.accept().unwrap();
        // Serve the connection that reads the settings.
        std::thread::spawn(move || respond(&first, &ok));
        let (mut idle, _) = listener.accept().unwrap();
        idle.write_all(b"-ERR max number of clients reached\r\n").unwrap();
        let _ = listener.accept();
    });
    let text = output(port, "-I -c 1").unwrap_err();
    assert_eq!(text, "Error from server: ERR max number of clients reached");
}

#[test]
fn reports_server_cpu_time() {
    let port = serve(ok);
    let own = std::process::id();
    let text = output(port, &format!("-n 100 -q --cpu {own} ping")).unwrap();
    let expected = "ping: N requests per second, pN=N msec, server cpu=N usec, own cpu=N usec\n";
    assert_eq!(shape(&text), expected);
    let text = output(port, &format!("-n 100 --cpu {own} ping")).unwrap();
    assert!(
        text.contains("  cpu summary (usec per request):\n       server       own\n"),
        "{text}"
    );
}
