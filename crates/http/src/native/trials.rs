//! What must hold for any JSON body of Tidings' own API. The fuzz target `native_bodies` and the
//! tests call this. Snapshots, exports and backups have targets of their own.

use axum::http::StatusCode;
use serde_json::{Value, json};
use tidings::flags::{FlagChange, Share, ValueType};
use tidings::kv::{Policy, Values};
use tidings::merge::{Kind, Operation};
use tidings_server::api::flags::SetRequest;
use tidings_settings::duration;

use super::{aggregate, flags, keyspace, ofrep, tags};
use crate::server::ApiError;
use crate::server::message::value;

type Trial = fn(&[u8]) -> Result<(), ApiError>;

const TRIALS: &[(&str, Trial)] = &[
    ("tags", tag_changes),
    ("keyspace", declaration),
    ("aggregate", contribution),
    ("flag", flag),
    ("stage", stage),
    ("alarm", alarm),
    ("operation", operation),
    ("init", voters::<tidings_server::api::consensus::Init>),
    ("voters", voters::<tidings_server::api::consensus::Voters>),
    ("patch", patch),
];

/// Gives the body to each reader, and returns the names of those that accept it. Panics on a fault.
pub fn run(body: &[u8]) -> Vec<&'static str> {
    // An evaluation takes nearly any object, so it is not among the names.
    assert!(ofrep::check(body).err().is_none_or(|refusal| !refusal.error_details.is_empty()));
    let mut accepted = Vec::new();
    for (name, trial) in TRIALS {
        match trial(body) {
            Ok(()) => accepted.push(*name),
            // Clients repeat a request after a fault of the server.
            Err(error) => assert_eq!(error.status, StatusCode::BAD_REQUEST, "{}", error.text),
        }
    }
    accepted
}

fn tag_changes(body: &[u8]) -> Result<(), ApiError> {
    let (set, unset) = tags::parse(body)?;
    assert!(set.iter().all(|(key, _)| !unset.contains(key)));
    let changes = set.into_iter().map(|(key, value)| (key, json!(value)));
    let changes = changes.chain(unset.into_iter().map(|key| (key, Value::Null)));
    assert_eq!(Some(Value::Object(changes.collect())), serde_json::from_slice(body).ok());
    Ok(())
}

/// Other nodes read the same policy, and keys expire if that was asked for.
fn declaration(body: &[u8]) -> Result<(), ApiError> {
    let declaration = keyspace::parse(body)?;
    let lifetime = declaration.lifetime.as_deref().and_then(duration::parse);
    let policy = keyspace::applied(declaration, Policy::default())?;
    assert_eq!(Policy::read(&policy.to_string()), Some(policy));
    assert_eq!(policy.lifetime_ms.is_some(), lifetime.is_some_and(|time| !time.is_zero()));
    assert!(policy.lifetime_ms.is_none() || !matches!(policy.values, Values::Merging(_)));
    Ok(())
}

fn contribution(body: &[u8]) -> Result<(), ApiError> {
    assert!(aggregate::parse(body)?.value.is_finite());
    Ok(())
}

/// A value fits the type that the agent chooses for it. The core checks all types but JSON.
fn flag(body: &[u8]) -> Result<(), ApiError> {
    let FlagChange::Set { kind, value } = flags::parse_set(body, None)? else { panic!("no Set") };
    let asked: SetRequest = serde_json::from_slice(body).expect("the body was accepted");
    assert!(asked.r#type.is_some() || kind.check(&value).is_ok(), "{kind:?}: {value}");
    assert!(kind != ValueType::Json || is_json(&value), "{value}");
    Ok(())
}

fn stage(body: &[u8]) -> Result<(), ApiError> {
    let change = flags::parse_stage(body, Some(ValueType::Json))?;
    let FlagChange::Stage { value, share } = change else { panic!("{change:?}") };
    assert!((1..=Share::ALL_POINTS).contains(&share.basis_points) && is_json(&value));
    Ok(())
}

fn alarm(body: &[u8]) -> Result<(), ApiError> {
    let change = flags::parse_alarm(body)?;
    let FlagChange::Stop { reason } = &change else { panic!("{change:?}") };
    assert_eq!(flags::parse_alarm(json!({ "reason": reason }).to_string().as_bytes())?, change);
    Ok(())
}

/// An operation that names a field changes only that field.
fn operation(body: &[u8]) -> Result<(), ApiError> {
    let asked = value::parse(body)?;
    let field = match value::operation(&asked, Some(Kind::Counter))? {
        (Kind::Map, Operation::Field { name, .. } | Operation::RemoveField { name, .. }) => {
            Some(name)
        }
        _ => None,
    };
    assert_eq!(field, asked.field.map(String::into_bytes));
    Ok(())
}

fn voters<T: serde::Serialize + serde::de::DeserializeOwned>(body: &[u8]) -> Result<(), ApiError> {
    let written = json!(super::consensus::parse::<T>(body)?);
    let again = super::consensus::parse::<T>(written.to_string().as_bytes());
    assert_eq!(again.ok().map(|it| json!(it)), Some(written));
    Ok(())
}

/// A PATCH never replaces or deletes its key, which a lifetime of zero would do too.
fn patch(body: &[u8]) -> Result<(), ApiError> {
    use tidings_store::io::{Lifetime, Operation};
    use tidings_store::record::Edit;

    match super::store::patch::parse(body)? {
        Operation::Edit(Edit::Insert(all) | Edit::Remove(all)) => assert!(!all.is_empty()),
        Operation::Expire(Lifetime::For { ms }) => assert!(ms > 0),
        Operation::Edit(_) | Operation::Expire(Lifetime::Unlimited) => {}
        other => panic!("{other:?}"),
    }
    Ok(())
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<Value>(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::mutations;

    #[test]
    fn whatever_mutation_of_the_corpus_is_accepted_means_what_it_says() {
        let accepted: Vec<_> =
            mutations::of("native_bodies", 5000).flat_map(|it| run(&it)).collect();
        for (name, _) in TRIALS {
            let count = accepted.iter().filter(|it| *it == name).count();
            assert!(count > 50, "{name}: {count}");
        }
    }
}
