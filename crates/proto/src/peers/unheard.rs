//! Limits the updates that are sent to an address from which this node has never heard.
//!
//! Any member can invent others, all at the address of a victim. Without a limit, the cluster would
//! send its updates there until the invented members are declared failed. Real members soon send
//! something themselves, and then the limit does not apply to them.

use std::net::IpAddr;
use std::time::Duration;

use crate::base::time::Time;
use crate::membership::table::{Slot, Table};

const INTERVAL: Duration = Duration::from_secs(60);

/// Counters of rounds. Few addresses share one, and that only delays updates for a new member that
/// has not sent anything yet.
const COUNTERS: usize = 4096;

/// The sends in the present interval, by the hash of an address.
#[derive(Debug)]
pub struct UnheardPeers {
    rounds: Vec<u8>,
    until: Time,
    /// Sends in an interval for all members at one IP address that were never heard.
    most: u8,
}

fn counter_of(addr: IpAddr) -> usize {
    let bits = match addr {
        IpAddr::V4(ip) => u64::from(u32::from(ip)),
        IpAddr::V6(ip) => {
            let bits = u128::from(ip);
            (bits >> 64) as u64 ^ bits as u64
        }
    };
    (bits.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize % COUNTERS
}

impl UnheardPeers {
    pub fn new(most: u8) -> UnheardPeers {
        UnheardPeers { rounds: Vec::new(), until: Time::ZERO, most }
    }

    /// Takes back the sends to a member that has answered, because many real members may share an address.
    pub fn on_answer(&mut self, table: &Table, slot: Slot, sends: u8) {
        if let Some(rounds) = self.rounds.get_mut(counter_of(table.addr(slot).ip())) {
            *rounds = rounds.saturating_sub(sends);
        }
    }

    /// Counts a send to these peers.
    pub fn count(&mut self, table: &Table, peers: &[Slot], now: Time) {
        for &slot in peers.iter().filter(|&&slot| table.last_heard(slot).is_none()) {
            if now >= self.until {
                self.rounds.clear();
                self.rounds.resize(COUNTERS, 0);
                self.until = now + INTERVAL;
            }
            let rounds = &mut self.rounds[counter_of(table.addr(slot).ip())];
            *rounds = rounds.saturating_add(1);
        }
    }

    pub fn reached_limit(&self, table: &Table, slot: Slot, now: Time) -> bool {
        let reached = || self.rounds[counter_of(table.addr(slot).ip())] >= self.most;
        now < self.until && table.last_heard(slot).is_none() && reached()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::table_of;
    use super::*;

    #[test]
    fn a_member_gets_more_once_it_was_heard_and_in_the_next_interval() {
        let (mut table, mut peers) = (table_of(4), UnheardPeers::new(8));
        let (now, later) = (Time::from_secs(1), Time::from_secs(1) + INTERVAL);
        for _ in 0..8 {
            assert!(!peers.reached_limit(&table, 2, now));
            peers.count(&table, &[2], now);
        }
        assert!(peers.reached_limit(&table, 2, now) && !peers.reached_limit(&table, 3, now));
        assert!(!peers.reached_limit(&table, 2, later));
        table.on_contact(2, now);
        assert!(!peers.reached_limit(&table, 2, now));
    }
}
