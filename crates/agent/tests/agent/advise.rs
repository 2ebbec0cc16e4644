//! Tests `tidings advise`: it recommends settings with reasons, and refuses requirements that
//! gossip cannot meet.

use serde_json::Value;

use crate::support::{one_line_failure, run};

fn advise(flags: &[&str]) -> Value {
    let output = run(&[&["advise", "--json"], flags].concat());
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).expect("JSON is UTF-8");
    assert_eq!(text.lines().count(), 1, "{text}");
    serde_json::from_str(&text).expect("one object")
}

#[test]
fn gossip_advice_includes_a_profile_and_spread_times() {
    let advice = advise(&["--need", "membership", "--need", "config", "--nodes", "50"]);
    assert_eq!((&advice["recommendation"], &advice["profile"]), (&"gossip".into(), &"lan".into()));
    let p99 = |advice: &Value| advice["plan"]["seconds_p99"].as_f64().unwrap();
    assert!((0.001..0.003).contains(&p99(&advice)), "three hops along the tree: {advice}");
    let members = advise(&["--need", "membership", "--nodes", "50"]);
    assert!((0.15..0.25).contains(&p99(&members)), "gossip waits for a tick: {members}");
    for need in advice["needs"].as_array().unwrap() {
        assert_eq!((&need["use"], &need["refused_by_gossip"]), (&"gossip".into(), &false.into()));
        assert!(need["why"].as_str().unwrap().len() > 30 && need["see"].is_string());
    }
    let quick = advise(&["--need", "membership", "--nodes", "50", "--staleness", "150ms"]);
    assert_eq!(quick["profile"], "local", "where lan is too slow: {quick}");
    let fresh = advise(&["--need", "flags", "--nodes", "50", "--staleness", "10ms"]);
    assert_eq!(fresh["profile"], "lan", "the tree waits for no tick: {fresh}");
    let far = advise(&["--need", "flags", "--rtt", "80ms"]);
    assert_eq!(far["profile"], "wan");
    let never = advise(&["--need", "flags", "--staleness", "10ms", "--rtt", "80ms"]);
    assert_eq!((&never["recommendation"], &never["profile"]), (&"neither".into(), &Value::Null));
    let great = advise(&["--need", "membership", "--nodes", "1000000"]);
    assert!(great["plan"]["seconds_p99"].as_f64().unwrap() > 1.0, "{great}");
    let great = advise(&["--need", "flags", "--nodes", "1000000"]);
    assert!((0.004..0.006).contains(&p99(&great)), "eight hops: {great}");
}

#[test]
fn what_needs_consensus_is_refused_with_a_reason() {
    for need in ["locks", "leader-election", "transactions", "ordered-log", "compare-and-set"] {
        let advice = advise(&["--need", need]);
        assert_eq!(advice["recommendation"], "consensus", "{need}");
        assert_eq!(advice["needs"][0]["refused_by_gossip"], true);
        assert_eq!((&advice["plan"], &advice["profile"]), (&Value::Null, &Value::Null));
    }
    let both = advise(&["--need", "membership,leader-election"]);
    assert_eq!(both["recommendation"], "both");
    let one_copy = advise(&["--need", "config", "--consistency", "linearizable"]);
    assert_eq!(one_copy["recommendation"], "consensus");
}

#[test]
fn hard_deadlines_and_malicious_members_rule_out_gossip_and_consensus() {
    let hard = advise(&["--need", "config", "--deadline", "hard"]);
    assert_eq!(hard["recommendation"], "neither");
    assert!(hard["needs"][0]["why"].as_str().unwrap().contains("neither promises a time"));
    let liars = advise(&["--need", "membership", "--untrusted-members"]);
    assert_eq!(liars["recommendation"], "neither");
    let alone = advise(&["--need", "locks", "--coordinator-acceptable=no"]);
    assert_eq!(alone["recommendation"], "neither");
}

/// The pages that advice points to are there.
#[test]
fn text_output_gives_reasons_and_links_to_pages() {
    let needs = "membership,failure-detection,config,flags,events,locks";
    let output = run(&["advise", "--need", needs]);
    let text = String::from_utf8(output.stdout).unwrap();
    for part in [
        "Recommendation: both together",
        "gossip cannot provide this",
        "in 999 of 1,000",
        "both together: consensus decides",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let pages: Vec<&str> = text.lines().filter_map(|l| l.trim().strip_prefix("see ")).collect();
    assert_eq!(pages.len(), 6);
    for page in pages {
        assert!(root.join(page).exists(), "{page}");
    }
}

#[test]
fn without_a_terminal_nothing_is_asked() {
    let line = one_line_failure(&run(&["advise"]), 2);
    assert!(
        line.contains("--need: expected one or more of membership, failure-detection"),
        "{line}"
    );
    let line = one_line_failure(&run(&["advise", "--need", "telepathy"]), 2);
    assert!(line.contains("'telepathy' for '--need <NEED>'"), "{line}");
    let line = one_line_failure(&run(&["advise", "--need", "locks", "--nodes", "0"]), 2);
    assert!(line.contains("'0' for '--nodes <N>'"), "{line}");
}

fn text(arguments: &[&str]) -> String {
    let output = run(arguments);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_suggested_plan_works_for_any_size() {
    for (need, nodes) in
        [("config", "1"), ("membership", "20"), ("config", "50000"), ("membership", "50000")]
    {
        let advice = text(&["advise", "--need", need, "--nodes", nodes]);
        let (_, command) = advice.rsplit_once(": tidings ").expect("a command");
        let plan = text(&Vec::from_iter(command.split_whitespace()));
        assert!(plan.contains("p99") && !(advice + &plan).contains("1 nodes"), "{plan}");
    }
}

#[test]
fn membership_that_is_later_than_wished_is_pointed_out() {
    for (needs, most, is_missed) in [
        ("membership", "50ms", true),
        ("membership,config", "50ms", true),
        ("membership", "1s", false),
        ("config", "50ms", false),
    ] {
        let advice = text(&["advise", "--need", needs, "--nodes", "50", "--staleness", most]);
        assert_eq!(advice.contains(&format!("miss the {most}")), is_missed, "{advice}");
    }
}

#[test]
fn data_that_outgrows_memory_leads_to_the_store_unless_a_requirement_rules_it_out() {
    for (flags, expected) in [
        ("large-data", "store"),
        ("user-sessions,locks", "several"),
        ("user-sessions --consistency linearizable", "store"),
        ("large-data --consistency linearizable --partition-behaviour available", "neither"),
        ("large-data --coordinator-acceptable=no", "neither"),
    ] {
        let advice = advise(&Vec::from_iter(["--need"].into_iter().chain(flags.split(' '))));
        assert_eq!(advice["recommendation"], expected, "{flags}");
        let has_steps = advice["reasons"].to_string().contains("tidings ring commit");
        assert_eq!(has_steps, ["store", "several"].contains(&expected), "{flags}");
    }
}

#[test]
fn the_advice_for_a_huge_cluster_names_the_limit_and_sites() {
    let reasons =
        |nodes| advise(&["--need", "membership", "--nodes", nodes])["reasons"].to_string();
    let huge = reasons("1000000");
    assert!(huge.contains("100000 members") && huge.contains("sites"), "{huge}");
    assert!(!reasons("50").contains("sites"));
}

#[test]
fn the_costs_of_services_follow_the_measurements_with_signatures() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../bench/fleet/results.md");
    let page = std::fs::read_to_string(path).unwrap();
    let advice = text(&["advise", "--need", "discovery", "--nodes", "200"]);

    let instances = 200.0 * number_after(&advice, "`tidings setup` and");
    let memory_mb = instances * number_after(&page, "| kB on any other agent |") / 1000.0;
    let change_kb = 200.0 * number_after(&page, "| bytes for each change and member |") / 1000.0;
    for (words, measured) in [("each node, allow", memory_mb), ("sends about", change_kb)] {
        let ratio = number_after(&advice, words) / measured;
        assert!((0.75..1.33).contains(&ratio), "expected \"{words} {measured}\": {advice}");
    }

    for flags in ["config", "discovery --deadline hard"] {
        let advice = advise(&Vec::from_iter(["--need"].into_iter().chain(flags.split(' '))));
        assert!(!advice["reasons"].to_string().contains("services:"), "{advice}");
    }
}

fn number_after(text: &str, words: &str) -> f64 {
    let (_, rest) = text.split_once(words).expect(words);
    rest.split_whitespace().next().unwrap().replace(',', "").parse().expect(words)
}
