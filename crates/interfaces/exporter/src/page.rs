//! A page of metrics in the Prometheus text format.
//!
//! Series are collected first and written at the end, because all samples of a metric must be grouped under one
//! `# TYPE` line. Duplicates are merged, because Prometheus rejects a page that has the same series twice.
//!
//! Source: Prometheus text exposition format 0.0.4.

use crate::help;
use std::collections::BTreeMap;
use std::fmt::{self, Write};

/// The `Content-Type` of a page.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=values";

/// Label names and values.
pub(crate) type Labels<'a> = [(&'a str, &'a str)];

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram,
    Summary,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
            Kind::Summary => "summary",
        }
    }
}

/// All samples of one metric, keyed by their sort order and their formatted suffix and labels.
#[derive(Debug)]
struct Family {
    kind: Kind,
    samples: BTreeMap<(SortKey, String), f64>,
}

/// The sort order of a histogram or summary line: by its labels without the bound, then by the bound.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    series: String,
    position: usize,
}

/// A page under construction.
#[derive(Debug)]
pub struct Page {
    namespace: String,
    families: BTreeMap<String, Family>,
    /// The labels for every series that is added from now on.
    common: Vec<(String, String)>,
}

impl Page {
    /// Creates an empty page whose metric names start with `namespace`.
    pub fn new(namespace: &str) -> Page {
        Page { namespace: namespace.to_owned(), families: BTreeMap::new(), common: Vec::new() }
    }

    /// Adds a label to every series that is added from now on.
    pub fn label_all(&mut self, name: &str, value: &str) {
        self.common.push((name.to_owned(), value.to_owned()));
    }

    /// Adds a gauge.
    pub(crate) fn gauge(&mut self, name: &str, value: f64, labels: &Labels<'_>) {
        self.number(name, Kind::Gauge, value, labels);
    }

    /// Adds a counter.
    pub(crate) fn counter(&mut self, name: &str, value: f64, labels: &Labels<'_>) {
        self.number(name, Kind::Counter, value, labels);
    }

    /// Adds a single sample.
    pub(crate) fn number(&mut self, name: &str, kind: Kind, value: f64, labels: &Labels<'_>) {
        let written = self.written(labels, None);
        self.add(name, kind, SortKey::default(), written, value);
    }

    /// Adds a summary: quantiles, with the count and sum of the observations.
    pub(crate) fn summary(
        &mut self,
        name: &str,
        labels: &Labels<'_>,
        quantiles: &[(f64, f64)],
        count: f64,
        sum: f64,
    ) {
        self.add_distribution(name, Kind::Summary, labels, quantiles, count, sum);
    }

    /// Adds a histogram: cumulative buckets, with the count and sum of the observations.
    pub(crate) fn histogram(
        &mut self,
        name: &str,
        labels: &Labels<'_>,
        buckets: &[(f64, f64)],
        count: f64,
        sum: f64,
    ) {
        let mut buckets = buckets.to_vec();
        buckets.push((f64::INFINITY, count));
        self.add_distribution(name, Kind::Histogram, labels, &buckets, count, sum);
    }

    fn add_distribution(
        &mut self,
        name: &str,
        kind: Kind,
        labels: &Labels<'_>,

        steps: &[(f64, f64)],
        count: f64,
        sum: f64,
    ) {
        let (ending, bound) =
            if kind == Kind::Histogram { ("_bucket", "le") } else { ("", "quantile") };
        let series = self.written(labels, None);
        let sort_key = |position| SortKey { series: series.clone(), position };
        for (position, (at, value)) in steps.iter().enumerate() {
            let written = self.written(labels, Some((bound, &Number(*at).to_string())));
            self.add(name, kind, sort_key(position), format!("{ending}{written}"), *value);
        }
        self.add(name, kind, sort_key(steps.len()), format!("_sum{series}"), sum);
        self.add(name, kind, sort_key(steps.len() + 1), format!("_count{series}"), count);
    }

    fn add(&mut self, name: &str, kind: Kind, sort_key: SortKey, line: String, value: f64) {
        let name = if self.namespace.is_empty() {
            name.to_owned()
        } else {
            format!("{}_{name}", self.namespace)
        };
        let family =
            self.families.entry(name).or_insert_with(|| Family { kind, samples: BTreeMap::new() });
        if family.kind == kind {
            family.samples.insert((sort_key, line), value);
        }
    }

    /// Formats the labels, sorted by name.
    fn written(&self, labels: &Labels<'_>, bound: Option<(&str, &str)>) -> String {
        let common = self.common.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mut all: Vec<(&str, &str)> = labels.iter().copied().chain(common).collect();
        all.sort_by_key(|(name, _)| *name);
        // A label of the series overrides a common label.
        all.dedup_by_key(|(name, _)| *name);
        all.extend(bound);
        if all.is_empty() {
            return String::new();
        }
        let pairs = all.iter().map(|(name, value)| format!("{name}=\"{}\"", Escaped(value)));
        format!("{{{}}}", pairs.collect::<Vec<_>>().join(","))
    }
}

impl fmt::Display for Page {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, family) in &self.families {
            let own = name.strip_prefix(&self.namespace).unwrap_or(name).trim_start_matches('_');
            writeln!(out, "# HELP {name} {}", help::of(own))?;
            writeln!(out, "# TYPE {name} {}", family.kind.word())?;
            for ((_, line), value) in &family.samples {
                writeln!(out, "{name}{line} {}", Number(*value))?;
            }
        }
        Ok(())
    }
}

/// Formats a label value with escapes.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '\\' => out.write_str("\\\\")?,
                '"' => out.write_str("\\\"")?,
                '\n' => out.write_str("\\n")?,
                other => out.write_char(other)?,
            }
        }
        Ok(())
    }
}

/// Formats a number in Prometheus syntax.
struct Number(f64);

impl fmt::Display for Number {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            number if number.is_nan() => out.write_str("NaN"),
            f64::INFINITY => out.write_str("+Inf"),
            f64::NEG_INFINITY => out.write_str("-Inf"),
            number => write!(out, "{number}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_follows_the_text_format() {
        let mut page = Page::new("redis");
        page.counter("b_total", 2.0, &[("z", "1"), ("a", "say \"hi\"\\\n")]);
        page.gauge("a", 0.5, &[]);
        page.gauge("a", f64::INFINITY, &[]);
        page.label_all("group", "g");
        page.gauge("c", 1.0, &[("group", "own")]);
        page.summary("s", &[("cmd", "get")], &[(50.0, 1.5)], 3.0, 4.0);
        page.histogram("h", &[], &[(1.0, 2.0), (16.0, 3.0)], 3.0, 9.0);
        let expected = r#"# TYPE redis_a gauge
redis_a +Inf
# TYPE redis_b_total counter
redis_b_total{a="say \"hi\"\\\n",z="1"} 2
# TYPE redis_c gauge
redis_c{group="own"} 1
# TYPE redis_h histogram
redis_h_bucket{group="g",le="1"} 2
redis_h_bucket{group="g",le="16"} 3
redis_h_bucket{group="g",le="+Inf"} 3
redis_h_sum{group="g"} 9
redis_h_count{group="g"} 3
# TYPE redis_s summary
redis_s{cmd="get",group="g",quantile="50"} 1.5
redis_s_sum{cmd="get",group="g"} 4
redis_s_count{cmd="get",group="g"} 3
"#;
        let page = page.to_string();
        let lines: Vec<&str> = page.lines().filter(|line| !line.starts_with("# HELP ")).collect();
        assert_eq!(lines.join("\n") + "\n", expected);
        assert_eq!(page.matches("# HELP ").count(), 5);
    }
}
