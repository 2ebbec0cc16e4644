//! The files for TLS: their formats, their faults, and their renewal.

use std::process::Command;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::expect;
use super::site::{Site, YEAR, ask};
use crate::support::{Agent, eventually, free_address, one_line_failure, skip};

fn wait_for_problem(agent: &Agent, name: &str, is_there: bool) {
    let has_it = || agent.get("/v1/tidings/status").json()["verdict"].to_string().contains(name);
    eventually(name, || (has_it() == is_there).then_some(()));
}

#[test]
fn a_reload_replaces_the_pair_of_both_ports_or_keeps_it_and_closes_no_connection() {
    let (site, redis) = (Site::new(""), free_address());
    let expired = site.renew(Duration::ZERO);
    let old = site.renew(YEAR);
    let agent = site.start(&["--redis-tls", &redis]);
    let mut open = site.connect();
    ask(&mut open).unwrap();
    let new = site.renew(YEAR);
    let cut_chain = new.certificate.clone() + &old.certificate[..200];
    for (certificate, key, reason) in [
        (&*new.certificate, &*old.key, "agent.key: expected the key of the first certificate"),
        (&expired.certificate, &expired.key, "the certificate expired at 20"),
        (&cut_chain, &new.key, "agent.pem: expected whole certificates"),
        (&new.key, &new.certificate, "agent.pem: expected whole certificates"),
        (&new.certificate, &new.key[..100], "agent.key: expected a whole private key"),
        (&new.certificate, "", "agent.key: expected a whole private key"),
        (&new.certificate, &new.key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "without a password"),
    ] {
        site.write("agent.pem", certificate);
        site.write("agent.key", key);
        expect(&one_line_failure(&site.run("TIDINGS_CACERT=ca.pem reload"), 2), reason);
        assert!(site.serves(&site.https, &old) && site.serves(&redis, &old), "{reason}");
    }
    wait_for_problem(&agent, "tls_files_refused", true);
    site.install("agent", &new);
    expect(&site.succeed("TIDINGS_CACERT=ca.pem reload"), "tls_cert_file");
    assert!(site.serves(&site.https, &new) && site.serves(&redis, &new));
    wait_for_problem(&agent, "tls_files_refused", false);
    ask(&mut open).unwrap();
    assert!(!agent.log().contains(new.key.lines().nth(1).unwrap()));
}

#[test]
fn an_agent_starts_with_an_expired_certificate_and_takes_a_renewed_one_by_itself() {
    let site = Site::new("");
    site.renew(Duration::ZERO);
    let agent = site.start(&[]);
    expect(&String::from_utf8_lossy(&site.run("validate agent.toml").stderr), "expired at");
    wait_for_problem(&agent, "tls_expired", true);
    site.succeed(&format!("reload --http-addr {}", agent.http));
    let renewed = site.renew(Duration::from_secs(600));
    eventually("the new certificate", || site.serves(&site.https, &renewed).then_some(()));
    wait_for_problem(&agent, "tls_expiring", true);
    let metrics = agent.get("/metrics").text();
    let gauge = metrics.lines().find(|line| line.starts_with("tidings_tls_certificate_expiry"));
    let expiry: f64 = gauge.unwrap().rsplit(' ').next().unwrap().parse().unwrap();
    let left = expiry - jiff::Timestamp::now().as_second() as f64;
    assert!((400.0..=600.0).contains(&left), "{left}");
}

#[test]
fn a_certificate_that_is_not_valid_yet_is_a_problem_until_its_file_is_replaced() {
    let site = Site::new("");
    let body = String::from_iter(site.read("agent.pem").lines().filter(|it| !it.starts_with('-')));
    let mut der = BASE64_STANDARD.decode(body).unwrap();
    // This finds the first date. The agent does not check the signature of its own certificate.
    let at = der.windows(4).position(|it| it == [0x30, 30, 0x17, 13]).unwrap() + 4;
    let tomorrow = (jiff::Timestamp::now() + YEAR / 365).strftime("%y%m%d%H%M%SZ").to_string();
    der[at..at + 13].copy_from_slice(tomorrow.as_bytes());
    let body = BASE64_STANDARD.encode(der);
    site.write(
        "agent.pem",
        format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n"),
    );
    let agent = site.start(&[]);
    wait_for_problem(&agent, "tls_not_yet_valid", true);
    let renewed = site.renew(YEAR);
    wait_for_problem(&agent, "tls_not_yet_valid", false);
    assert!(site.serves(&site.https, &renewed));
}

#[test]
fn a_key_in_the_place_of_its_path_is_never_printed() {
    let site = Site::new("");
    let key = site.read("agent.key");
    let settings = site.read("agent.toml").replace("'agent.key'", &format!("'''{key}'''"));
    site.write("agent.toml", settings);
    for command in ["validate", "config show --config", "agent --config"] {
        let output = format!("{:?}", site.run(&format!("{command} agent.toml")));
        expect(&output, "not shown");
        assert!(!output.contains("PRIVATE"), "{output}");
    }
}

#[test]
fn chains_and_keys_of_openssl_are_read_in_each_format() {
    if Command::new("openssl").arg("version").output().is_err() {
        return skip("openssl is not installed");
    }
    let site = Site::new("");
    let agent = site.start(&[]);
    let openssl = |line: &str| {
        let output = Command::new("openssl").current_dir(&site.dir).args(line.split(' ')).output();
        assert!(output.as_ref().unwrap().status.success(), "{line}: {output:?}");
    };
    let authority = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";
    openssl(&format!("{authority} -subj /CN=root -keyout root.key -out root"));
    openssl(&format!(
        "{authority} -subj /CN=mid -keyout mid.key -out mid -CA root -CAkey root.key"
    ));
    for (make, label) in [
        ("genrsa -traditional -out key 2048", "BEGIN RSA PRIVATE KEY"),
        ("genrsa -out key 2048", "BEGIN PRIVATE KEY"),
        ("ecparam -genkey -name secp384r1 -out key", "BEGIN EC PRIVATE KEY"),
        ("genpkey -algorithm ed25519 -out key", "BEGIN PRIVATE KEY"),
    ] {
        openssl(make);
        expect(&site.read("key"), label);
        openssl(
            "req -x509 -key key -subj /O=x/CN=a -out own -CA mid -CAkey mid.key \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1",
        );
        // One file for everything, as Windows saves it.
        let all = format!("\u{feff}{}", ["own", "key", "mid"].map(|it| site.read(it)).concat());
        site.write("agent.pem", all.replace('\n', "\r\n"));
        site.write("agent.key", all.replace('\n', " \r\n  "));
        site.succeed(&format!("reload --http-addr {}", agent.http));
        site.succeed("TIDINGS_CACERT=root members");
    }
}
