//! `cargo xtask programs`: checks the expected replies in the Lua test tables of `scripting` and `redoubt` against
//! Redis 8.8.
//!
//! The tests of those crates compare with the tables, so they do not need Redis. This task verifies or regenerates the
//! tables.

#[path = "../../../redoubt/tests/programs/asked.rs"]
mod asked;
#[path = "../../../server/scripting/tests/programs/table.rs"]
mod table;

use client::{Address, Client};
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::setup::peers::Peer;
use harness::verdicts::Verdicts;
use harness::workspace;
use std::fs;
use std::path::Path;
use std::time::Duration;
use table::Table;

/// The reply timeout.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of the replies to one script.
const BYTES_MAX: usize = 1 << 24;

/// The directories of the tables.
const DIRECTORIES: [&str; 2] =
    ["crates/server/scripting/tests/programs", "crates/redoubt/tests/programs"];

/// Runs the task.
///
/// # Errors
/// Returns an error if Redis is unavailable or a table differs from its replies.
pub fn task(write: bool) -> Outcome {
    let mut verdicts = Verdicts::default();
    verdicts.outcome("programs: the tables match Redis", compare(write));
    verdicts.finish()
}

/// Compares every table with the replies of Redis, or rewrites it.
fn compare(write: bool) -> Outcome {
    let directory = workspace::scratch("programs")?;
    let redis = Node::server(&Peer::Redis8.program()?, &directory, ports::free(1)?, &[])?;
    let address = Address::tcp("127.0.0.1", redis.port);
    for directory in DIRECTORIES {
        for entry in fs::read_dir(workspace::root().join(directory))?.flatten() {
            let path = entry.path();
            if path.extension().is_some_and(|extension| extension == "txt") {
                compare_table(&address, &path, write)?;
            }
        }
    }
    Ok(())
}

fn compare_table(address: &Address, path: &Path, write: bool) -> Outcome {
    let text = fs::read_to_string(path)?;
    let mut table = Table::read(&text);
    let are_libraries =
        path.file_stem().is_some_and(|name| asked::has_libraries(&name.to_string_lossy()));
    for case in &mut table.cases {
        let query = |protocol| {
            asked::replies(case, are_libraries, protocol, |bytes| -> Outcome<Vec<u8>> {
                let mut client = Client::connect(address, REPLY_TIMEOUT)?;
                client.send_raw(bytes)?;
                Ok(client.read_until_closed(BYTES_MAX)?)
            })
        };
        let during = || format!("{}: {}", workspace::name_of(path), case.program);
        let resp2 = query("2").during(during)?;
        let resp3 = query("3").during(during)?;
        case.replies = resp2.into_iter().zip(resp3).map(|(resp2, resp3)| [resp2, resp3]).collect();
    }
    let asked = table.write();
    if write {
        return Ok(fs::write(path, asked)?);
    }
    ensure(asked == text, || {
        format!("{} differs from the replies of Redis", workspace::name_of(path))
    })
}
