//! Extracts the examples from a Markdown page. Only code fences that start in column 0 count.
//!
//! - A `console` block contains `$ command` lines, which a trailing backslash continues. Each command is followed by its
//!   expected output. The expected lines must appear in order, and `...` skips text within a line.
//! - An `sh` block contains commands that need other hosts or privileges. Only its syntax is checked.
//! - A block with a relative `title="PATH"` is written to that file.

use harness::failure::{Failure, Outcome};

/// The delimiter of a code block.
const FENCE: &str = "```";
/// The prefix of a command in a `console` block.
const PROMPT: &str = "$ ";

/// An action and its position in the page.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    /// The 1-based line number of the command or of the opening fence.
    pub line: usize,
    /// The action to perform.
    pub action: Action,
}

/// What an example requires.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Writes a file, relative to the working directory.
    Write { path: String, contents: String },
    /// Checks the syntax of a script without running it.
    CheckSyntax { script: String },
    /// Runs a command. Its output must contain the `expected` fragments; if there are none, it must exit with 0.
    Run { command: String, expected: Vec<String> },
}

/// Returns the steps of a page in order.
///
/// # Errors
/// Returns an error if a code block is not closed.
pub fn parse(text: &str) -> Outcome<Vec<Step>> {
    let lines: Vec<&str> = text.lines().collect();
    let mut steps = Vec::new();
    // The number of lines consumed, which is also the 1-based number of the last of them.
    let mut line = 0;
    while let Some(current) = lines.get(line) {
        line += 1;
        let Some(info) = current.strip_prefix(FENCE) else { continue };
        let len = lines[line..].iter().position(|other| *other == FENCE);
        let len = len.ok_or_else(|| Failure::new(format!("line {line}: unclosed code block")))?;
        let body = &lines[line..line + len];
        let contents = || body.iter().flat_map(|line| [*line, "\n"]).collect::<String>();
        if let Some(path) = relative_title(info) {
            let action = Action::Write { path: path.to_owned(), contents: contents() };
            steps.push(Step { line, action });
        }
        match info {
            "sh" => steps.push(Step { line, action: Action::CheckSyntax { script: contents() } }),
            "console" => steps.extend(parse_console(body, line + 1)),
            _ => {}
        }
        line += len + 1;
    }
    Ok(steps)
}

/// Returns whether `output` contains all `fragments` in order and without overlap.
pub fn contains_in_order(output: &str, fragments: &[String]) -> bool {
    let rest = fragments
        .iter()
        .try_fold(output, |rest, fragment| Some(rest.split_once(fragment.as_str())?.1));
    rest.is_some()
}

fn relative_title(info: &str) -> Option<&str> {
    let (title, _) = info.split_once("title=\"")?.1.split_once('"')?;
    (!title.is_empty() && !title.starts_with('/')).then_some(title)
}

fn parse_console(body: &[&str], first_line: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut lines = body.iter().zip(first_line..).peekable();
    while let Some((text, line)) = lines.next() {
        // Text before the first prompt belongs to no command.
        let Some(command) = text.strip_prefix(PROMPT) else { continue };
        let mut command = command.to_owned();
        while let Some((more, _)) = lines.next_if(|_| command.ends_with('\\')) {
            command.push('\n');
            command.push_str(more);
        }
        let mut expected = Vec::new();
        while let Some((text, _)) = lines.next_if(|(text, _)| !text.starts_with(PROMPT)) {
            let fragments = text.split("...").map(str::trim);
            expected.extend(fragments.filter(|fragment| !fragment.is_empty()).map(str::to_owned));
        }
        steps.push(Step { line, action: Action::Run { command, expected } });
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owned(texts: &[&str]) -> Vec<String> {
        texts.iter().map(ToString::to_string).collect()
    }

    fn run(line: usize, command: &str, expected: &[&str]) -> Step {
        Step { line, action: Action::Run { command: command.into(), expected: owned(expected) } }
    }

    fn check(text: &str, expected: &[Step]) {
        assert_eq!(parse(text).unwrap(), expected, "{text}");
    }

    #[test]
    fn a_console_block_has_commands_and_expected_output() {
        check(
            "# A\n```console\n$ a\n$ b\n x \n\ny\n```",
            &[run(3, "a", &[]), run(4, "b", &["x", "y"])],
        );
        check("```console\n$ a \\\n  b \\\n$ c\nx\n```", &[run(2, "a \\\n  b \\\n$ c", &["x"])]);
        check("```console\n$ a\nx ... y\n...\n$5\n```", &[run(2, "a", &["x", "y", "$5"])]);
        check(
            "```console\n$ a\n```\nx\n```console\n$ b\n```",
            &[run(2, "a", &[]), run(6, "b", &[])],
        );
    }

    #[test]
    fn titled_blocks_are_files_and_sh_blocks_are_scripts() {
        let file = Action::Write { path: "a/b.conf".into(), contents: "x\n\ny\n".into() };
        check("```conf title=\"a/b.conf\"\nx\n\ny\n```\n", &[Step { line: 1, action: file }]);
        let script = Action::CheckSyntax { script: "a\n".into() };
        check("\n```sh\na\n```\n", &[Step { line: 2, action: script }]);
    }

    #[test]
    fn other_blocks_are_ignored() {
        check("```conf title=\"/etc/a.conf\"\nx\n```", &[]);
        check("```\n$ a\n```\n$ b\n```yaml\n$ c\n```", &[]);
        check("  ```console\n  $ a\n  ```", &[]);
    }

    #[test]
    fn an_unclosed_block_is_an_error() {
        assert_eq!(
            parse("\n```console\n$ a").unwrap_err().to_string(),
            "line 2: unclosed code block"
        );
    }

    #[test]
    fn fragments_must_appear_in_order() {
        assert!(contains_in_order("1) a\r\n2) b\n", &owned(&["a", "2) b"])));
        assert!(!contains_in_order("a b", &owned(&["b", "a"])));
        assert!(!contains_in_order("OK", &owned(&["OK", "OK"])));
        assert!(!contains_in_order("abc", &owned(&["a.c"])));
    }
}
