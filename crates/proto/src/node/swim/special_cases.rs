//! Tests the special cases of detection that a simulated cluster reaches too seldom.

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use crate::detection::judge::Channel::Pushed;
    use crate::detection::judge::Finding;
    use crate::dissemination::queue::Topic;
    use crate::io::{Output, RequestError};
    use crate::membership::record::Cause;
    use crate::node::alone::{Alone, addr};
    use crate::node::swim::*;

    const STEP: Duration = Duration::from_millis(50);
    const SECOND: Duration = Duration::from_secs(1);

    /// A node with peers in the slots from 1 on. It starts no probes or contacts by itself.
    fn with_peers(peers: u8) -> Alone {
        let mut node = Alone::new(Config::lan());
        (0..peers).for_each(|peer| _ = node.add_member(peer + 2));
        node.swim.next_probe = Time::NEVER;
        node.swim.next_contact = Time::NEVER;
        node.swim.warm_up.end();
        node.swim.reach.on_datagram_answered(SECOND, node.env.now.mono);
        node
    }

    fn with_clear_view(peers: u8) -> Alone {
        let mut node = with_peers(peers);
        (0..8).for_each(|_| node.swim.loss.on_probe_succeeded(false));
        node
    }

    fn id(slot: Slot) -> NodeId {
        NodeId([slot as u8 + 1; 16])
    }

    /// Runs the timers, and returns the receivers of the datagrams that they send.
    fn run(node: &mut Alone, span: Duration) -> Vec<SocketAddr> {
        node.sent_to();
        for _ in 0..span.as_millis() / STEP.as_millis() {
            node.wait(STEP);
            node.swim().run_timers();
            node.env.asked.clear(); // there is no driver that would time out the streams
        }
        node.sent_to()
    }

    fn accuse(node: &mut Alone, suspects: Range<Slot>, by: Range<Slot>) {
        let mut accusers = Accusers::default();
        by.for_each(|slot| _ = accusers.add(id(slot), Cause::Silence));
        suspects.for_each(|slot| node.swim().suspect(slot, &accusers, Source::stream(id(1))));
    }

    fn give_up(node: &mut Alone, members: Range<Slot>) {
        for slot in members {
            let own = node.swim().own_case_against(slot);
            node.swim().weigh(slot, Finding::Swept(&own));
        }
    }

    /// Starts a regular probe and lets it ask its helpers.
    fn escalated_probe(node: &mut Alone, slot: Slot) -> (u16, Vec<NodeId>) {
        node.swim().probe(slot, Purpose::Round, SECOND);
        let seq = node.swim.probes.next_number().wrapping_sub(1);
        run(node, SECOND / 2);
        (seq, node.swim.probes.get_mut(seq).unwrap().helpers.clone())
    }

    /// How often gossip sends the accusation of this member.
    fn copies(node: &mut Alone, suspect: Slot) -> usize {
        let sends = (0..100).take_while(|_| {
            let is_queued = node.gossip.is_queued(Topic::Accusation, suspect.into());
            let start = node.env.begin();
            node.gossip().send(BytesFor::Probe, start, addr(2));
            is_queued
        });
        sends.count()
    }

    #[test]
    fn an_accusation_gets_more_copies_if_lookups_depend_on_it_and_fewer_in_an_outage() {
        let cases = [(1, 1, 8), (1, 3, 8), (6, 1, 8), (6, 3, 0)];
        let [usual, confirmed, in_outage, seen_clearly] =
            cases.map(|(suspects, accusers, misses)| {
                let mut node = with_clear_view(100);
                (0..misses).for_each(|_| node.swim.loss.on_probe_succeeded(true));
                accuse(&mut node, 1..suspects + 1, 50..50 + accusers);
                copies(&mut node, suspects)
            });
        assert!(in_outage < usual && usual < confirmed, "{in_outage}, {usual}, {confirmed}");
        assert_eq!(seen_clearly, confirmed);
    }

    #[test]
    fn in_an_outage_gossip_and_helpers_are_among_those_heard_last() {
        let mut node = with_peers(200);
        accuse(&mut node, 1..6, 50..51);
        let heard = 100..116;
        heard.clone().for_each(|slot| node.swim().on_sign_of_life(id(slot)));

        node.sent_to();
        node.gossip().run_round();
        let peers = node.sent_to();
        let is_heard =
            |to: &SocketAddr| heard.clone().any(|slot| node.swim.table.addr(slot) == *to);
        assert!(!peers.is_empty() && peers.iter().all(is_heard));

        let (_, helpers) = escalated_probe(&mut node, 9);
        assert_eq!(heard.filter(|&slot| helpers.contains(&id(slot))).count(), 3);
    }

    #[test]
    fn in_an_outage_probes_skip_suspects() {
        let mut node = with_peers(6);
        accuse(&mut node, 1..5, 6..7);
        assert_eq!(node.swim().unsuspected(1), 1);

        accuse(&mut node, 5..6, 6..7);
        assert_eq!(node.swim().unsuspected(1), 6);
    }

    #[test]
    fn a_sweep_gives_up_nobody_if_its_silence_has_another_explanation() {
        let explanations: [(fn(&mut Alone), _); 5] = [
            (|_| {}, 40),
            (|node| node.swim().on_pause(SECOND), 0),
            (|node| node.swim().on_datagrams_blocked(id(1)), 0),
            (|node| node.swim().on_sign_of_life(id(1)), 0),
            (
                |node| {
                    let (seq, helpers) = escalated_probe(node, 1);
                    node.swim().on_indirect_ack(seq, helpers[0]);
                },
                0,
            ),
        ];
        for (case, (explain, lost)) in explanations.into_iter().enumerate() {
            let mut node = with_peers(40);
            node.swim().begin_sweep(Cause::Silence);
            run(&mut node, SECOND * 3);
            explain(&mut node);
            run(&mut node, SECOND * 10);
            assert_eq!(node.swim.table.lost().len(), lost, "case {case}");
        }
    }

    #[test]
    fn a_sweep_pings_all_once_more_before_it_gives_them_up() {
        let mut node = with_peers(100);
        node.swim().begin_sweep(Cause::Silence);
        let steps = Vec::from_iter((0..20).map(|_| run(&mut node, SECOND / 2).len()));
        assert_eq!(steps.into_iter().rfind(|&pings| pings > 0), Some(100));
    }

    #[test]
    fn when_one_that_was_given_up_returns_the_others_are_pinged_once() {
        let mut node = with_peers(20);
        give_up(&mut node, 1..21);
        for (returning, pings) in [(1, 19), (2, 0)] {
            node.swim().on_sign_of_life(id(returning));
            node.swim.next_comparison = Time::NEVER;
            assert_eq!(run(&mut node, STEP * 5).len(), pings);
        }
    }

    #[test]
    fn one_that_was_given_up_is_accused_neither_at_once_nor_after_a_mistake() {
        let mut node = with_peers(3);
        give_up(&mut node, 1..3);
        let accuses = |node: &mut Alone| {
            node.swim().check_unconfirmed();
            node.sent_to().len() == 2
        };
        assert!(!accuses(&mut node));

        node.wait(SECOND * 6);
        assert!(accuses(&mut node));

        node.swim().on_sign_of_life(id(1));
        assert!(!accuses(&mut node));
    }

    #[test]
    fn a_verdict_that_needs_few_accusers_only_because_of_a_cut_stops_no_rollout() {
        for (given_up, is_noticed) in [(2..3, true), (2..9, false)] {
            let mut node = with_peers(8);
            give_up(&mut node, given_up);
            node.swim().change_standing(1, Standing::Failed);
            let is_failure = |notice: &MemberNotice| matches!(notice, MemberNotice::Failed(_));
            assert_eq!(node.swim.take_notices().iter().any(is_failure), is_noticed);
        }
    }

    #[test]
    fn leavers_whose_last_word_is_lost_are_checked_together() {
        let mut node = with_peers(60);
        (1..61).for_each(|slot| node.swim().change_standing(slot, Standing::Leaving));
        run(&mut node, SECOND * 10);
        assert_eq!(node.swim.table.size(), 1);
    }

    #[test]
    fn without_datagrams_missing_nacks_do_not_count_against_this_node() {
        let mut node = with_peers(8);
        node.swim.reach.on_datagrams_blocked(node.env.now.mono);
        escalated_probe(&mut node, 1);
        run(&mut node, SECOND);
        assert_eq!((node.env.stats.probes_failed, node.swim.local_health()), (1, 0));
    }

    #[test]
    fn with_a_clear_view_one_nack_excuses_the_other_helpers() {
        for (misses, score) in [(2, 0), (3, 2)] {
            let mut node = with_clear_view(8);
            (0..misses).for_each(|_| node.swim.loss.on_probe_succeeded(true));
            let (seq, _) = escalated_probe(&mut node, 1);
            node.swim().on_nack(seq);
            run(&mut node, SECOND / 2);
            assert_eq!(node.swim.local_health(), score);
        }
    }

    #[test]
    fn only_silence_starts_a_survey_and_only_one_in_a_period() {
        for (cause, surveyed) in [(Cause::Silence, 8), (Cause::Unanswered, 0), (Cause::Refused, 0)]
        {
            assert_eq!(surveyed_after_three(with_clear_view(40), cause), surveyed, "{cause:?}");
        }
    }

    #[test]
    fn a_node_that_has_just_started_surveys_nobody() {
        for (probes, surveyed) in [(0, 0), (5, 0), (6, 8)] {
            let mut node = with_peers(40);
            (0..probes).for_each(|_| node.swim.loss.on_probe_succeeded(false));
            assert_eq!(surveyed_after_three(node, Cause::Silence), surveyed, "{probes} probes");
        }
    }

    fn surveyed_after_three(mut node: Alone, cause: Cause) -> usize {
        (1..4).for_each(|slot| node.swim().accuse(id(slot), cause));
        let is_surveyed = |&slot: &Slot| node.swim.probes.is_asked(id(slot), Purpose::Survey);
        (1..41).filter(is_surveyed).count()
    }

    #[test]
    fn only_the_first_ping_of_a_regular_probe_carries_an_accusation() {
        let mut node = with_peers(8);
        (1..9).for_each(|slot| node.swim().on_sign_of_life(id(slot)));
        node.swim().accuse(id(1), Cause::Silence);
        node.swim().probe(1, Purpose::Round, SECOND);
        node.swim().send_repeated_ping(7, (id(2), addr(3)));
        assert_eq!(node.env.stats.accusations_sent, 0);

        node.swim().probe(2, Purpose::Round, SECOND);
        assert_eq!(node.env.stats.accusations_sent, 1);
    }

    #[test]
    fn a_connection_that_breaks_shows_no_pause() {
        for (error, shows_pause) in [(RequestError::Timeout, true), (RequestError::Broken, false)] {
            let mut node = with_peers(8);
            let (seq, _) = escalated_probe(&mut node, 1);
            let stream = node.swim.probes.get_mut(seq).unwrap().stream.unwrap();
            node.swim().on_connected(stream);
            node.swim().on_stream_probe_response(stream, Err(error));
            run(&mut node, SECOND / 2);
            assert!(node.swim.table.is_suspect(1));
            assert_eq!(node.swim.accusers_of(1).show_pause(), shows_pause);
        }
    }

    #[test]
    fn a_sign_of_a_pause_outweighs_the_verdicts_of_others_even_during_the_final_check() {
        let mut node = with_peers(8);
        accuse(&mut node, 1..2, 2..6);
        let accusers = node.swim.accusers_of(1).clone();
        let condemned = Finding::Condemned { accusers: &accusers, channel: Pushed, is_news: false };
        node.swim().weigh(1, condemned);
        run(&mut node, STEP * 2);

        node.swim().accuse(id(1), Cause::Unanswered);
        node.swim().weigh(1, condemned);
        run(&mut node, SECOND * 9);
        assert!(node.swim.table.is_live(1));
        run(&mut node, SECOND * 2);
        assert!(!node.swim.table.is_live(1));
    }

    #[test]
    fn silence_at_a_former_address_accuses_nobody() {
        let mut node = with_peers(8);
        escalated_probe(&mut node, 1);
        let moved = Facts { addr: addr(99), ..Facts::clone(node.swim.table.facts(1)) };
        node.swim().install(1, Some(Arc::new(moved)), Precedence::new(2, Standing::Alive, 0), None);

        run(&mut node, SECOND);
        assert!(node.swim.probes.is_empty() && !node.swim.table.is_suspect(1));
    }

    #[test]
    fn a_witness_stops_asking_after_the_verdict() {
        let mut node = with_peers(8);
        node.swim().probe(1, Purpose::Witness, SECOND * 9);
        assert!(!run(&mut node, SECOND).is_empty());
        node.swim().change_standing(1, Standing::Failed);
        assert_eq!(run(&mut node, SECOND * 9), []);
    }

    #[test]
    fn a_forgotten_member_is_still_contacted_and_also_over_a_stream() {
        let mut node = with_peers(1);
        node.swim().change_standing(1, Standing::Failed);
        node.swim().remove_member(1);

        node.swim.next_contact = node.env.now.mono;
        for _ in 0..600 {
            node.wait(SECOND / 2);
            node.swim().run_timers();
        }
        let is_contact =
            |item: &Output| matches!(item, Output::Request { to, .. } if *to == addr(2));
        assert!(node.env.out.items.iter().any(is_contact));
    }
}
