//! Real hosts of a group follow a change of all secrets and of both authorities.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use serde_json::json;
use tidings::signatures::Authority;
use tidings::signatures::succession::{extended, trust_only};
use tidings_server::config::fingerprints::{of_lines, of_text};
use tidings_server::enrolment::groups::{Group, Groups, Secrets, token_hash};
use tidings_server::tls::issuing;

use super::enrolment::write_secret;
use super::{Site, at};
use crate::support::{Agent, eventually, free_address};

const TOKEN: &str = "the-token-with-which-hosts-enrol";

#[test]
fn hosts_follow_a_rotation_of_everything_while_running_frozen_off_or_not_yet_started() {
    let site = Site::new();
    let https = free_address();
    let admin = start_issuer(&site, &https);
    let [_running, frozen, off] =
        ["web-1", "web-2", "web-3"].map(|name| start(&site, name, &admin));
    wait_for_hosts(&site, &admin, &["web-1", "web-2", "web-3"]);
    site.stop(off);
    frozen.signal("STOP");

    let old = ["keyring", "dns", "ca.pem"].map(|name| read(&site, name));
    let next = Authority::create(&site.path("next.key"), &site.path("authorities.txt")).unwrap();
    let tls = issuing::Authority::new("next", HOUR).unwrap();
    let deploy = |signer: &str, issuer: &str| {
        write_groups(&site, &https, signer, issuer);
        site.ok(&at(&admin, "reload --force"));
        wait_for_hosts(&site, &admin, &["web-1"]);
    };

    site.ok("keyring add next-keyring");
    site.write("keyring", &format!("{}{}", old[0], read(&site, "next-keyring")));
    site.write("ca.pem", &format!("{}{}", old[2], tls.pair().certificate));
    deploy("authority.key", "web.issuer");

    site.ok("authority issue admin --role administrator --key next.key");
    site.ok("authority delegate web2 --names web-* --force --key next.key");
    site.write("dns", "the-second-dns-token");
    certify(&site, &tls, &https);
    deploy("next.key", "web2.issuer");

    trust_only(&next).unwrap();
    site.write("keyring", &read(&site, "next-keyring"));
    site.write("ca.pem", &tls.pair().certificate);
    deploy("next.key", "web2.issuer");

    frozen.signal("CONT");
    let _late = ["web-3", "web-4"].map(|name| start(&site, name, &admin));
    let names = ["web-1", "web-2", "web-3", "web-4"];
    wait_for_hosts(&site, &admin, &names);

    let old_key = old[0].split_whitespace().find(|word| word.len() == 64).unwrap();
    for folder in names.map(|name| site.path(&format!("{name}.data/enrolled"))) {
        for file in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let text = fs::read_to_string(&file).unwrap();
            assert!(!text.contains(old_key) && !text.contains(&old[1]), "{file:?}");
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0, "{file:?}");
        }
    }
}

/// Also makes the image, which is never rebuilt.
fn start_issuer(site: &Site, https: &str) -> Agent {
    let tls = issuing::Authority::new("first", HOUR).unwrap();
    site.write("ca.pem", &tls.pair().certificate);
    certify(site, &tls, https);
    site.write("dns", "the-first-dns-token");
    write_secret(site, "tokens", &format!("write {TOKEN}\n"));
    site.ok("authority issue admin --role administrator");
    site.ok("authority delegate web --names web-*");
    write_groups(site, https, "authority.key", "web.issuer");

    write_secret(site, "image/token", TOKEN);
    site.write("image/authorities.txt", &read(site, "authorities.txt"));
    let succession = read(site, "succession").replace('\n', "\r\n");
    site.write("image/succession", &format!("\u{feff}{succession}"));
    let common = "cluster = 'c'\nacl_default_policy = 'allow'";
    let image = format!(
        "{common}\nsignatures = 'require'\nauthorities = 'image/authorities.txt'\n\
         enrol = ['https://{https}']\nenrol_token_file = 'image/token'\n\
         enrol_succession = 'image/succession'\nenrol_secrets = true\n"
    );
    site.write("image/settings", &image);

    let settings = format!(
        "{common}\nhttps = '{https}'\ntls_cert_file = 'cert.pem'\ntls_key_file = 'key.pem'\n\
         http_tokens = 'tokens'\nissuer_groups = 'groups'"
    );
    site.start("admin", "require", &settings, None)
}

fn start(site: &Site, name: &str, admin: &Agent) -> Agent {
    let own = format!("name = '{name}'\ndata_dir = '{name}.data'\ncertificate = '{name}.cert'");
    site.write(&format!("{name}.toml"), &(read(site, "image/settings") + &own));
    site.ok(&format!("validate {name}.toml"));
    site.launch(name, Some(admin))
}

fn certify(site: &Site, tls: &issuing::Authority, https: &str) {
    let pair = tls.issue("admin", &[https.split(':').next().unwrap()], HOUR).unwrap();
    site.write("cert.pem", &pair.certificate);
    write_secret(site, "key.pem", &pair.key);
}

fn write_groups(site: &Site, https: &str, signer: &str, issuer: &str) {
    let list = site.path("authorities.txt");
    let signers = [Authority::open(&site.path(signer), &list).unwrap()];
    let earlier = fs::read_to_string(site.path("succession")).unwrap_or_default();
    let succession = extended(&earlier, "c", &list, &read(site, "ca.pem"), &signers).unwrap();
    site.write("succession", &succession);

    let secrets = Secrets {
        keyring: read(site, "keyring"),
        dns_token: read(site, "dns"),
        agent_token: None,
        metrics_tokens: vec![read(site, "dns") + "-for-metrics"],
    };
    let group = Group {
        name: "web".to_owned(),
        key: read(site, issuer),
        tokens: vec![token_hash(TOKEN)],
        secrets: Some(secrets),
    };
    let groups = Groups {
        succession,
        issuers: vec![https.to_owned()],
        groups: vec![group],
        has_exposed_tokens: false,
    };
    let earlier = fs::read_to_string(site.path("groups")).ok();
    write_secret(site, "groups", &groups.text(earlier.as_deref()));
}

/// Waits until these hosts are members, and have loaded the present files.
fn wait_for_hosts(site: &Site, admin: &Agent, names: &[&str]) {
    let expected = [
        ("keyring", of_text(&read(site, "keyring"))),
        ("tls_ca_file", of_text(&read(site, "ca.pem"))),
        ("dns_token", of_text(&read(site, "dns"))),
        ("metrics_tokens", of_text(&(read(site, "dns") + "-for-metrics"))),
        ("authority_keys", of_lines(&read(site, "authorities.txt"), "authority").unwrap()),
    ];
    for name in names {
        eventually(&format!("{name} has followed"), || {
            let held = admin.get("/v1/tidings/enrolled").json();
            expected.iter().all(|(key, hash)| held[name][key] == json!(hash)).then_some(())
        });
    }
}

fn read(site: &Site, name: &str) -> String {
    fs::read_to_string(site.path(name)).unwrap()
}

const HOUR: Duration = Duration::from_secs(3600);
