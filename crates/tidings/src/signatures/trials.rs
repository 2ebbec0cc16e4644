//! The fuzz target for the files of an authority and the messages of enrolment.

use tidings_proto::trust::Signer;
use tidings_proto::trust::certificate::{AuthorityId, Grant, NodeCertificate};
use tidings_proto::trust::delegation::{Delegation, Scope};
use tidings_proto::trust::revocation::Revocation;

use super::enrolment::messages::{Answer, Application};
use super::files::{AUTHORITY, CERTIFICATE, ISSUER, REVOCATION, line, lines};
use super::issued::Entries;
use super::joined::{Joined, records};
use super::links::{Link, signed};
use crate::transport::secure::curve::SigningKey;

/// A record is found only in a line that has its digits, and a damaged line makes a list incomplete.
pub(crate) fn authority_files(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    for (number, record) in records(&text) {
        let written = match &record {
            Joined::Authority(key) => line(AUTHORITY, key, ""),
            Joined::Revocation(revocation) => line(REVOCATION, revocation.bytes(), ""),
            Joined::Issuer(delegation) => line(ISSUER, delegation.bytes(), ""),
            Joined::Damaged => continue,
        };
        let digits = written.split_whitespace().nth(1).expect("a line has digits");
        let (_, found) = lines(&text).nth(number - 1).expect("the number of a line");
        assert!(found.to_ascii_lowercase().contains(digits));
    }
    if let Some(read) = Application::read(&text) {
        let is_ours = read.key == authority().public_key();
        assert!(!is_ours || read.text(&authority()) == application(), "a forgery counts");
    }
    if let Some(read) = Answer::read(&text) {
        assert_eq!(Answer::read(&read.text()).map(|again| again.text()), Some(read.text()));
        for it in &read.listed.delegations {
            let again = Delegation::issue(&authority(), it.key, &it.scope);
            assert_eq!(again.expect("an accepted scope").scope, it.scope);
        }
    }
    if let Some(read) = Link::last_of(&text) {
        assert_eq!(Link::last_of(&read.text()), Some(read));
        let reached = Link::last_of(&link(1)).expect("a link").follow(&text, "c");
        assert!([link(1), link(2)].contains(&reached.text()), "a forgery counts");
    }
    let entries = Entries::parse(&text, LISTED);
    assert!(entries.certificates.iter().all(|it| it.authority == LISTED));
    assert!(!Entries::parse(&format!("{text}\ncertificate 0"), LISTED).is_complete);
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let authority = line(AUTHORITY, &authority().public_key(), "0123456789abcdef");
    let revoked = line(REVOCATION, revocation("a b").bytes(), "a b");
    let listed = line(CERTIFICATE, certificate().bytes(), "a");
    let texts = [
        [authority.trim_end(), revoked.trim_end(), &authority].concat(),
        format!("# end{}", *revoked),
        format!("list 01{LISTED}01\n{}", *listed),
        application(),
        link(1) + &link(2),
        [listed.as_str(), &authority, &issuer(), &revoked].concat(),
    ];
    texts.map(String::into_bytes).into()
}

pub(super) fn revocation(name: &str) -> Revocation {
    Revocation::issue(&authority(), name, 5).expect("a name within the limits")
}

/// For the name `a`, issued at the time 7.
pub(super) fn certificate() -> NodeCertificate {
    let (roles, services) = Default::default();
    let grant = Grant { name: "a".to_owned(), issued_ms: 7, expires_ms: 9, roles, services };
    NodeCertificate::issue(&authority(), [1; 32], grant).expect("a grant within the limits")
}

fn application() -> String {
    let (cluster, name, key) = ("c".to_owned(), "a".to_owned(), authority().public_key());
    let certificate = certificate().bytes().to_vec();
    Application { cluster, name, key, wall_ms: 8, certificate, has_authorities: false }
        .text(&authority())
}

fn link(serial: u64) -> String {
    signed(&authority(), "c", serial, &[authority().public_key()], "tls")
}

fn issuer() -> String {
    let scope = Scope { issuer: "i".to_owned(), names: vec!["a*".to_owned()], ..Scope::default() };
    let delegation = Delegation::issue(&authority(), [2; 32], &scope).expect("a small scope");
    line(ISSUER, delegation.bytes(), "i").to_string()
}

fn authority() -> SigningKey {
    SigningKey::new(&[1; 32]).expect("any bytes are a key")
}

const LISTED: AuthorityId = AuthorityId([7; 8]);
