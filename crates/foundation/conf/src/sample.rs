//! Generates a sample configuration file that lists every setting, commented out, with its default value.

use crate::docs::value_text;
use crate::plain::show;
use crate::row::{Kind, Row, Status};
use crate::table::ROWS;
use std::fmt::Write;

/// Maximum width of a comment line.
const WIDTH: usize = 100;
/// Sections omitted from the sample: test settings and the settings of other servers.
const LEFT_OUT: [&str; 3] = ["Tests", "KeyDB", "Dragonfly"];
/// The header of the file.
const HEAD: &str = "\
# Redoubt configuration file. Every setting is listed with its default value. To change a setting,
# remove the leading `#` and edit the value. Lines that start with `# ` are comments.
#
# Sizes accept units: 1k is 1000 bytes and 1kb is 1024 bytes, and likewise for m, mb, g and gb.
# `include PATH` inserts another file. `redoubt server --check-config FILE` validates a file.
# CONFIG REWRITE saves changes made with CONFIG SET to this file.
#
# For a group of 3 servers with automatic failover, add these lines on each, and `replicaof` on two:
#   sentinel-port 26379
#   fence-isolated-primary yes
#   sentinel monitor mymaster PRIMARY_IP 6379 2
";

/// Returns the sample file. Runs in O(settings) time.
pub fn sample(extensions: &[Row]) -> String {
    let mut text = HEAD.to_owned();
    let mut area = "";
    for row in ROWS.iter().chain(extensions).filter(|row| is_shown(row)) {
        if row.area != area {
            area = row.area;
            // Writing to a string cannot fail.
            let _ = write!(text, "\n\n#### {area} ####\n");
        }
        let _ = write!(text, "\n{}", comment(row));
        for line in show::lines(row, &row.default_value(), true) {
            let _ = writeln!(text, "#{}", String::from_utf8_lossy(&line));
        }
    }
    text
}

fn is_shown(row: &Row) -> bool {
    row.status == Status::Live && !LEFT_OUT.contains(&row.area)
}

/// Formats a setting's description and accepted values as comment lines of at most [`WIDTH`] characters.
fn comment(row: &Row) -> String {
    let summary = row.summary.trim();
    let meaning = match row.kind {
        Kind::Flag { .. } | Kind::Text { .. } | Kind::List { .. } => summary.to_owned(),
        _ => format!("{summary} ({})", value_text(row)),
    };
    let mut text = String::new();
    let mut line = "#".to_owned();
    for word in meaning.split(' ') {
        if line.len() + 1 + word.len() > WIDTH {
            text = text + &line + "\n";
            "#".clone_into(&mut line);
        }
        line = line + " " + word;
    }
    text + &line + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LoadRequest, Settings};

    #[test]
    fn every_setting_of_the_file_is_at_its_default() {
        let text = sample(&[]);
        let is_setting = |line: &&str| {
            line.strip_prefix('#')
                .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_lowercase()))
        };
        let settings: Vec<&str> = text.lines().filter(is_setting).collect();
        let stored = settings.iter().map(|line| &line[1..]).collect::<Vec<_>>().join("\n");
        let request = LoadRequest { stdin: Some(stored), ..LoadRequest::default() };
        let loaded = Settings::load(&request).expect("a file that is understood");
        assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
        for row in ROWS.iter().filter(|row| is_shown(row)) {
            let start = format!("#{} ", row.name);
            assert!(settings.iter().any(|line| line.starts_with(&start)), "{}", row.name);
        }
        let fresh = Settings::new();
        for ((row, stored), usual) in ROWS.iter().zip(loaded.settings.cells()).zip(fresh.cells()) {
            // A relative `dir` is made absolute when the file is loaded.
            if row.name != "dir" {
                assert_eq!(stored.plain(), usual.plain(), "{}", row.name);
            }
        }
        assert!(text.lines().all(|line| line.is_empty() || line.starts_with('#')));
    }
}
