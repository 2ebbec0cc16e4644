//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.

use tidings_store::Bytes;
use tidings_store::key::Key;
use tidings_store::slot::slot_of;
use tidings_store::transaction::{Action, Revision};

use super::Pipeline;
use crate::budget::{FREE_BYTES, Share};
use crate::errors::{self, Code, Outcome, discarded, over_limit, plain};
use crate::gathering;
use crate::pubsub::{self, Verb};
use crate::refusals::Refusal;
use crate::session::Session;
use crate::slots::{self, Slots, Ticket};
use crate::table::{Control, Run, Spec};

/// A transaction with more is discarded.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// About what a queued word takes in memory besides its bytes.
const WORD_BYTES: usize = 64;
/// A further `WATCH` is refused.
const WATCHED_MAX: usize = 1024;
/// Further replies of an `EXEC` are errors.
const REPLY_BYTES_MAX: usize = 64 << 20;

/// What a connection has watched and queued.
#[derive(Default)]
pub(super) struct Multi {
    pub(super) state: State,
    watched: Vec<(Key, Revision)>,
    /// A command was refused, or a `WATCH` whose client may not have noticed.
    is_spoilt: bool,
    queued: Vec<(&'static Spec, Vec<Bytes>)>,
    bytes: usize,
    share: Option<Share>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Outside,
    Open,
    /// Clients send a whole transaction before they read that `MULTI` was refused, and its commands
    /// must not run one by one.
    Refused,
}

impl Multi {
    pub(super) fn note_error(&mut self) {
        self.is_spoilt |= self.state != State::Outside;
    }

    pub(super) fn queue(
        &mut self,
        session: &Session,
        spec: &'static Spec,
        arguments: &[Bytes],
    ) -> Outcome {
        if !spec.fits_transaction() {
            let why = "send it outside the transaction";
            return Err(session.noted(Refusal::lacking(spec.name, Some("in multi"), why)));
        }
        if let Run::Pubsub(Verb::Publish(_)) = spec.run {
            pubsub::check_publish(session, &arguments[0])?;
            pubsub::check_payload(&arguments[1])?;
        } else if !spec.run.has_steps() {
            slots::common(session, spec.name, spec.keys(arguments))?;
        }
        self.hold(session, arguments)?;
        self.queued.push((spec, arguments.to_vec()));
        Ok(())
    }

    fn hold(&mut self, session: &Session, words: &[Bytes]) -> Outcome {
        let budget = &session.server.budget;
        let most = if budget.is_spent() { FREE_BYTES } else { budget.cap(QUEUED_BYTES_MAX) };
        self.bytes += WORD_BYTES + words.iter().map(|it| it.len() + WORD_BYTES).sum::<usize>();
        if self.bytes > most {
            let what = format!("the transaction has more than {most} bytes: divide it");
            return Err(if self.bytes > QUEUED_BYTES_MAX {
                over_limit(what)
            } else {
                Code::Oom.because(what)
            });
        }
        self.share.get_or_insert_with(|| budget.share()).hold(self.bytes);
        Ok(())
    }

    async fn watch(&mut self, session: &mut Session, keys: &[Bytes]) -> Outcome {
        session.require_order("watch", None)?;
        let earlier = self.watched.first().map(|(key, _)| &key.bytes);
        slots::common(session, "watch", keys.iter().chain(earlier))?;
        for bytes in keys {
            let key = session.identity.key(bytes);
            if self.watched.iter().any(|(known, _)| *known == key) {
                continue;
            } else if self.watched.len() == WATCHED_MAX {
                return Err(over_limit(format!(
                    "too many watched keys: expected at most {WATCHED_MAX}"
                )));
            }
            self.hold(session, std::slice::from_ref(bytes))?;
            let seen = gathering::one(session, bytes, Action::Watch).await?;
            self.watched.push((key, seen.revision.ok_or(errors::MISFIT)?));
        }
        Ok(())
    }

    /// Returns a ticket for each command with keys.
    async fn plan(
        &self,
        session: &Session,
        slots: &mut Slots,
        is_resp3: bool,
    ) -> Outcome<Vec<Outcome<Ticket>>> {
        let (mut identity, mut tickets) = (session.identity.clone(), Vec::new());
        let named = self.queued.iter().find_map(|(spec, arguments)| spec.keys(arguments).next());
        slots.first =
            self.watched.first().map(|(key, _)| &key.bytes).or(named).map(|it| slot_of(it));

        self.watched.iter().for_each(|(key, revision)| slots.guard(key.clone(), *revision));
        for (spec, arguments) in &self.queued {
            // The user may have lost rights since the command was queued.
            spec.authorize(&mut identity, arguments).map_err(discarded)?;
            if spec.name == "select" {
                let database = session.database_named(arguments).map_err(discarded)?;
                identity.select(database).map_err(discarded)?;
            } else if spec.run.names_key() {
                identity.authorize_database(identity.database()).map_err(discarded)?;
                match slots.add(session, &identity, spec, arguments, is_resp3).await {
                    // Redis would have run it, so the others must not run without it.
                    Err(why) if why.is_refusal() => return Err(discarded(why)),
                    ticket => tickets.push(ticket),
                }
            }
            tokio::task::coop::consume_budget().await;
        }

        let publishes = self.queued.iter().any(|(spec, _)| matches!(spec.run, Run::Pubsub(_)));
        if slots.are_several() && (publishes || !self.watched.is_empty() || !slots.are_batch()) {
            return Err(session.noted(Refusal::of_transaction()));
        }
        Ok(tickets)
    }
}

impl Pipeline {
    /// `allowed` says whether the user may run this command.
    pub(super) async fn control(
        &mut self,
        control: Control,
        keys: &[Bytes],
        allowed: Outcome,
    ) -> Outcome {
        let Pipeline { multi, session, .. } = self;
        let inside = |name| {
            Err(Code::Err.because(format!("Command '{name}' not allowed inside a transaction")))
        };
        match (control, multi.state) {
            (Control::Multi, State::Outside) => {
                multi.state = State::Refused;
                let allowed = allowed.and_then(|()| session.require_order("multi", None));
                allowed
                    .map_err(|why| why.with_sentence("No command runs until EXEC or DISCARD"))?;
                multi.state = State::Open;
                self.held.ok();
                return Ok(());
            }
            (Control::Watch, State::Outside) => {
                let was_spoilt = std::mem::replace(&mut multi.is_spoilt, true);
                allowed?;
                multi.watch(session, keys).await?;
                multi.is_spoilt = was_spoilt;
            }
            (Control::Multi, _) => return inside("multi"),
            (Control::Watch, _) => return inside("watch"),
            (Control::Exec | Control::Discard, State::Outside) if allowed.is_err() => {
                return allowed;
            }
            (Control::Exec, State::Outside) => return Err(plain("EXEC without MULTI")),
            (Control::Discard, State::Outside) => return Err(plain("DISCARD without MULTI")),
            (Control::Discard, _) => *multi = Multi::default(),
            (Control::Unwatch, _) => *multi = allowed.map(|()| Multi::default())?,
            (Control::Exec, _) => {
                let multi = std::mem::take(multi);
                if multi.is_spoilt {
                    return Err(
                        Code::ExecAbort.says("Transaction discarded because of previous errors.")
                    );
                }
                allowed.map_err(discarded)?;
                return self.exec(multi).await;
            }
        }
        self.replies.ok();
        Ok(())
    }

    pub(super) fn check_reply_size(&self) -> Outcome {
        let most = self.session.server.budget.cap(REPLY_BYTES_MAX);
        if self.replies.unsent().len() <= most {
            return Ok(());
        }
        let limit = over_limit(format!("expected at most {most} bytes"));
        Err(limit.after_part("the replies are too long"))
    }

    /// Commands without keys run after all slots, so a `PUBLISH` announces only what is written.
    async fn exec(&mut self, multi: Multi) -> Outcome {
        for (spec, arguments) in &multi.queued {
            // The commands after it use another database.
            if spec.name == "select" {
                for flush in self.session.server.flushes.running() {
                    flush.ended().await;
                }
            }
            self.follow_flushes(spec, arguments).await?;
        }

        let may_defer = multi.watched.is_empty()
            && multi.bytes <= FREE_BYTES
            && multi.queued.iter().all(|(spec, arguments)| self.may_defer(spec, arguments));
        if !may_defer {
            self.finish().await;
        }

        let mut slots = Slots::default();
        let mut planned = multi.plan(&self.session, &mut slots, self.replies.is_resp3).await;
        if may_defer {
            let Some(tickets) = self.defer(&mut slots, planned?).await else {
                return Ok(());
            };
            planned = Ok(tickets);
            self.finish().await;
        }

        self.output.flush(&mut self.replies).await;
        let tickets = match self.session.abandonment.check().and(planned) {
            Ok(tickets) => slots
                .run(&mut self.session, &self.queues)
                .await
                .map(|holds| holds.then_some(tickets)),
            Err(why) => Err(why),
        };
        if tickets.is_err() {
            for (spec, arguments) in &multi.queued {
                self.note_refused_select(spec.name.as_bytes(), arguments);
            }
        }
        let Some(mut tickets) = tickets?.map(Vec::into_iter) else {
            self.replies.no_array();
            return Ok(());
        };
        self.flight.commands += multi.queued.len();
        self.replies.array(multi.queued.len());
        for (spec, arguments) in &multi.queued {
            crate::turns::yield_if_due().await;
            let outcome = if let Err(why) = self.check_reply_size() {
                self.note_refused_select(spec.name.as_bytes(), arguments);
                Err(why)
            } else if spec.run.names_key() {
                let ticket = tickets.next().expect("each has a ticket");
                ticket.and_then(|ticket| slots.write(ticket, &self.session, &mut self.replies))
            } else if let Run::Control(_) = spec.run {
                self.replies.ok(); // `UNWATCH` has nothing left to do
                Ok(())
            } else {
                self.run_alone(spec, arguments).await
            };
            if let Err(why) = outcome {
                self.write_error(spec.name, &why);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }
}
