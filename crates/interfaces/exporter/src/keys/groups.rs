//! Key group metrics: the number of keys and their memory usage, by group. The captures of a Lua pattern form the name
//! of a key's group.
//!
//! The server does the matching, one SCAN batch at a time, so that key names are not transferred.

use super::{count, query, text};
use crate::connection::{Connection, number};
use crate::page::Page;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const SCRIPT: &str = "\
local batch = redis.call('SCAN', ARGV[1], 'COUNT', ARGV[2])
local keys, bytes = {}, {}
for _, key in ipairs(batch[2]) do
  local group = 'unclassified'
  for at = 3, #ARGV do
    local found = {string.find(key, ARGV[at])}
    if found[1] then
      group = table.concat(found, '', 3)
      break
    end
  end
  local size = redis.pcall('MEMORY', 'USAGE', key)
  if type(size) ~= 'number' then size = 0 end
  keys[group] = (keys[group] or 0) + 1
  bytes[group] = (bytes[group] or 0) + size
end
local groups = {}
for group, number in pairs(keys) do
  groups[#groups + 1] = {group, number, bytes[group]}
end
return {batch[1], groups}
";

/// Adds the key groups of the first `databases` databases. `patterns` is a CSV line.
pub(crate) fn collect(
    page: &mut Page,
    connection: &mut Connection,
    patterns: &str,
    databases: usize,
    batch: u64,
    groups_max: usize,
) -> Result<(), String> {
    let patterns = split(patterns);
    if patterns.is_empty() {
        return Ok(());
    }
    for db in 0..databases {
        query(connection, &["SELECT", &db.to_string()])?;
        let groups = groups(connection, &patterns, &batch.to_string())?;
        let label = format!("db{db}");
        let labels = [("db", label.as_str())];
        page.gauge("number_of_distinct_key_groups", count(groups.len()), &labels);
        for (name, keys, bytes) in largest(groups, groups_max) {
            let labels = [labels[0], ("key_group", &*name)];
            page.gauge("key_group_count", keys, &labels);
            page.gauge("key_group_memory_usage_bytes", bytes, &labels);
        }
    }
    Ok(())
}

/// The number of keys and bytes, by group.
type Groups = BTreeMap<String, (f64, f64)>;

fn groups(connection: &mut Connection, patterns: &[String], batch: &str) -> Result<Groups, String> {
    let mut groups = Groups::new();
    let mut cursor = "0".to_owned();
    loop {
        let mut arguments = vec!["EVAL", SCRIPT, "0", cursor.as_str(), batch];
        arguments.extend(patterns.iter().map(String::as_str));
        let reply = query(connection, &arguments)?;
        let Some([next, rows]) = reply.as_array() else {
            return Err("invalid reply from the key group script".to_owned());
        };
        for row in rows.as_array().unwrap_or_default() {
            let Some([name, keys, bytes]) = row.as_array() else { continue };
            let sum = groups.entry(text(name).into_owned()).or_default();
            sum.0 += number(keys).unwrap_or_default();
            sum.1 += number(bytes).unwrap_or_default();
        }
        cursor = next.as_text().map(std::borrow::Cow::into_owned).unwrap_or_default();
        if cursor == "0" {
            return Ok(groups);
        }
    }
}

/// Returns the groups that use the most memory, plus an `overflow` group for the rest, if any.
fn largest(groups: Groups, groups_max: usize) -> Vec<(String, f64, f64)> {
    let mut rows: Vec<_> =
        groups.into_iter().map(|(name, (keys, bytes))| (name, keys, bytes)).collect();
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "sizes are integers"
    )]
    rows.sort_by_key(|(_, _, bytes)| Reverse(*bytes as u64));
    let rest = rows.split_off(groups_max.min(rows.len()));
    if !rest.is_empty() {
        let sum = |of: fn(&(String, f64, f64)) -> f64| rest.iter().map(of).sum::<f64>();
        rows.push(("overflow".to_owned(), sum(|row| row.1), sum(|row| row.2)));
    }
    rows
}

/// Splits a CSV line. A value that contains a comma is quoted, and a quote within quotes is doubled.
fn split(line: &str) -> Vec<String> {
    let mut values = vec![String::new()];
    let mut is_quoted = false;
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        let Some(value) = values.last_mut() else { break };
        match character {
            '"' if is_quoted && characters.peek() == Some(&'"') => value.extend(characters.next()),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => values.push(String::new()),
            other => value.push(other),
        }
    }
    let values = values.iter().map(|value| value.trim().to_owned());
    values.filter(|value| !value.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_parsed_as_csv() {
        assert_eq!(split(r#"^(a)_, ,"^(b,""c)""#), ["^(a)_", r#"^(b,"c)"#]);
        assert!(split("").is_empty());
    }

    #[test]
    fn small_groups_are_merged_into_overflow() {
        let groups = [("a", (1.0, 5.0)), ("b", (2.0, 9.0)), ("c", (4.0, 1.0))];
        let groups = || groups.map(|(name, sums)| (name.to_owned(), sums)).into();
        let names = |rows: Vec<(String, f64, f64)>| rows.into_iter().map(|row| row.0);
        assert!(names(largest(groups(), 3)).eq(["b", "a", "c"]));
        assert_eq!(largest(groups(), 1)[1], ("overflow".to_owned(), 5.0, 6.0));
    }
}
