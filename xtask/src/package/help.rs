//! Parses `--help` output, so that man pages and completions match it.
//!
//! A help text consists of a `Usage: ...` line with further forms below it, headings, paragraphs, items and examples.
//! An item is a term and its description, separated by two spaces or a line break.

/// A help text.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Help {
    /// The forms of the command line.
    pub usage: Vec<String>,
    /// The remaining blocks, in order.
    pub blocks: Vec<Block>,
}

/// A part of a help text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Block {
    /// A heading above indented lines.
    Heading(String),
    /// A paragraph.
    Text(String),
    /// An option or a term, and its description.
    Item(String, String),
    /// A line to be shown verbatim.
    Literal(String),
}

impl Help {
    /// Parses a help text.
    pub fn parse(text: &str) -> Help {
        let mut help = Help::default();
        let lines: Vec<&str> = text.lines().collect();
        // The indentation of the item whose description may continue.
        let mut item = None;
        let (mut in_usage, mut in_examples) = (false, false);
        for (at, line) in lines.iter().enumerate() {
            let (words, indent) = (line.trim(), line.len() - line.trim_start().len());
            if words.is_empty() {
                (in_usage, item) = (false, None);
            } else if let Some(form) = words.strip_prefix("Usage:") {
                help.usage.push(form.trim().to_owned());
                in_usage = true;
            } else if in_usage {
                help.usage.push(words.to_owned());
            } else if indent == 0 {
                let continues = at > 0 && !lines[at - 1].is_empty();
                let next = lines[at + 1..].iter().find(|line| !line.is_empty());
                let is_above = next.is_some_and(|line| line.starts_with(' '));
                if is_above && !continues && !words.ends_with('.') {
                    in_examples = words.starts_with("Example");
                    help.blocks.push(Block::Heading(words.trim_end_matches(':').to_owned()));
                } else {
                    help.add_text(words, continues);
                }
            } else if item.is_some_and(|item| indent > item) && !words.starts_with('-') {
                help.extend_item(words);
            } else if !in_examples && (words.starts_with('-') || words.contains("  ")) {
                let (term, meaning) = words.split_once("  ").unwrap_or((words, ""));
                help.blocks.push(Block::Item(term.to_owned(), meaning.trim().to_owned()));
                item = Some(indent);
            } else {
                help.blocks.push(Block::Literal(words.to_owned()));
            }
        }
        help
    }

    /// Parses the sample configuration file, in which comments start with `# ` and settings with `#`.
    pub fn of_settings(text: &str) -> Help {
        let mut help = Help::default();
        let mut comment = String::new();
        for line in text.lines().chain([""]) {
            let title = line.strip_prefix("#### ").and_then(|rest| rest.strip_suffix(" ####"));
            if let Some(title) = title {
                help.blocks.push(Block::Heading(title.to_owned()));
            } else if let Some(words) = line.strip_prefix("# ") {
                comment = if comment.is_empty() { words.into() } else { comment + " " + words };
            } else if line.len() > 1 {
                let setting = line.trim_start_matches('#').to_owned();
                help.blocks.push(Block::Item(setting, std::mem::take(&mut comment)));
            } else if !comment.is_empty() {
                help.blocks.push(Block::Text(std::mem::take(&mut comment)));
            }
        }
        help
    }

    /// Adds a line to the current paragraph, or starts a new one.
    fn add_text(&mut self, words: &str, continues: bool) {
        match self.blocks.last_mut() {
            Some(Block::Text(text)) if continues => *text = format!("{text} {words}"),
            _ => self.blocks.push(Block::Text(words.to_owned())),
        }
    }

    /// Appends a line to the description of the last item.
    fn extend_item(&mut self, words: &str) {
        if let Some(Block::Item(_, meaning)) = self.blocks.last_mut() {
            if !meaning.is_empty() {
                meaning.push(' ');
            }
            meaning.push_str(words);
        }
    }

    /// Returns the items that are not options, with their descriptions.
    pub fn words(&self) -> impl Iterator<Item = (&str, &str)> {
        self.items().filter(|(term, _)| !term.starts_with('-'))
    }

    /// Returns each name of every option, with its description.
    pub fn options(&self) -> Vec<(String, String)> {
        let mut found: Vec<(String, String)> = Vec::new();
        let usage = self.usage.iter().map(|form| (form.as_str(), ""));
        for (term, meaning) in self.items().filter(|(term, _)| term.starts_with('-')).chain(usage) {
            for word in term.split([' ', ',', '[', ']', '|']) {
                let is_option = word.trim_start_matches('-').starts_with(char::is_alphanumeric);
                let is_new = found.iter().all(|(name, _)| name != word);
                if word.starts_with('-') && is_option && is_new {
                    found.push((word.to_owned(), meaning.to_owned()));
                }
            }
        }
        found
    }

    fn items(&self) -> impl Iterator<Item = (&str, &str)> {
        self.blocks.iter().filter_map(|block| match block {
            Block::Item(term, meaning) => Some((term.as_str(), meaning.as_str())),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
Sends things.

Usage: tool [OPTIONS]
       tool --check FILE

Where to
  -h HOST      name or
               address
      --port <PORT>
          The port
  -2, -3       either of them

One line
and another:

       as it is

Examples:
   $ tool  -h x
";

    #[test]
    fn a_help_text_is_parsed() {
        let help = Help::parse(TEXT);
        assert_eq!(help.usage, ["tool [OPTIONS]", "tool --check FILE"]);
        let item = |term: &str, meaning: &str| Block::Item(term.into(), meaning.into());
        let expected = [
            Block::Text("Sends things.".into()),
            Block::Heading("Where to".into()),
            item("-h HOST", "name or address"),
            item("--port <PORT>", "The port"),
            item("-2, -3", "either of them"),
            Block::Text("One line and another:".into()),
            Block::Literal("as it is".into()),
            Block::Heading("Examples".into()),
            Block::Literal("$ tool  -h x".into()),
        ];
        assert_eq!(help.blocks, expected);
        let names: Vec<String> = help.options().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["-h", "--port", "-2", "-3", "--check"]);
    }

    #[test]
    fn a_configuration_file_is_parsed() {
        let help = Help::of_settings(
            "# All of\n# them.\n#\n# More.\n\n\n#### Net ####\n\n# The port.\n#port 1\n\n# Limits.\n#lim a 1\n#lim b 2\n",
        );
        let item = |term: &str, meaning: &str| Block::Item(term.into(), meaning.into());
        let expected = [
            Block::Text("All of them.".into()),
            Block::Text("More.".into()),
            Block::Heading("Net".into()),
            item("port 1", "The port."),
            item("lim a 1", "Limits."),
            item("lim b 2", ""),
        ];
        assert_eq!(help.blocks, expected);
    }
}
