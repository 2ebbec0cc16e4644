//! How commands are counted and timed.

use std::time::Duration;

use crate::support::{Agent, cluster, lone_store, path, private_file, sleep};

/// The quotes of the labels are left out.
#[track_caller]
fn expect(agent: &Agent, samples: &[&str]) {
    let mut page = String::new();
    agent.traffic.write(&mut page).unwrap();

    let page = page.replace('"', "");
    for sample in samples {
        assert!(page.contains(&format!("tidings_redis_{sample}\n")), "{sample} in {page}");
    }
}

#[test]
fn each_command_counts_once_and_clients_choose_no_label() {
    let agent = lone_store(&[]);
    let mut client = agent.connect();
    client.check(
        "SADD s a -> :1
        STRLEN s -> -WRONGTYPE
        strlen k -> :0
        STRLEN -> -ERR
        a-password -> -ERR
        another -> -ERR
        MULTI -> +OK
        INCR n -> +QUEUED",
    );
    client.ask("EXEC");
    client.ask("EVAL error({err='MINE'}) 1 k");
    client.ask("EVAL redis.call('get','s') 1 s");
    client.ask("EVAL error({err='UNCERTAIN'}) 1 k");

    expect(
        &agent,
        &[
            "requests_total{command=STRLEN} 3",
            "request_duration_seconds_count{command=STRLEN} 3",
            "errors_total{command=STRLEN,code=WRONGTYPE} 1",
            "errors_total{command=STRLEN,code=ERR} 1",
            "requests_total{command=other} 2",
            "errors_total{command=other,code=ERR} 2",
            "requests_total{command=INCR} 1",
            "request_duration_seconds_count{command=INCR} 0",
            "request_duration_seconds_count{command=EXEC} 1",
            "request_duration_seconds_count{command=EVAL} 3",
            "errors_total{command=EVAL,code=other} 2",
            "errors_total{command=EVAL,code=WRONGTYPE} 1",
        ],
    );
}

#[test]
fn a_command_without_a_login_counts() {
    let users = private_file("user app on >a-long-enough-password ~* +@all\n");
    let agent = Agent::start("a", &["--redis", "127.0.0.1:6379", "--redis-users", path(&users)]);
    agent.connect().check("GET k -> -NOAUTH");
    expect(&agent, &["requests_total{command=GET} 1", "errors_total{command=GET,code=NOAUTH} 1"]);
}

#[test]
fn the_wait_for_the_owners_is_timed_but_not_that_for_the_client() {
    let [a, _b, _c, outsider] = cluster();
    let mut client = outsider.connect();
    client.check("ECHO -> -ERR");
    sleep(Duration::from_secs(2));
    client.check("ECHO -> -ERR");

    for owner in ["a", "b", "c"] {
        a.network().pause(owner);
    }
    client.check("STRLEN k -> -");

    expect(
        &outsider,
        &[
            "request_duration_seconds_sum{command=ECHO} 0.0",
            "request_duration_seconds_bucket{command=STRLEN,le=0.1} 0",
            "request_duration_seconds_count{command=STRLEN} 1",
        ],
    );
}
