//! Lets other commands than those with one step run beside the rest of their connection.

use tidings::relay::Request;
use tidings_store::Bytes;
use tidings_store::transaction::Yield;
use tokio::sync::oneshot;

use super::{Awaited, Pipeline};
use crate::arguments::only_slot;
use crate::budget::FREE_BYTES;
use crate::errors::{self, Outcome};
use crate::gathering::Gathered;
use crate::identity::AuditedWrite;
use crate::jobs::Ended;
use crate::locking::WriteTurn;
use crate::pubsub::{self, Verb};
use crate::replies::Replies;
use crate::several;
use crate::shape::Shape;
use crate::slots::{Slots, Ticket};
use crate::table::{Run, Spec};
use crate::window::WIDTH;

pub(super) struct Deferred {
    /// The replies to `MULTI` and to the queued commands.
    before: Replies,
    slot: u16,
    tickets: Vec<Outcome<Ticket>>,
    audited: Vec<AuditedWrite>,
    ended: oneshot::Receiver<Ended>,
}

impl Pipeline {
    /// Whether a command can be prepared before the earlier ones have ended.
    pub(super) fn may_defer(&self, spec: &Spec, arguments: &[Bytes]) -> bool {
        // An earlier `EVAL` may be about to bring the text.
        if matches!(spec.run, Run::Eval { by_hash: true, .. })
            && self.session.server.texts.find(&arguments[0]).is_none()
        {
            return false;
        }

        only_slot(spec.keys(arguments)).is_some() && is_short(arguments) && self.session.is_strict()
    }

    /// Returns false if the command has to run alone.
    pub(super) async fn defer_command(
        &mut self,
        spec: &'static Spec,
        arguments: &[Bytes],
    ) -> Outcome<bool> {
        match spec.run {
            Run::Eval { .. } | Run::Move(_) if self.may_defer(spec, arguments) => {
                self.defer_script(spec, arguments).await?;
            }
            // Larger ones fill a window by themselves. A read of several slots would have all its
            // values under way before any of them is counted.
            run if run.has_steps()
                && self.session.is_strict()
                && spec.keys(arguments).count() <= WIDTH
                && (spec.writes() || only_slot(spec.keys(arguments)).is_some()) =>
            {
                self.defer_steps(run, arguments).await?;
            }
            Run::Pubsub(Verb::Publish(kind))
                if is_short(arguments) && self.session.server.hub.relays() =>
            {
                let message = pubsub::message(&self.session, kind, &arguments[0], &arguments[1])?;
                self.defer_message(message).await?;
            }
            // These run in their turn, so a message still follows the writes that it announces.
            Run::Pure(_) | Run::Pubsub(Verb::Publish(_))
                if !self.window.is_empty() && is_short(arguments) =>
            {
                while !self.window.has_room(&self.session, 1) {
                    self.finish_oldest().await;
                }
                let note = self.note(Awaited::Turn(arguments.to_vec()));
                self.window.reserve_turn(note);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    async fn defer_message(&mut self, message: Request) -> Outcome {
        self.session.server.hub.ready().await?;
        if !self.window.has_room(&self.session, 1) {
            // A whole window then shares its packets again.
            while self.finish_oldest().await {}
            // A long pipeline must not fill the inboxes before their connections get a turn.
            tokio::task::yield_now().await;
            self.session.abandonment.check()?;
        }
        let note = self.note(Awaited::Operation(Shape::Number));
        self.window.start_message(&self.session, message, note);
        Ok(())
    }

    async fn defer_steps(&mut self, run: Run, arguments: &[Bytes]) -> Outcome {
        let (steps, answer) = several::plan(run, arguments)?;
        let keys = Vec::from_iter(steps.iter().map(|(key, _)| key.clone()));
        let turn = self.take_turn(&keys).await?; // only writes have several slots here

        let gathered = Box::new(Gathered::new(answer, &steps));
        let mut first = self.note(Awaited::Steps(gathered, keys, turn));
        while !self.window.start_together(&self.session, &steps, |_| first.take()) {
            self.finish_oldest().await;
        }
        Ok(())
    }

    async fn take_turn(&mut self, keys: &[Bytes]) -> Outcome<WriteTurn> {
        let mut turn = WriteTurn::of(&self.session, keys.iter());
        let Pipeline { output, replies, window, session, .. } = self;
        if !output.beside(replies, window.beside(session, turn.try_begin())).await {
            self.finish().await;
            self.output.beside(&mut self.replies, turn.begin()).await?;
        }
        Ok(turn)
    }

    /// `first` is the result of the first key. The others follow it in the window.
    pub(super) async fn write_steps(
        &mut self,
        gathered: Gathered,
        keys: Vec<Bytes>,
        turn: WriteTurn,
        first: Outcome<Yield>,
    ) -> Outcome {
        let budget = self.session.server.budget.clone();
        let mut gathered = gathered.with(&keys[0], first, &budget).await;
        for key in &keys[1..] {
            let (_, result) = self.next_result().await.expect("a command enters the window whole");
            gathered = gathered.with(key, result, &budget).await;
        }
        let answer = gathered.end()?;
        turn.end().await?;
        answer.reply(&budget, &mut self.replies).await
    }

    async fn defer_script(&mut self, spec: &'static Spec, arguments: &[Bytes]) -> Outcome {
        let Pipeline { session, replies, .. } = self;
        let mut slots = Slots::default();
        let ticket =
            slots.add(session, &session.identity, spec, arguments, replies.is_resp3).await?;

        let refused = self.defer(&mut slots, vec![Ok(ticket)]).await;
        assert!(refused.is_none(), "a script or a move with keys is one job");
        Ok(())
    }

    /// Gives the tickets back unless the commands are one job.
    pub(super) async fn defer(
        &mut self,
        slots: &mut Slots,
        tickets: Vec<Outcome<Ticket>>,
    ) -> Option<Vec<Outcome<Ticket>>> {
        let Some((slot, job, audited)) = slots.take_single() else { return Some(tickets) };
        let (sender, ended) = oneshot::channel();
        let before = std::mem::take(&mut self.held);
        let deferred = Deferred { before, slot, tickets, audited, ended };

        let job = Box::new((job, sender, self.queues.clone()));
        let mut entry = (job, self.note(Awaited::Job(Box::new(deferred))));
        while let Some(refused) = self.window.start_job(&self.session, slot, entry) {
            entry = refused;
            self.finish_oldest().await;
        }
        None
    }

    pub(super) async fn write_deferred(
        &mut self,
        name: &'static str,
        deferred: Deferred,
        begun: Outcome,
    ) -> Outcome {
        let Deferred { before, slot, tickets, audited, ended } = deferred;
        self.replies.extend(&before);
        begun?;

        let mut slots = Slots::default();
        slots
            .end_single(&mut self.session, slot, ended.await.map_err(|_| errors::STOPPED)?, audited)
            .await?;
        if name == "exec" {
            self.flight.commands += tickets.len();
            self.replies.array(tickets.len());
        }

        for ticket in tickets {
            crate::turns::yield_if_due().await;
            let ticket = self.check_reply_size().and(ticket);
            if let Err(why) =
                ticket.and_then(|ticket| slots.write(ticket, &self.session, &mut self.replies))
            {
                self.write_error(name, &why);
            }
        }
        Ok(())
    }
}

fn is_short(arguments: &[Bytes]) -> bool {
    arguments.iter().map(|word| word.len() + size_of::<Bytes>()).sum::<usize>() <= FREE_BYTES
}
