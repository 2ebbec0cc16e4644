//! Tests what Consul's tools ask about the agent: members, coordinates and events.

use std::time::Duration;

use serde_json::json;

use crate::support::shared::browse::cluster;
use crate::support::shared::catalog::each;
use crate::support::{Agent, eventually, sleep};

#[test]
fn members_have_the_tags_that_consul_prints() {
    let agent = Agent::start("a", &["--tag", "rack=r1"]);
    let members = agent.get("/v1/agent/members?segment=_all").json();
    let this = agent.get("/v1/agent/self").json();
    let expected = json!({
        "build": format!("1.8.0+tidings.{}:", env!("CARGO_PKG_VERSION")),
        "dc": "dc1", "id": this["Config"]["NodeID"],
        "rack": "r1", "role": "node", "segment": "", "vsn": "5",
    });
    assert_eq!(members[0]["Tags"], expected);
    assert_eq!((&this["Member"], &this["Meta"]), (&members[0], &json!({ "rack": "r1" })));
    assert_eq!(agent.get("/v1/agent/members?wan=1").json()[0]["Name"], "a.dc1");
    assert_eq!(agent.get("/v1/agent/members?wan=").json()[0]["Name"], "a");
    assert_eq!(agent.get("/v1/agent/members?segment=alpha").status, 500);
}

#[test]
fn the_statistics_name_the_leader_of_the_status() {
    let agent = Agent::start("a", &[]);
    let leader = &agent.get("/v1/agent/self").json()["Stats"]["consul"]["leader_addr"];
    assert_eq!(*leader, agent.get("/v1/status/leader").json());
    assert_eq!(json!([leader]), agent.get("/v1/status/peers").json());
}

#[test]
fn requests_for_the_wan_pool_change_no_cluster() {
    let (here, mut there) = (Agent::start("a", &[]), Agent::start("b", &[]));
    let join = format!("/v1/agent/join/{}", there.gossip);
    let is_refused = |path: &str| {
        for wan in ["wan", "wan=", "wan=1", "wan=true", "wan=false", "prune&%77an=0"] {
            let answer = here.put(&format!("{path}?{wan}"), b"");
            assert_eq!(answer.status, 501, "{path}?{wan}");
            assert!(answer.text().contains("there is no WAN pool"), "{}", answer.text());
        }
    };
    is_refused(&join);
    assert_eq!((here.statuses().len(), there.statuses().len()), (1, 1));

    assert_eq!(here.put(&join, b"").status, 200);
    eventually("b is a member", || here.sees("b", "alive").then_some(()));
    there.kill();
    eventually("b has failed", || here.sees("b", "failed").then_some(()));
    is_refused("/v1/agent/force-leave/b");
    assert!(here.sees("b", "failed"));
    assert_eq!(here.get("/v1/operator/keyring?local-only=false").status, 501);
}

#[test]
fn a_single_agent_has_a_coordinate() {
    let agent = Agent::start("a", &[]);
    let nodes = agent.get("/v1/coordinate/nodes").json();
    assert_eq!(nodes[0]["Coord"], agent.get("/v1/agent/self").json()["Coord"]);
    for name in ["a", "A"] {
        assert_eq!(agent.get(&format!("/v1/coordinate/node/{name}")).json(), nodes);
    }
    assert_eq!(agent.get("/v1/coordinate/node/b").status, 404);
    let expected = json!([{ "Datacenter": "dc1", "AreaID": "wan", "Coordinates": nodes }]);
    assert_eq!(agent.get("/v1/coordinate/datacenters").json(), expected);
}

#[test]
fn an_event_with_a_filter_is_listed_only_where_it_fits() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    let web = br#"{"ID": "first", "Name": "web", "Tags": ["v1"]}"#;
    assert_eq!(b.put("/v1/agent/service/register", web).status, 200);
    let fired = [
        "0?node=%5Ea$",
        "1?service=we.",
        "2?service=first&tag=v%5Cd",
        "3?service=web&tag=v2",
        "4?service=web&node=a",
        "to/all",
    ];
    let fired = fired.map(|path| a.put(&format!("/v1/event/fire/{path}"), b"x\ny").json());
    assert_eq!((&fired[2]["Name"], &fired[2]["TagFilter"]), (&json!("2"), &json!("v\\d")));
    for (agent, expected) in [(&a, &[0, 5][..]), (&b, &[1, 2, 5])] {
        let listed = eventually("the last event arrives", || {
            let listed = agent.get("/v1/event/list").json().as_array()?.clone();
            (listed.last() == fired.last()).then_some(listed)
        });
        assert_eq!(listed, expected.iter().map(|&at| fired[at].clone()).collect::<Vec<_>>());
    }
    for wrong in ["e?tag=v1", "e?node=(", "e?node=(a%7B999%7D)%7B999%7D", ""] {
        assert_eq!(a.put(&format!("/v1/event/fire/{wrong}"), b"").status, 400, "{wrong}");
    }
    assert_eq!(a.put("/v1/event/fire/e", &[b'x'; 8192]).status, 200);
    let large = a.put("/v1/event/fire/e?node=a", &[b'x'; 8192]);
    assert!(large.status == 413 && large.text().contains("filters"), "{large:?}");
    let huge = a.put("/v1/event/fire/e", &vec![b'x'; 70_000]);
    assert!(huge.status == 413 && huge.text().contains("at most 8192"), "{huge:?}");
}

#[test]
fn what_is_not_implemented_names_its_replacement() {
    let agent = Agent::start("a", &[]);
    for (path, instead) in [
        ("agent/metrics", "/metrics has"),
        ("agent/token/default", "--http-tokens"),
        ("operator/keyring", "tidings keyring list"),
        ("operator/raft/configuration", "tidings status"),
        ("snapshot", "tidings backup"),
    ] {
        let answer = agent.get(&format!("/v1/{path}"));
        assert!(answer.status == 501 && answer.text().contains(instead), "{answer:?}");
    }
}

#[test]
fn odd_requests_get_the_status_that_consul_gives() {
    let agent = Agent::start("a", &[]);
    for (path, status) in [
        ("/v1/health/service/", 400),
        ("/v1/unknown", 404),
        ("/v1/status/leader?dc=elsewhere", 500),
        ("//v1/kv/a", 301),
        ("//elsewhere.test/", 404),
    ] {
        assert_eq!(agent.get(path).status, status, "{path}");
    }
    assert_eq!(agent.get("/v1/coordinate/nodes?segment=other").json(), json!([]));
}

#[test]
fn events_that_arrive_by_a_sync_are_listed_in_the_order_of_their_firing() {
    let agents = cluster(&["a", "b", "c"], &[]);
    let names = Vec::from_iter((0..8).map(|number| format!("v{number}")));
    for (name, agent) in names.iter().zip(agents.iter().cycle()) {
        assert_eq!(agent.put(&format!("/v1/event/fire/{name}"), b"").status, 200);
        sleep(Duration::from_secs(1));
    }

    let late = Agent::start("late", &["--join", &agents[0].gossip]);
    sleep(Duration::from_secs(10));
    assert_eq!(each(&late, "event/list", "/Name"), json!(names));
}
