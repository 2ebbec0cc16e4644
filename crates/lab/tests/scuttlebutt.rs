//! Scuttlebutt under overload, and its flow control. SOAK=1 runs the whole table.

use tidings_lab::paper::find;
use tidings_sim::work::Work;
use tidings_sweep::{sized, soak};

#[test]
#[ignore = "costly"]
fn the_overload_table_and_flow_control_meet_their_bars() {
    let work = Work { quick: !soak(), thinning: sized(2, 1, 1), ..Work::quiet(1) };
    let table = (find("scuttlebutt").expect("is listed").run)(&work);
    for row in &table.rows {
        println!("{:?} {row:?}", row.verdict());
    }
    let missed: Vec<_> = table.rows.iter().filter(|r| r.failed()).collect();
    assert!(missed.is_empty(), "{missed:?}");
    assert_eq!(table.rows.len(), sized(2, 4, 4) * 4 * 3 + 3 + 6);
}
