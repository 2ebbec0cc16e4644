//! Writes the page of metrics from what agents export.
//!
//! In `metrics.txt`, a line `@ PREFIX OTHER_PREFIX` stands for a table. A metric goes to the table
//! with its longest prefix, and the counters of the core go to `@ protocol`.

mod scrapes;

use std::collections::BTreeMap;

use tidings::stats::Stats;

use super::sources;
use crate::generated::check_or_rewrite;

#[test]
fn the_page_of_metrics_is_up_to_date() {
    let mut metrics = parse(&scrapes::of_all_features());
    assert_none_is_missing(&metrics);

    // These keep the order of the code, in which one help text can refer to the one before.
    let of_core = Stats::explained().map(|(name, _)| format!("tidings_{name}_total"));
    let of_core =
        Vec::from_iter(of_core.map(|name| metrics.remove(&name).expect(&name).row(&name)));

    let words = sources::read("http/tests/routes/reference/metrics.txt");
    let tables = words.lines().filter_map(|line| line.strip_prefix("@ "));
    let prefixes = Vec::from_iter(tables.flat_map(|line| line.split(' ')));
    let prefix_of = |name: &str| {
        let fitting = prefixes.iter().filter(|prefix| name.starts_with(**prefix));
        *fitting.max_by_key(|prefix| prefix.len()).expect(name)
    };
    let rows_of = |prefix: &str| {
        let own = metrics.iter().filter(|(name, _)| prefix_of(name) == prefix);
        String::from_iter(own.map(|(name, metric)| metric.row(name)))
    };

    let lines = words.lines().map(|line| match line.strip_prefix("@ ") {
        Some("protocol") => format!("{HEADER}{}", of_core.concat()),
        Some(own) => format!("{HEADER}{}", String::from_iter(own.split(' ').map(rows_of))),
        None => line.to_owned(),
    });
    check_or_rewrite("reference/metrics.md", "Metrics", &Vec::from_iter(lines).join("\n"));
}

#[derive(Default)]
struct Metric {
    kind: String,
    help: String,
    /// Each with the values that its samples have.
    labels: Vec<(String, Vec<String>)>,
}

fn parse(scrapes: &str) -> BTreeMap<String, Metric> {
    let (mut metrics, mut current) = (BTreeMap::<String, Metric>::new(), "");
    for line in scrapes.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|it| it.split_once(' ')) {
            current = name;
            metrics.entry(name.to_owned()).or_default().help = help.to_owned();
        } else if let Some(kind) = line.strip_prefix(&format!("# TYPE {current} ")) {
            metrics.get_mut(current).expect(line).kind = kind.to_owned();
        } else if let Some((_, labels)) = line.split_once('{') {
            metrics.get_mut(current).expect(line).add_labels(labels);
        }
    }
    metrics
}

impl Metric {
    /// `text` is the rest of a sample, such as `a="1",b="2"} 5`.
    fn add_labels(&mut self, text: &str) {
        let parts = Vec::from_iter(text.split('"'));
        for [name, value] in parts.as_chunks().0 {
            let name = name.trim_matches([',', '=']);
            if self.labels.iter().all(|(known, _)| known != name) {
                self.labels.push((name.to_owned(), Vec::new()));
            }
            let (_, values) = self.labels.iter_mut().find(|(known, _)| known == name).unwrap();
            if values.iter().all(|known| known != value) {
                values.push((*value).to_owned());
            }
        }
    }

    fn row(&self, name: &str) -> String {
        let labels =
            self.labels.iter().filter(|(label, _)| label != "le").map(|(label, values)| {
                match FIXED_LABELS.contains(&label.as_str()) {
                    true => format!("`{label}` ({})", values.join(", ")),
                    false => format!("`{label}`"),
                }
            });
        let labels = Vec::from_iter(labels).join(", ");
        format!("\n| `{name}` | {} | {labels} | {} |", self.kind, self.help)
    }
}

/// A metric that needs a rare state would otherwise be left out without a word.
fn assert_none_is_missing(metrics: &BTreeMap<String, Metric>) {
    for file in EXPORTERS {
        let source = sources::read(file);
        let code = source.split("#[cfg(test)]").next().unwrap();
        for rest in code.split("\"tidings_").skip(1) {
            let start = format!("tidings_{}", rest.split(['"', '{']).next().unwrap());
            let is_scraped = metrics.keys().any(|name| name.starts_with(&start));
            assert!(is_scraped, "no agent in scrapes.rs exports {start}, which {file} has");
        }
    }
}

const HEADER: &str = "| metric | type | labels | meaning |\n|---|---|---|---|";

/// Every scrape has all values of these labels.
const FIXED_LABELS: [&str; 5] = ["status", "kind", "health", "path", "port"];

const EXPORTERS: [&str; 5] = [
    "http/src/native/metrics.rs",
    "http/src/native/metrics/sites.rs",
    "http/src/native/signatures.rs",
    "http/src/native/store/metrics.rs",
    "server/src/handlers/mod.rs",
];
