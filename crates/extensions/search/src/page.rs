//! Rows in the format of FT.AGGREGATE.

use crate::clock::Clock;
use crate::error::Result;
use crate::schema::locator::JsonFormat;
use crate::value::Value;
use resp::reply::Writer;
use std::collections::VecDeque;

pub(crate) struct Page {
    /// The number of all results, or `None` if a reply has only the number of its own.
    pub(crate) total: Option<usize>,
    /// The names and values of each row, or a list in which they follow its ID or sort key.
    pub(crate) rows: VecDeque<Value>,
    pub(crate) warnings: Vec<Value>,
    pub(crate) format: JsonFormat,
}

/// Writes the RESP3 reply of FT.SEARCH or FT.AGGREGATE. `write_results` writes the array of results.
pub(crate) fn write_envelope(
    out: &mut Writer<'_>,
    total: usize,
    warnings: &[Value],
    format: JsonFormat,
    write_results: impl FnOnce(&mut Writer<'_>),
) {
    out.map(5);
    out.simple("attributes");
    out.array(0);
    out.simple("format");
    out.simple(if format == JsonFormat::Expanded { "EXPAND" } else { "STRING" });
    out.simple("results");
    write_results(out);
    out.simple("total_results");
    Value::from(total).write(out);
    out.simple("warning");
    out.array(warnings.len());
    for warning in warnings {
        out.simple(warning.to_text());
    }
}

impl Page {
    pub(crate) fn write(&self, out: &mut Writer<'_>) {
        fn parts(row: &Value) -> &[Value] {
            if let Value::List(parts) = row { parts } else { std::slice::from_ref(row) }
        }
        let total = self.total.unwrap_or(self.rows.len());
        if !out.is_resp3() {
            out.array(1 + self.rows.iter().map(|row| parts(row).len()).sum::<usize>());
            Value::from(total).write(out);
            return self.rows.iter().flat_map(parts).for_each(|part| part.write(out));
        }
        write_envelope(out, total, &self.warnings, self.format, |out| {
            out.array(self.rows.len());
            for row in self.rows.iter().map(parts) {
                out.map(row.len() + 1);
                for part in row {
                    out.simple(match part {
                        Value::Integer(_) => "id",
                        Value::Map(_) => "extra_attributes",
                        _ => "sortkey",
                    });
                    part.write(out);
                }
                out.simple("values");
                out.array(0);
            }
        });
    }

    /// Writes the page, and the ID of the cursor for the next one or 0.
    pub(crate) fn write_with_cursor(&self, id: u64, out: &mut Writer<'_>) {
        out.array(2);
        self.write(out);
        out.integer(id.cast_signed());
    }

    pub(crate) fn measure(&self, clock: &Clock<'_>) -> Result<usize> {
        self.rows.iter().map(|row| row.measure(clock)).sum()
    }

    /// Removes the first `count` rows.
    pub(crate) fn split_off(&mut self, count: usize) -> Page {
        let rows = self.rows.drain(..count.min(self.rows.len())).collect();
        Page { total: self.total, rows, warnings: self.warnings.clone(), format: self.format }
    }
}
