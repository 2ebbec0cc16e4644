//! A sorted set while actions run on it. A change costs about the same in a set of any size.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::OnceLock;

use tidings_proto::wire::record::Bytes;

use crate::record::{Score, SortedSet};

#[derive(Clone, Debug)]
pub(super) struct Members {
    /// All names that it has had, so that decoding allocates nothing for each member.
    names: Vec<u8>,
    /// In the order of the set. None is empty. A tree of the standard library would know no ranks.
    chunks: Vec<Vec<Member>>,
    lookup: Lookup,
    count: usize,
    /// The length of the encoding.
    bytes: usize,
    /// Each change empties it.
    encoded: OnceLock<SortedSet>,
}

#[derive(Clone, Debug)]
struct Member {
    score: Score,
    name: Range<usize>,
}

/// How a name is found. An index would make a lone command several times as slow.
#[derive(Clone, Debug)]
enum Lookup {
    Search { times: usize },
    Index(BTreeMap<Bytes, Score>),
}

/// A chunk is divided when it has twice as many members.
const CHUNK: usize = 256;
/// So many searches take about as long as making the index.
const SEARCHES_MAX: usize = 64;

impl Members {
    pub(super) fn of(set: SortedSet) -> Members {
        let mut names = Vec::with_capacity(set.bytes());
        let mut chunks = Vec::<Vec<Member>>::new();
        for member in set.members().map(|member| Member::new(member, &mut names)) {
            match chunks.last_mut().filter(|last| last.len() < CHUNK) {
                Some(last) => last.push(member),
                None => chunks.push(vec![member]),
            }
        }
        Members {
            names,
            count: chunks.iter().map(Vec::len).sum(),
            chunks,
            lookup: Lookup::Search { times: 0 },
            bytes: set.bytes(),
            encoded: set.into(),
        }
    }

    pub(super) fn encoded(&self) -> SortedSet {
        self.encoded.get_or_init(|| SortedSet::of_ordered(self.all(), self.bytes)).clone()
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (Score, &[u8])> {
        self.chunks.iter().flatten().map(|member| self.shown(member))
    }

    pub(super) fn at(&self, rank: usize) -> (Score, &[u8]) {
        let (chunk, place) = self.locate(rank);
        self.shown(&self.chunks[chunk][place])
    }

    /// Only then is it in the order of the names.
    pub(super) fn has_equal_scores(&self) -> bool {
        self.count == 0 || self.at(0).0 == self.at(self.count - 1).0
    }

    /// The rank of the first member that is not before some point of the order.
    pub(super) fn rank_after(&self, is_before: impl Fn((Score, &[u8])) -> bool) -> usize {
        let (chunk, place) = self.search(is_before);
        self.chunks[..chunk].iter().map(Vec::len).sum::<usize>() + place
    }

    pub(super) fn score_of(&mut self, wanted: &[u8]) -> Option<Score> {
        if let Lookup::Search { times: SEARCHES_MAX } = self.lookup {
            let scores = self.all().map(|(score, name)| (name.into(), score));
            self.lookup = Lookup::Index(scores.collect());
        }

        match &mut self.lookup {
            Lookup::Index(scores) => scores.get(wanted).copied(),
            Lookup::Search { times } => {
                *times += 1;
                self.all().find(|(_, name)| *name == wanted).map(|(score, _)| score)
            }
        }
    }

    /// The caller has removed the member's earlier score.
    pub(super) fn insert(&mut self, score: Score, name: &Bytes) {
        let (chunk, place) = self.search(|member| member < (score, name));
        if self.chunks.is_empty() {
            self.chunks.push(Vec::new());
        }
        // A faulty node can write a name twice, and no owner would read two equal members.
        if self.chunks[chunk].get(place).is_some_and(|next| self.shown(next) == (score, name)) {
            return;
        }

        self.chunks[chunk].insert(place, Member::new((score, name), &mut self.names));
        if self.chunks[chunk].len() == 2 * CHUNK {
            let upper = self.chunks[chunk].split_off(CHUNK);
            self.chunks.insert(chunk + 1, upper);
        }

        if let Lookup::Index(scores) = &mut self.lookup {
            scores.insert(name.clone(), score);
        }
        self.count += 1;
        self.bytes += SortedSet::bytes_of_member(name);
        self.encoded.take();
    }

    pub(super) fn remove(&mut self, rank: usize) {
        let (chunk, place) = self.locate(rank);
        let name = &self.names[self.chunks[chunk].remove(place).name];
        if self.chunks[chunk].is_empty() {
            self.chunks.remove(chunk);
        }

        if let Lookup::Index(scores) = &mut self.lookup {
            scores.remove(name);
        }
        self.count -= 1;
        self.bytes -= SortedSet::bytes_of_member(name);
        self.encoded.take();
    }

    /// These two return a chunk, and a place in it.
    fn search(&self, is_before: impl Fn((Score, &[u8])) -> bool) -> (usize, usize) {
        let Some((_, earlier)) = self.chunks.split_last() else { return (0, 0) };
        let is_before = |member: &Member| is_before(self.shown(member));
        let chunk = earlier.partition_point(|members| members.last().is_some_and(is_before));
        (chunk, self.chunks[chunk].partition_point(is_before))
    }

    fn locate(&self, rank: usize) -> (usize, usize) {
        assert!(rank < self.count, "a member has this rank");
        let mut chunk = 0;
        let mut place = rank;

        while place >= self.chunks[chunk].len() {
            place -= self.chunks[chunk].len();
            chunk += 1;
        }
        (chunk, place)
    }

    fn shown(&self, member: &Member) -> (Score, &[u8]) {
        (member.score, &self.names[member.name.clone()])
    }
}

impl Member {
    fn new((score, name): (Score, &[u8]), names: &mut Vec<u8>) -> Member {
        names.extend_from_slice(name);
        Member { score, name: names.len() - name.len()..names.len() }
    }
}
