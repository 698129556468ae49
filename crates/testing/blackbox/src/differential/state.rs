//! Compares the data of two servers: digests, expiry times, types, and DUMP payloads that each restores from the other.

use harness::failure::Outcome;
use harness::wait;
use harness::wire::{ValueExt, Wire, shown};
use resp::Value;

/// The timeout for the expiry cycle to delete expired keys.
const EXPIRY_MS: u64 = 30_000;
/// The key to which the other server's payload is restored.
const TRIAL: &[u8] = b"trial";

/// The databases that generated MOVE and SWAPDB commands use.
const DATABASES: [&str; 4] = ["0", "1", "2", "7"];
/// The tolerance for expiry times that were set as relative TTLs.
const CLOCKS_MS_MAX: u64 = 5_000;

/// Returns the first difference between the data of two servers, if any. Each server also restores the other's
/// payloads, so the datasets should be small.
///
/// # Errors
/// Returns an error if a connection fails.
pub fn difference(redoubt: &mut Wire, redis: &mut Wire) -> Outcome<Option<String>> {
    compare(redoubt, redis, true)
}

/// Returns the first difference between the data of a primary and its replica, if any.
///
/// # Errors
/// Returns an error if a connection fails.
pub fn replica_difference(primary: &mut Wire, replica: &mut Wire) -> Outcome<Option<String>> {
    compare(primary, replica, false)
}

fn compare(redoubt: &mut Wire, redis: &mut Wire, exchange: bool) -> Outcome<Option<String>> {
    if exchange {
        take_out_expired(redoubt)?;
        take_out_expired(redis)?;
    }
    let digest = [b"DEBUG".to_vec(), b"DIGEST".to_vec()];
    let (left, right) = (redoubt.bytes(&digest)?, redis.bytes(&digest)?);
    for database in DATABASES {
        redoubt.ok(&["SELECT", database])?;
        redis.ok(&["SELECT", database])?;
        let found = in_database(redoubt, redis, exchange)?;
        if found.is_some() {
            return Ok(found.map(|text| format!("in database {database}: {text}")));
        }
    }
    Ok((left != right)
        .then(|| format!("DEBUG DIGEST: Redoubt {}, Redis {}", shown(&left), shown(&right))))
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

fn in_database(redoubt: &mut Wire, redis: &mut Wire, exchange: bool) -> Outcome<Option<String>> {
    let keys = [b"KEYS".to_vec(), b"*".to_vec()];
    let mut names: Vec<Vec<u8>> = redis.bytes(&keys)?.items().iter().map(bytes).collect();
    names.extend(redoubt.bytes(&keys)?.items().iter().map(bytes));
    names.sort();
    names.dedup();
    for name in names {
        let mut found = of_key(redoubt, redis, &name)?;
        if exchange && found.is_none() {
            found = exchange_payloads(redoubt, redis, &name)?;
        }
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn of_key(redoubt: &mut Wire, redis: &mut Wire, name: &[u8]) -> Outcome<Option<String>> {
    for question in [&["TYPE"][..], &["PEXPIRETIME"], &["DEBUG", "DIGEST-VALUE"]] {
        let mut arguments: Vec<Vec<u8>> =
            question.iter().map(|word| word.as_bytes().to_vec()).collect();
        arguments.push(name.to_vec());
        let (left, right) = (redoubt.bytes(&arguments)?, redis.bytes(&arguments)?);
        let both = left.as_integer().zip(right.as_integer());
        let alike = both.is_some_and(|(left, right)| left.abs_diff(right) < CLOCKS_MS_MAX);
        if left != right && !alike {
            let (question, name) = (question.join(" "), String::from_utf8_lossy(name).into_owned());
            let (left, right) = (shown(&left), shown(&right));
            return Ok(Some(format!("{question} {name}: Redoubt {left}, Redis {right}")));
        }
    }
    Ok(None)
}

/// Restores each server's payload of the key `name` on the other, and returns the difference, if any.
///
/// The reference is what Redis restores from its own payload. That can differ from the original: a sorted set that becomes a
/// listpack loses the sign of a zero.
fn exchange_payloads(redoubt: &mut Wire, redis: &mut Wire, name: &[u8]) -> Outcome<Option<String>> {
    let dump = [b"DUMP".to_vec(), name.to_vec()];
    let (of_redoubt, of_redis) = (redoubt.bytes(&dump)?, redis.bytes(&dump)?);
    let expected = restored_digest(redis, &of_redis)?;
    for (direction, found) in [
        ("from Redoubt to Redis", restored_digest(redis, &of_redoubt)?),
        ("from Redis to Redoubt", restored_digest(redoubt, &of_redis)?),
    ] {
        if found.is_error() || found != expected {
            let (name, found, expected) = (name.escape_ascii(), shown(&found), shown(&expected));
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
