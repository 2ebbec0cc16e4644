//! The fuzz target for the file of authorities and the list of issued certificates.

use tidings_proto::trust::Signer;
use tidings_proto::trust::certificate::{AuthorityId, Grant, NodeCertificate};
use tidings_proto::trust::revocation::Revocation;

use super::files::{AUTHORITY, CERTIFICATE, REVOCATION, line, lines};
use super::issued::Entries;
use super::joined::{Joined, records};
use crate::transport::secure::curve::SigningKey;

/// A record is found only in a line that has its digits, and a damaged line makes a list incomplete.
pub(crate) fn authority_files(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    for (number, record) in records(&text) {
        let written = match &record {
            Joined::Authority(key) => line(AUTHORITY, key, ""),
            Joined::Revocation(revocation) => line(REVOCATION, revocation.bytes(), ""),
            Joined::Damaged => continue,
        };
        let digits = written.split_whitespace().nth(1).expect("a line has digits");
        let (_, found) = lines(&text).nth(number - 1).expect("the number of a line");
        assert!(found.to_ascii_lowercase().contains(digits));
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

fn authority() -> SigningKey {
    SigningKey::new(&[1; 32]).expect("any bytes are a key")
}

const LISTED: AuthorityId = AuthorityId([7; 8]);
