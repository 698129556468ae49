//! The workloads of large requests to a full cache, whose clients read their replies.

use super::load::{Load, value};
use super::stage::{Stage, key};
use super::workloads::VALUE_BYTES;
use harness::failure::Outcome;
use std::panic::resume_unwind;
use std::thread;

/// The sizes of the requests, as percentages of the limit.
const PERCENTS: [usize; 4] = [1, 3, 6, 10];

/// Sends one request that the server may refuse.
pub(super) fn attempt(stage: &mut Stage<'_>, name: &str, words: &[&[u8]]) -> Outcome {
    let mut load = Load::open(stage.port())?;
    load.queue(words)?;
    stage.attempt(name, &mut load)
}

/// Returns the number of values that take `percent` of the limit.
fn values_in(stage: &Stage<'_>, percent: usize) -> usize {
    stage.setup.limit_bytes / 100 * percent / VALUE_BYTES
}

pub(super) fn large_batches(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    for percent in PERCENTS {
        let keys: Vec<_> =
            (0..values_in(stage, percent)).map(|number| format!("batch:{number}")).collect();
        let mut write: Vec<&[u8]> = vec![b"MSET"];
        let mut read: Vec<&[u8]> = vec![b"MGET"];
        for (number, key) in keys.iter().enumerate() {
            write.extend([key.as_bytes(), value(number, VALUE_BYTES)]);
            read.push(key.as_bytes());
        }
        attempt(stage, &format!("MSET of {percent}%"), &write)?;
        attempt(stage, &format!("MGET of {percent}%"), &read)?;
    }
    Ok(())
}

pub(super) fn large_strings(stage: &mut Stage<'_>) -> Outcome {
    stage.set_policy("volatile-lru")?;
    stage.fill(VALUE_BYTES)?;
    for percent in PERCENTS {
        let text = value(0, VALUE_BYTES).repeat(values_in(stage, percent));
        attempt(stage, &format!("SET of {percent}%"), &[b"SET", b"large", &text])?;
        attempt(stage, &format!("GET of {percent}%"), &[b"GET", b"large"])?;
    }
    Ok(())
}

/// Fills the cache around a list that no eviction removes, and that is as long as the largest request.
fn fill_around_list(stage: &mut Stage<'_>) -> Outcome {
    stage.set_policy("volatile-lru")?;
    let mut load = Load::open(stage.port())?;
    for number in 0..values_in(stage, PERCENTS[PERCENTS.len() - 1]) {
        load.push(&[b"RPUSH", b"list", value(number, VALUE_BYTES)])?;
    }
    load.finish()?;
    stage.fill(VALUE_BYTES).map(drop)
}

pub(super) fn large_replies(stage: &mut Stage<'_>) -> Outcome {
    fill_around_list(stage)?;
    for percent in PERCENTS {
        let last = values_in(stage, percent).to_string();
        attempt(
            stage,
            &format!("LRANGE of {percent}%"),
            &[b"LRANGE", b"list", b"0", last.as_bytes()],
        )?;
    }
    Ok(())
}

/// A transaction reads many strings, as the default pipeline of redis-py does, and then writes.
pub(super) fn large_transactions(stage: &mut Stage<'_>) -> Outcome {
    let count = stage.fill(VALUE_BYTES)?;
    let mut load = Load::open(stage.port())?;
    for percent in PERCENTS {
        load.queue(&[b"MULTI"])?;
        for number in count - values_in(stage, percent)..count {
            load.queue(&[b"GET", key(number).as_bytes()])?;
        }
        load.queue(&[b"INCR", b"transactions"])?;
        load.queue(&[b"EXEC"])?;
        stage.attempt(&format!("transaction of {percent}%"), &mut load)?;
    }
    Ok(())
}

/// A transaction and a script store values of 100 KB.
pub(super) fn atomic_writes(stage: &mut Stage<'_>) -> Outcome {
    const BYTES: usize = 100 * VALUE_BYTES;
    stage.fill(VALUE_BYTES)?;
    let mut load = Load::open(stage.port())?;
    let script = b"for i = 1, #ARGV do redis.call('SET', 'argument:' .. i, ARGV[i]) end";
    for percent in PERCENTS {
        let values = (0..values_in(stage, percent) / 100).map(|number| value(number, BYTES));
        load.queue(&[b"MULTI"])?;
        for (number, value) in values.clone().enumerate() {
            load.queue(&[b"SET", key(number).as_bytes(), value])?;
        }
        load.queue(&[b"EXEC"])?;
        stage.attempt(&format!("transaction of {percent}%"), &mut load)?;
        let arguments = values.step_by(2);
        let words: Vec<_> = [b"EVAL", &script[..], b"0"].into_iter().chain(arguments).collect();
        attempt(stage, &format!("script with half of {percent}%"), &words)?;
    }
    Ok(())
}

/// Many clients store values at the same time, which together take 20% of the limit.
pub(super) fn many_writers(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    let values = values_in(stage, 20);
    [500, 200, 50].into_iter().try_for_each(|clients| {
        write_together(stage.port(), clients, &value(0, VALUE_BYTES).repeat(values / clients))
    })
}

fn write_together(port: u16, clients: usize, text: &[u8]) -> Outcome {
    let write = |client: usize| {
        let mut load = Load::open(port)?;
        (0..4).try_for_each(|_| {
            load.queue(&[b"SET", format!("large:{}", client % 50).as_bytes(), text])?;
            load.finish()
        })
    };
    thread::scope(|scope| {
        let writers: Vec<_> =
            (0..clients).map(|client| scope.spawn(move || write(client))).collect();
        writers
            .into_iter()
            .try_for_each(|writer| writer.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// A script reads a part of a list, and returns it.
pub(super) fn large_scripts(stage: &mut Stage<'_>) -> Outcome {
    fill_around_list(stage)?;
    let script = b"return redis.call('LRANGE', KEYS[1], 0, ARGV[1])";
    for percent in PERCENTS {
        let last = values_in(stage, percent).to_string();
        let words = [b"EVAL", &script[..], b"1", b"list", last.as_bytes()];
        attempt(stage, &format!("script of {percent}%"), &words)?;
    }
    Ok(())
}

/// A client sends writes that return the old values, and reads only when it has sent all.
pub(super) fn write_pipeline(stage: &mut Stage<'_>) -> Outcome {
    let count = stage.fill(VALUE_BYTES)?;
    let mut load = Load::open(stage.port())?;
    for percent in PERCENTS {
        for number in count - values_in(stage, percent)..count {
            load.queue(&[b"SET", key(number).as_bytes(), value(number, VALUE_BYTES), b"GET"])?;
        }
        stage.attempt(&format!("pipeline of {percent}%"), &mut load)?;
    }
    Ok(())
}

/// 2,000 clients each read a value of 16 KB at the same time.
pub(super) fn many_readers(stage: &mut Stage<'_>) -> Outcome {
    let count = stage.fill(16_000)?;
    let mut clients = (0..2_000).map(|_| Load::open(stage.port())).collect::<Outcome<Vec<_>>>()?;
    for (number, client) in clients.iter_mut().enumerate() {
        client.queue(&[b"GET", key(number % count).as_bytes()])?;
        client.send()?;
    }
    clients.iter_mut().try_for_each(Load::finish)
}

/// 200 subscribers receive a message whose copies would take 8% of the limit.
pub(super) fn broadcast(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    let mut clients = (0..200).map(|_| Load::open(stage.port())).collect::<Outcome<Vec<_>>>()?;
    for client in &mut clients {
        client.queue(&[b"SUBSCRIBE", b"news"])?;
        client.finish()?;
    }
    let message = "x".repeat(values_in(stage, 8) * VALUE_BYTES / clients.len());
    stage.call(&["PUBLISH", "news", &message])?;
    clients.iter_mut().try_for_each(Load::receive)
}

/// A script encodes a table that refers to one string many times.
pub(super) fn json_script(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    let script = b"local all, text = {}, ('x'):rep(1000) for i = 1, ARGV[1] do all[i] = text end return #cjson.encode(all)";
    for percent in [1, 3, 80] {
        let count = values_in(stage, percent).to_string();
        attempt(stage, &format!("JSON of {percent}%"), &[b"EVAL", script, b"0", count.as_bytes()])?;
    }
    Ok(())
}
