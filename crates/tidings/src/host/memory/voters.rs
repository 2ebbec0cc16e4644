//! Applies what a test does to a machine to the consensus of its node too.

use std::path::Path;
use std::sync::Arc;
use std::task::Poll;

use tidings_consensus::raft::{Gate, MemoryDisk};

use super::MachineState;
use super::disk::Condition;
use super::machine::Machine;
use crate::mutex::locked;

impl Machine {
    /// Open while the node that runs now is neither paused nor ended.
    pub(crate) fn gate(&self) -> Gate {
        let (network, at) = (self.network.clone(), self.at);
        let start = network.lock().machines[at].running.as_ref().map(|running| running.start);
        Arc::new(move |cx| {
            let machine = &mut network.lock().machines[at];
            // After a crash, the end of the node's task ends those that wait here.
            let running = machine.running.as_mut().filter(|running| Some(running.start) == start);
            let Some(running) = running else { return Poll::Pending };
            if !machine.paused {
                return Poll::Ready(());
            }
            if !running.gated.iter().any(|waker| waker.will_wake(cx.waker())) {
                running.gated.push(cx.waker().clone());
            }
            Poll::Pending
        })
    }

    /// The voter's file in this data directory, for a node that starts.
    pub(crate) fn voter_disk(&self, dir: &Path) -> MemoryDisk {
        let machine = &mut self.network.lock().machines[self.at];
        let disk = machine.voter_disks.entry(dir.to_owned()).or_default().clone();
        // The previous node may have ended without closing it.
        disk.crash();
        machine.update_voter_disks();
        disk
    }
}

impl MachineState {
    pub(super) fn update_voter_disks(&self) {
        let condition = *locked(&self.disk_condition);
        for disk in self.voter_disks.values() {
            disk.set_condition(condition == Condition::Full, condition == Condition::Stalled);
        }
    }
}
