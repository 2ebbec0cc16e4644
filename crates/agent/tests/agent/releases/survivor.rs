//! A backup whose records name their writes, and a host with later changes, as
//! `release/recording/survivor.py` has written them with each release.

use super::cluster::expect_no_damage;
use super::{RELEASE_0_9, ask, fixtures_since, reopen};

#[test]
fn a_restore_of_the_backup_of_each_release_yields_to_a_host_that_returns_late() {
    for dir in fixtures_since(RELEASE_0_9, "survivor") {
        let new = reopen(dir.path(), "new", "");
        new.wait_until_ready();
        ask(&new, &format!("restore {} --yes", dir.path().join("backup").display()));
        let values =
            ["changed", "deleted", "counter"].map(|key| ask(&new, &format!("kv get {key}")));
        assert_eq!(values, ["saved", "saved", "40"]);

        let survivor = reopen(dir.path(), "a", "");
        survivor.wait_until_ready();
        ask(&survivor, &format!("join {}", new.gossip));
        ask(&survivor, "status --wait --timeout 60s");

        for agent in [&new, &survivor] {
            assert_eq!(ask(agent, "kv get changed"), "later");
            assert_eq!(ask(agent, "kv get counter"), "42");
            assert_eq!(agent.get("/v1/kv/deleted").status, 404);
        }
        expect_no_damage(&[&new, &survivor]);
    }
}
