//! The certificates of the nodes, and the fault in which they expire and are renewed.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tidings::Builder;
use tidings::signatures::{Role, Signatures, Signing, repeatable};
use tidings_proto::base::rng::Rng;
use tidings_proto::trust::certificate::Grant;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::world::{FIRST_WALL_MS, World, names};
use crate::cluster::NAMES;
use crate::faults::millis;

pub(super) struct Credentials {
    pub(super) mode: Signatures,
    dir: TempDir,
}

impl Credentials {
    pub(super) fn new(mode: Signatures, rng: &mut Rng) -> Credentials {
        let credentials = Credentials { mode, dir: tempfile::tempdir().unwrap() };
        if mode != Signatures::Off {
            credentials.write("authorities.txt", &repeatable::authorities());
            credentials.write("keyring", &format!("{}\n", "0123456789abcdef".repeat(4)));
            (0..NAMES.len()).for_each(|machine| credentials.issue(machine, YEAR_MS, rng));
        }
        credentials
    }

    pub(super) fn equip(&self, machine: usize, node: Builder) -> Builder {
        match self.mode {
            Signatures::Off => node,
            _ => node.keyring(self.dir.path().join("keyring")).signatures(self.signing(machine)),
        }
    }

    fn signing(&self, machine: usize) -> Signing {
        let path = |name: &str| self.dir.path().join(name);
        Signing::new(self.mode, path(NAMES[machine]), path("authorities.txt"))
    }

    /// `ends_ms` counts from the beginning of the history. Each certificate has a new key.
    fn issue(&self, machine: usize, ends_ms: i64, rng: &mut Rng) {
        let roles = [Role::Voter, Role::Store, Role::Administrator];
        let grant = Grant {
            name: NAMES[machine].to_owned(),
            issued_ms: (FIRST_WALL_MS - YEAR_MS) as u64,
            expires_ms: (FIRST_WALL_MS + ends_ms) as u64,
            roles: roles.into_iter().filter(|_| machine > 0).collect(),
            services: Vec::new(),
        };
        let seed = std::array::from_fn(|_| rng.u64() as u8);
        self.write(NAMES[machine], &repeatable::certificate(grant, &seed));
    }

    /// Nodes refuse keys in files that others can read.
    fn write(&self, name: &str, text: &str) {
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.write(true).create(true).truncate(true).open(self.dir.path().join(name));
        file.unwrap().write_all(text.as_bytes()).unwrap();
    }
}

impl World {
    /// The certificates of some or all nodes end together, and are renewed one by one. A long outage
    /// lets the others give these nodes up, and take over what they own.
    pub(super) async fn expire(self: &Arc<Self>, is_long: bool, rng: &mut Rng) {
        if self.credentials.mode == Signatures::Off {
            return;
        }
        let _busy = self.expiry.lock().await;
        let mut victims = self.cluster.remaining();
        rng.shuffle(&mut victims);
        victims.truncate([1, 2, 3, NAMES.len()][rng.index(4)]);
        let life = Duration::from_millis(200) + millis(rng, 1000);
        self.stage
            .begin(&format!("life of the certificates of {:?}", names(&victims)), life, rng)
            .await;
        let ends_ms = self.cluster.tick() / 1000 + life.as_millis() as i64;
        let mut outages = JoinSet::new();
        for machine in victims {
            let outage = if is_long { LONG_OUTAGE } else { Duration::ZERO } + millis(rng, 4000);
            let (world, mut rng) = (self.clone(), self.cluster.rng());
            outages.spawn(async move {
                world.credentials.issue(machine, ends_ms, &mut rng);
                // A node that is down, or whose clock is ahead, meets this file at its next start.
                let is_taken = world.reload(machine).await;
                world.cluster.count("expired certificates", is_taken.into());
                sleep(life + outage).await;
                world.credentials.issue(machine, YEAR_MS, &mut rng);
                while !world.cluster.is_lost(machine) && !world.reload(machine).await {
                    sleep(Duration::from_millis(500)).await;
                }
            });
        }
        outages.join_all().await;
    }

    async fn reload(&self, machine: usize) -> bool {
        let Some(node) = self.cluster.node(machine) else { return false };
        let outcome = node.reload_signatures(&self.credentials.signing(machine), false).await;
        self.cluster.trace(&format!("a reload of {} gives {outcome:?}", NAMES[machine]));
        outcome.is_ok()
    }
}

const YEAR_MS: i64 = 365 * 86_400_000;
const LONG_OUTAGE: Duration = Duration::from_secs(18);
