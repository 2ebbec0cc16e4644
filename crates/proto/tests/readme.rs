//! The comparison in the README is made from the measurements in `docs/results/serf.md`.
//! `REWRITE=1 cargo test -p tidings-proto --test proto readme` writes it anew.

use std::fs;
use std::path::Path;

const HEAD: &str = "| 100 agents, medians |";
/// The benchmark records this many seconds for a join that did not complete.
const JOIN_TIMEOUT: f64 = 20.0;

/// What a row says, the measurement that it shows, its unit and its digits after the point.
const ROWS: [(&str, &str, &str, usize); 9] = [
    ("CPU per idle agent", "idle CPU per agent, ms/s", " ms/s", 2),
    ("memory per agent (RSS)", "RSS, MiB", " MiB", 1),
    ("the same, with shared pages divided among the agents (PSS)", "PSS, MiB", " MiB", 1),
    ("network traffic per idle agent", "idle UDP with headers, B/s per node", " B/s", 0),
    ("all agents join at once", "all join one seed at once, all list all, s", " s", 2),
    ("an event reaches all agents", "event at all, ms", " ms", 0),
    ("all agents detect a killed agent", "`kill -9`: all report, s", " s", 1),
    ("recovery after a partition of 60 s", "heal after a split, s (60 s long)", " s", 1),
    (
        "living agents declared failed in 120 s, while 30 agents freeze for 10 s at a time",
        "30 agents stopped 10 s, run 0.1 s, for 120 s: false deaths",
        "",
        0,
    ),
];

/// The medians of Serf and of Tidings with 100 agents.
fn medians(results: &str, what: &str) -> [f64; 2] {
    let line = results.lines().find(|line| line.starts_with(&format!("| 100 | {what} |")));
    let line = line.unwrap_or_else(|| panic!("docs/results/serf.md has no row {what:?}"));
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    [cells[3], cells[4]].map(|cell| {
        let median = cell.split(' ').next().expect("a cell");
        median.parse().unwrap_or_else(|_| panic!("{what}: {cell:?} is no measurement"))
    })
}

#[test]
fn the_comparison_shows_what_was_measured() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: &str| fs::read_to_string(root.join(path)).expect("a readable file");
    let (readme, results) = (read("README.md"), read("docs/results/serf.md"));
    let (before, table) = readme.split_once(HEAD).expect("the README has the comparison");
    let (head, rows) = table.split_once("---:|\n").expect("a table");
    let (_, after) = rows.split_once("\n\n").expect("text after the table");
    let row = |&(says, what, unit, digits): &(&str, &str, &str, usize)| {
        let cell = |median: f64| match what.starts_with("all join") && median == JOIN_TIMEOUT {
            true => format!("over {median}{unit}"),
            false => format!("{median:.digits$}{unit}"),
        };
        let [serf, ours] = medians(&results, what).map(cell);
        format!("| {says} | {serf} | {ours} |\n")
    };
    let rows: String = ROWS.iter().map(row).collect();
    let expected = format!("{before}{HEAD}{head}---:|\n{rows}\n{after}");
    if std::env::var_os("REWRITE").is_some() {
        fs::write(root.join("README.md"), expected).expect("the README can be written");
        return;
    }
    assert!(readme == expected, "README.md differs from docs/results/serf.md. Expected:\n{rows}");
}
