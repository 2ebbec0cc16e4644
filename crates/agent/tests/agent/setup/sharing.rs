//! Several copies of one folder. `tests/guides/team.py` deploys them to real hosts.

mod outdated;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::applying::FILE;
use super::{Desk, files};
use crate::network::in_a_network;
use crate::support::eventually;

impl Desk {
    fn shell(&self, script: &str) {
        let done = Command::new("sh").args(["-c", script]).current_dir(&self.0).status();
        assert!(done.unwrap().success(), "{script}");
    }

    fn mark_founded(&self) {
        self.edit("x/state.toml", |text| text.replace("founded = false", "founded = true"));
    }
}

#[test]
fn a_clone_without_the_secrets_invents_none() {
    let desk = Desk::with_cluster();
    desk.shell("mkdir clone && cp x/setup.toml clone && touch clone/.lock");
    for command in ["apply clone", "apply clone --dry-run", "add clone d=127.0.0.9", "renew clone"]
    {
        desk.refuses(&format!("setup {command}"), 1, "lacks its secrets");
    }

    desk.edit("clone/setup.toml", |text| text.replace("id = ", "# id = "));
    desk.run("setup apply clone");
    desk.shell("cp x/setup.toml clone");
    desk.refuses("setup apply clone", 1, "other or older secrets");
}

#[test]
fn a_file_that_is_pulled_without_its_secrets_is_refused_whatever_they_are() {
    for (lines, command) in [
        ("[redis_users]\nshop = '~shop:* +@all'\n", "apply x"),
        ("[[groups]]\nname = 'app'\n", "apply x"),
        ("", "add x d=127.0.0.5"),
        ("", "renew x"),
        ("", "remove x web"),
        ("", "rotate x metrics-token --force"),
    ] {
        let desk = Desk::with_cluster();
        desk.shell("cp -a x clone");
        desk.edit(FILE, |text| format!("{text}\n{lines}"));
        desk.run(&format!("setup {command}"));

        // The clone has as many changes of its own, so a mere count would not notice.
        desk.run("setup renew clone a");
        desk.shell("cp x/setup.toml clone");
        desk.refuses("setup apply clone", 1, "secrets that this folder lacks");
    }
}

#[test]
fn each_command_refuses_a_newer_file_until_its_secrets_arrive_or_are_given_up() {
    let desk = Desk::with_cluster();
    desk.shell("cp -a x clone");
    desk.edit(FILE, |text| text + "\n[redis_users]\nshop = '~shop:* +@all'\n");
    desk.run("setup apply x");
    desk.shell("cp x/setup.toml clone");

    for command in [
        "apply clone --dry-run",
        "add clone d=127.0.0.9",
        "renew clone",
        "remove clone web",
        "rotate clone keyring --force",
        "finish clone",
    ] {
        desk.refuses(&format!("setup {command}"), 1, "delete the line `applied_with`");
    }

    // The hosts refuse another password as a stale copy, and take the rescued one.
    desk.edit("clone/setup.toml", |text| text.replace("applied_with = ", "# applied_with = "));
    desk.shell("cp -a clone rescued && cp x/redis-shop.password rescued");
    let history = |folder: &str| {
        desk.run(&format!("setup apply {folder}"));
        desk.read(&format!("{folder}/history.txt"))
    };
    assert_ne!(history("clone"), history("x"));
    assert_eq!(history("rescued"), history("x"));
}

#[test]
fn an_older_file_and_one_that_was_applied_with_the_same_secrets_are_accepted() {
    let desk = Desk::with_cluster();
    desk.shell("cp x/setup.toml older");
    desk.run("setup renew x");
    let newer = desk.read(FILE);
    assert_ne!(newer, desk.read("older"));

    desk.shell("cp older x/setup.toml");
    desk.run("setup apply x");
    assert_eq!(desk.read(FILE), newer);

    // As a copy of release 0.7 has it.
    desk.shell("sed -i /^applied_with/d x/state.toml");
    desk.run("setup apply x");
    assert_eq!(desk.read(FILE), newer);
}

#[test]
fn copies_of_a_folder_of_an_earlier_release_agree_unless_one_is_stale() {
    let desk = Desk::with_cluster();
    desk.edit(FILE, |text| text.replace("id = ", "# id = "));
    desk.shell("find x -name history.txt -delete; rm x/.gitignore; cp -a x same; cp -a x stale");
    fs::write(desk.path("stale/recovery.token"), "a-token-of-last-year").unwrap();

    let history = |folder: &str| {
        assert!(desk.run(&format!("setup apply {folder}")).contains(".gitignore"));
        desk.read(&format!("{folder}/hosts/a/history.txt"))
    };
    let own = history("x");
    assert_eq!(history("same"), own);
    assert_ne!(history("stale"), own);
}

#[test]
fn revocations_are_recorded_while_the_authority_is_offline_and_an_older_one_is_refused() {
    let desk = Desk::with_cluster();
    desk.shell("cp -a x stale");
    desk.run("setup remove x web");

    desk.shell("mv x/authority present && cp -a stale/authority x");
    desk.refuses("setup apply x", 1, "lacks a later revocation");

    // Both as an earlier release has left them.
    desk.shell("rm -r x/authority stale/authority; find . -name history.txt -delete");
    let latest = |folder: &str| {
        desk.run(&format!("setup apply {folder}"));
        desk.read(&format!("{folder}/history.txt")).lines().last().unwrap().to_owned()
    };
    let revocation = latest("x");
    assert_ne!(latest("stale"), revocation);
}

#[test]
fn the_removal_of_a_redis_user_is_a_step() {
    let desk = Desk::with_cluster();
    let user = "\n[redis_users]\nshop = '~shop:* +@all'\n";
    desk.edit(FILE, |text| format!("{text}{user}"));
    desk.run("setup apply x");
    let before = desk.read("x/hosts/a/history.txt");

    desk.edit(FILE, |text| text.replace(user, ""));
    desk.run("setup apply x");
    let after = desk.read("x/hosts/a/history.txt");
    assert!(after.strip_prefix(&before).unwrap().contains("redis-users"), "{after}");
}

#[test]
fn a_redis_user_that_returns_gets_a_new_password() {
    let desk = Desk::with_cluster();
    let user = "\n[redis_users]\nshop = '~shop:* +@all'\n";
    let passwords = [(); 2].map(|()| {
        desk.edit(FILE, |text| format!("{text}{user}"));
        desk.run("setup apply x");
        let password = desk.read("x/redis-shop.password");

        desk.edit(FILE, |text| text.replace(user, ""));
        desk.run("setup apply x");
        password
    });
    assert_ne!(passwords[0], passwords[1]);
}

#[test]
fn a_new_key_of_the_pool_is_a_step() {
    let desk = Desk::with_cluster();
    desk.run("setup add x gate=127.0.0.5 --gateway gate --pool pool");
    let before = desk.read("x/hosts/gate/history.txt");

    desk.run("keyring add pool/keyring");
    desk.run("setup renew x");
    let after = desk.read("x/hosts/gate/history.txt");
    assert!(after.strip_prefix(&before).unwrap().contains("pool-keyring"), "{after}");
}

#[test]
fn modes_that_a_checkout_has_lost_are_repaired() {
    let desk = Desk::with_cluster();
    let secret_modes = || {
        let modes = files(&desk.path("x")).into_keys().map(|path| {
            let mode = path.metadata().unwrap().permissions().mode() & 0o777;
            (path, mode)
        });
        let is_secret = |name: &str| {
            ["token", "tokens", "keyring", "key", "cert", "password", "users"]
                .iter()
                .any(|ending| name.ends_with(ending))
        };
        Vec::from_iter(modes.filter(|(path, _)| is_secret(path.to_str().unwrap())))
    };
    let before = secret_modes();
    assert!(before.len() > 30 && before.iter().all(|(_, mode)| mode & 0o007 == 0));

    desk.shell("chmod -R a+rX x");
    assert!(desk.run("setup apply x").contains("was open to all users"));
    assert_eq!(secret_modes(), before);
    assert_eq!(desk.path("x").metadata().unwrap().permissions().mode() & 0o777, 0o700);

    fs::write(desk.path("x/hosts/a/tokens"), "$ANSIBLE_VAULT;1.1;AES256\n6231\n").unwrap();
    desk.refuses("setup apply x", 1, "decrypt");
}

#[test]
fn a_stale_copy_neither_rotates_nor_finishes() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        desk.shell("cp -a x stale");

        desk.step("metrics-token");
        for command in ["rotate stale dns-token", "finish stale"] {
            let before = files(&desk.path("stale"));
            let error =
                String::from_utf8(desk.attempt(&format!("setup {command}")).stderr).unwrap();
            assert!(error.contains("a has a rotation or a revocation"), "{error}");

            // `finish` corrects the paths in `env`, which no host gets.
            let mut after = files(&desk.path("stale"));
            after.retain(|path, text| before[path] != *text && !path.ends_with("env"));
            assert!(after.is_empty(), "{:?}", after.keys());
        }
    });
}

#[test]
fn finish_opens_a_new_prefix_and_does_not_judge_applications() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        desk.at_voter("service register sick --tcp 127.0.0.1:1");
        eventually("it is a problem", || {
            desk.at_voter("status").contains("service_unavailable").then_some(())
        });

        desk.edit(FILE, |text| format!("strong = ['locks/', 'service/', 'jobs/']\n{text}"));
        assert!(desk.run("setup apply x").contains("prefix add 'jobs/' --import"));
        desk.twice("finish x --timeout 20s");
        assert!(desk.at_voter("consensus prefix list").contains("jobs/"));
    });
}

#[test]
fn apply_names_the_further_steps_of_an_edit_once() {
    let desk = Desk::with_cluster();
    desk.mark_founded();

    for (from, to, task) in [
        (
            "name = \"b\"",
            "name = \"b\"\nzone = 'east'",
            "ring commit`, which moves keys of the store for b",
        ),
        ("voter = false", "voter = true", "a new voter is a spare"),
        ("days", "settings.data_dir = '/srv/tidings'\ndays", "would leave a b c web without data"),
    ] {
        desk.edit(FILE, |text| text.replacen(from, to, 1));
        for line in ["setup apply x --dry-run", "setup apply x"] {
            let printed = desk.run(line);
            assert!(printed.contains(task), "{printed}");
        }
        assert!(!desk.run("setup apply x").contains(task));
    }
    assert!(desk.run("validate x/setup.toml").contains("for `tidings setup`"));

    let keys = "--key x/authority/authority.key --authorities x/authority/authorities.txt";
    desk.run(&format!("authority issue c --ttl 1s --out c.cert {keys}"));
    desk.shell("mv c.cert x/hosts/c/node.cert");
    let printed = eventually("it has expired", || {
        Some(desk.run("setup apply x")).filter(|printed| printed.contains("of c have expired"))
    });
    assert!(!printed.contains("up to date"), "{printed}");
}
