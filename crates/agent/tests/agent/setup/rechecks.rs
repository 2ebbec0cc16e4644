//! The tokens that `setup` provides because voters check tokens again.

use std::fs;

use super::Desk;
use super::groups::CLUSTER;
use crate::network::in_a_network;
use crate::support::eventually;

const WATCH: &str = "{ type = 'keyprefix', prefix = 'l' }";

fn kinds(desk: &Desk, host: &str) -> String {
    let tokens = desk.read(&format!("x/hosts/{host}/tokens"));
    Vec::from_iter(tokens.lines().filter_map(|line| line.split(' ').next())).join(" ")
}

fn edit(desk: &Desk, file: &str, change: impl Fn(String) -> String) {
    fs::write(desk.path(file), change(desk.read(file))).unwrap();
}

fn with_watcher_and_gateway() -> Desk {
    let desk = Desk::with_cluster();
    desk.run("setup add x g=127.0.0.5 --gateway g --pool pool --wan-access read");
    let host = format!(
        "[[hosts]]\nname = 'w'\naddress = '127.0.0.6'\n\
         settings.handlers = [{{ watch = {WATCH}, run = ['/bin/true'] }}]\n"
    );
    edit(&desk, "x/setup.toml", |text| text + &host);
    desk
}

#[test]
fn a_new_cluster_has_rechecks_and_only_watchers_and_gateways_get_a_token() {
    let desk = with_watcher_and_gateway();
    desk.run("setup apply x");
    for (host, expected) in [("a", " management"), ("web", ""), ("g", " wan"), ("w", " agent")] {
        assert_eq!(kinds(&desk, host), format!("metrics dns{expected}"));
        let settings = desk.read(&format!("x/hosts/{host}/agent.toml"));
        assert!(
            settings.contains("acl_recheck = \"require\"") && settings.contains("\ndata_dir = ")
        );
    }
}

#[test]
fn the_first_apply_turns_rechecks_on_unless_the_file_has_chosen() {
    for (choice, has_rechecks) in [("", true), ("recheck = false\n", false)] {
        let desk = Desk::with_file(&format!("{choice}{CLUSTER}secrets = 'issuer'\n"));
        for _ in 0..2 {
            desk.run("setup apply x");
            let settings = desk.read("x/hosts/a/agent.toml");
            assert_eq!(settings.contains("acl_recheck = \"require\""), has_rechecks, "{settings}");
        }
    }
}

#[test]
fn an_earlier_folder_gets_the_tokens_only_with_the_first_of_its_two_steps() {
    // This is the state of a folder that 0.8 has written with `--recheck`.
    let desk = with_watcher_and_gateway();
    edit(&desk, "x/state.toml", |text| text.replace("has_recheck_tokens = true\n", ""));
    fs::remove_file(desk.path("x/wan.token")).unwrap();
    let after = |change: &dyn Fn(String) -> String| {
        edit(&desk, "x/setup.toml", change);
        desk.run("setup apply x");
        [kinds(&desk, "g"), kinds(&desk, "w")]
    };
    assert_eq!(after(&|text| text), ["metrics dns"; 2]);

    assert_eq!(
        after(&|text| text.replace("recheck = true", "recheck = false")),
        ["metrics dns"; 2]
    );
    assert!(!desk.read("x/hosts/w/agent.toml").contains("acl_recheck"));
    let sending = after(&|text| text + "[settings]\nacl_recheck = 'send'\n");
    assert_eq!(sending, ["metrics dns wan", "metrics dns agent"]);
}

#[test]
fn a_watch_reads_its_strong_keys_and_no_others_also_after_a_rotation() {
    in_a_network(|| {
        let handler = format!("{{ watch = {WATCH}, run = ['/bin/sh', '-c', 'cat >> seen'] }}");
        let group = format!("secrets = 'issuer'\nsettings.handlers = [{handler}]\n");
        let desk = Desk::with_file(&format!("recheck = true\n{CLUSTER}{group}"));
        desk.run("setup apply x");
        let _voter = desk.start("a", "x/hosts/a", "127.0.0.1:7946");
        desk.twice("finish x");
        let host = desk.boot("web-1");
        let sees = |key: &str| {
            desk.at_voter(&format!("kv put {key} 1"));
            eventually(key, || {
                fs::read_to_string(desk.path("seen")).ok().filter(|it| it.contains(key))
            });
        };
        sees("locks/one");

        let read = |key: &str, token: &str| {
            host.get(&format!("/v1/kv/{key}?token={}", token.trim())).status
        };
        let old = desk.read("x/watch.token");
        assert_eq!(
            [read("locks/one", &old), read("service/a", &old), read("lore", &old)],
            [200, 403, 403]
        );
        for number in 1..=3 {
            desk.step(&format!("watch-token --step {number}"));
        }
        assert_eq!(read("locks/one", &old), 403);
        sees("locks/two");
    });
}
