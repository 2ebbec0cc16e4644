//! Divides the limit of open files. The agent keeps what it needs itself, and its clients share the
//! rest, so that idle connections cannot stop gossip, the Raft log or the store. With little memory,
//! clients get fewer connections than that.

use tidings_server::memory;

/// How many connections each port may keep open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shares {
    pub(crate) http: usize,
    pub(crate) redis: usize,
    pub(crate) dns: usize,
    /// Those of the checks of external nodes.
    pub(crate) probes: usize,
}

impl Shares {
    /// Warns if the limit is too low for the agent and a few clients.
    pub(crate) fn of(limit: usize, has_store: bool) -> Shares {
        let own = AGENT_FILES + if has_store { STORE_FILES } else { 0 };
        let spare = limit.saturating_sub(own);
        let probes = spare / 8;
        let clients = spare - probes - (spare / 8).min(PEER_FILES_MAX);
        if clients < CLIENT_FILES_MIN {
            tracing::warn!(
                "the limit of {limit} open files leaves too few for clients, because this agent \
                 may need {own} itself: raise it with `ulimit -n` or LimitNOFILE"
            );
        }
        let eighth = clients.max(CLIENT_FILES_MIN) / 8;
        Shares { http: 6 * eighth, redis: eighth, dns: eighth, probes }
    }

    /// DNS has only a few small connections, so it needs no share of the memory.
    pub(crate) fn within_memory(self) -> Shares {
        Shares {
            http: self.http.min(memory::HTTP_CONNECTIONS.bytes() / HTTP_CONNECTION_BYTES),
            redis: self.redis.min(memory::REDIS_CONNECTIONS.bytes() / REDIS_CONNECTION_BYTES),
            ..self
        }
    }
}

/// The buffers and the task of a connection with a blocking query.
const HTTP_CONNECTION_BYTES: usize = 32 * 1024;
const REDIS_CONNECTION_BYTES: usize = 16 * 1024;
/// The ports, the threads, the data directory and the Raft log.
const AGENT_FILES: usize = 40;
/// The store keeps up to 128 tables open. It needs some more files for its journals, for
/// compactions, and to read damaged files that it has set aside.
const STORE_FILES: usize = 128 + 16;
/// Streams between members, and local health checks, get an eighth of the other files, up to this many.
const PEER_FILES_MAX: usize = 512;
/// With fewer, one client would close the connection of another. Clients always get this many.
const CLIENT_FILES_MIN: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_the_agent_its_files_at_every_limit() {
        for (has_store, own) in [(false, AGENT_FILES), (true, AGENT_FILES + STORE_FILES)] {
            for limit in (own + 2 * CLIENT_FILES_MIN..5000).chain([usize::MAX]) {
                let Shares { http, redis, dns, probes } = Shares::of(limit, has_store);
                assert!(http + redis + dns + probes < limit - own, "{limit}");
            }
        }
    }

    #[test]
    fn the_shares_are_those_of_the_manual() {
        assert_eq!(Shares::of(256, true), Shares { http: 36, redis: 6, dns: 6, probes: 9 });
        assert_eq!(Shares::of(1024, true), Shares { http: 468, redis: 78, dns: 78, probes: 105 });
        assert_eq!(Shares::of(1024, false), Shares { http: 552, redis: 92, dns: 92, probes: 123 });
        assert_eq!(Shares::of(65_536, true).redis, 7083);
        assert_eq!(Shares::of(0, true), Shares { http: 12, redis: 2, dns: 2, probes: 0 });
    }
}
