//! The replies of the commands for sorted sets.

use std::collections::BTreeMap;

use tidings_store::Bytes;
use tidings_store::transaction::Yield;

use super::arguments::ScanOptions;
use super::errors::Outcome;
use super::reading::{self, Part, Sample};
use super::replies::Replies;

pub(super) enum Ranking {
    Names,
    /// Names with scores. RESP3 has an array for each pair.
    Pairs,
    Flat,
    Score,
    Scores(Vec<Bytes>),
    Rank,
    RankWithScore,
    /// With the options, which are checked only if the key exists.
    Scan(Vec<Bytes>),
    Sample(Sample),
}

impl Ranking {
    /// The members of the reply, with their scores if it has them.
    pub(super) fn parts<'a>(&self, done: &'a Yield) -> Vec<Part<'a>> {
        let pairs = done.items.as_chunks().0.iter();
        let parts = pairs.map(|[name, score]| (name, Some(score))).collect();
        if let Ranking::Sample(sample) = self { sample.draw(parts) } else { parts }
    }

    pub(super) fn write(&self, parts: Vec<Part<'_>>, rank: i64, replies: &mut Replies) -> Outcome {
        let first = parts.first().and_then(|(_, score)| *score);
        match self {
            Ranking::Names => replies.list(parts.iter().map(|(name, _)| *name)),
            Ranking::Sample(sample) if first.is_none() => sample.write(&parts, replies),
            Ranking::Pairs | Ranking::Sample(_) if replies.is_resp3 => {
                replies.array(parts.len());
                parts.chunks(1).for_each(|pair| write_flat(pair, replies));
            }
            Ranking::Pairs | Ranking::Sample(_) | Ranking::Flat => write_flat(&parts, replies),
            Ranking::Rank if first.is_some() => replies.integer(rank),
            Ranking::Rank | Ranking::Score => write_score(first, replies),
            Ranking::RankWithScore if first.is_none() => replies.no_array(),
            Ranking::RankWithScore => {
                replies.array(2);
                replies.integer(rank);
                write_score(first, replies);
            }
            Ranking::Scores(names) => {
                let scores = BTreeMap::from_iter(parts);
                replies.array(names.len());
                names
                    .iter()
                    .for_each(|name| write_score(scores.get(name).copied().flatten(), replies));
            }
            Ranking::Scan(options) => {
                let options = ScanOptions::read(first.map_or(&[], |_| options), Some("noscores"))?;
                reading::scan(parts, &options, 0, replies);
            }
        }
        Ok(())
    }
}

fn write_flat(parts: &[Part<'_>], replies: &mut Replies) {
    replies.array(2 * parts.len());
    for (name, score) in parts {
        replies.bulk(name);
        write_score(*score, replies);
    }
}

fn write_score(score: Option<&Bytes>, replies: &mut Replies) {
    match score {
        Some(text) => replies.number(b',', text),
        None => replies.optional(score),
    }
}
