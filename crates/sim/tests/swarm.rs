//! Runs random scenarios, and all seeds that failed in the past.
//!
//! A failure prints a command that replays it: `SEED=n GENERATION=g cargo test -p tidings-sim
//! --test sim -- --exact swarm::replay --nocapture` shows the run with its options and events.
//! `TEXT=1` adds every input and output. `SHRINK=300` shows the smallest failing scenario found in 300
//! attempts instead. `SEEDS=n` sets the number of random scenarios.

use tidings_sim::setup::soak;
use tidings_sim::swarm::{
    BatchResults, DEFAULT_GENERATION, NO_RULE, Options, run, run_seeds, shrink,
};
use tidings_sim::trace::Text;
use tidings_sim::work::Work;

/// Seeds that failed in the past, each with its generation and what was wrong.
const SEEDS_THAT_FAILED: &[(u32, &[u64], &str)] = &[
    (1, &[1, 6, 27, 38], "a new life in a name conflict with its former self"),
    (1, &[2933], "an older remote write overwrote a newer own one on disk"),
    (1, &[4320], "a node in bad local health hardly ever contacted seeds"),
    (1, &[1285], "an old identity was listed by one node and retired by the others"),
    (1, &[3655, 7924], "a durable node forgot its seeds while it started"),
    (2, &[556], "a verdict at a higher incarnation was ignored during a sync"),
    (2, &[1880], "six accusers were needed, but never suspected the member at the same time"),
    (2, &[12841], "a write got a lower timestamp than one that waited for the disk"),
    (2, &[247], "no fingerprint covered a delete after a gap"),
    (2, &[3567], "a node lost its name while the others converged"),
    (3, &[769], "each of two nodes waited for the other to sync by version vectors"),
    (2, &[467, 690], "gossip to a peer that refused it was repeated at once, forever"),
    (2, &[7101], "part of a group arrived alone by a sync and waited for a delete"),
    (2, &[122], "a sync of equal trees did not continue with the version vectors"),
    (2, &[246, 293, 545, 591, 786, 820], "both sides of a long partition collected tombstones"),
    (
        2,
        &[1117, 2334, 2411, 2498, 2578, 2674],
        "both sides of a long partition collected tombstones",
    ),
    (2, &[3598, 4186, 4259, 5189, 5313], "both sides of a long partition collected tombstones"),
    (
        2,
        &[2752, 3319, 9686],
        "an event was delivered twice after its sender was dropped; an old delete came late",
    ),
    (3, &[3319], "a writer that came back during a garbage collection was dropped"),
    (3, &[5231, 7692], "a lone node that was told to join a dead address ignored its seeds"),
    (3, &[5847], "a peer with a closed port was replaced by itself, again and again"),
    (3, &[9338], "join requests timed out on a network that was slow, but fit the probe period"),
    (3, &[5065], "rule 8 expected a probe although the only peer had the node's own address"),
    (3, &[3449, 11801], "a paused sender was garbage-collected, returned, and repeated its events"),
    (3, &[11794], "a simulated node lost its seeds with its identity, unlike a real one"),
    (3, &[2021], "the scenario counted on the seeds of a process that had ended"),
    (3, &[469], "a node over its byte budget ignored requests"),
    (4, &[128, 2566], "a node on an old copy of its disk was ready before it had a new identity"),
    (4, &[625], "a member that stopped as its partition ended handed its writes to no other"),
    (
        4,
        &[27, 46, 265],
        "writes that waited for the disk did not count towards the limit on entries",
    ),
    (4, &[188, 1342, 2592], "a full member resynced again and again after an absence"),
    (4, &[1335, 3532], "a member that had never written could not delete at the limit on writers"),
    (
        4,
        &[1565, 3759, 4213, 4415, 4583, 5878],
        "a full member never confirmed a garbage collection",
    ),
    (
        4,
        &[92, 1054, 1962],
        "a node declared a reachable member failed because others had retired it",
    ),
    (4, &[2183], "silence at an earlier address of a member counted against it"),
    (4, &[2, 5], "a member did not read on a stream that others considered it failed"),
    (4, &[4426], "writes that waited for the disk did not count towards the limit on keyspaces"),
    (4, &[516], "the last node waited for seeds that were gone"),
    (4, &[3346], "a node paused syncs with a peer that lacked something"),
    (4, &[792, 1131, 1406, 2854], "a copied directory was used under the identity of the original"),
    (4, &[19034, 19211], "rule 14 did not wait while a full member read large values slowly"),
    (4, &[19867], "rule 3 expected a delete to win against a later value that it had not seen"),
    (4, &[19955], "rule 13 ignored the member from which the node had taken the state"),
    (4, &[19137], "a node left its sync to busy peers, and lost its turn each time"),
    (4, &[21414, 21493], "rule 16 expected a process that was refused to know the members"),
    (4, &[21051], "a member that had never written could not delete a counter at the limit"),
    (4, &[17140], "the disk kept only one of two concurrent changes of a value that merges"),
    (4, &[21637], "a value from which a resync had removed a part was ignored as a duplicate"),
    (4, &[22838], "a node without peers piggybacked its backlog on pings to failed members"),
    (4, &[25409], "two nodes pinged each other in step, and each delegated the sync to the other"),
    (4, &[27268], "rule 3 expected a delete to win against a counter that it had not seen"),
    (4, &[10317], "a large queue became empty while a packet was filled"),
    (5, &[15], "pings with piggybacked updates were throttled"),
    (5, &[975], "writes that waited for the disk were acknowledged, but not handed over"),
    (5, &[715], "nodes kept gossiping a backlog for minutes after they had converged"),
];

fn asked(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|s| s.parse().ok())
}

fn run_and_check(generation: u32, seeds: std::ops::Range<u64>) -> BatchResults {
    let work = Work::quiet(0);
    let results =
        run_seeds(&work, generation, seeds, Text::Off, &|violation| eprintln!("{violation}"));
    let rules = results.by_rule();
    assert!(rules.is_empty(), "broken in {} scenarios: {rules:?}, see above", results.run);
    results
}

#[test]
fn random_scenarios_break_no_rule_and_become_equal_within_the_bound() {
    let seeds = asked("SEEDS").unwrap_or(if soak() { 20_000 } else { 500 });
    let results = run_and_check(DEFAULT_GENERATION, 0..seeds);
    let (served, stale) = (results.served, results.stale);
    println!("{served} acts of clients with sessions served, {stale} refused as stale");
    assert!(served > seeds && stale > seeds / 10, "{served} served, {stale} stale");
}

#[test]
fn seeds_of_the_first_generation_hold() {
    run_and_check(1, 0..if soak() { 20_000 } else { 100 });
}

/// `FROM=n` and `SEEDS=n` select the seeds.
#[test]
fn processes_start_and_stop_without_harm() {
    let from = asked("FROM").unwrap_or(0);
    run_and_check(4, from..from + asked("SEEDS").unwrap_or(if soak() { 20_000 } else { 400 }));
}

#[test]
fn nodes_throttle_each_other_without_harm() {
    run_and_check(5, 0..if soak() { 3000 } else { 10 });
}

#[test]
fn seeds_that_failed_once_do_not_fail_again() {
    for &(generation, seeds, fix) in SEEDS_THAT_FAILED {
        for &seed in seeds {
            if let Err(violation) = run(generation, seed, Text::Off) {
                panic!("{fix}: {violation}");
            }
        }
    }
}

#[test]
fn replay() {
    let Some(seed) = asked("SEED") else { return };
    let generation = asked("GENERATION").unwrap_or(DEFAULT_GENERATION.into()) as u32;
    let text = if std::env::var_os("TEXT").is_some() { Text::All } else { Text::Events };
    println!("{:#?}", Options::draw(generation, seed));
    match run(generation, seed, text) {
        Ok(passed) => println!("seed {seed} breaks no rule: {passed:?}"),
        Err(violation) => {
            if let Some(tries) = asked("SHRINK") {
                let smaller = shrink(&violation, tries as usize, NO_RULE, &|| false);
                println!("{}# {}", smaller.scenario.to_text(), smaller.rule);
            } else {
                println!("{}", violation.lines.join("\n"));
            }
            panic!("{violation}");
        }
    }
}

/// Rule 9 for scenarios with all kinds of faults and any number of threads.
#[test]
fn a_scenario_has_one_trace_on_any_number_of_threads() {
    let seeds: Vec<u64> = (0..12).collect();
    let traces = |jobs| {
        let work = Work { jobs, ..Work::quiet(0) };
        work.map("traces", &seeds, |&seed| run(2, seed, Text::Off).map(|p| p.trace).ok())
    };
    assert_eq!(traces(1), traces(5));
}
