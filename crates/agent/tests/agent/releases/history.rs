//! A folder of `tidings setup` with a history of rotations, as `release/recording/history.py` has
//! written it with each release.

use std::fs;

use super::site::setup;
use super::{RELEASE_0_7, fixtures_since};

#[test]
fn the_folder_of_each_release_keeps_its_history() {
    for dir in fixtures_since(RELEASE_0_7, "history") {
        let history = || fs::read_to_string(dir.path().join("east/hosts/a/history.txt")).unwrap();
        let recorded = history();

        setup(dir.path(), "apply east");
        assert_eq!(history(), recorded);
    }
}
