//! A signed fleet that has been replaced twenty times costs no more than after five times. With
//! `SOAK=1` and `--nocapture`, the tests print their figures.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::Command;
use tidings_proto::trust::revocation::Revocation;
use tidings_sim::services::{REGISTER_EVERY, Services};
use tidings_sim::{World, WorldConfig, authority};
use tidings_sweep::sized;

use crate::meter;

#[test]
fn memory_and_joins_do_not_grow_with_the_hosts_that_have_gone() {
    let members = sized(5, 5, 50) as usize;
    let young = burden_after(members, 5, Certificates::LeftAlone);
    let old = burden_after(members, 20, Certificates::LeftAlone);
    assert!(old.join_bytes <= young.join_bytes * 1.1);
    assert!(old.member_memory <= young.member_memory * 1.1);

    let further_hosts = (15 * members) as f64;
    assert!(old.founder_memory - young.founder_memory <= further_hosts * TRACE_BYTES_MAX);
}

#[test]
#[ignore = "it replaces 27,000 hosts"]
fn a_member_that_stays_stops_growing_once_its_tables_of_the_dead_are_full() {
    let full = burden_after(5, 1800, Certificates::LeftAlone);
    let later = burden_after(5, 3600, Certificates::LeftAlone);
    assert_eq!(later.entries_of_the_dead, full.entries_of_the_dead);
    assert!(later.founder_memory <= full.founder_memory * 1.1);
}

#[test]
fn a_revoked_host_leaves_only_its_revocation() {
    let members = sized(5, 5, 10) as usize;
    let young = burden_after(members, sized(1, 1, 5), Certificates::Revoked);
    let old = burden_after(members, sized(5, 5, 20), Certificates::Revoked);

    let revocations = (old.revocations - young.revocations) as f64;
    let join_bytes = (old.join_bytes - young.join_bytes) / revocations;
    let memory = (old.member_memory - young.member_memory) / revocations;
    println!("a revocation adds {join_bytes:.0} B to a join, and {memory:.0} B of memory");
    assert!(join_bytes < 250.0 && memory < 1000.0);
}

/// What becomes of the certificate of a host that is replaced.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Certificates {
    LeftAlone,
    Revoked,
}

#[derive(Debug)]
struct Burden {
    join_bytes: f64,
    /// The mean of the last generation.
    member_memory: f64,
    /// Of the one member that was never replaced.
    founder_memory: f64,
    /// In the founder's tables that have a limit, but no retention.
    entries_of_the_dead: usize,
    revocations: usize,
}

struct Fleet {
    world: World,
    services: Services,
}

fn burden_after(members: usize, generations: u64, certificates: Certificates) -> Burden {
    let mut fleet = Fleet {
        world: World::new(1, WorldConfig { checks: false, ..WorldConfig::default() }),
        services: Services::new(1),
    };
    for _ in 0..=members {
        let host = fleet.add_host();
        fleet.services.add(host, 20);
        fleet.run_for(Duration::from_secs(1));
    }

    for generation in 1..=generations {
        for host in 1..=members {
            fleet.replace(host, &format!("n{host}.{generation:02}"), certificates);
        }
    }
    fleet.run_for(6 * RETENTION);
    assert!(fleet.world.all_see_alive(members + 1));

    let join_bytes = fleet.join();
    let founder = fleet.world.view(FOUNDER);
    let tables =
        founder.usage().into_iter().filter(|table| TABLES_OF_THE_DEAD.contains(&table.what));
    let burden = Burden {
        join_bytes,
        entries_of_the_dead: tables.map(|table| table.count).sum(),
        revocations: founder.verifier().expect("it signs").revocations().count(),
        founder_memory: fleet.memory_of(FOUNDER),
        member_memory: (1..=members).map(|host| fleet.memory_of(host)).sum::<f64>()
            / members as f64,
    };
    println!("{members} members, replaced {generations} times, {certificates:?}: {burden:.0?}");
    burden
}

impl Fleet {
    fn add_host(&mut self) -> usize {
        let config =
            Config { member_retention: RETENTION, flap_half_life: RETENTION, ..Config::lan() };
        let host = self.world.place(&format!("n{}", self.world.len()), config);
        if host != FOUNDER {
            self.world.set_join(host, &[FOUNDER]);
        }
        self.world.certify(host, &[]);
        self.world.start(host);
        host
    }

    /// One host in five vanishes, and the others leave.
    fn replace(&mut self, host: usize, name: &str, certificates: Certificates) {
        if !host.is_multiple_of(5) {
            self.world.command(host, Command::Leave);
        }
        self.run_for(Duration::from_secs(1));
        self.world.crash(host);
        if certificates == Certificates::Revoked {
            self.revoke(host);
        }

        self.world.replace_machine(host, name);
        self.world.certify(host, &[]);
        self.world.start(host);
        self.services.deploy(&mut self.world, |_| true, 1).expect("the founder offers services");
        self.run_for(Duration::from_secs(1));
    }

    fn revoke(&mut self, host: usize) {
        let grant = &self.world.trust(host).expect("it signs").certificate.grant;
        let revocation = Revocation::issue(&authority(), &grant.name, grant.issued_ms);
        let mut trust = self.world.trust(FOUNDER).expect("it signs").clone();
        trust.revocations = vec![revocation.expect("a valid name")];
        self.world.reload_trust(FOUNDER, trust).expect("the authority has signed it");
    }

    /// The bytes that a newcomer receives in its first seconds, after which it has all services.
    fn join(&mut self) -> f64 {
        let newcomer = self.add_host();
        self.run_for(Duration::from_secs(5));
        assert_eq!(self.services.outdated(&self.world), []);

        let traffic = self.world.traffic(newcomer);
        (traffic.bytes_received + traffic.stream_bytes_received) as f64
    }

    /// Ends a process, and returns the bytes which that frees.
    fn memory_of(&mut self, host: usize) -> f64 {
        let before = meter::held();
        self.world.crash(host);
        (before - meter::held()) as f64
    }

    fn run_for(&mut self, span: Duration) {
        let until = self.world.now() + span;
        while self.world.now() < until {
            self.world.run_for(REGISTER_EVERY);
            self.services.register(&mut self.world);
        }
    }
}

const FOUNDER: usize = 0;
const RETENTION: Duration = Duration::from_secs(10);
const TABLES_OF_THE_DEAD: [&str; 2] = ["removed members", "past suspicions"];
/// What a host leaves in bounded tables: its identity, its last version, its account of signatures
/// and perhaps a suspicion. Its services would take 12 kB.
const TRACE_BYTES_MAX: f64 = 600.0;
