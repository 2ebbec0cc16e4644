//! Every agent names those that apply the ACLs of its cluster less strictly.

use tidings::acl::TAG;

use super::*;
use crate::support::block_on;

#[test]
fn an_agent_without_a_default_policy_is_named_by_all_until_it_has_one() {
    let mut forgotten = Agent::start("forgotten", &[]);
    let seed = forgotten.gossip.clone();
    let off = Agent::start("off", &["--join", &seed, "--acl-default-policy", "off"]);
    // Like an agent of an earlier release, a program announces nothing.
    let _program = block_on(off.network().node("program").start()).unwrap();
    sleep(Duration::from_secs(10));
    let node = off.app().node.clone();
    let tags = block_on(node.query(|view, _| view.tag(TAG).filter(|it| it.2.is_some()).count()));
    assert_eq!(tags.unwrap(), 0, "a cluster without ACLs sends nothing about them");

    let a = Agent::start_with_acl("a", "deny", &["--join", &off.gossip]);
    for agent in [&a, &off, &forgotten] {
        let next = expect(agent, "critical", "acl_not_applied", "applied at forgotten.");
        assert!(next.contains("acl_default_policy"), "{next}");
    }
    forgotten.kill();
    let mut lax = Agent::start_with_acl("forgotten", "allow", &["--join", &a.gossip]);
    sleep(Duration::from_secs(30));
    expect(&a, "warning", "acl_defaults_differ", "at forgotten.");
    lax.kill();
    let _mended = Agent::start("forgotten", &["--join", &a.gossip, "--acl-default-policy", "off"]);
    expect_calm(&a);
}
