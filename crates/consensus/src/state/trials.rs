//! What must hold for any bytes that are read as a state or as commands. The fuzz target
//! `consensus_state` and the tests call this.

use super::State;
use crate::model::Command;
use tidings_proto::wire::record::{Reader, Wire};

/// Reads the bytes as a state and as a list of commands, and applies these. Panics on a fault.
pub fn run(data: &[u8]) {
    if let Ok(mut state) = State::decode(data) {
        assert_survives_a_snapshot(&state);
        let ids: Vec<_> = state.sessions().map(|session| session.id).collect();
        let delays: Vec<_> = state.delays().collect();
        let endings = (ids.into_iter().map(|id| Command::DestroySession { id }))
            .chain(delays.into_iter().map(|(began, _)| Command::EndDelay { began, term: TERM }));
        apply_all(&mut state, endings);
        assert!(state.all_entries().iter().all(|entry| entry.holder.is_none()));
    }
    let mut from = Reader::new(data);
    let commands = std::iter::from_fn(|| Command::read(&mut from).ok());
    apply_all(&mut State::new(1000), commands);
}

fn apply_all(state: &mut State, commands: impl Iterator<Item = Command>) {
    for command in commands {
        assert_eq!(Command::decode(&command.encode()).as_ref(), Ok(&command));
        let position = (state.index() - state.base()).saturating_add(1);
        let mut idle = state.clone();
        idle.apply(position, TERM, None).expect("an entry of Raft cannot fail");
        if state.apply(position, TERM, Some(&command)).is_err() {
            assert!(state.encode() == idle.encode(), "a refused command has changed the state");
        }
    }
    // At the last index that there is, entries cannot be told apart any more.
    if state.index() < u64::MAX {
        assert_survives_a_snapshot(state);
    }
}

fn assert_survives_a_snapshot(state: &State) {
    let encoded = state.encode();
    let restored = State::decode(&encoded).expect("a state reads what it has written");
    assert!(restored.encode() == encoded);
    assert_eq!(restored.bytes(), state.bytes());
}

const TERM: u64 = 1;
