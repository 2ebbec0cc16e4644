//! Chooses the key that encrypts, reports unknown senders, and answers queries about the keyring.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tidings_proto::io::{Alarm, Command, Event};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Driver;
use crate::host::disk::LastKey;
use crate::members::Status;
use crate::mutex::locked;
use crate::transport::secure::keyring::{KeyId, Keyring, PLAIN};
use crate::transport::secure::packet::Dropped;
use crate::transport::secure::{KEYS_TAG, KeyStatus, Rekeyed};

/// Requests of handles about keys.
pub(crate) enum KeyRequest {
    Status(oneshot::Sender<Vec<KeyStatus>>),
    /// Replaces the keyring, or returns the name of a live member that has none of its keys.
    Replace {
        keyring: Keyring,
        force: bool,
        reply: oneshot::Sender<Result<Rekeyed, String>>,
    },
}

#[derive(Debug, Default)]
pub(super) struct KeyWatch {
    /// A member changed since the last choice.
    changed: bool,
    chosen: Option<Instant>,
    /// The key that the data directory contains.
    remembered: Option<LastKey>,
    /// The newest key of the last peer that had none in common with this node.
    foreign: Option<KeyId>,
    /// Senders of packets and requests with an unknown key, or in plaintext.
    keyless: UnknownSenders,
    /// Senders of forged or damaged packets.
    broken: UnknownSenders,
    /// Peers whose connections were closed without a proof.
    unproven: UnknownSenders,
    /// When this process last woke from a pause.
    pub(super) resumed: Option<Instant>,
    /// Addresses outside the allowed networks.
    outside: UnknownSenders,
    /// Peers without a valid certificate: those that were refused, and those that `warn` let pass.
    pub(super) uncertified: UnknownSenders,
    pub(super) tolerated: UnknownSenders,
    /// Peers that do not accept the certificate of this node.
    pub(super) refusing: UnknownSenders,
}

impl KeyWatch {
    pub(super) fn new(remembered: Option<LastKey>) -> KeyWatch {
        KeyWatch { remembered, ..KeyWatch::default() }
    }

    pub(super) fn member_changed(&mut self) {
        self.changed = true;
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.chosen.filter(|_| self.changed).map(|chosen| chosen + CHOICE_INTERVAL)
    }
}

/// Addresses that send what this node refuses, to report the busiest ones.
#[derive(Debug, Default)]
pub(super) struct UnknownSenders(Vec<UnknownSender>);

#[derive(Debug)]
struct UnknownSender {
    ip: IpAddr,
    packets: u64,
    /// When `packets` was 0: at the last alarm, or at the first packet.
    since: Instant,
    reported: bool,
}

impl UnknownSenders {
    /// Counts a packet or connection. If an alarm is due for its address, returns how many it is
    /// about. An address is reported if it sends at least `least` within the interval.
    pub(super) fn count(&mut self, ip: IpAddr, least: u64, now: Instant) -> Option<u64> {
        let is_recent = |it: &UnknownSender| now - it.since < UNKNOWN_SENDER_INTERVAL;
        let was_reported = |it: &UnknownSender| it.reported && is_recent(it);
        let at = self.0.iter().position(|it| it.ip == ip).unwrap_or_else(|| {
            if self.0.len() == UNKNOWN_SENDERS_MAX {
                let rank =
                    |(_, it): &(usize, &UnknownSender)| (is_recent(it), it.reported, it.packets);
                let quietest = self.0.iter().enumerate().min_by_key(rank);
                quietest.map(|(at, _)| at).map(|at| self.0.swap_remove(at));
            }
            self.0.push(UnknownSender { ip, packets: 0, since: now, reported: false });
            self.0.len() - 1
        });
        let stranger = &mut self.0[at];
        if !stranger.reported && !is_recent(stranger) {
            (stranger.packets, stranger.since) = (0, now);
        }
        stranger.packets += 1;
        let packets = stranger.packets;
        if packets < least || was_reported(stranger) {
            return None;
        }
        let is_busier = |it: &UnknownSender| is_recent(it) && !it.reported && it.packets > packets;
        let reported = self.0.iter().filter(|it| was_reported(it)).count();
        if reported >= REPORTED_MAX || self.0.iter().any(is_busier) {
            return None;
        }
        self.0[at] = UnknownSender { ip, packets: 0, since: now, reported: true };
        Some(packets)
    }
}

impl Driver {
    /// Looks whether all live members hold a newer key, or one lacks the key in use.
    pub(super) fn choose_key(&mut self) -> bool {
        if !self.key_watch.changed || self.key_watch.due().is_some_and(|due| due > Instant::now()) {
            return false;
        }
        let view = self.core.view();
        self.key_watch.chosen = Some(Instant::now());
        // Look again later while members still arrive, because those without a key may be missing,
        // and while one is leaving, because no event reports that it has finished.
        let leaving = || view.tag(KEYS_TAG).any(|(_, status, _)| status == Status::Leaving);
        self.key_watch.changed = self.security.has_choice() && (view.joining() || leaving());
        if !view.joining()
            && let Some(key) = self.security.choose(view.tag(KEYS_TAG))
        {
            tracing::info!("encrypting with the key {key}, which all live members hold");
        }
        true
    }

    /// Passes a change of the keys on to the lasting streams. Also stores which key is in use, so
    /// that a restart does not send plaintext.
    pub(super) fn remember_key(&mut self) {
        self.exchanges.lasting.0.rekey(&self.security.streams);
        let using = self.security.in_use().map(|key| LastKey(Some(key)));
        if self.key_watch.remembered != using {
            self.key_watch.remembered = using;
            if let Some(disk) = &mut self.storage.disk {
                disk.remember_key(using);
            }
        }
    }

    /// Reports a peer that has no key in common with this node.
    pub(super) fn on_refused(&mut self, why: Dropped, peer: SocketAddr) {
        if let Dropped::UnknownKey(key) = why {
            self.key_watch.foreign = Some(key);
        }
        self.on_dropped(why, peer);
    }

    /// Counts a packet or connection that the core does not see, and reports its sender.
    pub(super) fn on_dropped(&mut self, why: Dropped, from: SocketAddr) {
        self.losses.count(why);
        let (watch, ip, now) = (&mut self.key_watch, from.ip().to_canonical(), Instant::now());
        let alarm = match why {
            Dropped::UnknownKey(_) | Dropped::Plain => {
                watch.keyless.count(ip, 1, now).map(|packets| {
                    let key = match why {
                        Dropped::UnknownKey(key) => key.to_string(),
                        _ => PLAIN.to_owned(),
                    };
                    Alarm::UnknownKey { from, key, packets }
                })
            }
            Dropped::Broken => {
                let due = watch.broken.count(ip, FAULTS_MIN, now);
                due.map(|packets| Alarm::BrokenPacket { from, packets })
            }
            // Honest peers have given up the connections that waited during the pause.
            Dropped::Unproven if watch.resumed.is_some_and(|at| now - at < BACKLOG_TIME) => None,
            Dropped::Unproven => {
                let due = watch.unproven.count(ip, FAULTS_MIN, now);
                due.map(|connections| Alarm::UnprovenConnection { from, connections })
            }
            Dropped::Network => {
                watch.outside.count(ip, 1, now).map(|_| Alarm::NetworkRefused { from })
            }
            Dropped::Replayed | Dropped::Unsigned => None,
        };
        if let Some(alarm) = alarm {
            let now = self.clock.now();
            self.publish(Event::Alarm(alarm), now);
        }
    }

    pub(super) fn answer_keys(&mut self, request: KeyRequest) {
        let view = self.core.view();
        // A node that no member reaches any more knows only old keys of the others.
        let patience = view.settings().probe_period * SILENT_PERIODS;
        let cut_off = self.security.silent_for() > patience;
        match request {
            KeyRequest::Status(reply) => {
                let foreign = self.key_watch.foreign.filter(|_| cut_off);
                let groups = locked(&self.readers.mirror.shared.tag_groups);
                let holders = groups.iter().flat_map(|group| {
                    let held = group.tag(KEYS_TAG);
                    group.names().map(move |name| (name, group.status(), held))
                });
                let _ = reply.send(self.security.status(holders, foreign)); // nobody waits
            }
            KeyRequest::Replace { keyring, force, reply } => {
                let me = view.me().name;
                let others = view.tag(KEYS_TAG).filter(|(name, ..)| *name != me);
                let mut replaced = self.security.replace(keyring, force || cut_off, others);
                self.exchanges.lasting.0.rekey(&self.security.streams);
                if let Ok(rekeyed) = &mut replaced {
                    self.key_watch.foreign = None;
                    if cut_off {
                        rekeyed.cut_off.clear(); // it is this node that was
                    }
                    if rekeyed.changed {
                        self.announce_keys();
                    }
                }
                let _ = reply.send(replaced); // nobody waits
            }
        }
    }

    fn announce_keys(&mut self) {
        let Some(ids) = self.security.announced() else { return };
        self.key_watch.changed = true;
        let (reply, mut replied) = oneshot::channel();
        let set = vec![(KEYS_TAG.to_owned(), ids)];
        self.submit(Command::SetTags { set, unset: Vec::new() }, Some(reply));
        if let Ok(Err(refused)) = replied.try_recv() {
            tracing::error!("the keys of this node cannot be announced: {refused}");
        }
    }
}

const CHOICE_INTERVAL: Duration = Duration::from_millis(100);
/// Probe periods without a packet after which a node counts as cut off.
const SILENT_PERIODS: u32 = 5;
/// Time between two alarms about the same address. It is less than [`Alarm::QUIET`].
const UNKNOWN_SENDER_INTERVAL: Duration = Duration::from_secs(30);
/// Addresses reported in this time.
const REPORTED_MAX: usize = 8;
/// Addresses whose packets are counted. If there are more, the quietest is dropped.
const UNKNOWN_SENDERS_MAX: usize = 32;
/// Broken packets or connections in that time that are worth an alarm. A bad network causes some.
const FAULTS_MIN: u64 = 10;
/// How long the connections of a pause may take to be accepted.
const BACKLOG_TIME: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    const fn host(n: u8) -> IpAddr {
        IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, n))
    }

    #[test]
    fn an_address_is_reported_once_in_its_interval() {
        let (mut strangers, start) = (UnknownSenders::default(), Instant::now());
        let later = |ms| start + Duration::from_millis(ms);
        assert_eq!(strangers.count(host(0), 1, start), Some(1));
        for n in 0..100 {
            assert_eq!(strangers.count(host(0), 1, later(n)), None);
        }
        assert_eq!(strangers.count(host(0), 1, start + UNKNOWN_SENDER_INTERVAL), Some(101));
    }

    #[test]
    fn the_busiest_of_many_addresses_are_reported() {
        let (mut strangers, start) = (UnknownSenders::default(), Instant::now());
        let mut reported = Vec::new();
        for second in 0..32 {
            let now = start + Duration::from_secs(second);
            for n in 0..=255 {
                let ip = host(n);
                reported.extend(strangers.count(ip, 1, now).map(|_| (second, ip)));
                let busy = strangers.count(host(200), 1, now);
                reported.extend(busy.map(|_| (second, host(200))));
            }
        }
        assert_eq!(reported.iter().filter(|(second, _)| *second < 30).count(), REPORTED_MAX);
        assert!(reported.contains(&(30, host(200))), "{reported:?}");
    }

    #[test]
    fn rare_faults_are_not_reported() {
        let (mut strangers, start) = (UnknownSenders::default(), Instant::now());
        let mut reported = (0..1000).filter_map(|n| {
            strangers.count(host(0), FAULTS_MIN, start + Duration::from_secs(10 * n))
        });
        assert_eq!(reported.next(), None);
    }
}
