//! A store with its expiry index, as `release/recording/expiry.py` has written it with each release.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use super::cluster::{expect_no_damage, read};
use super::linearizable::get;
use super::{RELEASE_0_6, fixtures_since, reopen};
use crate::support::eventually;

const KEYS: usize = 20;
/// A store first searches for expired keys about so long after its start.
const FIRST_SEARCH: Duration = Duration::from_secs(30);

#[test]
fn the_store_of_each_release_expires_only_the_keys_that_are_due() {
    for dir in fixtures_since(RELEASE_0_6, "expiry") {
        fs::write(dir.path().join("a/consensus.moved"), "").unwrap();

        // The second start reads what this version has made of the files.
        for pause in [FIRST_SEARCH, Duration::ZERO] {
            let agent = reopen(dir.path(), "a", "--voter --store");
            sleep(pause);
            eventually("the expired keys go before anybody reads them", || {
                let ring = read(&agent, "/v1/tidings/ring");
                (ring["members"][0]["report"]["keys"] == KEYS).then_some(())
            });

            for number in 0..KEYS {
                assert_eq!(get(&agent, &format!("short/{number}")).status, 404);
                assert_eq!(get(&agent, &format!("extended/{number}")).text(), "value");
            }
            expect_no_damage(&[&agent]);
        }
    }
}
