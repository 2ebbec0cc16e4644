//! Users from a file: how they change, and which settings are refused.

use std::net::TcpStream;

use super::client::Client;
use super::{PORT, command, lone_store, private_file};
use crate::support::{Agent, run};

const USERS: &str = "user root on >root-password ~* +@all\n\
    user narrow on >narrow-password ~mine:* +@all\n";
const NO_KEY: &str = "-NOPERM No permissions to access a key";

fn logged_in(agent: &Agent, user: &str) -> Client<TcpStream> {
    let mut client = Client::of(agent);
    assert_eq!(client.ask(&format!("AUTH {user} {user}-password")), "+OK");
    client
}

#[test]
fn a_changed_file_applies_to_open_connections_whole_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    let write = |text: &str| private_file(folder.path(), "users", text);
    let agent = Agent::start("a", &[PORT, ["--redis-users", &write(USERS)]].concat());
    let [mut root, mut narrow] = ["root", "narrow"].map(|it| logged_in(&agent, it));
    let moved = USERS.replace("~mine:* +@all", "~other:* +@all -select");
    write(&format!("{moved}user new on a-password\n"));
    let error = root.ask("ACL LOAD");
    assert!(error.ends_with("in line 3, word 4") && !error.contains("a-password"), "{error}");
    assert!(!command(&agent, &["reload"]));
    narrow.expect(&[("GET other:k", NO_KEY), ("ACL WHOAMI", "narrow")]);

    write(&moved);
    root.expect(&[("ACL LOAD", "+OK"), ("ACL SETUSER narrow allkeys", "-ERR unknown subcommand")]);
    narrow
        .expect(&[("GET mine:k", NO_KEY), ("GET other:k", "-UNAVAILABLE the store has no layout")]);
    narrow.expect(&[("SELECT 1", "-NOPERM"), ("GET other:k", "-ERR not run")]);

    write(&USERS.replace(">narrow-password", ">another"));
    assert_eq!(agent.put("/v1/tidings/reload", b"").json()["changed"][0], "redis_users");
    narrow.expect(&[("PING", "-NOAUTH"), ("AUTH narrow another", "+OK")]);
    root.expect(&[("PING", "+PONG")]);
    assert!(!agent.log().contains("-password"));
}

#[test]
fn the_store_is_not_open_over_http_while_its_port_has_passwords() {
    let folder = tempfile::tempdir().unwrap();
    let users = ["--redis-users", &private_file(folder.path(), "users", USERS)];
    let agent = lone_store(folder.path(), &users);
    logged_in(&agent, "root").wait_for("SET k secret", "+OK");

    for path in ["store/k", "store/?key=k", "store-backup", "store-conflicts"] {
        let path = format!("/v1/tidings/{path}");
        assert_eq!([agent.get(&path).status, agent.put(&path, b"v").status], [403; 2], "{path}");
    }
    assert_eq!(agent.put("/v1/kv/k", b"v").status, 200);
}

#[test]
fn the_port_is_no_way_around_the_default_policy() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| private_file(folder.path(), name, text);
    let refusal = |more: &str| {
        let settings = format!("redis = '127.0.0.1:6379'\nacl_default_policy = 'deny'\n{more}");
        let output = run(&["validate", &write("agent.toml", &settings)]);
        assert!(!output.status.success(), "{more}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert!(refusal("").contains("--redis-users FILE"));
    let open = "user default on nopass ~* +@all";
    let users = write("users", open);
    assert!(refusal(&format!("redis_users = '{users}'")).contains("a password or no keys"));

    let tokens = write("tokens", "write the-write-token\ndefault the-write-token\n");
    let deny = [PORT, ["--acl-default-policy", "deny"], ["--http-tokens", &tokens]].concat();
    let agent = Agent::start("a", &deny);
    let steps =
        [("GET k", "-NOAUTH"), ("AUTH anonymous", "-WRONGPASS"), ("AUTH the-write-token", "+OK")];
    Client::of(&agent).expect(&steps);

    write("users", USERS);
    let agent = Agent::start("b", &[&deny[..], &["--redis-users", &users]].concat());
    write("users", open);
    logged_in(&agent, "root").expect(&[("ACL LOAD", "-ERR nothing changed: expected a password")]);
    Client::of(&agent).expect(&[("AUTH the-write-token", "-WRONGPASS"), ("GET k", "-NOAUTH")]);
}
