//! Service files as people write them: nothing in them is dropped silently.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Agent, eventually, one_line_failure, run, tidings};

/// An agent that may run scripts, with a directory of these files.
fn start(files: &[(&str, &[u8])]) -> (Agent, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
    let mut command = tidings();
    command.env("TIDINGS_SCRIPTS", "true");
    (Agent::start_by(command, "a", &["--services", dir.path().to_str().unwrap()]), dir)
}

fn definitions(agent: &Agent) -> [Value; 2] {
    ["services", "checks"].map(|what| agent.get(&format!("/v1/agent/{what}")).json())
}

fn warns(agent: &Agent, expected: &str) {
    eventually(expected, || agent.log().contains(expected).then_some(()));
}

const JSON: &str = r#"{"service": {"name": "web", "port": 80, "tags": ["v1"], "meta": {"k": "v"},
    "tagged_addresses": {"lan": {"address": "10.0.0.1"}, "wan": {"address": "10.0.0.2"}},
    "checks": [{"ttl": "1h", "status": "passing"}, {"id": "b", "ttl": "90m"}]}}"#;
const HCL: &str = r#"# The web server
service {
  name = "web", port = 80
  tags = ["v1",]
  meta { k = "v" }
  tagged_addresses "lan" { address = "10.0.0.1" }
  tagged_addresses "wan" { address = "10.0.0.2" }
  check { ttl = "1h" status = "passing" }
  check {
    id = "b"
    ttl = "90m"
  }
}
"#;
const TOML: &str = r#"NAME = " web "
Port = " 80"
tags = [" v1"]
meta = { "k " = "v" }
TaggedAddresses = { lan.address = "10.0.0.1 ", wan.address = "10.0.0.2" }
checks = [{ TTL = "1H", status = "Passing " }, { id = "b ", " ttl" = "1h 30m" }]
"#;

#[test]
fn every_format_and_encoding_gives_the_same_service() {
    let (agent, dir) = start(&[("web.json", JSON.as_bytes())]);
    let expected = definitions(&agent);
    assert_eq!(expected[1]["service:web:1"]["Status"], "passing");
    fs::remove_file(dir.path().join("web.json")).unwrap();
    for (name, text) in
        [("web.JSON", JSON), ("web.hcl", HCL), ("json.HCL", JSON), ("web.Toml", TOML)]
    {
        let windows = format!("\u{feff}{}", text.replace('\n', " \r\n"));
        let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes().to_vec(), windows.into_bytes(), utf16] {
            assert_eq!(agent.put("/v1/agent/reload", b"").status, 200);
            assert_eq!(definitions(&agent), [json!({}), json!({})]);
            fs::write(dir.path().join(name), bytes).unwrap();
            assert_eq!(agent.put("/v1/agent/reload", b"").status, 200);
            assert_eq!(definitions(&agent), expected, "{name}: {}", agent.log());
            fs::remove_file(dir.path().join(name)).unwrap();
        }
    }
    assert!(!agent.log().contains(dir.path().to_str().unwrap()), "{}", agent.log());
}

#[test]
fn what_the_agent_does_not_use_gets_a_warning_with_file_and_field() {
    let (agent, _dir) = start(&[
        ("a.json", br#"{"service": {"name": "a", "chekc": {"ttl": "1s"}, "token": "secret"}}"#),
        ("b.json", br#"{"name": "b", "port": 1, "port": 2, "ID": "x", "id": "b"}"#),
        ("c.toml", b"name = 'c'\naddress = 'db:80'\ncheck = { tcp = 'db', interval = '1h' }"),
        ("d.hcl", b"service { name = \"d\" }\nchekcs = [{ name = \"x\" }]\ndatacenter = \"x\""),
        ("g.json.txt", br#"{"name": "g"}"#),
    ]);
    for expected in [
        "a.json: unknown field service.chekc; did you mean Check?",
        "a.json: service.token is ignored: this agent does not use it",
        "b.json: port occurs more than once",
        "b.json: ID is ignored: id replaces it",
        "c.toml: address = \"db:80\": expected an IP address or a host name",
        "c.toml: check.tcp = \"db\": expected HOST:PORT",
        "d.hcl: unknown field chekcs; did you mean checks?",
        "d.hcl has more than services and checks: the agent ignores datacenter",
        "g.json.txt: expected a name that ends in .json, .toml or .hcl",
    ] {
        warns(&agent, expected);
    }
    assert!(!agent.log().contains("secret"), "{}", agent.log());
    let [services, _] = definitions(&agent);
    assert!(services.as_object().unwrap().keys().eq(["a", "b", "c", "d"]), "{services}");
}

#[test]
fn a_check_that_cannot_run_is_critical_and_says_why() {
    let docker = br#"{"name": "a", "check":
        {"docker_container_id": "abc", "args": ["true"], "interval": "1s", "status": "passing"}}"#;
    let udp = br#"service { name = "b" check { udp = "127.0.0.1:1" interval = "1s" } }"#;
    let (agent, _dir) = start(&[("a.json", docker), ("b.hcl", udp)]);
    warns(&agent, "a.json: check.docker_container_id = \"abc\"");
    assert_eq!(agent.put("/v1/agent/check/pass/service:a", b"").status, 500);
    for (name, why) in [("a", "Docker containers"), ("b", "UDP checks")] {
        let path = format!("/v1/health/checks/{name}");
        eventually("the check is published", || {
            let answer = Some(agent.get(&path)).filter(|answer| answer.status == 200)?;
            (answer.json()[0]["Status"] == "critical").then_some(())
        });
        let output = &definitions(&agent)[1][format!("service:{name}")]["Output"];
        assert!(output.as_str().unwrap().contains(why), "{output}");
    }
}

#[test]
fn a_faulty_file_of_any_format_stops_the_reload_and_the_start() {
    let (agent, dir) = start(&[("web.hcl", HCL.as_bytes())]);
    let before = definitions(&agent);

    for (name, text, fault) in [
        ("x.hcl", "service {", "this bracket is never closed"),
        ("x.hcl", "service { port = 1 }", "Name is missing"),
        ("x.hcl", r#"service { name = "web" }"#, "defined twice"),
        ("x.JSON", "{", "EOF while parsing"),
        ("x.json", r#"{"name": "web "}"#, "defined twice"),
    ] {
        let file = dir.path().join(name);
        fs::write(&file, text).unwrap();

        let answer = agent.put("/v1/agent/reload", b"");
        assert!(answer.status != 200 && answer.text().contains(fault), "{}", answer.text());
        assert_eq!(definitions(&agent), before);

        let started = run(&["agent", "--services", dir.path().to_str().unwrap()]);
        assert!(one_line_failure(&started, 2).contains(fault), "{text}");
        fs::remove_file(file).unwrap();
    }
}

#[test]
fn a_service_that_is_commented_out_is_gone_after_a_reload() {
    let files = [("a.hcl", r#"service { name = "a" }"#), ("b.toml", r#"name = "b""#)];
    let (agent, dir) = start(&files.map(|(name, text)| (name, text.as_bytes())));
    assert_eq!(definitions(&agent)[0].as_object().unwrap().len(), 2);
    for (name, text) in files {
        fs::write(dir.path().join(name), format!("# {text}")).unwrap();
    }
    assert_eq!(agent.put("/v1/agent/reload", b"").status, 200);
    assert_eq!(definitions(&agent)[0], json!({}));
}

/// What `tidings reload` prints. It has to succeed.
fn reload(agent: &Agent, flags: &[&str]) -> String {
    let output = run(&[&["--http-addr", &agent.http, "reload"], flags].concat());
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_reload_prints_the_warnings_about_files() {
    let (agent, dir) = start(&[("web.hcl", HCL.as_bytes())]);
    let file = dir.path().join("web.hcl");
    fs::write(&file, HCL.replace("port = 80", "port = 80, token = \"t\"")).unwrap();
    let fault = "service.token is ignored: this agent does not use it";
    let warning = format!("{}: {fault}", file.display());
    assert_eq!(reload(&agent, &[]), format!("reloaded a\nchanged: nothing\nwarning: {warning}\n"));
    let answer: Value = serde_json::from_str(&reload(&agent, &["--json"])).unwrap();
    assert_eq!(answer["warnings"], json!([warning]));
    fs::write(&file, HCL).unwrap();
    assert_eq!(reload(&agent, &[]), "reloaded a\nchanged: nothing\n");
}

#[test]
fn a_misspelt_block_and_a_reload_remove_nothing() {
    for (name, text, right, wrong) in [
        ("a.hcl", r#"service { name = "a" }"#, "service", "servcie"),
        ("a.hcl", r#"service { name = "a" } check { name = "c" ttl = "1h" }"#, "check", "chk"),
        ("a.json", r#"{"services": [{"name": "a"}], "ports": {"dns": 1}}"#, "services", "srv"),
    ] {
        let (agent, dir) = start(&[(name, text.as_bytes())]);
        let before = definitions(&agent);
        fs::write(dir.path().join(name), text.replace(right, wrong)).unwrap();
        let refusal = agent.put("/v1/agent/reload", b"").text();
        assert!(refusal.contains(&format!("{name}: unknown field {wrong}")), "{refusal}");
        assert_eq!(definitions(&agent), before);

        fs::write(dir.path().join(name), r#"{"services": [], "datacenter": "x"}"#).unwrap();
        reload(&agent, &[]);
        assert_eq!(definitions(&agent), [json!({}), json!({})]);
    }
}

#[test]
fn an_unknown_field_fails_validate_and_a_reload_and_at_a_start_only_a_service_without_a_check() {
    let files = [
        ("a.hcl", r#"service { name = "a" chek { ttl = "1h" } }"#),
        ("b.hcl", r#"service { name = "b" } chek { service_id = "b" ttl = "1h" }"#),
        ("c.hcl", r#"service { name = "c" tag = "x" check { ttl = "1h" status = "passing" } }"#),
        ("d.hcl", r#"service { name = "d" } telemetry { disable_hostname = true }"#),
    ];
    let (agent, dir) = start(&files.map(|(name, text)| (name, text.as_bytes())));
    let is_healthy = |id| agent.get(&format!("/v1/agent/health/service/id/{id}")).status == 200;
    let is_reported = || agent.get("/v1/tidings/verdict").text().contains("service_field_unknown");
    assert_eq!(["a", "b", "c", "d"].map(is_healthy), [false, false, true, true]);
    assert!(is_reported());

    let printed = run(&["validate", dir.path().to_str().unwrap()]).stderr;
    let printed = String::from_utf8_lossy(&printed);
    assert!(printed.contains("3 errors"), "{printed}");
    assert_eq!(agent.put("/v1/agent/reload", b"").status, 400);

    for name in ["a", "b", "c"] {
        let text = format!("service {{ name = \"{name}\" }}");
        fs::write(dir.path().join(format!("{name}.hcl")), text).unwrap();
    }
    reload(&agent, &[]);
    assert!(is_healthy("a") && is_healthy("b") && !is_reported());
}

#[test]
fn a_number_as_a_duration_gets_a_warning_only_in_files() {
    let text = r#"{"name": "a", "checks": [{"ttl": 30}, {"tcp": "127.0.0.1:1", "interval": 10,
        "timeout": 5, "deregister_critical_service_after": 90}]}"#;
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.json"), text).unwrap();
    let output = run(&["validate", dir.path().to_str().unwrap()]);
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && printed.contains("0 errors and 4 warnings"), "{printed}");
    for field in [
        "[0].ttl = 30",
        "[1].interval = 10",
        "[1].timeout = 5",
        "[1].deregister_critical_service_after = 90",
    ] {
        let expected = format!("a.json: checks{field}: expected a duration with a unit");
        assert!(printed.contains(&expected), "{printed}");
    }
    let agent = Agent::start("a", &[]);
    let body = br#"{"Name": "a", "Check": {"TTL": 30000000000}}"#;
    assert_eq!(agent.put("/v1/agent/service/register", body).status, 200);
    assert_eq!(agent.get("/v1/tidings/status").json()["warnings"], json!([]));
}

#[test]
fn a_script_gets_the_limit_of_open_files_with_which_the_agent_was_started() {
    let dir = tempfile::tempdir().unwrap();
    let check = |id: &str, args: &[&str]| json!({"name": id, "args": args, "interval": "1s"});
    let checks = [check("limit", &["sh", "-c", "echo $0 $(ulimit -n)"]), check("x", &["/missing"])];
    fs::write(dir.path().join("checks.json"), json!({"checks": checks}).to_string()).unwrap();
    let mut limited = std::process::Command::new("sh");
    limited.args(["-c", "ulimit -Sn 300 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_tidings")]);
    limited.env("TIDINGS_SCRIPTS", "true");
    let agent = Agent::start_by(limited, "a", &["--services", dir.path().to_str().unwrap()]);
    for output in ["sh 300", "/missing: No such file"] {
        eventually(output, || agent.get("/v1/agent/checks").text().contains(output).then_some(()));
    }
}

#[test]
fn a_file_with_named_ports_never_offers_port_0() {
    let folder = tempfile::tempdir().unwrap();
    let marked = r#"service {
        name = "marked"
        ports = [{ name = "rpc", port = 9090 }, { name = "http", port = 8080, default = true }]
    }"#;
    let unmarked = r#"{"service": {"name": "unmarked", "ports": [{"name": "http", "port": 81}]}}"#;
    fs::write(folder.path().join("marked.hcl"), marked).unwrap();
    fs::write(folder.path().join("unmarked.json"), unmarked).unwrap();

    let agent = Agent::start("a", &["--services", folder.path().to_str().unwrap()]);
    agent.wait_until_ready();

    let services = agent.get("/v1/agent/services").json();
    assert_eq!([&services["marked"]["Port"], &services["unmarked"]["Port"]], [8080, 81]);
}
