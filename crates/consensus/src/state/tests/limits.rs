//! Each limit admits its own size, and refuses one more.

use super::*;
use crate::limits::*;
use crate::state::check;

fn sized(key: &str, value: &Bytes) -> Operation {
    Operation::Set { key: bytes(key), value: value.clone(), flags: 0 }
}

fn zeros(length: usize) -> Bytes {
    vec![0; length].into()
}

#[test]
fn a_command_is_refused_one_step_beyond_each_limit() {
    let session = |change: &dyn Fn(&mut SessionSpec)| {
        let mut spec = spec(0, Behavior::Release);
        change(&mut spec);
        Command::CreateSession { id: id(1), spec }
    };
    for more in [0, 1] {
        let step = Duration::from_nanos(more as u64);
        let rest = zeros(TRANSACTION_BYTES_MAX - VALUE_BYTES_MAX - 2 + more);
        for command in [
            Command::Transact(vec![delete("k"); OPERATIONS_MAX + more]),
            Command::Transact(vec![delete(&"k".repeat(KEY_BYTES_MAX + more))]),
            Command::Transact(vec![delete(&"k".repeat(1 - more)), delete_tree("")]),
            Command::Transact(vec![sized("k", &zeros(VALUE_BYTES_MAX + more))]),
            Command::Transact(vec![sized("a", &zeros(VALUE_BYTES_MAX)), sized("b", &rest)]),
            Command::Import { entries: vec![imported(&"k".repeat(KEY_BYTES_MAX + more), 0)] },
            close(&"k".repeat(KEY_BYTES_MAX + more)),
            session(&|spec| spec.ttl = Some(TTL_MIN - step)),
            session(&|spec| spec.ttl = Some(TTL_MAX + step)),
            session(&|spec| spec.name = "n".repeat(SESSION_BYTES_MAX - 11 + more)),
            session(&|spec| spec.node_checks = vec![String::new(); SESSION_BYTES_MAX - 10 + more]),
        ] {
            let checked = check(&command);
            assert_eq!(matches!(checked, Err(Error::Invalid { .. })), more == 1, "{command}");
            assert_eq!(State::with(&[""]).next(command).err().filter(|_| more == 1), checked.err());
        }
    }
    let short = check(&session(&|spec| spec.ttl = Some(Duration::from_secs(5)))).unwrap_err();
    assert_eq!(
        short.to_string(),
        "Invalid Session TTL '5000000000', must be between [10s=24h0m0s]"
    );
    let large = Arc::new(Entry { value: zeros(VALUE_BYTES_MAX), ..(*imported("k", 0)).clone() });
    assert!(check(&Command::Import { entries: vec![large.clone(); 2] }).is_ok());
    assert!(check(&Command::Import { entries: vec![large; 3] }).is_err());
}

/// All keys share one value, so this takes little memory.
fn full_state() -> State {
    let mut state = State::with(&["k/"]);
    state.next(create(1, 15, Behavior::Release)).unwrap();
    state.done(&[set("k/last", "")]);
    let value = zeros(VALUE_BYTES_MAX - 1000);
    while STATE_BYTES_MAX - state.bytes() > VALUE_BYTES_MAX as u64 {
        state.done(&[sized(&format!("k/big/{}", state.key_count()), &value)]);
    }
    state.done(&[sized("k/last", &zeros((STATE_BYTES_MAX - state.bytes()) as usize))]);
    assert_eq!(state.bytes(), STATE_BYTES_MAX);
    state
}

#[test]
fn a_full_state_accepts_all_that_does_not_grow_it() {
    let mut state = full_state();
    state.next(close("new/")).unwrap();
    for command in [
        Command::Transact(vec![set("k/new", "")]),
        create(2, 0, Behavior::Release),
        Command::Import { entries: vec![imported("new/k", 0)] },
    ] {
        assert!(matches!(state.next(command), Err(Error::Full { .. })));
    }
    let value = state.entry("k/last").value.clone();
    state.done(&[Operation::Lock { key: bytes("k/last"), value, flags: 1, session: id(1) }]);
    state.clone().done(&[set("k/new", ""), delete("k/big/1")]);
    state.clone().done(&[set("k/new", ""), delete_tree("k/big/")]);
    state.next(destroy(1)).unwrap();
    assert_eq!(state.delays().count(), 1);
}

#[test]
fn a_transaction_reads_a_limited_amount() {
    let mut state = full_state();
    let all = Operation::GetTree { prefix: bytes("k/") };
    let get = Operation::Get { key: bytes("k/big/1") };
    assert!(state.evaluate(&vec![get.clone(); 32]).is_ok());
    assert!(matches!(state.evaluate(&vec![get; 33]), Err(Error::Invalid { .. })));
    assert!(matches!(state.refuses(&[delete_tree("k/"), all]), Error::Invalid { .. }));
    assert_eq!(state.bytes(), STATE_BYTES_MAX);
}

#[test]
fn sessions_and_prefixes_are_limited_in_number() {
    let mut state = State::new(BASE);
    for n in 0..=SESSIONS_MAX {
        let (id, spec) = (SessionId((n as u128).to_be_bytes()), spec(0, Behavior::Release));
        let created = state.next(Command::CreateSession { id, spec });
        assert_eq!(matches!(created, Err(Error::Full { .. })), n == SESSIONS_MAX);
    }
    for n in 0..=PREFIXES_MAX {
        let closed = state.next(close(&format!("{n}/")));
        assert_eq!(matches!(closed, Err(Error::Full { .. })), n == PREFIXES_MAX);
    }
    state.next(close("1/within")).unwrap();
}
