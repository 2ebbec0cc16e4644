//! Tests what an agent shows as its room for keys and tags runs out.

use std::time::Duration;

use tidings_proto::state::memory::ProcessMemory;

use super::{expect, expect_calm, verdict, within};
use crate::support::{Agent, block_on, sleep};

const MIB: usize = 1 << 20;

fn write(agent: &Agent, number: usize) -> u16 {
    agent.put(&format!("/v1/kv/load/{number}"), &[0; 10_000]).status
}

fn fill_tags(agent: &Agent) {
    let fits =
        |bytes: &usize| block_on(agent.app().node.set_tag("long", "v".repeat(*bytes))).is_ok();
    assert!((690..768).rev().find(fits).is_some_and(|bytes| bytes < 730));
}

#[test]
fn a_warning_names_the_keyspace_and_its_writer_before_writes_are_refused() {
    let limit = "state_bytes_max = 100000";
    let a = Agent::start_with("a", limit, &[]);
    let b = Agent::start_with("b", limit, &["--join", &a.gossip]);
    b.wait_until_ready();
    (0..7).for_each(|number| assert_eq!(write(&b, number), 200));
    assert_eq!(verdict(&b)["level"], "ok");

    assert_eq!(write(&a, 7), 200);
    expect(&a, "warning", "nearly_full", "The keyspace kv takes");
    expect(&a, "warning", "nearly_full", "written by b (");
    let usage = &a.get("/v1/tidings/status").json()["usage"]["kv"];
    assert_eq!(usage["bytes"], 80_048);
    assert_eq!(usage["writers"][1]["name"], "a");
    let listed = a.get("/v1/tidings/keyspace").json();
    assert!(listed.as_array().unwrap().iter().any(|keyspace| keyspace["usage"] == *usage));
    let gauge =
        format!("tidings_keyspace_memory_bytes{{keyspace=\"kv\"}} {}", usage["memory_bytes"]);
    assert!(a.get("/metrics").text().contains(&gauge));

    assert_eq!(write(&a, 8), 200);
    assert_ne!(write(&a, 9), 200);
    expect(&a, "critical", "full", "100000 state bytes");

    assert_eq!(a.request("DELETE", "/v1/kv/load?recurse", b"").status, 200);
    expect_calm(&a);
}

#[test]
fn one_value_that_is_too_large_for_an_empty_agent_raises_no_alarm() {
    let agent = Agent::start("a", &[]);
    block_on(agent.app().node.set_memory(ProcessMemory { limit: MIB, used: 0, reserved: 0 }))
        .unwrap();

    assert_ne!(agent.put("/v1/kv/large", &vec![1; 500_000]).status, 200);
    sleep(Duration::from_secs(5));
    assert_eq!(verdict(&agent)["level"], "ok");
}

#[test]
fn low_memory_is_a_warning_whether_keys_take_it_or_something_else() {
    let agent = Agent::start("a", &[]);
    let measure = |used| {
        block_on(agent.app().node.set_memory(ProcessMemory { limit: MIB, used, reserved: 0 }))
            .unwrap();
    };

    measure(MIB * 19 / 20);
    expect(&agent, "warning", "memory_low", "of its 1.0 MiB");
    assert_ne!(write(&agent, 0), 200);
    assert_eq!(agent.put("/v1/agent/service/register", br#"{"Name": "db"}"#).status, 200);

    measure(MIB / 10);
    expect_calm(&agent);
    (0..33).for_each(|number| assert_eq!(write(&agent, number), 200));
    expect(&agent, "warning", "memory_low", "written by a (");

    assert!((33..50).any(|number| write(&agent, number) != 200));
    assert!(agent.put("/v1/kv/more", &[0; 20_000]).text().contains("give the agent more memory"));
    let merged = within(10, &agent, |all| {
        Some(all["cluster"]["problems"][0].clone()).filter(|worst| worst["level"] == "critical")
    });
    assert!(!merged["what"].to_string().contains("bytes"), "{merged}");
    assert_eq!(merged["cost"], "Additions fail, and agents may give different answers.");
}

#[test]
fn the_problems_of_a_member_with_full_tags_show_at_the_others() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    fill_tags(&b);

    b.app().restart.facts.send_modify(|facts| facts.refusal = Some("a comma".into()));
    within(10, &a, |all| all["cluster"].to_string().contains("a comma").then_some(()));
}

#[test]
fn a_role_whose_tag_does_not_fit_is_a_problem() {
    let agent = Agent::start("a", &[]);
    fill_tags(&agent);
    let announce = || block_on(agent.app().node.set_reserved_tag(".pubsub", "1".to_owned()));
    assert!(announce().is_err());
    expect(&agent, "warning", "tags_full", ".pubsub");

    block_on(agent.app().node.remove_tag("long")).unwrap();
    announce().unwrap();
    expect_calm(&agent);
}

#[test]
fn a_registration_overtakes_large_values_that_wait_for_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let agent = Agent::start("a", &["--data-dir", folder.path().to_str().unwrap()]);
    let begun = || block_on(agent.app().node.query(|_, stats| stats.writes)).unwrap();
    let before = begun();

    agent.network().stall_disk("a");
    let value = vec![0; MIB / 2];
    let writes = [1, 2, 3, 4].map(|key| agent.begin("PUT", &format!("/v1/kv/{key}"), &value));
    sleep(Duration::from_millis(100));
    drop(agent.app().node.services().replace(tidings::Service::new("web", 80)));
    sleep(Duration::from_millis(100));
    assert_eq!(begun() - before, 3, "two values and the service");

    agent.network().repair_disk("a");
    assert_eq!(writes.map(|write| write.answer().status), [200; 4]);
}
