//! Every agent names those that apply the ACLs of its cluster less strictly.

use super::*;
use crate::support::block_on;

#[test]
fn an_agent_that_ignores_or_relaxes_the_policy_is_named_by_all() {
    let off = Agent::start("off", &["--acl-default-policy", "off"]);
    // A program announces nothing.
    let _program = block_on(off.network().node("program").start()).unwrap();
    // This is what an agent of 0.8 announces if it lacks the setting.
    let old = off.network().node("forgotten").acl_tag("unset".to_owned());
    let _old = block_on(old.start()).unwrap();

    let a = Agent::start_with_acl("a", "deny", &["--join", &off.gossip]);
    for agent in [&a, &off] {
        let next = expect(agent, "critical", "acl_not_applied", "applied at forgotten.");
        assert!(next.contains("acl_default_policy"), "{next}");
    }
    off.network().crash("forgotten");
    let mut lax = Agent::start_with_acl("forgotten", "allow", &["--join", &a.gossip]);
    sleep(Duration::from_secs(30));
    expect(&a, "warning", "acl_defaults_differ", "at forgotten.");
    lax.kill();
    let _mended = Agent::start("forgotten", &["--join", &a.gossip]);
    expect_calm(&a);
}
