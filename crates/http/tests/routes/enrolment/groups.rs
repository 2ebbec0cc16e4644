//! Who gets the secrets of a group, and what its hosts take from an issuer.

use std::fs;
use std::time::Duration;

use tidings::signatures::succession::extended;
use tidings::signatures::{Authority, IssuerTerms};
use tidings_server::enrolment::Issuing;
use tidings_server::enrolment::groups::{Group, Groups, Secrets, token_hash};

use super::fleet::{Fleet, assert_refused, certificate_of, wait_for_problem};
use crate::support::{self, Agent, MANAGEMENT, eventually, sleep};

#[test]
fn secrets_need_https_a_valid_certificate_the_token_and_a_group_that_has_chosen_them() {
    let (fleet, mut groups) = with_groups();
    let enrolled = |name: &str, token: &str| {
        let mut applicant = fleet.applicant(name, "nobody");
        applicant.accept(&fleet.send("enrol", token, &applicant).text(), fleet.now_ms()).unwrap();
        applicant
    };
    let web = enrolled("web-1", &fleet.token);
    let check = |token: &str, applicant, status: u16, part: &str| {
        let answer = fleet.ask_for_secrets(token, applicant);
        assert!(answer.0 == status && answer.1.contains(part), "{answer:?}");
    };

    check(&fleet.token, &web, 200, "the-first-dns-token");
    assert_refused(fleet.send("secrets", &fleet.token, &web), 403, "HTTPS");
    check("", &web, 403, "needs a token");
    check(MANAGEMENT, &web, 403, "the enrolment token of \"web\"");

    let stranger = fleet.applicant("web-1", "nobody");
    check(&fleet.token, &stranger, 403, "a certificate of a group");
    let batch = enrolled("batch-1", MANAGEMENT);
    check(MANAGEMENT, &batch, 403, "in its image");

    let revoked = enrolled("web-2", &fleet.token);
    fleet.authority.revoke("web-2").unwrap();
    fleet.reload();
    check(&fleet.token, &revoked, 403, "revoked");

    groups.groups[0].tokens.clear();
    deploy(&fleet, &groups);
    check(&fleet.token, &web, 403, "the enrolment token of \"web\"");

    let public = fleet.admin.request_as("", "GET", "/v1/tidings/succession", b"").json();
    assert_eq!(public.as_object().unwrap().len(), 4, "{public}");
    assert!(["edition", "ids", "issuers", "succession"].iter().all(|key| !public[key].is_null()));
}

#[test]
fn a_host_asks_only_after_a_change_and_never_goes_back() {
    let (fleet, mut groups) = with_groups();
    let host = follower(&fleet);
    let older = read(&fleet, "groups");
    sleep(Duration::from_secs(10));
    let calls = fleet.calls();
    sleep(Duration::from_secs(120));
    assert_eq!(fleet.calls(), calls);

    groups.groups[0] = group(&fleet, "web2", "web-*", &fleet.token);
    groups.groups[0].secrets.as_mut().unwrap().dns_token = "the-second-dns-token".to_owned();
    let first = certificate_of(&host).authority;
    deploy(&fleet, &groups);
    fleet.assert_stay(&["web-1"], Duration::from_secs(8));
    let second = certificate_of(&host).authority;
    assert_ne!(first, second);

    drop(host);
    fleet.write("groups", &older);
    load(&fleet).unwrap();
    assert_eq!(certificate_of(&follower(&fleet)).authority, second);
    let tokens = read(&fleet, "data/enrolled/tokens");
    assert_eq!(tokens, format!("management {MANAGEMENT}\ndns the-second-dns-token\n"));
}

#[test]
fn a_host_repairs_its_files_and_starts_without_issuers() {
    let (fleet, _) = with_groups();
    drop(follower(&fleet));
    let state = read(&fleet, "data/enrolled/state");
    fleet.write("data/enrolled/state", &state.replace("first-dns", "wrong-dns"));
    drop(follower(&fleet));
    assert_eq!(read(&fleet, "data/enrolled/state"), state);

    fleet.disconnect();
    fs::remove_file(fleet.path("data/enrolled/keyring")).unwrap();
    fleet.write("data/enrolled/authorities.txt", "cut");
    let host = follower(&fleet);
    fleet.assert_stay(&["web-1"], Duration::from_secs(20));
    assert_eq!(host.app().enrolment.trouble(), None);

    fs::remove_dir_all(fleet.path("data/enrolled")).unwrap();
    sleep(Duration::from_secs(15));
    eventually("it writes them again", || {
        fleet.path("data/enrolled/tokens").exists().then_some(())
    });
    assert_eq!(read(&fleet, "data/enrolled/state"), state);
}

#[test]
fn a_host_that_cannot_follow_stays_a_member_and_says_what_to_do() {
    let (fleet, mut groups) = with_groups();
    let host = follower(&fleet);
    let tokens = std::mem::take(&mut groups.groups[0].tokens);
    deploy(&fleet, &groups);
    wait_for_problem(&host, "from the present image");

    groups.groups[0].tokens = tokens;
    deploy(&fleet, &groups);
    eventually("it follows again", || host.app().enrolment.trouble().is_none().then_some(()));

    let list = fleet.path("other-authorities");
    let other = Authority::create(&fleet.path("other-key"), &list).unwrap();
    groups.succession = extended(&groups.succession, &cluster(), &list, "other", &[other]).unwrap();
    deploy(&fleet, &groups);
    wait_for_problem(&host, "no authority that this host trusts");
    fleet.assert_stay(&["web-1"], Duration::from_secs(5));
    assert_eq!(read(&fleet, "data/enrolled/tls-ca.pem"), "tls");
}

#[test]
fn a_file_of_groups_is_refused_without_showing_its_secrets() {
    let (fleet, groups) = with_groups();
    let text = read(&fleet, "groups");
    assert_eq!(groups.text(Some(&text)), text);
    fleet.write("groups", &format!("\u{feff}{}", text.replace('\n', "\r\n")));
    assert_eq!(load(&fleet), Ok(false));

    for (from, to, expected) in [
        ("dns-token", "dns-token\\nmanagement a-secret-of-some-length", "without spaces"),
        ("\"version\": 1", "\"version\": 2", "upgrade"),
        ("\"version\": 1", "\"version\": \"a-secret\"", "line 2"),
        ("issuer-key ", "a-secret ", "an issuer's key"),
        ("\"keyring\": \"", "\"keyring\": \"a-secret\\n", "a usable keyring"),
    ] {
        fleet.write("groups", &text.replace(from, to));
        let refusal = load(&fleet).unwrap_err();
        assert!(refusal.contains(expected) && !refusal.contains("a-secret"), "{refusal}");
    }
}

/// The hosts of `web` get their secrets from the issuer, and those of `batch` do not.
fn with_groups() -> (Fleet, Groups) {
    let fleet = Fleet::new();
    let signers = std::slice::from_ref(&fleet.authority);
    let succession = extended("", &cluster(), &fleet.path("authorities"), "tls", signers).unwrap();
    fleet.write("succession", &succession);

    let web = group(&fleet, "web", "web-*", &fleet.token);
    let batch = Group { secrets: None, ..group(&fleet, "batch", "batch-*", MANAGEMENT) };
    let groups = Groups {
        succession,
        issuers: Vec::new(),
        groups: vec![web, batch],
        has_exposed_tokens: false,
    };
    deploy(&fleet, &groups);
    (fleet, groups)
}

fn group(fleet: &Fleet, name: &str, names: &str, token: &str) -> Group {
    fleet.authority.delegate(&IssuerTerms::new(name).names(names), &fleet.path(name)).unwrap();
    let secrets = Secrets {
        keyring: read(fleet, "keyring"),
        dns_token: "the-first-dns-token".to_owned(),
        agent_token: None,
        metrics_tokens: Vec::new(),
    };
    let tokens = vec![token_hash(token)];
    Group { name: name.to_owned(), key: read(fleet, name), tokens, secrets: Some(secrets) }
}

fn deploy(fleet: &Fleet, groups: &Groups) {
    let earlier = fs::read_to_string(fleet.path("groups")).ok();
    fleet.write("groups", &groups.text(earlier.as_deref()));
    fleet.reload();
    assert_eq!(load(fleet), Ok(true));
}

fn load(fleet: &Fleet) -> Result<bool, String> {
    let mut settings = support::load("any", &[]).settings;
    settings.signatures.issuer_groups = Some(fleet.path("groups"));
    let issuing = Issuing::read(&settings).map_err(|failure| failure.to_string())?;
    Ok(fleet.admin.app().enrolment.replace(issuing))
}

fn follower(fleet: &Fleet) -> Agent {
    fleet.write("own-tokens", &format!("management {MANAGEMENT}"));
    let files = [
        ("http_tokens", "own-tokens"),
        ("data_dir", "data"),
        ("certificate", "web-1.cert"),
        ("authorities", "without-issuers"),
        ("enrol_succession", "succession"),
        ("enrol_token_file", "token"),
    ];
    let files = files.map(|(key, name)| format!("{key} = {:?}\n", fleet.path(name))).concat();
    let others = "signatures = 'require'\nacl_default_policy = 'deny'\nenrol_secrets = true\n\
                  enrol = ['https://127.0.0.1:1', 'https://127.0.0.1:2']";
    fleet.write("web-1.toml", &(files + others));
    fleet.start_host("web-1", fleet.path("web-1.toml").to_str().unwrap()).unwrap()
}

fn read(fleet: &Fleet, name: &str) -> String {
    fs::read_to_string(fleet.path(name)).unwrap()
}

fn cluster() -> String {
    support::load("any", &[]).settings.gossip.cluster
}
