//! Tests `tidings validate`, and the warnings that `tidings status` shows.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Agent, run, tidings};

fn folder(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

/// The exit code, the output and the problems of a command in a directory.
fn within(dir: &TempDir, command: &str) -> (i32, String, String) {
    let output = tidings().current_dir(dir).args(command.split(' ')).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn expect_all(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "no {part:?} in:\n{text}"));
}

#[test]
fn good_files_pass_and_nothing_is_started_or_written() {
    let dir = folder(&[
        ("agent.toml", "name = 'a'\nkeyring = 'keyring'\nservices = 's'\ndata_dir = 'data'\n"),
        ("s/web.hcl", "service { name = \"web\"\n check { ttl = \"1m\" } }"),
        ("s/db.toml", "name = 'db'\nport = 5432"),
        ("s/disk.json", r#"{"check": {"id": "disk", "service_id": "db", "ttl": "1m"}}"#),
    ]);
    assert_eq!(within(&dir, "keyring add keyring").0, 0);
    for path in ["agent.toml", ".", "s", "s/web.hcl s/db.toml s/disk.json"] {
        let (code, out, problems) = within(&dir, &format!("validate {path}"));
        assert_eq!((code, problems.as_str()), (0, ""), "{path}");
        expect_all(&out, &["2 services and 2 checks"]);
    }
    assert!(!dir.path().join("data").exists());
    assert_eq!(within(&dir, "validate missing").0, 1);
}

#[test]
fn every_problem_is_named_with_its_file_and_field() {
    let secret = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=";
    let settings = format!(
        "bind = 'nope'\njion = 'a'\nservices = 's'\nkeyring = '{secret}'\ncluster = 'prod '\n\
         dns = '0.0.0.0:53'\nhttp = '0.0.0.0:80'\n[gossip]\nfanout = 'many'\n"
    );
    let dir = folder(&[
        ("agent.toml", &settings),
        ("s/a.json", r#"{"name": "a", "port": 70000}"#),
        ("s/b.json", r#"{"name": "b", "check": {"args": ["true"], "interval": "1s"}}"#),
        ("s/c.json", r#"{"service": {"name": "c", "chekc": {"ttl": "1m"}}}"#),
    ]);
    let (code, _, problems) = within(&dir, "validate agent.toml");
    assert_eq!(code, 1);
    let settings =
        ["1: bind", "2: unknown key \"jion\"", "4: keyring", "6: dns", "7: http", "9: gossip"];
    settings.iter().for_each(|it| expect_all(&problems, &[&format!("error: agent.toml:{it}")]));
    expect_all(&problems, &["warning: agent.toml:5: cluster", "9 errors and 1 warning"]);
    expect_all(
        &problems,
        &["error: s/a.json: port", "error: s/b.json", "error: s/c.json", "chekc"],
    );
    assert!(!problems.contains(secret), "{problems}");
    let (code, out, _) = within(&dir, "validate s/b.json");
    assert_eq!((code, out.contains("scripts = true")), (0, true), "{out}");
}

#[test]
fn a_warning_fails_the_check_and_shows_in_the_status() {
    let dir = folder(&[("web.json", r#"{"service": {"name": "web", "token": "t"}}"#)]);
    let path = dir.path().to_str().unwrap();
    let output = run(&["validate", path, "--json"]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((output.status.code(), &report["errors"]), (Some(1), &json!([])));
    let warning = report["warnings"][0].as_str().unwrap();
    expect_all(warning, &["web.json", "token"]);
    let agent = Agent::start("a", &["--services", path]);
    assert_eq!(agent.get("/v1/tidings/status").json()["warnings"], json!([warning]));
    let screen = String::from_utf8(run(&["status", "--http-addr", &agent.http]).stdout).unwrap();
    expect_all(&screen, &[&format!("warning       {warning}")]);
}

const CONSUL: &str = r#"
datacenter = "EU1"
node_name = "web-1"
data_dir = "/opt/consul"
log_level = "ERR"
server = true
encrypt = "SECRET"
bind_addr = "10.0.0.7"
client_addr = "0.0.0.0"
retry_join = ["10.0.0.1:8301", "consul.example"]
enable_local_script_checks = true
node_meta { Rack = "r1" }
ports { dns = 53 }
ports { https = -1 }
connect { enabled = false }
dns_config {
  only_passing = true
  service_ttl { "*" = "5s" }
  soa { min_ttl = 30 }
}
service { name = "web" }
"#;

#[test]
fn the_configuration_of_consul_becomes_a_settings_file_that_loads() {
    let later =
        r#"{"Node_Name": "web-2", "retry_join": ["[fd00::1]:8301"], "recursors": ["10.0.0.2"]}"#;
    let dir = folder(&[("c/a.hcl", CONSUL), ("c/b.json", later), ("c/c.hcl", "# nothing\n")]);
    let (code, out, problems) = within(&dir, "validate c");
    assert_eq!((code, problems.as_str()), (0, ""));
    expect_all(
        &out,
        &["# c/a.hcl", "log_level becomes log_level = \"error\"", "server is not needed"],
    );
    expect_all(
        &out,
        &["node_name is not needed: it is set again", "connect is not needed: it is off"],
    );
    assert!(!out.contains("SECRET"), "{out}");
    let expected = json!({
        "name": "web-2", "datacenter": "eu1", "data_dir": "/var/lib/tidings", "log_level": "error",
        "keyring": "/etc/tidings/keyring", "bind": "10.0.0.7:7946", "scripts": true,
        "http": "0.0.0.0:8500", "http_tokens": "/etc/tidings/tokens", "dns": "0.0.0.0:53",
        "dns_clients": ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"],
        "join": ["10.0.0.1:7946", "consul.example:7946", "[fd00::1]:7946"],
        "dns_only_passing": true, "dns_service_ttl": ["*=5s"], "dns_negative_ttl": "30s",
        "dns_recursors": ["10.0.0.2"], "services": "/etc/tidings/services", "tags": { "Rack": "r1" },
    });
    assert_eq!(toml::from_str::<Value>(&out).unwrap(), expected);
    fs::write(dir.path().join("agent.toml"), out).unwrap();
    assert_eq!(within(&dir, "config show --config agent.toml").0, 0);
}

#[test]
fn what_has_no_counterpart_fails_with_advice_and_no_secret_is_printed() {
    let consul = json!({
        "encrypt": "SECRET", "acl_token": "SECRET", "connect": { "ca_config": { "token": "SECRET" } },
        "acl": { "enabled": true, "default_policy": "deny", "tokens": { "agent": "SECRET" } },
        "retry_join": ["provider=aws secret_access_key=SECRET", "10.0.0.1"],
        "telemetry": { "circonus_api_token": "SECRET" }, "encrpyt": "SECRET",
        "advertise_addr": "{{ GetPrivateIPs }}", "ports": { "http": 70000 }, "log_level": "LOUD",
    });
    let dir = folder(&[
        ("a.json", &consul.to_string()),
        ("b.hcl", "encrypt = SECRET\n"),
        ("c.hcl", "encrypt = \"SECRET\n"),
        ("d.json", "{\"encrypt\": SECRET}"),
        ("e.hcl", "service { name = \"web\" token = \"SECRET\" }"),
    ]);
    let (code, out, problems) = within(&dir, "validate .");
    assert_eq!(code, 1);
    for setting in "connect retry_join telemetry".split(' ') {
        expect_all(&problems, &[&format!("warning: ./a.json: {setting} is not supported: ")]);
    }
    expect_all(
        &problems,
        &["did you mean encrypt?", "advertise_addr is not supported: this template"],
    );
    expect_all(&problems, &["error: ./a.json: ports.http is invalid", "log_level is invalid"]);
    expect_all(&problems, &["./c.hcl: line 1", "./d.json"]);
    expect_all(&out, &["join = [\"10.0.0.1:7946\"]", "acl.enabled becomes acl_default_policy"]);
    let all = out + &problems + &within(&dir, "validate . --json").1;
    assert!(!all.contains("SECRET"), "{all}");
}

#[test]
fn settings_of_dns_that_stop_an_agent_are_errors() {
    let dir = folder(&[
        ("open.toml", "dns = '0.0.0.0:8600'"),
        ("circle.toml", "dns = '127.0.0.1:8600'\ndns_recursors = ['127.0.0.1:8600']"),
    ]);
    for (file, expected) in [("open.toml", "`dns_clients`"), ("circle.toml", "another server")] {
        let (code, _, problems) = within(&dir, &format!("validate {file}"));
        assert_eq!(code, 1, "{problems}");
        expect_all(&problems, &[expected]);
    }
}

#[test]
fn templates_cloud_tags_and_watches_are_translated() {
    let consul = r#"
bind_addr = "{{ GetInterfaceIP \"lo\" }}"
advertise_addr = "{{ GetAllInterfaces | include `network` `127.0.0.0/8` | attr `address` }}"
retry_join = ["provider=aws tag_key=role tag_value=\"a b\""]
node_meta { cluster = "blue" }
watches = [
  { type = "key", key = "a", handler = "cat > a", token = "SECRET" },
  { type = "nodes", args = ["true"], datacenter = "dc2" },
  { type = "nodes", handler_type = "http", http_handler_config { path = "http://a:SECRET@b/" } },
]"#;
    let dir = folder(&[("consul.hcl", consul)]);
    let (_, out, problems) = within(&dir, "validate consul.hcl");
    expect_all(
        &problems,
        &[
            "another datacenter",
            "(the watch with type = ",
            "may hold secrets",
            "0 errors and 2 warnings",
        ],
    );
    assert!(!out.contains("SECRET"), "{out}");
    let watch = json!({ "type": "key", "key": "a" });
    let expected = json!({
        "keyring": "/etc/tidings/keyring", "bind": "lo:7946", "advertise": "127.0.0.0/8:7946",
        "join_command": ["discover", "addrs", "provider=aws", "tag_key=role", "tag_value=\"a b\""],
        "handlers": [{ "watch": watch, "run": ["sh", "-c", "cat > a"], "timeout": "24h" }],
        "tags": { "cluster": "blue" },
    });
    assert_eq!(toml::from_str::<Value>(&out).unwrap(), expected);
    expect_all(&out, &["\n\"cluster\" = \"blue\"\n"]);
    fs::write(dir.path().join("agent.toml"), out).unwrap();
    let shown = within(&dir, "config show --config agent.toml").1;
    assert_eq!(shown.matches("127.0.0.1:7946").count(), 2, "{shown}");
    expect_all(&shown, &["/v1/kv/a", "provider=aws"]);
}

#[test]
fn an_agent_listens_on_the_address_of_a_network() {
    let agent = Agent::start("a", &["--bind", "127.0.0.0/8:0", "--advertise", "lo"]);
    assert!(agent.gossip.starts_with("127.0.0.1:"), "{}", agent.gossip);
    Agent::start("b", &["--join", &agent.gossip]).wait_until_ready();
}

#[test]
fn no_slip_in_a_file_passes_silently() {
    for (file, text, expected) in [
        ("a.toml", "[tags]\nsignatures = 'require'", "warning: a.toml:2: signatures is in [tags]"),
        ("a.toml", "[tags]\n  fanout = 3", "the setting belongs in [gossip]"),
        ("a.toml", "[tags]\njoin = ['a']", "error: a.toml:2: join is in [tags], but the setting"),
        ("a.toml", "[gossip]\nvoter = true", "belongs above the first [section]"),
        ("a.toml", "[keyspace.a]\nvoter = true", "belongs above the first [section]"),
        ("a.toml", "[[handlers]]\nvoter = true", "belongs above the first [section]"),
        ("a.toml", "fanout = 3", "belongs in [gossip]"),
        ("a.toml", "data-dir = 'a'", "\"data-dir\": did you mean data_dir?"),
        ("a.toml", "data_dir = '~/tidings'", "error: a.toml:1: data_dir begins with ~"),
        ("a.toml", "data_dir = '~/used'", "warning: a.toml:1: data_dir begins with ~"),
        ("a.toml", "keyring = '$HOME/k'", "keyring begins with $"),
        ("a.toml", "join_command = ['~/seeds']", "no shell expands it"),
        ("a.toml", "join_command = 'cat seeds'", "each argument as a string of its own"),
        ("a.toml", "bind = 'nope0'", "127.0.0.1 on lo"),
        ("a.toml", "\nname = \"a”\n", "a.toml:2: "),
        ("a.hcl", "service {\n name = “a”\n}", "line 2: "),
        ("a.json", "{\u{200b}}", "line 1 column 2"),
    ] {
        let (code, _, problems) =
            within(&folder(&[(file, text), ("~/used/a", "")]), &format!("validate {file}"));
        // These files may be meant as they are, and deployments rely on the exit code.
        let is_usable = expected.starts_with("warning: ") || text.ends_with("  fanout = 3");
        assert_eq!(code, i32::from(!is_usable), "{text}");
        expect_all(&problems, &[expected]);
    }
    for meant in ["[tags]\n'name' = '“a”'\nzone = 'a'", "tags.name = 'a'", "tags = { name = 'a' }"]
    {
        assert_eq!(within(&folder(&[("a.toml", meant)]), "validate a.toml").2, "");
    }
}

/// The exit code, the settings and all that is printed for this configuration of Consul.
fn translated(consul: &str) -> (i32, Value, String) {
    let dir = folder(&[("consul.hcl", consul)]);
    let (code, out, problems) = within(&dir, "validate consul.hcl");
    let all = format!("{out}{problems}{}", within(&dir, "validate consul.hcl --json").1);
    assert!(!all.contains("SECRET"), "{all}");
    fs::write(dir.path().join("agent.toml"), &out).unwrap();
    assert!(code != 0 || within(&dir, "config show --config agent.toml").0 == 0, "{out}");
    (code, toml::from_str(&out).unwrap(), all)
}

#[test]
fn the_settings_of_later_versions_get_advice_and_are_not_called_unknown() {
    let (_, _, all) = translated(
        r#"auto_config { enabled = true intro_token = "SECRET" } advertise_reconnect_timeout = "15m"
        serf_lan_allowed_cidrs = ["10.0.0.0/8"] locality { zone = "a" } audit { enabled = true }
        default_intention_policy = "deny" experiments = ["x"] disable_kv_key_validation = true"#,
    );
    assert!(all.contains("enrolment") && all.contains("`member-retention`"), "{all}");
    assert!(!all.contains("spelling"), "{all}");
}

#[test]
fn a_server_of_federated_datacenters_becomes_a_gateway() {
    let (code, settings, all) = translated(
        r#"datacenter = "east" serf_wan = "10.0.0.1" advertise_addr_wan = "192.0.2.1"
        retry_join_wan = ["gw.west.example:8302", "[2001:db8::1]"] retry_interval_wan = "30s""#,
    );
    assert_eq!(code, 0, "{all}");
    let expected = json!({
        "datacenter": "east", "data_dir": "/var/lib/tidings", "keyring": "/etc/tidings/keyring",
        "wan": "10.0.0.1:7947", "wan_advertise": "192.0.2.1", "wan_keyring": "/etc/tidings/wan.key",
        "wan_join": ["gw.west.example", "[2001:db8::1]"],
    });
    assert_eq!(settings, expected);
    assert_eq!(translated(r#"advertise_addr_wan = "192.0.2.1""#).1.get("wan_advertise"), None);
}

#[test]
fn tls_and_acls_are_translated_from_the_old_and_the_new_names() {
    let old = r#"cert_file = "/a.pem" key_file = "/a.key" ca_file = "/ca.pem"
        verify_incoming = false verify_incoming_https = true tls_min_version = "tls12"
        acl_datacenter = "dc1" acl_default_policy = "deny" acl_down_policy = "extend-cache"
        acl_master_token = "SECRET" acl_token = "SECRET" acl_agent_token = "SECRET""#;
    let new = r#"tls {
          defaults { cert_file = "/rpc.pem" key_file = "/rpc.key" ca_file = "/ca.pem" }
          https { cert_file = "/a.pem" key_file = "/a.key" verify_incoming = true }
          internal_rpc { verify_server_hostname = true }
        }
        acl { enabled = true default_policy = "DENY" enable_token_persistence = true
          tokens { initial_management = "SECRET" default = "SECRET" dns = "SECRET" agent = "SECRET" }
        }"#;
    let expected = json!({
        "keyring": "/etc/tidings/keyring", "http": "off", "https": "0.0.0.0:8501",
        "tls_cert_file": "/a.pem", "tls_key_file": "/a.key", "tls_ca_file": "/ca.pem",
        "tls_verify_clients": true, "acl_default_policy": "deny",
        "http_tokens": "/etc/tidings/tokens",
    });
    for names in [old, new] {
        let ports = r#"ports { http = -1 https = 8501 } addresses { https = "0.0.0.0" }"#;
        let (code, settings, all) = translated(&format!("{ports}\n{names}"));
        assert_eq!((code, &settings), (0, &expected), "{all}");
        expect_all(&all, &["`management TOKEN`", "`default TOKEN`", "tidings acl import"]);
    }
    let client = r#"client_addr = "0.0.0.0" acl { enabled = true default_policy = "deny" }"#;
    assert_eq!(translated(client).1.get("http_tokens"), None, "it has no token for such a file");
}

#[test]
fn no_protection_of_consul_is_lost_without_a_warning() {
    let https = "ports { https = 8501 }\ncert_file = \"/a.pem\"\nkey_file = \"/a.key\"";
    for (more, expected) in [
        ("verify_incoming = true\nca_path = \"/ca\"", "verify_incoming is not supported"),
        ("tls { defaults { tls_min_version = \"TLSv1_3\" } }", "also accepts TLS 1.2"),
        ("tls { https { verify_incomming = true } }", "did you mean tls.https.verify_incoming?"),
        ("tls { https { key_file = \"-----BEGIN SECRET\" } }", "not its content"),
        ("acl { enabled = true default_policy = \"off\" }", "acl_default_policy = \"deny\""),
        ("acl { enabled = true enable_key_list_policy = true }", "can list the keys"),
        ("acl { enabled = true tokens = \"SECRET\" }", "expected a block"),
    ] {
        let (code, _, all) = translated(&format!("{https}\n{more}"));
        assert_eq!(code, 1, "{all}");
        expect_all(&all, &[expected]);
    }
    expect_all(&translated("ports { https = 8501 }").2, &["add `tls_cert_file`"]);
    let (code, settings, _) = translated("verify_incoming = true\ncert_file = \"/rpc.pem\"");
    assert_eq!((code, settings), (0, json!({ "keyring": "/etc/tidings/keyring" })));
}
