//! Turns the commands on one key into actions of the store. Each function gets the arguments
//! after the key, in a number that the table allows.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tidings_store::Bytes;
use tidings_store::io::{Lifetime, Operation};
use tidings_store::record::{Edit, Value};
use tidings_store::transaction::{Action, If, IfDeadline, float};

use super::arguments::{cursor, integer, keyword};
use super::errors::{Code, Failure, NOT_FLOAT, Outcome, SYNTAX, arity, plain, shown};
use super::reading::{Collection, Sample};
use super::shape::Shape;

pub(super) type Call = Outcome<(Action, Shape)>;

pub(super) fn read(shape: Shape) -> Call {
    Ok((shape.selection().map_or(Action::Get, Action::Select), shape))
}

pub(super) fn edit(edit: Edit) -> Call {
    Ok((Action::Edit(edit), Shape::Number))
}

pub(super) fn replacement(value: &Bytes, lifetime: Lifetime) -> Action {
    Operation::Set { value: Value::Bytes(value.clone()), lifetime }.into()
}

pub(super) fn set(arguments: &[Bytes]) -> Call {
    let (lifetime, only, gets) =
        options("set", &arguments[1..], &["keepttl", "nx", "xx", "ifeq", "get"])?;
    let shape = match only {
        _ if gets => Shape::String,
        If::Always => Shape::Ok,
        _ => Shape::Met,
    };
    let (value, lifetime) =
        (Value::Bytes(arguments[0].clone()), lifetime.unwrap_or(Lifetime::Unlimited));
    Ok((Action::Set { value, lifetime, only, gets }, shape))
}

/// `SETNX` and `GETSET`.
pub(super) fn set_if(value: &Bytes, only: If, shape: Shape) -> Call {
    let (value, gets) = (Value::Bytes(value.clone()), matches!(shape, Shape::String));
    Ok((Action::Set { value, lifetime: Lifetime::Unlimited, only, gets }, shape))
}

pub(super) fn delete_if(only: If, shape: Shape) -> Call {
    Ok((Action::Delete { only, gets: matches!(shape, Shape::String) }, shape))
}

/// `SETEX` and `PSETEX`.
pub(super) fn set_for(command: &str, unit: &str, arguments: &[Bytes]) -> Call {
    Ok((replacement(&arguments[1], lifetime(command, unit, &arguments[0])?), Shape::Ok))
}

pub(super) fn getex(arguments: &[Bytes]) -> Call {
    let expire = |lifetime| Action::Expire { lifetime, only: Vec::new(), gets: true };
    Ok((options("getex", arguments, &["persist"])?.0.map_or(Action::Get, expire), Shape::String))
}

pub(super) fn persist(_: &[Bytes]) -> Call {
    Ok((Operation::Expire(Lifetime::Unlimited).into(), Shape::Number))
}

/// `EXPIRE`, `PEXPIRE`, `EXPIREAT` and `PEXPIREAT`.
pub(super) fn expire(command: &str, unit_ms: i64, arguments: &[Bytes]) -> Call {
    let condition = |given: &Bytes| match keyword(given, &["nx", "xx", "gt", "lt"]) {
        Some("nx") => Ok(IfDeadline::Absent),
        Some("xx") => Ok(IfDeadline::Present),
        Some("gt") => Ok(IfDeadline::Rises),
        Some(_) => Ok(IfDeadline::Falls),
        None => Err(Code::Err.because(format!("Unsupported option {}", shown(given)))),
    };
    let mut only = arguments[1..].iter().map(condition).collect::<Outcome<Vec<_>>>()?;
    only.dedup();
    if only.contains(&IfDeadline::Absent) && only.len() > 1 {
        return Err(plain("NX and XX, GT or LT options at the same time are not compatible"));
    } else if only.contains(&IfDeadline::Rises) && only.contains(&IfDeadline::Falls) {
        return Err(plain("GT and LT options at the same time are not compatible"));
    }
    let lifetime = match integer(&arguments[0])?.checked_mul(unit_ms) {
        Some(..=0) => Lifetime::Until { wall_ms: 0 },
        Some(ms) if command.ends_with("at") => Lifetime::Until { wall_ms: ms.unsigned_abs() },
        Some(ms) if has_deadline(ms) => Lifetime::For { ms: ms.unsigned_abs() },
        _ => return Err(invalid_time(command)),
    };
    Ok((Action::Expire { lifetime, only, gets: false }, Shape::Number))
}

pub(super) fn setrange(arguments: &[Bytes]) -> Call {
    let offset = integer(&arguments[0])?.try_into().map_err(|_| plain("offset is out of range"))?;
    Ok((Action::SetRange { offset, bytes: arguments[1].clone() }, Shape::Number))
}

pub(super) fn hsetnx(arguments: &[Bytes]) -> Call {
    let (name, value) = (arguments[0].clone(), arguments[1].clone());
    Ok((Action::SetNewField { name, value }, Shape::Number))
}

pub(super) fn hincrby(arguments: &[Bytes]) -> Call {
    let (name, step) = (arguments[0].clone(), integer(&arguments[1])?);
    Ok((Action::AddToField { name, step }, Shape::FieldSum))
}

pub(super) fn hincrbyfloat(arguments: &[Bytes]) -> Call {
    let (name, step) = (arguments[0].clone(), arguments[1].clone());
    if float(&step).ok_or(NOT_FLOAT)?.is_infinite() {
        return Err(plain("value is NaN or Infinity"));
    }
    Ok((Action::AddFloatToField { name, step }, Shape::FieldFloat))
}

pub(super) fn spop(arguments: &[Bytes]) -> Call {
    let (count, shape) = match arguments {
        [] => (Some(1), Shape::Item),
        [count] => (integer(count).ok().and_then(|it| it.try_into().ok()), Shape::Items),
        _ => return Err(SYNTAX),
    };
    let count = count.ok_or(plain("value is out of range, must be positive"))?;
    Ok((Action::Pop { count, seed: fastrand::u64(..) }, shape))
}

pub(super) fn getrange(arguments: &[Bytes]) -> Call {
    read(Shape::Range(integer(&arguments[0])?, integer(&arguments[1])?))
}

pub(super) fn scan(of: Collection, arguments: &[Bytes]) -> Call {
    let from = cursor(&arguments[0])?.try_into().unwrap_or(usize::MAX);
    read(Shape::Scan(of, from, arguments[1..].to_vec()))
}

pub(super) fn sample(of: Collection, arguments: &[Bytes]) -> Call {
    read(Shape::Sample(
        of,
        Sample::read((of == Collection::Hash).then_some("withvalues"), arguments)?,
    ))
}

pub(super) fn decrby(arguments: &[Bytes]) -> Call {
    edit(Edit::Add(integer(&arguments[0])?.checked_neg().ok_or(plain("decrement would overflow"))?))
}

pub(super) fn hmset(arguments: &[Bytes]) -> Call {
    Ok((Action::Edit(assignment("hmset", arguments)?), Shape::Ok))
}

pub(super) fn assignment(command: &str, arguments: &[Bytes]) -> Outcome<Edit> {
    let (pairs, []) = arguments.as_chunks() else { return Err(arity(command)) };
    Ok(Edit::SetFields(pairs.iter().map(|[name, value]| (name.clone(), value.clone())).collect()))
}

/// The lifetime, the condition, and whether there is a `GET`. `own` are the options without a time.
/// An option may be repeated, but not combined with another of its kind.
fn options(
    command: &str,
    arguments: &[Bytes],
    own: &[&'static str],
) -> Outcome<(Option<Lifetime>, If, bool)> {
    let (mut arguments, mut timing, mut condition, mut get) = (arguments.iter(), None, None, None);
    while let Some(given) = arguments.next() {
        let unit = keyword(given, &["ex", "px", "exat", "pxat"]);
        let name = unit.or_else(|| keyword(given, own)).ok_or(SYNTAX)?;
        let value = (unit.is_some() || name == "ifeq").then(|| arguments.next().ok_or(SYNTAX));
        let kind = match name {
            "get" => &mut get,
            "nx" | "xx" | "ifeq" => &mut condition,
            _ => &mut timing,
        };
        let earlier = kind.replace((name, value.transpose()?));
        if earlier.is_some_and(|(earlier, _)| earlier != name || name == "ifeq") {
            return Err(SYNTAX);
        }
    }
    let lifetime = timing.map(|timing| match timing {
        (unit, Some(time)) => lifetime(command, unit, time),
        ("keepttl", _) => Ok(Lifetime::Unchanged),
        _ => Ok(Lifetime::Unlimited),
    });
    let only = condition.map_or(If::Always, |condition| match condition {
        (_, Some(expected)) => If::Equal(expected.clone()),
        ("nx", _) => If::Absent,
        _ => If::Present,
    });
    Ok((lifetime.transpose()?, only, get.is_some()))
}

/// `unit` is `ex`, `px`, `exat` or `pxat`.
fn lifetime(command: &str, unit: &str, time: &[u8]) -> Outcome<Lifetime> {
    let ms = integer(time)?.checked_mul(if unit.starts_with("ex") { 1000 } else { 1 });
    match ms {
        Some(ms @ 1..) if unit.ends_with("at") => {
            Ok(Lifetime::Until { wall_ms: ms.unsigned_abs() })
        }
        Some(ms @ 1..) if has_deadline(ms) => Ok(Lifetime::For { ms: ms.unsigned_abs() }),
        _ => Err(invalid_time(command)),
    }
}

/// Whether the time so long from now fits into 64 bits.
fn has_deadline(ms: i64) -> bool {
    ms.checked_add(now().as_millis() as i64).is_some()
}

pub(super) fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn invalid_time(command: &str) -> Failure {
    Code::Err.because(format!("invalid expire time in '{command}' command"))
}
