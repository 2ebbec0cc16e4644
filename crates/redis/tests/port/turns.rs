//! Scripts take their turn, and the commands of a pipeline run together. Time is virtual.

use std::time::Duration;

use crate::support::{Agent, Client, Instant, cluster, sleep};

const COUNT: &str = r#"EVAL "return redis.call('hincrby', KEYS[1], 'own', 1)" 1"#;

fn slow_cluster() -> [Agent; 4] {
    let agents = cluster();
    agents[0].network().set_delay(Duration::from_millis(1)..=Duration::from_millis(3));
    agents
}

/// Sends these lines for each of 100 keys at once.
fn time_of(client: &mut Client, prefix: usize, lines: &str) -> Duration {
    let began = Instant::now();
    let all =
        Vec::from_iter((0..100).map(|number| lines.replace('@', &format!("{prefix}:{number}"))));
    client.check(&all.join("\n"));
    began.elapsed()
}

#[test]
fn a_script_ends_within_a_second_beside_two_writers_of_its_key() {
    let agents = slow_cluster();
    let mut writers = [&agents[0], &agents[1]].map(Agent::connect);
    for writer in &mut writers {
        // The `SELECT` keeps the writes from going together.
        writer.send("HINCRBY k hits 1\r\nSELECT 0\r\n".repeat(300));
    }
    sleep(Duration::from_millis(100));

    let client = &mut agents[3].connect();
    let began = Instant::now();
    (1..=3).for_each(|count| client.check(&format!("{COUNT} k -> :{count}")));
    client.check(
        r#"EVAL "return redis.call('incr', '{k}' .. redis.call('hget', 'k', 'hits'))" 1 k -> :1"#,
    );
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    assert_ne!(client.ask("HGET k hits"), "600", "the writers have ended too early");
    client.wait_for("HGET k hits", "600");
}

#[test]
fn scripts_transactions_and_pairs_take_few_more_rounds_than_single_commands() {
    let agents = slow_cluster();
    let client = &mut agents[3].connect();
    let single = time_of(client, 0, "INCR @ -> :1");

    for (lines, prefix) in [
        &format!("{COUNT} @ -> :1"),
        &format!("{COUNT} {{one}}@ -> :1"),
        "HSET @ a 1 -> :1\nEXPIRE @ 60 -> :1",
        "INCR @ -> :1\nTTL @ -> :-1",
        "MULTI -> +OK\nINCR @ -> +QUEUED\nEXEC -> *[:1]",
    ]
    .into_iter()
    .zip(1..)
    {
        let time = time_of(client, prefix, lines);
        assert!(time <= 4 * single, "{lines}: {time:?}, and INCR {single:?}");
    }

    let mixed = format!("HSET @ own 5 -> :1\n{COUNT} @ -> :6\n{COUNT} @ -> :7\nHGET @ own -> 7");
    time_of(client, 9, &mixed);
}

#[test]
fn subscribers_are_not_counted_while_a_live_agent_is_silent() {
    let agents = cluster();
    let [mut asking, mut holder] = [&agents[0], &agents[3]].map(Agent::connect);
    holder.check("SUBSCRIBE lock -> *[subscribe lock :1]");
    asking.wait_for("PUBSUB NUMSUB lock", "*[lock :1]");

    agents[0].network().partition(["outsider"]);
    asking.check("PUBSUB NUMSUB lock -> -TRYAGAIN");
    asking.wait_for("PUBSUB NUMSUB lock", "*[lock :0]");
}
