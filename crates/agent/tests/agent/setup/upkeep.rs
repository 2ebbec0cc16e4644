//! The folder after its first day. `tests/guides/year.py` changes one beside a running cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::{Desk, files};

impl Desk {
    pub(super) fn edit(&self, name: &str, change: impl Fn(String) -> String) {
        fs::write(self.path(name), change(self.read(name))).unwrap();
    }

    pub(super) fn rotate(&self, what: &str, steps: usize) {
        let mut line = format!("setup rotate x {what} --force");
        for step in 1..=steps {
            assert!(self.run(&line).contains(&format!("Step {step} of {steps}")));
            line = "setup rotate x --force".to_owned();
        }

        let has_groups = self.path("x/groups").exists();
        assert!(self.run(&line).contains(if has_groups {
            "has ended unchecked"
        } else {
            "complete"
        }));
    }

    /// Release 0.4 wrote the same files, without these.
    pub(super) fn forget_written(&self) {
        for folder in ["", "hosts/a", "hosts/b", "hosts/c", "hosts/web"] {
            fs::remove_dir_all(self.path(&format!("x/{folder}/.written"))).unwrap();
        }
    }
}

#[test]
fn no_file_keeps_a_removed_host_or_an_old_secret_and_edits_stay() {
    for prepare in [|_: &Desk| {}, Desk::forget_written] {
        let desk = Desk::with_cluster();
        prepare(&desk);
        let edits = [
            ("x/hosts/b/agent.toml", "[tags]\nrack = '7' # mine"),
            ("x/hosts/b/tokens", "read my-own-secret"),
            ("x/hosts/b/redis-users", "user shop on >my-own-password ~shop:* +@read"),
            ("x/env", "export MINE=1"),
        ];
        for (file, lines) in edits {
            desk.edit(file, |text| format!("\u{feff}{}{lines}", text.replace('\n', "\r\n")));
        }
        let old = ["recovery.token", "metrics.token", "redis.password", "keyring", "tls-ca.pem"];
        let old = old.map(|name| desk.read(&format!("x/{name}")));
        let before = desk.certificate("c");

        desk.run("setup add x d=127.0.0.5 --voter");
        desk.run("setup remove x c");
        assert!(!desk.read("x/hosts/b/agent.toml").contains("127.0.0.3"));
        assert!(desk.read("x/hosts/b/agent.toml").contains("127.0.0.5"));
        assert!(!desk.read("x/env").contains("127.0.0.3"));

        desk.rotate(
            "recovery-token,metrics-token,redis-password,keyring,authority,tls-authority",
            3,
        );
        let mut copied = files(&desk.path("x/hosts"));
        copied.retain(|path, _| !path.parent().unwrap().ends_with(".written"));
        for (path, text) in copied {
            assert!(old.iter().all(|secret| !text.contains(secret.trim())), "{path:?}");
        }
        for (file, lines) in edits {
            assert!(desk.read(file).contains(lines), "{}", desk.read(file));
        }

        desk.run("setup add x c=127.0.0.3");
        desk.run("setup renew x");
        assert_eq!(desk.certificate("b")["roles"], before["roles"]);
        assert_ne!(desk.certificate("b")["authority"], before["authority"]);
    }
}

#[test]
fn an_edit_that_conflicts_is_reported() {
    let desk = Desk::with_cluster();
    desk.edit("x/hosts/a/agent.toml", |text| text.replace("127.0.0.2:7946", "seed.example"));
    desk.edit("x/hosts/a/keyring", |text| text + "plain\n");

    let printed = desk.run("setup remove x c");
    assert!(printed.contains("keeps your edit") && printed.contains("keyring.edited"), "{printed}");
    assert!(desk.read("x/hosts/a/agent.toml").contains("seed.example"));
    assert!(desk.read("x/hosts/a/.written/keyring.edited").ends_with("plain\n"));
}

#[test]
fn an_edit_that_no_agent_would_accept_is_refused() {
    let desk = Desk::with_cluster();
    let derived = desk.read("x/hosts/b/agent.toml");

    for (line, words) in [("log_jsno = true", "did you mean log_json?"), ("log_json = 7", "\"7\"")]
    {
        desk.edit("x/hosts/b/agent.toml", |_| format!("{line}\n{derived}"));
        desk.refuses("setup apply x", 1, "hosts/b/agent.toml");
        desk.refuses("setup add x d=127.0.0.5 --voter", 1, words);
    }

    // The environment of that host may name the key for this certificate.
    desk.edit("x/hosts/b/agent.toml", |_| derived.replace("tls_key_file", "# tls_key_file"));
    assert_ne!(desk.read("x/hosts/b/agent.toml"), derived);
    desk.run("setup apply x");
}

#[test]
fn a_step_that_would_shut_hosts_out_changes_no_file() {
    let desk = Desk::with_cluster();
    desk.refuses("setup remove x a b c", 2, "no voter would be left");
    desk.refuses("setup remove x web nobody", 2, "nobody");
    desk.refuses("setup rotate x", 2, "expected WHAT");

    desk.run("setup rotate x keyring --force");
    desk.refuses("setup rotate x", 1, "a cannot be checked");
    desk.refuses("setup rotate x all", 2, "another rotation");
}

#[test]
fn a_repeated_rotation_changes_nothing_and_says_how_to_go_on() {
    let desk = Desk::with_cluster();
    desk.run("setup rotate x keyring authority --force");

    for step in 1..=3 {
        let before = files(desk.0.path());
        for what in ["keyring authority --force", "authority,keyring"] {
            let printed = desk.run(&format!("setup rotate x {what}"));
            assert!(printed.contains(&format!("at step {step} of 3")), "{printed}");
            assert!(printed.contains("run `tidings setup rotate x`"), "{printed}");
        }
        assert!(files(desk.0.path()) == before, "step {step}");
        desk.run("setup rotate x --force");
    }
}

#[test]
fn a_repeated_rotation_resumes_only_an_interrupted_first_step() {
    let desk = Desk::with_cluster();
    let interrupt = |line| {
        let keyring = desk.read("x/hosts/b/keyring");
        fs::write(desk.path("x/hosts/b/keyring"), b"no text: \xff").unwrap();
        assert!(!desk.attempt(line).status.success());
        fs::write(desk.path("x/hosts/b/keyring"), keyring).unwrap();
    };

    interrupt("setup rotate x keyring --force");
    assert!(desk.run("setup rotate x keyring").contains("Step 1 of 2"));

    interrupt("setup rotate x --force");
    desk.refuses("setup rotate x keyring", 1, "interrupted (keyring, at step 2 of 2)");
    assert!(desk.run("setup rotate x").contains("Step 2 of 2"));
}

#[test]
fn a_new_authority_takes_the_terms_from_the_list_of_the_old_one() {
    let desk = Desk::with_cluster();
    let new = "--key x/authority/new.key --authorities x/authority/authorities.txt";
    desk.run(&format!("authority init {new}"));
    desk.run(&format!("authority issue a {new}"));
    assert!(desk.run("authority show a.cert").contains("administrator"));

    desk.run(&format!("authority delegate pods --names pod-* --force --out x/pods.issuer {new}"));
    assert_eq!(desk.path("x/pods.issuer").metadata().unwrap().permissions().mode() & 0o777, 0o640);
}

#[test]
fn a_rotation_does_not_claim_success_while_an_old_or_leaked_secret_works() {
    let desk = Desk::with_cluster();
    desk.edit("x/hosts/b/tokens", |text| text.replace("metrics ", "read "));
    desk.run("setup rotate x metrics-token --force");
    assert!(!desk.read("x/hosts/b/tokens").contains("metrics "));
    desk.refuses("setup rotate x", 1, "has the old metrics.token");

    desk.run("setup remove x b");
    desk.run("setup rotate x --force");
    assert!(desk.run("setup rotate x --force").contains("may have the new secrets too: b"));
}

#[test]
fn the_authority_of_a_foreign_tls_certificate_outlasts_a_rotation() {
    let desk = Desk::with_cluster();
    desk.run("setup init company b=127.0.0.2");
    let [old, foreign] = ["x/tls-ca.pem", "company/tls-ca.pem"].map(|name| desk.read(name));
    desk.edit("x/tls-ca.pem", |text| text + &foreign);
    desk.edit("x/hosts/b/tls.pem", |_| desk.read("company/hosts/b/tls.pem"));

    desk.rotate("tls-authority", 3);
    let trusted = desk.read("x/tls-ca.pem");
    assert!(trusted.contains(&foreign) && !trusted.contains(&old));
}
