//! Under `require`, only administrators write records, and each of them keeps all.

use tidings::acl::AclReplica;
use tidings::signatures::Signatures::{Require, Warn};
use tidings::signatures::SigningError;
use tidings_server::acl::{AclError, AclToken, Put};
use tidings_server::config::tokens::Tokens;
use tokio::time::sleep;

use super::fixture::{FILE, Fixture, SECOND, until, with_policies};

#[tokio::test(start_paused = true)]
async fn an_administrator_checks_a_forwarded_change_itself() {
    let fixture = Fixture::new(Some(Require));
    let [admin, b] = fixture.cluster(["admin", "b"]).await;
    b.create("real-manager", with_policies(&["global-management"])).await.unwrap();
    b.token("without-rights").await;
    admin.acl.replace_file(Tokens::parse(&format!("{FILE}\ndefault root-root-root")).ok());
    let own = "management only-known-here\nmanagement without-rights\ndefault only-known-here";
    b.acl.replace_file(Tokens::parse(own).ok());
    let create = |by: Option<&'static [u8]>| {
        b.acl.put_token(by, Put::Create, AclToken::default(), Some("new"))
    };
    let unknown = create(Some(b"only-known-here")).await.unwrap_err().to_string();
    assert!(unknown.contains("\"admin\" does not know this token"), "{unknown}");
    assert_eq!(create(Some(b"without-rights")).await, Err(AclError::Denied));
    assert_eq!(create(None).await, Err(AclError::Denied));
    let direct = AclReplica::new(b.node.clone()).write(vec![(b"token/x".into(), None)]).await;
    assert!(direct.unwrap_err().to_string().contains("administrator"));
    assert!(!admin.accepts("new"));
    create(Some(b"real-manager")).await.unwrap();
    assert!(admin.accepts("new") && b.accepts("new"));
}

#[tokio::test(start_paused = true)]
async fn replacing_every_administrator_neither_removes_nor_revives_a_token() {
    let fixture = Fixture::new(Some(Require));
    let [first, second, c] = fixture.cluster(["admin-1", "admin-2", "c"]).await;
    let (token, _) = (second.token("deleted").await, first.token("kept").await);
    first.delete(&token).await;
    sleep(SECOND).await;
    fixture.network.crash("admin-1");
    c.token("meanwhile").await;
    fixture.revoke("admin-1", &c).await;
    let _third = fixture.start("admin-3").await;
    sleep(20 * SECOND).await;
    fixture.revoke("admin-2", &c).await;
    let c = fixture.restart("c").await;
    assert!(c.accepts("kept") && c.accepts("meanwhile") && !c.accepts("deleted"));
    sleep(20 * SECOND).await;
    assert!(matches!(c.create("deleted", AclToken::default()).await, Err(AclError::WasDeleted(_))));

    fixture.network.crash("admin-3");
    let refused = c.create("late", AclToken::default()).await.unwrap_err().to_string();
    assert!(refused.contains("no administrator") && c.accepts("kept"), "{refused}");
    fixture.revoke("admin-3", &c).await;
    c.acl.replace_file(None);
    assert!(!c.accepts("kept"));
    assert_eq!(c.acl.bootstrap("secret").await, Err(AclError::Bootstrapped));
}

#[tokio::test(start_paused = true)]
async fn records_and_deletes_survive_the_way_to_require_and_back() {
    let fixture = Fixture::new(Some(Warn));
    let [b] = fixture.cluster(["b"]).await;
    let (first, second, _) =
        (b.token("first").await, b.token("second").await, b.token("kept").await);
    b.delete(&first).await;
    let early = b.node.reload_signatures(&fixture.signing("b", Require), false).await;
    assert!(matches!(early, Err(SigningError::HidesPolicies)), "{early:?}");
    let admin = fixture.start("admin").await;
    for mode in [Require, Warn] {
        for node in [&b.node, &admin.node] {
            sleep(10 * SECOND).await;
            node.reload_signatures(&fixture.signing(node.name(), mode), false).await.unwrap();
        }
        sleep(SECOND).await;
        assert!(b.accepts("kept") && !b.accepts("first"));
        if mode == Require {
            assert!(b.delete(&second).await.unwrap().contains("two administrators"));
        }
    }
    let new = fixture.start("new").await;
    until("it syncs", || new.accepts("kept")).await;
    assert!(!new.accepts("first") && !new.accepts("second"));
}

#[tokio::test(start_paused = true)]
async fn a_change_without_a_warning_survives_the_revocation_of_its_signer() {
    for deletes in [true, false] {
        let fixture = Fixture::new(Some(Require));
        let [a, _b] = fixture.cluster(["admin-1", "admin-2"]).await;
        a.token("kept").await;
        let mut token = a.create("secret", with_policies(&["global-management"])).await.unwrap();
        sleep(2 * SECOND).await;
        token.grants.policies.clear();
        assert_eq!(if deletes { a.delete(&token).await } else { a.update(&token).await }, None);
        fixture.network.erase_disk("admin-1");
        let b = fixture.restart("admin-2").await;
        fixture.revoke("admin-1", &b).await;
        let b = fixture.restart("admin-2").await;
        assert!(b.accepts("kept") && !b.reads("secret", "k"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_member_passes_on_a_delete_whose_only_signer_is_revoked() {
    let fixture = Fixture::new(Some(Require));
    let [a, _b, d] = fixture.cluster(["admin-1", "admin-2", "d"]).await;
    let token = a.token("secret").await;
    sleep(2 * SECOND).await;
    fixture.network.crash("admin-2");
    for warning in [d.update(&token).await, a.delete(&token).await] {
        assert!(warning.unwrap().contains("two administrators"));
    }
    fixture.revoke("admin-1", &d).await;
    let d = fixture.restart("d").await;
    let b = fixture.start("admin-2").await;
    let _c = fixture.start_with(fixture.node("admin-3").join(["d:7946"]), Some(FILE)).await;
    sleep(60 * SECOND).await;
    assert!(!d.accepts("secret"));
    assert!(!b.accepts("secret") && d.acl.revived().is_empty());
}

#[tokio::test(start_paused = true)]
async fn restarted_administrators_delete_a_token_although_most_members_are_gone() {
    let fixture = Fixture::new(Some(Require));
    let names = ["admin-1", "admin-2", "admin-3", "b", "c", "d", "e"];
    let [first, ..] = fixture.cluster(names).await;
    let token = first.token("secret").await;
    sleep(5 * SECOND).await;
    names[3..].iter().for_each(|name| fixture.network.crash(name));

    let mut administrators = Vec::new();
    for name in &names[..3] {
        sleep(20 * SECOND).await;
        administrators.push(fixture.restart(name).await);
    }
    sleep(20 * SECOND).await;
    administrators[0].delete(&token).await;
    until("all refuse it", || administrators.iter().all(|it| !it.accepts("secret"))).await;
}

#[tokio::test(start_paused = true)]
async fn an_administrator_whose_minority_outgrows_the_other_side_still_signs_nothing() {
    let fixture = Fixture::new(Some(Require));
    let _founders = fixture.cluster(["admin", "b", "c"]).await;
    sleep(10 * SECOND).await;
    fixture.network.partition(["b", "c"]);
    fixture.network.crash("admin");

    let mut side = Vec::new();
    for name in ["admin", "d", "e", "f"] {
        side.push(fixture.start_with(fixture.node(name).join(["admin:7946"]), Some(FILE)).await);
    }
    sleep(60 * SECOND).await;
    let seen = side[0].node.query(|view, _| (view.alive(), view.connectivity().is_cut_off()));
    assert_eq!(seen.await.unwrap(), (4, false));
    let refused = side[0].create("early", AclToken::default()).await.unwrap_err().to_string();
    assert!(refused.contains("most members"), "{refused}");

    fixture.network.heal();
    sleep(60 * SECOND).await;
    side[0].create("late", AclToken::default()).await.unwrap();
}
