//! The console's tree of key prefixes, with an estimate of the keys and the memory of each. A prefix ends with a colon.
//!
//! The tree comes from the first keys of a scan, whose order is that of a hash, so its cost does not depend on the dataset.

use super::browser::{KeyFilter, KeySelection, PAGE, SCANS_MAX, each, scan, text};
use crate::connection::Connection;
use resp::Value;
use serde_json::{Value as Json, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The maximum number of prefixes that are shown directly below another one, or at the top.
const CHILDREN_MAX: usize = 50;
/// The maximum number of levels.
const DEPTH_MAX: usize = 8;
/// The length of the longest prefix.
const PREFIX_BYTES_MAX: usize = 512;
/// The sampled keys that a nested prefix needs if the sample is partial. Fewer would only extrapolate an ID.
const SAMPLED_KEYS_MIN: u64 = 3;

/// The sampled keys with one prefix.
#[derive(Default)]
struct Prefix {
    keys: u64,
    bytes: i64,
    /// The longer prefixes, by their complete name. At the top, the empty name has the keys without a prefix.
    children: BTreeMap<Vec<u8>, Prefix>,
}

impl Prefix {
    fn add(&mut self, key: &[u8], bytes: i64) {
        let colons =
            key.iter().take(PREFIX_BYTES_MAX).enumerate().filter(|(_, byte)| **byte == b':');
        let mut names: Vec<_> =
            colons.take(DEPTH_MAX).filter_map(|(at, _)| key.get(..=at)).collect();
        if names.is_empty() {
            names.push(b"");
        }
        let mut prefix = self;
        for name in names {
            prefix = prefix.children.entry(name.to_vec()).or_default();
            prefix.keys += 1;
            prefix.bytes += bytes;
        }
    }

    /// Returns the largest children that have `keys_min` keys. Their descendants need `nested_keys_min`.
    fn rows(&self, keys_min: u64, nested_keys_min: u64) -> Json {
        let mut children: Vec<_> =
            self.children.iter().filter(|(_, child)| child.keys >= keys_min).collect();
        children.sort_by_key(|(_, child)| Reverse(child.bytes));
        let row = |(name, child): (&Vec<u8>, &Prefix)| {
            json!({
                "name": text(name),
                "pattern": pattern(name),
                "keys": child.keys,
                "bytes": child.bytes,
                "children": child.rows(nested_keys_min, nested_keys_min),
            })
        };
        children.into_iter().take(CHILDREN_MAX).map(row).collect()
    }
}

/// Returns the glob pattern for the keys with `prefix`. A byte that a text field cannot hold becomes `?`.
fn pattern(prefix: &[u8]) -> String {
    let mut pattern = String::new();
    for chunk in prefix.utf8_chunks() {
        for character in chunk.valid().chars() {
            if matches!(character, '*' | '?' | '[' | ']' | '\\') {
                pattern.push('\\');
            }
            pattern.push(if character.is_ascii_control() { '?' } else { character });
        }
        pattern.extend(chunk.invalid().iter().map(|_| '?'));
    }
    pattern + "*"
}

/// Returns the tree with the sampled keys and bytes of each prefix, and the sizes of the sample and of the database.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects a command.
pub fn tree(connection: &mut Connection, is_visible: &KeyFilter<'_>) -> Result<Json, String> {
    let total = connection.query(&["DBSIZE"])?.as_integer();
    let mut cursor = "0".to_owned();
    let mut sampled = 0;
    let mut root = Prefix::default();
    for _ in 0..SCANS_MAX {
        let (next, mut keys) = scan(connection, &cursor, KeySelection::ALL, PAGE)?;
        sampled += keys.len();
        keys.retain(|key| is_visible(key));
        for (key, bytes) in keys.iter().zip(each(connection, "MEMORY USAGE", &keys)) {
            // The key has been deleted, or the node hides it from the user.
            let Some(bytes) = bytes.as_ref().and_then(Value::as_integer) else { continue };
            root.add(key, bytes);
        }
        cursor = next;
        if cursor == "0" {
            break;
        }
    }
    let prefixes = root.rows(1, if cursor == "0" { 1 } else { SAMPLED_KEYS_MIN });
    Ok(json!({ "prefixes": prefixes, "sampled": sampled, "total": total }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pattern_of_a_prefix_matches_its_keys() {
        let prefix = b"a[*\\?\xc3\xa9\xff\n:";
        assert_eq!(pattern(prefix), r"a\[\*\\\?é??:*");
        assert!(base::glob::matches(
            pattern(prefix).as_bytes(),
            &[&prefix[..], b"1"].concat(),
            false
        ));
    }

    #[test]
    fn a_partial_sample_omits_the_prefixes_of_single_objects() {
        let mut root = Prefix::default();
        for key in ["plain", "a:b:1:x", "a:b:2:x", "a:b:3", "a:c:1"] {
            root.add(key.as_bytes(), 10);
        }
        let leaf = |name: &str, keys: u64| json!({ "name": name, "pattern": format!("{name}*"), "keys": keys, "bytes": 10 * keys, "children": [] });
        let rows = root.rows(1, SAMPLED_KEYS_MIN);
        assert_eq!(
            (&rows[0]["keys"], &rows[0]["children"], &rows[1]),
            (&json!(4), &json!([leaf("a:b:", 3)]), &leaf("", 1))
        );
        assert_eq!(root.rows(1, 1)[0]["children"][1], leaf("a:c:", 1));
    }
}
