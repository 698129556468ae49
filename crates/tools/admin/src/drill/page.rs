//! Renders the results as a self-contained HTML page.

use crate::drill::report::Report;
use std::fmt::Write;

const HEAD: &str = "\
<!doctype html>
<html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">
<title>Redoubt drill</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { margin: 2rem auto; max-width: 60rem; padding: 0 1rem }
div.scroll { overflow-x: auto }
table { border-collapse: collapse; font-variant-numeric: tabular-nums }
td, th { padding: .3rem .8rem; text-align: right; border-bottom: 1px solid #8884; white-space: nowrap }
td:nth-child(-n+3), th:nth-child(-n+3) { text-align: left }
td.bar { width: 12rem; text-align: left }
td.bar i { display: block; height: .8rem; background: #c33; min-width: 2px }
</style>
<h1>Redoubt drill</h1>
";

/// Renders the complete page.
pub(crate) fn html(report: &Report) -> String {
    let (p50, max) = report.gaps();
    let mut page = HEAD.to_owned();
    let _ = writeln!(
        page,
        "<p>{}</p>\n<div class=\"scroll\"><table>\n<tr><th>Time (UTC)<th>Fault<th>Primary<th>Write outage, ms<th><th>\
         Recovery, ms<th>Writes<th>Lost<th>Stale reads<th>Full syncs",
        escaped(report.summary(None).trim_end()),
    );
    for round in &report.rounds {
        let _ = writeln!(
            page,
            "<tr><td>{}<td>{}<td>{} → {}<td>{}<td class=\"bar\"><i style=\"width:{}%\"></i><td>{}<td>{}<td>{}<td>{}\
             <td>{}",
            time(round.began.0 / 1000),
            round.fault.name(),
            escaped(&round.from.to_string()),
            escaped(&round.to.to_string()),
            round.gap_ms,
            round.gap_ms * 100 / max.max(1),
            round.recovery_ms,
            round.acknowledged,
            round.lost,
            round.stale,
            round.full_syncs,
        );
    }
    let _ = writeln!(page, "</table></div>\n<p>Median {p50} ms, longest {max} ms.</p>");
    page
}

/// Formats the time of day in UTC.
fn time(unix_s: u64) -> String {
    let hours = unix_s / 3600 % 24;
    let minutes = unix_s / 60 % 60;
    format!("{hours:02}:{minutes:02}:{:02}", unix_s % 60)
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_shows_each_round_and_escapes_markup() {
        let page = html(&crate::drill::report::tests::report());
        assert_eq!(page.matches("<tr><td>00:00:01").count(), 2);
        assert!(page.contains("&quot;&lt;b&gt;") && !page.contains("<b>"), "{page}");
    }
}
