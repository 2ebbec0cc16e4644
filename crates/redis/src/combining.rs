//! Computes what `ZUNIONSTORE`, `ZINTERSTORE` and `ZDIFFSTORE` store.

use std::collections::BTreeMap;

use tidings_store::Bytes;
use tidings_store::record::{Score, SortedSet, Value};

use super::arguments::{counted_keys, integer, keyword};
use super::drafts::Scope;
use super::errors::{Outcome, SYNTAX, WRONG_TYPE, plain};
use super::shape::check_values;
use super::table::Combination;

type Aggregate = fn(f64, f64) -> f64;

/// `arguments` begins with the number of keys.
pub(super) fn combined(
    scope: &mut Scope<'_>,
    how: Combination,
    arguments: &[Bytes],
) -> Outcome<SortedSet> {
    integer(&arguments[0])?;
    let (keys, options) = counted_keys(arguments).map_err(|_| SYNTAX)?;

    let mut sources = Vec::new();
    let mut bytes = 0;
    for key in keys {
        let value = scope.whole(key)?.map(|entry| entry.value);
        bytes += value.as_ref().map_or(0, Value::bytes);
        check_values(bytes, &scope.server.budget)?;
        sources.push(scores_in(value)?);
    }

    let (weights, aggregate) = read_options(how, options, keys.len())?;
    for (source, weight) in sources.iter_mut().zip(weights) {
        source.values_mut().for_each(|score| *score = or_zero(*score * weight).number());
    }

    let mut all = sources.remove(0);
    for mut next in sources {
        if how != Combination::Union {
            all.retain(|name, _| next.contains_key(name) == (how == Combination::Intersection));
            next.retain(|name, _| all.contains_key(name));
        }
        for (name, score) in next {
            all.entry(name)
                .and_modify(|sum| *sum = or_zero(aggregate(*sum, score)).number())
                .or_insert(score);
        }
    }
    Ok(SortedSet::of(all.iter().map(|(name, score)| (or_zero(*score), &name[..]))))
}

fn scores_in(value: Option<Value>) -> Outcome<BTreeMap<Bytes, f64>> {
    match value {
        None => Ok(BTreeMap::new()),
        Some(Value::Set(names)) => Ok(names.into_iter().map(|name| (name, 1.0)).collect()),
        Some(Value::Sorted(set)) => {
            Ok(set.members().map(|(score, name)| (name.into(), score.number())).collect())
        }
        Some(_) => Err(WRONG_TYPE),
    }
}

fn read_options(
    how: Combination,
    mut options: &[Bytes],
    keys: usize,
) -> Outcome<(Vec<f64>, Aggregate)> {
    let mut weights = vec![1.0; keys];
    let mut aggregate: Aggregate = std::ops::Add::add;

    while let Some(option) = options.split_off_first() {
        let name =
            keyword(option, &["weights", "aggregate"]).filter(|_| how != Combination::Difference);
        if name.ok_or(SYNTAX)? == "weights" {
            let given = options.split_off(..keys).ok_or(SYNTAX)?.iter();
            let parsed: Option<_> =
                given.map(|text| Score::parse(text).map(Score::number)).collect();
            weights = parsed.ok_or(plain("weight value is not a float"))?;
            continue;
        }

        let kind = options.split_off_first().and_then(|word| keyword(word, &["sum", "min", "max"]));
        aggregate = match kind.ok_or(SYNTAX)? {
            "min" => f64::min,
            "max" => f64::max,
            _ => std::ops::Add::add,
        };
    }
    Ok((weights, aggregate))
}

fn or_zero(number: f64) -> Score {
    Score::new(number).unwrap_or(Score::ZERO)
}
