//! The error rate of phi thresholds under loss. SOAK=1 runs the whole table.

use tidings_lab::paper::find;
use tidings_sim::work::Work;
use tidings_sweep::soak;

#[test]
fn phi_is_calibrated_under_loss_and_the_classic_forms_are_not() {
    let work = Work { quick: !soak(), ..Work::quiet(1) };
    let table = (find("phi").expect("it is listed").run)(&work);
    for row in &table.rows {
        let verdict = row.pass().map_or("", |pass| if pass { "pass" } else { "FAIL" });
        println!("{:60} {:?} {:.4} ±{:.4} {verdict}", row.what, row.paper, row.ours, row.se);
    }
    assert!(table.passed());
    assert!(table.rows.iter().filter(|r| r.pass().is_some()).count() > 50);
    assert_eq!(table.charts.len(), 6);
}
