//! Two real sites: DNS, `tidings sites`, and a kept prefix on a real disk.

use hickory_proto::op::ResponseCode::{NXDomain, NoError, ServFail};
use hickory_proto::rr::RecordType::{A, SRV};

use super::{answers, ask, start};
use crate::support::{Agent, eventually, free_address, one_line_failure, run};

fn assert_alias_has_address(east: &Agent, dns: &str) {
    let alias = br#"{"Name": "primary", "Address": "web.service.west.consul"}"#;
    assert_eq!(east.put("/v1/agent/service/register", alias).status, 200);
    assert_eq!(
        answers(dns, "primary.service.consul.", A),
        ["web.service.west.consul.", "127.0.0.1"]
    );
}

#[test]
fn another_site_is_found_and_its_last_copies_outlast_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (keyring, file) = (path("wan.key"), path("tidings.toml"));
    assert!(run(&["keyring", "add", &keyring]).status.success());
    let [west_addrs, east_addrs] = [(); 2].map(|()| [free_address(), free_address()]);
    let gateway = |name: &str, site: &str, [bind, wan]: &[String; 2], settings: &str| {
        std::fs::write(&file, settings).unwrap();
        let files = ["--config", &file, "--data-dir", &path(name), "--wan-keyring", &keyring];
        start(name, &[&files[..], &["--datacenter", site, "--bind", bind, "--wan", wan]].concat())
    };
    let (mut west, _) = gateway("wg", "west", &west_addrs, "wan_access = 'read'");
    let keeping = "wan_keep = ['west:config/']";
    let (mut east_gateway, _) = gateway("eg", "east", &east_addrs, keeping);
    let (east, dns) = start("e", &["--datacenter", "east", "--join", &east_gateway.gossip]);
    assert!(
        run(&["join", "--wan", &west_addrs[1], "--http-addr", &east_gateway.http]).status.success()
    );
    let web = br#"{"Name": "web", "Port": 8080, "Tags": ["v1"]}"#;
    assert_eq!(west.put("/v1/agent/service/register", web).status, 200);
    assert_eq!(west.put("/v1/kv/config/a", b"kept-value").status, 200);

    let query = br#"{"Name": "q", "Service": {"Service": "web", "Failover": {"NearestN": 1}}}"#;
    for agent in [&east, &west] {
        agent.wait_until_ready();
        assert_eq!(agent.request("POST", "/v1/query", query).status, 200);
    }
    let is_found = |name: &str| answers(&dns, name, A) == ["127.0.0.1"];
    let code = |name: &str| ask(&dns, name, A).metadata.response_code;
    eventually("the service is found", || is_found("web.service.west.consul.").then_some(()));
    for name in
        ["V1.web.service.West", "web.service.west.dc", "wg.node.west", "q.query", "q.query.west"]
    {
        eventually(name, || is_found(&format!("{name}.consul.")).then_some(()));
    }
    let srv = ask(&dns, "_web._tcp.service.west.consul.", SRV);
    assert_eq!(srv.answers[0].data.to_string(), "1 1 8080 wg.node.west.consul.");
    assert_eq!(ask(&dns, "q.query.consul.", SRV).answers[0].data, srv.answers[0].data);
    assert_eq!(srv.additionals[0].data.to_string(), "127.0.0.1");
    for (name, expected) in [
        ("web.service.consul.", NXDomain),
        ("v2.web.service.west.consul.", NXDomain),
        ("web.service.north.consul.", NXDomain),
        ("north.consul.", NXDomain),
        ("service.west.consul.", NoError),
    ] {
        eventually(name, || (code(name) == expected).then_some(()));
    }
    let sites = || String::from_utf8(run(&["sites", "--http-addr", &east.http]).stdout).unwrap();
    eventually("both answer", || {
        sites().contains("2 of 2 sites answered: 3 members").then_some(())
    });
    let is_stored = |bytes: Vec<u8>| bytes.windows(8).any(|it| it == b"config/a");
    eventually("the prefix is on disk", || {
        std::fs::read(dir.path().join("eg/sites.kept")).is_ok_and(is_stored).then_some(())
    });
    assert_alias_has_address(&east, &dns);

    west.kill();
    east_gateway.kill();
    let (east_gateway, _) = gateway("eg", "east", &east_addrs, keeping);
    let kept = || east.get("/v1/kv/config/a?dc=west&stale&raw").text();
    eventually("the kept prefix answers", || (kept() == "kept-value").then_some(()));
    assert!(is_found("web.service.west.consul.") && is_found("q.query.consul."));
    assert_eq!(code("db.service.west.consul."), ServFail);
    assert!(sites().contains("west does not answer"), "{}", sites());
    let remove = |agent: &str| run(&["sites", "remove", "west", "--http-addr", agent]);
    assert!(one_line_failure(&remove(&east.http), 1).contains("only a gateway"));
    eventually("it is removed", || remove(&east_gateway.http).status.success().then_some(()));
    eventually("it is forgotten", || (code("web.service.west.consul.") == NXDomain).then_some(()));
}

#[test]
fn a_gateway_needs_a_data_directory_and_beyond_loopback_a_keyring() {
    let dir = tempfile::tempdir().unwrap();
    let data = ["--data-dir", dir.path().to_str().unwrap()];
    for (flags, expected) in [
        (vec!["--wan", "127.0.0.1"], "--data-dir"),
        ([&data[..], &["--wan", "0.0.0.0"]].concat(), "--wan-keyring"),
        ([&data[..], &["--wan", "127.0.0.1", "--wan-join", "192.0.2.1"]].concat(), "--wan-keyring"),
        (vec!["--datacenter", "a.b"], "letters, digits"),
    ] {
        let refusal = one_line_failure(&run(&[&["config", "show"], &flags[..]].concat()), 2);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn an_agent_in_the_wrong_site_does_not_pass_off_the_services_there() {
    let (west, west_dns) = start("a", &["--datacenter", "west"]);
    let _second = start("b", &["--datacenter", "west", "--join", &west.gossip]);
    let (_stray, dns) = start("c", &["--datacenter", "east", "--join", &west.gossip]);
    assert_eq!(west.put("/v1/agent/service/register", br#"{"Name": "web"}"#).status, 200);

    let is_found = |dns: &str, name: &str| (answers(dns, name, A) == ["127.0.0.1"]).then_some(());
    eventually("a plain name works", || is_found(&dns, "web.service.consul."));
    for name in ["web.service.east", "_web._tcp.service.east.dc", "any.query.east"] {
        let code = || ask(&dns, &format!("{name}.consul."), A).metadata.response_code;
        eventually(name, || (code() == ServFail).then_some(()));
    }
    eventually("the others answer", || is_found(&west_dns, "web.service.west.consul."));
}
