//! `--hotkeys`: finds the most frequently used keys with OBJECT FREQ, which requires an LFU policy.

use super::{Search, quoted};
use crate::console::Console;
use crate::session::{CliError, Session};
use std::fmt::Write;

/// The number of keys reported.
const HOT_KEYS_MAX: usize = 16;

/// Scans the keyspace and prints the hottest keys.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    let mut search = Search::begin(session, console)?;
    console.print(Search::introduction("hot"))?;
    // Sorted by counter, in ascending order.
    let mut hottest: Vec<(u64, String)> = Vec::new();
    while let Some((names, counters)) = search.next(session, console, counters)? {
        let percent = search.percent();
        for (name, counter) in names.iter().zip(counters) {
            search.sampled += 1;
            let position = hottest.iter().take_while(|(other, _)| counter > *other).count();
            if counter == 0 || (position == 0 && hottest.len() == HOT_KEYS_MAX) {
                continue;
            }
            let name = quoted(name);
            console.print(format!(
                "[{percent:05.2}%] Hot key '{name}' found so far with counter {counter}\n"
            ))?;
            hottest.insert(position, (counter, name));
            if hottest.len() > HOT_KEYS_MAX {
                hottest.remove(0);
            }
        }
    }
    let mut text = search.summary();
    for (counter, name) in hottest.iter().rev() {
        let _ = writeln!(text, "hot key found with counter: {counter}\tkeyname: {name}");
    }
    Ok(console.print(text)?)
}

/// Returns the LFU counter of each key.
fn counters(
    session: &mut Session,
    console: &mut Console,
    names: &[Vec<u8>],
) -> Result<Vec<u64>, CliError> {
    let request = |name: &Vec<u8>| vec![b"OBJECT".to_vec(), b"FREQ".to_vec(), name.clone()];
    let requests: Vec<_> = names.iter().map(request).collect();
    let mut counters = Vec::with_capacity(names.len());
    for (reply, name) in session.request_all(console, &requests)?.into_iter().zip(names) {
        if let Some(text) = reply.as_error() {
            console.print_error(format!("Error: {text}"));
            return Err(CliError::Failed);
        }
        let counter = reply.as_integer().and_then(|counter| u64::try_from(counter).ok());
        if counter.is_none() {
            let name = quoted(name);
            console.print_error(format!(
                "Warning: OBJECT freq on '{name}' failed (may have been deleted)"
            ));
        }
        counters.push(counter.unwrap_or(0));
    }
    Ok(counters)
}
