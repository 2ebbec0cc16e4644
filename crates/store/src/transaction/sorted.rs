//! What actions do to a sorted set.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidings_proto::wire::record::{Bytes, record, variants};

use super::Yield;
use super::members::Members;
use crate::limits::VALUE_BYTES_MAX;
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

/// What an action has done to the members.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Effect {
    None,
    Changed,
}

impl Scoring {
    /// After an error, nothing has changed.
    pub(super) fn apply(&self, set: &mut Members) -> Result<(Yield, Effect), EditError> {
        let mut scores = BTreeMap::new();
        let mut bytes = set.bytes();
        let mut done = Yield::default();
        let mut has_changed = false;

        for (given, name) in &self.members {
            let [_stored, latest] = scores.entry(name).or_insert_with(|| [set.score_of(name); 2]);
            let Some(new) = self.next_score(*latest, *given)? else { continue };
            let old = latest.replace(new);
            bytes += if old.is_none() { SortedSet::bytes_of_member(name) } else { 0 };
            has_changed |= old != Some(new);

            match self.mode {
                Mode::CountNew => done.number += i64::from(old.is_none()),
                Mode::CountChanged => done.number += i64::from(old != Some(new)),
                Mode::Increment => done.items.extend(items((new, name))),
            }
        }

        if !has_changed {
            return Ok((done, Effect::None));
        } else if bytes > VALUE_BYTES_MAX {
            return Err(EditError::TooLong);
        }

        for (name, [stored, latest]) in scores {
            if let Some(score) = stored {
                set.remove(set.rank_after(|member| member < (score, name)));
            }
            if let Some(score) = latest {
                set.insert(score, name);
            }
        }
        Ok((done, Effect::Changed))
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

    pub(super) fn apply(&self, set: &mut Members) -> (Yield, Effect) {
        let count = set.count();
        let ranks = match &self.among {
            Among::Ranks { first, last } => {
                let place = |rank: i64| if rank < 0 { rank + count as i64 } else { rank };
                let [start, end] = [place(*first), place(*last).saturating_add(1)]
                    .map(|rank| rank.clamp(0, count as i64) as usize);
                match self.direction {
                    Direction::Rising => start..end,
                    Direction::Falling => count - end..count - start,
                }
            }
            Among::Scores(places) => {
                let rank = |edge| set.rank_after(|(score, _)| score.place() < edge);
                rank(places.start)..rank(places.end)
            }
            Among::Names { from, before } if self.walks(set) => {
                let fits =
                    |name: &[u8]| *name >= **from && before.as_deref().is_none_or(|end| name < end);
                let found = set.all().enumerate().filter(|(_, (_, name))| fits(name));
                return self.apply_at(Vec::from_iter(found.map(|(rank, _)| rank)), set);
            }
            Among::Names { from, before } => {
                let rank = |edge: &[u8]| set.rank_after(|(_, name)| name < edge);
                rank(from)..before.as_deref().map_or(count, rank)
            }
            Among::Listed(names) => {
                let found = names.iter().filter_map(|name| {
                    let score = set.score_of(name)?;
                    Some(set.rank_after(|member| member < (score, name)))
                });
                return self.apply_at(BTreeSet::from_iter(found), set);
            }
        };
        self.apply_at(ranks, set)
    }

    /// Whether it has to look at every member.
    pub(super) fn walks(&self, set: &Members) -> bool {
        matches!(self.among, Among::Names { .. }) && !set.has_equal_scores()
    }

    /// The ranks rise, and count from the lowest score in either direction.
    fn apply_at(
        &self,
        ranks: impl IntoIterator<Item = usize, IntoIter: DoubleEndedIterator + ExactSizeIterator>,
        set: &mut Members,
    ) -> (Yield, Effect) {
        let ranks = ranks.into_iter();
        let count = ranks.len().min(self.page.end).saturating_sub(self.page.start);
        let mut done = Yield { number: count as i64, ..Yield::default() };
        if self.then == Then::Count || count == 0 {
            return (done, Effect::None);
        }

        let mut page = match self.direction {
            Direction::Rising => Vec::from_iter(ranks.skip(self.page.start).take(count)),
            Direction::Falling => Vec::from_iter(ranks.rev().skip(self.page.start).take(count)),
        };
        if matches!(self.then, Then::Show | Then::Pop) {
            done.items = page.iter().flat_map(|&rank| items(set.at(rank))).collect();
            done.number = match self.direction {
                Direction::Rising => page[0],
                Direction::Falling => set.count() - 1 - page[0],
            } as i64;
        }
        if !self.removes() {
            return (done, Effect::None);
        }

        // A removal changes the ranks above it.
        page.sort_unstable();
        page.into_iter().rev().for_each(|rank| set.remove(rank));
        (done, Effect::Changed)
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
