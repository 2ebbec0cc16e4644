//! The two rounds of which requests for one key consist: reading it, and writing its record.

use tidings_proto::wire::record::Bytes;

use super::quorum::{Gathered, Round};
use super::{Request, Stop};
use crate::io::{Copies, Entry};
use crate::message::{Answer, Question, Trust};
use crate::record::{Encoded, Intent, Stamp};
use crate::ring::Member;

/// What the owners have.
pub(super) struct Reading {
    key: Bytes,
    /// The first record that has arrived. Owners that have the same do not send it.
    first: Option<Encoded>,
    /// All records, merged.
    pub(super) record: Option<Encoded>,
    has_gap: bool,
    has_difference: bool,
    /// The time by which lifetimes have ended. See `Request::time_of_read`.
    pub(super) wall_ms: u64,
    /// The fastest of their clocks.
    pub(super) fastest_ms: u64,
    /// In the order of their answers.
    pub(super) answered: Vec<Member>,
    pub(super) copies: Copies,
    pub(super) is_blind: bool,
}

struct Writing<'a> {
    key: &'a Bytes,
    record: &'a Encoded,
    is_repair: bool,
    intent: &'a Intent,
    newest: Stamp,
}

impl Request<'_> {
    pub(super) async fn read(&self, key: &Bytes) -> Result<Reading, Stop> {
        let mut reading = Reading {
            key: key.clone(),
            first: None,
            record: None,
            has_gap: false,
            has_difference: false,
            wall_ms: u64::MAX,
            fastest_ms: 0,
            answered: Vec::new(),
            copies: Copies::default(),
            is_blind: false,
        };
        Gathered { copies: reading.copies, is_blind: reading.is_blind, .. } =
            self.gather(&mut reading).await?;
        reading.wall_ms = self.time_of_read(reading.wall_ms, reading.copies);
        Ok(reading)
    }

    /// Also returns the latest timestamp that these owners had before.
    pub(super) async fn write(
        &self,
        key: &Bytes,
        record: &Encoded,
        intent: &Intent,
    ) -> Result<(Gathered, Stamp), Stop> {
        let is_repair = !self.has_written;
        let mut writing = Writing { key, record, is_repair, intent, newest: Stamp::default() };
        Ok((self.gather(&mut writing).await?, writing.newest))
    }
}

impl Reading {
    pub(super) fn entry(&self) -> Option<Entry> {
        Entry::of(self.record.as_ref()?, self.wall_ms)
    }

    /// That of a write which builds on this reading.
    pub(super) fn intent(&self) -> Intent {
        let base = self.record.as_ref().map_or(Stamp::default(), |record| record.newest());
        Intent { is_blind: self.is_blind, base: Some(base), ..Intent::default() }
    }

    pub(super) fn is_unanimous(&self) -> bool {
        !(self.has_difference || self.has_gap && self.record.is_some())
    }

    pub(super) fn newest_time(&self) -> u64 {
        self.record.as_ref().map_or(0, |record| record.newest().time)
    }
}

impl Round for Reading {
    const WRITES: bool = false;

    fn question(&self, request: &Request<'_>) -> Question {
        Question::Read {
            key: self.key.clone(),
            known: self.first.as_ref().map(|it| it.digest(&self.key)),
            wants_shadow: false,
            is_weak: request.reads_weakly(),
        }
    }

    fn take(&mut self, from: &Member, answer: Answer) -> Option<Trust> {
        let Answer::Record { record, is_known, trust, wall_ms, .. } = answer else { return None };
        self.wall_ms = self.wall_ms.min(wall_ms);
        self.fastest_ms = self.fastest_ms.max(wall_ms);
        self.answered.push(from.clone());
        self.has_gap |= record.is_none() && !is_known;
        if let Some(record) = record {
            self.has_difference |= *self.first.get_or_insert_with(|| record.clone()) != record;
            self.record =
                Some(self.record.as_ref().map_or_else(|| record.clone(), |it| it.joined(&record)));
        }
        Some(trust)
    }
}

impl Round for Writing<'_> {
    const WRITES: bool = true;

    fn question(&self, _: &Request<'_>) -> Question {
        Question::Write {
            key: self.key.clone(),
            record: self.record.clone(),
            is_repair: self.is_repair,
            intent: self.intent.clone().into(),
        }
    }

    fn take(&mut self, _: &Member, answer: Answer) -> Option<Trust> {
        let Answer::Held { newest, trust } = answer else { return None };
        self.newest = self.newest.max(newest);
        Some(trust)
    }
}
