//! Reproduces the published figures on failure detection, SWIM (2002) and Lifeguard (2017), with
//! fewer runs than the full reproduction.

use tidings_lab::paper::find;
use tidings_lab::report::table::Table;
use tidings_sim::work::Work;
use tidings_sweep::sized;

/// Runs a paper in its quick form and prints its rows.
fn reproduce(name: &str) -> Table {
    let paper = find(name).unwrap_or_else(|| panic!("{name} is listed"));
    let table = (paper.run)(&Work { thinning: sized(8, 1, 1), ..Work::quiet(1) });
    println!("{}", table.title);
    for row in &table.rows {
        let verdict = match row.pass() {
            Some(true) => "pass",
            Some(false) => "FAIL",
            None => "",
        };
        println!(
            "{:70} {:>10} {:10.4} ±{:.4} {:?} {verdict}",
            row.what,
            row.paper.map_or(String::new(), |p| format!("{p:.4}")),
            row.ours,
            row.se,
            row.bar
        );
    }
    table
}

#[test]
fn load_per_member_does_not_grow_with_the_group() {
    assert!(reproduce("swim-load").passed());
}

#[test]
fn a_dead_member_is_detected_within_the_predicted_time() {
    assert!(reproduce("swim-detection").passed());
}

#[test]
fn false_alarms_empty_a_group_that_cannot_refute() {
    assert!(reproduce("swim-figure4").passed());
}

#[test]
fn paused_members_make_no_false_accusations() {
    assert!(reproduce("lifeguard").passed());
}

#[test]
fn each_protection_is_worth_what_it_costs() {
    assert!(reproduce("false-alarms").passed());
}
