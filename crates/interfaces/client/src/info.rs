//! Parses the `name:value` lines of INFO and similar replies.

use crate::QueryError;
use base::HostPort;

/// Returns the value of a field.
pub fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(field, _)| *field == name).map(|(_, value)| value.trim_end())
}

/// Returns the value of the field `role` in the terms of Redis. An active replica is a primary.
pub fn standard_role(role: &str) -> &str {
    if role == "active-replica" { "master" } else { role }
}

/// Returns the value of an integer field.
pub fn number(text: &str, name: &str) -> Option<i64> {
    field(text, name)?.parse().ok()
}

/// Returns the fields whose name starts with `prefix`, each with the rest of its name and its value.
pub fn rows<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    text.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(':'))
}

/// Returns the value of `name` in a row such as `keys=5,expires=0`.
pub fn column<'a>(row: &'a str, name: &str) -> Option<&'a str> {
    row.trim_end().split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// Fails if `text`, the INFO of `address`, is that of an endpoint, which describes one node as if it had all keys.
///
/// # Errors
/// Returns `Endpoint` with the address of that node.
pub fn require_node(address: &HostPort, text: &str) -> Result<(), QueryError> {
    if field(text, "endpoint").is_none() {
        return Ok(());
    }
    let port = field(text, "tcp_port").and_then(|port| port.parse().ok()).unwrap_or(0);
    Err(QueryError::Endpoint(address.clone(), HostPort::new(&address.host, port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_by_their_exact_name() {
        let text = "# Memory\r\nused_memory_rss:5\r\nused_memory:7\r\nmem:x\r\n";
        assert_eq!(number(text, "used_memory"), Some(7));
        assert_eq!((field(text, "mem"), number(text, "mem")), (Some("x"), None));
        assert_eq!(field(text, "used"), None);
    }
}
