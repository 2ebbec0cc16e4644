//! Lookups in the catalog and of health: what they find, and when their indexes change.

use std::io::Read;

use serde_json::{Value, json};
use tidings_sweep::sized;

use crate::support::shared::catalog::{each, get, put};
use crate::support::{Agent, Dice, eventually};

/// Returns once the catalog shows all earlier changes of this agent.
fn settle(agent: &Agent) {
    put(agent, "catalog/register", &json!({ "Node": "barrier", "Address": "192.0.2.9" }));
}

fn register(agent: &Agent, service: &Value) {
    put(agent, "agent/service/register", service);
    settle(agent);
}

#[test]
fn services_and_nodes_are_found_in_any_case_and_with_slashes() {
    let agent = Agent::start("Node-1", &[]);
    for (id, name) in [("B", "Mixed"), ("a", "mixed"), ("x/1", "team/api")] {
        register(&agent, &json!({ "ID": id, "Name": name, "Check": { "TTL": "1h" } }));
    }
    for (name, ids) in [("MIXED", json!(["a", "B"])), ("Team/api", json!(["x/1"]))] {
        assert_eq!(each(&agent, &format!("health/service/{name}"), "/Service/ID"), ids);
        assert_eq!(each(&agent, &format!("health/checks/{name}"), "/ServiceID"), ids);
        assert_eq!(each(&agent, &format!("catalog/service/{name}"), "/ServiceID"), ids);
    }
    assert_eq!(each(&agent, "catalog/service/team%2Fapi", "/ServiceID"), json!(["x/1"]));
    let node = get(&agent, "catalog/node/Node-1");
    let id = node["Node"]["ID"].as_str().unwrap();
    for name in ["node-1", id, &id.to_uppercase(), &id[..8]] {
        assert_eq!(get(&agent, &format!("catalog/node/{name}")), node);
        let listed = get(&agent, &format!("catalog/node-services/{name}?filter=ID==a"));
        assert_eq!(listed, json!({ "Node": node["Node"], "Services": [node["Services"]["a"]] }));
    }
    let checks = json!(["serfHealth", "service:a", "service:B", "service:x/1"]);
    assert_eq!(each(&agent, "health/node/NODE-1", "/CheckID"), checks);
    assert_eq!(get(&agent, "catalog/node/none"), Value::Null);
    assert_eq!(get(&agent, "catalog/node-services/none"), json!({"Node": null, "Services": null}));
    assert_eq!(get(&agent, "health/state/unknown"), json!([]));
    assert_eq!(each(&agent, "health/state/PASSING", "/CheckID"), json!(["serfHealth"]));
    let nameless = agent.get("/v1/health/service/");
    assert_eq!((nameless.status, nameless.text()), (400, "Missing service name".to_owned()));
}

#[test]
fn parameters_select_and_each_selection_has_its_own_answer() {
    let agent = Agent::start("a", &["--tag", "rack=r1"]);
    let check = json!({ "TTL": "1h", "Status": "passing" });
    register(&agent, &json!({ "Name": "web", "ID": "web-1", "Tags": ["EU"], "Check": check }));
    register(&agent, &json!({ "Name": "web", "ID": "two", "Check": { "TTL": "1h" } }));
    for (query, ids) in [
        ("", json!(["two", "web-1"])),
        ("passing", json!(["web-1"])),
        ("passing=0", json!(["two", "web-1"])),
        ("t%61g=eu", json!(["web-1"])),
        ("tag=eu&tag=us", json!([])),
        ("filter=Service.Kind==%22%22", json!(["two", "web-1"])),
        ("filter=Service.ID+matches+%22%5C%5Cd%22", json!(["web-1"])),
    ] {
        assert_eq!(each(&agent, &format!("health/service/web?{query}"), "/Service/ID"), ids);
    }
    let lists = ["health/state/any", "health/checks/web", "health/service/web"];
    for path in lists.into_iter().chain(["catalog/nodes", "catalog/service/web"]) {
        assert_ne!(get(&agent, &format!("{path}?node-meta=rack:r1")), json!([]), "{path}");
        assert_eq!(get(&agent, &format!("{path}?node-meta=rack:r2")), json!([]), "{path}");
    }
    assert_eq!(get(&agent, "catalog/services?node-meta=rack:r2"), json!({}));

    let (path, headers) = ("/v1/health/service/web", "Host: localhost\r\nAccept-Encoding: gzip");
    for port in [1, 2] {
        register(&agent, &json!({ "Name": "web", "Port": port }));
        let compressed = agent.request_with("GET", path, headers, b"");
        let mut plain = Vec::new();
        flate2::read::GzDecoder::new(&compressed.body[..]).read_to_end(&mut plain).unwrap();
        assert_eq!(plain, agent.get(path).body);
    }
    assert!(agent.get(&format!("{path}?pretty")).text().contains('\n'));
}

#[test]
fn a_filter_selects_the_same_before_and_after_an_instance_is_unpacked() {
    let agent = Agent::start("a", &["--tag", "rack=r1"]);
    let check = json!({ "TTL": "1h", "Status": "passing" });
    let (tags, meta) = (json!(["eu"]), json!({ "v": "2" }));
    register(
        &agent,
        &json!({ "Name": "web", "ID": "x", "Tags": tags, "Meta": meta, "Check": check }),
    );
    register(&agent, &json!({ "Name": "web", "ID": "y", "Check": { "TTL": "1h" } }));

    let of_service =
        "@ID==x, @Service==web, eu+in+@Tags, @Tags+is+empty, @Meta.v==2, @Meta+is+empty";
    let of_check = "ServiceID==x, Node==a, ServiceName==web, eu+in+ServiceTags, Status==passing, \
        CheckID==%22service:y%22";
    let of_entry = of_service.replace('@', "Service.") + ", Node.Node==a, Node.Meta.rack==r1";
    // The last field holds for all, but only an unpacked instance has it.
    for (path, filters, always) in [
        ("health/service/web", &*of_entry, "Service.Kind!=z"),
        ("agent/services", &of_service.replace('@', ""), "Kind!=z"),
        ("health/checks/web", of_check, "Notes!=z"),
        ("health/state/any", of_check, "Notes!=z"),
        ("agent/checks", of_check, "Notes!=z"),
    ] {
        for filter in filters.split(", ") {
            let [found, others] = [filter, &format!("not+({filter})")].map(|filter| {
                let found = get(&agent, &format!("{path}?filter={filter}"));
                let unpacked = get(&agent, &format!("{path}?filter={filter}+and+{always}"));
                assert_eq!(found, unpacked, "{path}: {filter}");
                found
            });
            assert!(
                found != others && found != json!([]) && found != json!({}),
                "{path}: {filter}"
            );
        }
    }
}

#[test]
fn answers_have_outputs_addresses_and_the_fields_of_a_mesh() {
    let agent = Agent::start("a", &[]);
    let web = json!({
        "Name": "web", "Address": "10.0.0.1", "Port": 80, "Check": { "TTL": "1h" },
        "Kind": "connect-proxy", "Proxy": { "DestinationServiceName": "db" },
        "EnableTagOverride": true,
    });
    register(&agent, &web);
    let before = get(&agent, "health/service/web")[0].clone();
    put(&agent, "agent/check/warn/service:web?note=disk+full", &Value::Null);
    settle(&agent);
    assert_eq!(each(&agent, "health/checks/web", "/Output"), json!(["disk full"]));
    let entry = &get(&agent, "health/service/web")[0];
    assert_eq!(entry["Service"], before["Service"]);
    assert_ne!(entry["Checks"][1]["ModifyIndex"], before["Checks"][1]["ModifyIndex"]);
    for service in [&entry["Service"], &get(&agent, "agent/service/web")] {
        let lan = &service["TaggedAddresses"]["lan_ipv4"];
        assert_eq!(*lan, json!({ "Address": "10.0.0.1", "Port": 80 }));
        assert_eq!(service["Kind"], "connect-proxy");
        assert_eq!(service["EnableTagOverride"], true);
        assert_eq!(service["Proxy"]["DestinationServiceName"], "db");
    }
    let proxies = "catalog/service/web?filter=ServiceProxy.DestinationServiceName==db";
    assert_eq!(each(&agent, proxies, "/ServiceKind"), json!(["connect-proxy"]));
}

#[test]
fn a_watch_sleeps_through_other_changes_and_wakes_for_its_own() {
    let agent = Agent::start("a", &[]);
    register(&agent, &json!({ "Name": "web", "Port": 1, "Check": { "TTL": "1h" } }));
    let (service, none) = ("agent/service/register", Value::Null);
    let web = |port| (service, json!({ "Name": "web", "ID": "second", "Port": port }));
    let node = |name| ("catalog/register", json!({ "Node": name, "Address": "192.0.2.1" }));
    let check = |path| (path, none.clone());
    let node_check = ("agent/check/register", json!({ "Name": "disk", "TTL": "1h" }));
    for (path, other, own) in [
        ("catalog/services", check("agent/check/pass/service:web"), web(2)),
        ("catalog/services", node("x"), web(3)),
        ("catalog/service/web", check("agent/check/warn/service:web"), web(4)),
        ("catalog/nodes", web(5), node("y")),
        ("catalog/node/a", check("agent/check/fail/service:web"), web(6)),
        ("health/service/web?passing", check("agent/check/warn/service:web"), web(7)),
        ("health/node/a", node("z"), node_check),
    ] {
        let path = format!("/v1/{path}{}", if path.contains('?') { "&" } else { "?" });
        let before = agent.get(&path);
        let blocked = |wait| format!("{path}index={}&wait={wait}", before.index());
        let watch = agent.begin("GET", &blocked("5m"), b"");
        put(&agent, other.0, &other.1);
        settle(&agent);
        assert_eq!(agent.get(&blocked("50ms")).index(), before.index(), "{path}");
        watch.assert_waits();
        put(&agent, own.0, &own.1);
        assert!(watch.answer().index() > before.index(), "{path}");
        settle(&agent);
    }
}

#[test]
fn a_watch_wakes_for_a_member_without_services() {
    let agent = Agent::start("a", &[]);
    let other = Agent::start("b", &["--join", &agent.gossip]);
    let path = "/v1/health/node/b";
    let known = || Some(agent.get(path)).filter(|answer| answer.json() != json!([]));
    let index = eventually("b has joined", known).index();
    put(&other, "agent/maintenance?enable=true", &Value::Null);
    let woken = agent.get(&format!("{path}?index={index}&wait=5m")).json();
    assert_eq!(woken[0]["CheckID"], "_node_maintenance");
}

/// Any change of a service, a check or a node. It may be refused, or change nothing.
fn change(agent: &Agent, dice: &mut Dice) -> String {
    let mut pick = |words: &[&'static str]| words[dice.below(words.len())];
    let (id, name, tag) = (pick(&["1", "2"]), pick(&["web", "Web", "db"]), pick(&["x", "y"]));
    let (node, state) = (pick(&["e", "f"]), pick(&["passing", "critical"]));
    let (report, enable) = (pick(&["pass", "warn", "fail"]), pick(&["true", "false"]));
    let own = json!({ "ID": id, "Name": name, "Tags": [tag], "Check": { "TTL": "1h" } });
    let mut external = json!({ "Node": node, "Address": "192.0.2.1", "NodeMeta": { "rack": tag } });
    let (path, body) = match dice.below(12) {
        0 | 1 => ("agent/service/register".to_owned(), own),
        2 => (format!("agent/service/deregister/{id}"), Value::Null),
        3 | 4 => (format!("agent/check/{report}/service:{id}?note={tag}"), Value::Null),
        5 => (format!("agent/maintenance?enable={enable}"), Value::Null),
        6 => ("tidings/tags".to_owned(), json!({ "rack": tag })),
        7 | 8 => {
            external["Service"] = json!({ "ID": id, "Service": name, "Tags": [tag] });
            ("catalog/register".to_owned(), external)
        }
        9 => {
            let service = if dice.one_in(2) { id } else { "" };
            external["Check"] = json!({ "Name": tag, "Status": state, "ServiceID": service });
            ("catalog/register".to_owned(), external)
        }
        10 => ("catalog/deregister".to_owned(), json!({ "Node": node, "ServiceID": id })),
        _ => ("catalog/deregister".to_owned(), json!({ "Node": node })),
    };
    let status = agent.put(&format!("/v1/{path}"), body.to_string().as_bytes()).status;
    assert!(matches!(status, 200 | 400 | 404), "{path}: {status}");
    settle(agent);
    format!("{path} {body}: {status}")
}

#[test]
fn an_index_rises_exactly_when_its_answer_changes() {
    let paths = [
        "catalog/service/web?",
        "catalog/service/db?",
        "catalog/service/web?tag=x",
        "catalog/nodes?",
        "catalog/nodes?node-meta=rack:x",
        "catalog/node/a?",
        "catalog/node-services/e?",
        "health/service/web?",
        "health/service/web?passing",
        "health/service/db?filter=y+in+Service.Tags",
        "health/checks/web?",
        "health/node/a?",
        "health/node/e?",
        "health/state/any?node-meta=rack:y",
        "health/state/critical?",
        "catalog/services?",
    ];
    for seed in 0..sized(1, 2, 2) {
        let (agent, mut dice) = (Agent::start("a", &[]), Dice::new(seed));
        settle(&agent);
        let read = |path: &&str| {
            let answer = agent.get(&format!("/v1/{path}"));
            // An answer that is sorted by distance is never a kept one.
            let fresh = agent.get(&format!("/v1/{path}&near=nobody"));
            assert_eq!((answer.status, answer.text()), (200, fresh.text()), "seed {seed}: {path}");
            (answer.index(), answer.text())
        };
        let (mut before, mut rises) = (paths.each_ref().map(read), paths.map(|_| 0));
        for step in 0..60 {
            let done = change(&agent, &mut dice);
            let after = paths.each_ref().map(read);
            let differs = |at: usize| after[at].1 != before[at].1;
            for (at, path) in paths.iter().enumerate() {
                // The index of the names also follows every instance, but not its health.
                let expected = differs(at) || *path == "catalog/services?" && (0..2).any(differs);
                let (old, new) = (before[at].0, after[at].0);
                let is_right = if expected { new > old } else { new == old };
                assert!(is_right, "seed {seed}, step {step}, {done}: {path}: {old}, then {new}");
                rises[at] += u32::from(expected);
            }
            before = after;
        }
        assert!(rises.iter().all(|count| (1..60).contains(count)), "seed {seed}: {rises:?}");
    }
}

#[test]
fn a_cluster_without_gateways_lists_only_its_own_datacenter() {
    let agent = Agent::start("a", &["--datacenter", "east"]);
    agent.wait_until_ready();
    assert_eq!(agent.get("/v1/catalog/datacenters").json(), json!(["east"]));
}
