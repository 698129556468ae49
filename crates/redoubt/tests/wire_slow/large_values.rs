//! Large strings, which are stored in the buffer of their request and sent from the keyspace.

use crate::support::server::{Server, request};
use base::random::Random;
use resp::value::Value;

fn text(random: &mut Random, len: usize) -> String {
    let word = format!("{:x}.", random.below(u64::MAX));
    word.repeat(len / word.len() + 1)[..len].to_owned()
}

fn bulk(text: &str) -> Vec<u8> {
    format!("${}\r\n{text}\r\n", text.len()).into_bytes()
}

/// All requests are sent before the first reply is read, so values change while their replies are pending.
#[test]
fn pipelined_replies_have_the_value_of_their_time() {
    let server = Server::start(&[]);
    let mut random = Random::from_seed(42);
    let mut client = server.connect();
    let mut value = String::new();
    assert_eq!(client.call(&["set", "k", ""]), Value::Simple("OK".into()));
    for round in 0..40 {
        let mut replies = Vec::new();
        for _ in 0..=round % 8 {
            let len =
                [10, 32_767, 32_768, 100_000, 1 << 20][usize::try_from(random.below(5)).unwrap()];
            let new = text(&mut random, len);
            match random.below(6) {
                0 => client.send(&request(&["set", "k", &new])),
                1 => client.send(&request(&["set", "k", &new, "ex", "1000"])),
                2 => client.send(&request(&["mset", "other", "1", "k", &new])),
                choice => {
                    let change = request(&["append", "k", &new[..10]]);
                    let tail = &new[..10];
                    client.send(
                        &[request(&["get", "k"]).repeat(usize::try_from(choice).unwrap()), change]
                            .concat(),
                    );
                    replies.push(bulk(&value).repeat(usize::try_from(choice).unwrap()));
                    value += tail;
                    replies.push(format!(":{}\r\n", value.len()).into_bytes());
                    continue;
                }
            }
            value = new;
            client.send(&request(&["get", "k"]));
            replies.push(b"+OK\r\n".to_vec());
            replies.push(bulk(&value));
        }
        for reply in replies {
            client.expect(&reply);
        }
    }
}

#[test]
fn a_large_value_is_complete_wherever_its_reply_goes() {
    let server = Server::start(&[]);
    let value = text(&mut Random::from_seed(1), 200_000);
    let mut client = server.connect();
    client.call(&["set", "k", &value]);
    let length = client.call(&["eval", "return #redis.call('get', KEYS[1])", "1", "k"]);
    assert_eq!(length, Value::Integer(200_000));
    client.send(b"multi\r\nget k\r\nget k\r\nexec\r\nclient reply skip\r\nget k\r\nping\r\n");
    client.expect(
        &[b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n", &*bulk(&value).repeat(2), b"+PONG\r\n"].concat(),
    );
    client.set("commandlog-reply-larger-than", "200000");
    client.send(b"get k\r\ncommandlog len large-reply\r\nquit\r\n");
    assert!(client.rest() == [&*bulk(&value), b":1\r\n+OK\r\n"].concat());
}

#[test]
fn pending_replies_share_the_memory_of_their_value() {
    let server = Server::start(&[]);
    let value = "v".repeat(4_000_000);
    let mut client = server.connect();
    client.call(&["set", "k", &value]);
    let before = server.info("used_memory");
    client.send(&[b"get k\r\n".repeat(50), b"del k\r\n".to_vec()].concat());
    let mut other = server.connect();
    crate::support::server::wait_until(
        || other.call(&["exists", "k"]) == Value::Integer(0),
        || "no DEL".into(),
    );
    assert!(server.info("used_memory") < before + 20_000_000);
    let reply = bulk(&value);
    (0..50).for_each(|_| client.expect(&reply));
}
