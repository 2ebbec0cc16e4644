//! `setup finish` with a host that has missed a deployment.

use std::fs;

use crate::network::in_a_network;
use crate::setup::Desk;
use crate::setup::applying::FILE;
use crate::support::{Agent, eventually, tidings};

const USER: &str = "[redis_users]\nshop = '~shop:* +@all'\n";

impl Desk {
    /// The host `d` runs on a copy of its files, whereas the voter `a` reads the folder itself.
    fn with_second_host() -> (Desk, Agent, Agent) {
        let (desk, voter) = Desk::found("issuer");
        desk.run("setup add x d=127.0.0.4");
        desk.copy("x/hosts/d", "d");

        let host = desk.start("d", "d", "127.0.0.4:7946");
        desk.run("setup finish x");
        (desk, voter, host)
    }

    fn deploy_to_d(&self, names: &[&str]) {
        for name in names {
            let file = self.path(&format!("x/hosts/d/{name}"));
            fs::copy(file, self.path("d").join(name)).unwrap();
        }

        let mut command = tidings();
        command.args(["--http-addr", "https://127.0.0.4:8501", "reload"]);
        command.env("TIDINGS_CACERT", self.path("x/tls-ca.pem"));
        command.env("TIDINGS_TOKEN", self.read("x/operator.token").trim());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn failure_of(&self, words: &str) -> String {
        let output = self.attempt(&format!("setup finish {words}"));
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }
}

#[test]
fn finish_does_its_work_and_then_names_each_host_that_lacks_the_latest_step() {
    in_a_network(|| {
        let (desk, _voter, _host) = Desk::with_second_host();
        desk.edit(FILE, |text| format!("strong = ['locks/', 'service/', 'jobs/']\n{text}\n{USER}"));
        desk.run("setup apply x");

        let error = desk.failure_of("x");
        assert!(error.contains("run `deploy a`") && error.contains("run `deploy d`"), "{error}");
        assert!(desk.at_voter("consensus prefix list").contains("jobs/"));

        desk.at_voter("reload");
        let error = desk.failure_of("x --json");
        assert!(error.contains("d lacks the latest step"), "{error}");
        assert!(!error.contains("deploy a"), "{error}");

        desk.deploy_to_d(&["history.txt"]);
        desk.run("setup finish x");

        // A deployment alone would not bring this step to the hosts.
        let keys = "--key x/authority/authority.key --authorities x/authority/authorities.txt";
        desk.run(&format!("authority revoke web-9 {keys}"));
        let error = desk.failure_of("x");
        assert!(error.contains("run `tidings setup apply x` and `deploy d`"), "{error}");
    });
}

#[test]
fn finish_fails_while_a_retired_secret_has_not_reached_the_files_of_the_hosts() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        let deploy = || {
            desk.run("setup apply x");
            desk.at_voter("reload");
            desk.run("setup finish x");
        };
        let names_remedy = || {
            let error = desk.failure_of("x");
            assert!(error.contains("run `tidings setup apply x` and `deploy a`"), "{error}");
        };
        desk.edit(FILE, |text| format!("{text}\n{USER}"));
        deploy();

        desk.edit(FILE, |text| text.replace(USER, ""));
        names_remedy();
        deploy();

        fs::write(desk.path("x/redis.password"), "a-password-that-was-chosen\n").unwrap();
        names_remedy();
        deploy();
    });
}

#[test]
fn finish_names_a_host_that_has_the_latest_step_but_an_old_token() {
    in_a_network(|| {
        let (desk, _voter, _host) = Desk::with_second_host();
        desk.step("metrics-token");
        desk.step("--skip d");
        desk.deploy_to_d(&["history.txt"]);

        let error = desk.failure_of("x");
        assert!(error.contains("d has not loaded this folder's tokens: run `deploy d`"), "{error}");

        desk.deploy_to_d(&["tokens"]);
        desk.run("setup finish x");
    });
}

#[test]
fn finish_names_a_host_that_old_files_cut_off_but_not_one_that_is_down() {
    in_a_network(|| {
        let (desk, _voter, mut host) = Desk::with_second_host();
        host.signal("TERM");
        host.wait();
        for words in ["all --skip d", "--skip d", "--skip d", "--skip d"] {
            desk.step(words);
        }
        assert!(desk.run("setup finish x").contains("not checked: d"));

        let _host = desk.start("d", "d", "127.0.0.4:7946");
        eventually("it is named", || {
            let output = desk.attempt("setup finish x --timeout 0s");
            let error = String::from_utf8(output.stderr).unwrap();
            (!output.status.success() && error.contains("run `deploy d`")).then_some(())
        });
    });
}

#[test]
fn finish_fails_in_a_copy_that_lacks_the_step_of_a_host_that_does_not_vote() {
    in_a_network(|| {
        let (desk, _voter, _host) = Desk::with_second_host();
        desk.shell("cp -a x stale");
        desk.edit(FILE, |text| format!("{text}\n{USER}"));
        desk.run("setup apply x");
        desk.deploy_to_d(&["history.txt"]);

        let error = desk.failure_of("stale");
        assert!(error.contains("d has a rotation or a revocation"), "{error}");
    });
}

#[test]
fn finish_fails_for_a_live_host_that_it_cannot_reach_unless_the_settings_close_its_port() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        desk.run("setup add x d=127.0.0.4");
        desk.copy("x/hosts/d", "d");
        desk.edit("d/agent.toml", |text| text.replace("0.0.0.0:8501", "0.0.0.0:9501"));
        let _host = desk.start("d", "d", "127.0.0.4:7946");
        eventually("it has joined", || {
            desk.at_voter("members --status alive").contains("127.0.0.4").then_some(())
        });

        let error = desk.failure_of("x --timeout 0s");
        assert!(error.contains("d cannot be checked") && error.contains("port 8501"), "{error}");

        desk.edit(FILE, |text| text + "settings = { https = '0.0.0.0:9501' }\n");
        assert!(!desk.run("setup finish x").contains("d cannot be checked"));

        desk.edit(FILE, |text| text.replace(":9501", ":9502"));
        assert!(desk.run("setup finish x").contains("d cannot be checked"));
    });
}

#[test]
fn finish_names_the_remedy_if_all_voters_have_missed_a_rotation() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        desk.run("setup rotate x recovery-token --force");
        desk.run("setup rotate x --force");

        let error = desk.failure_of("x --timeout 0s");
        assert!(error.contains("run `deploy a`"), "{error}");

        desk.at_voter("reload");
        desk.run("setup finish x");
    });
}
