//! An agent without `acl_default_policy` follows the administrators of its cluster.

use std::time::Duration;

use serde_json::{Value, json};
use tidings::acl::TAG;

use crate::support::{Agent, MANAGEMENT, block_on, eventually, private_file, sleep};

const KEY: &str = "/v1/kv/secret?raw";

fn acl(agent: &Agent) -> Value {
    json!(*agent.app().acl.as_ref().unwrap().in_force().borrow())
}

fn await_policy(agent: &Agent, policy: &str) {
    eventually(policy, || (acl(agent)["default_policy"] == policy).then_some(()));
}

fn administrator(name: &str, policy: &str, flags: &[&str]) -> Agent {
    let agent = Agent::start_with_acl(name, policy, flags);
    agent.wait_until_ready();
    agent
}

/// A member that announces `tag`, as an agent of this release would.
fn announcer(seed: &Agent, name: &str, release: &str, tag: Option<&str>) -> tidings::Node {
    let builder = seed.network().node(name).release_tag(release.to_owned());
    let builder = tag.into_iter().fold(builder, |builder, tag| builder.acl_tag(tag.to_owned()));
    block_on(builder.join([seed.gossip.clone()]).start()).unwrap()
}

#[test]
fn a_registration_that_arrives_just_before_the_join_needs_a_token() {
    let a = administrator("a", "deny", &[]);
    a.pause();
    let b = Agent::start("b", &["--join", &a.gossip]);
    let early = b.begin("PUT", "/v1/agent/service/register", br#"{"Name": "payments"}"#);
    sleep(Duration::from_secs(1));

    a.network().resume("a");
    assert_eq!(early.answer().status, 403);
}

#[test]
fn without_acls_in_the_cluster_nothing_is_announced_or_refused() {
    let file = private_file(&format!("management {MANAGEMENT}\n"));
    let a = Agent::start("a", &["--http-tokens", file.path().to_str().unwrap()]);
    let prepared = private_file("dns a-token-for-later\n");
    let b = Agent::start(
        "b",
        &["--join", &a.gossip, "--http-tokens", prepared.path().to_str().unwrap()],
    );
    sleep(Duration::from_secs(10));

    assert_eq!(b.put(KEY, b"1").status, 200);
    let status = b.get("/v1/tidings/status").json();
    assert_eq!(status["acl"], json!({"default_policy": "off", "source": "none", "by": []}));
    let node = b.app().node.clone();
    let tags = block_on(node.query(|view, _| view.tag(TAG).filter(|it| it.2.is_some()).count()));
    assert_eq!(tags.unwrap(), 0);
}

#[test]
fn a_joining_agent_never_shows_protected_data() {
    let a = administrator("a", "deny", &[]);
    assert_eq!(a.put(KEY, b"s3cret").status, 200);
    assert_eq!(a.put("/v1/agent/service/register", br#"{"Name":"s3cret"}"#).status, 200);
    let reader = a.token_with(r#"key "secret" { policy = "read" }"#);

    // Its seed does not run yet, so these requests are let in before it knows of any ACLs.
    let b = Agent::start("b", &["--join", "late:7946"]);
    let lookup = b.begin("GET", "/v1/health/service/s3cret", b"");
    let mut watch = b.watch("");
    assert_eq!(acl(&b)["default_policy"], "off");
    let _late = Agent::start("late", &["--join", &a.gossip]);
    eventually("a token works", || {
        assert_ne!(b.get(KEY).status, 200);
        (b.request_as(&reader, "GET", KEY, b"").text() == "s3cret").then_some(())
    });

    assert!(!lookup.answer().text().contains("s3cret"));
    let (seen, _) = watch.rest();
    assert!(!seen.contains("secret"), "{seen}");
    assert_eq!((b.get(KEY).status, b.put(KEY, b"mine").status), (403, 403));
    assert_eq!(b.request_as(&reader, "PUT", KEY, b"mine").status, 403);
    assert_eq!(acl(&b), json!({"default_policy": "deny", "source": "announced", "by": ["a"]}));
    assert_eq!(a.get("/v1/tidings/verdict").json()["problems"], json!([]));
}

#[test]
fn changes_are_followed_both_ways_and_end_blocking_queries() {
    let b = Agent::start("b", &[]);
    b.wait_until_ready();
    assert_eq!(b.put(KEY, b"1").status, 200);

    for (policy, expected) in
        [("deny", 403), ("allow", 200), ("deny", 403), ("off", 200), ("allow", 200), ("deny", 403)]
    {
        let read = b.get(KEY);
        let waiting = (read.status == 200 && expected == 403).then(|| {
            let index = read.header("x-consul-index").unwrap();
            b.begin("GET", &format!("{KEY}&index={index}&wait=10m"), b"")
        });
        waiting.iter().for_each(|it| it.assert_waits());

        let a = administrator("a", policy, &["--join", &b.gossip]);
        await_policy(&b, policy);
        assert_eq!(b.get(KEY).status, expected, "{policy}");
        assert!(waiting.is_none_or(|it| it.answer().status == 403));
        drop(a);
        sleep(Duration::from_secs(60));
        assert_eq!(b.get(KEY).status, expected, "{policy}, while a is down");
    }
}

#[test]
fn another_host_cannot_relax_the_policy_even_when_the_administrators_are_forgotten() {
    let b = Agent::start("b", &[]);
    let mut a = administrator("a", "deny", &["--join", &b.gossip]);
    let _off = Agent::start("off", &["--join", &b.gossip, "--acl-default-policy", "off"]);
    let _lax = administrator("lax", "allow", &["--join", &b.gossip]);
    sleep(Duration::from_secs(10));
    assert_eq!(b.get(KEY).status, 403);

    a.kill();
    sleep(Duration::from_secs(60));
    block_on(b.app().node.force_leave("a".to_owned(), true)).unwrap();
    eventually("a is forgotten", || (acl(&b)["source"] == "remembered").then_some(()));
    assert_eq!(b.get(KEY).status, 403);
}

#[test]
fn a_file_of_tokens_keeps_guarding_an_agent_that_follows_allow() {
    let a = administrator("a", "allow", &[]);
    let file = private_file("read the-token-of-b\n");
    let b =
        Agent::start("b", &["--join", &a.gossip, "--http-tokens", file.path().to_str().unwrap()]);
    await_policy(&b, "allow");
    b.wait_until_ready();
    for (secret, expected) in
        [("", 403), ("anonymous", 403), ("the-token-of-b", 404), (&a.token_with(""), 404)]
    {
        assert_eq!(b.request_as(secret, "GET", KEY, b"").status, expected, "{secret}");
    }
}

#[test]
fn administrators_of_release_0_9_are_followed() {
    let b = Agent::start("b", &[]);
    for (tag, policy) in [("deny require", "deny"), ("allow off", "allow")] {
        let _a = announcer(&b, "a", "0.9.0", Some(tag));
        await_policy(&b, policy);
        b.network().crash("a");
        sleep(Duration::from_secs(60));
    }
}

#[test]
fn records_without_an_announcement_mean_deny() {
    let b = Agent::start("b", &[]);
    let program = announcer(&b, "program", "0.9.0", None);
    block_on(program.joined()).unwrap();
    block_on(tidings::acl::AclReplica::new(program.clone()).mark_bootstrapped()).unwrap();
    await_policy(&b, "deny");
    assert_eq!((b.get(KEY).status, &acl(&b)["source"]), (403, &json!("unannounced")));

    let _off = Agent::start("off", &["--join", &b.gossip, "--acl-default-policy", "off"]);
    await_policy(&b, "off");
}

#[test]
fn under_signatures_only_administrators_are_followed() {
    use tidings::signatures::Role;

    let folder = tempfile::tempdir().unwrap();
    let issuer = crate::sites::roles::Issuer::new(&folder);
    let start = |name: &str, roles: &[Role], more: &[&str]| {
        let signed = issuer.flags(name, roles);
        Agent::start(name, &[more, &signed.each_ref().map(String::as_str)].concat())
    };
    let b = start("b", &[], &[]);
    let stating = |name, roles, policy| {
        start(name, roles, &["--join", &b.gossip, "--acl-default-policy", policy])
    };
    let _strict = stating("strict", &[], "deny");
    let _off = stating("off", &[], "off");
    sleep(Duration::from_secs(10));
    assert_eq!(b.get(KEY).status, 404);

    let mut first = stating("first", &[Role::Administrator], "deny");
    await_policy(&b, "deny");
    first.kill();
    sleep(Duration::from_secs(60));
    let second = stating("second", &[Role::Administrator], "allow");
    sleep(Duration::from_secs(10));
    assert_eq!(b.get(KEY).status, 403, "a failed administrator counts");

    block_on(second.app().node.force_leave("first".to_owned(), true)).unwrap();
    await_policy(&b, "allow");
}
