//! Generates the man page `redoubt.conf(5)` from the sample configuration file.
//!
//! In that file, a heading is enclosed in `####`, a comment starts with `# ` and a setting with `#`.

use std::fmt::Write;

/// Renders `sample` with the man macros. `date` has the form `YYYY-MM-DD`.
pub fn of_settings(sample: &str, version: &str, date: &str) -> String {
    let mut page = format!(
        ".TH REDOUBT.CONF 5 {date} \"redoubt {version}\"\n.nh\n.ad l\n.SH NAME\n\
         redoubt.conf \\- settings of a Redoubt server\n.SH DESCRIPTION\n"
    );
    let mut comment = String::new();
    for line in sample.lines().chain([""]) {
        let title = line.strip_prefix("#### ").and_then(|rest| rest.strip_suffix(" ####"));
        // Writing to a string cannot fail.
        if let Some(title) = title {
            let _ = writeln!(page, ".SH \"{}\"", escaped(&title.to_uppercase()));
        } else if let Some(text) = line.strip_prefix("# ") {
            // `\&` keeps a leading period from starting a request.
            let _ = writeln!(comment, "\\&{}", escaped(text));
        } else if line.len() > 1 {
            let setting = escaped(line.trim_start_matches('#'));
            let _ = write!(page, ".TP\n\\fB{setting}\\fR\n{}", std::mem::take(&mut comment));
        } else if !comment.is_empty() {
            let _ = write!(page, ".PP\n{}", std::mem::take(&mut comment));
        }
    }
    page
}

fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    text.replace('"', "\\(dq").replace('\'', "\\(aq").replace('`', "\\(ga")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_contains_comments_headings_and_settings() {
        let sample = "# All of\n# .them\n#\n\n#### Net ####\n\n# 'Limits'\n#lim a-1\n#lim b\n";
        let page = of_settings(sample, "1", "2026-01-02");
        assert!(page.starts_with(".TH REDOUBT.CONF 5 2026-01-02 \"redoubt 1\"\n"), "{page}");
        let expected = ".SH DESCRIPTION\n.PP\n\\&All of\n\\&.them\n.SH \"NET\"\n\
                        .TP\n\\fBlim a\\-1\\fR\n\\&\\(aqLimits\\(aq\n.TP\n\\fBlim b\\fR\n";
        assert!(page.ends_with(expected), "{page}");
    }
}
