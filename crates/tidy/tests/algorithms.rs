//! Checks that the table of algorithms in `ARCHITECTURE.md` leads to functions and tests that exist.

use std::fs;

#[test]
fn every_algorithm_names_its_function_and_its_test() {
    let root = crate::root();
    let page = fs::read_to_string(root.join("ARCHITECTURE.md")).expect("the page");
    let table = page.lines().skip_while(|line| !line.starts_with("| algorithm |"));
    let rows = Vec::from_iter(table.skip(2).take_while(|line| line.starts_with('|')));
    assert!(rows.len() >= 11, "{} rows were read", rows.len());

    for row in rows {
        let names = Vec::from_iter(row.split('`').skip(1).step_by(2));
        assert!(names.len() >= 4 && names.len() % 2 == 0, "files and functions alternate: {row}");

        for pair in names.chunks(2) {
            let source = fs::read_to_string(root.join("crates").join(pair[0])).expect(pair[0]);
            let is_defined = |end| source.contains(&format!("fn {}{end}", pair[1]));
            assert!(is_defined('(') || is_defined('<'), "no {} in {}", pair[1], pair[0]);
        }
    }
}
