//! Tests what the comparison with Consul 1.7.3 cannot show of `/v1/acl`.

use std::time::Duration;

use serde_json::{Value, json};
use tidings_server::acl::KEYSPACE;
use tidings_server::acl::Resource::{self, Acl, Key, Node, Query, Service};
use tidings_server::config::tokens::Token;

use crate::support::{Agent, MANAGEMENT, block_on, private_file, sleep};

const SECRET: &str = "bbbbbbbb-1111-2222-3333-444444444444";

fn start() -> Agent {
    let agent = Agent::start_with_acl("a", "deny", &[]);
    agent.wait_until_ready();
    agent
}

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) -> Value {
    let path = format!("/v1/acl/{path}");
    let answer = agent.request_as(MANAGEMENT, "PUT", &path, body.to_string().as_bytes());
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer.json()
}

fn path_of(token: &Value) -> String {
    format!("token/{}", token["AccessorID"].as_str().unwrap())
}

#[test]
fn a_token_that_is_sent_back_keeps_its_secret_and_expires_with_its_clone() {
    let agent = start();
    let path =
        path_of(&put(&agent, "token", &json!({ "SecretID": SECRET, "ExpirationTTL": "9s" })));
    let read = agent.get(&format!("/v1/acl/{path}")).json();
    assert_eq!(read["SecretID"], "<hidden>");
    assert!(!agent.get("/v1/acl/tokens").text().contains(SECRET));
    assert_eq!(put(&agent, &path, &read)["Hash"], read["Hash"]);
    let clone = put(&agent, &format!("{path}/clone"), &Value::Null);
    let secrets = [SECRET, clone["SecretID"].as_str().unwrap()];
    let own = |secret| agent.request_as(secret, "GET", "/v1/acl/token/self", b"");
    assert_eq!(secrets.map(|secret| own(secret).json()["SecretID"].take()), secrets);
    sleep(Duration::from_secs(10));
    assert_eq!(secrets.map(|secret| own(secret).status), [403; 2]);
}

#[test]
fn a_body_that_could_mean_something_else_changes_nothing_and_no_secret_is_quoted() {
    let agent = start();
    let known = path_of(&put(&agent, "token", &json!({ "Description": "kept" })));
    let before = agent.get("/v1/acl/tokens").json();
    for (path, body, words) in [
        ("token", r#"{"ExpirationTL": "1h"}"#, "ExpirationTL: unknown field"),
        ("token", r#"{"ExpirationTTL": 3600}"#, "a second or more"),
        ("token", r#"{"ExpirationTTL": "1h", "ExpirationTime": "2100-01-01T00:00:00Z"}"#, "only"),
        ("token", r#"{"SecretID": "<hidden>"}"#, "a random secret"),
        ("token", r#"{"SecretID": 444444444444}"#, "expected a string"),
        ("token", r#""444444444444""#, "expected a JSON object"),
        ("token", r#"{"TemplatedPolicies": [{"TemplateName": "builtin/api-gateway"}]}"#, "mesh"),
        ("token", r#"{"TemplatedPolicies": [{"TemplateName": "builtin/node"}]}"#, "`name`"),
        ("token", r#"{"TemplatedPolicies": [{"TemplateVariables": {"Nam": "a"}}]}"#, "variable"),
        ("token", r#"{"AuthMethod": "kubernetes"}"#, "no login"),
        ("token", r#"{"Namespace": "team"}"#, "default"),
        ("token?ns=team", "{}", "default"),
        ("token/", "{}", "Missing name"),
        (&known, "", "expected a JSON object"),
        (&known, r#"{"ExpirationTTL": "1h"}"#, "only in a new token"),
    ] {
        let answer = agent.put(&format!("/v1/acl/{path}"), body.as_bytes());
        let text = answer.text();
        assert!(answer.status == 400 && text.contains(words), "{body}: {text}");
        assert!(!text.contains("444444444444"), "{text}");
    }
    assert_eq!(agent.get("/v1/acl/tokens").json(), before);
}

#[test]
fn the_fields_and_parameters_of_later_versions_work() {
    let agent = start();
    let policy = put(&agent, "policy", &json!({ "Name": "builtin/global-read-only" }));
    assert_eq!(agent.get("/v1/acl/policy/name/builtin%2Fglobal-read-only").json(), policy);
    let role = put(&agent, "role", &json!({ "Name": "staff", "Policies": [policy] }));
    let nodes = json!([{ "NodeName": "a", "Datacenter": "dc1" }]);
    let asked = json!({
        "Roles": [role], "Policies": [policy], "NodeIdentities": nodes, "TemplatedPolicies": null,
        "ServiceIdentities": [{ "ServiceName": "web" }], "Partition": "default",
    });
    let path = path_of(&put(&agent, "token", &asked));
    let token = agent.get(&format!("/v1/acl/{path}?expanded=true")).json();
    assert_eq!(token["NodeIdentities"], nodes);
    assert_eq!(token["ExpandedPolicies"], json!([policy]));
    assert_eq!(token["ExpandedRoles"], json!([role]));
    let count =
        |query| agent.get(&format!("/v1/acl/tokens?{query}")).json().as_array().unwrap().len();
    assert_eq!(
        ["policy=", "servicename=web", "servicename=db", "authmethod=a"].map(count),
        [2, 1, 0, 0]
    );
}

#[test]
fn each_template_grants_its_rules_and_is_returned_as_sent() {
    let agent = start();
    let asked = [
        (Service, "web"),
        (Service, "web-sidecar-proxy"),
        (Service, "db"),
        (Node, "web"),
        (Node, "db"),
        (Resource::Agent, "a"),
        (Key, "k"),
        (Query, "q"),
        (Acl, ""),
    ];
    let named =
        |template| json!({ "TemplateName": template, "TemplateVariables": { "name": "web" } });

    for (policy, expected) in [
        (named("builtin/service"), "wwrrr----"),
        (named("builtin/node"), "rrrw-----"),
        (json!({ "TemplateName": "builtin/dns", "Datacenters": ["dc1"] }), "rrrrr--r-"),
        (json!({ "TemplateName": "builtin/dns", "Datacenters": ["dc2"] }), "---------"),
        (json!({ "TemplateName": "builtin/nomad-client", "TemplateVariables": {} }), "wwwrrrr--"),
        (json!({ "TemplateName": "builtin/nomad-server" }), "wwwrrr--w"),
    ] {
        let templates = json!([policy]);
        let role =
            put(&agent, "role", &json!({ "Name": expected, "TemplatedPolicies": templates }));
        assert_eq!(role["TemplatedPolicies"], templates);

        for body in [json!({ "TemplatedPolicies": templates }), json!({ "Roles": [role] })] {
            let token = put(&agent, "token", &body);
            let read = agent.get(&format!("/v1/acl/{}", path_of(&token))).json();
            assert_eq!(read["TemplatedPolicies"], body["TemplatedPolicies"]);

            let secret = Token::of(token["SecretID"].as_str().unwrap().as_bytes());
            let rights = agent.app().acl.as_ref().unwrap().resolve(Some(secret)).unwrap().rights;
            let level = |(resource, name): (Resource, &str)| match rights.may_read(resource, name) {
                true if rights.may_write(resource, name) => 'w',
                true => 'r',
                false => '-',
            };
            assert_eq!(String::from_iter(asked.map(level)), expected, "{body}");
        }
    }
    let of_web = agent.get("/v1/acl/tokens?servicename=web").json();
    assert_eq!(of_web.as_array().unwrap().len(), 1);
}

#[test]
fn only_records_with_templated_policies_have_the_second_version() {
    let agent = start();
    let body = json!({ "TemplatedPolicies": [{ "TemplateName": "builtin/dns" }] });

    for (body, version) in [(body, "v2"), (json!({}), "v1")] {
        let key = path_of(&put(&agent, "token", &body));
        let node = agent.app().node.clone();
        let entry = block_on(node.query(move |view, _| view.entry(KEYSPACE, key.as_bytes())));
        let stored: Value =
            serde_json::from_slice(&entry.unwrap().unwrap().value.unwrap()).unwrap();
        assert!(stored[version].is_object(), "{stored}");
    }
}

#[test]
fn a_missing_record_is_not_found_and_only_an_unknown_secret_is_forbidden() {
    let agent = start();
    for path in
        ["policy/name/absent".to_owned(), format!("policy/{SECRET}"), format!("token/{SECRET}")]
    {
        let path = format!("/v1/acl/{path}");
        for (secret, status) in [(MANAGEMENT, 404), (SECRET, 403)] {
            let answer = agent.request_as(secret, "GET", &path, b"");
            assert_eq!((answer.status, &*answer.text()), (status, "ACL not found"), "{path}");
        }
    }
    assert_eq!(agent.put(&format!("/v1/acl/token/{SECRET}/clone"), b"").status, 404);
}

#[test]
fn token_self_describes_a_line_of_the_file_and_never_reveals_the_default_secret() {
    let file = private_file(&format!("management {MANAGEMENT}\ndefault {SECRET}\n"));
    let file = file.path().to_str().unwrap();
    let agent = Agent::start("a", &["--acl-default-policy", "deny", "--http-tokens", file]);
    agent.wait_until_ready();
    let default = put(&agent, "token", &json!({ "SecretID": SECRET }));
    let own = |secret| agent.request_as(secret, "GET", "/v1/acl/token/self", b"").json();
    assert_eq!(own(MANAGEMENT)["Policies"][0]["Name"], "global-management");
    assert_eq!(own("")["AccessorID"], default["AccessorID"]);
    assert_eq!(own("")["SecretID"], "<hidden>");
}

#[test]
fn a_blocking_query_that_the_delete_of_its_own_token_wakes_is_refused() {
    let agent = start();
    let secret = agent.token_with(r#"{"acl": "read"}"#);
    let own = agent.request_as(&secret, "GET", "/v1/acl/token/self", b"");
    let parked =
        agent.begin_as(&secret, "GET", &format!("/v1/acl/tokens?index={}", own.index()), b"");
    parked.assert_waits();
    let deleted = agent.request("DELETE", &format!("/v1/acl/{}", path_of(&own.json())), b"");
    assert!(deleted.header("x-tidings-warning").is_some(), "no second member has the delete");
    assert_eq!(parked.answer().status, 403);
}

#[test]
fn a_rule_for_keys_with_a_leading_slash_gets_a_warning() {
    let agent = start();
    for (kind, is_doubtful) in [("key", true), ("key_prefix", true), ("store_prefix", false)] {
        let rules = json!({kind: {"/shop/admin/": {"policy": "deny"}}}).to_string();
        let policy = json!({"Name": kind, "Rules": rules}).to_string();
        let answer = agent.put("/v1/acl/policy", policy.as_bytes());

        let warning = answer.header("x-tidings-warning").unwrap_or_default();
        assert_eq!((answer.status, warning.contains("slash")), (200, is_doubtful), "{warning}");
    }
}
