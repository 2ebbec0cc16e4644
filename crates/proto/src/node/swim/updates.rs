//! Encodes accusations and member records when gossip fills a packet.

use crate::detection::message::{Refutation, put_accusation, put_verdict};
use crate::dissemination::queue::{Encoded, Topic};
use crate::membership::record::{Accusers, Precedence, Standing, put_record};
use crate::membership::table::Slot;
use crate::node::env::Env;
use crate::node::gossip::{REFUTATION_FLAG, Update, Updates};
use crate::node::swim::Swim;

impl Updates for Swim {
    fn encode(&self, update: Update, env: &Env, out: &mut Vec<u8>) -> Encoded {
        let slot = update.key as Slot; // the cast drops the refutation flag
        if update.topic == Topic::Accusation {
            let Some(s) = self.suspicions.get(slot) else { return Encoded::Gone };
            put_accusation(out, self.table.id(slot), s.incarnation, &s.accusers);
            return Encoded::Yes;
        }
        if !self.table.in_use(slot) {
            return Encoded::Gone;
        }
        update.trail.put(out, env.now.mono);
        let (id, precedence) = (self.table.id(slot), self.table.precedence(slot));
        let (Precedence { incarnation, standing, sum, .. }, none) =
            (precedence, Accusers::default());
        if standing == Standing::Failed {
            let accusers = self.cases.get(&id).map_or(&none, |case| &case.accusers);
            put_verdict(out, id, incarnation, accusers, env.config.accusers_required);
        } else if update.key & REFUTATION_FLAG != 0 && standing == Standing::Alive {
            Refutation { subject: id.short(), incarnation, sum }.put(out);
        } else {
            put_record(out, precedence, &self.table.facts(slot).bytes, &none);
        }
        Encoded::Yes
    }
}
