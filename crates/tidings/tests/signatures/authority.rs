//! The list of an authority, its revocations, and reloads that would lose something.

use std::fs;
use std::time::{Duration, SystemTime};

use tidings::signatures::Signatures::Require;
use tidings::signatures::{Authority, Role, SigningError, Terms, read_certificate};
use tidings::{Node, Status};
use tokio::time::sleep;

use crate::signatures::fixture::{Fixture, joined, meet, until};
use crate::signatures::state::{external, offered};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

async fn has_left(node: &Node, name: &str) {
    let status = || node.members().get(name).map(|member| member.status);
    until("it is out", async || status() == Some(Status::Left)).await;
}

#[tokio::test(start_paused = true)]
async fn a_revocation_covers_a_certificate_from_the_future_with_or_without_a_list() {
    for has_list in [true, false] {
        let fixture = Fixture::new(1);
        let ahead = fixture.now().max(SystemTime::now()) + 20 * YEAR;
        fixture.issue("b", |terms| terms.issued_at(ahead));
        if !has_list {
            fs::remove_file(fixture.path("authority.issued")).unwrap();
        }
        let [a, b] = fixture.cluster(["a", "b"], Require).await;
        assert_eq!(fixture.authority.issued().unwrap().is_complete, has_list);
        // The second round revokes a certificate that was issued after a revocation.
        for _ in 0..2 {
            fixture.authority.revoke("b").unwrap();
            fixture.reload(&a, Require).await;
            has_left(&a, "b").await;
            let now = fixture.now();
            fixture.issue("b", |terms| terms.issued_at(now));
            let renewed = read_certificate(&fixture.certificate("b")).unwrap();
            assert!(renewed.expires <= now + YEAR && (has_list || renewed.issued <= now));
            fixture.reload(&b, Require).await;
            meet([&a, &b]).await;
            assert_eq!(a.missed_by_revocations().await.unwrap(), [""; 0]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_a_revocation_by_the_clock_has_missed_is_named() {
    let fixture = Fixture::new(2);
    fixture.issue("b", |terms| terms.issued_at(fixture.now() + YEAR));
    let [a, _b] = fixture.cluster(["a", "b"], Require).await;
    fixture.revoke("b");
    fixture.reload(&a, Require).await;
    assert_eq!(a.missed_by_revocations().await.unwrap(), ["b"]);
    fixture.authority.revoke_unlisted("b").unwrap();
    fixture.reload(&a, Require).await;
    has_left(&a, "b").await;
}

#[tokio::test(start_paused = true)]
async fn only_a_complete_list_refuses_a_name() {
    let fixture = Fixture::new(3);
    fixture.issue("d.example.com", |terms| terms);
    let refused = fixture.authority.revoke("d").unwrap_err().to_string();
    assert!(refused.contains("a name that this authority has issued"), "{refused}");
    let pattern = fixture.authority.issue(&Terms::new("web-*"), &fixture.path("w")).unwrap_err();
    assert!(pattern.to_string().contains("not a pattern"), "{pattern}");

    // A crash has cut the last line.
    let list = fs::read(fixture.path("authority.issued")).unwrap();
    fs::write(fixture.path("authority.issued"), &list[..list.len() - 40]).unwrap();
    fixture.issue("e", |terms| terms);
    fixture.authority.revoke("d.example.com").unwrap();
    let issued = fixture.authority.issued().unwrap();
    let names: Vec<_> = issued.certificates.iter().map(|it| (&*it.0.name, it.1)).collect();
    assert_eq!((names, issued.is_complete), (vec![("e", false)], false));
}

#[tokio::test(start_paused = true)]
async fn joined_lines_are_two_records_and_get_a_warning() {
    let fixture = Fixture::new(4);
    let [a, _b] = fixture.cluster(["a", "b"], Require).await;
    fixture.revoke("b");
    let (file, signing) = (fixture.path("authorities"), fixture.signing("a", Require));
    assert_eq!(signing.warnings(), [""; 0]);
    fs::write(&file, fs::read_to_string(&file).unwrap().replace('\n', "")).unwrap();
    fixture.reload(&a, Require).await;
    has_left(&a, "b").await;
    assert!(signing.warnings()[0].contains("line 1 has a second record"));
}

#[tokio::test(start_paused = true)]
async fn a_reload_does_not_drop_what_an_absent_administrator_has_signed() {
    let mut fixture = Fixture::new(5);
    fixture.issue("job", |terms| terms.role(Role::Administrator));
    let [a, job] = fixture.cluster(["a", "job"], Require).await;
    job.services().external().register(external("db")).await.unwrap();
    offered([&a], "db", 1).await;
    job.leave().await.unwrap();
    job.stop().await;
    has_left(&a, "job").await;

    let (file, old) = (fixture.path("authorities"), fixture.authority.id());
    fixture.authority = Authority::create(&fixture.path("second"), &file).unwrap();
    fixture.issue("a", |terms| terms.role(Role::Administrator));
    fixture.reload(&a, Require).await;
    let documents = a.signatures().await.unwrap().documents;
    assert_eq!(
        Vec::from_iter(documents.iter().map(|it| (&*it.author, &it.authority))),
        [("job", &old)]
    );
    fs::write(&file, fs::read_to_string(&file).unwrap().lines().last().unwrap()).unwrap();
    let refused = a.reload_signatures(&fixture.signing("a", Require), false).await.unwrap_err();
    assert!(refused.to_string().contains("the external services of \"job\""), "{refused}");

    a.services().external().register(external("db")).await.unwrap();
    fixture.reload(&a, Require).await;
    sleep(Duration::from_secs(1)).await;
    offered([&a, &joined(fixture.node("new", Require)).await], "db", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_reload_drops_a_role_only_if_it_is_forced() {
    let fixture = Fixture::new(6);
    fixture.issue("a", |terms| terms.role(Role::Publisher).role(Role::Administrator));
    let [a] = fixture.cluster(["a"], Require).await;
    fixture.issue("a", |terms| terms.role(Role::Publisher));
    let signing = fixture.signing("a", Require);
    let refused = a.reload_signatures(&signing, false).await;
    assert!(matches!(refused, Err(SigningError::DropsRole { role: Role::Administrator, .. })));
    a.reload_signatures(&signing, true).await.unwrap();
    assert_eq!(a.signatures().await.unwrap().certificate.unwrap().roles, [Role::Publisher]);
}
