//! The error rate of phi thresholds under loss. SOAK=1 runs the whole table.

use tidings_lab::paper::find;
use tidings_lab::report::table::RowVerdict;
use tidings_sim::work::Work;
use tidings_sweep::soak;

#[test]
fn phi_is_calibrated_under_loss_and_the_classic_forms_are_not() {
    let work = Work { quick: !soak(), ..Work::quiet(1) };
    let table = (find("phi").expect("it is listed").run)(&work);
    for row in &table.rows {
        println!("{:60} {:.4} ±{:.4} {:?}", row.what, row.ours, row.se, row.verdict());
    }
    assert!(table.passed());
    assert!(table.rows.iter().filter(|row| row.check.is_some()).count() > 50);
    assert_eq!(table.charts.len(), 6);

    let normal = table.rows.iter().filter(|row| row.what.contains("relative to the promised"));
    let excess: Vec<_> = normal.map(|row| (row.ours >= 1e5, row.verdict())).collect();
    assert_eq!(excess, [(true, Some(RowVerdict::Differs)); 4]);
}
