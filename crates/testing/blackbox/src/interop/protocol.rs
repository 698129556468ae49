//! Tests the wire protocol: malformed requests, limits before authentication, Pub/Sub and Unix sockets. The reply
//! bytes, and the closing of the connection, must match Redis.

use super::CaseContext;
use client::{Address, Client};
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wire::shown;
use std::time::Duration;

/// The reply timeout.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of reply bytes that are compared.
const BYTES_MAX: usize = 1 << 20;

/// Requests that make the server close the connection, or that end with QUIT.
const REQUESTS: [&str; 32] = [
    "*a\r\n",
    "*\r\nQUIT\r\n",
    "*-1\r\nQUIT\r\n",
    "*0\r\nQUIT\r\n",
    "*2147483648\r\n",
    "*1\r\nPING\r\n",
    "*1\r\n:1\r\n",
    "*1\r\n$a\r\n",
    "*1\r\n$-1\r\n",
    "*1\r\n$\r\n",
    "*1\r\n$536870913\r\n",
    "*1\r\n$99999999999999999999\r\n",
    "*1\r\n$4\r\nPINGxxQUIT\r\n",
    "*1\r\n$04\r\nPING\r\nQUIT\r\n",
    "*01\r\n$4\r\nPING\r\nQUIT\r\n",
    "*+1\r\n$4\r\nPING\r\nQUIT\r\n",
    "* 1\r\n$4\r\nPING\r\nQUIT\r\n",
    "PING\r\nQUIT\r\n",
    "PING\nQUIT\n",
    "  PING   \"a b\"  \r\nQUIT\r\n",
    "\r\n\r\nPING\r\nQUIT\r\n",
    "ECHO 'single quoted'\r\nQUIT\r\n",
    "ECHO \"\\x41\\n\\t\"\r\nQUIT\r\n",
    "ECHO \"unbalanced\r\n",
    "ECHO 'unbalanced\r\n",
    "ECHO \"a\"b\r\n",
    "SET a\r\nNONSENSE a\r\nQUIT\r\n",
    "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$0\r\n\r\n*2\r\n$3\r\nGET\r\n$1\r\na\r\nQUIT\r\n",
    "*2\r\n$4\r\nECHO\r\n$6\r\na\r\nb\r\n\r\nQUIT\r\n",
    "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "POST / HTTP/1.1\r\n\r\n",
    "QUIT\r\nPING\r\n",
];

/// Requests of an unauthenticated client.
const UNAUTHENTICATED: [&str; 6] = [
    "*11\r\n",
    "*10\r\n$16385\r\n",
    "*2\r\n$4\r\nAUTH\r\n$16385\r\n",
    "*1\r\n$4\r\nPING\r\nQUIT\r\n",
    "*2\r\n$4\r\nAUTH\r\n$5\r\nwrong\r\nQUIT\r\n",
    "*2\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n*1\r\n$4\r\nPING\r\nQUIT\r\n",
];

fn both(context: &CaseContext, settings: &[String]) -> Outcome<[Node; 2]> {
    let server = |program: &Program, name: &str| {
        Node::server(program, &context.directory.join(name), ports::free(1)?, settings)
    };
    Ok([server(&context.redoubt, "redoubt")?, server(&context.redis, "redis")?])
}

fn answer(address: &Address, request: &[u8]) -> Outcome<String> {
    let mut client = Client::connect(address, REPLY_TIMEOUT)?;
    client.send_raw(request)?;
    let bytes = client.read_until_closed(BYTES_MAX)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn compare(nodes: &[Node; 2], request: &[u8]) -> Outcome {
    let shown: String = String::from_utf8_lossy(request).chars().take(60).collect();
    let [redoubt, redis] = nodes;
    let query = |node: &Node| answer(&Address::tcp("127.0.0.1", node.port), request);
    let theirs = query(redis).during(|| format!("{shown:?}: Redis"))?;
    let here = query(redoubt).during(|| format!("{shown:?}"))?;
    ensure(here == theirs, || format!("{shown:?}: {here:?} against {theirs:?}"))
}

/// Compares the replies to malformed, unusual and unauthenticated requests.
pub fn requests(context: &CaseContext) -> Outcome {
    let nodes = both(context, &[])?;
    for request in REQUESTS {
        compare(&nodes, request.as_bytes())?;
    }
    let endless = vec![b'x'; 70_000];
    compare(&nodes, &endless)?;
    let digits = [&b"*"[..], &vec![b'1'; 70_000]].concat();
    compare(&nodes, &digits)?;
    let nodes = both(
        &CaseContext { directory: context.directory.join("password"), ..context.clone() },
        &["requirepass secret".to_owned()],
    )?;
    for request in UNAUTHENTICATED {
        compare(&nodes, request.as_bytes())?;
    }
    Ok(())
}

/// Checks that a long pipeline produces the same replies when it is sent in chunks of various sizes.
pub fn pieces(context: &CaseContext) -> Outcome {
    let [redoubt, _] = both(context, &[])?;
    let address = Address::tcp("127.0.0.1", redoubt.port);
    let mut request = Vec::new();
    for number in 0..500 {
        let value = "v".repeat(number * 7 % 300);
        resp::command_into(&mut request, &["SET", &format!("key:{number}"), &value]);
        resp::command_into(&mut request, &["GET", &format!("key:{number}")]);
    }
    request.extend_from_slice(b"QUIT\r\n");
    let expected = answer(&address, &request)?;
    ensure(expected.len() > 50_000, || format!("{} bytes came back", expected.len()))?;
    for size in [1, 7, 1000, 16_384] {
        let mut client = Client::connect(&address, REPLY_TIMEOUT)?;
        request.chunks(size).try_for_each(|piece| client.send_raw(piece))?;
        let bytes = client.read_until_closed(BYTES_MAX)?;
        ensure(bytes == expected.as_bytes(), || {
            format!("the replies differ with chunks of {size} bytes")
        })?;
    }
    Ok(())
}

/// Compares Pub/Sub with channel and pattern subscriptions, in RESP2 and RESP3.
pub fn publish(context: &CaseContext) -> Outcome {
    let nodes = both(context, &[])?;
    let execute = |node: &Node| -> Outcome<Vec<resp::Value>> {
        let address = Address::tcp("127.0.0.1", node.port);
        let mut publisher = Client::connect(&address, REPLY_TIMEOUT)?;
        let mut seen = Vec::new();
        for protocol in ["2", "3"] {
            let mut subscriber = Client::connect(&address, REPLY_TIMEOUT)?;
            subscriber.call(&["HELLO", protocol])?;
            subscriber.send(&["SUBSCRIBE", "news", "other"])?;
            subscriber.send(&["PSUBSCRIBE", "n*", "?thing"])?;
            for _ in 0..4 {
                seen.push(subscriber.receive_next()?);
            }
            for (channel, text) in [("news", "one"), ("none", "two"), ("nobody hears", "three")] {
                seen.push(publisher.call(&["PUBLISH", channel, text])?);
            }
            for _ in 0..4 {
                seen.push(subscriber.receive_next()?);
            }
            seen.push(publisher.call(&["PUBSUB", "NUMSUB", "news", "none"])?);
            seen.push(publisher.call(&["PUBSUB", "NUMPAT"])?);
            subscriber.send(&["UNSUBSCRIBE", "news"])?;
            subscriber.send(&["PUNSUBSCRIBE", "n*"])?;
            seen.push(subscriber.receive_next()?);
        }
        Ok(seen)
    };
    let here = execute(&nodes[0])?;
    let there = execute(&nodes[1])?;
    for (number, (redoubt, redis)) in here.iter().zip(&there).enumerate() {
        ensure(redoubt == redis, || {
            format!("message {number}: {} against {}", shown(redoubt), shown(redis))
        })?;
    }
    Ok(())
}

/// Checks that a Unix socket works, and that a client beyond `maxclients` receives an error.
pub fn sockets(context: &CaseContext) -> Outcome {
    let path = context.directory.join("socket");
    let settings = [format!("unixsocket {}", path.display()), "maxclients 2".to_owned()];
    let node = Node::server(
        &context.redoubt,
        &context.directory.join("redoubt"),
        ports::free(1)?,
        &settings,
    )?;
    let output = answer(&Address::Unix(path), b"PING\r\nQUIT\r\n")?;
    ensure(output == "+PONG\r\n+OK\r\n", || format!("over the socket: {output:?}"))?;
    let address = Address::tcp("127.0.0.1", node.port);
    let mut held = Vec::new();
    for _ in 0..2 {
        let mut client = Client::connect(&address, REPLY_TIMEOUT)?;
        client.call(&["PING"])?;
        held.push(client);
    }
    let mut third = Client::connect(&address, REPLY_TIMEOUT)?;
    let bytes = third.read_until_closed(BYTES_MAX)?;
    let output = String::from_utf8_lossy(&bytes).into_owned();
    ensure(output == "-ERR max number of clients reached\r\n", || {
        format!("the third client: {output:?}")
    })
}
