//! TLS on the agent's ports, and the commands as its clients.

mod files;
mod handshakes;
mod site;

use std::time::Duration;

use tidings_server::tls::issuing::Authority;
use tokio_rustls::rustls::version::{TLS12, TLS13};

use self::site::{Site, YEAR, ask};
use crate::support::{eventually, one_line_failure};

#[track_caller]
fn expect(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}

#[test]
fn commands_work_over_https_alone_and_say_what_they_lack() {
    let site = Site::new("");
    let agent = site.start(&["--http", "off"]);
    assert_eq!(agent.http, "off");
    let value = "v".repeat(500_000);
    site.write("value", &value);
    site.succeed("TIDINGS_CACERT=ca.pem CONSUL_CACERT=none kv put k --file value");
    assert!(site.succeed("CONSUL_CACERT=ca.pem kv get k").trim_end() == value);
    site.succeed("TIDINGS_CACERT=ca.pem kv backup saved");
    let status = site.succeed("TIDINGS_CACERT=ca.pem TIDINGS_TLS_SERVER_NAME=agent.test status");
    expect(&status, &format!("https://{}", site.https));
    site.install("other", Authority::new("other", YEAR).unwrap().pair());
    for (variables, code, advice) in [
        ("TIDINGS_CACERT=", 1, "set TIDINGS_CACERT"),
        ("TIDINGS_CACERT=other.pem", 1, "set TIDINGS_CACERT"),
        ("TIDINGS_CACERT=ca.pem CONSUL_TLS_SERVER_NAME=b.test", 1, "use one of its names"),
        ("CONSUL_CACERT=value", 2, "CONSUL_CACERT: the CA file value: expected whole certificates"),
        ("TIDINGS_CLIENT_CERT=agent.pem", 2, "expected both"),
        (&format!("TIDINGS_HTTP_ADDR={}", site.https), 2, "expected https://"),
    ] {
        expect(&one_line_failure(&site.run(&format!("{variables} members")), code), advice);
    }
}

#[test]
fn only_a_valid_client_certificate_opens_the_port_and_it_gives_no_rights() {
    let site = Site::new("tls_verify_clients = true\nhttp_tokens = 'tokens'\naudit_log = 'audit'");
    site.write("tokens", "write a-token-for-writes");
    let expired = site.authority.issue("late", &[], Duration::ZERO).unwrap();
    let own = site.authority.issue("web-1", &[], YEAR).unwrap();
    let other = Authority::new("authority", YEAR).unwrap();
    let foreign = other.issue("web-1", &[], YEAR).unwrap();
    let _agent = site.start(&[]);
    let enters = |version, pair| ask(&mut site.connect_to(&site.https, version, pair)).is_ok();
    for version in [&TLS12, &TLS13] {
        assert!(enters(version, Some(&own)));
        assert!(!enters(version, None) && !enters(version, Some(&foreign)));
        eventually("the expiry", || (!enters(version, Some(&expired))).then_some(()));
    }
    let refused = one_line_failure(&site.run("TIDINGS_CACERT=ca.pem members"), 1);
    expect(&refused, "TIDINGS_CLIENT_CERT");
    site.install("c", &own);
    site.install("first", site.authority.pair());
    let client = "CONSUL_CACERT=first.pem CONSUL_CLIENT_CERT=c.pem CONSUL_CLIENT_KEY=c.key";
    expect(&one_line_failure(&site.run(&format!("{client} reload")), 1), "a write token");
    eventually("the subject is logged", || site.read("audit").contains("CN=web-1").then_some(()));

    // The clients move to another authority, by way of a bundle with both.
    let reload = format!("{client} TIDINGS_TOKEN=a-token-for-writes reload");
    site.write("ca.pem", site.read("ca.pem").trim_end().to_owned() + &other.pair().certificate);
    expect(&site.succeed(&reload), "tls_ca_file");
    assert!(enters(&TLS13, Some(&own)) && enters(&TLS13, Some(&foreign)));
    site.write("ca.pem", &other.pair().certificate);
    site.succeed(&reload);
    assert!(!enters(&TLS13, Some(&own)) && enters(&TLS13, Some(&foreign)));
}

#[test]
fn settings_that_would_protect_less_than_they_seem_to_are_refused() {
    let site = Site::new("");
    let pair = "tls_cert_file = 'agent.pem'\ntls_key_file = 'agent.key'";
    for (settings, expected) in [
        ("http = 'off'", "--https IP:PORT as well"),
        ("https = '127.0.0.1'", "--tls-key-file FILE as well"),
        ("redis_tls = '127.0.0.1'", "--tls-key-file FILE as well"),
        ("tls_verify_clients = true", "--https or --redis-tls as well"),
        ("acl_recheck = 'require'", "--signatures require as well"),
        ("audit_store_writes = true", "--audit-log FILE as well"),
        ("acl_default_policy = 'denny'", "deny, allow or off"),
        (&format!("{pair}\nhttps = '127.0.0.1'\ntls_verify_clients = true"), "--tls-ca-file"),
        (&format!("{pair}\nhttps = '0.0.0.0'"), "--http-tokens"),
        (&format!("{pair}\nredis_tls = '0.0.0.0'"), "--http-tokens"),
    ] {
        site.write("agent.toml", settings);
        let output = site.run("validate agent.toml");
        assert_eq!(output.status.code(), Some(1), "{settings}");
        expect(&String::from_utf8_lossy(&output.stderr), expected);
    }
}
