//! Walks every route with the requests in `walk.txt`.

use std::collections::BTreeSet;

use super::{Estate, NARROW, accessor, rules};
use crate::support::{Agent, MANAGEMENT, private_file};

const UNKNOWN: &str = "8c1d5a52-6c0e-4f6b-9d55-0b8e5f7a1c34";
/// The token of another team.
const FOREIGN: &str = "key_prefix other/ write, service other write, node other write, \
    session other write, event other write, keyspace other write, agent other write";
/// What the management token reads to find the effect of a write.
const STATE: &str = "tidings/snapshot kv/?recurse health/state/any catalog/nodes catalog/node/ext \
    agent/services agent/checks agent/members session/list tidings/events tidings/aggregate \
    tidings/store/secret tidings/consensus/prefix acl/tokens acl/policies acl/roles query";

struct Step {
    /// The status without a token, and with the narrow one.
    statuses: [u16; 2],
    mark: &'static str,
    method: &'static str,
    target: &'static str,
    body: &'static str,
}

fn steps() -> Vec<Step> {
    let lines =
        include_str!("walk.txt").lines().filter(|it| !it.is_empty() && !it.starts_with('#'));
    let step = |line: &'static str| {
        let mut words = line.splitn(6, ' ');
        let [none, narrow, mark, method, target, body] =
            [(); 6].map(|()| words.next().unwrap_or(""));
        let statuses = [none, narrow].map(|status| status.parse().expect(line));
        method.split(',').map(move |method| Step { statuses, mark, method, target, body })
    };
    lines.flat_map(step).collect()
}

impl Step {
    /// The status, the text, and whether that shows something forbidden.
    fn take(&self, estate: &Estate, own: &str, secret: &str) -> (u16, String, bool) {
        let target = self.target.replace("SESSION", &estate.session).replace("ACCESSOR", own);
        let target = target.replace("QUERY", &estate.query);
        let (status, text) = estate.agent.sample_as(secret, self.method, &target, self.body);
        // A 404 may repeat the name that was asked for.
        let asked = format!("{:?}", target.rsplit('/').next().unwrap().replace("?external", ""));
        let told = if status == 404 { text.replace(&asked, "") } else { text.clone() };
        // The second is the first in Base64.
        let signs = ["secret", "c2VjcmV0", ".acl\"", &estate.hidden.gossip, &estate.session];
        (status, text, signs.iter().any(|sign| told.contains(sign)))
    }
}

fn state(agent: &Agent) -> Vec<String> {
    let read = |path| {
        let answer = agent.get(&format!("/v1/{path}"));
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer.text()
    };
    STATE.split(' ').map(read).collect()
}

#[test]
fn no_route_shows_or_changes_what_is_forbidden() {
    let estate = Estate::new("deny");
    let [narrow, foreign] = [NARROW, FOREIGN].map(|it| estate.agent.token_with(&rules(it)));
    let (own, before) = (accessor(&estate.agent, &narrow), state(&estate.agent));
    let mut faults = Vec::new();
    for step in steps() {
        let [none, narrowed] = step.statuses;
        let mut ask = |who: &str, secret: &str, is_right: &dyn Fn(u16, &str, bool) -> bool| {
            let (status, text, shows) = step.take(&estate, &own, secret);
            if !is_right(status, &text, shows) {
                faults
                    .push(format!("{who}: {} {}: {status} {text:.300}", step.method, step.target));
            }
        };
        // This also fills the caches.
        if step.mark == "!" {
            ask("management", MANAGEMENT, &|_, _, shows| shows);
        }
        let is_worded = |status, text: &str| status != 403 || text.contains("Permission denied");
        ask("narrow", &narrow, &|it, text, shows| it == narrowed && !shows && is_worded(it, text));
        ask("none", "", &|status, _, shows| status == none && !shows);
        ask("foreign", &foreign, &|status, _, shows| step.statuses.contains(&status) && !shows);
        ask("unknown", UNKNOWN, &|status, text, shows| match step.mark {
            "o" => status == none && !shows,
            _ => (status, text) == (403, "ACL not found"),
        });
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    for (before, after) in before.iter().zip(state(&estate.agent)) {
        assert_eq!(*before, after);
    }
}

#[test]
fn what_is_denied_stays_hidden_under_the_default_allow() {
    let estate = Estate::new("allow");
    let denied = "key_prefix secret deny, key_prefix s/secret deny, key_prefix app/secret deny, \
        key_prefix s/app/secret deny, service_prefix secret deny, service WEB deny, \
        node_prefix secret deny, session_prefix secret deny, event secret deny, \
        keyspace secret-space deny, keyspace flags deny, store_prefix secret deny, \
        query secret deny";
    let token = estate.agent.token_with(&rules(denied));
    let own = accessor(&estate.agent, &token);
    for step in steps().iter().filter(|step| step.method == "GET") {
        let (status, text, shows) = step.take(&estate, &own, &token);
        assert!(!shows, "{}: {status} {text}", step.target);
    }
    let status = |path: &str, body| estate.agent.sample_as(&token, "PUT", path, body).0;
    assert_eq!(status("/v1/event/fire/.filtered/secret", "[\"\",\"\",\"\"]\n"), 403);
    assert_eq!(status("/v1/agent/service/register", r#"{"Name":"SECRET-db"}"#), 403);
    assert_eq!(status("/v1/catalog/deregister", r#"{"Node":"SECRET-ext"}"#), 403);
    assert_eq!(status("/v1/tidings/kv/external-services/k", "v"), 403);
    assert_eq!(status("/v1/tidings/snapshot", ""), 403);
    assert_eq!(status("/v1/kv/anything", "v"), 200);
    assert_eq!(estate.agent.sample_as(&token, "GET", "/v1/agent/monitor", "").0, 403);
}

#[test]
fn only_those_who_may_read_everything_follow_the_log() {
    let file = private_file(&format!(
        "management {MANAGEMENT}\nread reads-all-data\nmetrics only-the-metrics"
    ));
    let flags = ["--acl-default-policy", "deny", "--http-tokens", file.path().to_str().unwrap()];
    let agent = Agent::start("a", &flags);
    for (secret, status) in [(MANAGEMENT, 200), ("reads-all-data", 200), ("only-the-metrics", 403)]
    {
        assert_eq!(agent.sample_as(secret, "GET", "/v1/agent/monitor", "").0, status, "{secret}");
    }
}

#[test]
fn the_walk_reaches_every_route() {
    let missed = missed_by(steps().iter().map(|step| (step.method, step.target)));
    assert!(missed.is_empty(), "add these routes to walk.txt: {missed:?}");
}

#[test]
fn the_benchmark_of_costs_has_a_row_or_a_reason_for_every_route() {
    let lines = include_str!("../../../../../bench/costs/requests.txt").lines();
    let requests = lines.filter(|it| !it.is_empty() && !it.starts_with('#')).flat_map(|line| {
        let mut words = line.splitn(5, ' ');
        let [asked, _, methods, target, rest] = [(); 5].map(|()| words.next().unwrap_or(""));
        assert!(matches!((asked, rest.len()), ("both" | "ours", _) | ("none", 1..)), "{line}");
        methods.split(',').map(move |method| (method, target))
    });
    let missed = missed_by(requests);
    assert!(missed.is_empty(), "add these routes to bench/costs/requests.txt: {missed:?}");
}

/// The routes that none of these methods and targets reaches.
fn missed_by<'a>(requests: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeSet<String> {
    let routes = tidings_http::declared_routes();
    let mut missed = BTreeSet::from_iter(routes.iter().map(|it| format!("{} {}", it.0, it.1)));
    for (method, target) in requests {
        let path = target.split('?').next().unwrap();
        let fitting = routes.iter().map(|it| &it.1).filter(|pattern| fits(pattern, path));
        // As in the router, fixed text wins against a placeholder.
        let pattern = fitting.max_by_key(|it| it.find('{').unwrap_or(usize::MAX)).expect(target);
        missed.remove(&format!("{method} {pattern}"));
    }
    missed
}

fn fits(pattern: &str, path: &str) -> bool {
    let Some((fixed, rest)) = pattern.split_once('{') else { return pattern == path };
    let Some(path) = path.strip_prefix(fixed).filter(|it| !it.is_empty()) else { return false };
    let after = &path[path.find('/').unwrap_or(path.len())..];
    rest.starts_with('*') || fits(rest.split_once('}').unwrap().1, after)
}
