//! A folder of `tidings setup` with `applied_with`, and a host with signed named ports, templated
//! policies and failover targets, as `release/recording/catalog.py` has written them with each
//! release.

use std::fs;

use serde_json::json;

use super::cluster::expect_no_damage;
use super::history::expect_failure;
use super::mirror::expect_named_ports;
use super::rotation::start;
use super::site::{Caller, secret, setup};
use super::{RELEASE_0_8, fixtures_since};
use crate::network::in_a_network;
use crate::support::eventually;

const TOKEN_SECRET: &str = "00000000-0000-4000-8000-000000000003";
const ROLE_SECRET: &str = "00000000-0000-4000-8000-000000000004";

#[test]
fn the_folder_of_each_release_knows_the_secrets_with_which_it_was_applied() {
    for dir in fixtures_since(RELEASE_0_8, "catalog") {
        let dir = dir.path();
        let (inventory, state) = (dir.join("east/setup.toml"), dir.join("east/state.toml"));
        let read = |path| fs::read_to_string(path).unwrap();
        let (first, latest) = (read(dir.join("first.toml")), read(inventory.clone()));
        let recorded = read(state.clone());

        // Without its record, the folder has only the hash of its present secrets to compare.
        let mut forgetful: toml::Table = recorded.parse().unwrap();
        forgetful.remove("applied_with").unwrap();
        fs::write(&state, forgetful.to_string()).unwrap();
        fs::write(&inventory, &first).unwrap();
        expect_failure(dir, "apply east", "secrets that this folder lacks");
        fs::write(&inventory, &latest).unwrap();
        setup(dir, "apply east");

        fs::write(&state, recorded).unwrap();
        fs::write(&inventory, first).unwrap();
        setup(dir, "apply east");
    }
}

/// The host listens at its recorded addresses, so this needs a network of its own.
#[test]
fn the_signed_ports_templates_and_failover_targets_of_each_release_open() {
    in_a_network(|| {
        for dir in fixtures_since(RELEASE_0_8, "catalog") {
            // The second start reads what this version has made of the files.
            for _ in 0..2 {
                let agent = start(dir.path(), "a", "127.77.1.1");
                let operator = Caller { agent: &agent, secret: &secret(dir.path(), "operator") };

                expect_catalog(&operator);
                expect_templates(&operator);
                expect_no_damage(&[&agent]);
            }
        }
    });
}

fn expect_catalog(operator: &Caller) {
    for name in ["api", "billing"] {
        let path = format!("/v1/health/service/{name}");
        let instance = eventually(&path, || operator.read(&path).json().get(0).cloned());
        expect_named_ports(&instance["Service"]);
    }

    let failover = &operator.read("/v1/query").json()[0]["Service"]["Failover"];
    assert_eq!(failover["Targets"][0]["Datacenter"], json!("west"), "{failover}");
}

/// Each token may write one service: the first by its own template, the second by that of its role.
fn expect_templates(operator: &Caller) {
    for (secret, expected) in [(TOKEN_SECRET, [200, 403]), (ROLE_SECRET, [403, 200])] {
        let caller = Caller { secret, ..*operator };
        let statuses = ["api", "billing"].map(|name| {
            let service = json!({ "Name": name, "ID": format!("trial-{name}") }).to_string();
            let status = caller.send("PUT", "/v1/agent/service/register", &service).status;
            operator.send("PUT", &format!("/v1/agent/service/deregister/trial-{name}"), "");
            status
        });
        assert_eq!(statuses, expected);
    }
}
