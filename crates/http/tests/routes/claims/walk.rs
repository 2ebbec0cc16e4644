//! Takes every route of the router through the three connection states. A route that no list here
//! names must keep the strictest rule for its method.

use super::{NOT_JOINED, SECOND};
use crate::support::{Agent, MANAGEMENT, sleep};

/// These work in every state. A final `*` stands for any end, and `*` as a method for all.
const LOCAL: &str = "GET /, GET /ui*, GET /healthz, GET /readyz, GET /metrics, * /v1/agent/*, \
    GET /v1/tidings/status, GET /v1/tidings/verdict, GET /v1/tidings/overview, \
    GET /v1/tidings/history, GET /v1/tidings/take-over, GET /v1/tidings/can-stop, \
    GET /v1/tidings/anomalies, GET /v1/tidings/signatures, GET /v1/tidings/tags, \
    PUT /v1/tidings/leave, PUT /v1/tidings/force-leave-failed, * /v1/tidings/reload, \
    PUT /v1/tidings/enrol, PUT /v1/tidings/renew, PUT /v1/tidings/secrets, \
    GET /v1/tidings/succession, * /v1/tidings/consensus/recover, GET /v1/tidings/consensus/backup";
/// These get their answer from voters, owners or gateways, so isolation does not decide.
const RELAYED: &str = "* /v1/session/*, PUT /v1/txn, GET /v1/tidings/consensus, \
    GET /v1/tidings/consensus/locks, PUT /v1/tidings/consensus/*, DELETE /v1/tidings/consensus/*, \
    * /v1/tidings/store*, GET /v1/tidings/sites";
/// An isolated agent refuses these.
const CURRENT: &str = "PUT /v1/acl/*, DELETE /v1/acl/*, DELETE /v1/tidings/acl/*, \
    GET /v1/tidings/receipt";
/// These wait for the join by themselves.
const STREAM: &str = "GET /v1/tidings/watch";
const AGREEMENT: &str = "GET /v1/tidings/agreement";
/// After these, the agent is in another state.
const FINAL: &str = "PUT /v1/agent/leave, PUT /v1/tidings/leave, \
    PUT /v1/tidings/force-leave-failed";

/// Whatever it names is unknown.
const NAME: &str = "8c1d5a52-6c0e-4f6b-9d55-0b8e5f7a1c34";
const ISOLATED: &str = "this node is isolated";

struct Route {
    method: String,
    path: String,
}

impl Route {
    fn all() -> impl Iterator<Item = Route> {
        tidings_http::declared_routes().into_iter().map(|(method, pattern)| {
            let parts = pattern.split('/').map(|it| if it.starts_with('{') { NAME } else { it });
            Route { method: method.to_string(), path: Vec::from_iter(parts).join("/") }
        })
    }

    fn is_in(&self, list: &str) -> bool {
        list.split(", ").any(|item| {
            let (method, path) = item.split_once(' ').unwrap();
            let fits = match path.strip_suffix('*') {
                Some(start) => self.path.starts_with(start),
                None => self.path == path,
            };
            fits && (method == "*" || method == self.method)
        })
    }

    fn ask(&self, agent: &Agent, query: &str) -> (u16, String) {
        // If a route never answers, the output of the test ends with its name.
        println!("{} {}{query}", self.method, self.path);
        agent.sample_as(MANAGEMENT, &self.method, &format!("{}{query}", self.path), "")
    }

    /// The parameter with which a client asks for more than this agent's own copy.
    fn demand(&self) -> &'static str {
        if self.is_in("GET *, POST /ofrep/*") { "?consistent" } else { "?receipt=all" }
    }
}

/// `cluster` gives the agent to ask first. `is_right` returns what it has seen if that is wrong.
fn walk(cluster: fn() -> Vec<Agent>, is_right: fn(&Route, &Agent) -> Result<(), String>) {
    let (last, others): (Vec<_>, Vec<_>) = Route::all().partition(|route| route.is_in(FINAL));
    let mut faults = Vec::new();
    for routes in last.chunks(1).chain([&others[..]]) {
        let agents = cluster();
        for route in routes {
            let fault = is_right(route, &agents[0]).err();
            faults.extend(fault.map(|it| format!("{} {}: {it:.200}", route.method, route.path)));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

fn expect((status, text): (u16, String), is_right: fn(u16, &str) -> bool) -> Result<(), String> {
    if is_right(status, &text) { Ok(()) } else { Err(format!("{status} {text}")) }
}

fn is_let_in(status: u16, text: &str) -> bool {
    status < 500 || !text.starts_with(NOT_JOINED) && !text.contains(ISOLATED)
}

fn is_refused_as_isolated(status: u16, text: &str) -> bool {
    status == 500 && text.contains(ISOLATED)
}

fn start(name: &str, seed: &str) -> Agent {
    Agent::start_with_acl(name, "deny", &["--profile", "lan", "--join", seed])
}

fn three() -> Vec<Agent> {
    let mut agents = Vec::from(["a", "b", "c"].map(|name| start(name, "a:7946")));
    sleep(5 * SECOND);
    agents.reverse();
    agents
}

#[test]
fn a_joining_agent_refuses_every_route_that_speaks_for_the_cluster() {
    walk(
        || vec![start("a", "absent:7946")],
        |route, agent| {
            let answer = route.ask(agent, if route.is_in(AGREEMENT) { "?timeout=1ms" } else { "" });
            match route {
                _ if route.is_in(LOCAL) => expect(answer, is_let_in),
                _ if route.is_in(STREAM) => expect(answer, |it, text| it == 200 && text.is_empty()),
                _ if route.is_in(AGREEMENT) => expect(answer, |status, _| status == 503),
                _ => expect(answer, |status, text| status == 503 && text.starts_with(NOT_JOINED)),
            }
        },
    );
}

#[test]
fn a_connected_agent_refuses_no_route_for_its_state() {
    walk(three, |route, agent| {
        expect(route.ask(agent, ""), is_let_in)?;
        expect(route.ask(agent, route.demand()), is_let_in)
    });
}

#[test]
fn an_isolated_agent_calls_nothing_current_on_any_route() {
    let isolated = || {
        let agents = three();
        agents[0].network().partition(["c"]);
        sleep(40 * SECOND);
        agents
    };
    walk(isolated, |route, agent| {
        let answer = route.ask(agent, "");
        if route.is_in(LOCAL) || route.is_in(RELAYED) || route.is_in(STREAM) {
            return expect(answer, is_let_in);
        }
        if route.is_in(CURRENT) || route.is_in(AGREEMENT) {
            return expect(answer, is_refused_as_isolated);
        }
        expect(answer, is_let_in)?;
        expect(route.ask(agent, route.demand()), |status, text| {
            is_refused_as_isolated(status, text)
                || text.starts_with("unknown parameter \"receipt\"")
        })?;
        if route.method == "GET" { states_its_age(route, agent) } else { Ok(()) }
    });
}

fn states_its_age(route: &Route, agent: &Agent) -> Result<(), String> {
    let answer = agent.get(&route.path);
    let age_ms = answer.header("x-consul-lastcontact").map_or(0, |age| age.parse().unwrap());
    let is_marked = age_ms >= 35_000_u64 && answer.header("x-consul-knownleader") == Some("false");
    match answer.status {
        200 | 404 if !is_marked => Err(format!("an age of {age_ms} ms")),
        _ => Ok(()),
    }
}

#[test]
fn a_route_refuses_what_only_its_neighbours_take() {
    let agent = Agent::start("a", &[]);
    for path in ["services/web?index=1", "consensus/locks?offset=1", "kv/kv/k?hash=1"] {
        assert_eq!(agent.get(&format!("/v1/tidings/{path}")).status, 400, "{path}");
    }
    let add = br#"{"do":"add","with":1}"#;
    assert_eq!(agent.request("PATCH", "/v1/tidings/kv/kv/n?flags=1", add).status, 400);
}

#[test]
fn no_native_route_ignores_a_parameter() {
    walk(three, |route, agent| match route.is_in("* /v1/tidings/*, GET /readyz") {
        true => expect(route.ask(agent, "?pretty&recursive=1"), |status, text| {
            status == 400
                && text.starts_with("unknown parameter \"recursive\": expected ")
                && text.ends_with("pretty, token")
        }),
        false => Ok(()),
    });
}
