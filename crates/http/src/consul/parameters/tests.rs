//! Compares the declared parameters with the router and with the manual.

use axum::http::Request;

use super::*;

const PAGE: &str = include_str!("../../../../../docs/reference/consul.md");

/// The status of a refusal, or 200.
fn status(method: &str, uri: &str, headers: &[(&str, &str)]) -> u16 {
    let mut request = Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let (parts, ()) = request.body(()).unwrap().into_parts();
    check(&parts).map_or_else(|refusal| refusal.status.as_u16(), |()| 200)
}

/// The rows of the table under a heading, without its head.
fn rows(heading: &str) -> Vec<&'static str> {
    let lines = PAGE.split_once(heading).unwrap().1.lines();
    let table = lines.skip_while(|line| !line.starts_with('|'));
    table.take_while(|line| line.starts_with('|')).skip(2).collect()
}

fn quoted<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.map(|name| format!(" `{name}`")).collect::<Vec<_>>().join(",")
}

#[test]
fn the_manual_has_the_same_table() {
    let row = |route: &Route| {
        let [paths, used, ignored] =
            [route.paths, route.used, route.ignored].map(|names| quoted(names.split_whitespace()));
        let refused = quoted(route.refused.iter().map(|it| it.name));
        format!("| {}{paths} |{used} |{ignored} |{refused} |", route.method)
    };
    let declared: Vec<String> = ROUTES.iter().map(row).collect();
    assert!(rows("\n## Parameters\n") == declared, "expected:\n{}", declared.join("\n"));
}

#[test]
fn the_manual_explains_each_parameter_that_is_ignored_or_refused() {
    let explains = |heading: &str, name: &str| {
        let names = |row: &&str| row.split('|').nth(1).unwrap().contains(&format!("`{name}`"));
        assert!(rows(heading).iter().any(names), "{name} is not under {heading:?}");
    };
    for route in ROUTES {
        route.ignored.split_whitespace().for_each(|name| explains("### Ignored parameters", name));
        route.refused.iter().for_each(|it| explains("### Refused parameters", it.name));
    }
}

#[test]
fn every_route_is_declared() {
    let paths = crate::consul::routes().declared();
    assert!(paths.len() > 40, "{paths:?}");
    let declared = || ROUTES.iter().flat_map(|route| route.paths.split(' '));
    for (_, path) in paths {
        let fixed = path["/v1/".len()..].split('{').next().unwrap().trim_end_matches('/');
        assert!(declared().any(|own| own == fixed), "{path}");
    }
}

#[test]
fn a_refusal_depends_on_the_route_and_the_value() {
    for (method, uri, expected) in [
        ("GET", "/v1/kv/a?raw&ns=team", 400),
        ("HEAD", "/v1/kv?keys&%6es=team", 400),
        ("GET", "/v1/kv/a?ns=&ns=team", 400),
        ("GET", "/v1/kv/a?ns=&ns=default&partition=Default&dns=team&key=ns", 200),
        ("GET", "/v1/kv/a?recurse&ns=%2A", 200),
        ("DELETE", "/v1/kv/a?recurse&ns=%2A", 400),
        ("GET", "/v1/health/service/web?peer=east", 501),
        ("GET", "/v1/health/service/web?peer=", 200),
        ("PUT", "/v1/agent/join/a?wan&partition=team", 400),
        ("GET", "/v1/agent/members?wan=1&segment=_all", 200),
        // Go's client sends its namespace with every request.
        ("GET", "/v1/status/leader?ns=team", 200),
        ("GET", "/v1/catalog/nodes?ns=team", 200),
        ("GET", "/v1/tidings/ring?partition=3", 200),
    ] {
        assert_eq!(status(method, uri, &[]), expected, "{method} {uri}");
    }
    for header in ["X-Consul-Namespace", "X-Consul-Partition"] {
        assert_eq!(status("PUT", "/v1/txn", &[(header, "team")]), 400);
        assert_eq!(status("PUT", "/v1/txn", &[(header, "default")]), 200);
    }
}
