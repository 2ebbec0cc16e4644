//! Reads the whole disk: quickly after the start to compute the sums, then slowly to check them.

use super::{BREATH, INTERVAL};
use crate::io::Trouble;
use crate::node::Task;
use crate::shelf::Size;
use crate::slot::Position;

const PAGE: Size = Size { records: 1024, bytes: 1 << 20 };

pub(crate) async fn run(task: Task) {
    loop {
        let pause = {
            let node = &mut *task.node();
            let was_loaded = node.shelf.sums.is_loaded();
            let swept = node.with_shelf(|shelf| shelf.sweep(PAGE));
            swept.iter().flatten().for_each(|&slot| node.report(Trouble::Damaged { slot }));
            if !was_loaded && node.shelf.sums.is_loaded() {
                node.tasks.rouse();
            }
            match swept {
                Ok(_) if !node.shelf.sums.is_loaded() => BREATH,
                Ok(_) if node.shelf.sums.swept() == Position::default() => node.config.upkeep,
                _ => INTERVAL,
            }
        };
        task.pause(pause).await;
    }
}
