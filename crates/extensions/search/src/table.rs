//! The result of a query on one shard, and the concatenation of those of all shards.

use crate::aggregate::stream::Stream;
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::round::Round;
use crate::rows::Row;
use crate::value::Value;
use engine::CommandError;
use resp::reply::Writer;

#[derive(Default)]
pub(crate) struct Table {
    pub(crate) total: usize,
    pub(crate) rows: Vec<Row>,
    /// The reasons why the result is incomplete.
    pub(crate) warnings: Vec<Value>,
    /// The profile of each shard.
    pub(crate) profiles: Vec<Value>,
    /// What was requested from the shards.
    pub(crate) round: Round,
    /// The number of shards whose cursor has more rows.
    pub(crate) open_cursors: usize,
    /// The further rows of a cursor on a single node.
    pub(crate) stream: Option<Box<Stream>>,
}

impl Table {
    /// Writes the table for the node that merges the shards.
    pub(crate) fn encode(self, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        for row in &self.rows {
            Value::measure_all(row, clock)?;
        }
        let rows = self.rows.into_iter().map(Value::from_iter).collect();
        let parts = [
            self.total.into(),
            rows,
            Value::from_iter(self.warnings),
            Value::from_iter(self.profiles),
        ];
        // Older releases request no cursors, and reject further parts.
        let cursors = (self.open_cursors > 0).then(|| self.open_cursors.into());
        parts.into_iter().chain(cursors).collect::<Value>().encode(out);
        Ok(())
    }

    /// Adds the table of another shard.
    pub(crate) fn append(&mut self, encoded: &resp::Value, clock: &Clock<'_>) -> Result<()> {
        let decode = |part| Value::decode(part).ok_or(CommandError::Internal);
        // Each list starts with its tag.
        let Some([_, total, rows, warnings, profiles, cursors @ ..]) = encoded.as_array() else {
            return Err(CommandError::Internal.into());
        };
        let warnings = decode(warnings)?;
        let profiles = decode(profiles)?;
        self.total += decode(total)?.to_count();
        self.open_cursors +=
            cursors.first().map(decode).transpose()?.map_or(0, |count| count.to_count());
        for row in rows.as_array().ok_or(CommandError::Internal)?.iter().skip(1) {
            let items = row.as_array().ok_or(CommandError::Internal)?.iter().skip(1);
            let row = items.map(decode).collect::<std::result::Result<Row, _>>()?;
            Value::measure_all(&row, clock)?;
            self.rows.push(row);
        }
        let new: Vec<_> =
            warnings.items().iter().filter(|one| !self.warnings.contains(one)).cloned().collect();
        self.warnings.extend(new);
        self.profiles.extend_from_slice(profiles.items());
        Ok(())
    }

    /// Fails with the keys of the rows, unless the shards have sent the contents of all.
    pub(crate) fn require_contents(&self) -> Result<()> {
        let keys = || self.rows.iter().filter_map(|row| row.first()?.as_text());
        if self.round == Round::Complete || keys().all(|key| self.round.has_contents(key)) {
            return Ok(());
        }
        Err(Error::NeedsContents(keys().map(<[u8]>::to_vec).collect()))
    }
}
