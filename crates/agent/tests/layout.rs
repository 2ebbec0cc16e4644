//! Checks that the imports of the agent point down the table in ARCHITECTURE.md.

use std::fs;
use std::path::{Path, PathBuf};

/// The parts of the agent, highest first. Parts in the same row must not name each other.
const ROWS: [&[&str]; 15] = [
    &["main"],
    &["cli"],
    &["daemon"],
    &["dns", "redis"],
    &["http"],
    &["http::consul", "http::native", "http::ui"],
    &["http::kv"],
    &["http::server"],
    &["handlers"],
    &["checks"],
    &["launcher"],
    &["backup"],
    &["api"],
    &["config"],
    &[
        "children",
        "connections",
        "open_files",
        "failure",
        "journal",
        "log",
        "name_service",
        "os",
        "outbound",
        "text",
    ],
];

/// The row and the name of the innermost part that holds a path.
fn part_of(path: &str) -> Option<(usize, &'static str)> {
    let parts = ROWS.iter().enumerate().flat_map(|(n, row)| row.iter().map(move |part| (n, *part)));
    let holds = |part: &str| format!("{path}::").starts_with(&format!("{part}::"));
    parts.filter(|(_, part)| holds(part)).max_by_key(|(_, part)| part.len())
}

/// The paths from the root of the crate that a module names with `crate::` or `super::`.
fn named(module: &str, text: &str) -> Vec<String> {
    // In the tests at the end of a file, `super` is the file itself.
    let text = text.split("\nmod tests {").next().unwrap_or_default();
    let code: String = text.lines().flat_map(|line| line.split("//").next()).collect();
    let is_path = |c: char| c.is_alphanumeric() || "_:".contains(c);
    let mut paths = Vec::new();
    for (at, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        if code[..at].ends_with(is_path) {
            continue;
        }
        let (start, rest) = code[at..].split_at(code[at..].find(|c| !is_path(c)).unwrap_or(0));
        let list = rest.strip_prefix('{').and_then(|list| list.split(';').next());
        for item in list.unwrap_or_default().trim_end_matches([',', '}', ' ']).split(',') {
            let end = item.trim().split(|c| !is_path(c)).next().unwrap_or_default();
            paths.push(resolved(module, &format!("{start}{end}")));
        }
    }
    paths
}

fn resolved(module: &str, path: &str) -> String {
    let mut names: Vec<&str> = module.split("::").collect();
    for name in path.split("::") {
        match name {
            "crate" => names.clear(),
            "super" => names.truncate(names.len().saturating_sub(1)),
            "" | "self" => {}
            name => names.push(name),
        }
    }
    names.join("::")
}

/// The paths that a module names, but must not.
fn forbidden(module: &str, text: &str) -> Vec<String> {
    let (row, part) = part_of(module).unwrap_or_else(|| panic!("{module} is in no row"));
    let allowed = |path: &str| part_of(path).is_some_and(|other| other.1 == part || other.0 > row);
    named(module, text).into_iter().filter(|path| !allowed(path)).collect()
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

#[test]
fn imports_point_down() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut findings = Vec::new();
    for path in sources(&root) {
        let file = path.strip_prefix(&root).unwrap().to_str().unwrap();
        let module = file.trim_end_matches(".rs").trim_end_matches("/mod").replace('/', "::");
        let found = forbidden(&module, &fs::read_to_string(&path).unwrap());
        findings.extend(found.iter().map(|name| format!("{file} names `{name}`")));
    }
    assert!(findings.is_empty(), "imports must point down:\n{}", findings.join("\n"));
}

#[test]
fn imports_that_point_up_or_sideways_are_found() {
    assert_eq!(forbidden("config", "use crate::{\nos,\ncli::args,\n};"), ["cli::args"]);
    assert_eq!(forbidden("http::ui", "use super::{kv, native};"), ["http::native"]);
    assert_eq!(forbidden("http::server::app", "super::super::router(app)"), ["http::router"]);
    assert_eq!(forbidden("log", "use crate::Failure; // crate::cli"), ["Failure"]);
    assert!(forbidden("http::consul::agent", "use super::shape; use crate::os;").is_empty());
}
