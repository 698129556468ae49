//! The workloads whose requests need more values from the disk than the process has room for.

use super::load::{Load, value};
use super::stage::Stage;
use super::workloads::{VALUE_BYTES, save, sync};
use harness::failure::{Outcome, ensure};
use harness::wire::ValueExt;

/// Stores `count` hashes with `fields` each.
fn store(stage: &Stage<'_>, count: usize, fields: usize) -> Outcome {
    let mut load = Load::open(stage.port())?;
    for number in 0..count * fields {
        let key = (number / fields).to_string();
        load.push(&[
            b"HSET",
            key.as_bytes(),
            number.to_string().as_bytes(),
            value(number, VALUE_BYTES),
        ])?;
    }
    load.finish()
}

/// Adds `field` to `count` hashes in one transaction.
fn extend(stage: &Stage<'_>, count: usize, field: &[u8]) -> Outcome {
    let mut load = Load::open(stage.port())?;
    load.queue(&[b"MULTI"])?;
    for key in 0..count {
        load.queue(&[b"HSET", key.to_string().as_bytes(), field, b"1"])?;
    }
    load.queue(&[b"EXEC"])?;
    load.finish()
}

/// Checks that each of `count` hashes has `fields` on `server`.
fn verify(stage: &Stage<'_>, server: usize, count: usize, fields: usize) -> Outcome {
    let mut wire = stage.wire(server)?;
    (0..count).try_for_each(|key| {
        let found = wire.ok(&["HLEN", &key.to_string()])?.text();
        ensure(found == fields.to_string(), || format!("hash {key} has {found} of {fields} fields"))
    })
}

/// Hashes of about 30% of `maxmemory` each are saved, loaded, replicated, changed, and loaded from the append-only file.
pub(super) fn large_hashes(stage: &mut Stage<'_>) -> Outcome {
    const COUNT: usize = 5;
    let fields = stage.setup.maxmemory / 100 * 28 / VALUE_BYTES;
    store(stage, COUNT, fields)?;
    save(stage, || Ok(()))?;
    stage.restart()?;
    stage.call(&["CONFIG", "SET", "appendonly", "yes", "appendfsync", "always"])?;
    stage.call(&["CONFIG", "REWRITE"])?;
    stage.await_field(0, "aof_rewrite_scheduled", "0", || Ok(()))?;
    stage.await_field(0, "aof_rewrite_in_progress", "0", || Ok(()))?;
    stage.add_server()?;
    sync(stage, || Ok(()))?;
    extend(stage, COUNT, b"new")?;
    let mut primary = stage.wire(0)?;
    primary.ok(&["SET", "last", "1"])?;
    primary.ok(&["WAIT", "1", "0"])?;
    verify(stage, 1, COUNT, fields + 1)?;
    stage.servers[1].kill();
    stage.restart()?;
    verify(stage, 0, COUNT, fields + 1)
}

/// Transactions change hashes of 100 KB: first half of `maxmemory`, and then twice `maxmemory`.
pub(super) fn transaction(stage: &mut Stage<'_>) -> Outcome {
    const FIELDS: usize = 100;
    let count = 2 * stage.setup.maxmemory / FIELDS / VALUE_BYTES;
    store(stage, count, FIELDS)?;
    extend(stage, count / 4, b"first")?;
    extend(stage, count, b"second")?;
    verify(stage, 0, count / 4, FIELDS + 2)
}
