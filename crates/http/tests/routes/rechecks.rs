//! With `acl_recheck`, voters and owners check tokens themselves. Library nodes stand for members
//! that skip the checks of an agent. This file has what the tests share.

mod agents;
mod catalog;
mod library;
mod verdict;
mod watchers;

use std::time::{Duration, SystemTime};

use tidings::Node;
use tidings::signatures::{Authority, Role, Signatures, Signing, Terms};

use crate::support::{Agent, MANAGEMENT, block_on, eventually, private_file, sleep};

const SERVERS: [&str; 3] = ["a", "b", "c"];
const SECOND: Duration = Duration::from_secs(1);
const RULES: &str = r#"
    key_prefix "s/app/" { policy = "write" }
    key "s/app/shown" { policy = "read" }
    session "web" { policy = "write" }
    store_prefix "s/app/" { policy = "write" }
    store "s/app/shown" { policy = "read" }"#;

/// Three voters that are owners too. The log and the store both have `s/secret` and `s/app/shown`.
struct Cluster {
    servers: Vec<Agent>,
    /// A secret with [`RULES`].
    narrow: String,
    /// A session of `a`, which holds `s/secret`.
    session: String,
    authority: Authority,
    dir: tempfile::TempDir,
}

impl Cluster {
    fn start(mode: &str) -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        tidings::keyring::add_key(&path("keyring"), "").unwrap();
        let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
        let (servers, narrow, session) = Default::default();
        let mut cluster = Cluster { servers, narrow, session, authority, dir };
        for name in SERVERS {
            let flags = format!("{} --voter --store", cluster.flags(name, mode));
            let flags: Vec<_> = flags.split(' ').collect();
            cluster.servers.push(Agent::start_with_acl(name, "deny", &flags));
        }
        sleep(10 * SECOND);
        let a = &cluster.servers[0];
        block_on(a.app().node.strong().init(SERVERS)).unwrap();
        assert_eq!(a.put("/v1/tidings/ring/commit", b"").status, 200);
        cluster.narrow = a.token_with(RULES);
        cluster.session = a.put("/v1/session/create", b"").json()["ID"].as_str().unwrap().into();
        let locked = format!("kv/s/secret?acquire={}", cluster.session);
        for key in
            [&locked, "kv/s/app/shown", "tidings/store/s/secret", "tidings/store/s/app/shown"]
        {
            eventually(key, || (a.put(&format!("/v1/{key}"), b"1").status == 200).then_some(()));
        }
        cluster
    }

    /// An agent without a role. `lines` are added to its file of tokens.
    fn agent(&self, name: &str, mode: &str, lines: &str) -> Agent {
        let file = private_file(&format!("management {MANAGEMENT}\n{lines}\n"));
        let (flags, file) = (self.flags(name, mode), file.path().display());
        let flags = format!("{flags} --acl-default-policy deny --http-tokens {file}");
        let agent = Agent::start(name, &flags.split(' ').collect::<Vec<_>>());
        sleep(5 * SECOND);
        agent
    }

    /// A library node without a role.
    fn node(&self, name: &str, token: Option<&str>) -> Node {
        let signing = Signing::new(Signatures::Require, self.issue(name), self.path("authorities"));
        let node = self.servers[0].network().node(name).keyring(self.path("keyring"));
        let node = token.into_iter().fold(node.signatures(signing), |node, it| node.token(it));
        let node = block_on(node.start()).unwrap();
        sleep(5 * SECOND);
        node
    }

    fn flags(&self, name: &str, mode: &str) -> String {
        let (certificate, dir) = (self.issue(name), self.dir.path().display());
        let join = self.servers.first().map(|seed| format!(" --join {}", seed.gossip));
        format!(
            "--acl-recheck {mode} --signatures require --certificate {certificate} --strong s/ \
             --authorities {dir}/authorities --keyring {dir}/keyring --data-dir {dir}/{name}.data{}",
            join.unwrap_or_default()
        )
    }

    /// Returns the path of the certificate.
    fn issue(&self, name: &str) -> String {
        if self.dir.path().join(name).exists() {
            return self.path(name);
        }
        let network_epoch = SystemTime::UNIX_EPOCH + Duration::from_secs(1_893_456_000);
        let mut terms = Terms::new(name).issued_at(network_epoch);
        if SERVERS.contains(&name) {
            terms = terms.role(Role::Administrator).role(Role::Voter).role(Role::Store);
        }
        self.authority.issue(&terms, &self.dir.path().join(name)).unwrap();
        self.path(name)
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    fn assert_unchanged(&self) {
        let a = &self.servers[0];
        assert_eq!(a.get("/v1/kv/s/secret").json()[0]["Session"], *self.session);
        for key in ["s/secret", "s/app/shown"] {
            assert_eq!(a.get(&format!("/v1/kv/{key}?raw")).text(), "1");
            assert_eq!(a.get(&format!("/v1/tidings/store/{key}")).text(), "1");
        }
    }
}
