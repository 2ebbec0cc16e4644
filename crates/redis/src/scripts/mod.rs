//! Scripts in Lua 5.1.
//!
//! | Part | Job |
//! |---|---|
//! | `library` | `SCRIPT`, and the texts that `EVALSHA` names. |
//! | `sandbox`, `prelude.lua` | An interpreter: what it offers, and its limits. |
//! | `reuse` | Keeps an interpreter for the next script of its user. |
//! | `patterns` | Lua's patterns, within those limits. |
//! | `values` | Converts between values of Lua and replies. |
//! | `json`, `encoding` | `cjson.decode` and `cjson.encode`. |

mod encoding;
mod json;
mod library;
mod patterns;
mod reuse;
mod sandbox;
pub mod trials;
mod values;

use std::collections::BTreeSet;
use std::time::Duration;

use mlua::{Lua, Table, Value};
use tidings_store::limits::TRANSACTION_BYTES_MAX;
use tidings_store::slot::slot_of;
use tidings_store::{Bytes, Wire};

pub(crate) use self::library::{command, with_text};
use self::reuse::Lease;
use self::sandbox::{Raised, Sandbox};
use crate::arguments::{only_slot, pattern, script_keys};
use crate::drafts::{Reach, Scope};
use crate::errors::{self, Code, Failure, Outcome, plain};
use crate::pubsub::{self, Kind, Verb};
use crate::refusals::{self, Refusal};
use crate::replies::Replies;
use crate::table::{self, Run, Spec};
use crate::{moves, texts};

/// A command counts as so many instructions.
const CALL_COST: usize = 200;
/// About what a message takes in memory besides its bytes.
const MESSAGE_BYTES: usize = 100;
const REFUSALS_MAX: usize = 16;

/// The commands of one run of a script.
struct Calls<'a, 'b> {
    scope: &'a mut Scope<'b>,
    sandbox: &'a Sandbox,
    declared: &'a [Bytes],
    may_write: bool,
    written_bytes: usize,
    last_failure: Option<Failure>,
    /// The first failures that Redis would not have had, and the last one.
    refusals: Vec<Failure>,
}

/// As in Redis, the writes before an error stay. But a script that reaches a limit has no effect.
pub(crate) fn run(
    scope: &mut Scope<'_>,
    may_write: bool,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let text = &arguments[0];
    let (keys, rest) = script_keys(arguments)?;
    let mut lease = Lease::take(scope.identity.user().map_or("", |user| &user.name))?;
    let (script, is_read_only) = lease.compile(text)?;
    scope.server.texts.keep(text);

    let earlier = std::mem::take(&mut scope.drafts.steps);
    let before = scope.drafts.clone();
    let published = scope.notes.messages.len();
    let caller = scope.identity.clone();

    let sandbox = &lease.sandbox;
    let may_write = may_write && !is_read_only;
    let mut calls = Calls {
        scope,
        sandbox,
        declared: keys,
        may_write,
        written_bytes: 0,
        last_failure: None,
        refusals: Vec::new(),
    };
    let outcome = sandbox.run(script, keys, rest, |lua, given| calls.answer(lua, given));

    // The script's author has not expected such an error, so it must not stop the script halfway.
    let refusal = sandbox.fuel.refusal.take();
    let ending = outcome.as_ref().ok().and_then(|end| calls.refusal_in(end, refusal.as_ref()));
    let is_refused = ending.is_some();
    if is_refused {
        calls.written_bytes = 0;
        calls.scope.notes.refusal = ending;
    }

    let outcome = outcome.and_then(|result| match result {
        Ok(value) => values::write(&value, 0, &sandbox.fuel, replies).map(Ok),
        Err(raised) => Ok(Err(calls.failure_of(raised, text))),
    });
    if outcome.is_err() || is_refused {
        scope.drafts.undo(before);
        scope.notes.messages.truncate(published);
    }
    scope.notes.lacking.extend(refusal.and_then(|why| refusals::of_limit("eval", &why)));

    let own = std::mem::replace(&mut scope.drafts.steps, earlier);
    let changed = BTreeSet::from_iter(own.iter().map(|(key, _)| key.bytes.clone()));
    scope.notes.undeclared.push((caller, &changed - &keys.iter().cloned().collect()));
    scope.drafts.steps.extend(own);

    outcome.map_err(|error| sandbox.failure(&error))??;
    lease.give_back();
    Ok(())
}

impl Calls<'_, '_> {
    fn answer(
        &mut self,
        lua: &Lua,
        (given, count, only_checks): (Table, usize, bool),
    ) -> mlua::Result<Value> {
        let fuel = &self.sandbox.fuel;
        fuel.spend(CALL_COST)?;

        let mut reply = Replies::default();
        let known = self.scope.drafts.steps.len();
        let outcome = values::words(&given, count).and_then(|words| {
            let spec = allowed(self.scope, &words)?;
            match only_checks {
                true => reply.ok(),
                false => call(self.scope, spec, &words[1..], self.may_write, &mut reply)?,
            }
            Ok(())
        });

        for (key, action) in &self.scope.drafts.steps[known..] {
            self.written_bytes += key.bytes.len() + action.encode().len();
        }
        if self.written_bytes + self.scope.notes.bytes > TRANSACTION_BYTES_MAX {
            return Err(fuel.end("2 MiB of writes"));
        }

        let Err(why) = outcome else { return values::of_reply(lua, &reply) };
        // A script that takes locks in several slots must not be left with the first of them.
        if why.code == Code::CrossSlot && self.declares_several_slots() {
            return Err(fuel.abort(why));
        }
        self.scope.notes.lacking.extend(refusals::of_limit("redis.call", &why));
        if why.is_refusal() {
            self.refusals.truncate(REFUSALS_MAX - 1);
            self.refusals.push(why.clone());
        }
        let text = self.last_failure.insert(why).to_string();
        lua.create_table_from([("err", text)]).map(Value::Table)
    }

    /// The error that the script raises or returns, if Redis does not have it. It has passed through
    /// Lua, so only its text shows that.
    fn refusal_in(
        &self,
        end: &Result<Value, Raised>,
        of_sandbox: Option<&Failure>,
    ) -> Option<Failure> {
        let error = match end {
            Ok(value) => values::error_in(value),
            Err(raised) => {
                raised.own.as_ref().or(self.last_failure.as_ref()).map(Failure::to_string)
            }
        }?;
        let mut refusals = self.refusals.iter().chain(of_sandbox);
        refusals.find(|refusal| error.contains(refusal.text())).cloned()
    }

    fn declares_several_slots(&self) -> bool {
        !self.declared.is_empty() && only_slot(self.declared.iter()).is_none()
    }

    fn failure_of(&mut self, raised: Raised, script: &[u8]) -> Failure {
        let failure = raised.own.or(self.last_failure.take());
        let failure = failure.expect("a script passes on only what a command has given it");

        // The pipeline counts a limit that the script has not caught.
        if let Some(call) = refusals::of_limit("redis.call", &failure) {
            self.scope.notes.lacking.remove(&call);
        }

        let failure = failure.in_script(&texts::hash(script), raised.line);
        if self.written_bytes > 0 { failure.after_writes() } else { failure }
    }
}

fn call(
    scope: &mut Scope<'_>,
    spec: &Spec,
    arguments: &[Bytes],

    may_write: bool,
    reply: &mut Replies,
) -> Outcome {
    if !may_write && (spec.writes() || matches!(spec.run, Run::Pubsub(_))) {
        return Err(plain("Write commands are not allowed from read-only scripts."));
    }
    spec.keys(arguments).try_for_each(|key| check_reach(scope, key))?;

    match (spec.run, arguments) {
        (run, _) if run.has_steps() => scope.run(run, arguments, reply),
        (Run::Move(how), _) => moves::run(scope, how, arguments, reply),
        (Run::Pure(_), _) if spec.name == "time" => {
            // Limiters use it as a name, so the scripts of one batch must not all get the same.
            scope.drafts.setting.clock += Duration::from_micros(1);
            table::write_time(scope.drafts.setting.clock, reply);
            Ok(())
        }
        (Run::Pure(run), _) => run(arguments, reply),
        (Run::Pubsub(Verb::Publish(kind)), [channel, payload]) => {
            pubsub::check_payload(payload)?;
            scope.notes.messages.push((kind, channel.clone(), payload.clone()));
            scope.notes.bytes += MESSAGE_BYTES + channel.len() + payload.len();
            reply.integer(scope.server.hub.local_receivers(kind, channel));
            Ok(())
        }
        _ => Err(scope.noted(Refusal::lacking(spec.name, Some("in scripts"), "send it by itself"))),
    }
}

fn check_reach(scope: &mut Scope<'_>, key: &[u8]) -> Outcome {
    let reach = &mut scope.drafts.setting.reach;
    match *reach {
        Reach::FirstSlot => *reach = Reach::Slot(slot_of(key)),
        Reach::Slot(slot) if slot == slot_of(key) => {}
        Reach::Slot(_) => return Err(scope.noted(Refusal::of_slots("eval"))),
    }
    Ok(())
}

fn allowed(scope: &mut Scope<'_>, words: &[Bytes]) -> Outcome<&'static Spec> {
    let (name, arguments) =
        words.split_first().ok_or(plain("Please specify at least one argument for this call"))?;
    let spec = table::find(name).ok_or_else(|| scope.noted(Refusal::of(name, arguments)))?;
    if !spec.takes(words.len()) {
        return Err(plain("Wrong number of args calling command from script"));
    }

    // A void run may take a branch that the real one never takes.
    if !scope.drafts.missing.is_empty() {
        scope.identity.mute();
    }
    let denied = |why: Failure| match why.code {
        Code::NoPerm => why.within(Code::Err, "ACL failure in script"),
        _ => why,
    };
    spec.authorize(&mut scope.identity, arguments).map_err(denied)?;
    if let Run::Pubsub(Verb::Publish(_)) = spec.run {
        let channel = pattern(&arguments[0])?; // a channel has the same limit
        scope
            .identity
            .require(|user| user.has_channel(Kind::Channel, channel), errors::NO_CHANNEL)
            .map_err(denied)?;
    }
    Ok(spec)
}
