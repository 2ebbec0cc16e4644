//! A folder of `tidings setup` in the middle of a rotation, as `release/recording/rotation.py` has
//! written it with each release.

use std::fs;
use std::path::Path;

use super::cluster::expect_no_damage;
use super::site::{Caller, secret, setup};
use super::{RELEASE_0_5, fixtures_since};
use crate::network::in_a_network;
use crate::support::{Agent, eventually, tidings};

const HOSTS: [(&str, &str); 3] = [("a", "127.77.1.1"), ("b", "127.77.1.2"), ("c", "127.77.1.3")];
const TOKENS: [&str; 3] = ["operator", "recovery", "metrics"];

/// `setup` asks the hosts at their recorded addresses, so this needs a network of its own.
#[test]
fn the_rotation_that_each_release_has_begun_ends_with_its_new_secrets() {
    in_a_network(|| {
        for dir in fixtures_since(RELEASE_0_5, "rotation") {
            finish_rotation(dir.path());
        }
    });
}

fn finish_rotation(dir: &Path) {
    let text = |name: &str| fs::read_to_string(dir.join("east").join(name)).unwrap();
    let old_tokens = TOKENS.map(|name| secret(dir, name));
    let new_tokens = TOKENS.map(|name| secret(dir, &format!("next/{name}")));
    let new_files = [
        ("redis.password", text("next/redis.password")),
        ("dns.token", text("next/dns.token")),
        ("tls-ca.pem", text("authority/next-tls-ca.pem")),
        ("authority/authority.key", text("authority/next.key")),
    ];

    let hosts = HOSTS.map(|(name, address)| start(dir, name, address));
    let operators = hosts.each_ref().map(|agent| Caller { agent, secret: &new_tokens[0] });
    operators.iter().for_each(Caller::expect_keys);
    expect_status(&hosts, &old_tokens, 200);
    expect_status(&hosts, &new_tokens, 200);

    for step in ["Step 2 of 3", "Step 3 of 3", "The rotation is complete"] {
        operators[0].run(dir, "status --wait");
        let printed = setup(dir, "rotate east");
        assert!(printed.contains(step), "{printed}");

        for operator in &operators {
            operator.run(dir, "reload");
        }
    }

    expect_status(&hosts, &old_tokens, 403);
    expect_status(&hosts, &new_tokens, 200);
    for (name, new) in new_files {
        assert_eq!(text(name), new, "{name}");
    }
    operators.iter().for_each(Caller::expect_keys);
    expect_no_damage(&hosts.each_ref());
}

pub(super) fn start(dir: &Path, name: &str, address: &str) -> Agent {
    fs::write(dir.join(name).join("cluster-production/consensus.moved"), "").unwrap();

    let mut command = tidings();
    command.current_dir(dir);
    let flags = ["--config", &format!("{name}.toml"), "--bind", &format!("{address}:7946")];
    Agent::start_by(command, name, &flags)
}

fn expect_status(hosts: &[Agent], secrets: &[String; 3], status: u16) {
    for agent in hosts {
        for (name, secret) in TOKENS.iter().zip(secrets) {
            let caller = Caller { agent, secret };
            eventually(&format!("the {name} token gets {status}"), || {
                (caller.send("GET", "/metrics", "").status == status).then_some(())
            });
        }
    }
}
