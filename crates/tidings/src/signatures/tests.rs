//! The parsers of the files, with damaged and joined lines.

use tidings_proto::base::rng::Rng;
use tidings_proto::trust::certificate::AuthorityId;

use super::enrolment::messages::Answer;
use super::files::{AUTHORITY, Authorities, CERTIFICATE, REVOCATION, line};
use super::issued::Entries;
use super::joined::{Joined, records};
use super::trials::{certificate, revocation};

#[test]
fn each_record_after_a_lost_line_end_is_found_and_no_name_becomes_one() {
    let tricky = format!("x {}", line(AUTHORITY, &[9; 32], "y").trim_end());
    let names = ["web-1", "two words", "authority", "revocation", "a\tb c", tricky.as_str()];
    for seed in 0..300 {
        let (mut rng, mut text, mut expected) = (Rng::from_u64(seed), String::new(), Vec::new());
        let (mut number, mut is_joined) = (1, false);
        for _ in 0..6 {
            let (name, key) = (names[rng.index(names.len())], [rng.index(8) as u8; 32]);
            let (record, written) = match rng.chance(0.3) {
                true => (Joined::Authority(key), line(AUTHORITY, &key, "0123456789abcdef")),
                false => {
                    let it = revocation(name);
                    (Joined::Revocation(it.clone()), line(REVOCATION, it.bytes(), name))
                }
            };
            expected.extend(is_joined.then_some((number, record)));
            let end = ["\n", "\r\n", "", " "][rng.index(4)];
            text = text + written.trim_end() + end;
            is_joined = !end.ends_with('\n');
            number += usize::from(!is_joined);
        }
        assert_eq!(records(&text), expected, "{text}");
    }
}

#[test]
fn a_comment_stays_one_unless_a_revocation_is_glued_to_it() {
    let (authority, revoked) = (line(AUTHORITY, &[1; 32], ""), revocation("a"));
    let written = line(REVOCATION, revoked.bytes(), "a");
    for start in ["#", "# ", "# no longer: "] {
        assert_eq!(records(&format!("{start}{}{start}{}", *authority, *written)), []);
    }
    assert_eq!(records(&format!("# end{}", *written)), [(1, Joined::Revocation(revoked))]);
    let cut = format!("{} note{}", authority.trim_end(), &written[..100]);
    assert_eq!(records(&cut), [(1, Joined::Damaged)]);
}

#[test]
fn a_list_that_is_cut_within_a_certificate_is_not_complete() {
    let certificate = certificate();
    let id = certificate.authority;
    let (head, entry) = (format!("list 01{id}01\n"), line(CERTIFICATE, certificate.bytes(), ""));
    let whole = Entries::parse(&format!("{head}{}", *entry), id);
    assert_eq!((whole.is_complete, whole.latest_ms("a")), (true, Some(7)));
    for end in 1..entry.len() - 1 {
        let cut = Entries::parse(&format!("{head}{}", &entry[..end]), id);
        assert!(!cut.is_complete || cut.latest_ms("a") == Some(7), "{end}");
    }
    assert!(!Entries::parse(&format!("list 02{id}01\n"), id).is_complete, "a later format");
    assert!(!Entries::parse(&head, AuthorityId([0; 8])).is_complete, "another authority");
}

#[test]
fn the_answer_of_an_issuer_fits_what_a_host_reads_and_keeps_revoked_issuers() {
    let mut revocations = vec![revocation(&"n".repeat(128)); 21_000];
    revocations.push(revocation("issuer*stolen"));
    let listed = Authorities { revocations, ..Authorities::default() };

    let text = Answer { certificate: certificate(), listed }.text();
    assert!((7 << 20..=8 << 20).contains(&text.len()), "{}", text.len());
    assert!(text.contains(&*line(REVOCATION, revocation("issuer*stolen").bytes(), "")));
}
