//! Turns the commands on one sorted set into actions of the store. Each function gets the arguments
//! after the key, in a number that the table allows.

use std::collections::BTreeSet;
use std::ops::Range;

use tidings_store::Bytes;
use tidings_store::record::Score;
use tidings_store::transaction::Action;
use tidings_store::transaction::sorted::{
    Among, Direction, IfMember, Mode, Picking, Scoring, Then,
};

use super::arguments::{cursor, integer, keyword};
use super::errors::{Code, NOT_FLOAT, Outcome, SYNTAX, arity, plain};
use super::keys::Call;
use super::ranking::Ranking;
use super::reading::Sample;
use super::shape::Shape;

/// What the two ends of a range are.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum By {
    Rank,
    Score,
    Name,
}

const CONDITIONS: [(&str, IfMember); 4] = [
    ("nx", IfMember::Absent),
    ("xx", IfMember::Present),
    ("gt", IfMember::Rises),
    ("lt", IfMember::Falls),
];

pub(super) fn add(arguments: &[Bytes]) -> Call {
    let options =
        arguments.iter().map_while(|word| keyword(word, &["nx", "xx", "gt", "lt", "ch", "incr"]));
    let (pairs @ [_, ..], []) = arguments[options.clone().count()..].as_chunks() else {
        return Err(SYNTAX);
    };
    let options = BTreeSet::from_iter(options);

    if options.contains("nx") && options.contains("xx") {
        return Err(plain("XX and NX options at the same time are not compatible"));
    } else if ["nx", "gt", "lt"].iter().filter(|name| options.contains(*name)).count() > 1 {
        return Err(plain("GT, LT, and/or NX options at the same time are not compatible"));
    } else if options.contains("incr") && pairs.len() > 1 {
        return Err(plain("INCR option supports a single increment-element pair"));
    }

    let members = pairs.iter().map(|[score, name]| Some((Score::parse(score)?, name.clone())));
    let members = members.collect::<Option<_>>().ok_or(NOT_FLOAT)?;
    let only = CONDITIONS
        .iter()
        .filter(|(name, _)| options.contains(name))
        .map(|(_, only)| *only)
        .collect();
    let (mode, shape) = match (options.contains("incr"), options.contains("ch")) {
        (true, _) => (Mode::Increment, Shape::Sorted(Ranking::Score)),
        (false, true) => (Mode::CountChanged, Shape::Number),
        (false, false) => (Mode::CountNew, Shape::Number),
    };
    Ok((Action::Score(Scoring { members, only, mode }), shape))
}

pub(super) fn increment(arguments: &[Bytes]) -> Call {
    add(&[&[Bytes::from(*b"incr")], arguments].concat())
}

pub(super) fn count(among: Among) -> Call {
    Ok((Action::Pick(Picking::of(among, Then::Count).into()), Shape::Number))
}

pub(super) fn remove(among: Among) -> Call {
    Ok((Action::Pick(Picking::of(among, Then::Remove).into()), Shape::Number))
}

pub(super) fn score(name: &[Bytes]) -> Call {
    show(Among::Listed(name.to_vec()), Direction::Rising, Ranking::Score)
}

pub(super) fn scores(names: &[Bytes]) -> Call {
    show(Among::Listed(names.to_vec()), Direction::Rising, Ranking::Scores(names.to_vec()))
}

pub(super) fn rank(direction: Direction, arguments: &[Bytes]) -> Call {
    let ranking = match arguments {
        [_] => Ranking::Rank,
        [_, option] => {
            keyword(option, &["withscore"]).map(|_| Ranking::RankWithScore).ok_or(SYNTAX)?
        }
        _ => return Err(arity(if direction == Direction::Rising { "zrank" } else { "zrevrank" })),
    };
    show(Among::Listed(arguments[..1].to_vec()), direction, ranking)
}

pub(super) fn pop(direction: Direction, arguments: &[Bytes]) -> Call {
    let (count, ranking) = match arguments {
        [] => (Some(1), Ranking::Flat),
        [count] => (integer(count).ok().and_then(|count| count.try_into().ok()), Ranking::Pairs),
        _ => return Err(SYNTAX),
    };

    let page = 0..count.ok_or(plain("value is out of range, must be positive"))?;
    let picking = Picking { among: Among::ALL, direction, page, then: Then::Pop };
    Ok((Action::Pick(picking.into()), Shape::Sorted(ranking)))
}

pub(super) fn scan(arguments: &[Bytes]) -> Call {
    cursor(&arguments[0])?;
    show(Among::ALL, Direction::Rising, Ranking::Scan(arguments[1..].to_vec()))
}

pub(super) fn sample(arguments: &[Bytes]) -> Call {
    show(
        Among::ALL,
        Direction::Rising,
        Ranking::Sample(Sample::read(Some("withscores"), arguments)?),
    )
}

/// `form` is `None` for `ZRANGE`, which has options for both.
pub(super) fn range(form: Option<(By, Direction)>, arguments: &[Bytes]) -> Call {
    let (mut by, mut direction) = form.unzip();
    let mut ranking = Ranking::Names;
    let mut limit = [0, -1];

    let mut options = arguments[2..].iter();
    while let Some(option) = options.next() {
        match keyword(option, &["withscores", "limit", "rev", "byscore", "bylex"]) {
            Some("withscores") => ranking = Ranking::Pairs,
            Some("limit") => {
                let (offset, count) = options.next().zip(options.next()).ok_or(SYNTAX)?;
                limit = [integer(offset)?, integer(count)?];
            }
            Some("rev") if direction.is_none() => direction = Some(Direction::Falling),
            Some("byscore") if by.is_none() => by = Some(By::Score),
            Some("bylex") if by.is_none() => by = Some(By::Name),
            _ => return Err(SYNTAX),
        }
    }

    let by = by.unwrap_or(By::Rank);
    let page = by.page(limit)?;
    if by == By::Name && matches!(ranking, Ranking::Pairs) {
        return Err(plain("syntax error, WITHSCORES not supported in combination with BYLEX"));
    }

    let direction = direction.unwrap_or(Direction::Rising);
    let mut ends = arguments[..2].to_vec();
    if direction == Direction::Falling && by != By::Rank {
        ends.reverse();
    }
    let picking = Picking { among: by.between(&ends)?, direction, page, then: Then::Show };
    Ok((Action::Pick(picking.into()), Shape::Sorted(ranking)))
}

impl By {
    /// `ends` begins with the lower and the upper end.
    pub(super) fn between(self, ends: &[Bytes]) -> Outcome<Among> {
        Ok(match self {
            By::Rank => Among::Ranks { first: integer(&ends[0])?, last: integer(&ends[1])? },
            By::Score => Among::Scores(score_edges(&ends[0])?.start..score_edges(&ends[1])?.end),
            By::Name => match (name_edges(&ends[0])?, name_edges(&ends[1])?) {
                (None, _) => Among::Listed(Vec::new()),
                (Some(lower), upper) => {
                    Among::Names { from: lower.start, before: upper.map(|edges| edges.end) }
                }
            },
        })
    }

    fn page(self, [offset, count]: [i64; 2]) -> Outcome<Range<usize>> {
        const MISPLACED: &str =
            "LIMIT is only supported in combination with either BYSCORE or BYLEX";
        if self == By::Rank {
            return if count == -1 {
                Ok(0..usize::MAX)
            } else {
                Err(Code::Err.because(format!("syntax error, {MISPLACED}")))
            };
        }

        let [offset, count] =
            [offset, count].map(|number| usize::try_from(number).unwrap_or(usize::MAX));
        Ok(offset..offset.saturating_add(count))
    }
}

fn show(among: Among, direction: Direction, ranking: Ranking) -> Call {
    let picking = Picking { direction, ..Picking::of(among, Then::Show) };
    Ok((Action::Pick(picking.into()), Shape::Sorted(ranking)))
}

/// Where a range begins that has this as its lower end, and where one ends that has it as its upper end.
fn score_edges(end: &[u8]) -> Outcome<Range<u64>> {
    let excluded = end.strip_prefix(b"(");
    let place =
        Score::parse(excluded.unwrap_or(end)).ok_or(plain("min or max is not a float"))?.place();
    Ok(if excluded.is_some() { place + 1..place } else { place..place + 1 })
}

/// The same for a name. `None` is after all names.
fn name_edges(end: &[u8]) -> Outcome<Option<Range<Bytes>>> {
    let after = |name: &[u8]| Bytes::from([name, b"\0"].concat());
    match end {
        b"+" => Ok(None),
        b"-" => Ok(Some(Range::default())),
        [b'[', name @ ..] => Ok(Some(name.into()..after(name))),
        [b'(', name @ ..] => Ok(Some(after(name)..name.into())),
        _ => Err(plain("min or max not valid string range item")),
    }
}
