//! Tests that `?consistent` on gossip keys sees the writes that other agents have acknowledged.

use std::time::Duration;

use tidings::Config;
use tidings_sweep::sized;
use tokio::task::JoinSet;

use crate::support::{Agent, Answer, Instant, block_on, eventually, sleep};

const DEFAULTS: [&str; 2] = ["--profile", "lan"];
const DEAD_HOST_DELAY_MAX: Duration = Duration::from_secs(4);

fn joining(name: &str, seed: &Agent) -> Agent {
    Agent::start(name, &[&DEFAULTS[..], &["--join", &seed.gossip]].concat())
}

/// Agents with the names `n0`, `n1` and so on, which all know each other.
fn cluster(size: usize) -> Vec<Agent> {
    let mut agents = vec![Agent::start("n0", &DEFAULTS)];
    for number in 1..size {
        agents.push(joining(&format!("n{number}"), &agents[0]));
    }
    for agent in &agents {
        agent.wait_until_ready();
        eventually("all members", || (agent.app().node.members().len() == size).then_some(()));
    }
    agents
}

fn consistency(answer: &Answer) -> (u16, Option<&str>) {
    (answer.status, answer.header("x-consul-effective-consistency"))
}

fn write(agent: &Agent, path: &str, value: &str) {
    assert_eq!(agent.put(path, value.as_bytes()).status, 200);
}

#[test]
fn no_consistent_read_misses_an_acknowledged_write_although_plain_reads_do() {
    let agents = cluster(sized(10, 50, 50));
    let (writes, mut plain_misses) = (sized(20, 200, 2000), 0);
    for number in 0..writes {
        let writer = &agents[number % agents.len()];
        let reader = &agents[(number + 1 + number % 7) % agents.len()];
        let (value, key) = (number.to_string(), format!("/v1/kv/k{}", number % 3));
        write(writer, &key, &value);

        plain_misses += usize::from(reader.get(&format!("{key}?raw")).text() != value);
        let answer = reader.get(&format!("{key}?raw&consistent"));
        assert_eq!(consistency(&answer), (200, Some("consistent")));
        assert_eq!(answer.text(), value);
    }
    assert!(plain_misses > writes / 2, "only {plain_misses} plain reads have missed");
}

#[test]
fn listings_deletes_and_new_keyspaces_are_current_although_their_gossip_was_lost() {
    let agents = cluster(3);
    let (writer, reader) = (&agents[1], &agents[2]);
    let read_after = |method, path, read: &str| {
        writer.network().partition(["n1"]);
        assert_eq!(writer.request(method, path, b"v").status, 200);
        sleep(Duration::from_millis(100));
        writer.network().heal();

        let (plain, answer) = (reader.get(read), reader.get(&format!("{read}&consistent")));
        assert_ne!(plain.status, answer.status, "{read}");
        assert_eq!(consistency(&answer).1, Some("consistent"));
        answer
    };

    assert_eq!(read_after("PUT", "/v1/kv/app/a", "/v1/kv/app/?keys").text(), r#"["app/a"]"#);
    assert_eq!(read_after("DELETE", "/v1/kv/app/a", "/v1/kv/app/a?raw").status, 404);
    assert_eq!(read_after("PUT", "/v1/tidings/kv/new/b", "/v1/tidings/kv/new/b?raw").text(), "v");
}

#[test]
fn a_reader_does_not_share_a_round_that_began_before_its_request() {
    let agents = cluster(3);
    let (writer, reader) = (&agents[1], &agents[2]);
    agents[0].pause();
    let early = reader.begin("GET", "/v1/kv/k?consistent", b"");
    early.assert_waits();

    // The writer has answered the first round by now.
    writer.network().partition(["n1"]);
    write(writer, "/v1/kv/k", "new");
    let late = reader.begin("GET", "/v1/kv/k?raw&consistent", b"");
    late.assert_waits();
    writer.network().resume("n0");
    assert_eq!(early.answer().status, 404);

    writer.network().heal();
    assert_eq!(late.answer().text(), "new");
}

#[test]
fn a_hundred_readers_cause_at_most_two_rounds_and_blocking_queries_none() {
    let agents = cluster(sized(5, 50, 50));
    let (reader, asked) = (&agents[1], &agents[2]);
    write(reader, "/v1/kv/k", "v");
    sleep(Duration::from_secs(20));
    let index = reader.get("/v1/kv/k?consistent").index();

    let bytes_for = |readers: usize, query: &str| {
        let received = || block_on(asked.app().node.stats()).unwrap().stream_bytes_received;
        let (before, path) = (received(), format!("/v1/kv/k?consistent{query}"));
        let mut pending = vec![reader.begin("GET", &path, b"")];
        // The others arrive while the first round is under way.
        sleep(Duration::from_micros(1));
        pending.extend((1..readers).map(|_| reader.begin("GET", &path, b"")));
        pending.into_iter().for_each(|read| assert_eq!(read.answer().status, 200));
        received() - before
    };
    let one_round = bytes_for(1, "");
    assert!(one_round > 0);
    assert!(bytes_for(100, "") <= 2 * one_round);
    assert_eq!(bytes_for(100, &format!("&index={index}&wait=10ms")), 0);
}

#[test]
fn a_dead_host_delays_readers_by_at_most_four_seconds() {
    let deaths: [fn(&mut Agent); 2] = [|silent| silent.pause(), Agent::kill];
    for (size, die) in [3, sized(10, 50, 50)].into_iter().flat_map(|n| deaths.map(|it| (n, it))) {
        let mut agents = cluster(size);
        die(&mut agents[2]);

        // Reads go on until well after the verdict.
        for number in 0..30 {
            write(&agents[0], "/v1/kv/k", &number.to_string());
            let began = Instant::now();
            let answer = agents[1].get("/v1/kv/k?raw&consistent");
            assert_eq!(answer.text(), number.to_string());
            assert!(began.elapsed() <= DEAD_HOST_DELAY_MAX, "{:?} of {size}", began.elapsed());
            if number == 0 {
                assert_eq!(consistency(&answer), (200, Some("stale")), "one has not answered");
            }
            sleep(Duration::from_millis(500));
        }
        assert_eq!(consistency(&agents[1].get("/v1/kv/k?consistent")), (200, Some("consistent")));
    }
}

#[test]
fn a_member_that_leaves_fails_no_read() {
    let agents = cluster(3);
    write(&agents[2], "/v1/kv/k", "last");
    let node = agents[2].app().node.clone();
    let leaving = block_on(async { JoinSet::from_iter([async move { node.leave().await }]) });

    for _ in 0..50 {
        let answer = agents[1].get("/v1/kv/k?raw&consistent");
        assert_eq!(consistency(&answer), (200, Some("consistent")));
        assert_eq!(answer.text(), "last");
        sleep(Duration::from_millis(100));
    }
    block_on(leaving.join_all()).remove(0).unwrap();
}

#[test]
fn a_write_from_before_a_crash_is_seen_after_the_restart() {
    let mut agents = cluster(3);
    let start = |seed: &Agent| {
        let flags = [&DEFAULTS[..], &["--join", &seed.gossip]].concat();
        Agent::start_on("writer", &flags, |network| network.node("writer").data_dir("data"))
    };
    agents.push(start(&agents[0]));
    agents[3].wait_until_ready();
    sleep(Duration::from_secs(5));

    agents[0].network().partition(["writer"]);
    write(&agents[3], "/v1/kv/k", "saved");
    agents[3].kill();
    sleep(Duration::from_millis(100));
    agents[0].network().heal();
    agents[3] = start(&agents[0]);

    assert_eq!(agents[1].get("/v1/kv/k?raw").status, 404);
    assert_eq!(agents[1].get("/v1/kv/k?raw&consistent").text(), "saved");
}

#[test]
fn a_member_of_the_previous_release_is_not_waited_for() {
    let agents = cluster(3);
    let builder = agents[0].network().node("old").config(Config::lan());
    let builder = builder.release_tag("0.9.0".to_owned()).join([agents[0].gossip.clone()]);
    let _old = block_on(builder.start()).unwrap();
    eventually("the old member", || agents[1].sees("old", "alive").then_some(()));
    agents[0].network().pause("old");

    write(&agents[2], "/v1/kv/k", "v");
    let began = Instant::now();
    let answer = agents[1].get("/v1/kv/k?raw&consistent");
    assert!(began.elapsed() < Config::lan().probe_timeout);
    assert_eq!((consistency(&answer), &*answer.text()), ((200, Some("stale")), "v"));
}

#[test]
fn a_live_member_that_cannot_be_asked_fails_the_read() {
    let agents = cluster(5);
    agents[0].network().cut_link("n1", "n2");
    let answer = agents[1].get("/v1/kv/k?consistent");
    assert_eq!(answer.status, 500);
    assert!(answer.text().contains("from 1 of the live members"), "{}", answer.text());
}

#[test]
fn the_half_without_the_seed_never_returns_old_data_after_a_partition() {
    let agents = cluster(6);
    write(&agents[0], "/v1/kv/k", "old");
    assert_eq!(agents[5].get("/v1/kv/k?raw&consistent").text(), "old");

    agents[0].network().partition(["n3", "n4", "n5"]);
    write(&agents[0], "/v1/kv/k", "new");
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(30) {
        let answer = agents[5].get("/v1/kv/k?raw&consistent");
        assert_eq!(answer.status, 500, "{} after {:?}", answer.text(), began.elapsed());
        sleep(Duration::from_millis(100));
    }
}
