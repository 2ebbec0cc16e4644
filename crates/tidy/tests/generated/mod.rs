//! Keeps a page of the manual equal to what a test generates from the code.
//!
//! The tests of several crates include this file by its path.

use std::fs;
use std::path::Path;

/// Fails if `page` is stale, or writes it anew under `REWRITE=1`.
///
/// `page` is a path within `docs/`, such as `reference/commands.md`.
pub(crate) fn check_or_rewrite(page: &str, title: &str, body: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(page);
    let expected = format!("{MARK}\n# {title}\n\n{NOTICE}\n\n{}\n", body.trim());
    if std::env::var_os("REWRITE").is_some() {
        return fs::write(path, expected).expect(page);
    }

    let found = fs::read_to_string(path).expect(page);
    let same = found.lines().zip(expected.lines()).take_while(|(a, b)| a == b).count();
    assert!(
        found == expected,
        "docs/{page} is stale; run only this test with `REWRITE=1`. Line {}:\n\
         the page has: {}\nthe code has: {}",
        same + 1,
        found.lines().nth(same).unwrap_or("(the end)"),
        expected.lines().nth(same).unwrap_or("(the end)"),
    );
}

const MARK: &str =
    "<!-- Generated from the code. Do not edit: CONTRIBUTING.md says how to change it. -->";
const NOTICE: &str = "This page is generated from the code.";
