//! A delete is quick, durable and final, with and without signatures.

use tidings_server::acl::{AclError, AclToken, Put};
use tokio::time::{Instant, sleep};

use super::fixture::{FILE, Fixture, ROOT, SECOND, meet, until};

#[tokio::test(start_paused = true)]
async fn a_deleted_token_is_refused_on_fifty_agents_within_a_second() {
    for fixture in Fixture::both() {
        let mut all = vec![fixture.start("admin-1").await, fixture.start("admin-2").await];
        for n in 2..50 {
            all.push(
                fixture
                    .start_with(fixture.node(&format!("n{n}")).join(["admin-1:7946"]), Some(FILE))
                    .await,
            );
        }
        meet(&all).await;
        // With these, a signed document no longer fits a packet.
        for n in 0..5 {
            all[0].token(&format!("other-{n}")).await;
        }
        let token = all[7].token("secret").await;
        until("all accept it", || all.iter().all(|it| it.accepts("secret"))).await;
        let began = Instant::now();
        assert_eq!(all[31].delete(&token).await, None);
        assert!(!all[31].accepts("secret"));
        until("all refuse it", || all.iter().all(|it| !it.accepts("secret"))).await;
        println!("{:?}: {:?} of virtual time", fixture.mode, began.elapsed());
        assert!(began.elapsed() < SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_survives_the_loss_of_the_only_administrators_disk() {
    for fixture in Fixture::both() {
        let [a, _b] = fixture.cluster(["admin", "b"]).await;
        let (token, _) = (a.token("secret").await, a.token("kept").await);
        sleep(2 * SECOND).await;
        assert_eq!(a.delete(&token).await.is_some(), fixture.mode.is_some());
        fixture.network.erase_disk("admin");
        let b = fixture.restart("b").await;
        assert!(b.accepts("kept") && !b.accepts("secret"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_or_an_update_warns_until_a_second_disk_has_it() {
    for fixture in Fixture::both() {
        let [a, b] = fixture.cluster(["admin-1", "admin-2"]).await;
        let (other, token) = (a.token("other").await, a.token("secret").await);
        until("it arrives", || b.accepts("secret")).await;
        fixture.network.stall_disk("admin-2");
        assert!(a.update(&other).await.unwrap().contains("fewer than two"));
        assert!(a.delete(&token).await.unwrap().contains("fewer than two"));
        assert!(!a.accepts("secret") && !b.accepts("secret"));
        fixture.network.repair_disk("admin-2");
        assert_eq!((a.delete(&token).await, a.update(&other).await), (None, None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_counts_if_it_has_a_disk_even_if_it_checks_no_tokens() {
    let fixture = Fixture::new(None);
    let [a] = fixture.cluster(["a"]).await;
    let diskless = fixture.network.node("b").start().await.unwrap();
    diskless.joined().await.unwrap();
    let token = a.token("secret").await;
    assert!(a.delete(&token).await.is_some());
    let _plain = fixture.node("c").start().await.unwrap();
    until("it joins", || a.node.members().len() == 3).await;
    assert_eq!(a.delete(&token).await, None);
    let in_file = a.token("root-root-root").await;
    assert!(a.delete(&in_file).await.unwrap().contains("http_tokens"));
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_is_cut_off_never_revives_a_token_even_with_its_clock_ahead() {
    for fixture in Fixture::both() {
        let [a, b, c] = fixture.cluster(["admin-1", "admin-2", "c"]).await;
        let token = a.token("secret").await;
        until("it arrives", || b.accepts("secret")).await;
        fixture.network.partition(["admin-2"]);
        fixture.network.set_clock_error("admin-2", 86_400_000);
        assert_eq!(a.delete(&token).await.is_some(), fixture.mode.is_some());
        sleep(150 * SECOND).await;
        assert!(b.accepts("secret"));
        b.acl.put_token(ROOT, Put::Update, token.clone(), None).await.unwrap();
        b.token("later").await;
        fixture.network.heal();
        until("the sides sync", || {
            assert!(!a.accepts("secret") && !c.accepts("secret"));
            c.accepts("later") && !b.accepts("secret")
        })
        .await;
        let new = fixture.start("new").await;
        until("a new member syncs", || new.accepts("later")).await;
        assert!(!new.accepts("secret") && new.acl.token(&token.accessor).is_none());
        for (secret, again) in [("secret", AclToken::default()), ("other", token)] {
            assert!(matches!(new.create(secret, again).await, Err(AclError::WasDeleted(_))));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn restored_disks_never_revive_a_token() {
    for fixture in Fixture::both() {
        let (network, [a, _b, _c]) = (&fixture.network, fixture.cluster(["admin", "b", "c"]).await);
        let token = a.token("secret").await;
        sleep(2 * SECOND).await;
        let old = network.snapshot("admin");
        assert_eq!(a.delete(&token).await.is_some(), fixture.mode.is_some());
        sleep(150 * SECOND).await; // long enough for a garbage collection
        network.roll_back("admin", &old);
        network.partition(["admin"]);
        let a = fixture.start_with(fixture.node("admin").join(["admin:7946"]), Some(FILE)).await;
        assert!(a.accepts("secret"));
        sleep(60 * SECOND).await;
        match a.acl.put_token(ROOT, Put::Update, token, None).await {
            Ok(_) => assert_eq!(fixture.mode, None),
            Err(error) => assert!(error.to_string().contains("most members"), "{error}"),
        }
        network.heal();
        until("it syncs", || !a.accepts("secret")).await;
        sleep(10 * SECOND).await;
        a.token("later").await;
        let b = fixture.restart("b").await;
        until("its write arrives", || b.accepts("later")).await;
        assert!(!b.accepts("secret"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_has_filled_the_state_can_be_shut_out() {
    let (fixture, mut config) = (Fixture::new(None), tidings::Config::lan());
    (config.state_bytes_max, config.keyspace_bytes_max) = (1 << 20, 1 << 20);
    let start = |name| fixture.start_with(fixture.node(name).config(config.clone()), Some(FILE));
    let both = [start("a").await, start("b").await];
    meet(&both).await;
    let (token, keys) = (both[0].token("secret").await, both[0].node.keyspace("kv"));
    let mut refused = 0;
    for n in (0..40).rev() {
        refused += usize::from(keys.set(n.to_string(), vec![0; 1 << (n / 2)]).await.is_err());
    }
    assert!(refused > 0 && keys.set("some more", "bytes").await.is_err());
    sleep(20 * SECOND).await;
    assert_eq!(both[0].delete(&token).await, None);
    assert!(!both[1].accepts("secret"));
}
