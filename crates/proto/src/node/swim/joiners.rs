//! Decides whether a node may join, and answers its request. A node is refused if another process
//! may have its name or its identity.

use std::sync::Arc;

use crate::anti_entropy::digest::{MemberDigest, MembersEnd};
use crate::base::id::NodeId;
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::io::{Alarm, Output, RequestId};
use crate::limits::PROTOCOL_MIN;
use crate::membership::facts::Facts;
use crate::membership::record::{Record, Standing, put_record};
use crate::membership::table::{ME, Slot};
use crate::node::env::BytesFor;
use crate::node::env::Source;
use crate::node::swim::{Swim, SwimCx};
use crate::trust::is_bound;
use crate::wire::codec::{DecodeError, put_id};
use crate::wire::frame::{Frames, kind, put_frame};
use crate::wire::packet;

/// Why a node is not admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Refusal {
    /// A live member at another address has the name.
    NameTaken = 1,
    /// The name belongs to an identity that has ended. The node must name it in `replaces` and
    /// retry.
    Replaces = 2,
    /// The identity is retired, another process uses it, or the cluster has seen a higher
    /// incarnation of it than the node knows.
    Identity = 3,
    /// The request was sent by this very process.
    OwnRequest = 4,
    /// The node looks for the members that it remembers, and this one does not know it.
    Unknown = 5,
}

/// What a joiner declares about its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinerDisk {
    MayBeCopied,
    /// No other process can have its identity, so the one at its former address has ended.
    Unique,
}

/// What a joiner gets if it is not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinAnswer {
    /// Its admission, and the first page of members.
    List,
    /// Its admission, this node's record, and that of the member that may bootstrap.
    Lowest,
    /// Only that this node is synced.
    Status,
}

impl Swim {
    /// The live member with the lowest id that `counts`. One that is still listed at this node's
    /// address is gone.
    pub(crate) fn lowest_peer(&self, counts: impl Fn(NodeId) -> bool) -> Option<Slot> {
        let is_elsewhere = |&slot: &Slot| self.table.addr(slot) != self.me().addr;
        let peers = self.table.live().iter().copied().filter(is_elsewhere);
        let peers = peers.filter(|&slot| counts(self.table.id(slot)));
        peers.min_by_key(|&slot| self.table.id(slot))
    }
}

impl SwimCx<'_> {
    /// Handles a join request. If the node is admitted, its record is broadcast and the response
    /// contains the first page of members. A node that is itself refused is no member, so it admits
    /// nobody: the joiner gets an empty response and tries again later.
    ///
    /// With `meant_for`, only that node and those that know the joiner admit it.
    pub(crate) fn serve_join(
        &mut self,
        record: &Record<'_>,
        joiner: NodeId,
        meant_for: Option<NodeId>,
        data_dir: JoinerDisk,
        answer: JoinAnswer,
        response: &mut Vec<u8>,
    ) -> Result<Option<Refusal>, DecodeError> {
        if record.id != joiner {
            return Err(DecodeError::Invalid("joiner"));
        }
        // The stream has proven the id. A request under another name would raise a conflict over it.
        let is_own = |facts: Arc<Facts>| is_bound(joiner, &facts.name);
        if self.env.requires_signatures() && !self.swim.facts.decode(record.facts).is_ok_and(is_own)
        {
            self.env.reject("a request to join", "it has the name of another member");
            return Ok(None);
        }
        let is_too_old = self.swim.facts.decode(record.facts).is_ok_and(|it| self.is_too_old(&it));
        if self.swim.joining.refused.is_some() || is_too_old {
            return Ok(None);
        }
        if meant_for.is_some_and(|id| id != self.env.id) {
            let facts = self.swim.facts.decode(record.facts)?;
            if !self.swim.knows_node(&facts) {
                put_refusal(Refusal::Unknown, self.env.id, response);
                return Ok(Some(Refusal::Unknown));
            }
        }
        if let Some((refusal, holder)) = self.refusal(record, data_dir) {
            put_refusal(refusal, holder, response);
            if refusal == Refusal::NameTaken {
                self.notify_name_holder(record);
            }
            return Ok(Some(refusal));
        }

        match answer {
            JoinAnswer::List => {
                self.admit(record);
                let all = MemberDigest { cursor: 0, fingerprints: vec![0] };
                self.put_members_page(&all, response);
            }
            JoinAnswer::Lowest => {
                // A member that has restarted too goes to the lowest one, whose list reaches all.
                // Gossip would send its record to every member many times.
                if self.swim.knows(joiner) && !self.swim.synced {
                    self.apply_record(record, Source::Joining);
                } else {
                    self.admit(record);
                }
                self.put_lowest(joiner, response);
            }
            JoinAnswer::Status => put_frame(response, kind::HAS_JOINED, |_| {}),
        }
        Ok(None)
    }

    fn admit(&mut self, record: &Record<'_>) {
        let joiner = record.id;
        let is_new = !self.swim.knows(joiner);
        let live_before = self.swim.table.size();
        self.apply_record(record, Source::stream(joiner));
        if let Some(slot) = self.swim.table.find(joiner) {
            // The record of a member that has restarted before its verdict is also its refutation.
            if self.swim.table.size() > live_before && self.swim.synced {
                self.gossip().prefer_tree(Topic::Member, slot, Provenance::NONE);
            }
            let known_at = self.env.now.mono + self.swim.spread_time(&self.env.config) * 2;
            self.gossip.on_admitted(slot, known_at);
        }
        if is_new && self.swim.synced {
            self.list_unmet(); // the joiner has no disk that names them
        }
    }

    fn put_lowest(&mut self, joiner: NodeId, response: &mut Vec<u8>) {
        let table = &self.swim.table;
        let is_news = |&slot: &Slot| table.id(slot) < joiner.min(self.env.id);

        for slot in self.swim.lowest_peer(|_| true).filter(is_news).into_iter().chain([ME]) {
            self.swim.put_member(slot, response);
            self.env.stats.sync_records_sent += 1;
        }
        let upto = u64::from(table.slots_end());
        MembersEnd { next: None, upto, differing: Vec::new() }.put(response);
    }

    /// Such a node is never listed as live, because it would misread what members send it.
    pub(super) fn is_too_old(&mut self, facts: &Facts) -> bool {
        let is_too_old = facts.protocol < PROTOCOL_MIN && facts.id != self.env.id;
        if is_too_old {
            self.env.alarm(Alarm::OlderRelease { from: facts.addr });
        }
        is_too_old
    }

    /// Answers a join request that carries our own id. Either this node contacted itself, or
    /// another process uses our identity; the boot number tells which.
    pub(crate) fn answer_own_request(&mut self, id: RequestId, body: &[u8], start: usize) {
        let mut frames = Frames::new(body).flatten();
        let joins = frames.next().is_some_and(|(kind, _)| kind == kind::JOIN);
        let record = frames.find(|&(kind, _)| joins && kind == kind::MEMBER);
        let record = record.and_then(|(_, body)| Record::decode(body).ok());
        let facts = record.and_then(|record| self.swim.facts.decode(record.facts).ok());
        let Some(facts) = facts else { return self.env.out.bytes.truncate(start) };
        let mine = facts.boot == self.env.boot;
        let refusal = if mine { Refusal::OwnRequest } else { Refusal::Identity };
        put_refusal(refusal, self.env.id, &mut self.env.out.bytes);
        self.gossip().send_response(BytesFor::Join, id, start);
    }

    /// Whether the joiner may be a second process with the same identity, which would corrupt data.
    /// A member on another machine that did not leave may still run behind a partition, so the
    /// joiner must take a new identity. Of two live processes, the older one keeps the identity. On
    /// the same machine the old process can be probed instead.
    fn may_be_a_copy(&self, slot: Slot, joiner: &Facts) -> bool {
        let known = self.swim.table.facts(slot);
        let (live, over) =
            (self.swim.table.is_live(slot), self.swim.table.standing(slot) == Standing::Left);
        let far = known.addr.ip() != joiner.addr.ip() && !over;
        let renamed = live && known.addr != joiner.addr && known.name != joiner.name;
        (far || renamed) && (known.accepted <= joiner.accepted || !live)
    }

    fn refusal(&mut self, record: &Record<'_>, data_dir: JoinerDisk) -> Option<(Refusal, NodeId)> {
        let facts = self.swim.facts.decode(record.facts).ok()?;
        if let Some(slot) = self.swim.table.find(record.id) {
            let retired = self.swim.table.standing(slot) == Standing::Retired;
            let rolled_back = self.swim.table.facts(slot).boot != facts.boot
                && self.swim.table.incarnation(slot) >= record.incarnation;
            let may_be_a_copy =
                data_dir == JoinerDisk::MayBeCopied && self.may_be_a_copy(slot, &facts);
            if retired || rolled_back || may_be_a_copy {
                return Some((Refusal::Identity, record.id));
            }
        } else if let Some(&last) = self.swim.forgetting.removed.get(&record.id) {
            // Under `require`, no datagram can ask a stranger to raise its incarnation.
            let rolled_back = record.incarnation < last && self.env.requires_signatures();
            if last == u64::MAX || rolled_back {
                return Some((Refusal::Identity, record.id));
            }
        }
        // Naming one old identity in `replaces` covers all that have ended under this name.
        let (mut taken, mut over, mut named) = (None, None, false);
        self.swim.table.each_named(&facts.name, |slot| {
            let other = self.swim.table.facts(slot);
            let has_moved = other.id == facts.id && data_dir == JoinerDisk::Unique;
            if self.swim.is_live_elsewhere(other.id, facts.addr) && !has_moved {
                // This also applies to the joiner's own identity and the one that it replaces: a
                // process on a copy of a data directory must not displace the original.
                taken = Some((Refusal::NameTaken, other.id));
            } else if facts.replaces == Some(other.id) {
                named = true;
            } else if other.id != facts.id && self.swim.table.standing(slot) != Standing::Retired {
                over = Some((Refusal::Replaces, other.id));
            }
        });
        let answer = taken.or(over.filter(|_| !named));
        if matches!(answer, Some((Refusal::NameTaken, _))) {
            self.env.stats.name_conflicts += 1;
        }
        answer
    }

    /// Notifies the holder of a name that another node was refused it.
    fn notify_name_holder(&mut self, record: &Record<'_>) {
        let Ok(facts) = self.swim.facts.decode(record.facts) else { return };
        let Some(slot) = self.swim.table.find_name(&facts.name) else { return };
        let alarm = Alarm::NameConflict {
            name: facts.name.to_string(),
            holder: self.swim.table.id(slot),
            loser: facts.id,
        };
        self.env.alarm(alarm);
        if slot == ME || !self.swim.table.is_live(slot) {
            return;
        }
        let to = self.swim.table.addr(slot);
        let start = self.env.begin();
        let frame = self.env.out.bytes.len();
        put_record(&mut self.env.out.bytes, record.precedence(), record.facts, &record.accusers);
        // The frame has the layout of a member record, but this kind is not applied to the table.
        self.env.out.bytes[frame] = kind::NAME_CLAIM;
        packet::seal(&mut self.env.out.bytes, start, &self.env.key);
        let bytes = start..self.env.out.bytes.len();
        self.gossip().count_datagram(bytes.len());
        self.gossip().count_bytes(BytesFor::Join, bytes.len());
        self.env.out.items.push(Output::Datagram { to, bytes });
    }
}

fn put_refusal(refusal: Refusal, holder: NodeId, out: &mut Vec<u8>) {
    put_frame(out, kind::JOIN_REFUSED, |out| {
        out.push(refusal as u8);
        put_id(out, holder);
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::node::alone::{Alone, addr, identity};
    use crate::node::env::Identity;

    /// Node 1 with the member n2.
    fn seed(standing: Standing) -> Alone {
        let mut node = Alone::new(Config::lan());
        let slot = node.add_member(2);
        if standing != Standing::Alive {
            node.swim().change_standing(slot, standing);
        }
        node
    }

    fn join(seed: &mut Alone, joiner: &Identity) -> Option<Refusal> {
        let (mut request, mut response) = (Vec::new(), Vec::new());
        Alone::with_identity(Config::lan(), joiner).swim.put_member(ME, &mut request);
        let (_, record) = Frames::new(&request).next().unwrap().unwrap();
        let record = Record::decode(record).unwrap();
        let before = seed.swim.table.fingerprint();
        let refusal = seed
            .swim()
            .serve_join(
                &record,
                joiner.id,
                None,
                JoinerDisk::MayBeCopied,
                JoinAnswer::List,
                &mut response,
            )
            .unwrap();
        let expected = if refusal.is_some() { kind::JOIN_REFUSED } else { kind::MEMBER };
        assert_eq!(response[0], expected);
        assert_eq!(seed.swim.table.fingerprint() == before, refusal.is_some());
        refusal
    }

    fn named(name: &str) -> Identity {
        Identity { name: name.to_owned(), ..identity(3) }
    }

    #[test]
    fn a_node_is_refused_if_another_process_may_have_its_name_or_identity() {
        use Refusal::{Identity as NewIdentity, NameTaken, Replaces};
        use Standing::{Alive, Failed, Retired};
        let successor = Identity { replaces: Some(identity(2).id), ..named("n2") };
        let copy = Identity { addr: addr(3), ..identity(2) };
        let rolled_back = Identity { boot: 9, ..identity(2) };
        // The joiner, the standing of n2, and the answer.
        let cases = [
            (identity(3), Alive, None),
            (named("n1"), Alive, Some(NameTaken)),
            (named("n2"), Alive, Some(NameTaken)),
            (named("n2"), Failed, Some(Replaces)),
            (successor.clone(), Failed, None),
            (successor, Alive, Some(NameTaken)),
            (copy.clone(), Alive, Some(NewIdentity)),
            (copy, Failed, Some(NewIdentity)),
            (rolled_back, Failed, Some(NewIdentity)),
            (identity(2), Retired, Some(NewIdentity)),
        ];
        for (joiner, standing, answer) in cases {
            assert_eq!(join(&mut seed(standing), &joiner), answer, "{joiner:?}, {standing:?}");
        }
    }

    #[test]
    fn the_holder_of_a_name_is_notified_of_a_refused_join() {
        let mut seed = seed(Standing::Alive);
        join(&mut seed, &named("n2"));
        assert_eq!(seed.sent_to(), [addr(2)]);
    }
}
