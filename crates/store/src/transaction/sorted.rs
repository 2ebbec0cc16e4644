//! What actions do to a sorted set.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidings_proto::wire::record::{Bytes, record, variants};

use super::Yield;
use crate::record::{EditError, Score, SortedSet};

#[derive(Clone, Debug, PartialEq)]
pub struct Scoring {
    pub members: Vec<(Score, Bytes)>,
    /// A member is left alone unless all of these hold.
    pub only: Vec<IfMember>,
    pub mode: Mode,
}

/// The last two hold for a new member too.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum IfMember {
    Absent,
    Present,
    Rises,
    Falls,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mode {
    CountNew,
    CountChanged,
    /// Adds to the scores, and yields each member with its sum.
    Increment,
}

/// Chooses members, and does something with them.
#[derive(Clone, Debug, PartialEq)]
pub struct Picking {
    pub among: Among,
    pub direction: Direction,
    /// Of those members, only the ones at these places.
    pub page: Range<usize>,
    pub then: Then,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Among {
    /// Both are included, and negative ones count from the end.
    Ranks {
        first: i64,
        last: i64,
    },
    /// See [`Score::place`].
    Scores(Range<u64>),
    Names {
        from: Bytes,
        before: Option<Bytes>,
    },
    Listed(Vec<Bytes>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Direction {
    Rising,
    Falling,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Then {
    /// These two yield how many they are.
    Count,
    Remove,
    /// These two yield the rank of the first, and as items each name and the text of its score.
    Show,
    Pop,
}

impl Scoring {
    /// Also returns the new set, if anything has changed.
    pub(super) fn apply(&self, set: &SortedSet) -> Result<(Yield, Option<SortedSet>), EditError> {
        let named = BTreeSet::from_iter(self.members.iter().map(|(_, name)| &name[..]));
        let (found, mut others): (Vec<_>, Vec<_>) =
            set.members().partition(|(_, name)| named.contains(name));
        let mut scores = BTreeMap::from_iter(found.into_iter().map(|(score, name)| (name, score)));

        let mut done = Yield::default();
        let mut has_changed = false;
        for (given, name) in &self.members {
            let old = scores.get(&name[..]).copied();
            let Some(new) = self.next_score(old, *given)? else { continue };
            scores.insert(name, new);
            has_changed |= old != Some(new);

            match self.mode {
                Mode::CountNew => done.number += i64::from(old.is_none()),
                Mode::CountChanged => done.number += i64::from(old != Some(new)),
                Mode::Increment => done.items.extend(items((new, name))),
            }
        }

        others.extend(scores.into_iter().map(|(name, score)| (score, name)));
        Ok((done, has_changed.then(|| SortedSet::of_distinct(others))))
    }

    pub(super) fn bytes(&self) -> usize {
        self.members.iter().map(|(_, name)| size_of::<Score>() + 1 + name.len()).sum()
    }

    fn next_score(&self, old: Option<Score>, given: Score) -> Result<Option<Score>, EditError> {
        let needs = |condition| self.only.iter().take(CONDITIONS).any(|other| *other == condition);
        let Some(old) = old else { return Ok((!needs(IfMember::Present)).then_some(given)) };
        if needs(IfMember::Absent) {
            return Ok(None);
        }

        let new = match self.mode {
            Mode::Increment => {
                Score::new(old.number() + given.number()).ok_or(EditError::NotFinite)?
            }
            Mode::CountNew | Mode::CountChanged => given,
        };
        let trends = [(IfMember::Rises, Ordering::Greater), (IfMember::Falls, Ordering::Less)];
        Ok(trends
            .iter()
            .all(|&(condition, order)| !needs(condition) || new.cmp(&old) == order)
            .then_some(new))
    }
}

impl Picking {
    pub fn of(among: Among, then: Then) -> Picking {
        Picking { among, direction: Direction::Rising, page: 0..usize::MAX, then }
    }

    pub(super) fn removes(&self) -> bool {
        matches!(self.then, Then::Remove | Then::Pop)
    }

    /// As [`Scoring::apply`].
    pub(super) fn apply(&self, set: &SortedSet) -> (Yield, Option<SortedSet>) {
        let mut members = Vec::from_iter(set.members());
        if self.direction == Direction::Falling {
            members.reverse();
        }

        let ranks = self.among.ranks(&members).into_iter();
        let ranks = Vec::from_iter(ranks.take(self.page.end).skip(self.page.start));
        let mut done = Yield { number: ranks.len() as i64, ..Yield::default() };
        if matches!(self.then, Then::Show | Then::Pop) {
            done.number = ranks.first().map_or(0, |&rank| rank as i64);
            done.items = ranks.iter().flat_map(|&rank| items(members[rank])).collect();
        }

        let kept = (0..members.len()).filter(|rank| ranks.binary_search(rank).is_err());
        let rest = || SortedSet::of_distinct(kept.map(|rank| members[rank]).collect());
        (done, (self.removes() && !ranks.is_empty()).then(rest))
    }
}

impl Among {
    pub const ALL: Among = Among::Ranks { first: 0, last: -1 };

    pub(super) fn bytes(&self) -> usize {
        match self {
            Among::Ranks { .. } | Among::Scores(_) => 0,
            Among::Names { from, before } => {
                from.len() + before.as_ref().map_or(0, |name| name.len())
            }
            Among::Listed(names) => names.iter().map(|name| name.len() + 1).sum(),
        }
    }

    fn ranks(&self, members: &[(Score, &[u8])]) -> Vec<usize> {
        let all = 0..members.len();
        match self {
            Among::Ranks { first, last } => {
                let place = |rank: i64| if rank < 0 { rank + members.len() as i64 } else { rank };
                all.filter(|&rank| (place(*first)..=place(*last)).contains(&(rank as i64)))
                    .collect()
            }
            Among::Scores(places) => {
                all.filter(|&rank| places.contains(&members[rank].0.place())).collect()
            }
            Among::Names { from, before } => {
                let fits =
                    |name: &[u8]| *name >= **from && before.as_deref().is_none_or(|end| name < end);
                all.filter(|&rank| fits(members[rank].1)).collect()
            }
            Among::Listed(names) => {
                let names = BTreeSet::from_iter(names.iter().map(|name| &name[..]));
                all.filter(|&rank| names.contains(members[rank].1)).collect()
            }
        }
    }
}

fn items((score, name): (Score, &[u8])) -> [Bytes; 2] {
    [name.into(), score.to_string().as_bytes().into()]
}

/// Only a faulty node names a condition twice, and a long list must cost no time.
const CONDITIONS: usize = 4;

record!(Scoring { members, only, mode });
record!(Picking { among, direction, page, then });
variants!(IfMember { 1 Absent, 2 Present, 3 Rises, 4 Falls });
variants!(Mode { 1 CountNew, 2 CountChanged, 3 Increment });
variants!(Among {
    1 Ranks { first, last },
    2 Scores(places),
    3 Names { from, before },
    4 Listed(names),
});
variants!(Direction { 1 Rising, 2 Falling });
variants!(Then { 1 Count, 2 Remove, 3 Show, 4 Pop });
