//! Real agents enrol over HTTPS. `SOAK=1` takes twenty of them through three lifetimes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use tidings_server::tls::issuing::Authority;
use tidings_sweep::soak;

use super::{Site, assert_has, at, register, report};
use crate::support::{Agent, eventually, free_address, say};

const TOKEN: &str = "the-token-with-which-hosts-enrol";

#[test]
fn hosts_enrol_over_https_with_one_token_and_renew_without_it() {
    let is_soak = soak();
    let (count, lifetime_ms) = if is_soak { (20, 30_000) } else { (2, 8000) };
    let site = Site::new();
    let (issuer, enrol) = start_issuer(&site, lifetime_ms);
    site.configure("web-1", "require", &enrol);
    write_secret(&site, "token", "a-token-that-the-issuer-does-not-know");
    site.ok("validate web-1.toml");
    site.fails("agent --config web-1.toml", 1, &["cannot enrol", "ACL not found"]);
    write_secret(&site, "token", &format!("\u{feff}{TOKEN}\r\n"));
    let start = |n| site.start(&format!("web-{n}"), "require", &enrol, Some(&issuer));
    let hosts: Vec<Agent> = (1..=count).map(start).collect();
    fs::remove_file(site.path("token")).unwrap();
    assert!(hosts.iter().all(|host| register(host, "web").status == 200));
    let instances =
        || issuer.get("/v1/health/service/web?passing").json().as_array().unwrap().len();
    eventually("all offer their service", || (instances() == count).then_some(()));

    let issued_ms = |host: &Agent| report(host)["certificate"]["issued_ms"].as_u64().unwrap();
    let until_ms =
        hosts.iter().map(issued_ms).max().unwrap() + u64::from(is_soak) * 3 * lifetime_ms;
    for host in &hosts {
        while let Some(before) = Some(issued_ms(host)).filter(|&ms| ms <= until_ms) {
            eventually("it renews", || {
                // A loaded machine can miss the renewal of a certificate that lasts for seconds.
                assert!(!is_soak || instances() == count, "{}", issuer.log());
                (issued_ms(host) > before).then_some(())
            });
            if is_soak {
                say(&format!("enrolment: {} s are left", (until_ms - before) / 1000));
            }
        }
    }
    site.ok(&at(&hosts[0], "reload"));
    assert_has(&site.ok(&at(&hosts[0], "certificates")), &["ISSUER", "web-*"]);
    site.ok("authority revoke --issuer web");
    site.ok(&at(&issuer, "reload"));
    eventually("its hosts are out", || (instances() == 0).then_some(()));
    for log in hosts.iter().chain([&issuer]).map(Agent::log) {
        site.assert_no_secret(&log);
        assert!(!log.contains(TOKEN));
    }
}

#[test]
fn commands_and_settings_refuse_what_would_be_unsafe() {
    let site = Site::new();
    site.ok("authority issue db-1 --role voter");
    site.fails("authority delegate all --names *", 2, &["db-1", "--except"]);
    site.fails("authority delegate ../all --names a", 2, &["letters"]);
    site.fails("authority delegate all --names *-web", 2, &["only at the end"]);
    site.ok("authority delegate all --names * --except db-*");
    site.fails("authority issue web-1 --role store", 2, &["issuer \"all\""]);
    site.fails("authority revoke all", 2, &["--issuer"]);
    assert_has(&site.ok("authority revoke web-1"), &["check the spelling"]);
    assert_has(&site.ok("authority list"), &["db-*"]);
    let start = "agent --config a.toml";
    site.configure("a", "require", "enrol = ['http://127.0.0.1:1']");
    site.fails(start, 2, &["https://HOST:PORT"]);
    let enrol = format!("enrol = ['https://127.0.0.1:1']\nenrol_token_file = '{TOKEN}'");
    site.configure("a", "require", &enrol);
    site.fails(start, 2, &["tls_ca_file"]);
    site.configure("a", "require", &format!("{enrol}\ntls_ca_file = 'ca.pem'"));
    site.fails(start, 2, &["enrol_token_file: no such file"]);
    assert!(!site.ok("config show --config a.toml").contains(TOKEN));
}

/// Also returns the settings with which a host enrols there.
fn start_issuer(site: &Site, lifetime_ms: u64) -> (Agent, String) {
    let (hour, https) = (Duration::from_secs(3600), free_address());
    let authority = Authority::new("test", hour).unwrap();
    let pair = authority.issue("admin", &[https.split(':').next().unwrap()], hour).unwrap();
    site.write("ca.pem", &authority.pair().certificate);
    site.write("cert.pem", &pair.certificate);
    write_secret(site, "key.pem", &pair.key);
    write_secret(site, "tokens", &format!("write {TOKEN}\n"));
    site.ok("authority issue admin --role administrator");
    site.ok(&format!("authority delegate web --names web-* --service web --ttl {lifetime_ms}ms"));
    let settings = format!(
        "https = '{https}'\ntls_cert_file = 'cert.pem'\ntls_key_file = 'key.pem'\n\
         http_tokens = 'tokens'\nacl_default_policy = 'allow'\nissuer_key = 'web.issuer'"
    );
    let enrol =
        format!("enrol = ['https://{https}']\nenrol_token_file = 'token'\ntls_ca_file = 'ca.pem'");
    (site.start("admin", "require", &settings, None), enrol)
}

pub(super) fn write_secret(site: &Site, name: &str, text: &str) {
    site.write(name, text);
    fs::set_permissions(site.path(name), fs::Permissions::from_mode(0o600)).unwrap();
}
