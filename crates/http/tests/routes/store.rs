//! Tests the keys of the partitioned store.

use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tidings_server::backup::store::{Item, Writer};
use tidings_store::{Bytes, record};

use crate::support::{Agent, Answer, eventually, sleep};
use crate::voters::Voters;

/// The only voter, `a`, which keeps no keys, and the directories of the agents that do.
pub(crate) struct Cluster {
    voters: Voters,
    dir: TempDir,
}

impl Cluster {
    /// Starts the members, and commits the first layout.
    pub(crate) fn with<const N: usize>(names: [&str; N]) -> (Cluster, [Agent; N]) {
        let cluster = Cluster { voters: Voters::found(1, &[]), dir: tempfile::tempdir().unwrap() };
        let members = names.map(|name| cluster.offer(name));
        let committed = cluster.agent().put("/v1/tidings/ring/commit", b"");
        assert_eq!(committed.status, 200, "{}", committed.text());
        for member in &members {
            eventually("the ring spreads", || (member.get(RING).status == 200).then_some(()));
        }
        (cluster, members)
    }

    pub(crate) fn agent(&self) -> &Agent {
        &self.voters.agents[0]
    }

    /// Starts an agent with a store, and waits until a plan would include that store.
    fn offer(&self, name: &str) -> Agent {
        let agent = self.start(name);
        eventually("the store is offered", || {
            let plan = self.agent().get("/v1/tidings/ring/plan?force");
            let plan = (plan.status == 200).then(|| plan.json())?;
            let is_new = |it: &Value| it["name"] == name && it["fate"] != "stays";
            plan["members"].as_array()?.iter().any(is_new).then_some(())
        });
        agent
    }

    fn start(&self, name: &str) -> Agent {
        let (data, seed) = (self.path(name), &self.agent().gossip);
        std::fs::create_dir_all(&data).unwrap(); // for its tags: only the node's disk is in memory
        Agent::start(name, &["--store", "--data-dir", &data, "--join", seed])
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    /// `key` may have parameters.
    fn key(&self, method: &str, key: &str, body: &[u8]) -> Answer {
        self.agent().request(method, &format!("/v1/tidings/store/{key}"), body)
    }

    fn patch(&self, key: &str, body: &str) -> String {
        let answer = self.key("PATCH", key, body.as_bytes());
        assert_eq!(answer.status, 200, "{body}: {}", answer.text());
        answer.text()
    }
}

const RING: &str = "/v1/tidings/ring";
const CONFLICTS: &str = "/v1/tidings/store-conflicts";

#[test]
fn bytes_are_kept_as_they_are() {
    let (cluster, _members) = Cluster::with(["x", "y", "z"]);
    let written = cluster.key("PUT", "a/%FF%00?ttl=1h&w=3", b"<p>\xff");
    let headers = ["epoch", "acks", "hints", "quorum", "warning"];
    let headers = headers.map(|name| written.header(&format!("x-tidings-{name}")));
    assert_eq!(headers, [Some("1"), Some("3"), Some("0"), Some("strict; r=2; w=3; n=3"), None]);
    let read = cluster.key("GET", "?key=a/%FF%00&r=1", b"");
    assert_eq!(read.body, b"<p>\xff");
    assert_eq!(read.header("content-type"), Some("application/octet-stream"));
    assert_eq!(read.header("x-tidings-warning"), Some("R + W <= N, so reads may be stale"));
    let left: u64 = read.header("x-tidings-ttl-ms").unwrap().parse().unwrap();
    assert!((3_000_000..=3_600_000).contains(&left), "{left}");
    let deletes = [(); 2].map(|()| cluster.key("DELETE", "a/%FF%00", b"").text());
    assert_eq!(deletes, ["true", "false"]);
    assert_eq!(cluster.key("GET", "a/%FF%00", b"").status, 404);
}

#[test]
fn counters_sets_and_hashes_are_patched() {
    let (cluster, _members) = Cluster::with(["x", "y", "z"]);
    assert_eq!(cluster.patch("visits", r#"{"do":"add","with":5}"#), "5");
    assert_eq!(cluster.patch("visits", r#"{"do":"add","with":-7}"#), "-2");
    assert_eq!(cluster.patch("cart", r#"{"do":"insert","with":["tea","jam","egg"]}"#), "3");
    assert_eq!(cluster.patch("cart", r#"{"do":"remove","with":"jam"}"#), "1");
    assert_eq!(cluster.patch("cart", r#"{"do":"expire","with":"1h"}"#), "1");
    assert_eq!(cluster.patch("cart", r#"{"do":"persist"}"#), "1");
    assert_eq!(cluster.patch("user", r#"{"do":"assign","field":"name","with":"Ada"}"#), "1");
    assert_eq!(cluster.patch("user", r#"{"do":"assign","field":"age","with":"36"}"#), "1");
    assert_eq!(cluster.patch("user", r#"{"do":"remove-field","field":"age"}"#), "1");
    assert_eq!(cluster.key("GET", "user", b"").json(), json!({"name": "Ada"}));
    assert_eq!(cluster.key("GET", "cart?base64", b"").json(), json!(["ZWdn", "dGVh"]));
}

#[test]
fn bad_requests_change_nothing() {
    let (cluster, _members) = Cluster::with(["x", "y", "z"]);
    assert_eq!(cluster.patch("visits", r#"{"do":"add","with":-2}"#), "-2");
    let long = "k".repeat(4097);
    for (method, key, body, status, text) in [
        ("PUT", "visits?cas=0", "1", 400, "unknown parameter \"cas\""),
        ("PUT", "visits?w=4", "1", 400, "expected 1 to 3"),
        ("PUT", "visits?r=two", "1", 400, "expected a number"),
        ("PUT", "visits?quorum=lax", "1", 400, "strict or sloppy"),
        ("PUT", "visits?ttl=0", "1", 400, "expected a duration"),
        ("PUT", "", "1", 400, "key: expected one"),
        ("PUT", long.as_str(), "1", 400, "at most 4096"),
        ("PATCH", "visits?ttl=1s", r#"{"do":"add","with":1}"#, 400, "unknown parameter"),
        ("PATCH", "visits", r#"{"do":"add","with":"1"}"#, 400, "64-bit integer"),
        ("PATCH", "visits", r#"{"do":"add","with":1,"field":"f"}"#, 400, "expected none"),
        ("PATCH", "visits", r#"{"do":"raise","with":1}"#, 400, "expected add, insert"),
        ("PATCH", "visits", r#"{"do":"insert","with":"x"}"#, 409, "another kind"),
        ("PATCH", "visits", r#"{"do":"add","with":-9223372036854775807}"#, 409, "64 bits"),
    ] {
        let answer = cluster.key(method, key, body.as_bytes());
        assert!(
            answer.status == status && answer.text().contains(text),
            "{key} {body}: {}",
            answer.text()
        );
    }
    assert_eq!(cluster.key("PUT", "visits", &vec![0; (1536 << 10) + 1]).status, 413);
    assert_eq!(cluster.key("GET", "visits", b"").text(), "-2");
    assert_eq!(cluster.agent().put("/v1/tidings/ring/commit?remov=x", b"").status, 400);
}

#[test]
fn a_plan_names_each_member_that_uneven_zones_overload() {
    let cluster = Cluster { voters: Voters::found(1, &[]), dir: tempfile::tempdir().unwrap() };
    let _members = [("b", "x"), ("c", "y"), ("d", "z"), ("e", "z")].map(|(name, zone)| {
        let (member, tags) = (cluster.offer(name), json!({ "zone": zone }).to_string());
        assert_eq!(member.put("/v1/tidings/tags", tags.as_bytes()).status, 200);
        member
    });
    let plan = eventually("the zones are known", || {
        let plan = cluster.agent().get("/v1/tidings/ring/plan").json();
        plan["members"].as_array()?.iter().all(|it| it["zone"] != "").then_some(plan)
    });
    let mut warnings: Vec<String> = serde_json::from_value(plan["warnings"].clone()).unwrap();
    warnings.sort();
    let of = |name| format!("{name} gets 133 % of its share, because the zones are uneven");
    assert_eq!(warnings, ["b", "c"].map(of));
}

#[test]
fn writes_that_lose_to_hidden_records_are_reported_until_an_operator_has_chosen() {
    let (cluster, [x, y, z]) = Cluster::with(["x", "y", "z"]);
    let (network, keys) = (cluster.agent().network().clone(), ["cart", "gone", "other"]);
    let write = |method, key: &str, value: &str| {
        let is_done = || (cluster.key(method, key, value.as_bytes()).status == 200).then_some(());
        eventually("it is written", is_done);
    };
    let set_clocks = |ahead_ms| {
        ["a", "x", "y", "z"].iter().for_each(|it| network.set_clock_error(it, ahead_ms));
        sleep(Duration::from_secs(90));
    };
    let snapshots = ["x", "y"].map(|name| (name, network.snapshot(name)));
    set_clocks(1_800_000);
    keys.iter().for_each(|key| write("PUT", &format!("{key}?w=3"), "hidden"));
    drop((x, y, z));
    set_clocks(0);
    let [x, _y] = snapshots.map(|(name, snapshot)| {
        network.roll_back(name, &snapshot);
        cluster.start(name)
    });
    write("PUT", "cart?ttl=2h", "later");
    write("DELETE", "gone", "");
    write("PUT", "other", "later");

    let z = cluster.start("z");
    let has_alarm =
        |agent: &Agent| agent.get("/v1/tidings/verdict").text().contains("store_conflicts");
    eventually("all owners report", || (has_alarm(&x) && has_alarm(&z)).then_some(()));
    let ask = |method, query: &str| x.request(method, &format!("{CONFLICTS}?{query}"), b"");
    let cart = &ask("GET", "key=cart").json()["conflicts"][0];
    assert_eq!([&cart["acknowledged"]["start"], &cart["present"]["start"]], ["later", "hidden"]);
    assert!(cart["acknowledged"]["stamp_ms"].as_u64() < cart["present"]["stamp_ms"].as_u64());
    assert_eq!([ask("PUT", "").status, ask("GET", "from=x").status], [400; 2]);

    assert_eq!(ask("PUT", "key=other&keep=present").json()["conflicts"][0]["key"], "other");
    let (mut from, mut ended) = (json!(0), 0);
    while !from.is_null() {
        let mut part = ask("PUT", &format!("keep=acknowledged&from={from}")).json();
        ended += part["conflicts"].as_array().unwrap().len();
        from = part["next"].take();
    }
    assert_eq!(ended, 2);
    let [cart, gone, other] = keys.map(|key| cluster.key("GET", key, b""));
    assert_eq!((&*cart.text(), gone.status, &*other.text()), ("later", 404, "hidden"));
    assert!(cart.header("x-tidings-ttl-ms").is_some());
    sleep(Duration::from_secs(60));
    for agent in [&x, &z] {
        assert!(!agent.get("/v1/tidings/verdict").text().contains("store_conflicts"));
    }
}

#[test]
fn a_write_with_a_condition_happens_only_if_that_holds() {
    let (cluster, _members) = Cluster::with(["x", "y", "z"]);
    let send = |method: &str, condition: &str, body: &str| {
        let headers = format!("Host: localhost\r\n{condition}");
        cluster.agent().request_with(method, "/v1/tidings/store/k", &headers, body.as_bytes())
    };
    let matching = |answer: Answer| format!("If-Match: {}", answer.header("etag").unwrap());
    assert_eq!(send("PUT", "If-Match: *", "0").status, 412);
    let first = matching(send("PUT", "If-None-Match: *", "1"));
    assert_eq!(send("PUT", "If-None-Match: *", "0").status, 412);
    assert_eq!(matching(cluster.key("GET", "k?etag", b"")), first);
    let second = matching(send("PATCH", &first, r#"{"do":"add","with":1}"#));
    assert_eq!(["PUT", "DELETE"].map(|it| send(it, &first, "").status), [412; 2]);
    for wrong in ["If-Match: 1", "If-Match: \"1\", \"2\"", "If-None-Match: \"1\""] {
        assert_eq!(send("PUT", wrong, "0").status, 400, "{wrong}");
    }
    assert_eq!(cluster.key("GET", "k", b"").text(), "2");
    assert_eq!(send("DELETE", &second, "").json(), true);
}

#[test]
fn no_commit_makes_the_store_weaker() {
    let (cluster, _members) = Cluster::with(["x"]);
    for query in ["ordering=false", "linearizable=false"] {
        assert_eq!(cluster.agent().put(&format!("{RING}/commit?{query}"), b"").status, 400);
    }

    assert_eq!(cluster.agent().get(RING).json()["linearizable"], true);
}

/// The owners have virtual clocks, far from that of this process.
#[test]
fn an_imported_lifetime_counts_from_the_clocks_of_the_owners() {
    let (cluster, _members) = Cluster::with(["x"]);
    let bytes = Bytes::from(&b"k"[..]);
    let value = record::Value::Bytes(bytes.clone());
    let mut file = Writer::new(Vec::new()).unwrap();
    file.push(&Item { key: bytes.into(), value, deadline_ms: Some(5000) }).unwrap();

    let answer = cluster.agent().put("/v1/tidings/store-backup?relative", &file.finish().unwrap());
    assert_eq!(answer.json()["restored"], 1);
    assert_eq!(cluster.key("GET", "k", b"").status, 200);

    sleep(Duration::from_secs(6));
    assert_eq!(cluster.key("GET", "k", b"").status, 404);
}

#[test]
fn a_restore_with_keep_replaces_nothing_that_clients_write_meanwhile() {
    let (cluster, members) = Cluster::with(["x", "y", "z"]);
    let keys = Vec::from_iter((0..40).map(|number| format!("k{number}")));
    for key in keys.iter().map(String::as_str).chain(["missing"]) {
        assert_eq!(cluster.key("PUT", key, b"old").status, 200);
    }
    let mut backup = Writer::new(Vec::new()).unwrap();
    for key in keys.iter().map(String::as_str).chain(["missing"]) {
        assert_eq!(cluster.key("DELETE", key, b"").text(), "true");
        let value = record::Value::Bytes(b"old"[..].into());
        backup
            .push(&Item { key: Bytes::from(key.as_bytes()).into(), value, deadline_ms: None })
            .unwrap();
    }
    let backup = backup.finish().unwrap();

    let route = "/v1/tidings/store-backup?keep";
    let restore = cluster.agent().begin("PUT", route, &backup);
    let write = |key| members[0].begin("PUT", &format!("/v1/tidings/store/{key}"), b"new");
    for request in Vec::from_iter(keys.iter().map(write).chain([restore])) {
        assert_eq!(request.answer().status, 200);
    }
    for key in &keys {
        assert_eq!(cluster.key("GET", key, b"").text(), "new", "{key}");
    }
    assert_eq!(cluster.key("GET", "missing", b"").text(), "old");

    let again = cluster.agent().put(route, &backup).json();
    assert_eq!(again["restored"], 1);
    assert_eq!(again["refused"].as_array().unwrap().len(), keys.len());
}
