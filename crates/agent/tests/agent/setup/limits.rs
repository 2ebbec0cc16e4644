//! No command writes a file that its reader refuses, and a full file has a way out.

use std::fs::{self, File};

use super::{Desk, files};
use crate::support::{Agent, one_line_failure, tidings};

const LIST: &str = "x/authority/authorities.txt";
const FILES: &str = "--key x/authority/authority.key --authorities x/authority/authorities.txt";

impl Desk {
    /// Puts a comment in front, so that the file has this size.
    fn fill(&self, name: &str, bytes: usize) {
        self.edit(name, |text| format!("# {}\n{text}", "#".repeat(bytes - text.len() - 3)));
    }

    fn resize(&self, name: &str, bytes: u64) {
        File::options().write(true).open(self.path(name)).unwrap().set_len(bytes).unwrap();
    }
}

#[test]
#[ignore = "costly"]
fn the_file_of_authorities_warns_early_and_keeps_room_for_a_new_authority() {
    let desk = Desk::with_cluster();
    let revoke = format!("authority revoke web --force {FILES}");
    desk.fill(LIST, 32 << 20);
    let printed = desk.run(&format!("authority revoke gone --force {FILES}"));
    assert!(printed.contains("50 % of the 64 MiB") && printed.contains("wiped"), "{printed}");

    desk.fill(LIST, (64 << 20) - 1000);
    desk.refuses(&revoke, 2, "change the authority");
    desk.run(&format!("authority init --key next.key --authorities {LIST}"));

    desk.resize(LIST, (64 << 20) + 1);
    let error = one_line_failure(&desk.attempt("setup remove x c"), 1);
    assert!(error.contains("move the oldest revocations"), "{error}");
}

#[test]
fn a_new_authority_ends_the_old_revocations_and_lets_no_revoked_host_in() {
    let desk = Desk::with_cluster();
    desk.run("setup remove x c");
    desk.run(&format!("authority revoke web {FILES}"));

    desk.edit(LIST, |text| format!("{text}version 02\n"));

    desk.rotate("authority", 3);
    let copy = desk.read("x/hosts/a/authorities.txt");
    assert_eq!(copy.lines().count(), 1, "{copy}");
    assert!(desk.run("setup renew x").contains("web is revoked"));
    desk.refuses("setup renew x web", 1, "web is revoked");
}

#[test]
fn a_wiped_host_leaves_no_key_and_is_revoked_only_as_an_administrator() {
    let desk = Desk::with_cluster();
    let before = desk.read(LIST);
    assert!(!desk.run("setup remove x web --wiped").contains("rotate"));
    assert_eq!(desk.read(LIST), before);

    let left = files(&desk.path("x/removed"));
    assert!(left.keys().any(|path| path.ends_with("agent.toml")));
    assert!(left.values().all(|text| !text.contains("node-key")));

    assert!(desk.run("setup remove x c --wiped").contains("c is revoked all the same"));
    assert!(desk.read(LIST).ends_with(" c\n"));
}

#[test]
fn a_ninth_authority_is_refused_before_it_is_written() {
    let desk = Desk::with_cluster();
    for number in 2..=8 {
        desk.run(&format!("authority init --key {number}.key --authorities {LIST}"));
    }

    desk.refuses(&format!("authority init --key 9.key --authorities {LIST}"), 2, "at most 8");
    desk.run("setup remove x web");
}

#[test]
fn a_full_list_of_certificates_stops_growing_and_can_be_put_aside() {
    let desk = Desk::with_cluster();
    let list = "x/authority/authority.key.issued";
    desk.resize(list, 256 << 20);

    let issue = format!("authority issue web --out x/hosts/web/node.cert {FILES}");
    let error = one_line_failure(&desk.attempt(&issue), 2);
    assert!(error.contains("move this list"), "{error}");
    assert_eq!(desk.path(list).metadata().unwrap().len(), 256 << 20);

    fs::rename(desk.path(list), desk.path("archive")).unwrap();
    desk.run("setup renew x");
    desk.run("setup remove x web");
    assert!(desk.read(LIST).ends_with(" web\n"));
}

#[test]
fn no_key_is_added_where_an_agent_would_miss_it_and_none_is_missed() {
    let desk = Desk::with_cluster();
    desk.fill("x/keyring", 64 << 10);
    desk.refuses("keyring add x/keyring", 2, "delete comments");

    let error = one_line_failure(&desk.attempt("setup rotate x keyring --force"), 1);
    assert!(error.contains("at most 65536"), "{error}");

    desk.fill("x/keyring", 65 << 10);
    let mut command = tidings();
    command.current_dir(&desk.0);
    Agent::start_by(command, "a", &["--keyring", "x/keyring"]).wait_until_ready();
}

#[test]
fn setup_gives_a_host_no_file_beyond_its_limit() {
    for (file, secret) in [
        ("x/hosts/a/tokens", "metrics-token"),
        ("x/hosts/a/redis-users", "redis-password"),
        ("x/tls-ca.pem", "tls-authority"),
    ] {
        let desk = Desk::with_cluster();
        desk.fill(file, 1 << 20);
        let error = one_line_failure(&desk.attempt(&format!("setup rotate x {secret} --force")), 1);
        assert!(error.contains(file) && error.contains("shorten"), "{error}");
        assert_eq!(desk.read(file).len(), 1 << 20);

        desk.edit(file, |text| text.trim_start_matches(['#', ' ']).to_owned());
        assert!(desk.run("setup rotate x").contains("Step 1"));
    }

    let prefixes = Vec::from_iter((0..65).map(|number| format!("--strong {number}/"))).join(" ");
    Desk::with_cluster().refuses(&format!("setup init y a=127.0.0.1 {prefixes}"), 2, "at most 64");
}

#[test]
fn only_a_host_without_a_vote_gets_the_advice_to_remove_it_as_wiped() {
    let desk = Desk::with_cluster();
    assert!(desk.run("setup remove x web").contains("--wiped"));
    assert!(!desk.run("setup remove x c").contains("--wiped"));
}
