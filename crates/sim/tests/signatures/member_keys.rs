//! Only a member can write its own keys, whatever another one sends.

use tidings_proto::Config;
use tidings_proto::signed::change::SignedChange;
use tidings_proto::signed::collection::Collection;
use tidings_proto::signed::content::{Content, Edits, SignedItem};
use tidings_proto::signed::root::SignedRoot;
use tidings_proto::signed::run::MemberRun;
use tidings_proto::wire::frame::Frames;
use tidings_sim::{World, WorldConfig};

use super::cluster::{SECOND, offer, send_frames, services_frame, start};

const AUTHOR: usize = 0;
const READER: usize = 1;
const LIAR: usize = 2;

fn cluster() -> World {
    let mut world = start(3, &Config::lan());
    world.set_own_keys(AUTHOR, vec![("ready".into(), "yes".into())]);
    offer(&mut world, AUTHOR, "web");
    world.run_for(SECOND);
    world.make_liar(LIAR);
    world
}

/// A later version of the author's keys, which this host signs. `alter` gets the bytes of its root.
fn version_by(world: &World, signer: Option<usize>, alter: impl Fn(&mut [u8])) -> Vec<u8> {
    let item = SignedItem { written_ms: 0, value: Some(b"no"[..].into()) };
    let edits = Edits::from([(b"ready"[..].into(), Some(item))]);
    let hash = Content::empty().edited(&edits).hash;
    let version = WorldConfig::default().wall_start_ms + 3_600_000;

    let run = MemberRun::of(&world.view(AUTHOR).facts(world.id(AUTHOR)).unwrap());
    let signer = signer.map(|host| world.view(host));
    let signing = signer.map(|view| (view.trust().unwrap(), &**view.verifier().unwrap()));
    let mut root = run.root(version, &hash, signing);
    alter(&mut root);

    let root = SignedRoot::decode_in(Collection::MemberKeys, &root).unwrap();
    SignedChange::frames(&root, Content::empty(), &edits, 1).unwrap()[0].to_vec()
}

fn shown_after(world: &mut World, frame: &[u8]) -> Vec<u8> {
    send_frames(world, LIAR, READER, frame);
    world.run_for(SECOND);

    let keys = world.view(READER).member_keys(world.id(AUTHOR)).unwrap();
    keys.get(b"ready").unwrap().value.as_deref().unwrap().to_vec()
}

#[test]
fn only_the_key_in_the_record_of_a_member_signs_its_keys() {
    let mut world = cluster();
    let unsigned = version_by(&world, None, |_| {});
    let by_another = version_by(&world, Some(LIAR), |_| {});
    let damaged = version_by(&world, Some(AUTHOR), |root| root[root.len() - 1] ^= 1);
    for forged in [unsigned, by_another, damaged] {
        assert_eq!(shown_after(&mut world, &forged), b"yes");
    }

    let genuine = version_by(&world, Some(AUTHOR), |_| {});
    assert_eq!(shown_after(&mut world, &genuine), b"no", "the same way works with the right key");
}

#[test]
fn a_root_in_the_wrong_collection_is_malformed() {
    let mut world = cluster();
    let keys = version_by(&world, Some(AUTHOR), |_| {});
    let (_, bare_keys) = Frames::new(&keys).next().unwrap().unwrap();

    let mut services = Vec::new();
    Collection::MemberKeys.put(&mut services, |out| out.extend(services_frame(&world, AUTHOR)));

    assert_eq!(shown_after(&mut world, bare_keys), b"yes");
    assert_eq!(shown_after(&mut world, &services), b"yes");
    assert_eq!(world.node(READER).stats().drop_malformed, 2);
}
