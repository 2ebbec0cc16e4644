//! Which instances DNS gives, and in which order: while hosts are silent or far away, and under the
//! names of a template or a port.

use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::RData;
use hickory_proto::rr::RecordType::{self, A, AAAA};
use tidings::services::{Health, NamedPort};
use tidings::testing::Network;
use tidings::{Node, Service};
use tidings_server::acl::Rights;
use tidings_server::config::dns::DnsAnswers;
use tidings_server::config::tokens::Access;
use tidings_server::prepared::Definition;
use tokio::time::sleep;

use crate::names::host_name;
use crate::records::Question;
use crate::recursors::Recursors;
use crate::reply::Transport;
use crate::responder::{Outcome, Responder};
use crate::zone::Zone;

const STEP: Duration = Duration::from_millis(100);

#[tokio::test(start_paused = true)]
async fn a_cut_leaves_the_last_known_addresses_but_no_primary() {
    let (network, _nodes, dns) = cluster().await;
    let by_tag = ["primary.db.service", "_db._primary.service", "leader.query", "alias.service"];
    network.partition(["a"]);
    for _ in 0..400 {
        sleep(STEP).await;
        assert_eq!(
            count(&dns, "db.service", RecordType::SRV).await.map(|found| found > 0),
            Ok(true)
        );
    }

    assert_eq!(count(&dns, "db.service", A).await, Ok(1));
    assert_eq!(count(&dns, "any.query", A).await, Ok(1));
    assert_eq!(count(&dns, "nothing.service", A).await, Err(ResponseCode::NXDomain));
    for name in by_tag {
        assert_eq!(count(&dns, name, A).await, Err(ResponseCode::ServFail), "{name}");
    }

    network.heal();
    sleep(STEP * 100).await;
    for name in by_tag {
        assert!(count(&dns, name, A).await.unwrap() > 0, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_is_not_held_back_if_it_has_the_only_address_of_a_family() {
    let (network, nodes, dns) = cluster().await;
    network.pause("c");
    let mut db = nodes[0].discover("db").healthy().watch();
    while db.next().await.unwrap().len() == 2 {}

    for name in ["db.service", "any.query"] {
        assert_eq!(count(&dns, name, RecordType::SRV).await, Ok(1), "{name}");
        assert_eq!(count(&dns, name, AAAA).await, Ok(1), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_names_of_a_template_share_their_records_unless_one_of_them_is_an_address() {
    let network = Network::seeded(1);
    let node = network.node("a").start().await.unwrap();
    let services = node.services();
    for port in 1..=10 {
        services.register(Service::new("db", port).id(port.to_string())).await.unwrap();
    }

    let zone = Zone::new(node.clone(), "dc1", DnsAnswers::default()).unwrap();
    let template = r#"{"Template": {"Type": "name_prefix_match"}, "Service": {"Service": "db"}}"#;
    let template = Definition::parse(template.as_bytes()).unwrap();
    zone.services.queries.save(None, template, &Rights::of_access(Access::Write)).await.unwrap();

    let offer = async |label: String| {
        let name = host_name(&format!("{label}.query.consul")).unwrap();
        let domain = zone.domain_of(&name).unwrap();
        let outcome = zone.services.run(domain, &label).await.unwrap();
        let question = Question { name: &name, domain, kind: A };
        zone.services.records(question, outcome, None).await.unwrap().offer.unwrap()
    };

    // Offers expire by the real clock, so any one pair of names may miss each other.
    let mut offers = Vec::new();
    for number in 0..10 {
        offers.push(offer(format!("name{number}")).await);
    }
    assert!(offers.windows(2).any(|pair| Arc::ptr_eq(&pair[0], &pair[1])));

    let looping = Service { address: "own.query.consul".to_owned(), ..Service::new("db", 1) };
    services.register(looping).await.unwrap();
    sleep(STEP).await;
    assert_eq!(offer("other".to_owned()).await.aliases.len(), 1);
    assert_eq!(offer("own".to_owned()).await.aliases.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn far_instances_come_first_as_often_as_a_near_one_unless_a_query_asks_for_the_nearest() {
    let (network, nodes, dns) = cluster().await;
    network.set_delay(Duration::from_millis(10)..=Duration::from_millis(10));
    for (node, port) in nodes.iter().zip(1..=3) {
        node.services().register(Service::new("api", port)).await.unwrap();
    }
    sleep(STEP * 600).await;

    let mut firsts = [0; 3];
    for _ in 0..300 {
        firsts[usize::from(ports(&dns, "api.service").await.unwrap()[0]) - 1] += 1;
        assert_eq!(ports(&dns, "near.query").await.unwrap()[0], 1);
    }
    // The mean is 100, and the standard deviation 8.
    assert!(firsts.iter().all(|count| *count > 40), "{firsts:?}");
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_port_finds_the_instances_that_have_it() {
    let (_network, nodes, dns) = cluster().await;
    let named = vec![NamedPort::new("http", 8080), NamedPort::new("gRPC", 9090)];
    let with_ports = Service { ports: named, ..Service::new("api", 8080).tag("v1") };
    nodes[1].services().register(with_ports).await.unwrap();
    nodes[2].services().register(Service::new("api", 8080)).await.unwrap();
    sleep(STEP * 10).await;

    for (name, expected) in [
        ("api.service", Ok(vec![8080, 8080])),
        ("api.service.grpc.port", Ok(vec![9090])),
        ("api.service.HTTP.port.dc1", Ok(vec![8080])),
        ("v1.api.service.grpc.port.dc1.dc", Ok(vec![9090])),
        ("_api._tcp.service.grpc.port", Ok(vec![9090])),
        ("service.grpc.port", Ok(vec![])),
        ("api.service.other.port", Err(ResponseCode::NXDomain)),
        ("consul.service.grpc.port", Err(ResponseCode::NXDomain)),
    ] {
        assert_eq!(ports(&dns, name).await, expected, "{name}");
    }
    assert_eq!(count(&dns, "api.service.grpc.port", A).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_joining_agent_does_not_pass_its_own_instance_off_as_the_whole_service() {
    let network = Network::seeded(1);
    let seed = network.node("seed").start().await.unwrap();
    let start = async || network.node("a").data_dir("a").join([seed.addr()]).start().await.unwrap();
    let node = start().await;
    node.joined().await.unwrap();
    let web = || Service { address: "192.0.2.1".to_owned(), ..Service::new("web", 1) };
    node.services().register(web()).await.unwrap();
    network.crash("a");

    network.partition(["a"]);
    let node = start().await;
    drop(node.services().replace(web()));
    sleep(STEP).await;
    assert_eq!(node.catalog().packed("web").instances[0].health, Health::Passing);
    let zone = Zone::new(node.clone(), "dc1", DnsAnswers::default()).unwrap();
    let dns = Responder::new(zone, Recursors::new(&DnsAnswers::default()));
    assert_eq!(count(&dns, "web.service", A).await, Err(ResponseCode::ServFail));

    network.heal();
    node.joined().await.unwrap();
    sleep(STEP * 50).await;
    assert_eq!(count(&dns, "web.service", A).await, Ok(1));
}

/// `a` answers. `b` has the primary of `db`, and `c` a replica with IPv6.
async fn cluster() -> (Network, Vec<Node>, Responder) {
    let network = Network::seeded(1);
    let mut nodes = Vec::new();
    for (name, service, tag, address) in [
        ("a", "alias", "any", "primary.db.service.consul"),
        ("b", "db", "primary", "192.0.2.1"),
        ("c", "db", "replica", "2001:db8::1"),
        ("d", "web", "any", "192.0.2.2"),
    ] {
        let node = network.node(name).join(["a:7946"]).start().await.unwrap();
        node.joined().await.unwrap();
        let tags = vec![tag.to_owned()];
        let service = Service { tags, address: address.to_owned(), ..Service::new(service, 1) };
        node.services().register(service).await.unwrap();
        nodes.push(node);
    }

    let zone = Zone::new(nodes[0].clone(), "dc1", DnsAnswers::default()).unwrap();
    for query in [
        r#"{"Name": "any", "Service": {"Service": "db"}}"#,
        r#"{"Name": "near", "Service": {"Service": "api", "Near": "_agent"}}"#,
        r#"{"Name": "leader", "Service": {"Service": "db", "Tags": ["primary"]}}"#,
    ] {
        let query = Definition::parse(query.as_bytes()).unwrap();
        zone.services.queries.save(None, query, &Rights::of_access(Access::Write)).await.unwrap();
    }
    sleep(STEP * 50).await;
    (network, nodes, Responder::new(zone, Recursors::new(&DnsAnswers::default())))
}

/// The number of records in the answer.
async fn count(dns: &Responder, name: &str, kind: RecordType) -> Result<usize, ResponseCode> {
    answers(dns, name, kind).await.map(|records| records.len())
}

/// Those of the SRV records, in their order.
async fn ports(dns: &Responder, name: &str) -> Result<Vec<u16>, ResponseCode> {
    let port = |data| match data {
        RData::SRV(srv) => srv.port,
        other => panic!("{name} has the record {other:?}"),
    };
    Ok(answers(dns, name, RecordType::SRV).await?.into_iter().map(port).collect())
}

async fn answers(
    dns: &Responder,
    name: &str,
    kind: RecordType,
) -> Result<Vec<RData>, ResponseCode> {
    let mut query = Message::query();
    query.add_query(Query::query(format!("{name}.consul.").parse().unwrap(), kind));
    let outcome =
        dns.respond(&query.to_vec().unwrap(), Transport::Stream, [127, 0, 0, 1].into()).await;
    let Outcome::Ready(reply) = outcome else { panic!("{name} has no answer at once") };

    let reply = Message::from_vec(&reply).unwrap();
    match reply.metadata.response_code {
        ResponseCode::NoError => Ok(reply.answers.into_iter().map(|record| record.data).collect()),
        code => Err(code),
    }
}
