//! Tests the output of `tidings sim epidemic` and `tidings sim rumor` that scripts rely on.

use serde_json::Value;

use crate::sim_paper::sentences;
use crate::support::{one_line_failure, run};

/// The one line of JSON that a command prints.
fn json(command: &str, args: &[&str]) -> Value {
    let output = run(&[&["sim", command, "--json"], args].concat());
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(text.lines().count(), 1, "{text}");
    serde_json::from_str(&text).unwrap()
}

fn number(value: &Value, name: &str) -> f64 {
    value[name].as_f64().unwrap_or_else(|| panic!("{name} in {value}"))
}

#[test]
fn epidemic_json_matches_the_published_value_on_any_number_of_threads() {
    let flags = ["--mode", "push-pull", "--fanout", "3", "--nodes", "1000", "--runs", "200"];
    let seeded = [&flags[..], &["--loss", "0", "--seed", "7", "--jobs", "1"]].concat();
    let node = json("epidemic", &seeded);
    assert_eq!(node["level"], "node");
    let chain = json("epidemic", &[&seeded[..], &["--level", "chain"]].concat());
    assert_eq!(chain["level"], "chain");
    for found in [&node, &chain] {
        assert!((number(found, "mean") - 5.06).abs() < 0.1, "{found}");
        assert_eq!((number(found, "p50"), number(found, "p99")), (5.0, 6.0));
        assert!((number(found, "messages_per_node") - 16.3).abs() < 0.4);
        assert!(number(found, "p999") >= number(found, "p99") && number(found, "se") < 0.05);
        assert_eq!((&found["runs"], &found["curve"][0]), (&200.into(), &1.0.into()));
    }
    let threads = [&flags[..], &["--seed", "7", "--jobs", "3"]].concat();
    assert_eq!(json("epidemic", &threads), node);
    let other = [&flags[..], &["--seed", "8"]].concat();
    assert_ne!(json("epidemic", &other), node);
}

#[test]
fn a_hundred_million_nodes_and_the_baselines_can_be_simulated() {
    let great = json("epidemic", &["--nodes", "100000000", "--runs", "100"]);
    assert_eq!(great["level"], "chain");
    assert!((8.0..14.0).contains(&number(&great, "mean")), "{great}");
    let loose = json("epidemic", &["--timers", "jittered", "--runs", "100"]);
    assert!((number(&loose, "mean") - 2.04).abs() < 0.15, "{loose}");
    let flood = json("epidemic", &["--mode", "broadcast", "--runs", "1"]);
    assert_eq!((number(&flood, "mean"), number(&flood, "messages_per_node")), (1.0, 999.0));
    let turn = json("epidemic", &["--mode", "sequential", "--runs", "1"]);
    assert_eq!((number(&turn, "mean"), number(&turn, "messages_per_node")), (999.0, 0.999));
}

#[test]
fn rumor_json_matches_the_published_row() {
    let flags = ["--mode", "push", "--interest", "feedback", "--stop", "counter", "-k", "2"];
    let more = ["--nodes", "1000", "--runs", "300", "--seed", "3"];
    let found = json("rumor", &[&flags[..], &more].concat());
    for (name, published) in [("residue", 0.0368), ("traffic", 3.3), ("t_last", 16.96)] {
        let se = number(&found, &format!("{name}_se"));
        let off = (number(&found, name) - published) / se;
        assert!(se > 0.0 && off.abs() < 4.0, "{name}: {off} standard errors in {found}");
    }
    assert!(number(&found, "t_ave") < 11.0 && number(&found, "t_ave_se") > 0.0);
    let limited = json("rumor", &[&more[..], &["--connection-limit", "1", "-k", "2"]].concat());
    assert!(number(&limited, "residue") < 0.025, "{limited}");
    let least = json("rumor", &[&more[..], &["--mode", "push-pull", "--minimize"]].concat());
    assert_eq!((number(&least, "residue"), number(&least, "complete")), (0.0, 1.0));
}

#[test]
fn rumor_says_what_happened_in_plain_numbers() {
    let flags = ["sim", "rumor", "-k", "2", "--runs", "300"];
    let text = sentences(&flags);
    for part in
        ["cost 3.3 messages per node", "% of the 1,000 nodes", "in 0 of 300 runs", "A model"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains("MEAN"), "{text}");

    let detailed = sentences(&[&flags[..], &["--details"]].concat());
    assert!(detailed.contains("share of nodes that never receive it 0.03"), "{detailed}");
    assert!(!detailed.contains("e-") && !detailed.contains("site"), "{detailed}");
}

#[test]
fn epidemic_says_what_happened_and_draws_the_curve() {
    let flags = ["sim", "epidemic", "--nodes", "100", "--fanout", "99"];
    let text = sentences(&flags);
    assert!(text.starts_with("By push-pull with 99 peers"), "{text}");
    assert!(text.contains("reached 100 nodes after 1 round on") && text.contains("A model"));
    assert!(text.ends_with(&"#".repeat(40)) && !text.contains("P99"), "{text}");

    let detailed = sentences(&[&flags[..], &["--details"]].concat());
    assert!(detailed.contains("RUNS LEVEL 1.00 0.000"), "{detailed}");
}

#[test]
fn errors_name_the_invalid_argument() {
    let table: &[(&[&str], &[&str])] = &[
        (&["epidemic", "--loss", "1"], &["--loss", "'1'", "expected a share from 0 to 0.99"]),
        (&["epidemic", "--loss", "-0.1"], &["--loss", "'-0.1'", "expected a share"]),
        (&["epidemic", "--loss", "NaN"], &["--loss", "'NaN'", "expected a share"]),
        (&["epidemic", "--mode", "shout"], &["--mode", "'shout'", "expected push, pull, push-"]),
        (&["epidemic", "--fanout", "0"], &["--fanout", "0 is not in 1..=1000"]),
        (&["epidemic", "--nodes", "0"], &["--nodes", "0 is not in 1..="]),
        (&["epidemic", "--runs", "0"], &["--runs", "0 is not in 1..="]),
        (&["epidemic", "--timers", "atomic"], &["--timers", "synchronous or jittered"]),
        (&["epidemic", "--level", "node", "--nodes", "1000001"], &["--nodes 1000001: expected 1"]),
        (
            &["epidemic", "--timers", "jittered", "--nodes", "10000000"],
            &["--nodes 10000000: expected 1 to 1000000 with --timers jittered"],
        ),
        (
            &["epidemic", "--timers", "jittered", "--level", "chain"],
            &["--level chain: expected node or auto"],
        ),
        (&["rumor", "-k", "0"], &["'-k <K>'", "0 is not in 1..=1000"]),
        (&["rumor", "--nodes", "1"], &["--nodes", "1 is not in 2..=1000000"]),
        (&["rumor", "--mode", "both"], &["--mode", "'both'", "expected push, pull or push-pull"]),
        (&["rumor", "--interest", "some"], &["--interest", "'some'", "expected feedback or blind"]),
        (&["rumor", "--stop", "never"], &["--stop", "'never'", "expected counter or coin"]),
        (&["rumor", "--connection-limit", "0"], &["--connection-limit", "0 is not in 1.."]),
        (&["rumor", "--hunt", "2"], &["--connection-limit"]),
        (&["rumor", "--minimize"], &["--minimize: expected mode push-pull, interest feedback"]),
    ];
    for (args, expected) in table {
        let line = one_line_failure(&run(&[&["sim"], *args].concat()), 2);
        for part in *expected {
            assert!(line.contains(part), "{args:?}: {line}");
        }
    }
}
