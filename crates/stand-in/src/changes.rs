//! Carries out the commands of the benchmark. Each makes one change in the played fleet.

use std::error::Error;
use std::sync::Arc;

use serde_json::{Value, json};
use tidings_proto::detection::message::put_accusation;
use tidings_proto::dissemination::tree::MemberRange;
use tidings_proto::membership::charge::Charge;
use tidings_proto::membership::facts::ZONE_OF_PLACE;
use tidings_proto::membership::record::{Accusers, Cause};

use crate::fleet::{CORE, Fleet};
use crate::member::ZONES;

/// The member from which the agent gets changes while it is a leaf of the broadcast tree.
const PARENT: usize = 1;
const ACCUSERS: usize = 4;

impl Fleet {
    pub(crate) fn offer_services(&mut self) -> Result<(), Box<dyn Error>> {
        self.tick();
        for author in CORE + 1..self.members.len() {
            for frame in self.members[author].offer(&self.verifier) {
                let packet = self.handover(None, &frame);
                self.tell_core(author, &packet);
            }
        }

        let (held, offered) = (self.core.view().documents().count(), self.members.len() - 1);
        if held < offered {
            return Err(format!("the core has the services of {held} of {offered} members").into());
        }
        Ok(())
    }

    pub(crate) fn on_command(&mut self, line: &str) -> Result<Value, Box<dyn Error>> {
        let author = self.any_live();
        match Vec::from_iter(line.split_whitespace())[..] {
            ["count"] => {}
            ["health"] => {
                let frames = self.members[author].change_health(&self.verifier);
                self.spread(author, &frames, None);
            }
            ["relayed-health"] => {
                // The first member of a zone hears each author directly, and serves the zone.
                let place = self.agent().ok_or("no agent has joined")?.place;
                let zone = MemberRange { first: place + 1, last: place | !ZONE_OF_PLACE };
                let frames = self.members[author].change_health(&self.verifier);
                self.spread(author, &frames, Some(zone));
            }
            ["tag"] => {
                let record = self.members[author].change_tag(&self.cluster);
                self.spread(author, &[record], None);
            }
            ["suspicion"] => {
                self.accuse(author);
                let record = self.members[author].refute(&self.cluster);
                self.spread(author, &[record], None);
            }
            ["outage"] => {
                let last_zone = self.members.iter_mut().skip(ZONES - 1).step_by(ZONES);
                last_zone.for_each(|member| member.is_dead = true);
            }
            ["accuse", number] => self.accuse(number.parse()?),
            _ => return Err(format!("no such command: {line:?}").into()),
        }

        let view = self.core.view();
        Ok(json!({ "is_synced": view.synced(), "alive": view.alive() }))
    }

    fn spread(&mut self, author: usize, frames: &[Arc<[u8]>], range: Option<MemberRange>) {
        for frame in frames {
            let packet = self.handover(None, frame);
            self.tell_core(author, &packet);

            let packet = self.handover(range, frame);
            self.send(if range.is_some() { author } else { PARENT }, &packet);
        }
    }

    /// The agent gets one copy of an accusation with all its accusers. Real gossip brings several.
    fn accuse(&mut self, suspect: usize) {
        let (subject, incarnation) =
            (self.members[suspect].facts.id, self.members[suspect].incarnation);
        let charge = Charge { subject, incarnation, cause: Cause::Silence };

        let (mut accusers, mut frame) = (Accusers::default(), Vec::new());
        let numbers = [(); ACCUSERS].map(|()| self.any_live());
        for accuser in numbers.map(|number| &self.members[number].endpoint) {
            let signature = charge.sign(&accuser.trust, &self.verifier);
            accusers.add_signed(accuser.id, charge.cause, Some(signature));
        }

        put_accusation(&mut frame, subject, incarnation, &accusers);
        self.tell_core(numbers[0], &frame);
        self.send(numbers[0], &frame);
    }

    fn any_live(&mut self) -> usize {
        let mut draws = std::iter::repeat_with(|| self.rng.index(self.members.len()));
        draws.find(|&it| it != CORE && !self.members[it].is_dead).expect("the draws never end")
    }
}
