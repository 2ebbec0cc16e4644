//! Checks properties of the messages between sites that must hold for any bytes. Only fuzzing and
//! tests use this module, through the feature `_trials`.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::detection::coordinates::Coordinate;

use super::content::{Content, Items};
use super::error::{Fault, SiteError};
use super::kept;
use super::listing::{Counts, PoolMember, Site};
use super::message::{Call, Condition, Frame, Hello, Reply, Request, Topic, Welcome};
use super::records::{Claim, Ledger};
use crate::members::{NodeId, Status};
use crate::services::{Check, ExternalNode, Host, PackedInstance, PackedService, Service};

/// Parses the input as each kind of message, as a record of the pool, and as a file.
pub(crate) fn message(data: &[u8]) {
    if let Ok(hello) = Hello::decode(data) {
        assert!(!hello.from.contains(char::is_control));
        assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
    }
    if let Ok(welcome) = Welcome::decode(data) {
        assert_eq!(Welcome::decode(&welcome.encode()), Ok(welcome));
    }
    if let Ok(Some(frame)) = Frame::decode(data) {
        assert_eq!(Frame::decode(&frame.encode()), Ok(Some(frame)));
    }
    if let Ok(request) = Request::decode(data) {
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
    if let Ok(reply) = Reply::decode(data, "west") {
        assert_eq!(Reply::decode(&reply.encode(), "west").as_ref(), Ok(&reply));
        if let Reply::Changes(changes) = reply {
            copy(changes);
        }
    }
    let mut records = Ledger::default();
    records.add(b"west/1a", data);
    assert!(records.claims.iter().all(|claim| claim.name.eq_ignore_ascii_case("west")));
    if let Ok(all) = kept::decode(&[data, blake3::hash(data).as_bytes()].concat()) {
        assert_eq!(kept::decode(&kept::encode(&all)), Ok(all));
    }
}

/// Whatever a copy accepts belongs to its service, and can be read without a panic.
fn copy(changes: Vec<super::message::Change>) {
    let (topic, mut items) = (Topic::Service("web".to_owned()), Items::default());
    if changes.into_iter().try_for_each(|it| items.apply(&topic, it, None, 1)).is_err() {
        return;
    }
    for packed in &Content::after(None, items, 1).listing().instances {
        let instance = packed.unpack();
        assert_eq!(instance.service.name.to_lowercase(), "web");
        assert_eq!(packed.service.endpoint().port, instance.service.port);
        assert_eq!(packed.health, instance.health());
        let (key, record) = match packed.host.behind_cut {
            Some(_) => continue, // only a gateway marks a record, and not by the host's own mark
            None => packed.ship(),
        };
        let (again, _) = PackedInstance::unship((&key, &record), 1, None).expect("its own record");
        assert_eq!(again.unpack(), instance);
    }
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let (site, counts) = ("west".to_owned(), Counts { alive: 900, failed: 3, lost_sites: 1 });
    let (id, addr) = (NodeId::from_u128(7), ([10, 0, 0, 7], 7947).into());
    let (name, error) = ("gw.west".to_owned(), SiteError::new("west", Fault::Denied, "größe"));
    let hello = Hello { from: name.clone(), site: site.clone(), identity: "1a".repeat(16) };
    let kept_key = Some(b"config/".to_vec());
    let call = Call { site: site.clone(), is_write: true, kept_key, bytes: vec![7; 40] };
    let gateways = vec![PoolMember {
        id,
        name,
        addr,
        status: Status::Left,
        is_namesake: true,
        coordinate: Coordinate::decode(&[1; 14]).ok(),
    }];
    let (round_trip, members, fault) = (Some(Duration::from_millis(150)), Some(counts), None);
    let listed = Site { name: site.clone(), gateways, round_trip, members, fault };
    let mut instance = PackedInstance::of_host(Arc::new(Host {
        id,
        name: "db".to_owned(),
        addr,
        tags: [("zone".to_owned(), "a".to_owned())].into(),
        alive: true,
        avoided: false,
        is_unsteady: false,
        behind_cut: None,
        checks: vec![Check::new("disk")],
        external: Some(Arc::new(ExternalNode::new("db", "db.example.com"))),
    }));
    instance.service = PackedService::new(&Service::new("Web", 80).tag("v1").check("alive"));
    let (key, record) = instance.ship();
    let stored =
        kept::Stored { fresh_ms: 9, version: Some(8), pairs: vec![(key.clone(), record.clone())] };
    let file = kept::encode(&[((site.clone(), Vec::new()), stored)].into());
    let old = Condition {
        has_content: true,
        fault: Some((error.clone(), Duration::from_secs(9))),
        version: Some(8),
    };
    vec![
        hello.encode(),
        Welcome(Ok(counts)).encode(),
        Welcome(Err("it is starting".to_owned())).encode(),
        Frame::Piece { channel: 300, opens: true, is_last: false, bytes: b"part" }.encode(),
        Request::Call(call).encode(),
        Request::Follow { site: site.clone(), topic: Topic::Service("web".to_owned()) }.encode(),
        Reply::Failed(error).encode(),
        Reply::Sites(vec![listed]).encode(),
        Reply::Changes(vec![(key, Some(record)), (b"gone"[..].into(), None)]).encode(),
        Reply::Complete(old).encode(),
        Claim { created_ms: 5, identity: "1a".to_owned(), name: site }.write().1.expect("a claim"),
        file[..file.len() - blake3::OUT_LEN].to_vec(),
    ]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_call_and_its_reply_survive_their_encoding_and_later_fields(
            (site, is_write) in ("[a-zA-Z0-9_-]{1,64}", any::<bool>()),
            (kept_key, bytes, later) in any::<(Option<Vec<u8>>, Vec<u8>, Vec<u8>)>(),
        ) {
            let reply = Reply::Answer(bytes.clone());
            let request = Request::Call(Call { site, is_write, kept_key, bytes });
            let longer = |bytes: Vec<u8>| [bytes, later.clone()].concat();
            prop_assert_eq!(Request::decode(&longer(request.encode())), Ok(request));
            prop_assert_eq!(Reply::decode(&longer(reply.encode()), "west"), Ok(reply));
        }

        #[test]
        fn a_message_with_any_end_breaks_no_invariant(cut in 0..80usize, end: Vec<u8>) {
            for sample in samples() {
                message(&[&sample[..cut.min(sample.len())], &end].concat());
            }
        }
    }
}
