//! The agents run the checks of external nodes. A stand-in answers their probes, which have no
//! sockets here.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tidings::services::Health;
use tidings::signatures::{Authority, Role, Terms};
use tidings_server::checks::external::{Attempt, NoResult};
use tidings_sweep::{seeds, sized};

use crate::support::shared::catalog::{get, put};
use crate::support::{Agent, Dice, block_on, eventually, sleep};
use crate::verdict::{expect, expect_calm};

const SECOND: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(1);
/// One interval, the timeout and a second.
const PROMISED: Duration = Duration::from_secs(4);
const SLOTS: usize = 8;

#[test]
fn a_database_is_in_lookups_exactly_while_it_lives_whatever_befalls_one_checker() {
    for seed in seeds(sized(2, 30, 500)) {
        let (mut dice, database) = (Dice::new(seed), Database::default());
        let mut agents = database.cluster(&["a", "b", "c", "d", "e", "f"]);
        agents[0].network().set_delay(Duration::ZERO..=Duration::from_millis(dice.roll() % 30));
        agents[0].network().set_loss(0.01);
        put(&agents[0], "catalog/register", &registration(&format!("db-{seed}"), "passing"));
        let walled = eventually("three checkers", || checkers(&agents[0]).get(2).cloned());
        database.state().walled.insert(walled.clone());

        for round in 0..3 {
            assert_stays(&agents, true, Duration::from_millis(5000 + dice.roll() % 2000));
            let victim = checkers(&agents[0]).into_iter().find(|name| *name != walled).unwrap();
            let victim = agents.iter().position(|it| it.app().node.name() == victim).unwrap();
            let mut victim = agents.remove(victim);
            if dice.one_in(2) {
                victim.kill();
            } else {
                victim.pause();
            }
            assert_stays(&agents, true, Duration::from_millis(dice.roll() % 3000));

            database.state().is_dead = true;
            sleep(PROMISED);
            assert!(agents.iter().all(|it| !is_offered(it)), "seed {seed}, round {round}");
            assert_stays(&agents, false, 5 * SECOND);

            database.state().is_dead = false;
            eventually("it returns", || agents.iter().all(is_offered).then_some(()));
        }
    }
}

#[test]
fn a_checker_behind_a_firewall_removes_nothing_and_is_shown() {
    let database = Database::default();
    database.state().walled.insert("b".to_owned());
    let agents = database.cluster(&["a", "b", "c"]);
    put(&agents[0], "catalog/register", &registration("db-host", "passing"));
    eventually("it arrives", || agents.iter().all(is_offered).then_some(()));
    assert_stays(&agents, true, 10 * SECOND);

    let expected = json!([
        { "node": "a", "status": "passing", "output": "connected" },
        { "node": "b", "status": "critical", "output": "no route" },
        { "node": "c", "status": "passing", "output": "connected" },
    ]);
    for path in ["tidings/services/db", "tidings/services/db?history"] {
        assert_eq!(get(&agents[2], path)[0]["checks"][0]["checkers"], expected);
    }
}

#[test]
fn a_rolling_restart_of_the_checkers_revives_no_dead_database() {
    let (database, names) = (Database::default(), ["a", "b", "c"]);
    let seeds = ["--join", "a:7946", "--join", "b:7946", "--join", "c:7946"];
    let mut agents =
        Vec::from(names.map(|name| Agent::start(name, &seeds)).map(|it| database.attach(it)));
    database.state().is_dead = true;
    put(&agents[0], "catalog/register", &registration("db-host", "passing"));
    sleep(PROMISED);

    database.state().takes = Some(30 * SECOND);
    for (at, name) in names.into_iter().enumerate() {
        agents[at].kill();
        agents[at] = database.attach(Agent::start(name, &seeds));
        assert_stays(&agents, false, SECOND);
    }
    assert_stays(&agents, false, 40 * SECOND);
}

#[test]
fn each_side_of_a_partition_checks_by_itself() {
    let database = Database::default();
    let agents = database.cluster(&["a", "b", "c", "d", "e", "f"]);
    put(&agents[0], "catalog/register", &registration("db-host", "critical"));
    eventually("it passes", || agents.iter().all(is_offered).then_some(()));

    agents[0].network().partition(["a", "b", "c"]);
    database.state().walled.extend(["d", "e", "f"].map(str::to_owned));
    let (near, far) = agents.split_at(3);
    eventually("the far side drops it", || far.iter().all(|it| !is_offered(it)).then_some(()));
    eventually("the near side has it", || near.iter().all(is_offered).then_some(()));

    agents[0].network().heal();
    database.state().walled.clear();
    eventually("all have it", || agents.iter().all(is_offered).then_some(()));
    eventually("three remain", || (checkers(&agents[0]).len() == 3).then_some(()));
}

#[test]
fn a_repeated_registration_revives_nothing_and_no_check_outlasts_its_registration() {
    let database = Database::default();
    let agents = database.cluster(&["a", "b", "c", "d"]);
    let mut body = registration("db-host", "passing");
    body["Check"]["Definition"]["DeregisterCriticalServiceAfter"] = json!("1s");
    database.state().is_dead = true;
    for _ in 0..20 {
        put(&agents[0], "catalog/register", &body);
        sleep(SECOND / 2);
    }
    assert_stays(&agents, false, 2 * SECOND);
    sleep(120 * SECOND);
    assert_eq!(get(&agents[1], "health/checks/db")[0]["Status"], "critical");

    let unmarked = json!({ "Node": "db-host", "Address": "db.test" });
    let removals = ["CheckID", "ServiceID"].map(|it| json!({ "Node": "db-host", it: "db" }));
    let removals = removals.into_iter().chain([json!({ "Node": "db-host" })]);
    let changes = removals.map(|it| ("catalog/deregister", it));
    for (path, change) in changes.chain([("catalog/register", unmarked)]) {
        put(&agents[0], "catalog/register", &body);
        eventually("it runs", || (publishers(&agents[0]) == 3).then_some(()));
        put(&agents[0], path, &change);
        eventually("the results go", || (publishers(&agents[0]) == 0).then_some(()));

        database.state().probers.clear();
        sleep(2 * PROMISED);
        assert_eq!(database.state().probers, BTreeSet::new(), "{change}");
    }

    assert!(agents.iter().all(is_offered));
    let advice = get(&agents[1], "tidings/services/db")[0]["checks"][0]["advice"].to_string();
    assert!(advice.contains("external-node"), "{advice}");
}

#[test]
fn a_refused_or_invalid_check_keeps_its_registered_status_and_is_reported() {
    let database = Database::default();
    let agents = database.cluster(&["a", "b", "c"]);
    let mut body = registration("db-host", "warning");
    for (field, target, reason) in [("TCP", "db.test:1", "loopback"), ("HTTP", "db", "a URL")] {
        database.state().is_refused = field == "TCP";
        body["Check"]["Definition"] = json!({ field: target, "Interval": "1s" });
        put(&agents[0], "catalog/register", &body);
        sleep(PROMISED);

        expect(&agents[1], "warning", "external_check_refused", "\"db\" on \"db-host\"");
        let check = &get(&agents[1], "tidings/services/db")[0]["checks"][0];
        assert_eq!([&check["status"], &check["checkers"][0]["status"]], ["warning", "refused"]);
        assert!(check["checkers"][0]["output"].to_string().contains(reason), "{check}");
    }

    body["Check"]["Definition"] = json!({ "ScriptArgs": ["false"], "Interval": "1s" });
    body["Check"]["Status"] = json!("passing");
    database.state().probers.clear();
    put(&agents[0], "catalog/register", &body);
    expect_calm(&agents[1]);
    assert_stays(&agents, true, PROMISED);
    assert_eq!(database.state().probers, BTreeSet::new());
}

#[test]
fn with_signatures_only_administrators_count_and_a_side_without_one_keeps_the_last_status() {
    let (database, dir) = (Database::default(), tempfile::tempdir().unwrap());
    let path = |name| dir.path().join(name);
    tidings::keyring::add_key(&path("keyring"), "").unwrap();
    let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
    let agents = ["a", "x", "y", "z"].map(|name| {
        let terms = Terms::new(name).issued_at(SystemTime::UNIX_EPOCH + 1_893_456_000 * SECOND);
        let terms = if name == "a" { terms.role(Role::Administrator) } else { terms };
        authority.issue(&terms, &path(name)).unwrap();
        let dir = dir.path().display();
        let flags = format!(
            "--signatures require --certificate {dir}/{name} --authorities {dir}/authorities \
             --keyring {dir}/keyring --data-dir {dir}/{name}.data --join a:7946"
        );
        database.attach(Agent::start(name, &Vec::from_iter(flags.split(' '))))
    });
    put(&agents[0], "catalog/register", &registration("db-host", "critical"));
    eventually("it passes", || agents.iter().all(is_offered).then_some(()));

    for forger in &agents[1..] {
        let node = &forger.app().node;
        let check = node.catalog().checkers(|all| all.checks().next().cloned()).unwrap();
        let forged = check.result(tidings::services::CheckOutcome::Ran(Health::Critical));
        block_on(node.member_keys().set(check.result_key(), forged)).unwrap();
    }
    eventually("the forgeries arrive", || (publishers(&agents[0]) == 4).then_some(()));
    assert_stays(&agents, true, PROMISED);
    assert_eq!(database.state().probers, ["a".to_owned()].into());

    agents[0].network().partition(["a"]);
    database.state().is_dead = true;
    assert_stays(&agents[1..], true, 20 * SECOND);
    assert!(!is_offered(&agents[0]));
    expect(&agents[1], "warning", "external_checks_unattended", "\"db\" on \"db-host\"");

    agents[0].network().heal();
    eventually("all drop it", || agents.iter().all(|it| !is_offered(it)).then_some(()));
}

#[test]
fn programs_are_no_checkers_and_see_the_results() {
    let database = Database::default();
    let agents = database.cluster(&["a"]);
    let node = |name| agents[0].network().node(name).join([&agents[0].gossip]);
    let others = [node("one"), node("two")];
    let others = others.map(|other| block_on(other.start()).unwrap());
    eventually("they join", || agents[0].sees("two", "alive").then_some(()));

    put(&agents[0], "catalog/register", &registration("db-host", "critical"));
    let found = || others[1].discover("db").healthy().instances();
    eventually("a program finds it", || found().pop());
    assert_eq!(checkers(&agents[0]), ["a"]);
}

#[test]
fn a_leave_succeeds_although_nobody_has_confirmed_the_last_results() {
    let database = Database::default();
    let flags = ["--profile=lan", "--join=a:7946"];
    let agents = ["a", "b"].map(|name| database.attach(Agent::start(name, &flags)));
    put(&agents[0], "catalog/register", &registration("db-host", "critical"));
    eventually("both publish", || (publishers(&agents[0]) == 2).then_some(()));

    // Member keys are delivered for 3 s, and the handover of the entries follows.
    agents[0].network().partition(["a"]);
    let leave = agents[0].begin("PUT", "/v1/tidings/leave?force", b"");
    sleep(3 * SECOND + SECOND / 4);
    agents[0].network().heal();
    let answer = leave.answer();
    assert_eq!(answer.status, 200, "{}", answer.text());
}

#[test]
fn only_a_token_that_may_read_the_service_sees_headers_and_outputs() {
    let database = Database::default();
    let agent = database.attach(Agent::start_with_acl("checker-1", "deny", &[]));
    let mut body = registration("db-host", "critical");
    body["Check"]["Definition"] =
        json!({ "HTTP": "http://db.test", "Header": { "K": ["secret"] } });
    put(&agent, "catalog/register", &body);
    eventually("it passes", || is_offered(&agent).then_some(()));

    let seen_with = |rules: &str| {
        let token = agent.token_with(&format!("node \"db-host\" {{ policy = \"read\" }} {rules}"));
        let paths = "health/node/db-host health/state/any health/checks/db health/service/db \
            catalog/node/db-host tidings/services/db tidings/services/db?history \
            tidings/kv/external-services/?recurse tidings/kv/.members/?recurse tidings/verdict";
        let text = |path| agent.request_as(&token, "GET", &format!("/v1/{path}"), b"").text();
        let all = String::from_iter(paths.split_whitespace().map(text));
        ["secret", "connected", "checker-1"].map(|word| all.contains(word))
    };
    assert_eq!(seen_with(""), [false; 3]);
    assert_eq!(seen_with("service \"db\" { policy = \"read\" }"), [true, true, false]);
}

#[test]
fn an_agent_reports_the_results_that_it_has_no_room_for() {
    let database = Database::default();
    let agents = database.cluster(&["a"]);
    let keys = agents[0].app().node.member_keys();
    let ballast = |value| (0..16_384).map(move |number| (format!("ballast/{number}"), value));
    block_on(keys.write(ballast(Some("")))).unwrap();
    put(&agents[0], "catalog/register", &registration("db-host", "critical"));
    expect(&agents[0], "warning", "external_checks_full", "publish 1 of");

    block_on(keys.write(ballast(None))).unwrap();
    expect_calm(&agents[0]);
    assert!(is_offered(&agents[0]));
}

#[test]
fn checkers_without_root_certificates_abstain_and_say_so() {
    let database = Database::default();
    database.state().lacking.extend(["a", "b", "c"].map(str::to_owned));
    let agents = database.cluster(&["a", "b", "c"]);
    put(&agents[0], "catalog/register", &registration("db-host", "passing"));
    expect(&agents[1], "warning", "external_checker_abstains", "no root certificates");
    assert_stays(&agents, true, 2 * PROMISED);

    database.state().is_dead = true;
    database.state().lacking.retain(|name| name == "a");
    eventually("the others decide", || agents.iter().all(|it| !is_offered(it)).then_some(()));

    // A refusal would bring the registered status back.
    database.state().lacking.extend(["b", "c"].map(str::to_owned));
    assert_stays(&agents, false, 2 * PROMISED);

    database.state().lacking.retain(|name| name != "c");
    for is_dead in [false, true] {
        database.state().is_dead = is_dead;
        eventually("one decides", || {
            agents.iter().all(|it| is_offered(it) != is_dead).then_some(())
        });
    }
}

#[test]
fn targets_that_hang_neither_hide_a_healthy_one_nor_delay_its_failure() {
    let database = Database::default();
    let agents = database.cluster(&["a"]);
    put(&agents[0], "catalog/register", &registration("db-host", "critical"));
    eventually("it passes", || is_offered(&agents[0]).then_some(()));
    for number in 0..5 * SLOTS {
        let check =
            json!({ "Name": "c", "Definition": { "TCP": "hangs.test:1", "Interval": "1s" } });
        let node = json!({ "Node": format!("n{number}"), "Address": "hangs.test",
                           "NodeMeta": { "external-node": "true" }, "Check": check });
        put(&agents[0], "catalog/register", &node);
    }
    assert_stays(&agents, true, 20 * SECOND);
    expect(&agents[0], "warning", "external_checker_abstains", "only 8 probes at once");

    database.state().is_dead = true;
    sleep(PROMISED);
    assert!(!is_offered(&agents[0]));
}

#[test]
fn the_last_status_survives_a_restart_while_no_checker_reports() {
    for (registered, is_dead) in [("passing", true), ("critical", false)] {
        let (database, dir) = (Database::default(), tempfile::tempdir().unwrap());
        let flags = ["--data-dir", dir.path().to_str().unwrap()];
        let mut agent = database.attach(Agent::start(registered, &flags));
        database.state().is_dead = is_dead;
        put(&agent, "catalog/register", &registration("db-host", registered));
        sleep(2 * PROMISED);
        agent.kill();

        let agent = Agent::start(registered, &flags);
        agent.wait_until_ready();
        assert_stays(&[agent], !is_dead, PROMISED);
    }
}

#[test]
fn a_mistyped_definition_is_refused_and_a_stored_one_is_shown_with_the_right_types() {
    use tidings::services::{Check, ExternalNode, Registration};

    let agent = Agent::start("a", &[]);
    let mut body = registration("db-host", "passing");
    let definition = json!({ "Header": { "K": "v" }, "Interval": "10", "Timeout": null });
    body["Check"]["Definition"] = definition.clone();
    let answer = agent.put("/v1/catalog/register", body.to_string().as_bytes());
    assert!(answer.status == 400 && answer.text().contains("Header.K"), "{}", answer.text());

    let check = Check { definition: definition.to_string(), ..Check::new("c") };
    let stored = Registration::new(ExternalNode::new("db-host", "db.test")).check(None, check);
    block_on(agent.app().node.services().external().register(stored)).unwrap();
    let shown = &get(&agent, "health/node/db-host")[0]["Definition"];
    assert_eq!(*shown, json!({ "Header": { "K": ["v"] } }));
}

/// What the probes of all agents find.
#[derive(Clone, Default)]
struct Database(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// A dead database is silent, so its probes take their whole timeout.
    is_dead: bool,
    /// Replaces that timeout.
    takes: Option<Duration>,
    is_refused: bool,
    /// The agents behind a firewall, whose probes fail at once.
    walled: BTreeSet<String>,
    /// The agents without root certificates.
    lacking: BTreeSet<String>,
    probers: BTreeSet<String>,
}

impl Database {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn cluster(&self, names: &[&str]) -> Vec<Agent> {
        let seed = format!("{}:7946", names[0]);
        let start = |name: &&str| self.attach(Agent::start(name, &["--join", &seed]));
        let agents = Vec::from_iter(names.iter().map(start));
        sleep(2 * SECOND);
        agents
    }

    fn attach(&self, agent: Agent) -> Agent {
        let (database, app) = (self.clone(), agent.app());
        let name = app.node.name().to_owned();
        let probe = move |check| {
            database.clone().probe(name.clone(), format!("{check:?}").contains("hangs.test"))
        };
        let run = Arc::clone(&app.checker).run(SLOTS, probe);
        block_on(async { drop(tokio::spawn(run)) });
        agent.wait_until_ready();
        agent
    }

    async fn probe(self, from: String, hangs: bool) -> Attempt {
        let (millis, attempt) = {
            let mut state = self.state();
            state.probers.insert(from.clone());
            match &*state {
                State { is_refused: true, .. } => {
                    (0, Err(NoResult::Refused("loopback".to_owned())))
                }
                State { lacking, .. } if lacking.contains(&from) => {
                    (0, Err(NoResult::Shortage("no root certificates".to_owned())))
                }
                _ if hangs => (10_000, Ok((Health::Critical, "late"))),
                State { walled, .. } if walled.contains(&from) => {
                    (0, Ok((Health::Critical, "no route")))
                }
                State { is_dead: true, .. } => (
                    state.takes.unwrap_or(TIMEOUT).as_millis() as u64,
                    Ok((Health::Critical, "late")),
                ),
                State { .. } => (300, Ok((Health::Passing, "connected"))),
            }
        };
        tokio::time::sleep(Duration::from_millis(millis)).await;
        attempt.map(|(health, output)| (health, output.to_owned()))
    }
}

fn registration(node: &str, status: &str) -> Value {
    let [interval, timeout] = [INTERVAL, TIMEOUT].map(|time| format!("{time:?}"));
    json!({
        "Node": node, "Address": "db.test", "NodeMeta": { "external-node": "true" },
        "Service": { "Service": "db", "Port": 5432 },
        "Check": { "Name": "db", "ServiceID": "db", "Status": status,
                   "Definition": { "TCP": "db.test:5432", "Interval": interval, "Timeout": timeout } },
    })
}

fn is_offered(agent: &Agent) -> bool {
    get(agent, "health/service/db?passing") != json!([])
}

#[track_caller]
fn assert_stays(agents: &[Agent], expected: bool, time: Duration) {
    for _ in 0..time.as_millis() / 100 {
        sleep(SECOND / 10);
        for agent in agents {
            let instances = agent.app().node.discover("db").healthy().instances();
            assert_eq!(!instances.is_empty(), expected, "{}", get(agent, "tidings/services/db"));
        }
    }
}

fn checkers(agent: &Agent) -> Vec<String> {
    let check = &get(agent, "tidings/services/db")[0]["checks"][0];
    let all = check["checkers"].as_array().into_iter().flatten();
    all.map(|checker| checker["node"].as_str().unwrap().to_owned()).collect()
}

/// How many members publish any result.
fn publishers(agent: &Agent) -> usize {
    agent.app().node.member_keys().snapshot().members().count()
}
