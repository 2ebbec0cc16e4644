//! Tests the output of `tidings sim paper` and `tidings sim question` that scripts rely on.

use serde_json::Value;
use tidings_lab::paper::PAPERS;
use tidings_lab::question::QUESTIONS;

use crate::support::{one_line_failure, run, tidings};

fn printed(args: &[&str]) -> String {
    let output = run(args);
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// The output of a command on one line, after a check that it is wrapped and says what runs.
pub(crate) fn sentences(args: &[&str]) -> String {
    let text = printed(args);
    assert!(text.contains("\n\nWhat runs: "), "{text}");

    let has_tables = args.contains(&"--details");
    assert!(has_tables || text.lines().all(|line| line.chars().count() <= 100), "{text}");
    unwrapped(&text)
}

fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_question_prints_the_text_of_its_page_and_its_checks_on_request() {
    let page = include_str!("../../../../bench/experiments/twenty-questions.md");
    let (_, section) = page.split_once("\n## 20. ").expect("the last question");
    let (section, _) = section.split_once("```").expect("its command");

    let text = sentences(&["sim", "question", "20"]);
    assert!(text.starts_with(&format!("20. {}", unwrapped(&section.replace('*', "")))), "{text}");
    assert!(text.contains("What runs: A model") && text.contains("passed all 12 checks"), "{text}");
    assert!(!text.contains("PASS"), "{text}");

    let detailed = sentences(&["sim", "question", "20", "--details"]);
    assert!(detailed.contains("R 2, W 2: share of reads that are stale 0 = 0"), "{detailed}");
    assert!(detailed.ends_with("PASS: 12 of 12 checked rows pass"), "{detailed}");
}

#[test]
fn a_paper_begins_with_what_its_run_has_found() {
    let text = sentences(&["sim", "paper", "announced", "--quick"]);

    assert!(
        text.starts_with("Among 1,000 nodes, an update that was sent at once cost 5.29 copies")
    );
    assert!(text.contains("What runs: A model") && !text.contains("PASS"), "{text}");
}

#[test]
fn without_a_name_all_are_listed() {
    let list = printed(&["sim", "paper"]);
    for paper in PAPERS {
        let line = list.lines().find(|l| l.starts_with(paper.name)).expect(paper.name);
        assert!(line.contains(paper.about), "{line}");
    }
    let list = unwrapped(&printed(&["sim", "question"]));
    for question in QUESTIONS {
        assert!(list.contains(question.text().asked), "{}", question.number);
    }
}

#[test]
fn an_unknown_name_is_a_usage_error_that_lists_valid_names() {
    let line = one_line_failure(&run(&["sim", "paper", "nope"]), 2);
    assert!(line.contains(r#"paper "nope": expected all or one of"#), "{line}");
    assert!(PAPERS.iter().all(|p| line.contains(p.name)), "{line}");
    for bad in ["0", "21", "seven", "-1"] {
        let line = one_line_failure(&run(&["sim", "question", "--", bad]), 2);
        assert!(line.contains(&format!("question {bad:?}: expected all or a number")), "{line}");
    }
    let args = ["sim", "results", "--out", "x", "--only", "nope"];
    assert!(one_line_failure(&run(&args), 2).contains(r#"--only "nope": expected one of"#));
}

#[test]
fn a_paper_prints_its_rows_and_result_and_writes_its_charts() {
    let dir = tempfile::tempdir().unwrap();
    let charts = dir.path().join("charts");
    let args = ["sim", "paper", "median-counter", "--quick", "--json", "--charts"];
    let text = printed(&[&args[..], &[charts.to_str().unwrap()]].concat());
    let lines: Vec<Value> =
        text.lines().map(|l| serde_json::from_str(l).expect("JSON on one line")).collect();
    let (last, rows) = lines.split_last().expect("lines");
    for row in rows {
        assert!(row["what"].is_string() && row["ours"].is_number() && row["se"].is_number());
        assert!(["PASS", "FAIL"].iter().any(|v| row["verdict"] == *v) || row["verdict"].is_null());
        assert!(row["paper"].is_null() && row["reference"].is_number(), "{row}");
        assert_eq!(row["origin"], "own_simulation");
    }
    assert_eq!(last["summary"]["rows"], rows.len());
    assert_eq!(last["summary"]["verdict"], "PASS");
    assert!(last["summary"]["what_runs"].as_str().unwrap().starts_with("A model"), "{last}");
    for chart in last["summary"]["charts"].as_array().expect("a list") {
        let svg = std::fs::read_to_string(chart.as_str().unwrap()).unwrap();
        assert!(svg.starts_with("<svg ") && svg.ends_with("</svg>\n"));
    }
    let elsewhere = tempfile::tempdir().unwrap();
    let bare = tidings().args(&args[..5]).current_dir(&elsewhere).output().unwrap();
    assert!(bare.status.success(), "{bare:?}");
    let left = std::fs::read_dir(&elsewhere).unwrap().count();
    assert_eq!(left, 0, "nobody asked for charts");
    let again = printed(&[&args[..], &[charts.to_str().unwrap(), "--jobs", "1"]].concat());
    assert_eq!(text, again, "the number of threads changes nothing");
}

#[test]
fn rows_that_differ_from_the_paper_do_not_fail_the_command() {
    let text = printed(&["sim", "paper", "swim-figure4", "--quick", "--details"]);
    assert!(text.contains("failed no check, but differs from the paper in 3 of 5."), "{text}");

    let basic = text.lines().find(|line| line.starts_with("Basic:")).expect("a row");
    assert!(basic.contains("text on Figure 4; accepted: our simulation"), "{basic}");
    assert!(basic.ends_with("differs"), "{basic}");
    assert!(text.contains("printed in a paper: 3 differ\n"), "{text}");
    assert!(text.contains("PASS: 2 of 5 checked rows pass, and 3 differ from the paper"), "{text}");
}
