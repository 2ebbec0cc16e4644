//! Tests agents that restart with other seeds, and seeds that are load balancers.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::{fs, io, thread};

use tempfile::{NamedTempFile, TempDir};

use crate::support::{Agent, eventually, free_address, run, tidings_at_home};

const SECRET: &str = "00000000-0000-4000-8000-000000000001";

fn start_at(home: &TempDir, flags: &[&str]) -> Agent {
    Agent::start_by(tidings_at_home(home.path()), "trial", flags)
}

#[test]
fn the_keys_and_acls_of_a_trial_enter_a_cluster_only_by_a_deliberate_join() {
    let production = Agent::start("production", &[]);
    production.wait_until_ready();
    assert_eq!(production.put("/v1/kv/db/url", b"real").status, 200);

    let home = TempDir::new().unwrap();
    let tokens = NamedTempFile::new().unwrap();
    fs::write(&tokens, format!("management {SECRET}\n")).unwrap();
    let tokens = tokens.path().to_str().unwrap();
    let mut trial = start_at(&home, &["--acl-default-policy", "deny", "--http-tokens", tokens]);
    trial.wait_until_ready();
    assert_eq!(trial.put(&format!("/v1/kv/db/url?token={SECRET}"), b"trial").status, 200);
    let policy = trial.put(&format!("/v1/acl/policy?token={SECRET}"), br#"{"Name": "trial"}"#);
    assert_eq!(policy.status, 200, "{}", policy.text());

    for _ in 0..2 {
        trial.kill();
        trial = start_at(&home, &["--join", &production.gossip, "--acl-default-policy", "off"]);
        let status = eventually("the stranger is reported", || {
            let status = run(&["--http-addr", &trial.http, "status"]).stdout;
            Some(String::from_utf8(status).unwrap()).filter(|it| it.contains("not known to belong"))
        });
        let words = Vec::from_iter(status.split_whitespace()).join(" ");
        let join = format!("`tidings join {}`", production.gossip);
        for expected in
            [".local/state/tidings/tidings/trial", "empty the directory", &join, "stranger"]
        {
            assert!(words.contains(expected), "{expected}: {status}");
        }

        assert_eq!(trial.get("/readyz").status, 503);
        assert_eq!(production.get("/v1/kv/db/url?raw").text(), "real");
        assert_eq!(production.statuses().len(), 1);
    }

    assert!(run(&["--http-addr", &trial.http, "join", &production.gossip]).status.success());
    trial.wait_until_ready();
    assert_eq!(trial.statuses().len(), 2);
}

/// Gives each connection to the next backend in turn. It ends with the test program.
fn balancer(backends: Arc<Mutex<Vec<String>>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for (turn, client) in listener.incoming().flatten().enumerate().take(2000) {
            let backends = backends.lock().unwrap().clone();
            let Ok(server) = TcpStream::connect(&backends[turn % backends.len()]) else { continue };
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || {
                    // Either end may be killed, which the other then notices.
                    let _ = io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
    addr
}

#[test]
fn an_agent_whose_balancer_first_leads_back_to_itself_is_ready_only_with_the_data() {
    let member = Agent::start("member", &[]);
    member.wait_until_ready();
    assert_eq!(member.put("/v1/kv/key", b"value").status, 200);

    let own = free_address();
    let seed = balancer(Arc::new(Mutex::new(vec![own.clone(), member.gossip.clone()])));
    let new = Agent::start("new", &["--bind", &own, "--join", &seed]);
    new.wait_until_ready();
    assert_eq!(new.get("/v1/kv/key?raw").text(), "value");
}

#[test]
fn the_first_agent_behind_a_balancer_starts_a_cluster_and_keeps_asking() {
    let own = free_address();
    let backends = Arc::new(Mutex::new(vec![own.clone()]));
    let first = Agent::start("first", &["--bind", &own, "--join", &balancer(backends.clone())]);
    first.wait_until_ready();

    let member = Agent::start("member", &[]);
    backends.lock().unwrap().push(member.gossip.clone());
    eventually("the two have met", || (first.statuses().len() == 2).then_some(()));
}
