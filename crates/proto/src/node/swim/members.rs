//! Applies member records to the table, and notifies watchers of the changes. It also publishes
//! this node's own record.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::anti_entropy::digest::MembersEnd;
use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::config::{SplitPolicy, Zones};
use crate::detection::judge::Finding;
use crate::detection::message::put_accusation;
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::io::{Alarm, CommandError, Event, Member, MemberChange, Status};
use crate::limits::{
    FACTS_BYTES_MAX, LONG_TAGS_MAX, MEMBERS_MAX, NAME_BYTES_MAX, SAME_NAME_MAX, SIGNED_PAGE_BYTES,
    TAGS_MAX,
};
use crate::membership::call::read_age;
use crate::membership::facts::Facts;
use crate::membership::record::{
    Accusers, Cause, Precedence, Record, RecordHead, Standing, put_record, record_checksum,
};
use crate::membership::retention::{RETENTION_TAG, parse_retention};
use crate::membership::table::{ME, Slot};
use crate::node::env::BytesFor;
use crate::node::env::Env;
use crate::node::env::Handled;
use crate::node::env::Phase;
use crate::node::env::Source;
use crate::node::gossip::REFUTATION_FLAG;
use crate::node::swim::flapping::{Flap, is_planned_start, is_restart};
use crate::node::swim::verdicts::INCARNATION_JUMP;
use crate::node::swim::vetting::signed_facts;
use crate::node::swim::{MemberNotice, Swim, SwimCx};
use crate::trust::Trust;
use crate::wire::codec::{DecodeError, Reader};
use crate::wire::frame::{Frames, kind};

/// A page that is not the last one is full, so it has at least this many records. Under `require`,
/// any other ends a sync, so that a peer cannot keep one going with empty pages.
const PAGE_MEMBERS_MIN: u64 = 32;

impl Swim {
    fn standing_of(&self, member: NodeId) -> Option<Standing> {
        self.table.find(member).map(|slot| self.table.standing(slot))
    }

    fn state_before(&self, slot: Slot) -> Before {
        let standing = self.table.standing(slot);
        let (leaving, listed) = (standing == Standing::Leaving, self.table.is_listed(slot));
        Before { live: self.table.is_live(slot), leaving, listed }
    }

    pub(crate) fn status_of(&self, slot: Slot) -> Status {
        match self.table.standing(slot) {
            _ if self.table.is_unconfirmed(slot) => Status::Failed,
            Standing::Alive if self.table.is_suspect(slot) => Status::Suspect,
            Standing::Alive => Status::Alive,
            Standing::Failed => Status::Failed,
            Standing::Leaving => Status::Leaving,
            Standing::Left | Standing::Retired => Status::Left,
        }
    }

    pub(crate) fn member(&self, slot: Slot, env: &Env) -> Member {
        let facts = self.table.facts(slot);
        Member {
            id: facts.id,
            name: facts.name.to_string(),
            addr: facts.addr,
            tags: facts.tags.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
            status: self.status_of(slot),
            incarnation: self.table.incarnation(slot),
            confirmed: !self.table.is_unconfirmed(slot),
            suppressed: self.is_suppressed(slot, env),
            protocol: facts.protocol,
            run: facts.boot,
        }
    }
}

impl SwimCx<'_> {
    /// Applies a page of member records, and shows each to `see` first. Returns the end of the page,
    /// which says where the next one starts: always after `cursor`.
    pub(crate) fn take_member_page(
        &mut self,
        body: &[u8],
        via: Source,
        cursor: u64,
        mut see: impl FnMut(&RecordHead<'_>),
    ) -> Result<MembersEnd, DecodeError> {
        let is_full = body.len() >= SIGNED_PAGE_BYTES;
        let mut gone_for = None;
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            match kind {
                kind::GONE_FOR => gone_for = Some(read_age(&mut Reader::new(body))?),
                kind::MEMBER => {
                    let head = RecordHead::decode(body)?;
                    see(&head);
                    self.env.stats.sync_records_received += 1;
                    let before = self.swim.standing_of(head.id);
                    self.apply_head(head, via)?;
                    let is_news = self.swim.standing_of(head.id) != before;
                    if let Some(age) = gone_for.take().filter(|_| is_news) {
                        self.inherit_age(head.id, age);
                    }
                }
                kind::MEMBERS_END => {
                    let end = MembersEnd::decode(body)?;
                    let is_plausible = |next| {
                        is_full && next - cursor >= PAGE_MEMBERS_MIN && next <= MEMBERS_MAX as u64
                    };
                    let goes_on = end.next.is_none_or(|next| {
                        next > cursor && (!self.env.requires_signatures() || is_plausible(next))
                    });
                    return if goes_on {
                        Ok(end)
                    } else {
                        Err(DecodeError::Invalid("member page"))
                    };
                }
                _ => {}
            }
        }
        Err(DecodeError::Truncated("member page"))
    }

    /// Applies a record that a peer has pushed at the end of a sync.
    pub(crate) fn take_pushed(&mut self, record: &Record<'_>, gone_for: Option<Duration>) {
        let before = self.swim.standing_of(record.id);
        self.apply_record(record, Source::Sync);

        if let Some(age) = gone_for.filter(|_| self.swim.standing_of(record.id) != before) {
            self.inherit_age(record.id, age);
        }
    }

    /// Applies a received record. A stale one costs only a lookup and a comparison.
    #[inline]
    pub(crate) fn apply_head(
        &mut self,
        head: RecordHead<'_>,
        via: Source,
    ) -> Result<Handled, DecodeError> {
        let found = self.swim.table.find(head.id);
        if self.is_stale(found, head.precedence(), via) {
            return Ok(Handled::Duplicate);
        }
        Ok(self.apply_fresh(found, &head.read()?, via))
    }

    /// Like `apply_head`, for a record that is already decoded.
    pub(crate) fn apply_record(&mut self, record: &Record<'_>, via: Source) {
        let found = self.swim.table.find(record.id);
        if !self.is_stale(found, record.precedence(), via) {
            self.apply_fresh(found, record, via);
        }
    }

    #[inline]
    pub(crate) fn is_stale(
        &mut self,
        found: Option<Slot>,
        precedence: Precedence,
        via: Source,
    ) -> bool {
        let Some(slot) = found.filter(|&slot| slot != ME) else { return false };
        let known = self.swim.table.precedence(slot);
        if precedence > known {
            return false;
        }
        let far_below = precedence.incarnation.saturating_add(INCARNATION_JUMP);
        if via == Source::Sync && known.incarnation > far_below {
            self.swim.on_disputed_member(self.env.now.mono);
        }
        self.env.stats.updates_duplicate += 1;
        if precedence == known && via.is_pushed() {
            self.gossip().on_duplicate(Topic::Member, u64::from(slot), via);
        }
        true
    }

    #[inline(never)]
    fn apply_fresh(&mut self, found: Option<Slot>, record: &Record<'_>, via: Source) -> Handled {
        if self.env.guard.is_none() {
            return self.apply_admitted(found, record, via);
        }
        if !self.admits(found, record, via) {
            if found == Some(ME) {
                self.outbid_uncertified(record);
            }

            // A peer that was cut off may still list an expired member as alive. It must count
            // here too, or a node that joins a minority would take that for the whole cluster.
            if found.is_none() && !via.is_pushed() && self.is_alive_but_expired(record) {
                let (standing, accusers) = (Standing::Failed, Accusers::default());
                return self.apply_fresh(None, &Record { standing, accusers, ..*record }, via);
            }
            return Handled::Limited;
        }
        let accusers = self.vet_accusers(record.id, record.incarnation, record.accusers.clone());
        self.apply_admitted(found, &Record { accusers, ..*record }, via)
    }

    fn apply_admitted(&mut self, found: Option<Slot>, record: &Record<'_>, via: Source) -> Handled {
        match found {
            Some(ME) => self.on_own_record(record),
            Some(slot) => return self.update_member(slot, record, via),
            None => self.add_member(record, via),
        }
        Handled::Fresh
    }

    fn add_member(&mut self, record: &Record<'_>, via: Source) {
        let now = self.env.now;
        if let Some(&last) = self.swim.forgetting.removed.get(&record.id)
            && record.incarnation <= last
        {
            self.env.stats.record_expired += 1;
            return self.request_announcement(record, last);
        }
        let Some(facts) = self.read_facts(record) else { return };
        if record.standing.is_live() && self.is_too_old(&facts) {
            return;
        }
        if !self.limit_same_name(&facts.name) || !self.make_room(record.standing) {
            self.env.stats.record_limit += 1;
            return;
        }
        self.swim.unmet.remove(facts.id);
        let replacing =
            self.swim.table.find_name(&facts.name).is_some() || facts.replaces.is_some();
        let is_planned =
            replacing && (self.swim.has_left(&facts) || is_planned_start(&facts, self.env));
        if record.standing.is_live() {
            self.retire_replaced(&facts);
        }
        if self.swim.is_own_old_identity(&facts, record.standing) {
            let over = Precedence::new(record.incarnation, Standing::Retired, record.sum);
            let named = self.swim.me().replaces == Some(facts.id);
            let slot = self.swim.table.insert(facts, over, now.mono, &mut self.swim.rng_probe);
            self.swim.note_standing(slot);
            if record.standing.is_live() && !named && self.env.phase == Phase::Running {
                // Other members still consider the old identity alive. Announce that this one
                // replaces it.
                let restated = self.replace_identity(record.id);
                // If that fails, the others find out by probing: this node answers "not me" for the
                // old identity.
                self.env.stats.record_limit += u64::from(restated.is_err());
            }
            return;
        }
        let precedence = record.precedence();
        let slot = self.swim.table.insert(facts, precedence, now.mono, &mut self.swim.rng_probe);
        self.swim.notices.push(MemberNotice::Added(slot));
        self.swim.note_standing(slot);
        if record.standing == Standing::Failed {
            self.accept_failure(slot, record.incarnation, &record.accusers);
            self.persist_member(slot, true);
            if self.env.requires_signatures() {
                // The sender may lie. If the member lives, it refutes.
                self.search(slot);
            }
        }
        self.gossip.on_learned(Topic::Member, via, now);
        if record.standing.is_live() {
            self.env.stats.joins += 1;
            let writer = self.swim.table.id(slot);
            self.swim.notices.push(MemberNotice::MayWrite(writer));
            self.member_event(MemberChange::Join, slot);
            self.persist_member(slot, true);
            self.resolve_name_conflict(slot);
            if replacing && via != Source::Joining {
                self.on_flap(slot, Flap::single(is_planned));
            }
        }
        if self.swim.broadcasts_newcomer(via) && self.may_broadcast_return(slot) {
            self.gossip().broadcast(Topic::Member, u64::from(slot), via.trail(now.mono));
        }
        self.retire_superseded(slot);
    }

    pub(crate) fn update_member(
        &mut self,
        slot: Slot,
        record: &Record<'_>,
        via: Source,
    ) -> Handled {
        let now = self.env.now;
        let precedence = record.precedence();
        // This limit also applies to records that come from their owner. Otherwise this node would
        // accept an incarnation that all others reject.
        if self.swim.is_incarnation_jump(slot, record.incarnation, now.mono) {
            self.env.stats.record_incarnation_jump += 1;
            if via == Source::Sync {
                self.swim.on_disputed_member(now.mono);
            }
            let (from, to) = (self.swim.table.incarnation(slot), record.incarnation);
            let alarm = Alarm::IncarnationJump { id: record.id, from, to };
            self.env.alarm(alarm);
            return Handled::Fresh;
        }
        // An equal checksum means that the facts did not change, so they need no decoding.
        let same = precedence.facts_sum() == self.swim.table.precedence(slot).facts_sum();
        let facts = if same { None } else { self.read_facts(record) };
        if facts.is_none() && !same {
            return Handled::Fresh;
        }
        if record.standing == Standing::Retired
            && self.swim.is_live_elsewhere(record.id, self.swim.me().addr)
        {
            self.ask_if_retired(slot);
            return Handled::Fresh;
        }
        if record.standing == Standing::Failed {
            if self.swim.table.is_live(slot) && !self.swim.table.is_unconfirmed(slot) {
                if via == Source::Sync {
                    // The peer considers the member failed. Repeating the sync does not settle
                    // that, but the member's answer will.
                    self.swim.members_pace.overrun();
                }
                if record.incarnation > self.swim.table.incarnation(slot) {
                    // The record may still contain newer facts of the member.
                    let alive = Precedence::new(record.incarnation, Standing::Alive, record.sum);
                    self.install(slot, facts, alive, None);
                }
                self.suspect_as_reported(slot, record, via);
                return Handled::Fresh;
            }
            self.accept_failure(slot, record.incarnation, &record.accusers);
        }
        self.gossip.on_learned(Topic::Member, via, now);
        let broadcast = via != Source::Joining && self.should_broadcast(slot, precedence);
        let gossips = broadcast && !matches!(via, Source::Tree(..));
        self.install(slot, facts, precedence, gossips.then(|| via.trail(now.mono)));
        if broadcast { Handled::Fresh } else { Handled::Limited }
    }

    /// The fast path for the most common update: a live member has a higher incarnation and
    /// unchanged facts. It has the same effect as `SwimCx::update_member`. Returns `None` if the
    /// record needs the full path.
    pub(crate) fn apply_incarnation(
        &mut self,
        slot: Slot,
        precedence: Precedence,
        via: Source,
    ) -> Option<Handled> {
        let now = self.env.now;
        let known = self.swim.table.precedence(slot);
        let alive = known.standing == Standing::Alive && precedence.standing == Standing::Alive;
        let rises = alive && precedence.incarnation > known.incarnation;
        let plain = self.swim.table.is_live(slot)
            && self.swim.judge.suspicion(slot).is_none()
            && !self.env.requires_signatures();
        if !rises || !plain || self.swim.is_incarnation_jump(slot, precedence.incarnation, now.mono)
        {
            return None;
        }
        self.gossip.on_learned(Topic::Member, via, now);
        self.swim.table.raise(slot, precedence);
        self.swim.past.refuted(self.swim.table.id(slot), precedence.incarnation, now.wall_ms);
        if !self.may_broadcast_incarnation(slot) {
            return Some(Handled::Limited);
        }
        self.gossip().broadcast_refutation(slot, via.trail(now.mono));
        Some(Handled::Fresh)
    }

    /// Whether to broadcast a record. If it only raises the incarnation of a member that nobody
    /// suspects, the rate limit applies.
    fn should_broadcast(&mut self, slot: Slot, precedence: Precedence) -> bool {
        let rises = precedence.standing == Standing::Alive && self.swim.table.is_live(slot);
        let suspected = self.swim.judge.suspicion(slot).is_some();
        !rises || suspected || self.may_broadcast_incarnation(slot)
    }

    /// Applies a record that has won: updates the table, and notifies watchers. With a `trail`, it
    /// is gossiped on. `facts` is `None` if they did not change.
    pub(crate) fn install(
        &mut self,
        slot: Slot,
        facts: Option<Arc<Facts>>,
        precedence: Precedence,
        trail: Option<Provenance>,
    ) {
        // A member that only the disk knew may still run its old release.
        let latest = Arc::clone(facts.as_ref().unwrap_or(self.swim.table.facts(slot)));
        if !(precedence.standing.is_live() && self.is_too_old(&latest)) {
            self.install_admitted(slot, facts, precedence, trail);
        }
    }

    fn install_admitted(
        &mut self,
        slot: Slot,
        facts: Option<Arc<Facts>>,
        precedence: Precedence,
        trail: Option<Provenance>,
    ) {
        let now = self.env.now.mono;
        let was = self.swim.state_before(slot);
        let is_short = facts.is_none();
        let renewed =
            facts.as_deref().is_some_and(|new| !new.restates(self.swim.table.facts(slot)));
        let is_live = precedence.standing.is_live();
        if let Some(facts) = facts.as_deref().filter(|_| is_live) {
            self.retire_replaced(facts);
        }
        let restarted = facts.as_deref().filter(|new| is_restart(self.swim.table.facts(slot), new));
        let another = restarted.is_some();
        let alive = precedence.standing == Standing::Alive;
        let returns = alive && (!was.live || was.leaving || another);
        self.swim.note_leave(slot, precedence.standing);
        // A refutation must spread at once, so flap damping does not apply to it.
        let damped = was.leaving || another;
        self.overrule_suspicion(slot, precedence, renewed);
        let flap = returns.then(|| self.swim.flap_of_return(slot, restarted, self.env)).flatten();
        self.update_record(slot, facts, precedence);
        let change = change_of(precedence.standing, was, renewed);
        if let Some(change) = change {
            self.member_event(change, slot);
        }
        let is_weak = self.swim.cut_signs().cheapens_verdicts(self.env.config.accusers_required);
        if change == Some(MemberChange::Failed) && !is_weak {
            let facts = Arc::clone(self.swim.table.facts(slot));
            self.swim.notices.push(MemberNotice::Failed(facts));
        }
        if change == Some(MemberChange::Join) {
            let writer = self.swim.table.id(slot);
            self.swim.notices.push(MemberNotice::MayWrite(writer));
            self.swim.schedule_comparison(&self.env.config, now);
        }
        if was.live && !is_live {
            let down = self.swim.table.id(slot);
            self.swim.notices.push(MemberNotice::Down(down));
        }
        if !is_live || !was.live || another {
            self.persist_member(slot, is_live || precedence.standing == Standing::Failed);
        }
        if is_live && (renewed || !was.live) {
            self.resolve_name_conflict(slot);
        }
        let warns = self.swim.table.facts(slot).proof.as_ref().is_some_and(|it| !it.requires);
        if is_live && renewed && warns {
            self.swim.notices.push(MemberNotice::Warns);
        }
        if let Some(flap) = flap {
            self.on_flap(slot, flap);
        }
        let rebutted = alive && is_short;
        if !rebutted {
            self.gossip.withdraw(Topic::Member, u64::from(slot) | REFUTATION_FLAG);
        }
        match trail {
            None => {}
            _ if damped && !self.may_broadcast_return(slot) => {}
            _ if precedence.standing == Standing::Failed => self.gossip().relay_verdict(slot),
            Some(trail) if rebutted => self.gossip().broadcast_refutation(slot, trail),
            Some(trail) => self.gossip().broadcast(Topic::Member, u64::from(slot), trail),
        }
        self.retire_superseded(slot);
    }

    fn update_record(&mut self, slot: Slot, facts: Option<Arc<Facts>>, precedence: Precedence) {
        let now = self.env.now.mono;
        let swim = &mut *self.swim;
        let is_other_process =
            facts.as_ref().is_some_and(|new| is_restart(swim.table.facts(slot), new));
        let stands_otherwise =
            swim.table.standing(slot) != precedence.standing || swim.table.is_unconfirmed(slot);
        let run_before = swim.table.facts(slot).boot;
        swim.table.update(slot, facts, precedence, now, &mut swim.rng_probe);

        if stands_otherwise {
            swim.forgetting.clear_age(slot);
        }
        if stands_otherwise || is_other_process {
            swim.note_standing(slot);
        }

        let stays_alive = !stands_otherwise && precedence.standing == Standing::Alive;
        if stays_alive && swim.table.facts(slot).boot != run_before {
            let member = Arc::new(swim.member(slot, self.env));
            self.env.out.event(Event::Member { change: MemberChange::Restart, member });
        }
    }

    /// Ends the suspicion of a member, if there is one, because a newer record has won.
    fn overrule_suspicion(&mut self, slot: Slot, precedence: Precedence, renewed: bool) {
        let (id, at_ms) = (self.swim.table.id(slot), self.env.now.wall_ms);
        let alive = precedence.standing == Standing::Alive;
        let suspected = self.swim.judge.suspicion(slot).is_some();
        if alive && suspected {
            self.env.stats.refutations_seen += 1;
            self.on_alive(slot);
            self.weigh(slot, Finding::Refuted);
        } else if suspected {
            self.weigh(slot, if precedence.retired { Finding::Replaced } else { Finding::Left });
        }
        // Only a refutation raises the incarnation without new facts.
        if alive && (suspected || !renewed) {
            self.swim.past.refuted(id, precedence.incarnation, at_ms);
        }
    }

    /// Retires an identity that is gone if another live member has its name, because that one
    /// replaced it.
    pub(crate) fn retire_superseded(&mut self, slot: Slot) {
        if self.swim.table.is_live(slot) || self.swim.table.standing(slot) == Standing::Retired {
            return;
        }
        let mut outlived = false;
        self.swim.table.each_named(&self.swim.table.facts(slot).name, |other| {
            outlived |= other != slot && (other == ME || self.swim.table.is_live(other));
        });
        if outlived && self.swim.may_be_retired(slot, self.env) {
            self.change_standing(slot, Standing::Retired);
        }
    }

    pub(super) fn read_facts(&mut self, record: &Record<'_>) -> Option<Arc<Facts>> {
        if !record.has_valid_checksum(&self.env.key) {
            self.env.stats.record_checksum += 1;
            return None;
        }
        match self.swim.facts.decode(record.facts) {
            Ok(facts) if facts.id == record.id => Some(facts),
            _ => {
                self.env.stats.record_checksum += 1;
                None
            }
        }
    }

    /// Handles a record about this node that another member sent. Refutes what is wrong, and
    /// detects another process with our identity.
    fn on_own_record(&mut self, record: &Record<'_>) {
        let mine = self.swim.table.precedence(ME);
        if record.precedence() <= mine || self.env.phase != Phase::Running {
            return;
        }
        let facts = self.swim.facts.decode(record.facts).ok();
        let other_process = record.standing == Standing::Alive
            && facts.as_ref().is_none_or(|facts| facts.boot != self.env.boot);
        // Of two processes with one identity, the one that joined first keeps it.
        let came_later = facts.is_some_and(|facts| facts.accepted > self.swim.me().accepted);
        if record.standing == Standing::Retired || other_process && !came_later {
            let alarm = Alarm::IdentityTaken { id: self.env.id };
            return self.env.out.event(Event::Alarm(alarm));
        }
        match record.standing {
            Standing::Failed => self.refute_accusers(record.incarnation, &record.accusers),
            _ => self.refute(record.incarnation),
        }
    }

    /// Gossips this node's record at its current incarnation.
    pub(crate) fn announce(&mut self, standing: Standing) {
        self.update_own_record(standing);
        let trail = Provenance::here(self.env.now.mono);
        self.gossip().broadcast(Topic::Member, u64::from(ME), trail);
        self.env.reserve(self.swim.incarnation);
    }

    /// Updates this node's own entry in the table at its current incarnation.
    pub(crate) fn update_own_record(&mut self, standing: Standing) {
        let signed = signed_facts(self.env, self.swim.me(), self.swim.incarnation, standing);
        let signed = signed.expect("each change of the facts has checked that their proof fits");
        let facts = signed.map(|facts| self.swim.facts.intern(facts));
        let bytes = &facts.as_ref().unwrap_or(self.swim.me()).bytes;
        let sum = record_checksum(&self.env.key, self.swim.incarnation, bytes);
        let precedence = Precedence::new(self.swim.incarnation, standing, sum);
        self.swim.table.update(ME, facts, precedence, self.env.now.mono, &mut self.swim.rng_probe);
    }

    /// Signs with this certificate and in this mode from now on, and announces them if they are new.
    pub(crate) fn change_trust(&mut self, trust: Trust) -> Result<(), CommandError> {
        let Some(guard) = &mut self.env.guard else { return Ok(()) };
        let old = std::mem::replace(&mut guard.trust, trust);
        let new = &guard.trust;
        if (&old.certificate, old.requires) == (&new.certificate, new.requires) {
            return Ok(());
        }
        if let Err(error) = self.change_own_facts(|_| {}) {
            self.env.guard.iter_mut().for_each(|guard| guard.trust = old.clone());
            return Err(error);
        }
        // Syncs that failed for the old certificate must not delay the next one.
        self.swim.members_pace.settled();
        self.swim.members_pace.next = self.env.now.mono;
        self.announce(Standing::Alive);
        self.member_event(MemberChange::Update, ME);
        Ok(())
    }

    /// Announces that this node replaces an older identity.
    pub(crate) fn replace_identity(&mut self, old: NodeId) -> Result<(), CommandError> {
        self.change_own_facts(|facts| facts.replaces = Some(old))?;
        self.announce(Standing::Alive);
        Ok(())
    }

    pub(crate) fn set_address(&mut self, addr: SocketAddr) -> Result<(), CommandError> {
        if addr == self.swim.me().addr {
            return Ok(());
        }
        self.change_own_facts(|facts| facts.addr = addr)?;
        self.announce(Standing::Alive);
        self.member_event(MemberChange::Update, ME);
        Ok(())
    }

    /// Changes this node's own facts and raises its incarnation.
    fn change_own_facts(&mut self, change: impl FnOnce(&mut Facts)) -> Result<(), CommandError> {
        let mut me = Facts::clone(self.swim.me());
        change(&mut me);
        let facts = self.fitted(me, &self.swim.own_tags.status)?;
        self.install_own_facts(facts)
    }

    pub(super) fn install_own_facts(&mut self, facts: Facts) -> Result<(), CommandError> {
        if self.env.incarnations_after(self.swim.incarnation) == 0 {
            return Err(CommandError::DiskFailed);
        }
        self.retire_replaced(&facts);
        self.swim.incarnation += 1;
        let facts = self.swim.facts.intern(facts);
        let precedence = self.swim.table.precedence(ME);
        self.swim.table.update(
            ME,
            Some(facts),
            precedence,
            self.env.now.mono,
            &mut self.swim.rng_probe,
        );
        Ok(())
    }

    /// A peer has sent a live record of a member that this node removed long ago. After a partition
    /// that outlasted `member_retention`, the member may really be alive, but only a new announcement
    /// of its own brings it back. This asks for one.
    fn request_announcement(&mut self, record: &Record<'_>, last: u64) {
        if last == u64::MAX
            || record.standing != Standing::Alive
            || self.swim.announcement_requests == 0
        {
            return;
        }
        let Some(facts) = self.read_facts(record) else { return };
        if facts.addr == self.swim.me().addr {
            return;
        }
        self.swim.announcement_requests -= 1;
        let start = self.env.begin();
        put_accusation(&mut self.env.out.bytes, record.id, last, &Accusers::default());
        self.gossip().send(BytesFor::Join, start, facts.addr);
    }

    /// Answers a peer that sent a live record of a member that this node has removed: reports the
    /// member as failed, with this node as accuser. Otherwise the two nodes would differ forever,
    /// because no other member is left to confirm the failure.
    pub(crate) fn put_removed(&self, record: &Record<'_>, out: &mut Vec<u8>) {
        let Some(&last) = self.swim.forgetting.removed.get(&record.id) else { return };
        let over = record.incarnation <= last && record.standing.is_live();
        if !over || self.swim.table.find(record.id).is_some() {
            return;
        }
        let standing = if last == u64::MAX { Standing::Retired } else { Standing::Failed };
        let accusers = self.own_accusation(record.id, record.incarnation, Cause::Silence);
        let precedence = Precedence::new(record.incarnation, standing, record.sum);
        put_record(out, precedence, record.facts, &accusers);
    }

    /// A node that often restarts under a new identity leaves many records under one name. Removes
    /// the oldest retired one at the limit. Returns false if there is none.
    fn limit_same_name(&mut self, name: &str) -> bool {
        let mut namesakes = Vec::new();
        self.swim.table.each_named(name, |slot| namesakes.push(slot));
        if namesakes.len() < SAME_NAME_MAX {
            return true;
        }
        let retired = |s: &Slot| self.swim.table.standing(*s) == Standing::Retired;
        let over = namesakes.into_iter().filter(retired);
        let oldest = over.min_by_key(|&s| (self.swim.table.since(s), self.swim.table.id(s)));
        if let Some(slot) = oldest {
            self.remove_member(slot);
        }
        oldest.is_some()
    }

    /// Stores a member on disk, to rejoin it after a restart, or deletes it there.
    pub(super) fn persist_member(&mut self, slot: Slot, known: bool) {
        if !self.env.config.durable || slot == ME {
            return;
        }

        match known {
            // The next start takes members on the disk as proof that it has their state too.
            true if !self.swim.synced => {}
            true => self.env.journal.store_member(self.swim.table.facts(slot)),
            false => self.env.journal.delete_member(self.swim.table.id(slot)),
        }
    }

    pub(crate) fn member_event(&mut self, change: MemberChange, slot: Slot) {
        let mut member = self.swim.member(slot, self.env);
        if change == MemberChange::Failed {
            member.status = Status::Failed; // also if a newer identity replaced it
        }
        let member = Arc::new(member);
        if change == MemberChange::Failed {
            self.swim.recontact.on_lost(member.id);
        } else if member.status == Status::Leaving && slot != ME {
            self.see_off(member.id);
        }
        self.swim.note_lossy(&member);
        self.swim.partitions.note(change, &member, self.env.now.mono);
        if self.env.config.split_policy != SplitPolicy::None {
            self.swim.notices.push(MemberNotice::Announced(change));
        }
        self.env.out.event(Event::Member { change, member });
    }
}

/// The state of a member before a record changed it.
#[derive(Clone, Copy)]
struct Before {
    live: bool,
    leaving: bool,
    listed: bool,
}

/// The event for watchers, if any. `renewed` means that the member's facts changed.
fn change_of(standing: Standing, was: Before, renewed: bool) -> Option<MemberChange> {
    match standing {
        Standing::Alive if !was.live || was.leaving => Some(MemberChange::Join),
        Standing::Alive => renewed.then_some(MemberChange::Update),
        Standing::Leaving => (was.live && !was.leaving).then_some(MemberChange::Leave),
        Standing::Failed => was.live.then_some(MemberChange::Failed),
        Standing::Left => (was.listed && !was.leaving).then_some(MemberChange::Leave),
        // A successor can retire a leaving member before the last record of that member arrives.
        Standing::Retired if was.live && !was.leaving => Some(MemberChange::Failed),
        Standing::Retired => was.listed.then_some(MemberChange::Reap),
    }
}

pub(crate) fn own_facts(
    protocol: u8,
    id: NodeId,
    name: &str,
    addr: SocketAddr,
    boot: u64,
    accepted: Hlc,
    replaces: Option<NodeId>,
    tags: &BTreeMap<Box<str>, Box<str>>,
) -> Result<Facts, CommandError> {
    if tags.len() > LONG_TAGS_MAX {
        return Err(CommandError::Full { what: "tags", max: TAGS_MAX });
    }
    let bytes = name.len() + tags.iter().map(|(k, v)| k.len() + v.len() + 4).sum::<usize>();
    let too_long = || CommandError::FactsLength { bytes };
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(too_long());
    }
    Facts::of_version(protocol, id, name, addr, boot, accepted, replaces, tags)
        .map_err(|_| too_long())
}

pub(crate) fn check_tags(tags: &[(String, String)], zones: &Zones) -> Result<(), CommandError> {
    for (key, value) in tags {
        let in_zone = key == "zone";
        let expected = if key.is_empty() || key.len() > 128 {
            format!("a name of 1 to 128 bytes, not {}", key.len()).into()
        } else if in_zone && !(1..=128).contains(&value.len()) {
            format!("a zone of 1 to 128 bytes, not {value:?}").into()
        } else if in_zone && !zones.allow(value) {
            format!("one of {zones}, not {value:?}").into()
        } else if key == RETENTION_TAG && parse_retention(value).is_none() {
            format!("a time such as 90s, 5m or 2h, not {value:?}").into()
        } else if value.len() > FACTS_BYTES_MAX {
            let bytes = value.len();
            format!("at most {FACTS_BYTES_MAX} bytes for the name and all tags, not {bytes}").into()
        } else {
            continue;
        };
        return Err(CommandError::Tag { key: key.clone(), expected });
    }
    Ok(())
}
