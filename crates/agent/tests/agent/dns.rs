//! Tests DNS queries about services and nodes.

mod client;
mod prepared;
mod records;
mod recursors;
mod rights;
mod sites;
#[cfg(target_os = "linux")]
mod sockets;
mod traffic;

use std::collections::BTreeSet;
use std::net::TcpStream;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{RData, RecordType};

pub(crate) use self::client::address_of;
use self::client::{over_tcp, over_udp, query};
use crate::support::{Agent, eventually, run, tidings};

/// An agent that answers DNS, and the address for queries.
fn start(name: &str, flags: &[&str]) -> (Agent, String) {
    let agent = Agent::start(name, &[&["--dns", "127.0.0.1:0"], flags].concat());
    let addr = address_of(&agent);
    (agent, addr)
}

fn ask(addr: &str, name: &str, kind: RecordType) -> Message {
    over_udp(addr.parse().unwrap(), &query(name, kind, None))
}

pub(crate) fn answers(addr: &str, name: &str, kind: RecordType) -> Vec<String> {
    let reply = ask(addr, name, kind);
    reply.answers.iter().map(|record| record.data.to_string()).collect()
}

#[test]
fn a_service_of_another_node_is_found_until_its_agent_dies() {
    let (mut owner, _) = start("owner", &[]);
    let (_other, dns) = start("other", &["--join", &owner.gossip]);
    let web = br#"{"Name": "web", "Port": 8080, "Tags": ["v1"], "Address": "10.1.2.3"}"#;
    assert_eq!(owner.put("/v1/agent/service/register", web).status, 200);
    eventually("the service is known", || {
        (answers(&dns, "web.service.consul.", RecordType::A) == ["10.1.2.3"]).then_some(())
    });
    assert_eq!(answers(&dns, "V1.Web.service.dc1.consul.", RecordType::A), ["10.1.2.3"]);
    assert_eq!(answers(&dns, "owner.node.consul.", RecordType::A), ["127.0.0.1"]);

    let srv = ask(&dns, "_web._tcp.service.consul.", RecordType::SRV);
    let RData::SRV(target) = &srv.answers[0].data else { panic!("{srv}") };
    assert_eq!((target.port, target.target.to_ascii()), (8080, "0a010203.addr.dc1.consul.".into()));
    assert_eq!(srv.additionals[0].data.to_string(), "10.1.2.3");
    assert_eq!(answers(&dns, "0a010203.addr.dc1.consul.", RecordType::A), ["10.1.2.3"]);

    let db = br#"{"Name": "DB", "Port": 5432, "Address": "db.example.com"}"#;
    assert_eq!(owner.put("/v1/agent/service/register", db).status, 200);
    eventually("a service with capital letters is found", || {
        (answers(&dns, "db.service.consul.", RecordType::A) == ["db.example.com."]).then_some(())
    });
    let srv = ask(&dns, "db.service.consul.", RecordType::SRV);
    assert!(srv.answers.len() == 1 && srv.additionals.is_empty(), "{srv}");

    let unknown = ask(&dns, "v2.web.service.consul.", RecordType::A);
    assert_eq!(unknown.metadata.response_code, ResponseCode::NXDomain);
    assert_eq!(unknown.authorities[0].record_type(), RecordType::SOA);
    let other_kind = ask(&dns, "web.service.consul.", RecordType::AAAA);
    assert_eq!(other_kind.metadata.response_code, ResponseCode::NoError);
    assert!(other_kind.answers.is_empty() && other_kind.authorities.len() == 1);
    let foreign = ask(&dns, "example.com.", RecordType::A);
    assert_eq!(foreign.metadata.response_code, ResponseCode::Refused);

    owner.kill();
    eventually("the service is gone", || {
        answers(&dns, "web.service.consul.", RecordType::A).is_empty().then_some(())
    });
}

#[test]
fn a_silent_host_is_left_out_before_the_verdict_and_returns_when_it_answers() {
    let start_patient = |name: &str, flags: &[&str]| {
        let mut command = tidings();
        command.env("TIDINGS_GOSSIP_PAUSE_TOLERATED", "10m"); // no verdict during this test
        command.env("TIDINGS_GOSSIP_AVOID_SUSPECTS", "on");
        Agent::start_by(command, name, flags)
    };
    let first = start_patient("a", &["--dns", "127.0.0.1:0"]);
    let others = ["b", "c", "d"].map(|name| start_patient(name, &["--join", &first.gossip]));
    for (n, agent) in others.iter().enumerate() {
        let web = format!(r#"{{"Name": "web", "Address": "10.0.0.{n}"}}"#);
        assert_eq!(agent.put("/v1/agent/service/register", web.as_bytes()).status, 200);
    }
    let dns = address_of(&first);
    let wait_for = |expected: &[&str]| {
        eventually(&format!("DNS answers {expected:?}"), || {
            let mut found = answers(&dns, "web.service.consul.", RecordType::A);
            found.sort();
            (found == expected).then_some(())
        });
    };
    wait_for(&["10.0.0.0", "10.0.0.1", "10.0.0.2"]);
    others[2].signal("STOP");
    wait_for(&["10.0.0.0", "10.0.0.1"]);
    let why = String::from_utf8(run(&["why", "d", "--http-addr", &first.http]).stdout).unwrap();
    assert!(why.contains("suspect") && why.contains("lookups prefer other instances"), "{why}");
    let listed = run(&["services", "web", "--http-addr", &first.http]).stdout;
    let listed = String::from_utf8(listed).unwrap();
    assert_eq!(listed.matches("critical (Serf Health Status)").count(), 1, "{listed}");
    others[2].signal("CONT");
    wait_for(&["10.0.0.0", "10.0.0.1", "10.0.0.2"]);
}

/// Each small datagram holds the same part of the instances. TCP returns all of them, even if
/// another client has more idle connections than the agent accepts.
#[test]
fn long_answers_are_truncated_over_udp_and_complete_over_tcp() {
    let (agent, dns) = start("crowded", &[]);
    for n in 0..100 {
        let web =
            format!(r#"{{"Name": "web", "ID": "web-{n}", "Port": 80, "Address": "10.0.0.{n}"}}"#);
        assert_eq!(agent.put("/v1/agent/service/register", web.as_bytes()).status, 200);
    }
    let (addr, name) = (dns.parse().unwrap(), "web.service.consul.");
    let whole = eventually("all fit into a large datagram", || {
        let reply = over_udp(addr, &query(name, RecordType::SRV, Some(8192)));
        (reply.answers.len() == 100).then_some(reply)
    });
    assert!(whole.additionals.len() == 100 && !whole.metadata.truncation);

    let part = || {
        assert!(ask(&dns, name, RecordType::A).metadata.truncation);
        BTreeSet::from_iter(answers(&dns, name, RecordType::A))
    };
    assert_eq!(part().len(), 29);
    assert_eq!(part(), part());

    let _idle: Vec<_> = (0..280).map(|_| TcpStream::connect(&dns).unwrap()).collect();
    assert_eq!(over_tcp(addr, &query(name, RecordType::A, None)).answers.len(), 100);
}

#[test]
fn other_hosts_may_ask_only_if_their_network_is_listed() {
    let output = run(&["agent", "--dns", "0.0.0.0:0"]);
    let line = crate::support::one_line_failure(&output, 2);
    assert!(line.contains("dns_clients"), "{line}");
}

#[test]
fn with_half_of_the_agents_dead_the_others_answer_every_query() {
    let mut agents = vec![start("n0", &[])];
    let seed = agents[0].0.gossip.clone();
    agents.extend((1..6).map(|i| start(&format!("n{i}"), &["--join", &seed])));
    for (i, (agent, _)) in agents.iter().enumerate() {
        let web = format!(r#"{{"Name": "web", "Address": "10.0.0.{i}"}}"#);
        assert_eq!(agent.put("/v1/agent/service/register", web.as_bytes()).status, 200);
    }
    // A query without an answer fails the test.
    let found = |(agent, dns): &(Agent, String)| {
        let http = agent.get("/v1/health/service/web?passing").json();
        [http.as_array().unwrap().len(), answers(dns, "web.service.consul.", RecordType::A).len()]
    };
    eventually("all are known", || agents.iter().all(|a| found(a) == [6, 6]).then_some(()));
    agents.drain(..3).for_each(|(mut agent, _)| agent.kill());
    eventually("only the living are left", || {
        let counts: Vec<usize> = agents.iter().flat_map(found).collect();
        assert!(!counts.contains(&0), "{counts:?}");
        (counts == [3; 6]).then_some(())
    });
}

#[test]
fn an_agent_that_has_not_joined_does_not_deny_that_a_service_exists() {
    let (agent, dns) = start("lost", &["--join", "127.0.0.1:1"]);
    let reply = ask(&dns, "web.service.consul.", RecordType::A);
    assert_eq!(reply.metadata.response_code, ResponseCode::ServFail);
    let answer = agent.get("/v1/health/service/web");
    assert!(answer.status == 503 && answer.text().contains("127.0.0.1:1"), "{}", answer.text());
}
