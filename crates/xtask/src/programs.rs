//! `cargo xtask programs`: what stock answers to the Lua programs in the tables of `scripting` and `redoubt`.
//!
//! The tests of these crates compare with the tables, which need no stock; this task compares the tables with stock,
//! or writes them.

#[path = "../../redoubt/tests/programs/asked.rs"]
mod asked;
#[path = "../../scripting/tests/programs/table.rs"]
mod table;

use crate::arguments::Arguments;
use crate::failure::{Outcome, ensure};
use crate::node::Node;
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::workspace;
use std::fs;
use std::path::Path;
use std::time::Duration;
use table::Table;
use wireclient::{Address, Client};

/// How long an answer may take.
const ANSWER: Duration = Duration::from_secs(30);
/// The most bytes of a program's answers.
const BYTES_MAX: usize = 1 << 24;

/// Where tables are.
const FOLDERS: [&str; 2] = ["crates/scripting/tests/programs", "crates/redoubt/tests/programs"];

/// Runs the task.
///
/// # Errors
/// When stock cannot be had, or a table is not what it answers.
pub fn task(mut arguments: Arguments) -> Outcome {
    let write = arguments.flag("--write");
    arguments.finish()?;
    let mut verdicts = Verdicts::default();
    verdicts.outcome("programs: stock's answers", compare(write));
    verdicts.finish()
}

/// Compares every table with what stock answers, or writes it.
fn compare(write: bool) -> Outcome {
    let folder = workspace::scratch("programs")?;
    let stock = Node::server(&Program::stock()?, &folder, ports::free(1)?, &[])?;
    let address = Address::tcp("127.0.0.1", stock.port);
    for folder in FOLDERS {
        for entry in fs::read_dir(workspace::root().join(folder))?.flatten() {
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
        let ask = |protocol| {
            asked::replies(case, are_libraries, protocol, |bytes| -> Outcome<Vec<u8>> {
                let mut client = Client::connect(address, ANSWER)?;
                client.send_raw(bytes)?;
                Ok(client.read_until_closed(BYTES_MAX)?)
            })
        };
        let (resp2, resp3) = (ask("2")?, ask("3")?);
        case.replies = resp2.into_iter().zip(resp3).map(|(resp2, resp3)| [resp2, resp3]).collect();
    }
    let asked = table.write();
    if write {
        return Ok(fs::write(path, asked)?);
    }
    ensure(asked == text, || format!("{} is not what stock answers", workspace::name_of(path)))
}
