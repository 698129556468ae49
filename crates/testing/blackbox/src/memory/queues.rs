//! The workload of a stream that is larger than memory.

use super::load::{Load, value};
use super::stage::Stage;
use super::workloads::{save, sync};
use harness::failure::{Failure, Outcome, ensure};
use harness::wire::{ValueExt, Wire};
use resp::Value;

/// The size of an entry.
const ENTRY_BYTES: usize = 4000;

/// A stream of 5 times `maxmemory` is written, saved, loaded and replicated. One group then consumes it on the primary, and another
/// on the promoted replica.
pub(super) fn large_stream(stage: &mut Stage<'_>) -> Outcome {
    let count = 5 * stage.setup.maxmemory / ENTRY_BYTES;
    let mut load = Load::open(stage.port())?;
    let mut add = |number: usize| {
        load.push(&[
            b"XADD",
            b"log",
            format!("{}-0", number + 1).as_bytes(),
            b"data",
            value(number, ENTRY_BYTES),
        ])
    };
    (0..count).try_for_each(&mut add)?;
    load.finish()?;
    for group in ["first", "second"] {
        stage.call(&["XGROUP", "CREATE", "log", group, "0"])?;
    }
    save(stage, || Ok(()))?;
    stage.restart()?;
    stage.add_server()?;
    sync(stage, || Ok(()))?;
    let mut primary = stage.wire(0)?;
    consume(&mut primary, "first", count)?;
    ensure(primary.ok(&["WAIT", "1", "0"])?.text() == "1", || "the replica is missing".to_owned())?;
    let mut replica = stage.wire(1)?;
    replica.ok(&["REPLICAOF", "NO", "ONE"])?;
    consume(&mut replica, "first", 0)?;
    consume(&mut replica, "second", count)
}

/// Reads and acknowledges the entries that `group` has not seen, which must be the first `count`.
fn consume(wire: &mut Wire, group: &str, count: usize) -> Outcome {
    let mut next = 0;
    loop {
        let reply = wire.ok(&[
            "XREADGROUP",
            "GROUP",
            group,
            "worker",
            "COUNT",
            "200",
            "STREAMS",
            "log",
            ">",
        ])?;
        let Some([_, entries]) = reply.items().first().map(ValueExt::items) else {
            return ensure(next == count, || {
                format!("group {group} has received {next} of {count} entries")
            });
        };
        let mut acknowledgment = vec!["XACK".to_owned(), "log".to_owned(), group.to_owned()];
        for entry in entries.items() {
            let [id, fields] = entry.items() else {
                return Err(Failure::new("an entry is malformed"));
            };
            let is_intact = matches!(fields.items(), [_, Value::Bulk(data)] if data[..] == *value(next, ENTRY_BYTES));
            next += 1;
            ensure(is_intact && id.text() == format!("{next}-0"), || {
                format!("entry {next} is wrong")
            })?;
            acknowledgment.push(id.text());
        }
        wire.pipeline(&[acknowledgment])?;
    }
}
