//! Signed services go when their member is forgotten, and return only with a new signature.

use tidings_proto::Config;
use tidings_proto::base::policy::SERVICES;
use tidings_proto::io::Command;
use tidings_sim::World;

use super::cluster::{
    SECOND, add_member, all_have, durable, has, offer, send_frames, services_frame, start,
};

const AUTHOR: usize = 4;
const LIAR: usize = 3;

#[test]
fn services_leave_memory_and_disk_although_a_peer_remembers_them_longer() {
    let (mut world, key) = with_a_service();
    let patient = add_member(&mut world, &durable());
    world.run_for(15 * SECOND);
    assert!(is_stored(&world, 0, &key));

    world.crash(AUTHOR);
    world.run_for(60 * SECOND);
    let newcomer = add_member(&mut world, &forgetful());
    world.run_for(20 * SECOND);
    let before = comparisons(&world);
    world.run_for(120 * SECOND);

    assert!(has(&world, patient, SERVICES, &key));
    for host in (0..AUTHOR).chain([newcomer]) {
        assert!(!has(&world, host, SERVICES, &key) && !is_stored(&world, host, &key), "n{host}");
    }
    assert!(comparisons(&world) - before <= 4);
}

/// Otherwise an agent that restarts during a cut tells its proxy that these services do not exist.
#[test]
fn the_services_of_a_member_that_only_the_disk_names_are_still_its_to_offer() {
    let (mut world, key) = with_a_service();
    world.run_for(15 * SECOND);
    world.split_off([0]);
    world.crash(0);
    world.restart(0);
    world.run_for(SECOND / 2);

    assert!(world.view(0).facts(world.id(AUTHOR)).is_none());
    assert!(has(&world, 0, SERVICES, &key) && world.view(0).may_offer(world.id(AUTHOR), "web"));
}

#[test]
fn a_newcomer_does_not_fetch_the_services_of_a_member_that_has_left() {
    let (mut world, key) = with_a_service();
    world.command(AUTHOR, Command::Leave);
    world.run_for(10 * SECOND);
    world.crash(AUTHOR);

    let newcomer = add_member(&mut world, &forgetful());
    world.run_for(2 * SECOND);
    assert!(has(&world, 0, SERVICES, &key) && world.view(newcomer).synced());
    assert_eq!(world.node(newcomer).stats().documents_installed, 0);
    assert_eq!(world.view(newcomer).signed_fingerprint(), world.view(0).signed_fingerprint());
}

#[test]
fn a_forgotten_member_signs_anew_after_a_restart_or_a_cut() {
    type Step = fn(&mut World);
    let absences: [(Step, Step); 2] = [
        (|world| world.crash(AUTHOR), |world| world.restart(AUTHOR)),
        (|world| world.split_off([AUTHOR]), |world| world.net.heal()),
    ];
    for (go, come_back) in absences {
        let (mut world, key) = with_a_service();
        let version = world.view(0).document_version(SERVICES, "n4");
        go(&mut world);
        world.run_for(90 * SECOND);
        assert!(!has(&world, 0, SERVICES, &key));

        come_back(&mut world);
        await_return(&mut world);
        world.run_for(3 * SECOND);
        assert!(all_have(&world, SERVICES, &key));
        assert!(world.view(0).document_version(SERVICES, "n4") > version);
    }
}

#[test]
fn a_member_signs_anew_after_a_verdict_but_not_after_a_suspicion() {
    for (seconds, signs_anew) in [(4, false), (20, true)] {
        let (mut world, _) = with_a_service();
        let version = world.view(0).document_version(SERVICES, "n4");
        world.pause(AUTHOR);
        world.run_for(seconds * SECOND);
        world.resume(AUTHOR);
        world.run_for(5 * SECOND);

        assert!(world.node(AUTHOR).stats().refutations_own > 0);
        assert_eq!(world.view(0).document_version(SERVICES, "n4") > version, signs_anew);
    }
}

#[test]
fn a_forgotten_member_returns_from_an_old_copy_of_its_disk() {
    let (mut world, _) = with_a_service();
    let backup = world.back_up(AUTHOR);
    for _ in 0..3 {
        world.crash(AUTHOR);
        world.restart(AUTHOR);
        world.run_for(5 * SECOND);
    }
    leave_and_be_forgotten(&mut world);

    world.roll_back(AUTHOR, backup);
    world.restart(AUTHOR);
    world.run_for(5 * SECOND);
    let key = offer(&mut world, AUTHOR, "web");
    world.run_for(SECOND);
    assert!(all_have(&world, SERVICES, &key));
}

#[test]
fn no_peer_brings_an_old_version_back() {
    let (mut world, key) = with_a_service();
    let old = services_frame(&world, AUTHOR);
    leave_and_be_forgotten(&mut world);

    world.make_liar(LIAR);
    send_frames(&mut world, LIAR, 0, &old);
    assert!(!has(&world, 0, SERVICES, &key));

    rebuild_author(&mut world);
    send_frames(&mut world, LIAR, 0, &old);
    assert!(!has(&world, 0, SERVICES, &key));
}

#[test]
fn the_version_of_a_former_host_with_a_fast_clock_does_not_remove_new_services() {
    let (mut world, former) = with_a_service();
    world.clock_mut(AUTHOR).step_wall(600_000);
    offer(&mut world, AUTHOR, "ahead");
    world.run_for(SECOND);
    let old = services_frame(&world, AUTHOR);
    world.clock_mut(AUTHOR).step_wall(-600_000);
    leave_and_be_forgotten(&mut world);

    rebuild_author(&mut world);
    world.run_for(5 * SECOND);
    let key = offer(&mut world, AUTHOR, "web");
    world.run_for(SECOND);
    assert!(all_have(&world, SERVICES, &key));

    world.make_liar(LIAR);
    send_frames(&mut world, LIAR, 0, &old);
    world.run_for(SECOND);
    assert!(all_have(&world, SERVICES, &key) && !has(&world, 0, SERVICES, &former));
}

fn forgetful() -> Config {
    Config { member_retention: 20 * SECOND, ..durable() }
}

fn with_a_service() -> (World, Vec<u8>) {
    let mut world = start(5, &forgetful());
    let key = offer(&mut world, AUTHOR, "web");
    world.run_for(SECOND);
    assert!(all_have(&world, SERVICES, &key));
    (world, key)
}

fn leave_and_be_forgotten(world: &mut World) {
    world.command(AUTHOR, Command::Leave);
    world.run_for(10 * SECOND);
    world.crash(AUTHOR);
    world.run_for(50 * SECOND);
    assert!(world.view(0).facts(world.id(AUTHOR)).is_none());
}

fn rebuild_author(world: &mut World) {
    world.lose_disk(AUTHOR);
    world.restart(AUTHOR);
    await_return(world);
}

fn await_return(world: &mut World) {
    assert!((0..1200).any(|_| {
        world.run_for(SECOND / 10);
        world.view(0).is_live(world.id(AUTHOR))
    }));
}

fn is_stored(world: &World, host: usize, key: &[u8]) -> bool {
    let pairs = world.disk(host).pairs();
    pairs.iter().any(|(_, value)| value.windows(key.len()).any(|bytes| bytes == key))
}

fn comparisons(world: &World) -> u64 {
    world.up().map(|host| world.node(host).stats().signed_syncs).sum()
}

#[test]
fn the_counted_size_of_the_services_is_that_of_all_documents() {
    let check = |world: &World, documents: usize| {
        let view = world.view(0);
        let held = Vec::from_iter(view.documents().filter(|it| **it.root.keyspace() == *SERVICES));
        let counted = &view.keyspace_uses()[SERVICES];
        assert_eq!(held.len(), documents);
        assert_eq!(counted.bytes, held.iter().map(|it| it.content.bytes()).sum::<usize>());
        Vec::from_iter(counted.writers.iter().map(|(name, _)| name.clone()))
    };

    let (mut world, _) = with_a_service();
    for author in 0..=AUTHOR {
        (0..=author).for_each(|number| drop(offer(&mut world, author, &number.to_string())));
    }
    world.run_for(15 * SECOND);
    assert_eq!(check(&world, 5), ["n4", "n3", "n2"]);

    leave_and_be_forgotten(&mut world);
    assert_eq!(check(&world, 4), ["n3", "n2", "n1"]);
    world.crash(0);
    world.restart(0);
    assert_eq!(check(&world, 4), ["n3", "n2", "n1"]);
}
