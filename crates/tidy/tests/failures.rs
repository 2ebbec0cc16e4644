//! Checks that the tests that `tests/known-failures.md` names for each known failure of gossip
//! systems exist.

use std::fs;

#[test]
fn every_failure_names_tests_that_exist() {
    let root = crate::root();
    let page = fs::read_to_string(root.join("tests/known-failures.md")).expect("the page");
    let is_row = |line: &&str| line.starts_with("| ") && !line.starts_with("| what happened");
    let rows: Vec<&str> = page.lines().filter(is_row).collect();
    let mut named = 0;
    for row in &rows {
        let cells: Vec<&str> = row.trim_matches('|').split(" | ").map(str::trim).collect();
        let [failure, _, shown] = cells[..] else { panic!("three cells in {row}") };
        let mut file = String::new();
        for name in shown.split('`').skip(1).step_by(2) {
            named += 1;
            if name.contains('/') {
                file = name.to_owned();
                assert!(root.join(name).exists(), "no {name}: {failure}");
                continue;
            }
            assert!(!file.is_empty(), "{name} in no file: {failure}");
            let text = fs::read_to_string(root.join(&file)).unwrap_or_default();
            assert!(text.contains(&format!("fn {name}(")), "no {name} in {file}: {failure}");
        }
        assert!(shown.contains('`') || shown.starts_with("none: "), "no test: {failure}");
    }
    assert!(rows.len() >= 34 && named >= 80, "{} rows and {named} names were read", rows.len());
}
