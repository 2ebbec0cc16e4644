//! Compares a draft that keeps its sorted set decoded with a plain list.

use std::collections::BTreeMap;

use tidings_proto::base::rng::Rng;
use tidings_store::Bytes;
use tidings_store::record::{Score, SortedSet, Value};
use tidings_store::transaction::sorted::{Among, Direction, Mode, Picking, Scoring, Then};
use tidings_store::transaction::{Action, Draft, Yield};
use tidings_sweep::{seeds, sized};

use crate::bytes;

type Model = BTreeMap<Bytes, Score>;

#[test]
fn many_actions_on_one_draft_do_what_they_would_do_to_a_list() {
    for seed in seeds(sized(6, 30, 3000)) {
        let rng = &mut Rng::from_u64(seed);
        let scores = [1, 20][seed as usize % 2];
        let width = [2, 30, 400][seed as usize % 3];
        let mut model = Model::new();
        let mut draft = Draft::of(None, 0);

        for step in 0..400 {
            let members = (0..rng.index(width)).map(|_| (score(rng, scores), name(rng)));
            let members = Vec::from_iter(members);
            let before = model.len();
            model.extend(members.iter().map(|(score, name)| (name.clone(), *score)));
            let scoring = Scoring { members, only: Vec::new(), mode: Mode::CountNew };
            let added = draft.apply(&Action::Score(scoring), 0).unwrap().number;
            assert_eq!(added as usize, model.len() - before, "seed {seed}");

            let picking = any_picking(rng, model.len());
            let done = draft.apply(&Action::Pick(picking.clone().into()), 0);
            assert_eq!(done, Ok(pick(&mut model, &picking)), "seed {seed}: {picking:?}");

            if step % 10 == 0 {
                let set = SortedSet::of(model.iter().map(|(name, score)| (*score, &name[..])));
                let expected = (!model.is_empty()).then_some(Value::Sorted(set));
                assert_eq!(draft.entry().map(|entry| entry.value), expected, "seed {seed}");
            }
            if step % 100 == 0 {
                draft = Draft::of(draft.entry().as_ref(), 0);
            }
        }
    }
}

fn score(rng: &mut Rng, scores: usize) -> Score {
    Score::new(rng.index(scores) as f64).unwrap()
}

fn name(rng: &mut Rng) -> Bytes {
    bytes(&rng.index(2000).to_string())
}

fn any_picking(rng: &mut Rng, count: usize) -> Picking {
    let rank = |rng: &mut Rng| rng.index(2 * count + 5) as i64 - count as i64 - 2;
    let among = match rng.index(9) {
        0 => Among::Ranks { first: i64::MIN, last: i64::MAX },
        1 | 2 => Among::Ranks { first: rank(rng), last: rank(rng) },
        3 | 4 => Among::Scores(score(rng, 10).place()..score(rng, 20).place()),
        5 | 6 => Among::Names { from: name(rng), before: (rng.index(3) > 0).then(|| name(rng)) },
        _ => Among::Listed((0..20).map(|_| name(rng)).collect()),
    };
    Picking {
        among,
        direction: [Direction::Rising, Direction::Falling][rng.index(2)],
        page: if rng.index(3) == 0 { 0..usize::MAX } else { rng.index(5)..rng.index(20) },
        then: [Then::Count, Then::Remove, Then::Show, Then::Pop][rng.index(4)],
    }
}

fn pick(model: &mut Model, Picking { among, direction, page, then }: &Picking) -> Yield {
    let mut list = Vec::from_iter(model.iter().map(|(name, score)| (*score, name.clone())));
    list.sort();
    if *direction == Direction::Falling {
        list.reverse();
    }

    let place = |rank: i64| if rank < 0 { rank + list.len() as i64 } else { rank };
    let found = (0..).zip(&list).filter(|(rank, (score, name))| match among {
        Among::Ranks { first, last } => (place(*first)..=place(*last)).contains(rank),
        Among::Scores(places) => places.contains(&score.place()),
        Among::Names { from, before } => name >= from && before.iter().all(|end| name < end),
        Among::Listed(names) => names.contains(name),
    });
    let found: Vec<(i64, _)> = found.take(page.end).skip(page.start).collect();

    let mut done = Yield { number: found.len() as i64, ..Yield::default() };
    for (_, (score, name)) in &found {
        if matches!(then, Then::Show | Then::Pop) {
            done.number = found[0].0;
            done.items.extend([name.clone(), bytes(&score.to_string())]);
        }
        if matches!(then, Then::Remove | Then::Pop) {
            model.remove(name);
        }
    }
    done
}
