//! Seeded histories of commands, compared with the model. `SOAK=1` runs fifty times as many.

use tidings_proto::base::rng::Rng;

use super::model::Model;
use super::*;
use crate::state::trials;
use tidings_proto::wire::record::Wire;
use tidings_sweep::soak;

const STEPS: u64 = 120;
const KEYS: [&str; 7] = ["a", "a/1", "a/2", "a/b/1", "a/b/2", "c/1", "d"];
const PREFIXES: [&str; 5] = ["", "a", "a/", "a/b/", "c/"];

fn seeds(count: u64) -> std::ops::Range<u64> {
    0..count * if soak() { 50 } else { 1 }
}

fn pick(rng: &mut Rng, texts: &[&str]) -> Bytes {
    bytes(texts[rng.index(texts.len())])
}

fn operation(rng: &mut Rng, state: &State) -> Operation {
    let (key, prefix) = (pick(rng, &KEYS), pick(rng, &PREFIXES));
    let (value, flags) = (pick(rng, &["", "x", "long"]), rng.below(5) / 4);
    let old = state.keys.get(&key);
    let current = old.map_or(0, |entry| entry.modify_index);
    let index = [current, current, 0, state.index() + 1][rng.index(4)];
    let holder = old.and_then(|entry| entry.holder).filter(|_| rng.chance(0.6));
    let session = holder.map_or_else(|| id(rng.below(3) as u8), |holder| holder.session);
    match rng.below(17) {
        0 | 1 => Operation::Set { key, value, flags },
        2 => Operation::Cas { key, value, flags, index },
        3..=6 => Operation::Lock { key, value, flags, session },
        7 => Operation::Unlock { key, value, flags, session },
        8 => Operation::Get { key },
        9 => Operation::GetOrEmpty { key },
        10 => Operation::GetTree { prefix },
        11 => Operation::Delete { key },
        12 => Operation::DeleteCas { key, index },
        13 => Operation::DeleteTree { prefix },
        14 => Operation::CheckIndex { key, index },
        15 => Operation::CheckSession { key, session },
        _ => Operation::CheckNotExists { key },
    }
}

fn command(rng: &mut Rng, state: &State) -> Command {
    let (session, prefix) = (rng.below(3) as u8, pick(rng, &PREFIXES));
    let term = TERM + rng.below(4) / 3;
    // The first steps mostly arrange the prefixes, or few transactions would be admitted.
    match if state.index() < BASE + 20 { rng.below(7) } else { rng.below(40) } {
        0 | 1 => Command::ClosePrefix { prefix },
        2 => Command::CancelPrefix { prefix },
        3 => {
            let entry = |_| imported(KEYS[rng.index(KEYS.len())], rng.below(2) * 17);
            Command::Import { entries: (0..=session / 2).map(entry).collect() }
        }
        4..=6 => {
            let withhold = rng.chance(0.05).then_some(Duration::from_secs(90));
            Command::OpenPrefix { prefix, withhold }
        }
        7..=11 => {
            create(session, rng.below(2) * 15, [Behavior::Release, Behavior::Delete][rng.index(2)])
        }
        12 => destroy(session),
        13 => Command::ExpireSession { id: id(session), term },
        14 | 15 => Command::EndDelay { began: state.delays().next().map_or(0, |it| it.0), term },
        _ => {
            let count = [1, 1, 2, 3, 6][rng.index(5)];
            Command::Transact((0..count).map(|_| operation(rng, state)).collect())
        }
    }
}

/// The commands of a seed, each with the state after it and its outcome.
fn history(seed: u64) -> Vec<(Command, State, Result<Outcome, Error>)> {
    let (mut rng, mut state) = (Rng::from_u64(seed), State::new(BASE));
    let step = |_| {
        state.take_changes();
        let command = command(&mut rng, &state);
        let outcome = state.next(command.clone());
        (command, state.clone(), outcome)
    };
    (0..STEPS).map(step).collect()
}

#[test]
fn outcomes_contents_and_sizes_are_those_of_the_model() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in seeds(150) {
        let mut model = Model::default();
        for (command, state, outcome) in history(seed) {
            let kind =
                |it: &dyn std::fmt::Debug| format!("{it:?}").split(' ').next().unwrap().to_owned();
            let expected = model.apply(state.index(), &command).map_err(str::to_owned);
            assert_eq!(outcome.map_err(|it| kind(&it)), expected, "seed {seed}: {command:?}");
            match expected {
                Ok(Outcome::Transacted(Transacted::Failed(failed))) => {
                    seen.extend(failed.iter().map(|failed| kind(&failed.why)));
                }
                other => seen.extend(other.err()),
            }
            for scope in PREFIXES.map(tree).into_iter().chain(KEYS.map(one)) {
                assert_eq!(state.entries(&scope), model.entries(&scope), "seed {seed}");
            }
            assert!(state.sessions().map(|it| &**it).eq(model.sessions.values()), "seed {seed}");
            assert!(state.delays().eq(model.delays.iter().map(|(at, it)| (*at, it.0))));
            let prefixes = state.prefixes().iter().map(|it| (&it.bytes, &it.open));
            assert!(prefixes.eq(&model.prefixes), "seed {seed}");
            assert_eq!(state.key_count(), model.keys.len() as u64, "seed {seed}");
            assert_eq!(state.bytes(), model.bytes(), "seed {seed}");
        }
    }
    assert_eq!(seen.len(), 10, "seven failures and three errors should occur: {seen:?}");
}

#[test]
fn a_state_from_a_snapshot_goes_on_like_the_original() {
    for seed in seeds(60) {
        let mut restored = State::new(BASE);
        for (step, (command, state, outcome)) in history(seed).into_iter().enumerate() {
            if let Command::Transact(operations) = &command
                && !operations.iter().any(Operation::writes)
            {
                restored.apply(step as u64 + 1, TERM, None).unwrap();
                assert_eq!(restored.evaluate(operations).map(Outcome::Transacted), outcome);
            }
            let command = Command::decode(&command.encode()).unwrap();
            assert_eq!(restored.apply(step as u64 + 1, TERM, Some(&command)), outcome);
            assert_eq!(Wire::decode(&outcome.encode()), Ok(outcome));
            assert_eq!((restored.encode(), restored.bytes()), (state.encode(), state.bytes()));
            if step as u64 % 7 == seed % 7 {
                restored = State::decode(&restored.encode()).unwrap();
            }
        }
    }
}

#[test]
fn no_change_escapes_a_blocking_read_and_none_is_invented() {
    for seed in seeds(20) {
        let states: Vec<State> = history(seed).into_iter().map(|(_, state, _)| state).collect();
        for scope in PREFIXES.map(tree).into_iter().chain(KEYS.map(one)) {
            let mut changed_at = 0;
            for (at, pair) in states.windows(2).enumerate() {
                let (before, now) = (&pair[0], &pair[1]);
                let is_named = now.changes.keys.iter().any(|key| scope.contains(key));
                if before.entries(&scope) != now.entries(&scope) {
                    assert!(is_named || now.changes.prefixes, "seed {seed}");
                }
                if is_named {
                    changed_at = now.index();
                }
                let restored = State::decode(&now.encode()).unwrap();
                for old in states[..=at + 1].iter().rev().take(8) {
                    let says = now.changed_since(&scope, old.index());
                    if old.entries(&scope) != now.entries(&scope) {
                        // Only under a closing prefix, where no read is answered, is a key hidden.
                        let was_hidden = old.keys.get(&scope.key) == now.keys.get(&scope.key);
                        let both = says && restored.changed_since(&scope, old.index());
                        assert!(both || was_hidden && !scope.is_prefix, "seed {seed}");
                    } else if says {
                        assert!(old.index() < changed_at.max(now.prefixes_index()), "seed {seed}");
                    }
                }
            }
        }
    }
}

#[test]
fn damaged_and_random_bytes_break_nothing() {
    for seed in seeds(15) {
        let (history, mut rng) = (history(seed), Rng::from_u64(seed));
        let commands: Vec<u8> = history.iter().take(40).flat_map(|it| it.0.encode()).collect();
        for (_, state, _) in &history {
            let noise = (0..rng.below(40)).map(|_| rng.below(10) as u8).collect();
            for mut input in [state.encode(), state.encode(), commands.clone(), noise] {
                for _ in 0..=rng.below(2) {
                    let at = rng.index(input.len() + 1);
                    match rng.below(8) {
                        0 => input.truncate(at),
                        1 => input.insert(at, rng.below(256) as u8),
                        _ => input
                            .iter_mut()
                            .skip(at)
                            .take(1)
                            .for_each(|it| *it ^= 1 << rng.below(8)),
                    }
                }
                trials::run(&input);
            }
        }
    }
}
