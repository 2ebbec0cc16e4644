//! Tests the names of prepared queries, and that no answer lags behind the catalog.

use std::collections::BTreeSet;

use hickory_proto::rr::RecordType::{A, SRV};
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
use serde_json::json;

use super::client::{Server, over_udp, query};
use crate::support::eventually;

/// The queries `db` and `near` both find the service `db`.
fn with_queries() -> Server {
    let server = Server::start("127.0.0.1:0", "");
    server.register(json!({ "Name": "db", "Address": "10.0.0.1" }));
    for (name, near) in [("db", ""), ("near", "_ip")] {
        let body = json!({ "Name": name, "Service": { "Service": "db", "Near": near } });
        let answer = server.agent.request("POST", "/v1/query", body.to_string().as_bytes());
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
    eventually("the queries are in DNS", || server.ask("near.query.consul.", A).answers.pop());
    server
}

#[test]
fn an_alias_of_a_query_has_its_addresses() {
    let server = with_queries();
    server.register(json!({ "Name": "legacy", "Address": "db.query.consul", "Port": 5 }));
    server.register(json!({ "Name": "dangling", "Address": "none.query.consul" }));
    server.expect(&[
        ("legacy.service.consul.", A, "db.query.consul., 10.0.0.1"),
        ("legacy.service.consul.", SRV, "1 1 5 db.query.consul., +db.query.consul. 10.0.0.1"),
        ("dangling.service.consul.", A, "none.query.consul."),
    ]);
    assert_eq!(
        server.ask("legacy.service.consul.", A).answers[1].name.to_ascii(),
        "db.query.consul."
    );
}

#[test]
fn only_an_order_for_the_client_has_the_scope_of_its_subnet() {
    let server = with_queries();
    let subnet = |scope| EdnsOption::Subnet(ClientSubnet::new([10, 0, 0, 0].into(), 24, scope));

    for (name, scope) in
        [("near.query.consul.", 24), ("db.query.consul.", 0), ("db.service.consul.", 0)]
    {
        let mut asked = query(name, A, Some(1232));
        asked.edns.as_mut().unwrap().options_mut().insert(subnet(0));
        let options = over_udp(server.addr, &asked).edns.unwrap();
        assert_eq!(options.option(EdnsCode::Subnet), Some(&subnet(scope)), "{name}");
    }
}

#[test]
fn each_change_shows_in_the_next_reply_and_each_reply_has_its_own_order() {
    let server = with_queries();
    let names = ["db.service.consul.", "db.query.consul.", "near.query.consul."];
    for count in 2..=12 {
        server.register(json!({ "Name": "db", "ID": format!("db{count}"), "Address": format!("10.0.0.{count}") }));
        assert_eq!(names.map(|name| server.ask(name, A).answers.len()), [count; 3]);
    }

    for name in names {
        let orders = BTreeSet::from_iter((0..20).map(|_| server.summary(name, A)));
        assert!(orders.len() > 15, "{name}: {orders:?}");
    }
}
