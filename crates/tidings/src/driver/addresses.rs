//! Tells the core when addresses change: those of the seeds, and that of this host.

use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::io::{Command, CommandId, Input};
use tidings_proto::limits::SEEDS_MAX;
use tidings_proto::node::SeedSettings;
use tokio::sync::watch;

use super::Driver;
use crate::driver::seeds::Found;
use crate::host::route;

/// The address that this node advertises.
pub(crate) struct OwnAddress {
    pub(crate) shown: watch::Sender<SocketAddr>,
    /// When to look at the routes again; never if the user has set the address.
    check_at: Time,
    /// It is that of the default route, and no peer has shown yet whether it is the right one.
    is_guess: bool,
}

impl OwnAddress {
    pub(crate) fn fixed(addr: SocketAddr) -> OwnAddress {
        OwnAddress { shown: watch::Sender::new(addr), check_at: Time::NEVER, is_guess: false }
    }

    pub(crate) fn following_routes(first: SocketAddr) -> OwnAddress {
        OwnAddress { check_at: Time::ZERO, ..OwnAddress::fixed(first) }
    }

    pub(crate) fn guessed(first: SocketAddr) -> OwnAddress {
        OwnAddress { is_guess: true, ..OwnAddress::following_routes(first) }
    }

    pub(crate) fn get(&self) -> SocketAddr {
        *self.shown.borrow()
    }

    /// Whether this is a guess, or loopback for lack of a route, and the peer is on another host.
    pub(super) fn would_mislead(&self, peer: SocketAddr) -> bool {
        self.check_at != Time::NEVER
            && (self.is_guess || self.get().ip().is_loopback())
            && !peer.ip().to_canonical().is_loopback()
    }
}

impl Driver {
    /// Contacts seeds until one has answered. Without seeds, this node starts a cluster of its own.
    pub(super) fn join(&mut self) {
        let addrs = self.seeds.found.addrs.clone();
        self.give_seeds();
        if self.seeds.found.missing() > 0 {
            self.submit(Command::AwaitSeeds, None);
        }
        self.submit(Command::Join { addrs, retry: true }, None);
    }

    pub(super) fn poll_seeds(&mut self, cx: &mut Context<'_>) -> bool {
        let Poll::Ready(before) = self.seeds.poll_lookup(cx, &self.host) else { return false };
        self.on_seeds_resolved(&before);
        true
    }

    pub(super) fn on_seeds_resolved(&mut self, before: &Found) {
        let addrs = &self.seeds.found.addrs;
        if *addrs == before.addrs && self.seeds.found.missing() == before.missing() {
            return self.describe_seeds();
        }
        let members = self.readers.mirror.shared.members();
        let is_new = |addr: &SocketAddr| {
            !before.addrs.contains(addr) && members.iter().all(|member| member.addr != *addr)
        };
        let mut new: Vec<SocketAddr> = addrs.iter().copied().filter(is_new).collect();
        self.check_address(None);
        self.give_seeds();
        // A command would merge with any cluster. The core first asks who runs at the others.
        new.retain(|&addr| self.core.view().trusts_seed(addr));
        // The core contacts each seed again and again, but only one every few periods.
        if !new.is_empty() && !self.core.view().joining() {
            self.submit(Command::Join { addrs: new, retry: false }, None);
        }
    }

    fn give_seeds(&mut self) {
        let mut addrs = self.seeds.found.addrs.clone();
        // A name may have more addresses than the core takes. It must still see if it is a seed.
        if let Some(own) = addrs.iter().skip(SEEDS_MAX).position(|&it| it == self.address.get()) {
            addrs.swap(SEEDS_MAX - 1, SEEDS_MAX + own);
        }
        addrs.truncate(SEEDS_MAX);
        self.describe_seeds();
        let id = CommandId(self.number());
        self.feed(Input::Command { id, command: Command::SetSeeds { addrs } });
    }

    pub(super) fn describe_seeds(&mut self) {
        let (names, protected) = (self.seeds.found.names.clone(), self.protected.clone());
        self.core.describe_seeds(SeedSettings { names, protected });
        self.core.set_unresolved_seeds(self.seeds.found.missing());
    }

    /// This needs no timer of its own, because the core has one in every probe period.
    pub(super) fn check_address_if_due(&mut self) {
        if self.address.check_at <= self.clock.mono() {
            self.check_address(None);
        }
    }

    /// Replaces loopback or a guess by an address that this peer can reach, if there is one.
    pub(super) fn find_address_for(&mut self, peer: SocketAddr) {
        if self.address.would_mislead(peer) {
            self.check_address(Some(peer.ip()));
        }
    }

    fn check_address(&mut self, peer: Option<IpAddr>) {
        if self.address.check_at == Time::NEVER {
            return;
        }
        let (now, old) = (self.clock.now(), self.address.get());
        self.address.check_at = now.mono + CHECK_INTERVAL;
        let seeds = self.seeds.found.addrs.iter().take(SEEDS_MAX).map(SocketAddr::ip);
        let members = self.readers.mirror.shared.members();
        let others = members.iter().map(|member| member.addr.ip()).filter(|&ip| ip != old.ip());
        let peers = peer.into_iter().chain(others.take(PEERS_TRIED));
        let source = |to| self.host.source_towards(to);
        let towards_peer = peer.and_then(|peer| route::towards(source, peer));
        let chosen = route::choose(source, towards_peer.or(Some(old.ip())), seeds.clone(), peers);
        let has_seed = seeds.into_iter().any(|seed| route::towards(source, seed).is_some());
        self.address.is_guess &= peer.is_none() && !has_seed;
        let Some(ip) = chosen.filter(|&ip| ip != old.ip()) else { return };
        let new = SocketAddr::new(ip, old.port());
        if let Err(e) = self.core.set_address(now, new, &mut self.outbox) {
            return tracing::warn!(%old, %new, "cannot advertise a new address yet: {e}");
        }
        tracing::info!(%old, %new, "advertising a new address");
        self.identity.addr = new;
        self.address.shown.send_replace(new);
        self.feed(Input::Tick);
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The number of members to which a route is looked up when the host has lost its address.
const PEERS_TRIED: usize = 16;
