//! The bytes of format 1. Voters and backups have stored them, so they never change.

use super::*;
use crate::state::trials;
use tidings_proto::wire::record::{DecodeError, Wire};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

fn commands() -> Vec<Command> {
    let (key, value, session) = (|| bytes("k"), || bytes("v"), id(0xab));
    let (flags, index) = (2, 300);
    let holder = Some(Holder { session, token: 5 });
    let entry = Entry { modify_index: 6, lock_index: 3, holder, ..(*imported("k", 4)).clone() };
    let operations = [
        Operation::Set { key: key(), value: value(), flags },
        Operation::Cas { key: key(), value: value(), flags, index },
        Operation::Lock { key: key(), value: value(), flags, session },
        Operation::Unlock { key: key(), value: value(), flags, session },
        Operation::Get { key: key() },
        Operation::GetOrEmpty { key: key() },
        Operation::GetTree { prefix: key() },
        Operation::Delete { key: key() },
        Operation::DeleteCas { key: key(), index },
        Operation::DeleteTree { prefix: key() },
        Operation::CheckIndex { key: key(), index },
        Operation::CheckSession { key: key(), session },
        Operation::CheckNotExists { key: key() },
    ];
    vec![
        Command::Transact(operations.to_vec()),
        create(0xab, 1, Behavior::Delete),
        destroy(0xab),
        Command::ExpireSession { id: session, term: 9 },
        Command::EndDelay { began: 300, term: 9 },
        close("k"),
        Command::CancelPrefix { prefix: key() },
        Command::Import { entries: vec![Arc::new(entry)] },
        Command::OpenPrefix { prefix: key(), withhold: Some(Duration::from_secs(60)) },
    ]
}

/// Commands that leave something in every part of the state.
fn history() -> Vec<Command> {
    vec![
        close("a/"),
        open("a/"),
        create(1, 15, Behavior::Release),
        create(2, 15, Behavior::Delete),
        Command::Transact(vec![lock("a/held", 1), lock("a/delayed", 2), set("a/held", "v")]),
        destroy(2),
        close("b/"),
        Command::Import { entries: vec![imported("b/k", 0)] },
        Command::OpenPrefix { prefix: bytes("a/"), withhold: Some(Duration::from_secs(60)) },
    ]
}

#[test]
fn every_command_keeps_its_bytes() {
    let encoded: Vec<String> = commands().iter().map(|command| hex(&command.encode())).collect();
    assert_eq!(encoded, COMMANDS);
    for (command, pinned) in commands().into_iter().zip(COMMANDS) {
        assert_eq!(Command::decode(&unhex(pinned)), Ok(command));
    }
}

#[test]
fn a_state_keeps_its_bytes() {
    let mut state = State::new(BASE);
    history().into_iter().for_each(|command| drop(state.next(command).unwrap()));
    // The deletions were appended to the record, which is 17 bytes longer for them.
    let with_deletions = STATE.replacen("019e01", "01af01", 1) + DELETIONS;
    assert_eq!(hex(&state.encode()), with_deletions);

    let mut stored = State::decode(&unhex(STATE)).unwrap();
    assert_eq!((hex(&stored.encode()).as_str(), stored.bytes()), (STATE, state.bytes()));
    assert_eq!(stored.entry("a/held").holder, Some(Holder { session: id(1), token: BASE + 5 }));
    stored.next(Command::EndDelay { began: BASE + 9, term: TERM }).unwrap();
    assert_eq!(stored.fails(&[lock("a/held", 1), lock("a/delayed", 1)]), [(1, Failure::Delayed)]);
}

#[test]
fn a_state_that_is_cut_off_contradicts_itself_or_has_another_format_is_refused() {
    let whole = unhex(STATE);
    assert!((0..whole.len()).all(|length| State::decode(&whole[..length]).is_err()));
    let refusal = |bytes: &[u8]| State::decode(bytes).unwrap_err();
    let later = [&[2], &whole[1..]].concat();
    assert_eq!(refusal(&later), DecodeError::Invalid("the format of the state"));
    let other_session = STATE.replacen(&"01".repeat(16), &"03".repeat(16), 1);
    assert_eq!(refusal(&unhex(&other_session)), DecodeError::Invalid("the holder of a key"));
}

/// `WRITE_CORPUS=1` writes the valid inputs again.
#[test]
fn the_corpus_breaks_nothing() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = root.join("../../fuzz/corpus/consensus_state");
    if std::env::var_os("WRITE_CORPUS").is_some() {
        let joined = |list: Vec<Command>| list.iter().flat_map(Wire::encode).collect();
        std::fs::create_dir_all(&folder).unwrap();
        for (n, input) in [unhex(STATE), joined(commands()), joined(history())].iter().enumerate() {
            std::fs::write(folder.join(format!("valid-{n:02}")), input).unwrap();
        }
    }
    let files = std::fs::read_dir(folder).unwrap();
    let inputs: Vec<_> = files.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    assert!(inputs.len() >= 3);
    inputs.iter().for_each(|input| trials::run(input));
}

const COMMANDS: [&str; 9] = [
    "01770d0105016b0176020207016b017602ac020315016b017602abababababababababababababababab0415\
     016b017602abababababababababababababababab0502016b0602016b0702016b0802016b0904016bac020a\
     02016b0b04016bac020c12016babababababababababababababababab0d02016b",
    "0234abababababababababababababababab23036a6f6201610101046469736b01037765620180acc7f03703\
     3135738094ebdc030200",
    "0310abababababababababababababababab",
    "0411abababababababababababababababab09",
    "0503ac0209",
    "0602016b",
    "0702016b",
    "081f011d016b036f6c64070406030111abababababababababababababababab05",
    "0909016b0180b09dc2df01",
];

const DELETIONS: &str = "10e8070109612f64656c61796564ee0700";

const STATE: &str = "\
     019e01e807f10707020402612f010402622f00ee0701360101010101010101010101010101010123036a6f62\
     01610101046469736b01037765620180acc7f0370331357380acc7f0370100eb070213ee0780acc7f0370101\
     09612f64656c6179656409f10780b09dc2df0100022306612f68656c64017600ed07ed070101120101010101\
     0101010101010101010101ed070f03622f6b036f6c6407f007f0070000";
