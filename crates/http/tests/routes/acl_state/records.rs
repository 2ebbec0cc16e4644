//! What a token resolves to while records change, conflict, expire or are missing.

use std::sync::Arc;

use tidings::acl::AclReplica;
use tidings_server::acl::{
    ANONYMOUS, AclError, AclToken, KEYSPACE, Kind, Link, NodeIdentity, Policy, Put, Resource, Role,
    ServiceIdentity,
};
use tidings_server::config::tokens::Tokens;
use tokio::time::{Instant, sleep, timeout};

use super::fixture::{FILE, Fixture, Member, READS, ROOT, SECOND, hash, until, with_policies};

pub(super) async fn write_raw(member: &Member, pairs: impl IntoIterator<Item = (String, String)>) {
    let writes = pairs.into_iter().map(|(key, value)| (key.into(), Some(value.into())));
    AclReplica::new(member.node.clone()).write(writes.collect()).await.unwrap();
    sleep(SECOND / 10).await;
}

/// A token in the first version of the format.
pub(super) fn stored_token(n: usize, policy: &str) -> (String, String) {
    let (id, hash) =
        (format!("10000000-0000-0000-0000-{n:012}"), blake3::hash(format!("s{n}").as_bytes()));
    let value = format!(
        r#"{{"v1":{{"token":{{"hash":"{hash}","token":{{"accessor":"{id}","description":"",
        "grants":{{"policies":[{{"id":"{policy}"}}],"services":[],"nodes":[]}},"roles":[],
        "local":false,"expires_ms":null,"stamp":{{"created_ms":1,"modified_ms":1}}}}}}}}}}"#
    );
    (format!("token/{id}"), value)
}

#[tokio::test(start_paused = true)]
async fn among_ten_thousand_tokens_a_change_touches_only_those_that_depend_on_it() {
    let fixture = Fixture::new(None);
    let [a] = fixture.cluster(["a"]).await;
    let (many, few) =
        (a.policy("many", READS).await.unwrap(), a.policy("few", READS).await.unwrap());
    for batch in 0..200 {
        let policy = if batch == 0 { &few.id } else { &many.id };
        write_raw(&a, (0..50).map(|n| stored_token(batch * 50 + n, policy))).await;
    }
    let rights = |n| a.acl.resolve(hash(&format!("s{n}"))).unwrap().rights;
    let before: Vec<_> = (0..10_000).map(rights).collect();
    a.token("one more").await;
    a.acl.put_policy(ROOT, Put::Update, Policy { rules: String::new(), ..few }).await.unwrap();
    for (n, before) in before.iter().enumerate() {
        assert_eq!(Arc::ptr_eq(before, &rights(n)), n >= 50);
        assert_eq!(rights(n).may_read(Resource::Key, "k"), n >= 50);
    }
}

#[tokio::test(start_paused = true)]
async fn rights_follow_roles_identities_and_datacenters() {
    let fixture = Fixture::new(None);
    let [a] = fixture.cluster(["a"]).await;
    let (policy, mut grants) = (a.policy("p", READS).await.unwrap(), with_policies(&["p"]).grants);
    for (name, datacenter) in [("here", "dc1"), ("there", "dc2")] {
        grants
            .services
            .push(ServiceIdentity { name: name.into(), datacenters: vec![datacenter.into()] });
        grants.nodes.push(NodeIdentity { name: name.into(), datacenter: datacenter.into() });
    }
    let role = Role { name: "r".into(), grants, ..Role::default() };
    let role = a.acl.put_role(ROOT, Put::Create, role).await.unwrap().record;
    let roles = vec![Link { id: role.id.clone(), name: String::new() }];
    a.create("secret", AclToken { roles, ..AclToken::default() }).await.unwrap();
    let rights = a.acl.resolve(hash("secret")).unwrap().rights;
    assert_eq!(rights.writable_services(), ["here", "here-sidecar-proxy"]);
    assert!(rights.may_write(Resource::Node, "here") && !rights.may_write(Resource::Node, "there"));
    assert!(a.reads("secret", "k"));
    assert!(timeout(SECOND, a.acl.changed(hash("secret"), &rights)).await.is_err());
    let elsewhere = Policy { datacenters: vec!["dc2".into()], ..policy };
    a.acl.put_policy(ROOT, Put::Update, elsewhere).await.unwrap();
    timeout(SECOND, a.acl.changed(hash("secret"), &rights)).await.unwrap();
    assert!(!a.reads("secret", "k"));
    assert_eq!(a.acl.delete(Some(b"secret"), Kind::Role, &role.id).await, Err(AclError::Denied));
    a.acl.delete(ROOT, Kind::Role, &role.id).await.unwrap();
    assert!(a.acl.resolve(hash("secret")).unwrap().rights.is_empty());
}

#[tokio::test(start_paused = true)]
async fn other_members_get_no_secret_and_their_programs_cannot_write_records() {
    for fixture in Fixture::both() {
        let [a, b] = fixture.cluster(["admin", "b"]).await;
        let secret = "5ec7e700-0000-0000-0000-000000000000";
        let key = format!("token/{}", b.token(secret).await.accessor);
        assert!(matches!(b.acl.delete(ROOT, Kind::Token, secret).await, Err(AclError::Invalid(_))));
        until("it arrives", || a.accepts(secret)).await;
        let entries =
            a.node.query(|view, _| Vec::from_iter(view.entries(KEYSPACE, b""))).await.unwrap();
        let bytes = entries.into_iter().flat_map(|it| [it.key, it.value.unwrap()].concat());
        let text = String::from_utf8(bytes.collect()).unwrap();
        assert!(text.contains(&key) && !text.contains(secret) && !text.contains("root-root"));
        let keys = a.node.keyspace(KEYSPACE);
        assert!(keys.set(&key, "x").await.is_err() && keys.delete(&key).await.is_err());
        assert!(keys.set(&key, "x").ttl(SECOND).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_record_closes_what_depends_on_it_even_under_allow() {
    let mut fixture = Fixture::new(None);
    fixture.allows_by_default = true;
    let [a] = fixture.cluster(["a"]).await;
    let policy = a.policy("p", r#"key "vault" { policy = "deny" }"#).await.unwrap();
    let token = a.create("secret", with_policies(&["p"])).await.unwrap();
    let anonymous = AclToken { accessor: ANONYMOUS.into(), ..with_policies(&["p"]) };
    for damage in ["", "{\"v1\":", "{\"v2\":{}}", &stored_token(1, &policy.id).1] {
        for key in [format!("policy/{}", policy.id), format!("token/{ANONYMOUS}")] {
            a.acl.put_policy(ROOT, Put::Update, policy.clone()).await.unwrap();
            a.acl.put_token(ROOT, Put::Update, anonymous.clone(), None).await.unwrap();
            assert!(a.reads("", "k") && !a.reads("", "vault") && a.acl.health().unreadable == 0);
            write_raw(&a, [(key.clone(), damage.to_owned())]).await;
            assert!(!a.reads("", "k") && !a.reads("", "vault") && !a.accepts("s1"));
            assert_eq!(
                (a.accepts("secret"), a.acl.health().unreadable),
                (key.starts_with("token"), 1)
            );
        }
    }
    write_raw(&a, [(format!("deleted/token/{}", token.accessor), "damaged".to_owned())]).await;
    assert!(!a.accepts("secret"));
}

#[tokio::test(start_paused = true)]
async fn an_agent_without_a_copy_accepts_only_its_file_even_under_allow() {
    for mut fixture in Fixture::both() {
        fixture.allows_by_default = true;
        let [a, _b] = fixture.cluster(["admin", "b"]).await;
        a.token("secret").await;
        fixture.network.erase_disk("b");
        fixture.network.partition(["b"]);
        let b = fixture.start_with(fixture.node("b").join(["admin:7946"]), Some(FILE)).await;
        sleep(60 * SECOND).await;
        assert!(!b.acl.health().has_copy && b.reads("root-root-root", "k"));
        assert!(!b.reads("", "k") && !b.accepts("secret") && b.acl.dns().is_empty());
        fixture.network.heal();
        until("it syncs", || b.reads("", "k") && b.accepts("secret")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_secret_causes_a_sync_but_only_one_a_second() {
    for fixture in Fixture::both() {
        let [a, b] = fixture.cluster(["admin", "b"]).await;
        fixture.network.partition(["b"]);
        a.token("secret").await;
        sleep(SECOND / 5).await;
        fixture.network.heal();
        assert!(!b.accepts("secret") && b.acl.resolve_or_sync(hash("secret")).await.is_some());
        sleep(10 * SECOND).await;
        let syncs =
            async || b.node.stats().await.map(|it| it.state_syncs + it.signed_syncs).unwrap();
        let (before, began) = (syncs().await, Instant::now());
        while began.elapsed() < 5 * SECOND {
            assert!(b.acl.resolve_or_sync(hash("wrong")).await.is_none());
            sleep(SECOND / 100).await;
        }
        assert_eq!(syncs().await - before, 5);
        for secret in ["next", "one more", "the last"] {
            a.token(secret).await;
            assert!(b.acl.resolve_or_sync(hash(secret)).await.is_some());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_creations_of_a_name_or_a_secret_end_alike_everywhere_and_are_reported() {
    let fixture = Fixture::new(None);
    let [a, b] = fixture.cluster(["a", "b"]).await;
    fixture.network.partition(["b"]);
    let (first, second) = tokio::join!(a.policy("p", READS), a.policy("p", READS));
    assert!(first.is_ok() != second.is_ok());
    let other = b.policy("p", "").await.unwrap();
    let mut tokens = [a.token("secret").await, b.token("secret").await];
    tokens.sort_by_key(|token| token.accessor.clone());
    fixture.network.heal();
    for member in [&a, &b] {
        until("both are reported", || member.acl.health().duplicates == 2).await;
        assert_eq!(*member.acl.resolve(hash("secret")).unwrap().accessor, tokens[0].accessor);
    }
    assert!(matches!(a.create("new", with_policies(&["p"])).await, Err(AclError::Invalid(_))));
    a.acl.put_policy(ROOT, Put::Update, Policy { name: "q".into(), ..other }).await.unwrap();
    a.delete(&tokens[1]).await;
    assert!(!a.accepts("secret") && !b.accepts("secret") && a.acl.health().duplicates == 0);
}

#[tokio::test(start_paused = true)]
async fn tokens_expire_and_one_wrong_clock_removes_none() {
    let fixture = Fixture::new(None);
    let [a, b] = fixture.cluster(["a", "b"]).await;
    let for_a_minute =
        || AclToken { expires_ms: Some(b.acl.now_ms() + 60_000), ..AclToken::default() };
    b.create("secret", for_a_minute()).await.unwrap();
    fixture.network.set_clock_error("b", 86_400_000);
    b.create("second", for_a_minute()).await.unwrap();
    sleep(SECOND).await;
    assert!(!b.accepts("secret"));
    let rights = a.acl.resolve(hash("secret")).unwrap().rights;
    assert!(timeout(55 * SECOND, a.acl.changed(hash("secret"), &rights)).await.is_err());
    timeout(5 * SECOND, a.acl.changed(hash("secret"), &rights)).await.unwrap();
    assert!(!a.accepts("secret"));
    fixture.network.set_clock_error("a", 86_400_000);
    sleep(2 * SECOND).await;
    let before = b.acl.health().tokens;
    b.create("third", for_a_minute()).await.unwrap();
    assert_eq!(b.acl.health().tokens, before);
}

#[tokio::test(start_paused = true)]
async fn the_lines_default_and_dns_name_a_token_and_give_no_rights_themselves() {
    let fixture = Fixture::new(None);
    let [a] = fixture.cluster(["a"]).await;
    let file = format!("{FILE}\nDefault default-secret\r\ndns reading-secret\nread reading-secret");
    a.acl.replace_file(Some(Tokens::parse(&file).unwrap()));
    assert!(!a.accepts("") && !a.accepts("default-secret"));
    a.policy("p", READS).await.unwrap();
    let token = a.create("default-secret", with_policies(&["p"])).await.unwrap();
    assert!(a.reads("", "k") && a.acl.dns().may_read(Resource::Service, "web"));
    a.delete(&token).await;
    assert!(!a.accepts(""));
    let twice = Tokens::parse(&format!("{file}\ndns another-secret"));
    assert_eq!(twice.unwrap_err(), "no second dns token in line 5");
}

#[tokio::test(start_paused = true)]
async fn a_token_follows_each_change_of_a_policy_that_its_role_has_gained() {
    let fixture = Fixture::new(None);
    let [a] = fixture.cluster(["a"]).await;
    let policy = a.policy("p", READS).await.unwrap();
    let role = Role { name: "r".into(), ..Role::default() };
    let role = a.acl.put_role(ROOT, Put::Create, role).await.unwrap().record;

    let roles = vec![Link { id: String::new(), name: "R".into() }];
    let token = AclToken { roles, ..AclToken::default() };
    a.create("kept", token.clone()).await.unwrap();
    let deleted = a.create("deleted", token).await.unwrap();
    assert!(!a.reads("kept", "k") && a.accepts("deleted"));
    a.delete(&deleted).await;

    let role = Role { name: "renamed".into(), grants: with_policies(&["p"]).grants, ..role };
    a.acl.put_role(ROOT, Put::Update, role).await.unwrap();
    assert!(a.reads("kept", "k") && a.acl.role_named("r").is_none());

    for rules in ["", READS, ""] {
        let changed = Policy { rules: rules.into(), ..policy.clone() };
        a.acl.put_policy(ROOT, Put::Update, changed).await.unwrap();
        assert_eq!(a.reads("kept", "k"), rules == READS);
    }
}
