//! Lets a script, a move or a transaction on one slot run beside the other commands of its connection.

use tidings_store::Bytes;
use tokio::sync::oneshot;

use super::{Awaited, Pipeline};
use crate::arguments::only_slot;
use crate::budget::FREE_BYTES;
use crate::drafts::Reach;
use crate::errors::{self, Outcome};
use crate::identity::AuditedWrite;
use crate::jobs::Ended;
use crate::queues::Starter;
use crate::replies::Replies;
use crate::slots::{Slots, Ticket};
use crate::table::Spec;
use crate::window::{Kind, Task};

pub(super) struct Deferred {
    /// The replies to `MULTI` and to the queued commands.
    before: Replies,
    kind: Kind,
    slot: u16,
    tickets: Vec<Outcome<Ticket>>,
    audited: Vec<AuditedWrite>,
    ended: oneshot::Receiver<Ended>,
}

impl Pipeline {
    /// Whether a command can be prepared before the earlier ones have ended.
    pub(super) fn may_defer(&self, spec: &Spec, arguments: &[Bytes]) -> bool {
        // An earlier `EVAL` may be about to bring the text.
        #[cfg(feature = "scripts")]
        if matches!(spec.run, crate::table::Run::Eval { by_hash: true, .. })
            && self.session.server.texts.find(&arguments[0]).is_none()
        {
            return false;
        }

        only_slot(spec.keys(arguments)).is_some()
            && arguments.iter().map(|word| word.len() + size_of::<Bytes>()).sum::<usize>()
                <= FREE_BYTES
            && self.session.is_linearizable()
    }

    pub(super) async fn defer_script(
        &mut self,
        spec: &'static Spec,
        arguments: &[Bytes],
    ) -> Outcome {
        let Pipeline { session, replies, .. } = self;
        let mut slots = Slots::default();
        let ticket =
            slots.add(session, &session.identity, spec, arguments, replies.is_resp3).await?;

        let refused = self.defer(Kind::Script, &mut slots, vec![Ok(ticket)]).await;
        assert!(refused.is_none(), "a script or a move with keys is one job");
        Ok(())
    }

    /// Gives the tickets back unless the commands are one job.
    pub(super) async fn defer(
        &mut self,
        kind: Kind,
        slots: &mut Slots,
        tickets: Vec<Outcome<Ticket>>,
    ) -> Option<Vec<Outcome<Ticket>>> {
        let Some((slot, job, audited)) = slots.take_single() else { return Some(tickets) };
        let starter = Starter::new(&self.session, &self.queues);
        let (sender, ended) = oneshot::channel();

        // The window holds the receiver for as long as the task.
        let task: Task =
            Box::pin(async move { _ = sender.send(starter.start(Reach::Slot(slot), job).await) });
        let deferred = Deferred {
            before: std::mem::take(&mut self.held),
            kind,
            slot,
            tickets,
            audited,
            ended,
        };

        let begun = self.running.take().expect("a command enters the window once");
        let mut entry = (task, (begun, Awaited::Job(Box::new(deferred))));
        while let Some(refused) = self.window.start_task(&self.session, slot, kind, entry) {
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
        let Deferred { before, kind, slot, tickets, audited, ended } = deferred;
        self.replies.extend(&before);
        begun?;

        let mut slots = Slots::default();
        slots
            .end_single(&mut self.session, slot, ended.await.map_err(|_| errors::STOPPED)?, audited)
            .await?;
        if kind == Kind::Transaction {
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
