//! Datagrams and streams that prove their senders, and the allow list of networks.

use std::time::Duration;

use tidings::errors::AllowListError;
use tidings::queries::{Query, Reason};
use tidings::services::Service;
use tidings::signatures::Signatures::{Off, Require, Warn};
use tidings::signatures::{Authority, Flaw, Signing, Terms};
use tidings::{Config, Node, StartError, Status};
use tidings_sweep::soak;
use tokio::time::{Instant, sleep};

use crate::signatures::fixture::{Alarms, Fixture, joined, meet, until};

const SECOND: Duration = Duration::from_secs(1);

async fn has(node: &Node, key: &str) -> bool {
    node.keyspace("data").get(key).await.unwrap().is_some()
}

/// Each node writes a key with this prefix, and all read all of them.
async fn exchange_keys(nodes: &[&Node], prefix: &str) {
    for writer in nodes {
        let key = format!("{prefix}/{}", writer.name());
        writer.keyspace("data").set(&key, "x").await.unwrap();
        for reader in nodes {
            until("a key spreads", async || has(reader, &key).await).await;
        }
    }
}

fn status(at: &Node, name: &str) -> Option<Status> {
    at.members().get(name).map(|member| member.status)
}

/// For half a minute every probe is answered by a datagram, and nothing is dropped.
async fn stay_quiet(nodes: &[&Node]) {
    sleep(5 * SECOND).await;
    let mut before = Vec::new();
    for node in nodes {
        before.push((node.stats().await.unwrap(), Alarms::of(node)));
    }
    sleep(30 * SECOND).await;
    for (node, (before, alarms)) in nodes.iter().zip(before) {
        let after = node.stats().await.unwrap();
        let trouble = |it: &tidings_proto::io::Stats| {
            [it.drop_unsigned, it.drop_broken, it.drop_replayed, it.stream_probes_acked]
        };
        assert_eq!(trouble(&after), trouble(&before), "{}", node.name());
        assert!(after.probes_acked >= before.probes_acked + 20, "{}", node.name());
        let mut alarms = alarms.all();
        alarms.retain(|it| !it.to_string().contains("would be refused"));
        assert_eq!(alarms, [], "{}", node.name());
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_require_signatures_share_keys_services_and_answers() {
    let fixture = Fixture::new(1);
    let [a, b, c, d] = fixture.cluster(["a", "b", "c", "d"], Require).await;
    let alarms = [&a, &b, &c, &d].map(Alarms::of);
    exchange_keys(&[&a, &b, &c, &d], "first").await;
    b.services().register(Service::new("web", 80)).await.unwrap();
    for node in [&a, &c, &d] {
        until("a service spreads", async || node.discover("web").instances().len() == 1).await;
    }
    let summary = a.queries().ask(Query::new("ping")).unwrap().collect().await;
    assert_eq!((summary.answers[0].members.len(), summary.missing), (4, vec![]));
    let mut questions = c.questions().unwrap();
    tokio::spawn(async move { questions.recv().await.unwrap().answer(b"!\0".to_vec()) });
    assert_eq!(d.ask(c.id(), b"!\0".to_vec(), SECOND).await.unwrap(), b"!\0");
    stay_quiet(&[&a, &b, &c, &d]).await;
    for (node, alarms) in [&a, &b, &c, &d].into_iter().zip(alarms) {
        assert_eq!(alarms.all(), []);
        let suspicions =
            node.query(|view, _| ["a", "b", "c", "d"].map(|it| view.past_suspicions(it)));
        assert!(suspicions.await.unwrap().iter().all(Vec::is_empty));
    }
}

/// Until two members have each other's record, they cannot read each other's datagrams.
#[tokio::test(start_paused = true)]
async fn many_nodes_join_at_once_without_a_suspicion_or_an_alarm() {
    let fixture = Fixture::new(16);
    let mut nodes = vec![joined(fixture.node("seed", Require)).await];
    for n in 1..if soak() { 100 } else { 12 } {
        let builder = fixture.node(&format!("n{n}"), Require).join(["seed:7946"]);
        nodes.push(builder.start().await.unwrap());
    }
    let (alarms, began): (Vec<_>, _) = (nodes.iter().map(Alarms::of).collect(), Instant::now());
    meet(&nodes).await;
    assert!(began.elapsed() < 3 * SECOND, "{:?}", began.elapsed());
    sleep(10 * SECOND).await;
    for (node, alarms) in nodes.iter().zip(alarms) {
        assert_eq!((node.stats().await.unwrap().suspicions, alarms.all()), (0, vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_fails_and_restarts_with_and_without_its_disk() {
    let fixture = Fixture::new(2);
    let [a, b] = fixture.cluster(["a", "b"], Require).await;
    let (builder, alarms) = (fixture.node("c", Require).data_dir("c"), [&a, &b].map(Alarms::of));
    let mut c = joined(builder.clone()).await;
    for (round, (is_noticed, keeps_disk)) in
        [(true, true), (false, true), (true, false), (false, false)].into_iter().enumerate()
    {
        meet([&a, &b, &c]).await;
        let before = c.id();
        if keeps_disk {
            fixture.network.crash("c");
        } else {
            fixture.network.erase_disk("c");
        }
        for node in [&a, &b].into_iter().filter(|_| is_noticed) {
            until("c has failed", async || status(node, "c") == Some(Status::Failed)).await;
        }
        let began = Instant::now();
        c = joined(builder.clone()).await;
        meet([&a, &b, &c]).await;
        assert!(began.elapsed() < 5 * SECOND, "round {round}: {:?}", began.elapsed());
        assert_eq!(c.id() == before, keeps_disk);
        exchange_keys(&[&a, &b, &c], &round.to_string()).await;
    }
    stay_quiet(&[&a, &b, &c]).await;
    let raised: Vec<_> = alarms.iter().flat_map(Alarms::all).collect();
    assert!(raised.iter().all(|it| it.name() == "flapping"), "{raised:?}");
}

#[tokio::test(start_paused = true)]
async fn all_members_restart_and_find_each_other_without_seeds() {
    let fixture = Fixture::new(3);
    let builders = ["a", "b", "c"].map(|name| fixture.node(name, Require).data_dir(name));
    let mut nodes = Vec::new();
    for builder in &builders {
        nodes.push(joined(builder.clone()).await);
    }
    meet(&nodes).await;
    sleep(10 * SECOND).await;
    for node in nodes.drain(..) {
        node.stop().await;
    }
    for (builder, name) in builders.into_iter().zip(["a", "b", "c"]) {
        nodes.push(builder.join([format!("{name}:7946")]).start().await.unwrap());
    }
    meet(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_heals_although_a_member_has_restarted_meanwhile() {
    let fixture = Fixture::new(4);
    let [a, b, c] = fixture.cluster(["a", "b", "c"], Require).await;
    let builder = fixture.node("d", Require).data_dir("d");
    let d = joined(builder.clone()).await;
    meet([&a, &b, &c, &d]).await;
    fixture.network.partition(["c", "d"]);
    meet([&a, &b]).await;
    meet([&c, &d]).await;
    fixture.network.crash("d");
    let d = joined(builder).await;
    a.keyspace("data").set("apart", "x").await.unwrap();
    fixture.network.heal();
    meet([&a, &b, &c, &d]).await;
    until("the key arrives", async || has(&d, "apart").await).await;
    stay_quiet(&[&a, &b, &c, &d]).await;
}

#[tokio::test(start_paused = true)]
async fn members_follow_a_new_key_and_a_new_address() {
    let fixture = Fixture::new(5);
    let [a, b, c] = fixture.cluster(["a", "b", "c"], Require).await;
    tidings::keyring::add_key(&fixture.path("keyring"), "").unwrap();
    for node in [&a, &b, &c] {
        node.reload_keyring(false).await.unwrap();
    }
    until("the new key is in use", async || a.keys().await.unwrap()[0].in_use).await;
    fixture.network.change_address("c");
    sleep(10 * SECOND).await;
    meet([&a, &b, &c]).await;
    stay_quiet(&[&a, &b, &c]).await;
    let text = std::fs::read_to_string(fixture.path("keyring")).unwrap();
    std::fs::write(fixture.path("keyring"), format!("plain\n{text}")).unwrap();
    let refused = a.reload_keyring(true).await.unwrap_err().to_string();
    assert!(refused.contains("signatures need encryption"), "{refused}");
}

/// `outsider` has the keyring, but no certificate that `member` accepts.
async fn is_shut_out(member: &Node, outsider: &Node, alarms: [Alarms; 2], flaw: Flaw) {
    member.keyspace("data").set("secret", "x").await.unwrap();
    outsider.keyspace("data").set("forged", "x").await.unwrap();
    for _ in 0..3 {
        let refused = outsider.join([member.addr()]).await.unwrap_err().to_string();
        assert!(refused.contains("lacks a certificate"), "{refused}");
        assert!(member.join([outsider.addr()]).await.is_err());
        sleep(5 * SECOND).await;
    }
    assert!(!has(outsider, "secret").await && !has(member, "forged").await);
    assert!(member.members().healthy().all(|it| it.id != outsider.id()));
    let [at_member, at_outsider] = alarms;
    let (raised, learned) =
        (at_member.named("uncertified"), at_outsider.named("certificate_refused"));
    // The core reports an expiry too, when it ends the membership.
    assert_eq!((raised.len(), learned.len()), (1 + usize::from(flaw == Flaw::Expired), 1));
    assert!(
        raised.iter().all(|it| it.ends_with(&format!("is refused because {flaw}"))),
        "{raised:?}"
    );
    assert!(learned[0].ends_with(&format!("refuses this node because {flaw}")), "{learned:?}");
    for misleading in ["broken_packet", "unknown_key", "unproven_connection"] {
        assert_eq!([&at_member, &at_outsider].map(|it| it.named(misleading).len()), [0, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_of_the_keyring_without_a_certificate_is_shut_out() {
    let fixture = Fixture::new(6);
    let [a] = fixture.cluster(["a"], Require).await;
    let outsider = joined(fixture.node("x", Off).join(["x:7946"])).await;
    is_shut_out(&a, &outsider, [&a, &outsider].map(Alarms::of), Flaw::Missing).await;
}

#[tokio::test(start_paused = true)]
async fn a_foreign_certificate_cannot_take_the_name_of_a_member() {
    let fixture = Fixture::new(7);
    let [a, b] = fixture.cluster(["a", "b"], Require).await;
    let [key, authorities, certificate] = ["1", "2", "3"].map(|name| fixture.path(name));
    std::fs::copy(fixture.path("authorities"), &authorities).unwrap();
    let foreign = Authority::create(&key, &authorities).unwrap();
    foreign.issue(&Terms::new("b").issued_at(fixture.now()), &certificate).unwrap();
    let (at_a, signing) = (Alarms::of(&a), Signing::new(Warn, certificate, authorities));
    let builder = fixture.node("b", Warn).signatures(signing).join(["10.0.0.3:7946"]);
    let outsider = joined(builder).await;
    is_shut_out(&a, &outsider, [at_a, Alarms::of(&outsider)], Flaw::Foreign).await;
    meet([&a, &b]).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_is_shut_out_when_its_certificate_expires() {
    let fixture = Fixture::new(8);
    fixture.issue("x", |terms| terms.lifetime(20 * SECOND));
    let [a, x] = fixture.cluster(["a", "x"], Require).await;
    let (alarms, mut inbox) = ([&a, &x].map(Alarms::of), a.queries().listen().unwrap());
    let asked = x.queries().ask(Query::new("slow").node("a").timeout(60 * SECOND)).unwrap();
    let _unanswered = inbox.next().await.unwrap();
    let began = Instant::now();
    let missing = asked.collect().await.missing;
    assert_ne!(missing[0].1, Reason::TooSlow);
    assert!((15..23).contains(&began.elapsed().as_secs()), "its stream closes: {missing:?}");
    is_shut_out(&a, &x, alarms, Flaw::Expired).await;
    fixture.issue("x", |terms| terms);
    x.reload_signatures(&fixture.signing("x", Require), true).await.unwrap();
    x.join([a.addr()]).await.unwrap();
    meet([&a, &x]).await;
}

#[tokio::test(start_paused = true)]
async fn a_revocation_closes_streams_and_shuts_the_member_out() {
    let fixture = Fixture::new(9);
    let [a, b, x] = fixture.cluster(["a", "b", "x"], Require).await;
    let (at_b, mut inbox) = (Alarms::of(&b), b.queries().listen().unwrap());
    let asked = x.queries().ask(Query::new("slow").node("b").timeout(60 * SECOND)).unwrap();
    let _unanswered = inbox.next().await.unwrap();
    fixture.revoke("x");
    let began = Instant::now();
    fixture.reload(&a, Require).await;
    let missing = asked.collect().await.missing;
    assert!(began.elapsed() < SECOND, "gossip closes the stream at another member: {missing:?}");
    meet([&a, &b]).await;
    a.stop().await;
    is_shut_out(&b, &x, [at_b, Alarms::of(&x)], Flaw::Revoked).await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_goes_from_off_to_require_one_member_at_a_time() {
    let fixture = Fixture::new(10);
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        nodes.push(joined(fixture.node(name, Off).data_dir(name)).await);
    }
    for (at, name) in ["a", "b", "c"].into_iter().enumerate() {
        nodes[at].stop().await;
        nodes[at] = joined(fixture.node(name, Warn).data_dir(name)).await;
        meet(&nodes).await;
        exchange_keys(&[&nodes[0], &nodes[1], &nodes[2]], &format!("warn {name}")).await;
        stay_quiet(&[&nodes[0], &nodes[1], &nodes[2]]).await;
    }
    let [a, b, c] = &nodes[..] else { unreachable!() };
    for node in [a, b, c] {
        fixture.reload(node, Require).await;
        exchange_keys(&[a, b, c], &format!("require {}", node.name())).await;
        stay_quiet(&[a, b, c]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn warn_reports_a_peer_once_a_minute_and_require_closes_its_streams() {
    let fixture = Fixture::new(11);
    let (a, x) = (joined(fixture.node("a", Warn)).await, joined(fixture.node("x", Off)).await);
    sleep(61 * SECOND).await;
    let (alarms, mut inbox) = (Alarms::of(&a), a.queries().listen().unwrap());
    for _ in 0..5 {
        x.join([a.addr()]).await.unwrap();
        sleep(SECOND).await;
    }
    let expected = format!("\"x\" at {} would be refused because {}", x.addr(), Flaw::Missing);
    assert_eq!(alarms.named("uncertified"), [expected]);
    let asked = x.queries().ask(Query::new("slow").node("a").timeout(60 * SECOND)).unwrap();
    let _unanswered = inbox.next().await.unwrap();
    let began = Instant::now();
    a.reload_signatures(&fixture.signing("a", Require), true).await.unwrap();
    assert_eq!(asked.collect().await.missing.len(), 1);
    assert!(began.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_member_can_turn_signatures_off_again_beside_others_that_warn() {
    let fixture = Fixture::new(12);
    let [a, b] = fixture.cluster(["a", "b"], Warn).await;
    let c = joined(fixture.node("c", Warn).data_dir("c")).await;
    meet([&a, &b, &c]).await;
    c.stop().await;
    let c = fixture.node("c", Off).data_dir("c").start().await.unwrap();
    let alarms = Alarms::of(&c);
    meet([&a, &b, &c]).await;
    stay_quiet(&[&a, &b, &c]).await;
    assert_eq!(alarms.all(), []);
}

/// The network in memory gives every node its true address, so this test uses loopback.
#[tokio::test]
async fn a_member_that_claims_the_address_of_another_takes_nothing_from_it() {
    let fixture = Fixture::new(13);
    let node = |name: &str| {
        fixture.authority.issue(&Terms::new(name), &fixture.certificate(name)).unwrap();
        // Nobody fails during this test, so the false claim stays that of a live member.
        let mut config = Config::lan();
        config.probe_period = 60 * SECOND;
        let builder = Node::builder(name).config(config).keyring(fixture.path("keyring"));
        builder.signatures(fixture.signing(name, Require))
    };
    let a = joined(node("a")).await;
    let b = joined(node("b").join([a.addr()])).await;
    let _liar = node("liar").advertise(b.addr()).join([a.addr()]).start().await.unwrap();
    until("a has the claim", async || status(&a, "liar") == Some(Status::Alive)).await;
    let before = b.stats().await.unwrap();
    a.keyspace("data").set("key", "x").await.unwrap();
    until("b gets its own copy and that of the liar", async || {
        let now = b.stats().await.unwrap();
        now.datagrams_received > before.datagrams_received
            && now.drop_unsigned > before.drop_unsigned
    })
    .await;
    until("the key arrives", async || has(&b, "key").await).await;
    assert_eq!(status(&a, "b"), Some(Status::Alive));
}

#[tokio::test(start_paused = true)]
async fn the_allow_list_keeps_other_networks_out_until_it_is_replaced() {
    let fixture = Fixture::new(14);
    let allowed = ["10.0.0.0/31", "::ffff:10.0.0.2"];
    let a = joined(fixture.node("a", Off).allow_networks(allowed)).await;
    let (b, alarms) = (joined(fixture.node("b", Off)).await, Alarms::of(&a));
    let c = fixture.node("c", Off).join([a.addr()]).start().await.unwrap();
    assert!(c.joined_within(10 * SECOND).await.is_err());
    assert!(a.join([c.addr()]).await.is_err());
    let at_c = c.stats().await.unwrap();
    assert_eq!((at_c.datagrams_received, at_c.requests_received), (0, 0));
    assert!(a.stats().await.unwrap().drop_network > 1);
    let raised = alarms.named("network_refused");
    assert!(raised.len() == 1 && raised[0].starts_with("10.0.0.3 is outside"), "{raised:?}");
    a.set_allowed_networks(["10.0.0.0/24"]).await.unwrap();
    meet([&a, &b, &c]).await;

    let mut inbox = a.queries().listen().unwrap();
    let asked = c.queries().ask(Query::new("slow").node("a").timeout(60 * SECOND)).unwrap();
    let (_unanswered, began) = (inbox.next().await.unwrap(), Instant::now());
    a.set_allowed_networks(allowed).await.unwrap();
    assert_eq!(asked.collect().await.missing.len(), 1);
    assert!(began.elapsed() < SECOND, "the stream is closed");
    let refused = a.queries().ask(Query::new("ping").node("c")).unwrap().collect().await;
    let reason = Reason::Unreachable("its address is outside the allowed networks".to_owned());
    assert_eq!(refused.missing, [("c".to_owned(), reason)]);
}

#[tokio::test(start_paused = true)]
async fn an_allow_list_with_a_bad_entry_or_without_the_own_address_is_refused() {
    let fixture = Fixture::new(15);
    for (entry, expected) in [("10.0.0.0/40", "allowed network"), ("::1", "advertised address")] {
        let refused = fixture.node("a", Off).allow_networks([entry]).start().await.unwrap_err();
        assert!(
            matches!(refused, StartError::Address { what, .. } if what == expected),
            "{refused}"
        );
    }
    let [a, b] = fixture.cluster(["a", "b"], Off).await;
    let refused = a.set_allowed_networks(["192.0.2.0/24"]).await.unwrap_err();
    assert!(matches!(refused, AllowListError::OwnAddress { .. }), "{refused}");
    let refused = a.set_allowed_networks(["10.0.0.1", "x"]).await.unwrap_err();
    assert!(matches!(refused, AllowListError::Entry { .. }), "{refused}");
    exchange_keys(&[&a, &b], "unchanged").await;
}
