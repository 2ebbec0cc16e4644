//! What an authority refuses to delegate, and how members keep a delegation.

use std::fs;

use tidings::signatures::{Authority, IssuerTerms, Role, Signatures, Terms};

use crate::signatures::fixture::{Fixture, joined, until};

#[tokio::test(start_paused = true)]
async fn no_name_has_roles_and_is_covered_by_an_issuer_whichever_comes_first() {
    let site = Fixture::new(1);
    let (authority, key, file) = (&site.authority, site.path("issuer"), site.path("authorities"));
    let before = fs::read(&file).unwrap();
    site.issue("db-1", |terms| terms.role(Role::Voter));
    for names in ["*", "db-*", "DB-1"] {
        let refused = authority.delegate(&IssuerTerms::new("i").names(names), &key).unwrap_err();
        assert!(refused.to_string().contains("\"db-1\", which has roles") && !key.exists());
    }
    let terms = IssuerTerms::new("i").names("*").except("db-*");
    authority.delegate(&terms, &key).unwrap();
    let voter =
        |name| authority.issue(&Terms::new(name).role(Role::Voter), &site.certificate(name));
    assert!(voter("db-2").is_ok() && voter("web-1").is_err());
    fs::write(&file, before).unwrap();
    assert!(voter("web-1").is_err(), "members remember an issuer whose line is gone");
    authority.revoke_issuer("i").unwrap();
    assert!(voter("web-1").is_ok() && authority.revoke_issuer("j").is_err());
    let again = authority.delegate(&terms, &site.path("other")).unwrap_err();
    assert!(again.to_string().contains("no issuer has had"));
}

#[tokio::test(start_paused = true)]
async fn an_authority_that_cannot_know_all_hosts_with_roles_delegates_only_by_force() {
    let (site, terms) = (Fixture::new(1), IssuerTerms::new("i").names("*"));
    fs::remove_file(site.path("authority.issued")).unwrap();
    assert!(site.authority.delegate(&terms, &site.path("issuer")).is_err());
    let second = Authority::create(&site.path("second"), &site.path("authorities")).unwrap();
    assert!(second.delegate(&terms, &site.path("issuer")).is_err());
    assert!(second.delegate_unlisted(&terms, &site.path("second")).is_err(), "a key stays");
    second.delegate_unlisted(&terms, &site.path("issuer")).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_delegation_spreads_from_one_member_and_is_kept_on_disk() {
    let site = Fixture::new(1);
    let durable = || site.node("b", Signatures::Require).data_dir("b");
    let a = joined(site.node("a", Signatures::Require)).await;
    let (b, before) = (joined(durable()).await, fs::read(site.path("authorities")).unwrap());
    let made = [site
        .authority
        .delegate(&IssuerTerms::new("i").names("web-*"), &site.path("issuer"))
        .unwrap()];
    site.reload(&a, Signatures::Require).await;
    until("it spreads", async || b.signatures().await.unwrap().issuers == made).await;
    a.stop().await;
    b.stop().await;
    fs::write(site.path("authorities"), before).unwrap();
    assert_eq!(durable().start().await.unwrap().signatures().await.unwrap().issuers, made);
}
