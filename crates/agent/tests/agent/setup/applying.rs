//! `setup.toml` is the cluster: all files follow from it, and a repeated command changes none.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use super::{Desk, files};

pub(super) const FILE: &str = "x/setup.toml";

impl Desk {
    pub(super) fn with_file(text: &str) -> Desk {
        let desk = Desk(tempfile::tempdir().unwrap());
        fs::create_dir(desk.path("x")).unwrap();
        fs::write(desk.path(FILE), text).unwrap();
        desk
    }

    pub(super) fn json(&self, line: &str) -> Value {
        let output = self.attempt(&format!("setup {line} --json"));
        assert!(output.status.success(), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Runs a command, and sees that its repetition changes nothing.
    pub(super) fn twice(&self, line: &str) -> Value {
        let first = self.json(line);
        let before = files(&self.path("x"));
        assert_eq!(first["changed"], true, "{line}");
        assert_eq!(self.json(line)["changed"], false, "{line}");
        assert!(files(&self.path("x")) == before, "{line} has changed files");
        first
    }

    /// The same for `apply`, whose dry run has to foresee the result.
    pub(super) fn apply(&self) -> Value {
        fs::write(self.path("x/.lock"), "").unwrap();
        let before = files(&self.path("x"));
        let foreseen = self.json("apply x --dry-run");
        assert!(files(&self.path("x")) == before, "the dry run has changed files");
        assert_eq!(self.twice("apply x"), foreseen);
        foreseen
    }

    /// Gives the folder the form of release 0.5.
    fn as_before(&self) {
        fs::remove_file(self.path("x/state.toml")).unwrap();
        self.edit(FILE, |text| format!("founded = false\n{}", text.replace("services =", "#")));
        for host in ["a", "b", "c", "web"] {
            fs::remove_file(self.path(&format!("x/hosts/{host}/.written/tls.names"))).unwrap();
        }
    }
}

pub(super) fn example() -> String {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/", "reference/setup.md");
    fs::read_to_string(page).unwrap().split("```").nth(1).unwrap().replacen("toml\n", "", 1)
}

/// Such as `a reload keyring, b reload keyring`.
fn changes(report: &Value) -> String {
    let changed =
        report["hosts"].as_array().unwrap().iter().filter(|host| host["action"] != "none");
    let shown =
        changed.map(|host| format!("{} {} {}", host["name"], host["action"], host["files"]));
    Vec::from_iter(shown).join(", ").replace(['"', '[', ']'], "")
}

#[test]
fn the_example_of_the_manual_becomes_a_cluster_however_it_is_saved() {
    let clean = example();
    let results =
        [format!("\u{feff}{}", clean.trim_end().replace('\n', " \r\n")), clean].map(|text| {
            let desk = Desk::with_file(&text);
            let report = desk.apply();
            let kept = desk.read(FILE);
            let is_added = |line: &str| {
                ["id = ", "applied_with = ", "recheck = true"].iter().any(|it| line.starts_with(it))
            };
            let kept = kept.lines().filter(|line| !is_added(line));
            assert!(kept.map(str::trim).eq(example().lines()), "only three lines are added");
            assert_eq!(desk.path("x").metadata().unwrap().permissions().mode() & 0o777, 0o700);

            let image = String::from_iter(files(&desk.path("x/groups/web")).into_values());
            for secret in
                ["keyring", "dns.token", "metrics.token", "recovery.token", "operator.token"]
            {
                assert!(!image.contains(desk.read(&format!("x/{secret}")).trim()), "{secret}");
            }
            (report, desk.read("x/hosts/a/agent.toml"))
        });

    assert_eq!(results[0], results[1]);
    let (report, settings) = &results[0];
    assert_eq!(report["hosts"][0]["action"], "start");
    assert_eq!(report["groups"][0]["rebuild"], true);
    assert!(settings.contains("log_json = true") && settings.contains("[tags]\nzone = \"east-1\""));
}

#[test]
fn an_edit_changes_only_what_depends_on_it() {
    let desk = Desk::with_file(&example());
    desk.run("setup apply x");
    let follow = |from: &str, to: &str, expected: &str| {
        desk.edit(FILE, |text| text.replace(from, to));
        assert_eq!(changes(&desk.apply()), expected, "{to}");
    };

    follow("\"cache\"", "\"mail\"", "proxy reload node.cert");
    assert_eq!(desk.certificate("proxy")["services"], json!(["mail", "proxy"]));
    follow("zone", "aliases = ['a.example']\nzone", "a reload tls.key,tls.pem");
    follow("10.0.0.4", "10.0.0.5", "proxy restart agent.toml,tls.key,tls.pem");
    follow("0.5\"", "0.5\"\nstore=true", "proxy restart agent.toml,node.cert,redis-users");
    follow("store=true", "", "proxy restart agent.toml,node.cert,redis-users");
    assert_eq!(desk.certificate("proxy")["roles"], json!([]));
    follow(
        "[\"web\"]",
        "['www']",
        "a reload authorities.txt,groups.json, proxy reload authorities.txt",
    );

    fs::rename(desk.path("x/authority"), desk.path("offline")).unwrap();
    follow("east-1", "east-2", "a reload agent.toml");
    follow("~shop:*", "~cart:*", "a reload history.txt,redis-users, proxy reload history.txt");
    follow("log_json = true", "dns = 'off'", "a restart agent.toml, proxy restart agent.toml");
    follow("shop =", "#", "a reload history.txt,redis-users, proxy reload history.txt");
    assert!(!desk.read("x/hosts/a/redis-users").contains("shop"));

    desk.edit(FILE, |text| text.replace("mail", "cache").replace("east-2", "east-3"));
    desk.refuses("setup apply x", 1, "put it back");
}

#[test]
fn a_wrong_file_is_refused_before_anything_is_written() {
    let desk = Desk::with_file(&example());
    desk.run("setup apply x");
    desk.edit("x/state.toml", |text| text.replace("founded = false", "founded = true"));
    let token = desk.read("x/operator.token");

    for (from, to, words) in [
        ("log_json", "log_jsno", "log_json"),
        ("debug", "loud", "host proxy: log_level"),
        ("log_json", "Voter", "derives it"),
        ("log_level", "http_tokens", "derives it"),
        ("log_json", "tls_verify_clients", "group web"),
        ("debug", token.trim(), "the secret of operator.token"),
        ("~shop:*", ">my-password", "files of their own"),
        ("+@all", "+@al", "as rule 2"),
        ("shop =", "'../shop' =", "as in DNS"),
        ("web-*", "Pro*", "covers proxy"),
        ("web-*", "w*b", "such as"),
        ("name = \"web\"", "name = 'a'", "no host or other group"),
        ("cache", "c*e", "only at its end"),
        ("zone", "zome", "line 15"),
        ("production", "staging", "start empty"),
    ] {
        desk.edit(FILE, |_| example().replace(from, to));
        desk.refuses("setup apply x", 1, words);
    }

    desk.edit(FILE, |_| example());
    fs::remove_file(desk.path("x/dns.token")).unwrap();
    desk.refuses("setup apply x", 1, "dns.token");
    fs::remove_file(desk.path("x/state.toml")).unwrap();
    desk.refuses("setup apply x", 1, "state.toml");
}

#[test]
fn commands_can_be_repeated_and_keep_comments() {
    let desk = Desk(tempfile::tempdir().unwrap());
    let init = "init x a=127.0.0.1 b=127.0.0.2 --gateway a --pool pool";
    desk.twice(init);
    desk.edit(FILE, |text| {
        text.replace("= 365", "= 365 # a year") + "[hosts.settings]\ndns = 'off'\n# end"
    });

    desk.twice("add x c=127.0.0.3 --voter --gateway c --pool pool");
    assert_eq!(desk.json(init)["changed"], false);
    desk.refuses("setup add x c=127.0.0.3", 2, "setup apply");
    desk.twice("remove x b");

    let text = desk.read(FILE);
    assert!(
        text.contains("365 # a year") && text.contains("# end") && !text.contains("dns"),
        "{text}"
    );
    assert_eq!(desk.json("apply pool/../x/")["changed"], false);
}

#[test]
fn an_entry_that_is_deleted_by_hand_has_to_be_removed_and_does_not_return_with_an_old_file() {
    let desk = Desk::with_file(&example());
    desk.run("setup apply x");
    desk.edit(FILE, |text| text[..text.rfind("[[hosts]]").unwrap()].to_owned());
    desk.refuses("setup apply x", 1, "tidings setup remove x proxy web");
    fs::remove_dir_all(desk.path("x/hosts/proxy")).unwrap();
    desk.refuses("setup apply x", 1, "tidings setup remove x proxy web");

    desk.twice("remove x proxy web");
    assert_eq!(desk.read("x/hosts/a/authorities.txt").matches("\nrevo").count(), 2);
    assert!(!desk.path("x/hosts/a/groups.json").exists());

    desk.edit(FILE, |_| example());
    assert!(desk.run("setup apply x").contains("proxy is revoked"));
    assert!(!desk.path("x/hosts/proxy").exists());
}

#[test]
fn the_shared_edits_of_an_older_folder_are_pointed_out_and_can_move_into_the_file() {
    for prepare in [|_: &Desk| {}, Desk::forget_written] {
        let desk = Desk::with_cluster();
        desk.as_before();
        prepare(&desk);
        let handler = "on = ['query:disk']\nrun = ['/bin/true']\n";
        let user = "user shop on >the-old-password ~shop:* +@read\n";
        for host in ["a", "b", "c"] {
            desk.edit(&format!("x/hosts/{host}/redis-users"), |text| text + user);
            desk.edit(&format!("x/hosts/{host}/agent.toml"), |text| {
                text + "[[handlers]]\n" + handler
            });
        }
        assert_eq!(changes(&desk.apply()), "");

        let printed = desk.run("setup add x d=127.0.0.5 --voter --store");
        assert!(printed.contains("(handlers)") && printed.contains("(user shop)"), "{printed}");

        desk.edit(FILE, |text| {
            text + "[redis_users]\nshop = '~shop:* +@read'\n[[settings.handlers]]\n" + handler
        });
        assert_eq!(
            changes(&desk.apply()),
            "a reload history.txt, b reload history.txt, c reload history.txt, \
             web reload agent.toml,history.txt, d reload agent.toml,history.txt,redis-users"
        );
        assert!(desk.read("x/hosts/d/redis-users").contains(user));
        assert!(!desk.run("setup apply x").contains("warning"));

        desk.rotate("redis-password", 2);
        let users = desk.read("x/hosts/a/redis-users");
        assert!(
            users.contains(desk.read("x/redis-shop.password").trim()) && !users.contains("old")
        );
    }
}

#[test]
fn a_retried_job_takes_each_step_once() {
    let desk = Desk::with_cluster();
    let step = |number: u8| format!("rotate x keyring --id spring --step {number} --force");
    desk.refuses(&format!("setup {}", step(2)), 2, "step 1 first");

    for number in [1, 2] {
        assert_eq!(desk.twice(&step(number))["rotation"]["step"], number);

        let advice = desk.run(&format!("setup {}", step(number)));
        assert!(advice.contains(&format!(" --step {}`", number + 1)), "{advice}");
    }
    assert_eq!(desk.twice(&step(3))["complete"], true);
    assert_eq!(desk.json("rotate x --step 3")["complete"], true);

    desk.rotate("metrics-token", 2);
    assert_eq!(desk.json(&step(1))["changed"], false);
    desk.refuses("setup rotate x all --id spring", 2, "other secrets");
}
