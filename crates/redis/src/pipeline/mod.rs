//! Runs the commands of a connection, and keeps their replies in order.
//!
//! Commands on keys run side by side as far as the `window` allows. A large command, and one that
//! concerns the connection or all keys, waits for all before it, and runs alone.

mod deferred;
mod multi;

use std::sync::Arc;

use tidings_server::config::redis::RedisMode;
use tidings_store::Bytes;
use tidings_store::key::Database;
use tidings_store::transaction::{If, Yield};
use tokio::time::Instant;

use self::deferred::Deferred;
use self::multi::{Multi, State};
use super::abandonment::PATIENCE;
use super::arguments::{integer, keyword};
use super::errors::{self, Failure, Outcome, plain};
use super::gathering::{self, Gathered};
use super::group::is_plain;
use super::keys::{self, Call};
use super::locking::WriteTurn;
use super::output::Output;
use super::queues::Queues;
use super::refusals::Refusal;
use super::replies::Replies;
use super::session::Session;
use super::shape::Shape;
use super::table::{self, Control, Each, Run, Spec};
use super::traffic::{Begun, CommandTraffic};
use super::window::Window;
use super::{acl, cluster, flush, info, key_count, pubsub, refusals, scan, several, slots, turns};

pub(super) struct Pipeline {
    pub(super) session: Session,
    pub(super) replies: Replies,
    pub(super) output: Output,
    pub(super) flight: Flight,
    /// The present command, until it has its reply or a place in the window.
    running: Option<Begun>,
    window: Window<Note>,
    /// Replies that follow all those of the window.
    held: Replies,
    multi: Multi,
    queues: Queues,
    traffic: Arc<CommandTraffic>,
}

/// What the client has sent since it last had all its replies.
#[derive(Default)]
pub(super) struct Flight {
    /// A transaction counts as one, until its commands have run.
    commands: usize,
    /// Whether further input has arrived.
    pub(super) has_more: bool,
}

/// Only the first operation of a command has one.
type Note = Option<(Begun, Awaited)>;

enum Awaited {
    Operation(Shape),
    /// With the key of each step.
    Steps(Box<Gathered>, Vec<Bytes>, WriteTurn),
    /// The command runs when its turn has come, with these arguments.
    Turn(Vec<Bytes>),
    Job(Box<Deferred>),
}

impl Pipeline {
    pub(super) fn new(
        session: Session,
        output: Output,
        queues: Queues,
        traffic: Arc<CommandTraffic>,
    ) -> Pipeline {
        let (replies, window) = (Replies::counted(session.server.budget.share()), Window::new());
        Pipeline {
            session,
            replies,
            flight: Flight::default(),
            running: None,
            window,
            held: Replies::default(),
            multi: Multi::default(),
            output,
            queues,
            traffic,
        }
    }

    /// The reply may be written only by [`Pipeline::finish`].
    pub(super) async fn run(&mut self, words: &[Bytes]) {
        let spec = table::find(&words[0]);
        self.traffic.count(spec);
        self.flight.commands += usize::from(self.multi.state == State::Outside);
        if let Err(why) = self.session.abandonment.check() {
            return self.refuse_as(spec.map_or("request", |spec| spec.name), &why).await;
        }
        // A write must not show before a message that has left before it.
        while spec.is_some_and(|spec| spec.run.uses_keys() || matches!(spec.run, Run::Control(_)))
            && self.window.is_publishing()
        {
            self.finish_oldest().await;
        }
        self.running = spec.map(Begun::now);

        let outcome = match (pubsub::intercept(&mut self.session, words, &mut self.replies), spec) {
            (Some(outcome), _) => outcome.map(|()| self.session.server.counts.commands.add(1)),
            (None, Some(spec)) => self.dispatch(spec, &words[1..]).await,
            (None, None) => Err(self.session.noted(Refusal::of(&words[0], &words[1..]))),
        };
        if let Err(why) = outcome {
            self.refuse_as(spec.map_or("request", |spec| spec.name), &why).await;
        }

        if let Some(begun) = self.running.take() {
            self.traffic.time(begun, Instant::now());
        }
    }

    /// Answers a request that cannot be read.
    pub(super) async fn refuse(&mut self, why: &Failure) {
        self.traffic.count(None);
        self.refuse_as("request", why).await;
    }

    async fn refuse_as(&mut self, name: &'static str, why: &Failure) {
        self.finish().await;
        self.multi.note_error();
        self.write_error(name, why);
    }

    fn write_error(&mut self, name: &'static str, why: &Failure) {
        let is_alone = self.flight.commands <= 1 && !self.flight.has_more;
        let why =
            if is_alone && !why.may_have_written() { why } else { &why.clone().among_others() };
        if let Some(command) = refusals::of_limit(name, why) {
            self.session.note_refusal(command);
        }
        self.session.server.counts.errors.add(1);
        self.traffic.count_error(table::find(name.as_bytes()), why.code);
        self.replies.error(&why.to_string());
    }

    /// Waits until all commands have their replies.
    pub(super) async fn finish(&mut self) {
        while self.finish_oldest().await {}
        self.replies.extend(&std::mem::take(&mut self.held));
    }

    async fn next_result(&mut self) -> Option<(Note, Outcome<Yield>)> {
        self.output.beside(&mut self.replies, self.window.next(&mut self.session)).await
    }

    fn note(&mut self, awaited: Awaited) -> Note {
        Some((self.running.take().expect("a command enters the window once"), awaited))
    }

    async fn finish_oldest(&mut self) -> bool {
        if self.window.is_empty() {
            return false;
        }
        let Some((Some((begun, awaited)), result)) = self.next_result().await else {
            unreachable!("the oldest operation is the first of its command")
        };

        let name = begun.spec.name;
        let written = match awaited {
            Awaited::Operation(shape) => self.write_result(shape, result).await,
            Awaited::Steps(gathered, keys, turn) => {
                Box::pin(self.write_steps(*gathered, keys, turn, result)).await
            }
            Awaited::Turn(arguments) => match self.session.abandonment.check() {
                Ok(()) => Box::pin(self.run_alone(begun.spec, &arguments)).await,
                abandoned => abandoned,
            },
            Awaited::Job(deferred) => {
                Box::pin(self.write_deferred(name, *deferred, result.map(drop))).await
            }
        };

        if let Err(why) = written {
            self.write_error(name, &why);
        }
        self.traffic.time(begun, turns::step_began());
        true
    }

    async fn write_result(&mut self, shape: Shape, result: Outcome<Yield>) -> Outcome {
        let budget = &self.session.server.budget;
        match result {
            Ok(done) if turns::are_many(turns::parts_of(&done)) => {
                Box::pin(several::Answer::One(shape, done).reply(budget, &mut self.replies)).await
            }
            Ok(done) => shape.write(&done, budget, &mut self.replies),
            Err(error) => Err(shape.error(error)),
        }
    }

    async fn dispatch(&mut self, spec: &'static Spec, arguments: &[Bytes]) -> Outcome {
        if !spec.takes(arguments.len() + 1) {
            return Err(errors::arity(spec.name));
        }
        let mut allowed = spec.authorize(&mut self.session.identity, arguments);
        if allowed.is_err() || self.multi.state == State::Refused {
            self.note_refused_select(spec.name.as_bytes(), arguments);
        } else if spec.run.uses_keys() {
            allowed = self.check_database(spec.run);
        }
        if allowed.is_ok()
            && self.session.server.mode == RedisMode::Cluster
            && let Some(key) = spec.keys(arguments).next()
            && cluster::is_outside(&mut self.session)
        {
            allowed = Box::pin(cluster::redirect(&self.session, key)).await;
        }
        if allowed.is_ok() && self.multi.state == State::Outside {
            allowed = self.follow_flushes(spec, arguments).await;
        }
        self.session.server.counts.commands.add(allowed.is_ok().into());
        let state = if spec.name == "quit" { State::Outside } else { self.multi.state };
        if let Run::Control(control) = spec.run
            && (control != Control::Unwatch || state == State::Outside)
        {
            if !matches!(control, Control::Multi | Control::Exec) {
                self.finish().await;
            }
            return Box::pin(self.control(control, arguments, allowed)).await;
        }
        allowed?;
        if state == State::Refused {
            return Err(plain("not run, because MULTI was refused: send DISCARD"));
        } else if state == State::Open {
            self.multi.queue(&self.session, spec, arguments)?;
            self.held.status("QUEUED");
            self.running = None; // its time is part of that of `EXEC`
            return Ok(());
        }
        self.start(spec, arguments).await
    }

    /// Returns once the running flushes can neither show in this command nor undo it.
    async fn follow_flushes(&mut self, spec: &Spec, arguments: &[Bytes]) -> Outcome {
        if !spec.run.uses_keys() || matches!(spec.run, Run::Flush { .. }) {
            return Ok(());
        }

        let database = self.session.identity.database();
        for flush in self.session.server.flushes.running().iter().filter(|it| it.covers(database)) {
            let mut keys =
                Vec::from_iter(spec.keys(arguments).map(|it| self.session.identity.key(it)));
            keys.retain(|key| !flush.has_deleted(key));

            // A script can use keys that it does not name.
            if !spec.run.names_key() || matches!(spec.run, Run::Eval { .. }) {
                Box::pin(flush.ended()).await;
            } else if !keys.is_empty() {
                Box::pin(flush.delete_first(&self.session.server.store, &keys)).await?;
            }
        }
        self.session.abandonment.check()
    }

    async fn start(&mut self, spec: &'static Spec, arguments: &[Bytes]) -> Outcome {
        let Some((action, shape)) = single(spec.run, arguments).transpose()? else {
            if Box::pin(self.defer_command(spec, arguments)).await? {
                return Ok(());
            }
            self.finish().await;
            if spec.run.uses_keys() {
                self.output.flush(&mut self.replies).await;
            }
            self.session.abandonment.check()?;
            let began = turns::step_began();
            self.run_alone(spec, arguments).await?;
            if self.flight.has_more && began.elapsed() >= PATIENCE {
                Box::pin(self.output.test_reader(&mut self.replies)).await;
            }
            return Ok(());
        };
        if !is_plain(&action) {
            let mut options = arguments.iter().skip(2).filter(|_| spec.takes(arguments.len() + 2));
            let option =
                options.find_map(|it| keyword(it, &["nx", "xx", "gt", "lt", "get", "ifeq"]));
            self.session.require_order(spec.name, option)?;
        }

        let mut call = (action, self.note(Awaited::Operation(shape)));
        while let Some(refused) = self.window.start(&self.session, &arguments[0], call) {
            call = refused;
            self.finish_oldest().await;
        }
        Ok(())
    }

    async fn run_alone(&mut self, spec: &'static Spec, arguments: &[Bytes]) -> Outcome {
        let Pipeline { session, replies, .. } = self;
        // The boxes keep the state of rare commands out of every connection.
        match spec.run {
            Run::Script => Box::pin(super::scripts::command(session, arguments, replies)).await,
            Run::Control(_) => unreachable!("it has run already"),
            Run::Session(run) => run(session, arguments, replies),
            Run::Pure(run) => run(arguments, replies),
            Run::Key(_) | Run::Keys(_) | Run::Sets(_) | Run::Sintercard => {
                Box::pin(gathering::run(session, spec.run, arguments, replies)).await
            }
            Run::Move(_) | Run::Eval { .. } => {
                Box::pin(slots::run_one(session, &self.queues, spec, arguments, replies)).await
            }
            Run::Pubsub(verb) => Box::pin(pubsub::run(session, verb, arguments, replies)).await,
            Run::Getex => Box::pin(gathering::getex(session, arguments, replies)).await,
            Run::Scan => Box::pin(scan::run(session, arguments, replies)).await,
            Run::AllKeys => Box::pin(scan::keys(session, &arguments[0], replies)).await,
            Run::Flush { is_all } => {
                Box::pin(flush::run(session, is_all, arguments, replies)).await
            }
            Run::Cluster => Box::pin(cluster::run(session, arguments, replies)).await,
            Run::Info => Box::pin(info::run(session, arguments, replies)).await,
            Run::Acl => Box::pin(acl::run(session, arguments, replies)).await,
            Run::Dbsize => {
                let counts = key_count::count(&session.server.store).await;
                let keys = counts?[session.identity.database().index()];
                replies.integer(keys.try_into().unwrap_or(i64::MAX));
                Ok(())
            }
        }
    }

    fn check_database(&self, run: Run) -> Outcome {
        let authorize = |database| self.session.identity.authorize_database(database);
        match run {
            _ if self.multi.state == State::Open => {} // `EXEC` knows what is selected
            Run::Flush { is_all: true } => Database::all().try_for_each(authorize)?,
            _ => authorize(self.session.identity.database())?,
        }
        if self.session.wants_other_database {
            self.session.note_refusal(refusals::named("select", &[]));
            return Err(plain("not run, because SELECT was refused: select another database"));
        }
        Ok(())
    }

    fn note_refused_select(&mut self, name: &[u8], arguments: &[Bytes]) {
        if let (Some(_), [index]) = (keyword(name, &["select"]), arguments) {
            let own = self.session.identity.database().index() as i64;
            self.session.wants_other_database |= integer(index).is_ok_and(|index| index != own);
        }
    }
}

/// The operation of a command that needs only one.
fn single(run: Run, arguments: &[Bytes]) -> Option<Call> {
    match (run, arguments) {
        (Run::Key(call), [_, rest @ ..]) => Some(call(rest)),
        (Run::Keys(Each::Delete), [_]) => Some(keys::delete_if(If::Always, Shape::Number)),
        (Run::Keys(Each::Exists), [_]) => Some(keys::read(Shape::Exists)),
        _ => None,
    }
}
