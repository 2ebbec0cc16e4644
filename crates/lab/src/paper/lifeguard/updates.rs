//! Selects the updates for a packet of memberlist: those sent least often first, and among these
//! the newest. Each is sent a limited number of times, and never after it is outdated.

use std::collections::VecDeque;

use super::rules::Update;

/// Updates that a node still has to send.
#[derive(Debug)]
pub struct UpdateQueue {
    /// By number of sends, the newest in front.
    sent: Vec<VecDeque<(Update, u32)>>,
    /// The number of the current update about each member; 0: none. Others in `sent` are outdated.
    current: Vec<u32>,
    numbered: u32,
    waiting: usize,
}

impl UpdateQueue {
    pub fn new(members: usize, limit: u32) -> UpdateQueue {
        UpdateQueue {
            sent: (0..limit).map(|_| VecDeque::new()).collect(),
            current: vec![0; members],
            numbered: 0,
            waiting: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.waiting == 0
    }

    /// Replaces the pending update about the same member.
    pub fn push(&mut self, update: Update) {
        self.numbered += 1;
        let current = &mut self.current[usize::from(update.about)];
        self.waiting += usize::from(*current == 0);
        *current = self.numbered;
        self.sent[0].push_front((update, self.numbered));
    }

    /// Adds as many updates to a packet as fit into `room` bytes, and counts them as sent.
    pub fn fill(&mut self, mut room: usize, packet: &mut Vec<Update>) {
        if self.waiting == 0 {
            return;
        }
        let first = packet.len();
        let mut taken: [usize; 64] = [0; 64];
        for (sends, queue) in self.sent.iter_mut().enumerate() {
            let mut at = 0;
            while at < queue.len() {
                let (update, number) = queue[at];
                if self.current[usize::from(update.about)] != number {
                    queue.remove(at);
                } else if update.bytes() <= room {
                    room -= update.bytes();
                    packet.push(update);
                    taken[sends] += 1;
                    queue.remove(at);
                } else {
                    at += 1;
                }
            }
        }
        self.count(&packet[first..], &taken);
    }

    /// Counts a send for each selected update. At the limit, the update is removed.
    fn count(&mut self, packet: &[Update], taken: &[usize; 64]) {
        let mut update = packet.iter().rev();
        for (sends, &times) in taken.iter().enumerate().take(self.sent.len()).rev() {
            for &update in update.by_ref().take(times) {
                let about = usize::from(update.about);
                match self.sent.get_mut(sends + 1) {
                    Some(queue) => queue.push_front((update, self.current[about])),
                    None => {
                        self.current[about] = 0;
                        self.waiting -= 1;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::rules::State;
    use super::*;

    fn suspect(about: u16, incarnation: u32) -> Update {
        Update { about, incarnation, state: State::Suspect, from: 0 }
    }

    #[test]
    fn an_update_is_retransmitted_up_to_the_limit() {
        let mut queue = UpdateQueue::new(4, 3);
        queue.push(suspect(1, 1));
        let mut packets = Vec::new();
        for _ in 0..5 {
            let mut packet = Vec::new();
            queue.fill(1000, &mut packet);
            packets.push(packet.len());
        }
        assert_eq!(packets, [1, 1, 1, 0, 0]);
        assert!(queue.is_empty());
    }

    #[test]
    fn the_least_sent_goes_first_and_what_is_superseded_not_at_all() {
        let mut queue = UpdateQueue::new(4, 3);
        queue.push(suspect(1, 1));
        queue.fill(1000, &mut Vec::new());
        queue.push(suspect(2, 1));
        queue.push(suspect(3, 1));
        queue.push(suspect(2, 2));
        let mut packet = Vec::new();
        queue.fill(3 * 60 - 1, &mut packet);
        assert_eq!(packet, [suspect(2, 2), suspect(3, 1)]);
        packet.clear();
        queue.fill(1000, &mut packet);
        assert_eq!(packet.len(), 3);
    }
}
