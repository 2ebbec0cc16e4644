//! The files of `tidings setup`. `tests/guides/production.py` runs a cluster with them.

mod applying;
mod damage;
mod groups;
mod installing;
mod limits;
mod rechecks;
mod revoked;
mod sharing;
mod tls;
mod upkeep;

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::support::{one_line_failure, tidings};

struct Desk(tempfile::TempDir);

impl Desk {
    fn with_cluster() -> Desk {
        let desk = Desk(tempfile::tempdir().unwrap());
        desk.run("setup init x a=127.0.0.1 b=127.0.0.2 c=127.0.0.3 web=127.0.0.4 --service web");
        desk
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn attempt(&self, line: &str) -> Output {
        tidings().args(line.split(' ')).current_dir(&self.0).output().unwrap()
    }

    fn run(&self, line: &str) -> String {
        let output = self.attempt(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn refuses(&self, line: &str, code: i32, words: &str) {
        let before = files(self.0.path());
        let error = one_line_failure(&self.attempt(line), code);
        assert!(error.contains(words), "{line}: {error}");
        assert!(files(self.0.path()) == before, "{line} has changed files");
    }

    fn certificate(&self, host: &str) -> Value {
        let shown = self.run(&format!("authority show x/hosts/{host}/node.cert --json"));
        serde_json::from_str(&shown).unwrap()
    }
}

fn files(path: &Path) -> BTreeMap<PathBuf, String> {
    match path.is_dir() {
        true => path.read_dir().unwrap().flat_map(|it| files(&it.unwrap().path())).collect(),
        false => [(path.to_owned(), fs::read_to_string(path).unwrap())].into(),
    }
}

#[test]
fn each_host_gets_valid_settings_and_only_the_secrets_that_it_needs() {
    let desk = Desk(tempfile::tempdir().unwrap());
    let mut printed =
        desk.run("setup init x a=fd00::1,a.example.com web=fd00::2 --voters 1 --strong q\"\\/");
    assert!(printed.contains("survives no failure"), "{printed}");
    printed += &desk.run("setup add x disk=fd00::3 --store");
    assert_eq!(desk.path("x").metadata().unwrap().permissions().mode() & 0o777, 0o700);
    let hosts = ["a", "disk", "web"];
    let of = |host: &str| desk.path(&format!("x/hosts/{host}"));
    for (file, holders) in [
        ("authority/authority.key", &hosts[..0]),
        ("authority/tls-ca.key", &[]),
        ("operator.token", &[]),
        ("recovery.token", &["a"]),
        ("redis.password", &["a", "disk"]),
        ("hosts/web/tls.key", &["web"]),
        ("metrics.token", &hosts),
        ("keyring", &hosts),
    ] {
        let text = desk.read(&format!("x/{file}"));
        let secret = text.split_whitespace().max_by_key(|it| it.len()).unwrap();
        let has = |host: &&str| files(&of(host)).values().any(|it| it.contains(secret));
        assert_eq!(Vec::from_iter(hosts.into_iter().filter(has)), holders, "{file}");
        assert!(!printed.contains(secret), "{file} is printed");
    }
    for host in hosts {
        let settings = desk.read(&format!("x/hosts/{host}/agent.toml"));
        let here = of(host).display().to_string();
        let moved = settings.replace("/etc/tidings", &here).replace("/var/log/tidings", &here);
        fs::write(desk.path("agent.toml"), moved).unwrap();
        desk.run("validate agent.toml");
    }
    let roles = hosts.map(|host| desk.certificate(host)["roles"].clone());
    assert_eq!(json!(roles), json!([["voter", "store", "administrator"], ["store"], []]));
}

#[test]
fn finish_says_what_it_waits_for_without_a_terminal() {
    let desk = Desk::with_cluster();
    let mut command = tidings();
    command.args(["setup", "finish", "x"]).current_dir(&desk.0).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let line = BufReader::new(child.stderr.take().unwrap()).lines().next();
    child.kill().unwrap();
    child.wait().unwrap();
    let line = line.unwrap().unwrap();
    assert!(line.contains("waiting for the agents") && !line.contains("gave up"), "{line}");
    assert!(line.contains("127.0.0.3:8501"), "{line}");
}

#[test]
fn a_mistake_changes_no_file() {
    let desk = Desk::with_cluster();
    fs::create_dir(desk.path("x/hosts/mine")).unwrap();
    fs::write(desk.path("x/hosts/mine/notes"), "keep").unwrap();
    for (line, code, words) in [
        ("init x a=127.0.0.1", 2, "nothing is overwritten"),
        ("init y a", 2, "NAME=IP"),
        ("init y a=127.0.0.1:7946", 2, "without a port"),
        ("init a=127.0.0.1 b=127.0.0.2", 2, "folder before the hosts"),
        ("init y ../a=127.0.0.1", 2, "as in DNS"),
        ("init y a=127.0.0.1,", 2, "as in DNS"),
        ("init y a=0.0.0.0", 2, "one host"),
        ("init y a=127.0.0.1 b=::1", 2, "only IPv4"),
        ("init y a=127.0.0.1 --voters 3", 2, "--voters 3"),
        ("init y a=127.0.0.1 --cluster a\"b", 2, "as in DNS"),
        ("init y a=127.0.0.1 --service a*b", 1, "a*b"),
        ("add y d=127.0.0.9", 2, "setup init"),
        ("add x d=127.0.0.9 A=127.0.0.8", 2, "the name A"),
        ("add x d=127.0.0.1", 2, "the address 127.0.0.1"),
        ("add x d=127.0.0.9 mine=127.0.0.8", 2, "nothing is overwritten"),
        ("renew x a nobody", 2, "nobody"),
    ] {
        desk.refuses(&format!("setup {line}"), code, words);
    }
    let inventory = desk.read("x/setup.toml");
    for (from, to, words) in [
        ("version = 1", "version = 2", "later release"),
        ("\"web\"", "\"../web\"", "as in DNS"),
        ("days", "dais", "dais"),
    ] {
        fs::write(desk.path("x/setup.toml"), inventory.replace(from, to)).unwrap();
        desk.refuses("setup renew x", 1, words);
    }
    fs::write(desk.path("x/setup.toml"), inventory).unwrap();
    fs::rename(desk.path("x/authority"), desk.path("offline")).unwrap();
    desk.refuses("setup add x d=127.0.0.9", 1, "put it back");
}

#[test]
fn a_renewal_keeps_terms_and_settings_and_leaves_out_a_revoked_host() {
    let desk = Desk::with_cluster();
    desk.run("authority revoke web --key x/authority/authority.key --authorities x/authority/authorities.txt");
    fs::write(desk.path("x/hosts/a/agent.toml"), "# edited").unwrap();
    fs::remove_dir_all(desk.path("x/hosts/b")).unwrap();
    let (old, revoked) = (desk.certificate("a"), files(&desk.path("x/hosts/web")));
    desk.refuses("setup renew x a web", 1, "web is revoked");
    assert!(desk.run("setup renew x").contains("web is revoked"));

    assert!(files(&desk.path("x/hosts/web")) == revoked);
    assert_eq!(desk.read("x/hosts/a/agent.toml"), "# edited");
    assert_eq!(desk.read("x/hosts/a/authorities.txt"), desk.read("x/authority/authorities.txt"));
    let [a, b] = ["a", "b"].map(|host| desk.certificate(host));
    assert_eq!((&b["roles"], &b["services"]), (&old["roles"], &json!(["web"])));
    let [old, a, b] = [old, a, b].map(|it| it["expires_ms"].as_u64().unwrap());
    assert!(a > old);
    assert_eq!((a - b) / 86_400_000, 7);
}

#[test]
fn a_host_that_is_added_later_gets_the_rechecks_of_its_cluster() {
    let desk = Desk::with_cluster();
    let rechecks =
        |host: &str| desk.read(&format!("{host}/agent.toml")).contains("acl_recheck = \"require\"");
    desk.run("setup init y a=127.0.0.1 --recheck");
    desk.run("setup add y d=127.0.0.5 --voter");
    assert!(rechecks("y/hosts/a") && rechecks("y/hosts/d"));

    let settings = desk.read("x/setup.toml");
    for (line, host, expected) in
        [("", "d=127.0.0.5", false), ("recheck = true", "e=127.0.0.6", true)]
    {
        fs::write(desk.path("x/setup.toml"), settings.replace("recheck = true", line)).unwrap();
        desk.run(&format!("setup add x {host}"));
        assert_eq!(rechecks(&format!("x/hosts/{}", &host[..1])), expected);
    }
}

#[test]
fn sites_share_a_pool_whose_secrets_only_gateways_get() {
    let desk = Desk::with_cluster();
    desk.run("setup add x g=127.0.0.5 h=127.0.0.6 --gateway g --pool pool");
    desk.run("setup init y a=127.0.1.1 --datacenter west --gateway a --pool pool");
    desk.run("setup add x i=127.0.0.7 --gateway i");
    for (host, seeds) in [
        ("x/hosts/g", ""),
        ("y/hosts/a", "\"127.0.0.5:7947\""),
        ("x/hosts/i", "\"127.0.1.1:7947\""),
    ] {
        assert_eq!(desk.read(&format!("{host}/wan-keyring")), desk.read("pool/keyring"));
        assert!(
            desk.read(&format!("{host}/agent.toml")).contains(&format!("wan_join = [{seeds}]"))
        );
    }
    assert!(!desk.path("x/hosts/h/wan-keyring").exists());
    assert!(!desk.read("x/wan-access.hcl").contains("key"));
    for (rest, code, words) in [
        ("127.0.2.1 --gateway a", 2, "--pool"),
        ("127.0.2.1 --pool pool", 2, "--gateway"),
        ("127.0.2.1 --gateway b --pool new", 2, "one of the new hosts"),
        ("127.0.2.1 --gateway a --pool z/pool", 2, "beside"),
        ("127.0.2.1 --gateway a --pool x", 2, "nothing is overwritten"),
        ("127.0.2.1 --gateway a --pool new --wan-access write", 2, "neither votes"),
        ("127.0.2.1 --gateway a --pool new --service a*b", 1, "a*b"),
        ("127.0.2.1 --gateway a --pool pool --datacenter West", 2, "already"),
        ("127.0.1.1 --gateway a --pool pool --datacenter north", 2, "another address"),
        ("::1 --gateway a --pool pool --datacenter north", 2, "version of IP"),
    ] {
        desk.refuses(&format!("setup init z a={rest}"), code, words);
    }

    desk.run("authority revoke g.dc1 --key pool/authority/authority.key --authorities pool/authority/authorities.txt");
    let certificates = || ["g", "i"].map(|host| desk.read(&format!("x/hosts/{host}/wan.cert")));
    let before = certificates();
    desk.refuses("setup renew x g", 1, "revoked in the pool");
    desk.run("setup renew x");
    assert!(certificates()[0] == before[0] && certificates()[1] != before[1]);
    fs::rename(desk.path("pool"), desk.path("offline")).unwrap();
    desk.refuses("setup renew x", 1, "put it back");
    desk.run("setup renew x h");
}
