//! The verdict names each member whose `acl_recheck` does not fit its cluster.

use super::{Cluster, SECOND};
use crate::support::{Agent, MANAGEMENT, sleep};
use crate::verdict::{expect, expect_calm};

impl Cluster {
    /// The servers move on by one place, so that the first one is always a running seed.
    fn restart_first(&mut self, mode: &str) {
        let name = self.servers[0].app().node.name().to_owned();
        self.servers[0].kill();
        self.servers.rotate_left(1);
        let flags = format!("{} --voter --store", self.flags(&name, mode));
        self.servers[2] = Agent::start_with_acl(&name, "deny", &Vec::from_iter(flags.split(' ')));
        sleep(20 * SECOND);
    }
}

#[test]
fn each_agent_names_the_voters_and_owners_that_do_not_check_again() {
    let mut cluster = Cluster::start("send");
    expect(&cluster.servers[0], "warning", "acl_recheck_missing", "again at a, b and c.");
    for lacking in ["again at b and c.", "again at c."] {
        cluster.restart_first("require");
        for agent in &cluster.servers {
            let next = expect(agent, "critical", "acl_recheck_missing", lacking);
            assert!(next.contains("`require`"), "{next}");
        }
    }
    cluster.restart_first("require");
    let _program = cluster.node("program", None);
    cluster.servers.iter().for_each(expect_calm);
}

#[test]
fn an_agent_that_sends_no_tokens_is_named_before_a_client_fails_and_not_taken_for_an_intruder() {
    let cluster = Cluster::start("require");
    let (web, a) = (cluster.agent("web", "off", ""), &cluster.servers[0]);
    expect(a, "critical", "acl_tokens_not_sent", "sent by web.");
    let own = web.request_as(MANAGEMENT, "GET", "/v1/tidings/verdict", b"").json();
    assert_eq!(own["problems"][0]["name"], "acl_tokens_not_sent");
    for kind in ["kv", "tidings/store"] {
        assert_ne!(web.request_as(MANAGEMENT, "PUT", &format!("/v1/{kind}/s/k"), b"v").status, 200);
        sleep(2 * SECOND);
        let verdicts = cluster.servers.iter().map(|it| it.get("/v1/tidings/verdict").text());
        let said = String::from_iter(verdicts);
        assert!(said.contains("it has no token") && !said.contains("revoke"), "{said}");
    }
}
