//! The search alone. Member `n` has the id and the port `n`.

use super::steps::{CONTACTS_MAX, PAUSE_MAX};
use super::*;
use crate::flow::transfer::STALL_MAX;

fn member(number: u16) -> Peer {
    let addr = SocketAddr::from(([10, 0, 0, 1], number));
    Peer { id: NodeId::from_u128(number.into()), addr }
}

/// A search, and the little that it knows of its node.
struct Searcher {
    search: ClusterSearch,
    rng: Rng,
    now: Time,
    live: BTreeSet<NodeId>,
}

impl Searcher {
    /// It remembers all others of the members 1 to `members`.
    fn new(me: u16, members: u16, seed: u64) -> Searcher {
        let mut rng = Rng::from_u64(seed);
        let mut search = ClusterSearch::new(member(me).id, Time::START);
        search.remember((1..=members).filter(|&it| it != me).map(member).collect(), &mut rng);
        Searcher { search, rng, now: Time::START, live: BTreeSet::new() }
    }

    fn with<T>(
        &mut self,
        run: impl FnOnce(&mut ClusterSearch, &SearchSituation<'_>, &mut Rng) -> T,
    ) -> T {
        let situation = SearchSituation {
            now: self.now,
            own: PeerState::Searching,
            state: StoredState::Present,
            is_downloading: false,
            live_peers: self.live.len(),
            lowest: self.live.first().copied().filter(|&lowest| lowest < self.search.me),
            is_live: &|id| self.live.contains(&id),
            stall: Duration::from_secs(4),
        };
        run(&mut self.search, &situation, &mut self.rng)
    }

    fn steps(&mut self) -> Vec<SearchStep> {
        self.with(|search, situation, rng| search.run_round(situation, rng, None));
        std::iter::from_fn(|| self.with(ClusterSearch::next_step)).take(1000).collect()
    }

    fn joins(&mut self) -> Vec<(u16, WantedAnswer)> {
        let join = |step| match step {
            SearchStep::Join(addr, wanted) => (addr.port(), wanted),
            SearchStep::Download(_) => panic!("no state is due: {step:?}"),
        };
        self.steps().into_iter().map(join).collect()
    }

    fn admit(&mut self, number: u16, state: PeerState) {
        self.live.insert(member(number).id);
        self.search.on_admitted(member(number), state);
    }

    /// Lets these members answer as searchers and all others refuse, until no step is left. Returns
    /// whom it has asked to join.
    fn meet(&mut self, runs: impl Fn(u16) -> bool) -> Vec<u16> {
        let mut asked = Vec::new();
        for _ in 0..1000 {
            for step in self.steps() {
                match step {
                    SearchStep::Join(addr, _) if runs(addr.port()) => {
                        self.admit(addr.port(), PeerState::Searching);
                    }
                    SearchStep::Join(addr, _) => self.search.on_failed(addr, JoinFailure::Refused),
                    SearchStep::Download(peer) => {
                        self.search.on_state_received(peer.id, InSync::NoMemberIs);
                    }
                }
                if let SearchStep::Join(addr, _) = step {
                    asked.push(addr.port());
                }
            }
        }
        asked
    }

    fn may_bootstrap(&mut self) -> bool {
        self.with(|search, situation, _| search.may_bootstrap(situation))
    }
}

#[test]
fn a_restart_asks_one_random_member_for_the_list_and_the_state() {
    let mut chosen = BTreeSet::new();
    for seed in 0..40 {
        let mut node = Searcher::new(50, 100, seed);
        let [(first, WantedAnswer::List)] = node.joins()[..] else { panic!("not one request") };
        chosen.insert(first);

        node.admit(first, PeerState::Synced);
        assert_eq!(node.steps(), [SearchStep::Download(member(first))]);
        assert!(node.search.on_state_received(member(first).id, InSync::Yes));
    }
    assert!(chosen.len() > 25, "{chosen:?}");
}

#[test]
fn a_refusal_widens_the_search_at_once_and_silence_after_a_round() {
    let mut refused = Searcher::new(50, 100, 1);
    let (first, _) = refused.joins()[0];
    refused.search.on_failed(member(first).addr, JoinFailure::Refused);

    let mut silent = Searcher::new(50, 100, 1);
    silent.joins();
    silent.now += ROUND / 2;
    assert_eq!(silent.joins(), []);
    silent.now += ROUND / 2;

    for mut node in [refused, silent] {
        let asked = node.joins();
        assert_eq!(asked.len(), PARALLEL_MAX - 1);
        assert!(
            asked.iter().all(|&(other, wanted)| other != first && wanted == WantedAnswer::Status)
        );
    }
}

#[test]
fn a_list_is_fetched_from_one_member_at_a_time() {
    let mut node = Searcher::new(50, 100, 2);
    let (first, _) = node.joins()[0];
    node.search.on_failed(member(first).addr, JoinFailure::Refused);
    for (synced, _) in node.joins() {
        node.search.on_status(member(synced));
    }

    let [(source, WantedAnswer::List)] = node.joins()[..] else { panic!("not one request") };
    for _ in 0..10 {
        node.now += Duration::from_secs(2);
        assert!(node.search.on_list_progress(member(source).addr, node.now));
        assert_eq!(node.joins(), []);
    }

    node.now += STALL_MAX;
    let [(next, WantedAnswer::List)] = node.joins()[..] else {
        panic!("a stalled list is not replaced")
    };
    assert_ne!(next, source);
}

#[test]
fn a_member_that_withholds_its_state_is_not_the_only_one_asked() {
    let mut node = Searcher::new(50, 100, 3);
    let (withholding, _) = node.joins()[0];
    node.admit(withholding, PeerState::Synced);
    node.steps();

    node.now += Duration::from_secs(10);
    let other = |step| if let SearchStep::Join(addr, _) = step { Some(addr.port()) } else { None };
    let honest = node.steps().into_iter().find_map(other).expect("it asks further members");
    node.search.on_status(member(honest));

    node.now += Duration::from_secs(10);
    assert_eq!(node.steps()[0], SearchStep::Download(member(honest)));
}

#[test]
fn a_node_stops_at_the_lowest_member_that_runs() {
    let mut node = Searcher::new(500, 1000, 4);
    let asked = node.meet(|_| true);

    assert_eq!(asked[PARALLEL_MAX..], [1]);
    assert!(node.with(|search, situation, _| search.has_asked_all(situation)));
    assert!(!node.may_bootstrap());
}

#[test]
fn the_lowest_member_asks_all_that_have_not_asked_it_before_it_bootstraps() {
    let mut node = Searcher::new(3, 1000, 5);
    for searcher in 100..=1000 {
        node.search.on_peer(member(searcher), PeerState::Searching);
    }
    assert!(!node.may_bootstrap());

    let asked = BTreeSet::from_iter(node.meet(|other| other > 3));
    assert!((1..100).all(|other| other == 3 || asked.contains(&other)), "{asked:?}");
    assert!(asked.len() <= 98 + PARALLEL_MAX, "{asked:?}");
    assert!(node.may_bootstrap());

    // One synced member among them all is enough to prevent that.
    node.search.on_peer(member(777), PeerState::Synced);
    assert!(!node.may_bootstrap());
    assert_eq!(node.joins(), [(777, WantedAnswer::List)]);
}

#[test]
fn repeated_requests_back_off_with_jitter() {
    let moments_of = |seed| {
        let mut node = Searcher::new(1, 1, seed);
        node.search.add_seeds(&[member(2).addr]);

        let mut moments = Vec::new();
        while node.now < Time::START + Duration::from_secs(60) {
            if !node.joins().is_empty() {
                node.search.on_failed(member(2).addr, JoinFailure::Refused);
                moments.push(node.now);
            }
            node.now = node.search.deadline(node.now);
        }
        moments
    };

    let moments = moments_of(1);
    let pauses = Vec::from_iter(moments.windows(2).map(|pair| pair[1].since(pair[0])));
    assert!(pauses[..3].iter().all(|&pause| pause <= ROUND), "{pauses:?}");
    assert!(pauses[12..].iter().all(|&pause| PAUSE_MAX / 2 < pause && pause <= PAUSE_MAX));
    assert_ne!(moments, moments_of(2));
}

#[test]
fn only_a_seed_that_accepts_connections_and_does_not_answer_slows_the_search() {
    let timeout_and_pause = |accepts: bool| {
        let (mut node, seed) = (Searcher::new(1, 1, 1), member(2).addr);
        node.search.add_seeds(&[seed]);
        assert_eq!(node.joins(), [(2, WantedAnswer::List)]);
        if accepts {
            node.search.on_connected(seed);
        }

        node.now += Duration::from_secs(60);
        node.search.on_failed(seed, JoinFailure::Timeout);
        node.steps();
        (node.search.timeout_for(seed), node.search.next_round.since(node.now) > PAUSE_MAX)
    };
    assert_eq!([false, true].map(timeout_and_pause), [(SYNC_TIMEOUT, false), (BUSY_TIMEOUT, true)]);
}

#[test]
fn the_answers_of_thousands_of_dead_hosts_are_not_all_kept() {
    let mut node = Searcher::new(3000, 3000, 6);
    assert!(node.meet(|_| false).len() >= 2999);

    assert!(node.search.contacts.len() <= CONTACTS_MAX + PARALLEL_MAX);
    assert!(node.may_bootstrap());
}

#[test]
fn a_list_that_takes_minutes_goes_on_beside_a_second_one() {
    let mut node = Searcher::new(50, 100, 7);
    let (slow, _) = node.joins()[0];

    let mut lists = 0;
    for _ in 0..100 {
        node.now += Duration::from_secs(2);
        assert!(node.search.on_list_progress(member(slow).addr, node.now));

        for (other, wanted) in node.joins() {
            lists += usize::from(wanted == WantedAnswer::List);
            if wanted == WantedAnswer::Status {
                node.search.on_status(member(other));
            }
        }
        let second = node.search.transfer.expect("a list is arriving").from;
        node.search.on_list_progress(second, node.now);
    }
    assert_eq!(lists, 1);
}

#[test]
fn a_node_that_has_met_nobody_waits_for_each_timeout() {
    let mut node = Searcher::new(20, 21, 8);
    for _ in 0..30 {
        for (other, _) in node.joins().into_iter().filter(|&(other, _)| other != 21) {
            node.search.on_failed(member(other).addr, JoinFailure::Refused);
        }
        node.now += ROUND / 3;
    }
    assert!(!node.may_bootstrap());

    node.search.on_failed(member(21).addr, JoinFailure::Timeout);
    assert!(node.may_bootstrap());
}
