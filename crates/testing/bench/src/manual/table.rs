//! Reads the Markdown tables that the benchmarks write. Their cells contain no `|`.

/// A table of results.
#[derive(Debug, PartialEq, Eq)]
pub struct Table {
    /// The title of the row names, and the label of each column.
    pub header: Vec<String>,
    /// The rows. Each starts with its name.
    pub rows: Vec<Vec<String>>,
}

impl Table {
    /// Returns the tables in `text`.
    pub fn all(text: &str) -> Vec<Table> {
        let cells = |line: &str| -> Vec<String> {
            let inner = line.trim().strip_prefix('|').and_then(|line| line.strip_suffix('|'));
            inner.unwrap_or_default().split('|').map(|cell| cell.trim().to_owned()).collect()
        };
        let lines: Vec<&str> = text.lines().collect();
        let tables = lines.split(|line| !line.starts_with('|')).filter(|lines| lines.len() >= 2);
        let table = |lines: &[&str]| Table {
            header: cells(lines[0]),
            rows: lines[2..].iter().copied().map(cells).collect(),
        };
        tables.map(table).collect()
    }

    /// Returns the value in the row `name` and the column `label`, if that cell has one.
    pub fn value(&self, name: &str, label: &str) -> Option<f64> {
        let column = self.header.iter().position(|other| other == label)?;
        number(self.rows.iter().find(|row| row[0] == name)?.get(column)?)?.parse().ok()
    }
}

/// Returns the number that a cell starts with. A remark in parentheses may follow it.
pub fn number(cell: &str) -> Option<&str> {
    cell.split(' ').next().filter(|word| word.parse().is_ok_and(f64::is_finite))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_found_by_row_and_column() {
        let text = "Text.\n\n| T | A | B |\n|---|--:|--:|\n| x | 1.5 (9) | |\n| y | killed | 2 |\n\n| U |\n|---|\n";
        let tables = Table::all(text);
        assert_eq!(tables.len(), 2);
        for (name, label, expected) in [
            ("x", "A", Some(1.5)),
            ("x", "B", None),
            ("y", "A", None),
            ("y", "B", Some(2.0)),
            ("z", "A", None),
            ("x", "C", None),
        ] {
            assert_eq!(tables[0].value(name, label), expected, "{name} {label}");
        }
    }
}
