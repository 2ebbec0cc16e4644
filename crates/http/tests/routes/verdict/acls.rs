//! Every agent names those that apply the ACLs of its cluster less strictly.

use super::*;
use crate::support::block_on;

#[test]
fn an_agent_that_relaxes_the_policy_is_named_by_all() {
    let off = Agent::start("off", &["--acl-default-policy", "off"]);
    // A program announces nothing.
    let _program = block_on(off.network().node("program").start()).unwrap();
    let a = Agent::start_with_acl("a", "deny", &["--join", &off.gossip]);
    let mut lax = Agent::start_with_acl("forgotten", "allow", &["--join", &a.gossip]);
    sleep(Duration::from_secs(30));
    for agent in [&a, &off] {
        expect(agent, "warning", "acl_defaults_differ", "at forgotten.");
    }
    lax.kill();
    let _mended = Agent::start("forgotten", &["--join", &a.gossip]);
    expect_calm(&a);
}
