//! Runs the experiments on failure detection, from SWIM (2002) and Lifeguard (2017), in their quick
//! form.

use tidings_lab::paper::{PAPERS, find};
use tidings_lab::report::table::{Row, RowVerdict, Table};
use tidings_sim::work::Work;
use tidings_sweep::sized;

/// Runs a paper in its quick form and prints its rows.
fn reproduce(name: &str) -> Table {
    let paper = find(name).unwrap_or_else(|| panic!("{name} is listed"));
    let table = (paper.run)(&Work { thinning: sized(8, 1, 1), ..Work::quiet(1) });
    println!("{}", table.title);
    for row in &table.rows {
        println!("{:?} {row:?}", row.verdict());
    }
    table
}

/// The published pages have the names of all rows, and cost no run.
#[test]
fn the_finding_of_each_paper_quotes_rows_that_it_has() {
    for paper in PAPERS {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../bench/experiments");
        let page = std::fs::read_to_string(format!("{folder}/{}.md", paper.name)).unwrap();
        assert!(page.contains(&format!("What runs: {}\n", paper.what_runs)), "{}", paper.name);

        let names = page.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
        let rows = names.map(|name| Row::new(name, 0.1234, 0.0)).collect();
        let finding = paper.finding(&Table { rows, ..Table::default() }).expect(paper.name);

        assert!(finding.contains("0.123") && !finding.contains(['{', '}']), "{finding}");
        assert_eq!(paper.finding(&Table::default()), None, "a stopped run has found nothing");
    }
}

#[test]
fn load_per_member_does_not_grow_with_the_group() {
    let table = reproduce("swim-load");
    assert!(table.passed());

    let paper = |group: &str| {
        let row = table.rows.iter().find(|row| row.what.starts_with(group));
        row.expect("the group is measured").paper()
    };
    assert_eq!(paper("n=10:"), Some(4.0));
    assert_eq!(paper("n=1000:"), None, "the paper has measured no such group");
}

#[test]
fn a_dead_member_is_detected_within_the_predicted_time() {
    assert!(reproduce("swim-detection").passed());
}

#[test]
fn false_alarms_empty_a_group_that_cannot_refute() {
    let table = reproduce("swim-figure4");
    assert!(table.passed());

    let compared = table.rows.iter().filter(|row| row.paper().is_some());
    let verdicts: Vec<_> = compared.map(Row::verdict).collect();
    assert_eq!(verdicts, [Some(RowVerdict::Differs); 3]);
}

#[test]
#[ignore = "costly"]
fn paused_members_make_no_false_accusations() {
    assert!(reproduce("lifeguard").passed());
}

#[test]
#[ignore = "costly"]
fn loss_causes_few_failed_probes_and_no_false_death() {
    assert!(reproduce("false-alarms").passed());
}
