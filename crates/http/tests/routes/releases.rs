//! Tests that the lists of members show the release of each.

use std::time::Duration;

use crate::support::{Agent, block_on, eventually, sleep};

const OWN: &str = env!("CARGO_PKG_VERSION");

#[test]
fn a_member_has_the_release_that_it_announces() {
    let agent = Agent::start("a", &[]);
    let node = |name| {
        agent.network().node(name).config(tidings::Config::local()).join([agent.gossip.clone()])
    };
    let others = [node("b").release_tag("0.8.17".to_owned()), node("c")];
    let _others = others.map(|builder| block_on(builder.start()).unwrap());
    sleep(Duration::from_secs(2));

    for path in ["/v1/tidings/members", "/v1/tidings/members?limit=9"] {
        let members = agent.get(path).json();
        assert_eq!([0, 1, 2].map(|place| &members[place]["release"]), [OWN, "0.8.17", "unknown"]);
    }
    assert_eq!(agent.get("/v1/tidings/why/b").json()["release"], "0.8.17");
    assert_eq!(agent.get("/v1/agent/members").json()[1]["Tags"]["build"], "1.8.0+tidings.0.8.17:");

    let incarnation =
        |name| agent.get(&format!("/v1/tidings/why/{name}")).json()["incarnation"].take();
    assert_eq!(incarnation("b"), incarnation("c"), "the release costs no update");

    for path in ["tidings/why/a", "tidings/status", "tidings/tags", "agent/self", "catalog/nodes"] {
        assert!(!agent.get(&format!("/v1/{path}")).text().contains(".release"), "{path}");
    }
}

#[test]
fn an_agent_with_full_tags_starts_and_announces_its_release_once_there_is_room() {
    let tags = Vec::from_iter((0..64).map(|number| format!("--tag=t{number}=v")));
    let a = Agent::start("a", &Vec::from_iter(tags.iter().map(String::as_str)));
    assert_eq!(a.get("/v1/tidings/why/a").json()["release"], "unknown");

    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    eventually("the release", || {
        (b.get("/v1/tidings/why/a").json()["release"] == OWN).then_some(())
    });
}
