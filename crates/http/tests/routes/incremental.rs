//! Lists of the whole catalog that are updated with its changes: their answers, and their cost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use tidings::Service;
use tidings::services::{Check, ExternalNode, Health, Registration};
use tidings_sweep::{seeds, sized};

use crate::meter::allocations;
use crate::support::{Agent, Answer, Dice, Instant, MANAGEMENT, block_on, eventually, sleep};

const FILTERED: &str = "x-consul-results-filtered-by-acls";
const TAGGED: &str = "filter=red+in+ServiceTags";
const NAMES: [&str; 4] = ["web", "Web", "db", "secret"];
const HEALTHS: [Health; 3] = [Health::Passing, Health::Warning, Health::Critical];
const RULES: &str = r#"
    node_prefix "" { policy = "read" }
    node "hidden" { policy = "deny" }
    service_prefix "" { policy = "read" }
    service "secret" { policy = "deny" }"#;

/// An agent as one token sees it.
struct Reader<'a> {
    agent: &'a Agent,
    secret: &'a str,
}

#[test]
fn after_random_changes_each_list_agrees_with_those_of_single_nodes_and_services() {
    for seed in seeds(sized(1, 10, 200)) {
        let agent = Agent::start_with_acl("a", "deny", &[]);
        agent.wait_until_ready();
        let other = Agent::start_with_acl("B", "deny", &["--join", &agent.gossip]);
        other.wait_until_ready();
        let narrow = agent.token_with(RULES);
        let mut dice = Dice::new(seed);

        for step in 0..40 {
            for _ in 0..=dice.below(4) {
                change(pick(&mut dice, &[&agent, &other]), &mut dice);
            }
            if step % 20 == 10 {
                agent.network().partition(["B"]);
                eventually("B has failed", || agent.sees("B", "failed").then_some(()));
            } else if step % 20 == 14 {
                agent.network().heal();
                eventually("B is back", || agent.sees("B", "alive").then_some(()));
            }
            sleep(Duration::from_secs(2));

            for secret in [MANAGEMENT, &narrow] {
                let reader = Reader { agent: &agent, secret };
                reader.compare_states(&format!("seed {seed}, step {step}"));
                reader.compare_services(&format!("seed {seed}, step {step}"));
                reader.compare_counts(&format!("seed {seed}, step {step}"));
            }
        }
    }
}

#[test]
fn after_one_change_a_small_answer_costs_the_same_in_a_larger_catalog() {
    let small = allocations_among(30);
    let large = allocations_among(300);
    for ((path, small), (_, large)) in small.into_iter().zip(large) {
        assert!(large < small + small / 4, "{path}: {small} and {large} allocations");
    }
}

#[test]
fn a_list_is_right_after_more_changes_than_the_catalog_remembers() {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    let paths = ["/v1/health/state/critical", &format!("/v1/catalog/services?{TAGGED}")];
    let mentions = |name: &str| paths.map(|path| agent.get(path).text().contains(name));
    offer(&agent, Service::new("early", 1).tag("red").check("up"));
    assert_eq!(mentions("early"), [true; 2]);

    block_on(agent.app().node.services().deregister("early")).unwrap();
    offer(&agent, Service::new("late", 1).tag("red").check("up"));
    for port in 0..100 {
        offer(&agent, Service { tags: vec!["t".repeat(15_000); 4], ..Service::new("large", port) });
    }
    assert_eq!([mentions("early"), mentions("late")], [[false; 2], [true; 2]]);
}

#[test]
fn only_the_watcher_of_a_costly_answer_pauses_and_never_beyond_its_wait() {
    let agent = with_large_checks();

    // It returns how long the watcher waits for a change that comes at once.
    let mut port = 1;
    let mut delay = |path: &str| {
        port += 1;
        offer(&agent, Service::new("web", port).check("up"));
        let watch = format!("{path}&index={}", agent.get(path).index());

        let began = Instant::now();
        offer(&agent, Service::new("web", port).tag("changed").check("up"));
        assert!(agent.get(&watch).text().contains("changed"), "{path}");
        began.elapsed()
    };

    let pause = delay("/v1/health/state/any?");
    assert!((100..1000).contains(&pause.as_millis()), "{pause:?}");
    assert!(delay("/v1/health/state/any?wait=20ms") < pause / 2);
    assert!(delay("/v1/health/service/web?") < pause / 10);
}

#[test]
fn a_waiting_watcher_of_a_costly_answer_gets_the_changes_of_its_pause_together() {
    let agent = with_large_checks();
    let path = "/v1/health/state/any";
    let watcher = agent.begin("GET", &format!("{path}?index={}", agent.get(path).index()), b"");

    for name in ["first", "second"] {
        sleep(Duration::from_millis(10));
        offer(&agent, Service::new(name, 1).check("up"));
    }

    let text = watcher.answer().text();
    assert!(text.contains("first") && text.contains("second"));
}

/// The list of all its checks has 3 MB.
fn with_large_checks() -> Agent {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    for number in 0..200 {
        offer(&agent, Service::new(format!("s{number}"), 1).tag("t".repeat(15_000)).check("up"));
    }
    agent
}

/// What each small answer costs after one change, among so many instances and external nodes.
fn allocations_among(count: u16) -> [(&'static str, u64); 5] {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    let external = agent.app().node.services().external();
    for number in 0..count {
        let mut service = Service::new("web", 1).id(number.to_string()).tag("blue").check("up");
        service.checks[0].health = Health::Passing;
        offer(&agent, service);
        let node = ExternalNode::new(format!("x{number}"), "192.0.2.1");
        block_on(external.register(Registration::new(node))).unwrap();
    }
    sleep(Duration::from_secs(10));

    let paths = [
        "/v1/health/state/critical",
        "/v1/health/state/any?filter=ServiceName==db",
        "/v1/catalog/services?filter=red+in+ServiceTags",
        "/v1/catalog/nodes?filter=Node==a",
        "/v1/tidings/services",
    ];
    let mut port = 0;
    paths.map(|path| {
        assert_eq!(agent.get(path).status, 200);
        port += 1;
        offer(&agent, Service::new("db", port).tag("red").check("up"));

        let before = allocations();
        assert_eq!(agent.get(path).status, 200);
        (path, allocations() - before)
    })
}

fn offer(agent: &Agent, service: Service) {
    block_on(agent.app().node.services().replace(service)).unwrap();
}

fn pick<T: Copy>(dice: &mut Dice, choices: &[T]) -> T {
    choices[dice.below(choices.len())]
}

fn change(agent: &Agent, dice: &mut Dice) {
    let node = agent.app().node.clone();
    let services = node.services();
    let id = pick(dice, &["one", "Two", "three"]);
    let zone = pick(dice, &["eu", "us"]);
    let mut check = |id: String| Check { health: pick(dice, &HEALTHS), ..Check::new(id) };
    let checks = vec![check(format!("{id}-up")), check("Disk".to_owned())];
    let node_checks = vec![check("load".to_owned())];

    let mut service = Service::new(pick(dice, &NAMES), 80).id(id);
    service.tags = (0..dice.below(3)).map(|_| pick(dice, &["red", "blue"]).to_owned()).collect();
    let mut host = ExternalNode::new(pick(dice, &["Ab", "hidden", "z"]), "192.0.2.1");
    host.meta.insert("zone".to_owned(), zone.to_owned());

    block_on(async {
        match dice.below(9) {
            0 | 1 => services.replace(Service { checks, ..service }).await.unwrap(),
            2 => {
                // Only the health changes.
                if let Some(known) = services.list().into_iter().find(|known| known.id == id) {
                    services.replace(Service { checks, ..Service::clone(&known) }).await.unwrap();
                }
            }
            3 => services.deregister(id).await.map(drop).unwrap(),
            4 => services.set_node_checks(node_checks).await.unwrap(),
            5 => node.set_tag("zone", zone).await.unwrap(),
            6 => {
                let registration = Registration::new(host).service(service);
                let registration = registration.check(Some(id), checks[0].clone());
                let registration = registration.check(None, node_checks[0].clone());
                services.external().register(registration).await.unwrap();
            }
            _ => services.external().deregister_node(&host.name).await.unwrap(),
        }
    });
}

impl Reader<'_> {
    fn get(&self, path: &str) -> Answer {
        let answer = self.agent.request_as(self.secret, "GET", &format!("/v1/{path}"), b"");
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer
    }

    fn list(&self, path: &str) -> Vec<Value> {
        self.get(path).json().as_array().unwrap().clone()
    }

    /// Also compares the answer with one that is made from the whole catalog. These routes ignore
    /// `passing`, but keep nothing for a request with a new value of it.
    fn checked(&self, path: &str, when: &str) -> Value {
        let updated = self.get(path);
        let fresh = self.get(&format!("{path}&passing={}", when.replace(' ', "+")));
        assert_eq!(updated.text(), fresh.text(), "{when}: {path}");
        assert_eq!(updated.header(FILTERED), fresh.header(FILTERED), "{when}: {path}");
        updated.json()
    }

    fn compare_states(&self, when: &str) {
        for (state, node_meta, filter) in [
            ("critical", "", ""),
            ("any", "", TAGGED),
            ("passing", "node-meta=zone:eu", ""),
            ("any", "", "filter=CheckID==load"),
        ] {
            let nodes = self.checked(&format!("catalog/nodes?{node_meta}"), when);
            let names = nodes.as_array().unwrap().iter().map(|node| node["Node"].as_str().unwrap());
            let checks = names.flat_map(|name| self.list(&format!("health/node/{name}?{filter}")));
            let expected: Value =
                checks.filter(|check| state == "any" || check["Status"] == state).collect();

            let path = format!("health/state/{state}?{node_meta}{filter}");
            assert_eq!(self.checked(&path, when), expected, "{when}: {path}");
        }
    }

    fn compare_services(&self, when: &str) {
        for condition in [TAGGED, "node-meta=zone:eu"] {
            let mut expected = BTreeMap::<String, BTreeSet<String>>::new();
            for name in NAMES {
                for entry in self.list(&format!("catalog/service/{name}?{condition}")) {
                    let name = entry["ServiceName"].as_str().unwrap().to_owned();
                    let tags = entry["ServiceTags"].as_array().unwrap().iter();
                    let tags = tags.map(|tag| tag.as_str().unwrap().to_owned());
                    expected.entry(name).or_default().extend(tags);
                }
            }

            let path = format!("catalog/services?{condition}");
            assert_eq!(self.checked(&path, when), json!(expected), "{when}: {path}");
        }

        let is_hidden =
            |name: &&str| self.get(&format!("catalog/service/{name}")).header(FILTERED).is_some();
        let listed = self.get(&format!("catalog/services?{TAGGED}"));
        assert_eq!(listed.header(FILTERED).is_some(), NAMES.iter().any(is_hidden), "{when}");
    }

    fn compare_counts(&self, when: &str) {
        for summary in self.list("tidings/services") {
            let listing =
                self.agent.app().node.catalog().service(summary["name"].as_str().unwrap());
            let mut instances = listing.instances.clone();
            instances
                .retain(|instance| self.secret == MANAGEMENT || instance.host.name != "hidden");

            for health in HEALTHS {
                let count = instances.iter().filter(|instance| instance.health() == health).count();
                assert_eq!(summary[health.as_str()], count, "{when}: {summary}");
            }
        }
    }
}
