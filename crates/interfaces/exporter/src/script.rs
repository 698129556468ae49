//! Metrics from a user's Lua script, which returns alternating names and numbers.

use crate::connection::{Connection, texts};
use crate::page::Page;

/// The value of `script_result` for a script that returned nothing.
const NOTHING: f64 = 2.0;

/// Runs the script `text` and adds its results, labeled with its file name.
///
/// # Errors
/// Returns an error if the script fails or returns a value that is not a number.
pub(crate) fn collect(
    page: &mut Page,
    connection: &mut Connection,
    name: &str,
    text: &str,
    reads: bool,
) -> Result<(), String> {
    let command = if reads { "EVAL_RO" } else { "EVAL" };
    let file = [("filename", name)];
    let result = connection.query(&[command, text, "0"]).and_then(|reply| {
        let pairs = texts(&reply);
        for (key, value) in &pairs {
            let number = value.parse().map_err(|_| format!("{name}: '{value}' is not a number"))?;
            page.gauge("script_values", number, &[("key", key), file[0]]);
        }
        Ok(if pairs.is_empty() { NOTHING } else { 1.0 })
    });
    page.gauge("script_result", *result.as_ref().unwrap_or(&0.0), &file);
    result.map(|_| ())
}
