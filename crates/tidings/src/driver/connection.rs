//! Shows handles whether the node is joining, connected or isolated, and gives the core the answers
//! of witnesses.

use std::time::Duration;

use tidings_proto::detection::connection::WitnessKind;
use tidings_proto::lookup::SeedAnswers;
use tidings_proto::{ConnectionState, Time};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Driver;

/// The state, and when the loop found it.
#[derive(Clone, Copy, Debug)]
pub(super) struct FoundState(ConnectionState, Instant);

pub(super) struct ConnectionWatch {
    pub(super) shown: watch::Sender<FoundState>,
    last: ConnectionState,
    seeds: SeedAnswers,
    member_index: u64,
    review_at: Time,
}

/// After a loss, a review reads every member. So unless one changes, the next waits a millisecond
/// for each this many.
const MEMBERS_PER_MILLISECOND: usize = 100;

impl FoundState {
    pub(super) fn now(self) -> ConnectionState {
        match self {
            FoundState(ConnectionState::Isolated { age }, found) => {
                ConnectionState::Isolated { age: age.map(|age| age + found.elapsed()) }
            }
            FoundState(state, _) => state,
        }
    }
}

impl ConnectionWatch {
    pub(super) fn new() -> ConnectionWatch {
        let last = ConnectionState::Joining;
        ConnectionWatch {
            shown: watch::Sender::new(FoundState(last, Instant::now())),
            last,
            seeds: SeedAnswers::default(),
            member_index: 0,
            review_at: Time::ZERO,
        }
    }
}

impl Driver {
    /// Runs before the output of the core is dispatched, so that no reply overtakes the state.
    pub(super) fn review_connection(&mut self) {
        let (view, watch) = (self.core.view(), &mut self.connection);
        let now = view.now().mono;
        let has_news = watch.member_index != view.member_index()
            || view.synced() == (watch.last == ConnectionState::Joining);
        if now < watch.review_at && !has_news {
            return;
        }

        let pause_ms = (view.alive() + view.failed()) / MEMBERS_PER_MILLISECOND;
        watch.review_at = now + Duration::from_millis(pause_ms as u64);
        watch.member_index = view.member_index();

        let mut state = view.connection();
        if matches!(state, ConnectionState::Isolated { .. })
            && let Some(asked_at) = watch.seeds.review(&view).answered_at
        {
            self.core.on_witness(WitnessKind::MostSeeds, asked_at);
            state = self.core.view().connection();
        }
        if std::mem::replace(&mut watch.last, state) != state {
            watch.shown.send_replace(FoundState(state, Instant::now()));
        }
    }

    pub(super) fn on_leader_answer(&mut self, asked_at: Time) {
        self.core.on_witness(WitnessKind::Leader, asked_at);
        self.connection.review_at = Time::ZERO;
        self.review_connection();
    }
}
