//! Lets the leader refuse growth that the voter with the least memory cannot hold.
//!
//! The state machine cannot do that, because it must decide the same on every voter and at each replay.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::Error;
use crate::machine::locked;
use crate::model::{Command, Operation};
use crate::state::State;

#[derive(Default)]
pub(super) struct Admission {
    smallest: Mutex<Option<Capacity>>,
    /// The growth of the proposals that are not applied yet.
    in_flight: AtomicU64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Capacity {
    pub(super) bytes: u64,
    pub(super) voter: String,
}

/// Its growth counts until it is dropped.
pub(super) struct Admitted<'a> {
    admission: &'a Admission,
    growth: u64,
}

impl Admission {
    /// Takes the capacities that are known.
    pub(super) fn follow(&self, voters: impl Iterator<Item = Capacity>) {
        *locked(&self.smallest) = voters.min();
    }

    pub(super) fn admit(&self, state: &State, command: &Command) -> Result<Admitted<'_>, Error> {
        let smallest = locked(&self.smallest);
        let Some(Capacity { bytes, voter }) = &*smallest else {
            return Ok(Admitted { admission: self, growth: 0 });
        };

        let growth = state.growth(command);
        let taken = state.bytes() + self.in_flight.load(Ordering::SeqCst);
        if growth > 0 && taken + growth > limit_for(command, *bytes) {
            let reason = format!(
                "strong keys and sessions take {taken} bytes, and the voter {voter:?} has memory \
                 for only {bytes}: delete some, or give it more memory"
            );
            return Err(Error::Full { reason });
        }

        self.in_flight.fetch_add(growth, Ordering::SeqCst);
        Ok(Admitted { admission: self, growth })
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.admission.in_flight.fetch_sub(self.growth, Ordering::SeqCst);
    }
}

fn limit_for(command: &Command, capacity: u64) -> u64 {
    let is_lock = |operation: &Operation| matches!(operation, Operation::Lock { .. });
    let beyond = match command {
        // A program that fills the state must not keep others from electing their leaders.
        Command::CreateSession { .. } => capacity / 4,
        Command::Transact(operations) if operations.iter().any(is_lock) => capacity / 4,
        // A voter that recovers holds the backup too, which lowers its capacity meanwhile.
        Command::Import { .. } => capacity,
        _ => 0,
    };
    capacity.saturating_add(beyond)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Bytes;

    fn set(key: &str, bytes: usize) -> Command {
        let key = Bytes::from(key.as_bytes());
        Command::Transact(vec![Operation::Set { key, value: vec![0; bytes].into(), flags: 0 }])
    }

    fn of_voters(capacities: &[u64]) -> Admission {
        let admission = Admission::default();
        let voter = |&bytes: &u64| Capacity { bytes, voter: format!("v{bytes}") };
        admission.follow(capacities.iter().map(voter));
        admission
    }

    #[test]
    fn proposals_in_flight_count_towards_the_smallest_voter() {
        let state = State::new(0);
        let admission = of_voters(&[90_000, 10_000]);

        let first = admission.admit(&state, &set("a/1", 6000)).unwrap();
        let refusal = admission.admit(&state, &set("a/2", 6000)).err().unwrap();
        assert!(refusal.to_string().contains("v10000"), "{refusal}");

        drop(first);
        assert!(admission.admit(&state, &set("a/2", 6000)).is_ok());
        assert!(of_voters(&[]).admit(&state, &set("a/2", 500_000)).is_ok());
    }

    #[test]
    fn a_state_beyond_the_capacity_takes_all_that_adds_nothing() {
        let mut state = State::new(0);
        let prefix = Bytes::from(&b"a/"[..]);
        let history = [
            Command::ClosePrefix { prefix: prefix.clone() },
            Command::OpenPrefix { prefix: prefix.clone(), withhold: None },
            set("a/1", 6000),
        ];
        for (position, command) in (1..).zip(&history) {
            state.apply(position, 1, Some(command)).unwrap();
        }

        let admission = of_voters(&[100]);
        let delete = Command::Transact(vec![Operation::DeleteTree { prefix }]);
        let commands = [delete, set("a/1", 6000), set("a/1", 6001)];
        let are_admitted = commands.map(|command| admission.admit(&state, &command).is_ok());
        assert_eq!(are_admitted, [true, true, false]);
    }
}
