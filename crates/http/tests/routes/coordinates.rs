//! Tests coordinates, and estimated round trips between members.

use crate::support::{Agent, eventually};

#[test]
fn every_member_has_a_coordinate_and_an_estimated_round_trip() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    let c = Agent::start("c", &["--join", &a.gossip]);
    eventually("the round trip of b and c at a", || {
        (a.get("/v1/tidings/rtt/b/c").status == 200).then_some(())
    });
    let record = a.get("/v1/tidings/rtt/b/c").json();
    let estimate = record["estimate_ms"].as_f64().expect("an estimate");
    assert!((0.0..1_000.0).contains(&estimate), "{record}");
    assert!(record["measured_ms"].is_null(), "a cannot have measured it: {record}");
    let nodes = a.get("/v1/coordinate/nodes");
    assert!(nodes.index() > 0);
    let nodes = nodes.json();
    let nodes = nodes.as_array().expect("a list");
    let names: Vec<_> = nodes.iter().filter_map(|n| n["Node"].as_str()).collect();
    assert_eq!(names, ["a", "b", "c"]);
    for node in nodes {
        let coord = &node["Coord"];
        assert_eq!(
            (&node["Segment"], coord["Vec"].as_array().map(Vec::len)),
            (&"".into(), Some(4))
        );
        for field in ["Error", "Adjustment", "Height"] {
            assert!(coord[field].is_number(), "{field}: {node}");
        }
    }
    let own = a.get("/v1/agent/self").json();
    assert_eq!(own["Coord"]["Vec"].as_array().map(Vec::len), Some(4), "{}", own["Coord"]);
    drop((b, c));
}
