//! Finds the members that check tokens less strictly than their cluster.

use tidings::acl::Announced;

use super::rows;
use super::words::listed;
use crate::api::verdict::{Level, Problem};
use crate::config::access::{DefaultPolicy, Recheck};
use crate::config::stance::Stance;

/// The names of live members, by what they lack.
#[derive(Default)]
pub struct Gaps {
    /// They allow by default, while another member denies.
    pub(super) allowing: Vec<String>,
    /// Voters, spares and stores without rechecks, while `rechecking` uses them.
    pub(super) unchecked: Vec<String>,
    /// The others that send no tokens, while a voter or a store requires them.
    pub(super) tokenless: Vec<String>,
    /// A member with the strictest `acl_recheck`, unless that is off.
    pub(super) rechecking: Option<(String, Recheck)>,
}

impl Gaps {
    /// Programs announce nothing. That counts against them only if they keep
    /// data in a cluster with rechecks, because they then do serve everybody.
    pub fn among<'a, I: Iterator<Item = Announced<'a>>>(members: impl Fn() -> I) -> Gaps {
        let applied = |tag| match Stance::read(tag)? {
            Stance::Follows(default) => Some(Stance::Applies(default, Recheck::Off)),
            other => Some(other),
        };
        let stances = || members().map(|it| (it, it.tag.and_then(applied)));
        let (mut some_deny, mut some_refuse, mut strictest) = (false, false, (Recheck::Off, ""));
        for (member, stance) in stances() {
            if let Some(Stance::Applies(default, recheck)) = stance {
                some_deny |= default == DefaultPolicy::Deny;
                some_refuse |= member.keeps_data && recheck == Recheck::Require;
                strictest = strictest.max((recheck, member.name));
            }
        }
        let rechecking = (strictest.0 != Recheck::Off).then(|| (strictest.1.into(), strictest.0));
        let mut gaps = Gaps { rechecking, ..Gaps::default() };
        for (Announced { name, keeps_data, .. }, stance) in stances() {
            let checks = stance == Some(Stance::Applies(DefaultPolicy::Deny, Recheck::Require));
            let allows = matches!(stance, Some(Stance::Applies(DefaultPolicy::Allow, _)));
            let sends_none = matches!(stance, Some(Stance::Applies(_, Recheck::Off)));
            let add =
                |names: &mut Vec<String>, is_so: bool| names.extend(is_so.then(|| name.into()));
            add(&mut gaps.allowing, some_deny && allows);
            add(&mut gaps.unchecked, gaps.rechecking.is_some() && keeps_data && !checks);
            add(&mut gaps.tokenless, some_refuse && !keeps_data && sends_none);
        }
        for names in [&mut gaps.allowing, &mut gaps.unchecked, &mut gaps.tokenless] {
            names.sort();
        }
        gaps
    }

    pub fn is_empty(&self) -> bool {
        let lists = [&self.allowing, &self.unchecked, &self.tokenless];
        lists.iter().all(|names| names.is_empty())
    }
}

pub(super) fn problems(gaps: &Gaps) -> [Option<Problem>; 3] {
    let at = |names: &[String]| (!names.is_empty()).then(|| listed(names));
    let allowing = at(&gaps.allowing).map(|names| {
        let what = format!("other agents deny by default, but the default is `allow` at {names}");
        rows::ACL_DEFAULTS_DIFFER.problem(&what)
    });
    let unchecked = at(&gaps.unchecked).zip(gaps.rechecking.as_ref()).map(|(names, (by, mode))| {
        let what =
            format!("`acl_recheck` is on at {by}, but tokens are not checked again at {names}");
        // While agents only send, nobody has been promised the protection yet.
        let level = if *mode == Recheck::Require { Level::Critical } else { Level::Warning };
        rows::ACL_RECHECK_MISSING.problem(&what).at(level)
    });
    let tokenless = at(&gaps.tokenless).map(|names| {
        let what = format!("voters or replicas require tokens, but none are sent by {names}");
        rows::ACL_TOKENS_NOT_SENT.problem(&what)
    });
    [unchecked, tokenless, allowing]
}
