//! Lua scripts and functions over a socket: the replies must match those of Redis 7.0.15, as recorded in the tables of
//! this crate and of `scripting`.

#[path = "../programs/asked.rs"]
mod asked;
#[path = "../../../server/scripting/tests/programs/table.rs"]
mod table;

use crate::support::server::{Server, ask, request, wait_until};
use resp::DecodeError;
use std::fs;
use std::path::Path;
use table::{Case, Table};

/// The directories that contain the tables.
const DIRECTORIES: [&str; 2] = ["tests/programs", "../server/scripting/tests/programs"];
/// Identifies the cases that read the server version, which differs from the version in the tables.
const VERSION: &str = "REDIS_VERSION,";

#[test]
fn script_replies_match_redis() {
    let server = Server::start(&[]);
    let ask = |case: &Case, is_library: bool, protocol: &str| {
        let exchange = |bytes: &[u8]| Ok::<_, DecodeError>(server.connect().raw(bytes));
        asked::replies(case, is_library, protocol, exchange).unwrap()
    };
    let mut asked = 0;
    let mut wrong = Vec::new();
    for directory in
        DIRECTORIES.map(|directory| Path::new(env!("CARGO_MANIFEST_DIR")).join(directory))
    {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            if path.extension().is_none_or(|extension| extension != "txt") {
                continue;
            }
            let is_library = asked::has_libraries(&path.file_stem().unwrap().to_string_lossy());
            let text = fs::read_to_string(&path).unwrap();
            let table = Table::read(&text);
            assert_eq!(table.write(), text, "not as `cargo xtask programs` writes it");
            for case in table.cases.iter().filter(|case| !case.program.contains(VERSION)) {
                let resp2 = ask(case, is_library, "2");
                let resp3 = ask(case, is_library, "3");
                let actual: Vec<_> = resp2.into_iter().zip(resp3).map(|(a, b)| [a, b]).collect();
                asked += 1;
                if (actual == case.replies) != case.difference.is_none() {
                    let program = &case.program;
                    let expected = &case.replies;
                    wrong.push(format!("{program}\n  Redoubt {actual:?}\n  Redis   {expected:?}"));
                }
            }
        }
    }
    assert!(asked > 1_000, "only {asked} programs were found");
    assert!(wrong.is_empty(), "{} differ\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn a_busy_script_aborts_a_transaction_that_watches_a_key() {
    let server = Server::start(&["--busy-reply-threshold", "10", "--busy-reply-to-all", "no"]);
    let mut client = server.connect();
    let mut runner = server.connect();
    for line in ["watch k", "multi", "incr k"] {
        ask(&mut client, line);
    }
    runner.send(&request(&["eval", "while true do end", "1", "k"]));
    let get = || ask(&mut server.connect(), "get k");
    wait_until(|| get().starts_with("BUSY"), get);
    assert!(
        ask(&mut client, "exec").starts_with("EXECABORT Transaction discarded because of: BUSY")
    );
    assert_eq!(ask(&mut client, "script kill"), "OK");
}
