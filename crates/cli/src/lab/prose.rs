//! Formats the sentences with which an experiment or a plan begins.

use tidings_lab::report::summary::wrapped;

/// Wraps the paragraphs, with an empty line between them. One that begins with `- ` is an item of a
/// list.
pub(super) fn paragraphs(paragraphs: &[String]) -> String {
    let wrap = |paragraph: &String| match paragraph.strip_prefix("- ") {
        Some(item) => wrapped(item, "- ", "  "),
        None => wrapped(paragraph, "", ""),
    };

    let all: Vec<String> = paragraphs.iter().map(wrap).collect();
    all.join("\n").trim_end().to_owned()
}

/// The paragraph that says whether the protocol's code or a model runs.
pub(super) fn what_runs(sentences: &str) -> String {
    format!("What runs: {sentences}")
}
