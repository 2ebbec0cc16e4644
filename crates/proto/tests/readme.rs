//! The comparison in the README is made from the measurements in `docs/results/serf.md`.
//! `REWRITE=1 cargo test -p tidings-proto --test proto readme` writes it anew.

use std::fs;
use std::path::Path;

const HEAD: &str = "| 100 agents, medians |";
/// The benchmark records this many seconds for a join that did not complete.
const JOIN_TIMEOUT: f64 = 20.0;

/// What a row says, the measurement that it shows, its unit and its digits after the point.
const ROWS: [(&str, &str, &str, usize); 10] = [
    ("CPU per idle agent", "idle CPU, ms/s per agent", " ms/s", 2),
    ("memory per agent (RSS)", "idle RSS, MiB", " MiB", 1),
    ("the same, with shared pages divided among the agents (PSS)", "idle PSS, MiB", " MiB", 1),
    ("network traffic per idle agent", "idle UDP, B/s per agent", " B/s", 0),
    ("all agents join at once", "join at once, all know all, s", " s", 2),
    ("an event reaches all agents", "event at all, ms", " ms", 0),
    ("all agents detect a killed agent", "kill -9 known to all, s", " s", 1),
    ("recovery after a partition of 60 s", "60 s split, heal, all know all, s", " s", 1),
    (
        "30 agents freeze for 10 s at a time, over 120 s: false reports of failure, counting only \
         agents that never froze",
        "30 agents freeze, false deaths of agents that never froze",
        "",
        0,
    ),
    (
        "network traffic per agent in that test",
        "30 agents freeze, UDP and TCP, B/s per agent",
        " B/s",
        0,
    ),
];

/// The medians of Serf and of Tidings with 100 agents and their date, if they have been measured.
fn measured<'a>(results: &'a str, what: &str) -> Option<([f64; 2], &'a str)> {
    let line = results.lines().find(|line| line.starts_with(&format!("| 100 | {what} |")))?;
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    let medians = [cells[3], cells[4]].map(|cell| {
        let median = cell.split(' ').next().expect("a cell");
        median.parse().unwrap_or_else(|_| panic!("{what}: {cell:?} is no measurement"))
    });
    Some((medians, cells[6]))
}

/// The rows of the table, and the line below it.
fn comparison(results: &str) -> String {
    let (mut rows, mut dates) = (String::new(), Vec::new());
    for (says, what, unit, digits) in ROWS {
        let Some((medians, date)) = measured(results, what) else { continue };
        let cell = |median: f64| match what.starts_with("join") && median == JOIN_TIMEOUT {
            true => format!("over {median}{unit}"),
            false => format!("{median:.digits$}{unit}"),
        };
        let [serf, ours] = medians.map(cell);
        rows += &format!("| {says} | {serf} | {ours} |\n");
        dates.push(date);
    }
    dates.sort_unstable();
    dates.dedup();
    assert!(!dates.is_empty(), "docs/results/serf.md has no row of the README");
    format!("{rows}\nMeasured on {}.", dates.join(" and "))
}

#[test]
fn the_comparison_shows_what_was_measured() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: &str| fs::read_to_string(root.join(path)).expect("a readable file");
    let (readme, results) = (read("README.md"), read("docs/results/serf.md"));
    let (before, table) = readme.split_once(HEAD).expect("the README has the comparison");
    let (head, rows) = table.split_once("---:|\n").expect("a table");
    let (_, dated) = rows.split_once("\n\nMeasured on ").expect("the date below the table");
    let (_, after) = dated.split_once('\n').expect("text after the date");
    let rows = comparison(&results);
    let expected = format!("{before}{HEAD}{head}---:|\n{rows}\n{after}");
    if std::env::var_os("REWRITE").is_some() {
        fs::write(root.join("README.md"), expected).expect("the README can be written");
        return;
    }
    assert!(readme == expected, "README.md differs from docs/results/serf.md. Expected:\n{rows}");
}
