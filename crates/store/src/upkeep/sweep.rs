//! Reads the whole disk: quickly after the start to compute the sums, then slowly to check them.

use super::{BREATH, INTERVAL};
use crate::io::Refusal;
use crate::node::Task;
use crate::shelf::Size;
use crate::slot::Position;

const PAGE: Size = Size { records: 1024, bytes: 1 << 20 };

pub(crate) async fn run(task: Task) {
    loop {
        let swept = task.node().shelf.sums.swept();
        task.warm(|needs| needs.page(swept..Position::END, PAGE)).await;
        let pause = {
            let node = &mut *task.node();
            let was_loaded = node.shelf.sums.is_loaded();
            // The node reports damage and errors by itself.
            let swept = node.with_shelf(|shelf| shelf.sweep(PAGE));
            if !was_loaded && node.shelf.sums.is_loaded() {
                node.tasks.rouse();
            }
            match swept {
                Err(Refusal::Disk) => INTERVAL,
                _ if !node.shelf.sums.is_loaded() => BREATH,
                _ if node.shelf.sums.swept() == Position::default() => node.config.upkeep,
                _ => INTERVAL,
            }
        };
        let due = task.now() + pause;
        task.pause(pause.min(INTERVAL)).await;
        // Damage can make the sums unknown again.
        while task.now() < due && task.node().shelf.sums.is_loaded() {
            task.rest(due.since(task.now())).await;
        }
    }
}
