//! What an agent knows when it judges its cluster.

use std::net::SocketAddr;
use std::time::Duration;

use tidings::Members;
use tidings::watch::Alarm;
use tidings_proto::state::memory::ProcessMemory;
use tidings_proto::state::room::Occupancy;

use super::differences::Difference;
use super::gaps::Gaps;
use super::zones::Concentration;
use crate::api::keyspace::KeyspaceUsage;
use crate::api::overview::FailingChecks;
use crate::tls::Ending;

#[derive(Default)]
pub struct Facts {
    pub own: Own,
    pub access: Access,
    pub settings: Settings,
    /// Whether `tidings setup` has written the files of this agent.
    pub has_setup: bool,
    /// Those that have not left, including the failed ones.
    pub members: usize,
    pub failed: Vec<String>,
    /// The ordinary losses of autoscaled hosts, which are in neither of the two above.
    pub expected_losses: usize,
    /// It has the names for the alarms.
    pub roster: Members,
    pub zones: Concentration,
    pub services: Services,
    pub external_checks: ExternalChecks,
    pub queries: Queries,
    pub quorums: Quorums,
    pub sites: Sites,
    /// The open ones, oldest first.
    pub alarms: Vec<Alarm>,
}

/// About the agent itself.
#[derive(Default)]
pub struct Own {
    pub name: String,
    /// Why it takes no part in the cluster.
    pub outside: Option<String>,
    /// That is because the name of a seed does not resolve.
    pub is_seed_unresolved: bool,
    pub has_disk_failed: bool,
    /// On the disk of its data directory.
    pub free_bytes: Option<u64>,
    pub lacks_threads: bool,
    /// Its store has lately refused to merge the copies of a key.
    pub has_oversized_record: bool,
    /// How long its store takes for a commit, if the other members are far faster.
    pub slow_commit: Option<Duration>,
    /// It has lost most members to silence.
    pub cut: Option<Cut>,
    /// It refuses to speak for the cluster.
    pub is_isolated: bool,
    /// What needs a majority of the members that count, and cannot wait much longer.
    pub overdue: Option<Overdue>,
    pub owns_by_majority: bool,
    /// How many of the members that count it misses, if the live ones are no majority.
    pub outnumbered: Option<Outnumbered>,
    /// The split policy has decided against its side.
    pub must_not_own: bool,
    /// The time that its certificate has left, once that is due for renewal.
    pub certificate_left: Option<Duration>,
    pub requires_signatures: bool,
    pub signed_lag: Option<SignedLag>,
    /// For how long its writers have had to wait for other members.
    pub writers_waited: Option<Duration>,
    /// Why the instances that it mirrors from Consul are critical.
    pub mirror_alarm: Option<String>,
    /// The first field of its service files that is not understood.
    pub service_file_flaw: Option<String>,
    pub checker: OwnChecks,
    pub room: Room,
}

/// The limits of which the agent uses four fifths or more.
#[derive(Default)]
pub struct Room {
    /// The fullest of those that are the same at all members.
    pub state: Option<Crowding>,
    /// The memory that entries may take.
    pub memory: Option<Crowding>,
    pub process: Option<ProcessMemory>,
    /// The reserved tags that did not fit beside those of the operator.
    pub refused_tags: Vec<String>,
}

pub struct Crowding {
    pub limit: Occupancy,
    /// The largest one that meets this limit.
    pub keyspace: String,
    pub usage: KeyspaceUsage,
}

/// The agent has waited for signed changes for longer than a busy cluster explains.
pub struct SignedLag {
    pub lasted: Duration,
    /// `None` if it knows only that its peers differ.
    pub author: Option<String>,
}

#[derive(Clone, Copy)]
pub struct Cut {
    /// The failed members that fell silent together.
    pub silent: usize,
    pub alive: usize,
}

#[derive(Clone, Copy)]
pub enum Overdue {
    SigningAcls,
    ReleasingTombstones,
    Adopting,
    Folding,
}

#[derive(Clone, Copy)]
pub struct Outnumbered {
    pub counted: usize,
    pub missing: usize,
    /// The missing members that the agent no longer lists.
    pub unlisted: usize,
}

/// About the settings and ports of the agent itself.
#[derive(Clone, Default)]
pub struct Settings {
    /// Why the last reload was refused.
    pub refusal: Option<String>,
    /// A reload, or the reading of a renewed certificate, takes far too long.
    pub is_reload_stuck: bool,
    /// The settings that have changed in its file, and need a restart.
    pub pending: Vec<String>,
    /// The default address of DNS, if another program has it.
    pub taken_dns: Option<SocketAddr>,
    /// It has started without its gateway, because that certificate had expired.
    pub lacks_gateway: bool,
    /// Unlike the other facts here, these concern all members.
    pub differences: Vec<Difference>,
}

/// About TLS, policies, enrolment and the audit log of the agent itself.
#[derive(Default)]
pub struct Access {
    /// Its TLS certificate is not valid yet.
    pub is_tls_early: bool,
    pub is_tls_nameless: bool,
    /// The time that its TLS certificate has left, once that is due for renewal.
    pub tls_left: Option<Duration>,
    pub tls_ending: Ending,
    /// Why clients refuse that certificate, apart from its dates.
    pub tls_objection: Option<String>,
    /// Why the files on disk are not in use.
    pub tls_refused: Option<String>,
    /// Unlike the other facts here, these concern all members.
    pub gaps: Gaps,
    /// Policies are on, and it has no copy of them.
    pub lacks_acl: bool,
    /// The lines of its file of tokens whose token does not work.
    pub lost_lines: Vec<&'static str>,
    pub acl_unreadable: usize,
    pub acl_duplicates: usize,
    /// The keys of records that are back although it has seen their delete.
    pub acl_revived: Vec<String>,
    /// How much of the nearer limit the records take, deletes included.
    pub acl_percent_used: usize,
    /// The size of a file with all revocations that it knows.
    pub revocation_bytes: u64,
    pub renewal_fault: Option<String>,
    pub issuer_obstacle: Option<String>,
    pub has_exposed_tokens: bool,
    pub audit_fault: Option<String>,
}

#[derive(Default)]
pub struct Services {
    pub total: usize,
    /// Those with only critical instances.
    pub unavailable: Vec<String>,
    /// How many of those have no instance on a live member.
    pub stranded: usize,
    /// The others of which a check warns or fails on a live member.
    pub ailing: Vec<String>,
    /// Those of all services.
    pub instances: usize,
    /// They may be too few for a problem.
    pub failing_checks: FailingChecks,
}

/// The checks of external nodes that should run, and do not.
#[derive(Default)]
pub struct ExternalChecks {
    /// No live member can run them.
    pub unattended: Vec<String>,
    pub refused: Vec<String>,
}

/// The external checks that this agent should run.
#[derive(Default)]
pub struct OwnChecks {
    /// The results for which its member keys have no room.
    pub unpublished: usize,
    /// For each check on which it abstains, what it lacks.
    pub shortages: Vec<String>,
}

/// The prepared queries that need an operator.
#[derive(Default)]
pub struct Queries {
    pub duplicates: Vec<String>,
    /// These are IDs, and the others are names.
    pub unreadable: Vec<String>,
    pub without_token: Vec<String>,
}

/// About gateways and other sites.
#[derive(Default)]
pub struct Sites {
    /// That of the agent's own site.
    pub name: String,
    pub health: tidings::sites::SiteHealth,
    /// The agent has started only just now.
    pub is_starting: bool,
    /// The time that its certificate for the pool has left, once that is due for renewal.
    pub certificate_left: Option<Duration>,
    /// It is a gateway with ACLs, and cannot tell what other sites may do.
    pub lacks_policy: bool,
    /// It is a gateway with ACLs that deny by default, and there is no policy for other sites.
    pub is_policy_missing: bool,
    /// Its `wan_join` names gateways, and it has had the time to meet them.
    pub expects_others: bool,
    /// It has lately refused requests of other sites, because too many were under way.
    pub is_busy: bool,
}

/// About the Raft log and the store.
#[derive(Default)]
pub struct Quorums {
    pub log: Option<Log>,
    pub ring: Option<Ring>,
    /// Whether the settings call for a log or a ring.
    pub wants_log: bool,
    pub wants_ring: bool,
}

#[derive(Default)]
pub struct Log {
    pub voters: Vec<String>,
    pub has_quorum: bool,
    pub absent: Vec<Absent>,
    /// That of `tidings consensus status`.
    pub remedy: Option<String>,
    pub withholds_locks: bool,
    /// Those that could vote now.
    pub spares: Vec<String>,
    /// The strong prefixes, of the settings or of the log, that are not open.
    pub closed_prefixes: Vec<String>,
}

#[derive(Default)]
pub struct Ring {
    pub partitions: usize,
    /// Of each key in the newest layout.
    pub copies: usize,
    pub copies_wanted: usize,
    pub without_quorum: usize,
    pub missing_copies: usize,
    pub absent: Vec<Absent>,
    pub full: Vec<String>,
    pub failed_disks: Vec<String>,
    pub awaits_migration: bool,
    pub is_changing: bool,
    pub tombstones: Vec<Tombstones>,
    /// That of `tidings ring status`.
    pub remedy: Option<String>,
}

/// The deleted and expired keys that one member of the store still remembers.
pub struct Tombstones {
    pub member: String,
    pub count: u64,
    /// What is left on its disk.
    pub free_bytes: u64,
}

/// A voter or an owner that does not do its part.
pub struct Absent {
    pub name: String,
    /// Such as "does not answer".
    pub why: String,
    pub need: Need,
}

/// What brings a member back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Start,
    /// Gossip hears it, but requests get no answer.
    Link,
    /// A commit of the ring, because it was wiped or renamed.
    Commit,
    /// It runs, so its own status has to tell.
    Look,
}
