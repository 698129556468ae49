//! Compares the data of two servers: digests, expiry times, types, and DUMP payloads that each restores from the other.

use super::generator::{CompareMode, Step};
use super::pair::{Aspect, Difference};
use super::replies;
use harness::failure::Outcome;
use harness::wait;
use harness::wire::{ValueExt, Wire, shown};
use resp::Value;
use std::collections::BTreeSet;

/// The timeout for the expiry cycle to delete expired keys.
const EXPIRY_MS: u64 = 30_000;
/// The key to which the other server's payload is restored.
const TRIAL: &[u8] = b"trial";
/// The encodings that Redoubt may report, each with that of Redis. The manual lists these differences.
const ALTERNATIVE_ENCODINGS: [(&str, &str); 6] = [
    ("embstr", "raw"),
    ("int", "raw"),
    ("listpack", "skiplist"),
    ("listpack", "hashtable"),
    ("listpack", "listpackex"),
    ("hashtable", "listpackex"),
];
const ENCODING: &[&str] = &["OBJECT", "ENCODING"];

/// The databases that generated MOVE and SWAPDB commands use.
const DATABASES: [&str; 4] = ["0", "1", "2", "7"];
/// The tolerance for expiry times that were set as relative TTLs.
const CLOCKS_MS_MAX: u64 = 5_000;

/// Returns the differences between the data of two servers. Each server also restores the other's payloads, so the
/// datasets should be small.
///
/// # Errors
/// Returns an error if a connection fails.
pub fn differences(redoubt: &mut Wire, redis: &mut Wire) -> Outcome<Vec<Difference>> {
    take_out_expired(redoubt)?;
    take_out_expired(redis)?;
    let mut differences = Vec::new();
    for_each_key(redoubt, redis, |redoubt, redis, name| {
        let kind = ask(redis, &["TYPE"], name)?.text();
        let found = match of_key(redoubt, redis, name)? {
            None => exchange_payloads(redoubt, redis, name)?,
            found => found,
        };
        let [left, right] = [ask(redoubt, ENCODING, name)?, ask(redis, ENCODING, name)?];
        if let Some(description) = found {
            let cause = format!("Data {kind}");
            differences.push(Difference { aspect: Aspect::Data, cause, description });
        } else if left != right && !ALTERNATIVE_ENCODINGS.contains(&(&left.text(), &right.text())) {
            let cause = format!("Encoding {}, expected {}", left.text(), right.text());
            let description = format!("{cause} for {}", name.escape_ascii());
            differences.push(Difference { aspect: Aspect::Encoding, cause, description });
        }
        Ok(())
    })?;
    Ok(differences)
}

/// Returns the first difference between the data of a primary and its replica, if any.
///
/// # Errors
/// Returns an error if a connection fails.
pub fn replica_difference(primary: &mut Wire, replica: &mut Wire) -> Outcome<Option<String>> {
    let mut first = None;
    for_each_key(primary, replica, |primary, replica, name| {
        first = first.take().or(of_key(primary, replica, name)?);
        Ok(())
    })?;
    Ok(first)
}

/// Calls `visit` for each key that exists on either server, with its database selected.
fn for_each_key(
    left: &mut Wire,
    right: &mut Wire,
    mut visit: impl FnMut(&mut Wire, &mut Wire, &[u8]) -> Outcome,
) -> Outcome {
    for database in DATABASES {
        let mut names = BTreeSet::new();
        for server in [&mut *left, &mut *right] {
            server.ok(&["SELECT", database])?;
            names.extend(server.ok(&["KEYS", "*"])?.items().iter().map(bytes));
        }
        names.iter().try_for_each(|name| visit(left, right, name))?;
    }
    Ok(())
}

/// Deletes expired keys by scanning them. Until then they are included in the digest. With active-active replication, a
/// scan only hides them, and the expiry cycle deletes them.
fn take_out_expired(server: &mut Wire) -> Outcome {
    for database in DATABASES {
        server.ok(&["SELECT", database])?;
        wait::until("the deletion of expired keys", EXPIRY_MS, || {
            server.ok(&["SCAN", "0", "COUNT", "1000000"]).ok()?;
            let visible = server.ok(&["KEYS", "*"]).ok()?.items().len();
            let stored = server.ok(&["DBSIZE"]).ok()?.as_integer()?;
            (usize::try_from(stored) == Ok(visible)).then_some(())
        })?;
    }
    Ok(())
}

fn of_key(redoubt: &mut Wire, redis: &mut Wire, name: &[u8]) -> Outcome<Option<String>> {
    let word = |text: &str| text.as_bytes().to_vec();
    let mut questions =
        vec![vec![word("TYPE"), name.to_vec()], vec![word("PEXPIRETIME"), name.to_vec()]];
    let kind = ask(redoubt, &["TYPE"], name)?.text();
    // Redis has changed its digests of scores and field expiries between versions.
    if kind != "hash" && kind != "zset" {
        questions.push(vec![word("DEBUG"), word("DIGEST-VALUE"), name.to_vec()]);
    }
    match kind.as_str() {
        "hash" => {
            let fields = ask(redoubt, &["HKEYS"], name)?;
            let count = word(&fields.items().len().to_string());
            let mut question = vec![word("HPEXPIRETIME"), name.to_vec(), word("FIELDS"), count];
            question.extend(fields.items().iter().map(bytes));
            questions.push(question);
            let mut values = vec![word("HMGET"), name.to_vec()];
            values.extend(fields.items().iter().map(bytes));
            questions.extend([values, vec![word("HLEN"), name.to_vec()]]);
        }
        "zset" => {
            let range = ["0", "-1", "WITHSCORES"].map(word);
            questions.push([&[word("ZRANGE"), name.to_vec()][..], &range].concat());
        }
        "stream" if !name.starts_with(b"queue") => {
            questions.push(vec![word("XINFO"), word("STREAM"), name.to_vec(), word("FULL")]);
        }
        "array" => questions.push(vec![word("ARNEXT"), name.to_vec()]),
        _ => {}
    }
    for arguments in questions {
        let left = redoubt.bytes(&arguments)?;
        let right = redis.bytes(&arguments)?;
        if !agree(&left, &right) {
            let question = Step { arguments, mark: CompareMode::Exact }.shown();
            return Ok(Some(format!("{question}: {}, expected {}", shown(&left), shown(&right))));
        }
    }
    Ok(None)
}

/// Returns whether two replies are equal, apart from the tolerance of expiry times.
fn agree(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Integer(left @ 1_000_000_000_000..), Value::Integer(right)) => {
            left.abs_diff(*right) < CLOCKS_MS_MAX
        }
        (Value::Array(left), Value::Array(right))
            if left.iter().all(|item| item.as_integer().is_some()) =>
        {
            left.len() == right.len() && left.iter().zip(right).all(|pair| agree(pair.0, pair.1))
        }
        _ => replies::are_alike(left, right, CompareMode::Exact),
    }
}

/// Sends `command` with the key `name` as its last argument.
fn ask(server: &mut Wire, command: &[&str], name: &[u8]) -> Outcome<Value> {
    let mut step = Step::new(command);
    step.arguments.push(name.to_vec());
    server.bytes(&step.arguments)
}

/// Restores each server's payload of the key `name` on the other, and returns the difference, if any.
///
/// The reference is what a server restores from its own payload. That can differ from the original: a sorted set that becomes a
/// listpack loses the sign of a zero.
fn exchange_payloads(redoubt: &mut Wire, redis: &mut Wire, name: &[u8]) -> Outcome<Option<String>> {
    let dump = [b"DUMP".to_vec(), name.to_vec()];
    let of_redoubt = redoubt.bytes(&dump)?;
    let of_redis = redis.bytes(&dump)?;
    for (direction, server, own, other) in [
        ("from Redoubt to Redis", redis, &of_redis, &of_redoubt),
        ("from Redis to Redoubt", redoubt, &of_redoubt, &of_redis),
    ] {
        let expected = restored_digest(server, own)?;
        let found = restored_digest(server, other)?;
        // Redis refuses its own payload of a stream whose block a trim has emptied.
        if found.is_error() || found != expected && !expected.is_error() {
            let name = name.escape_ascii();
            let found = shown(&found);
            let expected = shown(&expected);
            return Ok(Some(format!("RESTORE of {name} {direction}: {found}, not {expected}")));
        }
    }
    Ok(None)
}

/// Restores `payload` to a scratch key. Returns the digest of its value, or the error of `RESTORE`.
fn restored_digest(server: &mut Wire, payload: &Value) -> Outcome<Value> {
    let trial = || TRIAL.to_vec();
    let reply = server.bytes(&[b"RESTORE".to_vec(), trial(), b"0".to_vec(), bytes(payload)])?;
    if reply.is_error() {
        return Ok(reply);
    }
    let digest = server.bytes(&[b"DEBUG".to_vec(), b"DIGEST-VALUE".to_vec(), trial()])?;
    server.bytes(&[b"DEL".to_vec(), trial()])?;
    Ok(digest)
}

fn bytes(value: &Value) -> Vec<u8> {
    value.as_bytes().unwrap_or_default().to_vec()
}
