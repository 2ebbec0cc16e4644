//! Finds out why a live member answers no ping: a closed UDP port, a cut link, or only loss.
//!
//! A diagnosis sends so many pings that one gets through despite heavy loss, and that ends it.
//! Towards its end it also tries a stream and helpers, whose answers tell the other two apart.

use crate::base::id::NodeId;
use crate::detection::detours::Obstacle;
use crate::detection::probe::{Probe, Purpose};
use crate::io::Alarm;
use crate::membership::table::Slot;
use crate::node::swim::{Swim, SwimCx};

const PERIODS: u32 = 3;
/// With 80 % loss, one diagnosis in 45,000 gets no answer.
const PINGS_IN_A_PERIOD: u32 = 16;
/// This many members of the target's zone are pinged too.
const NEIGHBOURS: usize = 4;

impl Swim {
    fn in_zone_of(&self, member: Slot) -> impl Iterator<Item = Slot> + '_ {
        let zone = self.table.facts(member).zone();
        self.table.live().iter().copied().filter(move |&slot| self.table.facts(slot).zone() == zone)
    }

    /// The two zones, if the target's whole zone was silent and the helper is in a third one.
    fn zones_of_cut(&self, probe: &Probe, helper: NodeId) -> Option<(String, String)> {
        let target = self.table.find(probe.target)?;
        let own = self.me().zone()?;
        let other = self.table.facts(target).zone()?;
        let bridge = self.table.facts(self.table.find(helper)?).zone();

        let is_silent = |slot| self.table.last_heard(slot) < Some(probe.sent);
        let is_cut = own != other && bridge != Some(own) && self.in_zone_of(target).all(is_silent);
        is_cut.then(|| (own.to_owned(), other.to_owned()))
    }
}

impl SwimCx<'_> {
    /// A probe has reached the member, but not with its pings.
    pub(super) fn on_hint(&mut self, member: NodeId, hint: Obstacle) {
        if self.swim.is_lossy_link(member) {
            return;
        }

        let detours = &mut self.swim.detours;
        if detours.takes_hint(hint, self.env.config.probe_period, self.env.now.mono) {
            self.diagnose(member);
        } else if hint == Obstacle::DatagramsBlocked && detours.example_of(hint).is_some() {
            self.env.alarm(Alarm::DatagramsBlocked { name: self.swim.name_of(member) });
        }
    }

    /// Runs once in a probe period.
    pub(super) fn review_obstacles(&mut self) {
        self.swim.detours.age().into_iter().for_each(|member| self.diagnose(member));
    }

    fn diagnose(&mut self, member: NodeId) {
        let table = &self.swim.table;
        if let Some(slot) = table.find(member).filter(|&slot| table.is_live(slot)) {
            let purpose = Purpose::Diagnosis { by_stream: false, through: None };
            self.probe(slot, purpose, self.env.config.probe_period * PERIODS);
        }
    }

    /// These pings carry no updates, because they would use up all their copies.
    pub(super) fn continue_diagnosis(&mut self, seq: u16) {
        let probe = self.swim.probes.get_mut(seq).expect("only a probe in flight is repeated");
        probe.repeat_at = self.env.now.mono + self.env.config.probe_period / PINGS_IN_A_PERIOD;
        if let Some(slot) = self.swim.table.find(probe.target) {
            self.ping_bare(slot, seq);
        }
    }

    pub(super) fn ping_neighbours(&mut self, member: NodeId) {
        let is_far = |&slot: &Slot| self.swim.table.facts(slot).zone() != self.swim.me().zone();
        let Some(slot) = self.swim.table.find(member).filter(is_far) else { return };
        for neighbour in Vec::from_iter(self.swim.in_zone_of(slot).take(NEIGHBOURS)) {
            self.ping_once(neighbour);
        }
    }

    /// None of the pings was answered.
    pub(super) fn end_diagnosis(&mut self, probe: &Probe) {
        let name = self.swim.name_of(probe.target);
        let (obstacle, alarm) = match probe.purpose {
            Purpose::Diagnosis { by_stream: true, .. } => {
                (Obstacle::DatagramsBlocked, Alarm::DatagramsBlocked { name })
            }
            Purpose::Diagnosis { through: Some(helper), .. } => {
                let zones = self.swim.zones_of_cut(probe, helper);
                (Obstacle::LinkCut, Alarm::LinkCut { name, zones })
            }
            _ => return,
        };
        self.swim.detours.on_diagnosed(probe.target, obstacle);
        self.env.alarm(alarm);
    }
}
