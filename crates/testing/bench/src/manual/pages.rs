//! The pages of the benchmarks, and the blocks in them that are generated.
//!
//! ```text
//! <!-- NAME: begin -->
//! <!--
//! host = "AMD EPYC, 2 cores, Linux 7.3.0" the environment, in TOML; derived blocks have none
//! -->
//!
//! the command and the tables
//!
//! <!-- NAME: end -->
//! ```
//!
//! Blocks are never appended, because each needs a heading and a description of its method. A table of results outside
//! a block is an error, because the Environment section would not cover it.

use super::environment::Environment;
use super::table::Table;
use harness::failure::{During, Failure, Outcome, ensure};
use std::fs;
use std::path::Path;

/// The page with the summary.
pub const MAIN_PAGE: &str = "docs/benchmarks.md";
/// All pages with results, in the order of the list of losses.
pub const PAGES: [&str; 5] = [
    "docs/reference/benchmarks/production.md",
    MAIN_PAGE,
    "docs/reference/benchmarks/commands.md",
    "docs/reference/benchmarks/storage.md",
    "docs/reference/benchmarks/topologies.md",
];
/// The README, which has a shorter summary.
pub const README: &str = "README.md";
/// The chart of the summary.
pub const CHART: &str = "docs/reference/benchmarks/summary.svg";
/// The blocks that are derived from the others.
const DERIVED: [&str; 3] = ["summary", "losses", "environment"];

/// The results of one benchmark.
pub struct Block {
    /// The name in the markers.
    pub name: String,
    /// A Markdown link from the main page to the heading above the block.
    pub link: String,
    /// The conditions of the measurement.
    pub environment: Environment,
    /// The results.
    pub tables: Vec<Table>,
}

/// Reads the file at `path` under `root`.
pub fn read(root: &Path, path: &str) -> Outcome<String> {
    fs::read_to_string(root.join(path)).during(|| format!("read {path}"))
}

/// Writes the file at `path` under `root`.
pub fn write(root: &Path, path: &str, text: &str) -> Outcome {
    fs::write(root.join(path), text).during(|| format!("write {path}"))
}

/// Returns the results on all pages under `root`.
pub fn blocks(root: &Path) -> Outcome<Vec<Block>> {
    let mut blocks = Vec::new();
    for path in PAGES {
        blocks.extend(parse(path, &read(root, path)?).during(|| path.to_owned())?);
    }
    Ok(blocks)
}

/// Replaces the results of the benchmark `name`, on the page that has them.
pub fn store(root: &Path, name: &str, environment: &Environment, text: &str) -> Outcome {
    let record = toml::to_string(environment)?;
    for path in PAGES {
        let page = read(root, path)?;
        if page.contains(&markers(name)[0]) {
            let text = format!("<!--\n{record}-->\n\n{text}");
            return write(root, path, &replace_block(&page, name, &text)?);
        }
    }
    Err(Failure::new(format!("no page has the line {}", markers(name)[0])))
}

/// Returns `page` with `text` as the contents of the block `name`.
pub fn replace_block(page: &str, name: &str, text: &str) -> Outcome<String> {
    let [begin, end] = markers(name);
    let missing = || Failure::new(format!("expected the lines {begin} and {end}"));
    let (head, rest) = page.split_once(&begin).ok_or_else(missing)?;
    let (_, tail) = rest.split_once(&end).ok_or_else(missing)?;
    Ok(format!("{head}{begin}\n\n{}\n\n{end}{tail}", text.trim()))
}

fn markers(name: &str) -> [String; 2] {
    ["begin", "end"].map(|side| format!("<!-- {name}: {side} -->"))
}

fn parse(path: &str, page: &str) -> Outcome<Vec<Block>> {
    let file = if path == MAIN_PAGE { "" } else { path.trim_start_matches("docs/") };
    let mut blocks = Vec::new();
    let mut heading = "";
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            heading = line.trim_start_matches(['#', ' ']);
        }
        // Only columns of numbers are right-aligned.
        ensure(!line.contains("--:|"), || format!("{heading}: results outside a block"))?;
        let name = line.strip_prefix("<!-- ").and_then(|line| line.strip_suffix(": begin -->"));
        let Some(name) = name else { continue };
        let [_, end] = markers(name);
        let text = lines.by_ref().take_while(|line| *line != end).collect::<Vec<_>>().join("\n");
        if DERIVED.contains(&name) {
            continue;
        }
        let record = text.trim_start().strip_prefix("<!--").and_then(|text| text.split_once("-->"));
        let (record, text) =
            record.ok_or_else(|| Failure::new(format!("{name}: the environment is missing")))?;
        blocks.push(Block {
            name: name.to_owned(),
            link: format!("[{heading}]({file}#{})", anchor(heading)),
            environment: toml::from_str(record).during(|| name.to_owned())?,
            tables: Table::all(text),
        });
    }
    Ok(blocks)
}

/// Returns the anchor that GitHub derives from a heading.
fn anchor(heading: &str) -> String {
    let text = heading.to_lowercase().replace(' ', "-");
    text.chars().filter(|&symbol| symbol.is_alphanumeric() || symbol == '-').collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str = "<!--\nhost = 'h'\ndate = 'd'\nredoubt = 'r'\npeers = []\n-->\n";
    const TABLE: &str = "| T | A |\n|---|--:|\n| x | 1 |";

    fn page(text: &str) -> String {
        format!("# Page\n## JSON, and more\n<!-- a: begin -->\n\n{text}\n\n<!-- a: end -->\nText\n")
    }

    #[test]
    fn only_the_named_block_is_replaced() {
        assert_eq!(replace_block(&page("old"), "a", "new\n").unwrap(), page("new"));
        let failure = replace_block(&page("old"), "b", "new").unwrap_err();
        assert!(failure.to_string().contains("<!-- b: begin -->"));
        assert!(replace_block("<!-- a: begin -->", "a", "new").is_err());
    }

    #[test]
    fn a_block_has_a_link_an_environment_and_tables() {
        let blocks = parse("docs/benchmarks/x.md", &page(&format!("{RECORD}{TABLE}"))).unwrap();
        assert_eq!(blocks[0].link, "[JSON, and more](benchmarks/x.md#json-and-more)");
        assert_eq!(blocks[0].environment.host, "h");
        assert_eq!(blocks[0].tables[0].value("x", "A"), Some(1.0));
    }

    #[test]
    fn results_without_an_environment_are_rejected() {
        for (text, expected) in [
            (page(TABLE), "a: the environment is missing"),
            (page(RECORD) + TABLE, "JSON, and more: results outside a block"),
        ] {
            assert_eq!(parse(MAIN_PAGE, &text).err().unwrap().to_string(), expected);
        }
    }
}
