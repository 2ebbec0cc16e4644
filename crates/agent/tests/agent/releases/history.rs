//! A folder of `tidings setup` with a history of rotations, as `release/recording/history.py` has
//! written it with each release.

use std::fs;
use std::path::Path;

use super::cluster::expect_no_damage;
use super::rotation::start;
use super::site::{Caller, secret, setup};
use super::{RELEASE_0_7, fixtures_since};
use crate::network::in_a_network;
use crate::support::tidings;

const HOSTS: [(&str, &str); 3] = [("a", "127.77.1.1"), ("b", "127.77.1.2"), ("c", "127.77.1.3")];

#[test]
fn the_folder_of_each_release_keeps_its_history_and_its_id() {
    for dir in fixtures_since(RELEASE_0_7, "history") {
        let dir = dir.path();
        let read = |name: &str| fs::read_to_string(dir.join("east").join(name)).unwrap();
        let kept = || ["hosts/a/history.txt", "hosts/a/redis-users", "hosts/a/tokens"].map(read);
        let recorded = kept();
        let inventory = read("setup.toml");
        let id = inventory.lines().find(|line| line.starts_with("id = ")).unwrap();

        setup(dir, "apply east");
        assert_eq!(kept(), recorded);
        assert!(read("setup.toml").contains(id));

        // As after `git pull` without `unpack`.
        fs::write(dir.join("stale/setup.toml"), read("setup.toml")).unwrap();
        expect_failure(dir, "apply stale", "secrets that this folder lacks");

        // As from version control.
        fs::write(dir.join("east/setup.toml"), &inventory).unwrap();
        setup(dir, "apply east");
        assert_eq!(kept(), recorded);
    }
}

/// `setup` asks the hosts at their recorded addresses, so this needs a network of its own.
#[test]
fn the_hosts_of_each_release_agree_with_their_folder_and_follow_its_next_rotation() {
    in_a_network(|| {
        for dir in fixtures_since(RELEASE_0_7, "history") {
            finish_and_rotate(dir.path());
        }
    });
}

fn finish_and_rotate(dir: &Path) {
    let hosts = HOSTS.map(|(name, address)| start(dir, name, address));
    let token = secret(dir, "operator");
    let operators = hosts.each_ref().map(|agent| Caller { agent, secret: &token });
    operators.iter().for_each(Caller::expect_keys);
    setup(dir, "finish east");

    for words in ["rotate east metrics-token", "rotate east"] {
        setup(dir, words);
        operators[..2].iter().for_each(|operator| operator.run(dir, "reload"));
        expect_failure(dir, "finish east", "c lacks the latest step of this folder");

        operators[2].run(dir, "reload");
        setup(dir, "finish east");
    }

    assert!(setup(dir, "rotate east").contains("The rotation is complete"));
    expect_no_damage(&hosts.each_ref());
}

pub(super) fn expect_failure(dir: &Path, words: &str, reason: &str) {
    let output = tidings().arg("setup").args(words.split(' ')).current_dir(dir).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && error.contains(reason), "{words}: {error}");
}
