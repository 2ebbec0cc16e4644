//! What actions do to one key, in memory.
//!
//! Edits and deadlines change the record in place, as they do without an order. So a sloppy edit
//! that they have not seen still merges with their result.

use std::borrow::Cow;
use std::sync::Arc;

use tidings_proto::base::rng::Rng;
use tidings_proto::wire::record::Bytes;

use super::members::Members;
use super::sorted::{Effect, Picking};
use super::{Action, If, IfDeadline, Revision, Yield};
use crate::io::{Entry, Lifetime};
use crate::limits::{COLLECTION_BYTES_MAX, STRING_BYTES_MAX, VALUE_BYTES_MAX};
use crate::record::{
    Edit, EditError, Encoded, Intent, Pieces, Record, Selection, Shown, SortedSet, Stamp, Value,
    Writer, integer,
};

/// A key while actions run on it. The same actions on the same entry give the same results.
#[derive(Clone, Debug)]
pub struct Draft {
    read: Encoded,
    changed: Option<Arc<Record>>,
    /// Those of a sorted set, once an action has needed them. `changed` may then lack them.
    members: Option<Arc<Members>>,
    /// The bytes that the last action on them has gone through.
    walked: usize,
    /// `None` until an action has to leave a trace in the shadow of the key.
    intent: Option<Intent>,
    /// About the size of the record, with all its pieces.
    bytes: usize,
    /// Those with which `changed` was opened.
    pieces: Arc<Pieces>,
    is_tidied: bool,
    /// Whether a sorted set had no room for the members of an action.
    has_refused_members: bool,
    /// How many actions have changed something.
    writes: usize,
    moment: Moment,
    /// The next results are stamped above this time too.
    pub(crate) least_time: u64,
    /// The same, only for the tombstone of a delete.
    pub(crate) delete_time: u64,
}

/// How near a sorted set is to its limit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fullness {
    Large,
    Full,
}

/// What the owners have said when the keys of a batch were read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Moment {
    /// Tombstones up to this time may be gone at some owners.
    pub(crate) vouched: u64,
    /// A time that the clocks of a majority have reached.
    pub(crate) wall_ms: u64,
    pub(crate) is_blind: bool,
    /// See `Writer`.
    pub(crate) secret: u64,
}

/// What has to be written for a key.
#[derive(Default)]
pub(crate) struct Ending {
    pub(crate) record: Option<Encoded>,
    /// What that means for its shadow.
    pub(crate) intent: Option<Intent>,
    pub(crate) pieces: Vec<(usize, Record)>,
    /// Whether the pieces have taken over something that the record had.
    pub(crate) has_moved: bool,
}

/// Reads a number that may have a fraction or an exponent.
pub fn float(bytes: &[u8]) -> Option<f64> {
    str::from_utf8(bytes).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

impl Draft {
    /// A key that has this entry at this time. Its revisions mean nothing to the store.
    pub fn of(entry: Option<&Entry>, wall_ms: u64) -> Draft {
        let record = entry.map(|it| Record::holding(Stamp::default(), &it.value, it.deadline_ms));
        let seen_ms = entry.and_then(|it| it.deadline_ms?.checked_sub(it.left_ms?));
        let moment = Moment { wall_ms: seen_ms.unwrap_or(wall_ms), ..Moment::default() };
        Draft::new(record.map(Encoded::new), moment)
    }

    pub fn entry(&self) -> Option<Entry> {
        Entry::of(&self.whole(), self.moment.wall_ms)
    }

    /// Lifetimes count from `wall_ms`. After an error, nothing has changed.
    pub fn apply(&mut self, action: &Action, wall_ms: u64) -> Result<Yield, EditError> {
        if action.sizes()[0] > action.bytes_max() {
            return Err(EditError::TooLong);
        }
        let mut done = Yield::default();
        if let Action::Set { gets: true, .. }
        | Action::Delete { gets: true, .. }
        | Action::Expire { gets: true, .. } = action
        {
            done.entry = self.text()?.and_then(|_| self.entry());
        }
        done.number = match action {
            Action::Get | Action::Watch => return Ok(self.look(*action == Action::Get)),
            Action::Select(selection) => {
                let entry =
                    Entry::selected(&self.whole(), selection, &self.read, self.moment.wall_ms);
                return Ok(Yield { entry, ..self.look(false) });
            }
            Action::Score(scoring) => return self.on_members(|set| scoring.apply(set)),
            Action::Pick(picking) => return self.pick(picking),
            Action::Tidy { recounts } => self.tidy(*recounts)?.into(),
            Action::Set { only, .. } | Action::Delete { only, .. } if !self.holds(only)? => 0,
            Action::Set { value, lifetime, .. } => {
                let kept = self.deadline_ms().filter(|_| *lifetime == Lifetime::Unchanged);
                self.replace(Some(value), lifetime.deadline_ms(wall_ms).or(kept));
                1
            }
            Action::Delete { .. } => self.delete().into(),
            Action::Expire { lifetime, only, .. } => self.expire(*lifetime, only, wall_ms).into(),
            Action::Edit(edit) => self.edit(edit)?,
            Action::Append(bytes) => self.splice(None, bytes)?,
            Action::SetRange { offset, bytes } => self.splice(Some(*offset), bytes)?,
            Action::AddFloat(step) => {
                let sum = float_sum(self.text()?, step)?;
                self.replace(Some(&Value::Bytes(sum.clone())), self.deadline_ms());
                done.items.push(sum);
                0
            }
            Action::SetNewField { name, .. } if self.field(name)?.is_some() => 0,
            Action::SetNewField { name, value } => self.set_field(name, value)?,
            Action::AddToField { name, step } => {
                let old = self.field(name)?.map_or(Some(0), |it| integer(&it));
                let sum = old.ok_or(EditError::NotInteger)?.checked_add(*step);
                let sum = sum.ok_or(EditError::Overflow)?;
                self.set_field(name, sum.to_string().as_bytes())?;
                sum
            }
            Action::AddFloatToField { name, step } => {
                done.items.push(float_sum(self.field(name)?, step)?);
                self.set_field(name, &done.items[0])?
            }
            Action::Pop { count, seed } => {
                if let Some(Value::Set(all)) = self.record().value() {
                    done.items = all;
                }
                Rng::from_u64(*seed).shuffle(&mut done.items);
                done.items.truncate(*count);
                self.edit(&Edit::Remove(done.items.clone()))?
            }
        };
        Ok(done)
    }

    /// An expired record is buried at once, so that no slower clock shows it again.
    pub(crate) fn new(read: Option<Encoded>, moment: Moment) -> Draft {
        let read = read.unwrap_or_else(|| Encoded::new(Record::default()));
        let changed = read.has_expired(moment.wall_ms).then(|| Arc::new(read.buried()));
        let bytes = if changed.is_some() { 0 } else { read.bytes().len() };
        let (intent, pieces, is_tidied, writes, least_time, delete_time) = Default::default();
        Draft {
            read,
            changed,
            members: None,
            walked: 0,
            intent,
            bytes,
            pieces,
            is_tidied,
            writes,
            moment,
            least_time,
            delete_time,
            has_refused_members: false,
        }
    }

    /// Gives a head the pieces that the actions will need.
    pub(crate) fn open(&mut self, pieces: Pieces) {
        self.bytes = self.read.size_of_pieces().1;
        self.record_mut().open(pieces.iter());
        self.pieces = Arc::new(pieces);
    }

    pub(crate) fn look(&self, shows_entry: bool) -> Yield {
        let revision = match &self.changed {
            None if *self.read == Record::default() => self.moment.vouched.into(),
            _ => self.whole().revision(),
        };
        Yield {
            number: self.exists().into(),
            entry: shows_entry.then(|| self.entry()).flatten(),
            items: Vec::new(),
            revision: Some(Revision(revision)),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// `None` unless this is a sorted set near its limit.
    pub(crate) fn sorted_fullness(&self) -> Option<Fullness> {
        if self.has_refused_members {
            return Some(Fullness::Full);
        }

        let is_large = self.bytes > VALUE_BYTES_MAX / 5 * 4;
        (is_large && self.record().is_sorted()).then_some(Fullness::Large)
    }

    /// About the bytes that it takes to yield what an action wants.
    pub(crate) fn work(&self, action: &Action) -> usize {
        match action.selection() {
            _ if matches!(action, Action::Score(_) | Action::Pick(_)) => self.walked,
            Selection::Names(_) => 0,
            _ if !self.record().is_split() => self.bytes,
            Selection::Kind | Selection::Count => 0,
            _ => self.pieces.values().flatten().map(|piece| piece.bytes().len()).sum(),
        }
    }

    /// A blind batch splits nothing, because a hidden one may have split the same value.
    pub(crate) fn wants_split(&self, parts_max: usize) -> bool {
        (self.writes > 0 || self.is_tidied)
            && !self.moment.is_blind
            && self.record().is_oversized(parts_max)
    }

    pub(crate) fn split(&mut self, id: u64, ring_id: u64) {
        self.pieces = Arc::new(self.record_mut().begin_split(id, ring_id));
        self.is_tidied = true;
    }

    pub(crate) fn writes(&self) -> usize {
        self.writes
    }

    pub(crate) fn outgrows(&self, earlier: &Draft) -> bool {
        match self.members.as_ref().zip(earlier.members.as_ref()) {
            Some((members, earlier)) => members.bytes() > earlier.bytes(),
            None => self.whole().outgrows(Some(&earlier.whole())),
        }
    }

    /// Pieces are stamped with `time` at least.
    pub(crate) fn end(mut self, time: u64) -> Ending {
        if let Cow::Owned(whole) = self.whole() {
            self.changed = Some(Arc::new(whole));
        }

        let Draft { read, changed, mut intent, pieces, writes, is_tidied, .. } = self;
        let Some(mut record) = changed.map(Arc::unwrap_or_clone) else {
            return Ending {
                record: intent.is_some().then_some(read),
                intent,
                ..Ending::default()
            };
        };
        if record.is_split() && writes == 0 && !is_tidied {
            return Ending::default();
        }
        intent.iter_mut().for_each(|intent| intent.describe(&record));
        let pieces = record.close(&pieces, time);
        let has_moved = !pieces.is_empty() && (is_tidied || read.backlog() > 0);
        Ending { record: Some(Encoded::new(record)), intent, pieces, has_moved }
    }

    fn tidy(&mut self, recounts: bool) -> Result<bool, EditError> {
        if recounts && self.record().is_split() {
            self.record_mut().recount();
        }
        self.is_tidied = true;
        if self.moment.is_blind {
            Err(EditError::TooLarge)
        } else {
            Ok(recounts || self.read.backlog() > 0)
        }
    }

    /// The record with the members of its sorted set, which takes their encoding.
    fn whole(&self) -> Cow<'_, Record> {
        match self.changed.as_ref().zip(self.members.as_ref()) {
            Some((record, members)) => Cow::Owned(record.with_members(members.encoded())),
            None => Cow::Borrowed(self.record()),
        }
    }

    fn record(&self) -> &Record {
        self.changed.as_deref().unwrap_or(&self.read)
    }

    fn record_mut(&mut self) -> &mut Record {
        Arc::make_mut(self.changed.get_or_insert_with(|| Arc::new(Record::clone(&self.read))))
    }

    fn intent(&mut self) -> &mut Intent {
        self.writes += 1;
        let (is_blind, base) = (self.moment.is_blind, Some(self.read.newest()));
        self.intent.get_or_insert(Intent { is_blind, base, ..Intent::default() })
    }

    /// Its timestamp is directly above what was read, so a concurrent `SET` is seen or wins.
    fn writer(&self) -> Writer {
        let floor =
            Stamp { time: self.moment.vouched.max(self.least_time).saturating_add(1), tie: 0 };
        Writer::above(self.record().newest().max(floor), self.moment.secret)
    }

    fn exists(&self) -> bool {
        self.record().has_value()
    }

    fn deadline_ms(&self) -> Option<u64> {
        self.record().deadline_ms().filter(|_| self.exists())
    }

    fn text(&self) -> Result<Option<Bytes>, EditError> {
        match self.record().shown() {
            None => Ok(None),
            Some(Shown::Bytes(bytes)) => Ok(Some(bytes)),
            Some(_) => Err(EditError::WrongKind),
        }
    }

    fn field(&self, name: &[u8]) -> Result<Option<Bytes>, EditError> {
        match self.record().shown() {
            None => Ok(None),
            Some(Shown::Hash(hash)) => Ok(hash.register(name).cloned()),
            Some(_) => Err(EditError::WrongKind),
        }
    }

    fn sorted(&self) -> Result<SortedSet, EditError> {
        match self.record().shown() {
            None => Ok(SortedSet::default()),
            Some(Shown::Sorted(set)) => Ok(set),
            Some(_) => Err(EditError::WrongKind),
        }
    }

    fn pick(&mut self, picking: &Picking) -> Result<Yield, EditError> {
        let mut walked = 0;
        let result = self.on_members(|set| {
            walked = if picking.walks(set) { set.bytes() } else { 0 };
            Ok(picking.apply(set))
        });
        self.walked = walked;
        result
    }

    fn on_members(
        &mut self,
        action: impl FnOnce(&mut Members) -> Result<(Yield, Effect), EditError>,
    ) -> Result<Yield, EditError> {
        self.walked = 0;
        let mut members = match self.members.take() {
            Some(members) => members,
            None => Arc::new(Members::of(self.sorted()?)),
        };

        let result = action(Arc::make_mut(&mut members));
        self.has_refused_members |= matches!(result, Err(EditError::TooLong));
        if let Ok((_, Effect::Changed)) = result {
            let outline = (members.count() > 0).then(|| Value::Sorted(SortedSet::default()));
            self.replace(outline.as_ref(), self.deadline_ms());
            self.bytes = members.bytes();
        }

        // An edit can give an absent key another kind of value, and would not drop them.
        self.members = self.record().is_sorted().then_some(members);
        result.map(|(done, _)| done)
    }

    fn holds(&self, condition: &If) -> Result<bool, EditError> {
        Ok(match condition {
            If::Always => true,
            If::Absent => !self.exists(),
            If::Present => self.exists(),
            If::Equal(expected) => self.text()?.as_ref() == Some(expected),
        })
    }

    fn replace(&mut self, value: Option<&Value>, deadline_ms: Option<u64>) {
        let value = value.filter(|_| deadline_ms.is_none_or(|it| it > self.moment.wall_ms));
        let stamp = self.writer().stamp;
        let birth = || Writer::above(stamp, self.moment.secret).stamp;
        let record = value.map(|value| Record::born(stamp, birth, value, deadline_ms));
        self.changed = Some(Arc::new(record.unwrap_or(Record::tombstone(stamp))));
        self.members = None;
        self.bytes = value.map_or(0, Value::bytes);
        *self.intent() = Intent { is_blind: self.moment.is_blind, ..Intent::default() };
    }

    fn delete(&mut self) -> bool {
        let existed = self.exists();
        if existed || self.moment.is_blind {
            self.least_time = self.least_time.max(self.delete_time);
            self.replace(None, None);
        }
        existed
    }

    fn expire(&mut self, lifetime: Lifetime, only: &[IfDeadline], wall_ms: u64) -> bool {
        let (old, new) = (self.deadline_ms(), lifetime.deadline_ms(wall_ms));
        let holds = |condition: &IfDeadline| match condition {
            IfDeadline::Absent => old.is_none(),
            IfDeadline::Present => old.is_some(),
            IfDeadline::Rises => new.unwrap_or(u64::MAX) > old.unwrap_or(u64::MAX),
            IfDeadline::Falls => new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX),
        };
        let has_passed = new.is_some_and(|new| new <= self.moment.wall_ms);
        if lifetime == Lifetime::Unchanged || !only.iter().all(holds) {
            return false;
        } else if has_passed || lifetime == (Lifetime::For { ms: 0 }) {
            return self.delete();
        }
        let changes = self.exists() && old.or(new).is_some();
        if changes || self.exists() && self.moment.is_blind {
            let stamp = self.writer().stamp;
            self.record_mut().set_deadline(stamp, new);
            self.intent();
        }
        changes
    }

    fn edit(&mut self, edit: &Edit) -> Result<i64, EditError> {
        let wall_ms = self.moment.wall_ms;
        let plan = self.record().plan(edit, wall_ms)?;
        let stays_whole = self.moment.is_blind && !self.record().is_split();
        let most = if stays_whole { VALUE_BYTES_MAX } else { COLLECTION_BYTES_MAX };
        self.bytes = plan.size_after(self.bytes, most)?;
        if !plan.changes_nothing() {
            let writer = self.writer();
            self.record_mut().apply(&plan, writer, wall_ms)?;
        }
        if !plan.changes_nothing() || self.moment.is_blind {
            self.intent().names.extend(edit.names());
        }
        Ok(plan.yielded)
    }

    fn set_field(&mut self, name: &Bytes, value: &[u8]) -> Result<i64, EditError> {
        self.edit(&Edit::SetFields(vec![(name.clone(), value.into())]))
    }

    /// Writes at an offset, or at the end.
    fn splice(&mut self, offset: Option<usize>, bytes: &[u8]) -> Result<i64, EditError> {
        let mut text = self.text()?.unwrap_or_default().to_vec();
        if offset.is_none() || !bytes.is_empty() {
            let start = offset.unwrap_or(text.len());
            let end = start.saturating_add(bytes.len());
            if end > STRING_BYTES_MAX {
                return Err(EditError::TooLong);
            }
            text.resize(end.max(text.len()), 0);
            text[start..end].copy_from_slice(bytes);
            self.replace(Some(&Value::Bytes(text[..].into())), self.deadline_ms());
        }
        Ok(text.len() as i64)
    }
}

/// The sum has no more decimals than its terms, so 0.1 and 0.2 give 0.3, and at most the 17 of Redis.
fn float_sum(old: Option<Bytes>, step: &[u8]) -> Result<Bytes, EditError> {
    let terms = old.map_or(Some(0.0), |old| float(&old)).zip(float(step));
    let (old, step) = terms.ok_or(EditError::NotFloat)?;
    let decimals = |term: f64| term.to_string().split_once('.').map_or(0, |(_, it)| it.len());
    let rounded = format!("{:.*}", decimals(old).max(decimals(step)).min(17), old + step);
    let sum =
        float(rounded.as_bytes()).filter(|sum| sum.is_finite()).ok_or(EditError::NotFinite)?;
    Ok(if sum == 0.0 { 0.0 } else { sum }.to_string().as_bytes().into())
}
