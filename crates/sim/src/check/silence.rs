//! Rule 18: a node never ignores a probe or a request of a live member. To the member, silence
//! looks like a failure or a firewall. Only requests beyond their rate limit are exempt; a process
//! that restarts thousands of times reaches that limit.

use tidings_proto::base::hash::HashKey;
use tidings_proto::io::{Input, Outbox, Output, Status};
use tidings_proto::wire::frame::{Frames, kind};
use tidings_proto::wire::packet;

use crate::trace::seconds;
use crate::world::World;

/// A packet that a node is about to handle.
pub(crate) enum IncomingPacket<'a> {
    Datagram(&'a [u8]),
    Request(&'a [u8]),
}

impl<'a> IncomingPacket<'a> {
    pub(crate) fn of(input: &Input<'a>) -> Option<IncomingPacket<'a>> {
        match *input {
            Input::Datagram { bytes, .. } => Some(IncomingPacket::Datagram(bytes)),
            Input::Request { bytes, .. } => Some(IncomingPacket::Request(bytes)),
            _ => None,
        }
    }
}

impl World {
    /// Returns the first violation.
    pub fn no_member_was_ignored(&self) -> Result<(), String> {
        self.ignored.clone().map_or(Ok(()), Err)
    }

    /// Checks what a node did with a packet. `throttled` means that a rate limit dropped it.
    pub(crate) fn check_silence(
        &mut self,
        host: usize,
        packet: IncomingPacket<'_>,
        throttled: bool,
        out: &Outbox,
    ) {
        let answered = || out.items.iter().any(|item| matches!(item, Output::Response { .. }));
        let (what, bytes) = match packet {
            IncomingPacket::Datagram(bytes) if throttled && is_probe(bytes) => ("probe", bytes),
            IncomingPacket::Request(bytes) if !throttled && !answered() => ("request", bytes),
            _ => return,
        };
        let view = self.view(host);
        // A liar cannot forge the sender of a packet, so the rule holds for the others.
        let is_unsure = self.has_damaged_packets() && self.lying.liar.is_none();
        if self.ignored.is_some() || is_unsure || view.left() || !self.is_trusted(host) {
            return;
        }
        let opened = packet::open(bytes, &HashKey::for_cluster(self.cluster(host)));
        let sender = opened.ok().map(|(sender, _)| sender).filter(|&id| id != self.id(host));
        if let Some(member) = sender.and_then(|id| view.member_by_id(id))
            && member.status == Status::Alive
            && self.host_named(&member.name).is_none_or(|it| self.is_trusted(it))
        {
            let (at, by, name) = (seconds(self.now), self.name(host), &member.name);
            self.ignored = Some(format!("rule 18: {at} {by} ignored a {what} of {name}"));
        }
    }
}

fn is_probe(bytes: &[u8]) -> bool {
    let mut frames = Frames::new(bytes.get(packet::HEADER_BYTES..).unwrap_or_default()).flatten();
    frames.any(|(kind, _)| matches!(kind, kind::PING | kind::SHORT_PING | kind::ACK))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use tidings_proto::Config;

    /// Breaks the rule: a request leaves the outbox empty.
    #[test]
    fn an_ignored_request_is_found() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        assert_eq!(world.no_member_was_ignored(), Ok(()));
        let (key, mut bytes) = (HashKey::for_cluster(world.cluster(1)), Vec::new());
        let start = packet::begin(&mut bytes, &key, world.id(1));
        packet::seal(&mut bytes, start, &key);
        world.check_silence(0, IncomingPacket::Request(&bytes), false, &Outbox::default());
        let found = world.no_member_was_ignored().unwrap_err();
        assert!(found.contains("n0 ignored a request of n1"), "{found}");
    }
}
