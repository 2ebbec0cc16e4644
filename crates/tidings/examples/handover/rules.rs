//! Decides what a worker does with one shard, from what all workers have published about it.
//!
//! The heir asks for the shard, and serves it once the owner has released it to exactly that request.
//! If there is no owner, every worker must agree instead. A missing key is never a release.

use std::fmt;

/// One request for a shard. A later one has a higher generation, and the run breaks ties.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Request {
    pub(crate) generation: u64,
    /// `Member::run` of the heir, so that a restarted worker inherits no release.
    pub(crate) heir: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    /// It agrees to the request, and will never serve under this one or an earlier one.
    #[default]
    Idle,
    /// It has loaded the shard.
    Asking,
    Serving,
    /// It was the owner, and has stopped serving.
    Released,
}

/// The value of a worker's key for one shard, such as `released 7 1403…`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) role: Role,
    pub(crate) request: Request,
}

/// Another worker that may still be running.
pub(crate) struct Peer {
    /// The default, if it has no key for the shard, or its keys are hidden because it has failed.
    pub(crate) record: Record,
    /// It may hold shards, and knows the same workers. Otherwise it may know an owner that we do not.
    pub(crate) is_in_step: bool,
}

/// What `take_over` and the placement say about this worker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    MayNotHold,
    MayHold,
    /// The shard should be here.
    Preferred,
}

/// The next record of the worker with this run.
pub(crate) fn next(own: Record, run: u64, standing: Standing, peers: &[Peer]) -> Record {
    let next = match own.role {
        // This also voids a request. A release for it may be old by the time that a cut has healed.
        Role::Asking | Role::Serving if standing == Standing::MayNotHold => own.with(Role::Idle),
        _ if standing == Standing::MayNotHold => own,
        // Each of two clusters that merge brings an owner. Without this, both would stay.
        Role::Serving if latest(peers, Role::Serving) > Some(own.request) => own.with(Role::Idle),
        Role::Serving => match latest(peers, Role::Asking).filter(|&asked| asked > own.request) {
            Some(request) => Record { role: Role::Released, request },
            None => own,
        },
        Role::Asking if is_granted(own.request, peers) => own.with(Role::Serving),
        Role::Asking if latest(peers, Role::Serving) > Some(own.request) => own.with(Role::Idle),
        // A release may be under way, or the heir may not have seen this one yet.
        Role::Asking | Role::Released if is_pending(own, peers) => own,
        Role::Asking | Role::Released | Role::Idle => ask_or_agree(own, run, standing, peers),
    };

    assert!(next.request >= own.request, "a worker never returns to an earlier request");
    next
}

/// Whether this worker neither has the shard nor takes part in moving it.
pub(crate) fn is_settled(own: Record, peers: &[Peer]) -> bool {
    match own.role {
        Role::Idle => true,
        Role::Released => !is_pending(own, peers),
        Role::Asking | Role::Serving => false,
    }
}

fn ask_or_agree(own: Record, run: u64, standing: Standing, peers: &[Peer]) -> Record {
    let known = peers.iter().map(|peer| peer.record.request).fold(own.request, Request::max);
    if own.role == Role::Asking && own.request == known {
        return own;
    }

    if standing == Standing::Preferred {
        let request = Request { generation: known.generation + 1, heir: run };
        return Record { role: Role::Asking, request };
    }

    match latest(peers, Role::Asking).filter(|&asked| asked > own.request) {
        Some(request) if !has_owner(peers) => Record { role: Role::Idle, request },
        _ if own.role == Role::Asking => own.with(Role::Idle),
        _ => own,
    }
}

fn is_granted(request: Request, peers: &[Peer]) -> bool {
    let has_agreed =
        |peer: &Peer| peer.is_in_step && peer.record == Record { role: Role::Idle, request };
    has(peers, Role::Released, request) || peers.iter().all(has_agreed)
}

fn is_pending(own: Record, peers: &[Peer]) -> bool {
    match own.role {
        Role::Released => has(peers, Role::Asking, own.request),
        _ => has_owner(peers),
    }
}

/// Whether a peer serves the shard, or is about to.
fn has_owner(peers: &[Peer]) -> bool {
    peers.iter().any(|peer| match peer.record.role {
        Role::Serving => true,
        Role::Released => has(peers, Role::Asking, peer.record.request),
        Role::Idle | Role::Asking => false,
    })
}

fn has(peers: &[Peer], role: Role, request: Request) -> bool {
    peers.iter().any(|peer| peer.record == Record { role, request })
}

fn latest(peers: &[Peer], role: Role) -> Option<Request> {
    let records = peers.iter().map(|peer| peer.record);
    records.filter(|record| record.role == role).map(|record| record.request).max()
}

impl Record {
    pub(crate) fn parse(value: &[u8]) -> Option<Record> {
        let (role, request) = str::from_utf8(value).ok()?.split_once(' ')?;
        let (generation, heir) = request.split_once(' ')?;

        let &(role, _) = ROLES.iter().find(|(_, name)| *name == role)?;
        let request = Request { generation: generation.parse().ok()?, heir: heir.parse().ok()? };
        Some(Record { role, request })
    }

    fn with(self, role: Role) -> Record {
        Record { role, ..self }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, role) = ROLES.iter().find(|(role, _)| *role == self.role).expect("all are listed");
        write!(f, "{role} {} {}", self.request.generation, self.request.heir)
    }
}

const ROLES: [(Role, &str); 4] = [
    (Role::Idle, "idle"),
    (Role::Asking, "asking"),
    (Role::Serving, "serving"),
    (Role::Released, "released"),
];
