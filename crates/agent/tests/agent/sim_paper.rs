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

#[test]
fn without_a_name_all_are_listed() {
    let list = printed(&["sim", "paper"]);
    for paper in PAPERS {
        let line = list.lines().find(|l| l.starts_with(paper.name)).expect(paper.name);
        assert!(line.contains(paper.about), "{line}");
    }
    let list = printed(&["sim", "question"]);
    for question in QUESTIONS {
        assert!(list.contains(question.asked), "{}", question.number);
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
    let text = printed(&["sim", "paper", "swim-figure4", "--quick"]);

    let basic = text.lines().find(|line| line.starts_with("Basic:")).expect("a row");
    assert!(basic.contains("text on Figure 4; accepted: our simulation"), "{basic}");
    assert!(basic.ends_with("differs"), "{basic}");
    assert!(text.contains("printed in a paper: 3 differ\n"), "{text}");
    assert!(text.contains("PASS: 2 of 5 checked rows pass, and 3 differ from the paper"), "{text}");
}
