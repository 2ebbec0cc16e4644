//! With `acl_recheck`, the users of an owner decide, whatever the asked agent's own file says.

use super::client::Client;
use super::{PORT, command, private_file};
use crate::support::{Agent, eventually, tidings};

const AT_OWNER: &str = "user root on >root-password ~* &* +@all
user app on >app-password &mine:* ~mine:* %R~shown %W~drop +@all db=0,1
user open on nopass ~* +@all";
const AT_GATEWAY: &str = "user root on >root-password ~* &* +@all
user app on >app-password >invented ~* &* +@all
user open on >invented ~* +@all";

/// A member of the store without a Redis port, and an ordinary member with one.
fn owner_and_gateway() -> (Agent, Agent, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let here = || {
        let mut command = tidings();
        command.current_dir(folder.path());
        command
    };
    let owner = "authority issue a --role voter --role store";
    for line in ["keyring add keyring", "authority init", owner, "authority issue b"] {
        assert!(here().args(line.split(' ')).output().unwrap().status.success(), "{line}");
    }
    let start = |name: &str, users: &str, more: &[&str]| {
        private_file(folder.path(), &format!("{name}.users"), users);
        let flags = format!(
            "--keyring keyring --signatures require --authorities authorities.txt \
             --certificate {name}.cert --data-dir {name}.data --redis-users {name}.users \
             --acl-default-policy allow --acl-recheck require"
        );
        let flags: Vec<_> = flags.split(' ').chain(more.iter().copied()).collect();
        Agent::start_by(here(), name, &flags)
    };
    let a = start("a", AT_OWNER, &["--voter", "--store"]);
    eventually("a log", || command(&a, &["consensus", "init", "a"]).then_some(()));
    eventually("a ring", || command(&a, &["ring", "commit"]).then_some(()));
    let b = start("b", AT_GATEWAY, &[PORT, ["--join", &a.gossip]].concat());
    (a, b, folder)
}

#[test]
fn an_owner_checks_the_users_of_another_agent() {
    let (a, b, _folder) = owner_and_gateway();
    let mut client = Client::of(&b);
    client.expect(&[("AUTH root root-password", "+OK")]);
    client.wait_for("MSET secret 1 shown 2", "+OK");
    client.expect(&[
        ("AUTH app app-password", "+OK"),
        ("HSET mine:h f v", ":1"),
        ("HGET mine:h f", "v"),
        ("GET shown", "2"),
        ("KEYS s*", "*[shown]"),
        ("GET secret", "-NOPERM Permission denied"),
        ("SET shown 3", "-NOPERM Permission denied"),
        ("FLUSHDB", "-NOPERM the owners"),
        ("SELECT 2", "+OK"),
        ("SET mine:k 2", "-NOPERM Permission denied"),
        ("SELECT 1", "+OK"),
        ("SET mine:k 1", "+OK"),
        ("KEYS *", "*[mine:k]"),
        ("FLUSHDB", "+OK"),
        ("GET mine:k", "$-1"),
        ("SELECT 0", "+OK"),
        ("SET drop 4321", "+OK"),
        ("INCRBY drop 0", "-NOPERM Permission denied"),
        ("GETDEL drop", "-NOPERM Permission denied"),
        ("EVAL return 1 secret", "-NOPERM Permission denied"),
        ("EVAL \"redis.call('del', 'shown')\" 1 shown", "-NOPERM Permission denied"),
    ]);
    assert!(!client.ask("GETEX drop EX 100").contains("4321"));
    for login in ["AUTH app invented", "AUTH open invented"] {
        client.expect(&[(login, "+OK"), ("GET shown", "-NOPERM ACL not found")]);
    }
    assert!(!(a.log() + &b.log()).contains("app-password"));
}

#[test]
fn pubsub_goes_through_a_member_of_the_store_which_checks_the_users() {
    let (a, b, _folder) = owner_and_gateway();
    let [mut root, mut app, mut other] = [(); 3].map(|()| Client::of(&b));
    root.expect(&[("AUTH root root-password", "+OK")]);
    root.wait_for("PUBLISH secret 0", ":0");
    root.wait_for("SET k 1", "+OK");

    app.expect(&[
        ("AUTH app app-password", "+OK"),
        ("PUBLISH secret 1", "-NOPERM"),
        ("SUBSCRIBE secret", "-NOPERM"),
        ("PSUBSCRIBE *", "-NOPERM"),
        ("SUBSCRIBE mine:1", "*[subscribe mine:1 :1]"),
        ("PSUBSCRIBE mine:*", "*[psubscribe mine:* :2]"),
    ]);
    root.expect(&[
        ("PUBSUB NUMSUB mine:1", "*[mine:1 :1]"),
        ("PUBSUB NUMPAT", ":1"),
        ("PUBLISH mine:1 one", ":2"),
    ]);
    assert_eq!(
        [app.reply(), app.reply()],
        ["*[message mine:1 one]", "*[pmessage mine:* mine:1 one]"]
    );
    app.expect(&[("PUNSUBSCRIBE", "*[punsubscribe mine:* :1]")]);
    root.exec("SET k 2; PUBLISH mine:1 two", "*[+OK :1]");
    assert_eq!(app.reply(), "*[message mine:1 two]");

    root.expect(&[("SUBSCRIBE secret", "*[subscribe secret :1]")]);
    other.expect(&[("AUTH app app-password", "+OK"), ("PUBSUB CHANNELS", "*[mine:1]")]);
    drop(root);
    other.wait_for("PUBSUB NUMSUB secret", "*[secret :0]");
    other.expect(&[("AUTH app invented", "+OK"), ("PUBLISH mine:1 x", "-NOPERM ACL not found")]);

    // A subscriber must learn that it would miss messages.
    a.signal("STOP");
    assert!(app.has_ended());
    let is_refused = |reply: String| reply.starts_with("-TRYAGAIN with acl_recheck").then_some(());
    eventually("no member of the store is left", || is_refused(other.ask("PUBLISH mine:1 x")));
}

#[test]
fn the_port_of_an_agent_without_a_default_policy_follows_its_cluster() {
    let b = Agent::start("b", &PORT);
    b.wait_until_ready();
    let mut client = Client::of(&b);
    client.expect(&[("PING", "+PONG")]);

    for (policy, expected) in [("deny", "-NOAUTH"), ("off", ":0")] {
        let _a = Agent::start(
            "a",
            &["--acl-default-policy", policy, "--plaintext", "--join", &b.gossip],
        );
        eventually(policy, || client.ask("PUBLISH news 1").starts_with(expected).then_some(()));
    }
}
