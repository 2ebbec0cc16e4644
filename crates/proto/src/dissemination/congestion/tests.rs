//! Drives the congestion control of one link by hand.

use super::*;
use crate::base::rng::Rng;

const TERMS: LinkTerms = LinkTerms {
    batch: Duration::from_millis(10),
    tick: Duration::from_millis(200),
    room: 1376,
    window: 8,
};

fn at(millis: u64) -> Time {
    Time::ZERO + Duration::from_millis(millis)
}

struct Sender {
    control: CongestionControl,
    budget: RetryBudget,
}

impl Sender {
    fn new() -> Sender {
        let control = CongestionControl::new(Duration::from_millis(1));
        Sender { control, budget: RetryBudget::default() }
    }

    fn send(&mut self, millis: u64) -> PacketName {
        self.control.begin(Duty::Forward, at(millis), TERMS)
    }

    fn ack(&mut self, name: PacketName, millis: u64) {
        self.control.on_ack(name, at(millis), TERMS.window, &mut self.budget);
    }

    /// The steps up to this time, each with its millisecond.
    fn run_until(&mut self, millis: u64) -> Vec<(u64, LinkStep)> {
        let mut steps = Vec::new();
        for _ in 0..1000 {
            let now = self.control.next_deadline(TERMS);
            if now > at(millis) {
                return steps;
            }
            let step = self.control.poll(now, TERMS, &mut self.budget);
            steps.extend(step.map(|step| (now.as_millis(), step)));
        }
        panic!("the deadline does not advance");
    }

    fn spend_budget(&mut self, retry: Retry, millis: u64) -> usize {
        (0..100).take_while(|_| self.budget.try_spend(retry, at(millis))).count()
    }
}

fn retransmit(number: u16, attempt: u8) -> LinkStep {
    LinkStep::Retransmit(PacketName { number, attempt })
}

#[test]
fn a_silent_member_gets_one_packet_for_each_timeout_of_the_link() {
    let mut sender = Sender::new();
    for _ in 0..2 {
        sender.send(0);
    }

    let expected = [
        (10, retransmit(1, 1)),
        (20, retransmit(1, 2)),
        (30, LinkStep::BypassMember),
        (60, retransmit(1, 3)),
        (220, retransmit(1, 4)),
        (860, retransmit(1, 5)),
        (1000, LinkStep::BypassMember),
    ];
    assert_eq!(sender.run_until(2000)[..7], expected);
    assert_eq!(sender.control.health(), LinkHealth::Silent);
    assert_eq!(sender.control.next_deadline(TERMS), Time::NEVER);
}

#[test]
fn back_off_begins_once_the_usual_loss_no_longer_explains_the_silence() {
    for (one_loss_in, quick_retransmissions) in [(1000, 2), (20, 3), (10, 4), (3, 7)] {
        let mut sender = Sender::new();
        for packet in 1..=999 {
            sender.budget.on_timely_ack(1 + u32::from(packet % one_loss_in == 0));
        }

        sender.send(0);
        let steps = sender.run_until(100).into_iter();
        let is_quick = |&(millis, step): &(u64, LinkStep)| step == retransmit(1, millis as u8 / 10);
        assert_eq!(steps.filter(is_quick).count(), quick_retransmissions, "1 in {one_loss_in}");
    }
}

#[test]
fn a_packet_is_lost_once_a_later_one_was_acknowledged() {
    let mut sender = Sender::new();
    let [_, _, third] = [0, 1, 2].map(|millis| sender.send(millis));
    sender.ack(third, 3);
    assert_eq!(sender.run_until(15), [(10, retransmit(1, 1)), (11, retransmit(2, 1))]);
}

#[test]
fn acknowledgements_that_come_in_order_cause_no_retransmission_of_later_packets() {
    let mut sender = Sender::new();
    let packets = [0; 8].map(|millis| sender.send(millis));
    for (packet, millis) in packets.into_iter().zip((9..).step_by(9)) {
        assert_eq!(sender.run_until(millis), []);
        sender.ack(packet, millis);
    }
}

#[test]
fn a_late_acknowledgement_slows_the_link_down_for_a_while() {
    let mut sender = Sender::new();
    let first = sender.send(0);
    sender.run_until(2000);
    sender.ack(first, 2000);
    assert_eq!(sender.control.health(), LinkHealth::Answers);

    let second = sender.send(2000);
    sender.send(2000);
    assert!(!sender.control.is_window_open(TERMS));
    assert_eq!(sender.control.pause(TERMS), Duration::from_millis(500));
    assert_eq!(sender.run_until(3000), [(3000, LinkStep::BypassMember)]);

    sender.ack(second, 3500);
    sender.control.forget(second.number + 1);
    sender.send(5000);
    let (first_retry, _) = sender.run_until(6000)[0];
    assert!(first_retry < 5300, "the lateness is forgotten, but it waited until {first_retry}");
}

#[test]
fn back_off_does_not_delay_the_bypass() {
    let mut sender = Sender::new();
    for millis in [0, 100] {
        let packet = sender.send(millis);
        assert_eq!(sender.run_until(millis + 15).len(), 1);
        sender.control.forget(packet.number);
    }

    sender.send(200);
    assert_eq!(sender.run_until(230), [(230, LinkStep::BypassMember)]);
}

#[test]
fn without_budget_for_retransmissions_a_relay_is_still_bypassed_in_time() {
    let mut sender = Sender::new();
    sender.spend_budget(Retry::Retransmission, 0);
    sender.send(0);
    assert_eq!(sender.run_until(50), [(30, LinkStep::BypassMember)]);
}

#[test]
fn without_any_budget_the_bypass_waits_for_the_refill() {
    let mut sender = Sender::new();
    sender.spend_budget(Retry::Bypass, 0);
    sender.send(0);
    assert_eq!(sender.run_until(200), [(130, LinkStep::BypassMember)]);
}

#[test]
fn only_a_retransmission_that_was_needed_is_refunded() {
    for (acknowledged_attempt, left) in [(0, 0), (1, 2)] {
        let mut sender = Sender::new();
        let packet = sender.send(0);
        sender.run_until(10);
        sender.spend_budget(Retry::Bypass, 10);

        sender.ack(PacketName { attempt: acknowledged_attempt, ..packet }, 11);
        assert_eq!(sender.spend_budget(Retry::Bypass, 11), left);
    }
}

#[test]
fn a_packet_that_never_passes_is_bypassed_and_given_up_while_others_do() {
    let mut sender = Sender::new();
    let doomed = sender.send(0);

    let mut steps = Vec::new();
    for millis in (5..500).step_by(5) {
        steps.extend(sender.run_until(millis).into_iter().map(|(_, step)| step));
        let other = sender.send(millis);
        sender.ack(other, millis);
    }
    assert_eq!(steps[2], LinkStep::BypassPacket(doomed.number));
    assert_eq!(steps[12..], [LinkStep::GiveUp(doomed.number)]);
}

#[test]
fn any_acknowledgements_leave_no_packet_waiting_beyond_the_limit() {
    for seed in 0..200 {
        let mut rng = Rng::from_u64(seed);
        let mut sender = Sender::new();
        let mut now = 0;
        for _ in 0..100 {
            let longest_step = 1 << rng.below(11);
            now += rng.below(longest_step);
            while sender.control.poll(at(now), TERMS, &mut sender.budget).is_some() {}

            if rng.chance(0.5) && sender.control.is_window_open(TERMS) {
                sender.send(now);
            } else {
                let number = sender.control.last_number.wrapping_sub(rng.below(8) as u16);
                sender.ack(PacketName { number, attempt: rng.below(3) as u8 }, now);
            }
        }

        sender.run_until(now + WAIT_MAX.as_millis() as u64);
        assert_eq!(sender.control.next_deadline(TERMS), Time::NEVER, "seed {seed}");
    }
}
