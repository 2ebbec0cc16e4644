//! Fuzzes the reader of names in DNS queries: what it finds must fit the name.
#![no_main]

use tidings_dns::names::{Domain, Subject, below, host_name, readings};

libfuzzer_sys::fuzz_target!(|labels: &str| {
    let domain = Domain::new("consul", "dc1").unwrap();
    let Some(name) = host_name(&format!("{labels}.consul")) else { return };
    match domain.subject(&name) {
        Some(Subject::Service(labels)) => {
            readings(&labels).for_each(|(tag, service)| assert_eq!(below(&labels, service), tag));
        }
        Some(Subject::Address(ip)) => {
            let name = domain.name_of_address(ip).unwrap();
            assert_eq!(domain.subject(&name), Some(Subject::Address(ip)));
        }
        _ => {}
    }
});
