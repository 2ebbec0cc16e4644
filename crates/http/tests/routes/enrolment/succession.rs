//! Which authorities a host takes from a succession.

use std::slice::from_ref;

use tidings::signatures::Authority;
use tidings::signatures::succession::{Link, extended, leads_on, trust_only};

use crate::support::Dice;

#[test]
fn only_the_signature_of_a_trusted_authority_leads_to_later_authorities() {
    let dir = tempfile::tempdir().unwrap();
    let list = dir.path().join("list");
    let add = |earlier: &str, tls: &str, signer: &Authority| {
        extended(earlier, "c", &list, tls, from_ref(signer)).unwrap()
    };

    let old = Authority::create(&dir.path().join("old"), &list).unwrap();
    let first = add("", "one", &old);
    assert_eq!(extended(&first, "c", &list, "one\r\n", &[]).unwrap(), first);
    assert!(extended(&first, "c", &list, "two", &[]).is_err());

    let new = Authority::create(&dir.path().join("new"), &list).unwrap();
    assert!(!leads_on(&first, &add(&first, "two", &new), "c"), "the old key is lost");
    let both = add(&first, "two", &old);
    trust_only(&new).unwrap();
    let last = add(&both, "three", &new);

    assert!(leads_on(&first, &last, "c"));
    assert!(!leads_on(&first, &last, "another cluster"));
    assert!(!leads_on(&both, &first, "c"), "a step back");
    assert!(!leads_on(&last, &add(&last, "four", &old), "c"), "a retired key");

    let genuine = [&first, &both, &last].map(|text| Link::last_of(text).unwrap());
    let mut dice = Dice::new(1);
    for _ in 0..500 {
        let mut bytes = last.clone().into_bytes();
        bytes[dice.below(last.len())] ^= 1 << dice.below(5);
        if dice.one_in(4) {
            bytes.truncate(dice.below(last.len()));
        }
        assert!(genuine.contains(&genuine[0].follow(str::from_utf8(&bytes).unwrap(), "c")));
    }
}
