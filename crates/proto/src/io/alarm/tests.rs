//! Compares what each alarm shows with `expected.txt`. Logs, traces and alert rules depend on it.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::policy::Policy;
use crate::io::Alarm::{self, *};
use crate::io::JoinFailure;

#[test]
fn each_alarm_keeps_its_name_its_number_its_subject_and_its_text() {
    let alarms = [of_members(), of_keys(), of_signatures(), of_consensus(), of_store()].concat();
    assert_eq!(BTreeSet::from_iter(alarms.iter().map(Alarm::kind)).len(), Alarm::KINDS);

    let mut shown = String::new();
    for alarm in alarms {
        let (text, source) = (alarm.to_string(), alarm.source().unwrap_or_default());
        let subject = alarm.subject().replace(&text, "TEXT");
        writeln!(shown, "{} {} [{subject}] [{source}] {text}", alarm.kind(), alarm.name()).unwrap();
    }
    for (line, expected) in shown.lines().zip(include_str!("expected.txt").lines().chain([""])) {
        assert_eq!(line, expected);
    }
}

fn of_members() -> Vec<Alarm> {
    let (name, from) = (|| "web-1".to_owned(), FROM.parse().unwrap());
    vec![
        NameConflict { name: name(), holder: ID, loser: NodeId([2; 16]) },
        NameConflict { name: name(), holder: ID, loser: ID },
        IdentityTaken { id: ID },
        Alone { id: ID },
        NoSeed { addr: Some(from), reason: JoinFailure::Refused },
        NoSeed { addr: None, reason: JoinFailure::Unresolved },
        IncarnationJump { id: ID, from: 1, to: 900 },
        ForgedAccusation { name: name(), from },
        Flood { from },
        DatagramsBlocked { name: name() },
        StreamsBlocked { name: name() },
        StreamsRestored { name: name() },
        Flapping { name: name() },
        Paused { lasted: TIME },
        ForeignCluster { from },
        UnknownKey { from, key: "plain".into(), packets: 3 },
        UnknownKey { from, key: "1a2b".into(), packets: 3 },
        BrokenPacket { from, packets: 3 },
        UnprovenConnection { from, connections: 3 },
        OlderRelease { from },
        StartedAlone { answered: 1, seeds: 3 },
        TooFewSeeds { answered: 1, seeds: 3 },
        UnreachableAddress { name: name(), addr: from },
        Stranger { name: name(), addr: from },
        NetworkRefused { from },
        JoinCommandFailed { reason: "why".into() },
        PacketLoss { name: Some(name()) },
        PacketLoss { name: None },
        LinkCut { name: name(), zones: None },
        LinkCut { name: name(), zones: Some(("east".into(), "west".into())) },
        TransferSlow { name: name() },
    ]
}

fn of_keys() -> Vec<Alarm> {
    let (keyspace, key) = (|| "kv".into(), || b"a\xff\n"[..].into());
    vec![
        ClockAhead { by: TIME, writer: ID },
        TwoValues { keyspace: keyspace(), key: key(), writer: ID },
        StateFault { peer: ID },
        DiskFailed,
        DiskRecovered,
        PolicyConflict { keyspace: "kv".into(), stands: Policy::default() },
        BitRot { keyspace: keyspace(), key: key() },
        BitRotMended { keyspace: keyspace(), key: key() },
        Full { what: "entries", max: 9 },
        MergeHook { keyspace: keyspace(), key: key(), reason: "why".into() },
        Unreadable { records: 2 },
        WatchFailed { watch: "the key a".into(), reason: "why".into() },
        EventsMissed { from: "web-1".into() },
        Diverged { peer: "web-1".into() },
        ValueOversized { keyspace: keyspace(), key: key(), bytes: 600_000 },
    ]
}

fn of_signatures() -> Vec<Alarm> {
    let (name, reason, from) = (|| "web-1".to_owned(), || "why".to_owned(), FROM.parse().unwrap());
    let mut alarms = vec![
        Uncertified { name: Some(name()), from, reason: reason(), is_refused: true },
        Uncertified { name: None, from, reason: reason(), is_refused: false },
        CertificateRefused { by: from, reason: reason() },
        Revoked { name: name() },
        Rejected { what: "a record", reason: reason(), sender: Some(name()), from },
        Rejected { what: "a record", reason: reason(), sender: None, from },
    ];
    let left = [0, 7199, 7200, 172_800].map(Duration::from_secs);
    alarms.extend(left.map(|left| CertificateExpires { left }));
    alarms
}

fn of_consensus() -> Vec<Alarm> {
    vec![
        ConsensusNoQuorum { silent: Vec::new() },
        ConsensusNoQuorum { silent: vec!["a".into(), "b".into()] },
        ConsensusVoterSilent { name: "a".into() },
        ConsensusVoterReplaced { old: "a".into(), new: "a".into() },
        ConsensusVoterReplaced { old: "a".into(), new: "b".into() },
        ConsensusVoterRolledBack { name: "a".into() },
        ConsensusForeignLog { log: "1a2b".into() },
        ConsensusStorage { reason: "why".into() },
        ConsensusNearlyFull { bytes: 5 << 20 },
        ConsensusHiddenKey { key: b"locks/a"[..].into() },
    ]
}

fn of_store() -> Vec<Alarm> {
    let owners = || vec!["a".to_owned(), "b".to_owned()];
    vec![
        StoreDisk { reason: "why".into() },
        StoreDamaged { slot: 7 },
        StoreFileDamaged { reason: "why".into() },
        StoreOutdated { records: 2 },
        StoreForeignRing { ring: "1a2b".into() },
        StoreFull { disk_bytes: 9 << 20, free_bytes: 1 << 20 },
        StoreWaiting { partitions: 2, owners: owners() },
        StoreDeletesLost { partitions: 2 },
        StoreClock { name: "a".into(), by: TIME, is_ahead: true },
        StoreClock { name: "a".into(), by: TIME, is_ahead: false },
        StoreNoQuorum { partitions: 2, owners: owners() },
        StoreCopiesMissing { partitions: 2, owners: owners() },
        StoreConflicts { keys: 2 },
        RedisRefused { command: "XADD".into() },
        PubsubLost { name: "a".into(), reason: "why".into() },
        PubsubSlowSubscriber,
        LargeSortedSet { slot: 7 },
        SortedSetFull { slot: 7 },
    ]
}

const ID: NodeId = NodeId([1; 16]);
const FROM: &str = "10.0.0.1:7946";
const TIME: Duration = Duration::from_millis(2540);
