//! Gateways that vote, send tokens or have certificates. They lend none of it to other sites.

use std::time::{Duration, SystemTime};

use serde_json::json;
use tempfile::TempDir;
use tidings::signatures::{Authority, Role, Terms};

use super::{Site, Sites, WRITABLE};
use crate::support::{Agent, MANAGEMENT, eventually, private_file};

/// A keyring and an authority.
pub(crate) struct Issuer<'a>(&'a TempDir, Authority);

impl Issuer<'_> {
    pub(crate) fn new(dir: &TempDir) -> Issuer<'_> {
        let path = |name| dir.path().join(name);
        tidings::keyring::add_key(&path("keyring"), "").unwrap();
        Issuer(dir, Authority::create(&path("authority"), &path("authorities")).unwrap())
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().unwrap().to_owned()
    }

    fn issue(&self, name: &str, roles: &[Role]) -> String {
        let terms = Terms::new(name).issued_at(SystemTime::UNIX_EPOCH);
        let terms = terms.lifetime(Duration::from_secs(99 * 365 * 86_400));
        let file = self.path(&format!("{name}.cert"));
        self.1.issue(&roles.iter().copied().fold(terms, Terms::role), file.as_ref()).unwrap();
        file
    }

    /// For an agent that requires signatures in its own site.
    pub(crate) fn flags(&self, name: &str, roles: &[Role]) -> [String; 4] {
        [
            "--signatures=require".to_owned(),
            format!("--keyring={}", self.path("keyring")),
            format!("--authorities={}", self.path("authorities")),
            format!("--certificate={}", self.issue(name, roles)),
        ]
    }
}

fn found_log(voter: &Agent, token: &str) {
    let ask = |method, path, body: &[u8]| voter.request_as(token, method, path, body).status;
    let founded = || ask("PUT", "/v1/tidings/consensus/init", br#"{"voters":["wg"]}"#) != 500;
    eventually("the log is founded", || founded().then_some(()));
    eventually("it takes writes", || (ask("PUT", "/v1/kv/s/a", b"1") == 200).then_some(()));
}

#[test]
fn locks_and_transactions_work_in_another_site_and_its_strong_keys_can_be_kept() {
    let keeping = Site { settings: "wan_keep = ['west:s/']", ..Site::default() };
    let sites = Sites::start(keeping, Site { flags: &["--voter", "--strong", "s/"], ..WRITABLE });
    found_log(&sites.west_gateway, "");
    let put =
        |path: &str, body: &str| sites.east.put(&format!("/v1/{path}dc=west"), body.as_bytes());
    assert!(put("session/create?", "{}").text().contains("expected Node"));
    let session = put("session/create?", r#"{"Node":"w"}"#).json();
    let id = session["ID"].as_str().unwrap();
    assert_eq!(put(&format!("kv/s/lock?acquire={id}&"), "mine").text(), "true");
    assert_eq!(put("kv/s/a?cas=0&", "2").text(), "false");
    let read = put("txn?", r#"[{"KV":{"Verb":"get","Key":"s/lock"}}]"#).json();
    assert_eq!(read["Results"][0]["KV"]["Session"], id);
    assert_eq!(sites.east.get("/v1/session/list?dc=west").json()[0]["Node"], "w");
    let faults = || sites.east_gateway.app().node.sites().health().kept;
    eventually("the prefix is followed", || faults().is_empty().then_some(()));
    let kept = || sites.east.get("/v1/kv/s/?keys&dc=west&stale");
    eventually("it is kept", || (kept().text() == r#"["s/a","s/lock"]"#).then_some(()));
    sites.cut();
    assert_eq!(sites.east.get("/v1/kv/s/lock?raw&dc=west&stale").text(), "mine");
}

#[test]
fn a_request_of_another_site_never_carries_the_tokens_of_the_gateway() {
    let dirs = tempfile::tempdir().unwrap();
    let lines = ["management", "agent", "default"].map(|line| format!("{line} {MANAGEMENT}\n"));
    let tokens = private_file(&lines.concat());
    let acl = ["--acl-default-policy", "deny", "--http-tokens", tokens.path().to_str().unwrap()];
    let shared = [&acl[..], &["--acl-recheck", "require", "--strong", "s/"]].concat();
    let (issuer, data) = (Issuer::new(&dirs), dirs.path().to_str().unwrap());
    let signed = issuer.flags("wg", &[Role::Voter, Role::Administrator]);
    let own = ["--voter", "--datacenter", "west", "--data-dir", data];
    let voter =
        Agent::start("wg", &[&shared[..], &own, &signed.each_ref().map(String::as_str)].concat());
    let signed = issuer.flags("g", &[]);
    let flags = [&shared[..], &["--join", &voter.gossip], &signed.each_ref().map(String::as_str)];
    let west = WRITABLE.gateway("g", "west", &dirs, &flags.concat());
    let east = Site::default().gateway("eg", "east", &dirs, &["--wan-join", "g.west"]);
    found_log(&voter, MANAGEMENT);
    let policy = json!({ "Name": "wan-access", "Rules": r#"key_prefix "" { policy = "write" }"# });
    let policy =
        voter.request_as(MANAGEMENT, "PUT", "/v1/acl/policy", policy.to_string().as_bytes());
    assert_eq!(policy.status, 200);
    let read = |key: &str| east.get(&format!("/v1/kv/{key}?dc=west")).status;
    eventually("gossip keys pass", || (read("a") == 404).then_some(()));
    assert_eq!(west.get("/v1/kv/s/a").status, 200, "with the line `default`");
    assert_eq!(read("s/a"), 403, "as the anonymous token");
    assert_eq!(east.put("/v1/kv/s/a?dc=west", b"2").status, 403);

    let token = json!({ "Policies": [{ "Name": "wan-access" }] }).to_string();
    let token = voter.request_as(MANAGEMENT, "PUT", "/v1/acl/token", token.as_bytes()).json();
    let line = format!("wan {}", token["SecretID"].as_str().unwrap());
    let file = tidings_server::config::tokens::Tokens::parse(&line).unwrap();
    west.app().acl.as_ref().unwrap().replace_file(Some(file));
    assert_eq!(east.put("/v1/kv/s/a?dc=west", b"2").status, 200, "with the line `wan`");
    assert_eq!(east.get("/v1/kv/s/a?dc=west&raw").text(), "2");
}

#[test]
fn certificates_prove_the_site_and_a_gateway_with_a_role_makes_no_writes() {
    let dirs = tempfile::tempdir().unwrap();
    let issuer = Issuer::new(&dirs);
    let (keyring, authorities) = (issuer.path("keyring"), issuer.path("authorities"));
    let pool = format!("wan_access = 'write'\nwan_keyring = '{keyring}'\nwan_join = ['wg.west']\n");
    let signed = |name| {
        let certificate = issuer.issue(name, &[]);
        format!("{pool}wan_authorities = '{authorities}'\nwan_certificate = '{certificate}'")
    };
    let gateway = |name, site, settings: &str, flags: &[&str]| {
        Site { settings, ..Site::default() }.gateway(name, site, &dirs, flags)
    };
    let at_home = issuer.flags("wg", &[Role::Administrator]);
    let west = gateway("wg", "west", &signed("wg.west"), &at_home.each_ref().map(String::as_str));
    let east = gateway("eg", "east", &signed("eg.east"), &[]);
    let unsigned = gateway("ng", "north", &pool, &[]);
    let nodes = |agent: &Agent| agent.get("/v1/catalog/nodes?dc=west").status;
    eventually("east reads", || (nodes(&east) == 200).then_some(()));
    let external = br#"{"Node":"x","Address":"192.0.2.1"}"#;
    let refused = east.put("/v1/catalog/register?dc=west", external);
    assert!(refused.status == 403 && refused.text().contains("roles"), "{}", refused.text());
    assert_eq!(west.put("/v1/catalog/register", external).status, 200, "for its own clients");
    let writes = || west.put("/v1/catalog/register?dc=east", external).status == 200;
    eventually("a gateway without a role writes", || writes().then_some(()));
    crate::support::sleep(Duration::from_secs(40));
    assert_eq!(nodes(&unsigned), 500);
    assert_eq!(west.get("/v1/catalog/datacenters").json(), json!(["west", "east"]));
}
