//! Causal order: a node that shows a write also shows everything that its writer had seen, or
//! something newer.

use std::collections::BTreeMap;

use super::{SeenVersions, Version};

/// `seen` is what one node shows at one moment: for each key its version, and what the writer of
/// that version had seen.
pub fn causal_order(seen: &BTreeMap<u64, (Version, &SeenVersions)>) -> Result<(), String> {
    for (effect, (version, past)) in seen {
        for (cause, known) in *past {
            let shown = seen.get(cause).map(|(shown, _)| *shown);
            if shown < Some(*known) {
                return Err(format!(
                    "causal order: key {effect} shows {version:?}, whose writer had seen {known:?} \
                     of key {cause}, which shows {shown:?}"
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{OpKind, op};
    use super::*;

    #[test]
    fn an_effect_without_its_cause_is_found() {
        let version = |timestamp| op(0, OpKind::Read, 0, timestamp).version.unwrap();
        let (nothing, after) = (SeenVersions::new(), SeenVersions::from([(1, version(5))]));
        let mut seen = BTreeMap::from([(1, (version(6), &nothing)), (2, (version(7), &after))]);
        assert_eq!(causal_order(&seen), Ok(()), "the cause was replaced by a later one");
        seen.insert(1, (version(4), &nothing));
        assert!(causal_order(&seen).unwrap_err().starts_with("causal order: key 2"));
        seen.remove(&1);
        assert!(causal_order(&seen).is_err(), "the cause is not there at all");
    }
}
