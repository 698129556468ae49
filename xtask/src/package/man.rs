//! Generates man pages from help texts and from the sample configuration file.

use super::help::{Block, Help};
use std::fmt::Write;

/// The metadata of a man page.
pub struct Page<'a> {
    /// The page's name, such as `redoubt-cli`.
    pub name: &'a str,
    /// The manual section.
    pub section: u8,
    /// The summary that `whatis` prints.
    pub summary: &'a str,
    /// The version of the program, such as `redoubt 0.1.0`.
    pub version: &'a str,
    /// The date of the version, as `YYYY-MM-DD`.
    pub day: &'a str,
}

impl Page<'_> {
    /// Renders `help` with the man macros.
    pub fn render(&self, help: &Help) -> String {
        let Page { name, section, summary, version, day } = self;
        let mut text = format!(
            ".TH {} {section} {day} \"{version}\"\n.nh\n.ad l\n.SH NAME\n{} \\- {}\n",
            name.to_uppercase().replace('-', "\\-"),
            escaped(name),
            escaped(summary)
        );
        if !help.usage.is_empty() {
            text.push_str(".SH SYNOPSIS\n.nf\n");
            help.usage.iter().for_each(|form| line(&mut text, form));
            text.push_str(".fi\n");
        }
        let first = help.blocks.first();
        if first.is_some_and(|block| !matches!(block, Block::Heading(_))) {
            text.push_str(".SH DESCRIPTION\n");
        }
        let mut literal = false;
        for block in &help.blocks {
            let is_literal = matches!(block, Block::Literal(_));
            if is_literal != literal {
                text.push_str(if is_literal { ".PP\n.nf\n" } else { ".fi\n" });
                literal = is_literal;
            }
            match block {
                Block::Heading(heading) => {
                    let _ = writeln!(text, ".SH \"{}\"", escaped(&heading.to_uppercase()));
                }
                Block::Text(paragraph) => {
                    text.push_str(".PP\n");
                    line(&mut text, paragraph);
                }
                Block::Item(term, meaning) => {
                    let _ = writeln!(text, ".TP\n\\fB{}\\fR", escaped(term));
                    line(&mut text, meaning);
                }
                Block::Literal(example) => line(&mut text, example),
            }
        }
        if literal {
            text.push_str(".fi\n");
        }
        text
    }
}

/// Appends a line of text, escaping a leading control character.
fn line(text: &mut String, words: &str) {
    let guard = if words.starts_with(['.', '\'']) { "\\&" } else { "" };
    if !words.is_empty() {
        let _ = writeln!(text, "{guard}{}", escaped(words));
    }
}

fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    text.replace('"', "\\(dq").replace('\'', "\\(aq").replace('`', "\\(ga")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_contains_the_help_text() {
        let help = Help::parse("Usage: tool FILE\n\nOptions:\n  -a 'B'  adds\n\n.b is text.\n");
        let page = Page {
            name: "my-tool",
            section: 1,
            summary: "a tool",
            version: "tool 1",
            day: "2026-01-02",
        };
        let expected = ".TH MY\\-TOOL 1 2026-01-02 \"tool 1\"\n.nh\n.ad l\n.SH NAME\nmy\\-tool \\- a tool\n\
                        .SH SYNOPSIS\n.nf\ntool FILE\n.fi\n.SH \"OPTIONS\"\n.TP\n\\fB\\-a \\(aqB\\(aq\\fR\nadds\n\
                        .PP\n\\&.b is text.\n";
        assert_eq!(page.render(&help), expected);
    }
}
