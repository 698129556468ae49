//! Tests that scripts return the same replies as in Redis 7.0.15, using the tables in `programs/`.

#![allow(clippy::unwrap_used, reason = "a failed setup should fail the test")]

#[allow(dead_code, reason = "each test uses some of it")]
mod mock;
#[path = "programs/table.rs"]
mod table;

use mock::Mock;
use resp::{Protocol, Writer};
use scripting::{Libraries, Options, Scripts};
use table::{Case, Table};

const OPTIONS: Options = Options { memory_bytes: 64 << 20, seed: 1, version: "8.8.0" };

/// Returns the escaped reply that `write` produces in `protocol`.
fn written(protocol: Protocol, write: impl FnOnce(&mut Writer<'_>)) -> String {
    let mut out = Vec::new();
    write(&mut Writer::new(&mut out, protocol));
    out.escape_ascii().to_string()
}

/// Splits the arguments of a call, after the key count, into keys and other arguments.
fn split_keys(arguments: &[String]) -> (Vec<&[u8]>, Vec<&[u8]>) {
    let count: usize = arguments[0].parse().unwrap();
    let mut keys: Vec<&[u8]> = arguments[1..].iter().map(String::as_bytes).collect();
    let args = keys.split_off(count);
    (keys, args)
}

/// Returns the reply of a script. All scripts share one Lua state, so leaked state is detected.
fn script(scripts: &mut Scripts, case: &Case, protocol: Protocol) -> Vec<String> {
    let none = ["0".to_owned()];
    let (keys, args) = split_keys(case.calls.first().map_or(&none[..], |arguments| arguments));
    let reply = written(protocol, |out| match scripts.load(case.program.as_bytes()) {
        Ok(sha) => {
            scripts.run(&sha, &keys, &args, &mut Mock::default(), out).unwrap();
        }
        Err(error) => out.error(format!("ERR {error}")),
    });
    vec![reply]
}

/// Returns the reply of loading a library, followed by the replies of its functions.
fn library(libraries: &mut Libraries, case: &Case, protocol: Protocol) -> Vec<String> {
    let mut host = Mock::default();
    libraries.clear();
    let load =
        written(protocol, |out| match libraries.load(case.program.as_bytes(), false, &mut host) {
            Ok(name) => out.bulk(name),
            Err(error) => out.error(format!("ERR {error}")),
        });
    let call = |arguments: &Vec<String>| {
        let (keys, args) = split_keys(&arguments[1..]);
        written(protocol, |out| {
            if libraries.call(arguments[0].as_bytes(), &keys, &args, &mut host, out).is_none() {
                out.error("ERR Function not found");
            }
        })
    };
    [load].into_iter().chain(case.calls.iter().map(call)).collect()
}

fn check(name: &str, text: &str, mut answer: impl FnMut(&Case, Protocol) -> Vec<String>) {
    let mut wrong = Vec::new();
    let table = Table::read(text);
    assert_eq!(table.write(), text, "{name} is not as `cargo xtask programs` writes it");
    for case in table.cases {
        let resp2 = answer(&case, Protocol::Resp2);
        let resp3 = answer(&case, Protocol::Resp3);
        let actual: Vec<_> =
            resp2.into_iter().zip(resp3).map(|(two, three)| [two, three]).collect();
        if (actual == case.replies) != case.difference.is_none() {
            wrong.push(format!(
                "{}\n  Redoubt {actual:?}\n  Redis   {:?}",
                case.program, case.replies
            ));
        }
    }
    assert!(wrong.is_empty(), "{name}: {} differ\n{}", wrong.len(), wrong.join("\n"));
}

/// The expected texts are those of Redis 8.8 and Valkey 9.1.
#[test]
fn numbers_become_arguments_in_their_shortest_form() {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    for (number, text) in [
        ("0.1", "0.1"),
        ("1/3", "0.3333333333333333"),
        ("1e17", "100000000000000000"),
        ("2^62", "4611686018427387904"),
        ("5e18", "5e+18"),
        ("-2^63", "-9223372036854776000"),
        ("1e-5", "0.00001"),
        ("5e-324", "5e-324"),
        ("-0", "0"),
        ("-1/0", "-inf"),
    ] {
        let program = format!("redis.call('SET', 0.5, {number}) return redis.call('GET', '0.5')");
        let reply = script(&mut scripts, &Case { program, ..Case::default() }, Protocol::Resp2);
        assert_eq!(reply, [written(Protocol::Resp2, |out| out.bulk(text))], "{number}");
    }
}

macro_rules! tables {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            let mut scripts = Scripts::new(OPTIONS).unwrap();
            let text = include_str!(concat!("programs/", stringify!($name), ".txt"));
            check(stringify!($name), text, |case, protocol| script(&mut scripts, case, protocol));
        }
    )*};
}

tables! { results errors redis sandbox cjson cmsgpack structs bit }

#[test]
fn libraries() {
    let mut libraries = Libraries::new(OPTIONS).unwrap();
    let text = include_str!("programs/libraries.txt");
    check("libraries", text, |case, protocol| library(&mut libraries, case, protocol));
}
