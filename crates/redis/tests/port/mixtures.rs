//! Two writes over several slots that both succeed leave the keys of one of them.

use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_sweep::{seeds, sized};

use crate::support::{Agent, Client, Instant, cluster, sleep};

/// Each kind of write, with the number of its replies.
fn write(kind: usize, value: &str) -> (String, usize) {
    let many = String::from_iter((0..70).map(|key| format!(" {value}{key} 1")));
    match kind {
        0 => (format!("MSET x {value} y {value}\r\n"), 1),
        1 => (format!("MULTI\r\nSET y {value}\r\nSET x {value} EX 99\r\nEXEC\r\n"), 4),
        2 => (format!("MSET x {value}{many} y {value}\r\n"), 1),
        3 => ("DEL y x\r\n".to_owned(), 1),
        _ => (format!("MSET x 0 y 0\r\nMSET y {value} x {value}\r\n"), 2),
    }
}

fn race(clients: &mut [Client], rng: &mut Rng) {
    let mut counts = Vec::new();
    for (client, value) in clients.iter_mut().zip(["a", "b", "c"]) {
        let (commands, count) = write(rng.index(5), value);
        client.send(commands);
        counts.push(count);
    }
    for (client, count) in clients.iter_mut().zip(counts) {
        let replies = Vec::from_iter((0..count).map(|_| client.reply()));
        assert!(replies.iter().all(|reply| !reply.starts_with('-')), "{replies:?}");
    }
    assert_eq!(clients[0].ask("GET x"), clients[0].ask("GET y"));
}

/// The name of the first member of the ring, and clients of the other agents that have raced once.
fn beside_the_coordinator(agents: &[Agent], rng: &mut Rng) -> (String, Vec<Client>) {
    let ring = agents[0].node.ring().current().unwrap();
    let first = ring.read_layout().members()[0].name.to_string();
    let others = agents.iter().filter(|it| it.node.name() != first);
    let mut clients = Vec::from_iter(others.map(Agent::connect));
    agents[0].network().set_delay(Duration::ZERO..=Duration::from_millis(5));
    race(&mut clients, rng);
    (first, clients)
}

#[test]
fn concurrent_writes_at_several_agents_leave_no_mixture() {
    let [a, b, _c, outsider] = &cluster();
    a.network().set_delay(Duration::ZERO..=Duration::from_millis(5));
    let mut clients = [a, b, outsider].map(Agent::connect);
    for seed in seeds(sized(40, 300, 5000)) {
        race(&mut clients, &mut Rng::from_u64(seed));
    }
}

#[test]
fn another_member_coordinates_when_the_first_one_falls_silent() {
    let agents @ [a, ..] = &cluster();
    let mut rng = Rng::from_u64(1);
    let (first, mut clients) = beside_the_coordinator(agents, &mut rng);

    a.network().partition([&*first]);
    let began = Instant::now();
    clients[0].check("MSET x 1 y 1 -> +OK");
    assert!(began.elapsed() < Duration::from_millis(1500), "{:?}", began.elapsed());

    for _ in 0..100 {
        race(&mut clients, &mut rng);
        sleep(Duration::from_millis(100));
    }
}

#[test]
fn an_agent_returns_to_the_first_member_as_soon_as_that_answers() {
    let agents @ [a, ..] = &cluster();
    let mut rng = Rng::from_u64(1);
    let (first, mut clients) = beside_the_coordinator(agents, &mut rng);

    for _ in 0..10 {
        // Only one of the agents notices the silence.
        a.network().partition([&*first]);
        clients[0].send("MSET x 1 y 1\r\n");
        sleep(Duration::from_millis(600));
        a.network().heal();
        assert_eq!(clients[0].reply(), "+OK");
        sleep(Duration::from_millis(300));

        for _ in 0..30 {
            race(&mut clients, &mut rng);
        }
        sleep(Duration::from_secs(10));
    }
}
