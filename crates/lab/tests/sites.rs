//! The two parts of a large federation under churn: its sites, and the pool of their gateways.
//!
//! With `SOAK=1`, they stand for 100,000 members, and the larger pool for a million.

use tidings_lab::scenario;
use tidings_sim::work::Work;
use tidings_sweep::soak;

/// Nodes are killed at this rate, and return after `down` seconds. 1 % of all packets are lost.
fn churn(nodes: &str, latency: &str, (rate, down): (f64, u32), seed: u64) {
    let text = format!(
        r#"{nodes}
        duration = "{}s"
        checks = false
        network = {{ loss = 0.01, unreachable = false, latency = {{ uniform = {latency} }} }}
        at = [{{ t = "1s", churn = "all", rate = {rate}, down = "{down}s", for = "{}s" }}]"#,
        2 * down,
        down / 2
    );
    let scenario = scenario::read("sites.toml", &text, &|_| Err("it names no file".to_owned()));
    let scenario = scenario.unwrap_or_else(|refusal| panic!("{refusal}"));
    let summary = scenario::run(&scenario, seed, &Work::quiet(1), &mut |_| {}).summary;
    println!("{} nodes, seed {seed}: {:?} {:?}", summary.nodes, summary.detection, summary.traffic);
    assert_eq!(summary.false_deaths, 0, "seed {seed}");
    assert_eq!(summary.alive_at_end, (summary.nodes, summary.nodes), "seed {seed}");
}

#[test]
fn churn_in_a_site_causes_no_false_verdict() {
    let (members, runs) = if soak() { (1000, 100) } else { (50, 1) };
    for seed in 0..runs {
        churn(&format!("nodes = {members}"), r#"["200us", "800us"]"#, (0.5, 30), seed);
    }
}

#[test]
fn churn_in_the_pool_causes_no_false_verdict() {
    for &sites in if soak() { &[100, 1000][..] } else { &[10] } {
        let site = |n| format!("{{ name = 's{n}-', count = 3, tags = {{ zone = 's{n}' }} }},");
        let gateways = String::from_iter((0..sites).map(site));
        let nodes = format!("profile = 'wan'\ndurable = true\nnodes = [{gateways}]");
        churn(&nodes, r#"["20ms", "150ms"]"#, (0.1, 200), 1);
    }
}
