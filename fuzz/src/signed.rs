//! The targets and samples of all that is signed. Whatever is accepted can be encoded again, and
//! nothing but the samples themselves has a valid signature.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::base::clocks::Hlc;
use tidings_proto::base::policy::{EXTERNALS, SERVICES};
use tidings_proto::base::time::{Now, Time};
use tidings_proto::membership::facts::Facts;
use tidings_proto::signed::change::SignedChange;
use tidings_proto::signed::collection::Collection;
use tidings_proto::signed::comparison::{PAGE_ITEMS_MAX, SignedComparison, answer_spans};
use tidings_proto::signed::content::{Blob, Content, SignedItem};
use tidings_proto::signed::fingerprint::PeerSums;
use tidings_proto::signed::health::is_same_service;
use tidings_proto::signed::inventory::{Extent, Inventory, Statement};
use tidings_proto::signed::root::SignedRoot;
use tidings_proto::signed::run::MemberRun;
use tidings_proto::trust::certificate::{AuthorityId, Grant, NodeCertificate, Role};
use tidings_proto::trust::pretend::{PretendKey, verify};
use tidings_proto::trust::revocation::Revocation;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Signer, Trust, bound_id};
use tidings_proto::wire::codec::{Reader, put_bytes};
use tidings_proto::wire::frame::{Frames, kind};

use super::decoders::CLUSTER;
use super::machine::{addr, id};

type Samples = Vec<Vec<u8>>;

const AUTHORITY_ID: AuthorityId = AuthorityId([1; 8]);
const NOW_MS: u64 = 1_700_000_000_000;
/// The most keys and bytes in a document here, so low that inputs can exceed them.
const LIMITS: (usize, usize) = (8, 1024);

fn authority() -> PretendKey {
    PretendKey::of("the authority")
}

fn verifier() -> Verifier {
    let mut verifier = Verifier::new(CLUSTER, verify);
    verifier.set_authorities(&[authority().public_key()]);
    verifier
}

fn trusts() -> [Trust; 3] {
    let all: [(&str, &[Role], &[&str]); 3] = [
        ("n1", &[], &[]),
        ("n2", &Role::ALL, &["web", "db-*"]),
        ("\u{fc}", &[Role::Voter], &["*"]),
    ];
    all.map(|(name, roles, services)| {
        let services = services.iter().map(|&name| name.to_owned()).collect();
        let (name, roles, expires_ms) = (name.to_owned(), roles.to_vec(), NOW_MS + 1000);
        authority().trust(Grant { name, issued_ms: NOW_MS - 1000, expires_ms, roles, services })
    })
}

/// Asserts that an input passes its checks if it is a sample, and only then.
fn assert_genuine(data: &[u8], is_accepted: bool, samples: &Samples) {
    assert_eq!(is_accepted, samples.iter().any(|sample| sample == data), "accepted, and a sample");
}

pub fn certificates() -> Samples {
    trusts().map(|trust| trust.certificate.bytes().to_vec()).to_vec()
}

pub fn certificate(data: &[u8]) {
    static GENUINE: LazyLock<Samples> = LazyLock::new(certificates);
    let Ok(read) = NodeCertificate::decode(data) else { return };
    assert_eq!(read.bytes(), data, "the bytes changed");
    let again = NodeCertificate::issue(&authority(), read.key, read.grant.clone());
    assert_eq!(again.expect("an accepted grant").grant, read.grant);
    assert!(read.grant.services.iter().all(|service| read.may_offer(service)));
    assert_genuine(data, verifier().check(&read, NOW_MS).is_ok(), &GENUINE);
}

pub fn revocations() -> Samples {
    let issue = |(name, until_ms)| Revocation::issue(&authority(), name, until_ms);
    let all = [("n1", NOW_MS), ("\u{fc}", 0), ("n2", (1 << 46) - 1)].map(issue);
    all.map(|revocation| revocation.expect("a revocation").bytes().to_vec()).to_vec()
}

pub fn revocation(data: &[u8]) {
    static GENUINE: LazyLock<Samples> = LazyLock::new(revocations);
    let Ok(read) = Revocation::decode(data) else { return };
    assert_eq!(read.bytes(), data, "the bytes changed");
    let again = Revocation::issue(&authority(), &read.name, read.until_ms).expect("accepted terms");
    assert_eq!((&again.name, again.until_ms), (&read.name, read.until_ms));
    assert_genuine(data, verifier().check_revocation(&read).is_ok(), &GENUINE);
}

pub fn signed_facts() -> Samples {
    let sign = |(trust, n): (Trust, usize)| {
        let (name, replaces) = (trust.certificate.name(), (n == 2).then_some(id(0)));
        let tags = BTreeMap::from_iter((1..n).map(|at| (format!("t{at}").into(), "v".into())));
        let facts = Facts::new(bound_id(name, id(n)), name, addr(n), 9, Hlc(1), replaces, &tags);
        let signed = facts.expect("facts").signed(&trust, CLUSTER, 1 << (10 * n), n as u8 - 1);
        signed.expect("the proof fits").bytes.to_vec()
    };
    let present: Samples = trusts().into_iter().zip(1..).map(sign).collect();
    // Release 0.9 also sets the second bit of the mode, which precedes the signature.
    let earlier = present.iter().zip(trusts()).map(|(facts, trust)| {
        let mut body = facts[..facts.len() - 64].to_vec();
        *body.last_mut().expect("a mode") |= 2;
        let signature = trust.signer.sign(&verifier().message("member record", &body));
        [&body[..], &signature].concat()
    });
    present.iter().cloned().chain(earlier).collect()
}

pub fn facts(data: &[u8]) {
    static GENUINE: LazyLock<Samples> = LazyLock::new(signed_facts);
    static TRUSTS: LazyLock<[Trust; 3]> = LazyLock::new(trusts);
    let Ok(read) = Facts::decode(data) else { return };
    assert_genuine(data, read.flaw(&verifier(), NOW_MS).is_none(), &GENUINE);
    // A new proof replaces the old one.
    if read.proof.is_some()
        && let Ok(again) = read.signed(&TRUSTS[0], CLUSTER, 7, 2)
    {
        let proof = again.proof.as_ref().expect("the new proof");
        assert_eq!((proof.incarnation, proof.standing), (7, 2));
        assert_eq!((again.id, &again.name, &again.tags), (read.id, &read.name, &read.tags));
    }
}

pub fn roots() -> Samples {
    let sign =
        |(trust, keyspace)| SignedRoot::sign(&trust, &verifier(), keyspace, NOW_MS, &[7; 32]);
    let roots = trusts().into_iter().zip([SERVICES, "config", EXTERNALS]).map(sign);
    roots.map(|root| root.expect("a root").bytes().to_vec()).collect()
}

pub fn root(data: &[u8]) {
    static GENUINE: LazyLock<Samples> = LazyLock::new(roots);
    static TRUSTS: LazyLock<[Trust; 3]> = LazyLock::new(trusts);
    let (Ok(read), verifier) = (SignedRoot::decode(data), verifier()) else { return };
    assert_eq!(read.bytes(), data, "the bytes changed");
    let again = SignedRoot::sign(&TRUSTS[0], &verifier, read.keyspace(), read.version, &read.hash);
    let again = again.expect("an accepted root");
    assert_eq!((again.authorship, again.version), (read.authorship, read.version));
    assert!(!read.replaces(&read));
    assert!(!(read.replaces(&again) && again.replaces(&read)));
    assert_genuine(data, read.check(&verifier, NOW_MS).is_ok(), &GENUINE);
}

pub fn run_roots() -> Samples {
    let run = MemberRun { id: NodeId([7; 16]), boot: 8, key: None };
    let signed = trusts().map(|trust| run.root(NOW_MS, &[7; 32], Some((&trust, &verifier()))));
    signed.into_iter().chain([run.root(NOW_MS, &[7; 32], None)]).collect()
}

pub fn run_root(data: &[u8]) {
    static GENUINE: LazyLock<Samples> = LazyLock::new(run_roots);
    static TRUSTS: LazyLock<[Trust; 3]> = LazyLock::new(trusts);
    let Ok(read) = SignedRoot::decode_in(Collection::MemberKeys, data) else { return };
    assert!(SignedRoot::decode(data).is_err(), "a root belongs to one collection");

    let run = read.run().expect("its author is a run");
    let is_known = |trust: &Trust| run.key == Some(trust.certificate.key);
    if TRUSTS.iter().any(is_known) {
        assert_genuine(data, run.has_signed(data, &verifier()), &GENUINE);
    }
}

/// Each sample is a list of leaves.
pub fn contents() -> Samples {
    let leaf = |keys: &str| {
        let item = |key: u8| {
            let value = (key != b'b').then(|| vec![key; usize::from(key % 8)].into());
            (vec![key].into(), SignedItem { written_ms: NOW_MS, value })
        };
        let mut out = Vec::new();
        put_bytes(&mut out, &Content::new(keys.bytes().map(item).collect()).top().bytes);
        out
    };
    let all: [&[&str]; 4] = [&[""], &["abc"], &["ab", "c", "de"], &["abcd", "efgh"]];
    all.map(|leaves| leaves.iter().flat_map(|keys| leaf(keys)).collect()).to_vec()
}

/// Reads the first blob as a top, and all of them as the leaves of one.
pub fn content(data: &[u8]) {
    let mut r = Reader::new(data);
    let read = || r.bytes(usize::MAX, "blob").ok().map(Blob::new);
    let blobs: Vec<Blob> = std::iter::from_fn(read).take(16).collect();
    let branch = Vec::from_iter([1].into_iter().chain(blobs.iter().flat_map(|blob| blob.hash)));
    for top in blobs.first().cloned().into_iter().chain([Blob::new(&branch)]) {
        let known = blobs.iter().map(|blob| (blob.hash, blob.bytes.clone())).collect();
        let Ok(read) = Content::assemble(top, Content::empty(), &known, LIMITS) else { continue };
        assert!(read.key_count() <= LIMITS.0);
        assert!(read.children().is_empty() || read.bytes() <= LIMITS.1);

        let edits = read.edits_since(Content::empty());
        assert_eq!(edits.len(), read.key_count());
        assert!(read_back(&Content::empty().edited(&edits)).edits_since(&read).is_empty());
        assert!(read.edited(&edits).iter().eq(read.iter()));
    }
}

fn read_back(content: &Content) -> Content {
    let blobs = content.blobs().map(|blob| (blob.hash, blob.bytes)).collect();
    let limits = (usize::MAX, usize::MAX);
    Content::assemble(content.top(), Content::empty(), &blobs, limits).expect("accepted items")
}

fn body_of(frame: &[u8]) -> Vec<u8> {
    Frames::new(frame).flatten().next().expect("a frame").1.to_vec()
}

/// A document of several leaves, whose keys are single bytes.
fn document() -> Content {
    let item = SignedItem { written_ms: NOW_MS, value: Some([7; 40].into()) };
    Content::new((0..=u8::MAX).map(|key| ([key].into(), item.clone())).collect())
}

pub fn changes() -> Samples {
    let root = SignedRoot::decode(&roots()[0]).expect("a root");
    let write = SignedItem { written_ms: NOW_MS, value: Some([1].into()) };
    let delete = SignedItem { written_ms: NOW_MS, value: None };
    let records = [([1].into(), None), ([9, 9].into(), Some(write)), ([200].into(), Some(delete))];

    let change_of = |count: usize| {
        let edits = records.iter().take(count).cloned().collect();
        body_of(&SignedChange::frames(&root, &document(), &edits, 1).expect("one part")[0])
    };
    (0..=records.len()).map(change_of).collect()
}

/// Accepted records make a document that peers can read, and that can be changed back.
pub fn change(data: &[u8]) {
    static BEFORE: LazyLock<Content> = LazyLock::new(document);
    let read = SignedChange::decode(Collection::SignedState, data)
        .or_else(|_| SignedChange::decode(Collection::MemberKeys, data));
    let Ok(edits) = read.and_then(|(_, change)| change.edits()) else {
        return;
    };

    let after = read_back(&BEFORE.edited(&edits));
    assert!(edits.iter().all(|(key, edit)| after.get(key) == edit.as_ref()));
    assert_eq!(after.edited(&BEFORE.edits_since(&after)).hash, BEFORE.hash);

    for record in edits.values().flatten().filter_map(|item| item.value.as_deref()) {
        assert!(!is_same_service(record, &[record, &[0]].concat()));
    }
}

fn inventory(count: u16) -> Inventory {
    let mut inventory = Inventory::default();
    for number in 0..count {
        let bytes = number.to_le_bytes().into();
        inventory.add_statement(Statement {
            kind: kind::REVOCATION,
            bytes,
            authority: AUTHORITY_ID,
            name_hash: 0,
        });
    }
    inventory
}

/// Requests, and a split.
pub fn comparisons() -> Samples {
    let request_of = |count| {
        let mut frame = Vec::new();
        SignedComparison::new(Extent::All, &[AUTHORITY_ID])
            .put_request(&inventory(count), &mut frame);
        body_of(&frame)
    };
    [0, 3, 200].map(request_of).into_iter().chain([vec![0; 8 * 65]]).collect()
}

/// Reads the input as a request, as a split, and as the sums of a ping.
pub fn comparison(data: &[u8]) {
    static OWN: LazyLock<Inventory> = LazyLock::new(|| inventory(300));
    let mut sent = 0;
    let page = answer_spans(&OWN, data, &mut Vec::new(), |_, _| sent += 1);
    assert!(sent <= PAGE_ITEMS_MAX && page.map_or(true, |page| page.examined >= sent));

    let mut asker = SignedComparison::new(Extent::Live, &[AUTHORITY_ID]);
    asker.put_request(&OWN, &mut Vec::new());
    let next = data.last_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    if asker.on_split(&OWN, data).and_then(|()| asker.on_end(next, true)).is_ok() {
        let mut frame = Vec::new();
        asker.put_request(&OWN, &mut frame);
        assert!(answer_spans(&OWN, &body_of(&frame), &mut Vec::new(), |_, _| ()).is_ok());
    }

    let now = Now { mono: Time::ZERO, wall_ms: NOW_MS };
    if let Ok(sums) = PeerSums::decode(data, now, Duration::from_secs(1)) {
        assert!(data.starts_with(&sums.present.to_le_bytes()));
    }
}
