//! Scripts in Lua 5.1.
//!
//! | Part | Job |
//! |---|---|
//! | `library` | `SCRIPT`, and the texts that `EVALSHA` names. |
//! | `sandbox`, `prelude.lua` | A new interpreter for each run: what it offers, and its limits. |
//! | `patterns` | Lua's patterns, within those limits. |
//! | `values` | Converts between values of Lua, replies and JSON. |

mod library;
mod patterns;
mod sandbox;
pub mod trials;
mod values;

use std::collections::BTreeSet;
use std::time::Duration;

use mlua::Value;
use tidings_store::limits::TRANSACTION_BYTES_MAX;
use tidings_store::ring::LINEARIZABLE_OFF;
use tidings_store::slot::slot_of;
use tidings_store::{Bytes, Wire};

pub(crate) use self::library::{command, with_text};
use self::sandbox::Sandbox;
use crate::arguments::{pattern, script_keys};
use crate::drafts::{Reach, Scope};
use crate::errors::{Outcome, shown};
use crate::pubsub::{self, Kind, Verb};
use crate::refusals::{self, Refusal};
use crate::replies::Replies;
use crate::table::{self, Run, Spec};
use crate::{moves, texts};

/// A command counts as so many instructions.
const CALL_COST: usize = 200;
/// About what a message takes in memory besides its bytes.
const MESSAGE_BYTES: usize = 100;

/// As in Redis, the writes before an error stay. But a script that reaches a limit has no effect.
pub(crate) fn run(
    scope: &mut Scope<'_>,
    may_write: bool,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let (text, (keys, rest)) = (&arguments[0], script_keys(arguments)?);
    let sandbox = Sandbox::new()?;
    let (script, is_read_only) = sandbox.compile(text)?;
    scope.server.texts.keep(text);
    let earlier = std::mem::take(&mut scope.drafts.steps);
    let (before, published) = (scope.drafts.clone(), scope.notes.messages.len());
    let mut written = 0;
    let caller = scope.identity.clone();

    let outcome = sandbox.run(script, keys, rest, |lua, (given, count, only_checks)| {
        sandbox.fuel.spend(CALL_COST)?;
        let (mut reply, known) = (Replies::default(), scope.drafts.steps.len());
        let outcome = values::words(&given, count).and_then(|words| {
            let spec = allowed(scope, &words)?;
            match only_checks {
                true => reply.ok(),
                false => call(scope, spec, &words[1..], may_write && !is_read_only, &mut reply)?,
            }
            Ok(())
        });
        let steps = scope.drafts.steps[known..].iter();
        written += steps.map(|(key, it)| key.bytes.len() + it.encode().len()).sum::<usize>();
        if written + scope.notes.bytes > TRANSACTION_BYTES_MAX {
            return Err(sandbox.fuel.end("2 MiB of writes"));
        }
        match outcome {
            Ok(()) => values::of_reply(lua, &reply),
            Err(why) => {
                scope.notes.lacking.extend(refusals::of_limit("redis.call", &why));
                lua.create_table_from([("err", why)]).map(Value::Table)
            }
        }
    });
    let outcome = outcome.and_then(|result| match result {
        Ok(value) => values::write(&value, 0, &sandbox.fuel, replies).map(Ok),
        Err((why, line)) => {
            // The pipeline counts a limit that the script has not caught.
            refusals::of_limit("redis.call", &why)
                .inspect(|call| _ = scope.notes.lacking.remove(call));
            Ok(Err(format!("{why} script: {}, on @user_script:{line}.", texts::hash(text))))
        }
    });
    if outcome.is_err() {
        scope.drafts.undo(before);
        scope.notes.messages.truncate(published);
    }
    let own = std::mem::replace(&mut scope.drafts.steps, earlier);
    let changed = BTreeSet::from_iter(own.iter().map(|(key, _)| key.bytes.clone()));
    scope.notes.undeclared.push((caller, &changed - &keys.iter().cloned().collect()));
    scope.drafts.steps.extend(own);
    outcome.map_err(|error| sandbox.failure(&error))?
}

fn call(
    scope: &mut Scope<'_>,
    spec: &Spec,
    arguments: &[Bytes],

    may_write: bool,
    reply: &mut Replies,
) -> Outcome {
    if !may_write && (spec.writes() || matches!(spec.run, Run::Pubsub(_))) {
        return Err("ERR Write commands are not allowed from read-only scripts.".into());
    } else if spec.is_for_sorted_sets() && !scope.drafts.setting.is_linearizable {
        return Err(scope.noted(Refusal::lacking(spec.name, None, LINEARIZABLE_OFF)));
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
        Reach::Nothing => {
            let why = format!("in MULTI, pass '{}' in KEYS", shown(key));
            return Err(scope.noted(Refusal::lacking("eval", Some("on undeclared keys"), &why)));
        }
    }
    Ok(())
}

fn allowed(scope: &mut Scope<'_>, words: &[Bytes]) -> Outcome<&'static Spec> {
    let (name, arguments) =
        words.split_first().ok_or("ERR Please specify at least one argument for this call")?;
    let spec = table::find(name).ok_or_else(|| scope.noted(Refusal::of(name, arguments)))?;
    if !spec.takes(words.len()) {
        return Err("ERR Wrong number of args calling command from script".to_owned());
    }

    // A void run may take a branch that the real one never takes.
    if !scope.drafts.missing.is_empty() {
        scope.identity.mute();
    }
    let denied = |why: String| why.replacen("NOPERM", "ERR ACL failure in script:", 1);
    spec.authorize(&mut scope.identity, arguments).map_err(denied)?;
    if let Run::Pubsub(Verb::Publish(_)) = spec.run {
        let channel = pattern(&arguments[0])?; // a channel has the same limit
        let refusal = "NOPERM No permissions to access a channel";
        scope
            .identity
            .require(|user| user.has_channel(Kind::Channel, channel), refusal)
            .map_err(denied)?;
    }
    Ok(spec)
}
