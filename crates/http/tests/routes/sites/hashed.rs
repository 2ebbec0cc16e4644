//! Hashed indexes for the data of another site.

use std::time::Duration;

use super::{Site, Sites, register};
use crate::hashed::{agreed, park};
use crate::support::sleep;

const WEST: Site =
    Site { settings: "hashed_indexes = true\nwan_access = 'read'", flags: &[], acl: None };
const EAST: Site = Site { settings: "hashed_indexes = true\nwan_keep = ['west:app/']", ..WEST };
const PATHS: [&str; 4] = [
    "kv/app/?recurse&dc=west",
    "kv/app/?recurse&stale&dc=west",
    "catalog/services?dc=west",
    "health/service/web?dc=west",
];
const HASH_END: u64 = 10_u64.pow(14);

#[test]
fn both_sites_agree_and_an_agent_without_the_setting_keeps_rising_indexes() {
    let sites = Sites::start(EAST, WEST);
    let gateways = [&sites.east_gateway, &sites.west_gateway];
    let parked = PATHS.map(|path| park(gateways[0], path, agreed(gateways, path)));

    assert_eq!(sites.west.put("/v1/kv/app/x", b"1").status, 200);
    register(&sites.west, "web", 81);
    sleep(Duration::from_secs(2));
    for (path, parked) in PATHS.iter().zip(parked) {
        assert_eq!(parked.answer().index(), agreed(gateways, path), "{path}");
        assert!(sites.east.get(&format!("/v1/{path}")).index() > HASH_END, "{path}");
    }
}

#[test]
fn a_token_that_sees_a_part_never_gets_the_hash_of_the_whole() {
    let sites = Sites::start(Site { acl: Some("deny"), ..EAST }, WEST);
    let agent = &sites.east_gateway;
    let token = agent.token_with(
        r#"key_prefix "app/open/" { policy = "read" }
        service_prefix "" { policy = "read" }"#,
    );
    let index = |path| agent.request_as(&token, "GET", &format!("/v1/{path}"), b"").index();

    assert!(PATHS[..3].iter().all(|path| index(*path) > HASH_END));
    assert!(index("kv/app/open/?recurse&dc=west") < HASH_END);
}
