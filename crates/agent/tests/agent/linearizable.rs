//! Tests that strong keys and locks stay linearizable while real agents fail.
//!
//! Clients read, write, compare and lock through three voters, a spare and a plain agent. Meanwhile
//! agents are killed, paused, cut off and wiped, and the voters change. Each fault comes once.
//! `SOAK=1` goes on for ten minutes with other faults each time, and writes enough for snapshots.
//! `SEED=n` chooses the faults.

mod clients;
mod cluster;
mod faults;
#[allow(dead_code, reason = "the seeded histories use more of it")]
#[path = "../../../tidings/tests/histories/model.rs"]
mod model;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tidings_sweep::{sized, soak};

use self::clients::Clients;
use self::cluster::Cluster;
use self::faults::{FAULTS, Fault};
use self::model::{Answer, Event};
use crate::network::in_a_network;
use crate::support::{Dice, random_seed, say};

const SOAK: Duration = Duration::from_secs(600);
/// For the requests of one group.
const CHECK_TIME_MAX: Duration = Duration::from_secs(120);

#[test]
#[ignore = "costly"]
fn strong_requests_are_linearizable_and_tokens_rise_whatever_fails() {
    in_a_network(|| {
        let is_soak = soak();
        let seed = match std::env::var("SEED") {
            Ok(text) => text.parse().expect("SEED is a number below 2^64"),
            Err(_) if is_soak => random_seed(),
            Err(_) => 1,
        };
        let mut cluster = Cluster::found();
        say(&format!("linearizable: SEED={seed}; logs: {}", cluster.home().display()));
        let clients = Clients::new(seed);
        let faults = clients.during(is_soak, || disturb(&mut cluster, &clients, seed, is_soak));
        let history = clients.finish();
        let (status, installed) = (cluster.settle(), cluster.snapshots_installed);
        cluster.stop();
        if let Err(violation) = model::check(&history, CHECK_TIME_MAX) {
            panic!("SEED={seed}: {violation}");
        }
        let (requests, tokens) = (summary(&history), clients.tokens());
        say(&format!(
            "linearizable: {requests}; {tokens} rising tokens; faults: {faults:?}; term {}; \
             {installed} wiped voters got a snapshot",
            status["term"]
        ));
        assert!(tokens > 0, "nobody has acquired a lock");
        assert!(!is_soak || installed > 0, "no voter has caught up from a snapshot");
        cluster.remove();
    });
}

/// Goes through all faults in a random order, or three in a quick run, and returns how often each came.
fn disturb(
    cluster: &mut Cluster,
    clients: &Clients,
    seed: u64,
    is_soak: bool,
) -> BTreeMap<Fault, usize> {
    let (began, mut dice, mut counts) = (Instant::now(), Dice::new(seed), BTreeMap::new());
    loop {
        let mut left = FAULTS.to_vec();
        for _ in 0..sized(3, FAULTS.len(), FAULTS.len()) {
            clients.wait_for_writes();
            let fault = left.swap_remove(dice.below(left.len()));
            let lasts = dice.millis(200, if is_soak { 6000 } else { 600 });
            fault.strike(cluster, clients, &mut dice, lasts);
            *counts.entry(fault).or_default() += 1;
        }
        clients.wait_for_writes();
        if !is_soak || began.elapsed() >= SOAK {
            return counts;
        }
        let (seconds, faults) = (began.elapsed().as_secs(), counts.values().sum::<usize>());
        say(&format!("linearizable: {seconds} of {} s, {faults} faults", SOAK.as_secs()));
    }
}

fn summary(history: &[Event]) -> String {
    let unknown = history.iter().filter(|event| event.answer == Answer::Unknown).count();
    format!("{} requests, {unknown} with an unknown outcome", history.len())
}
