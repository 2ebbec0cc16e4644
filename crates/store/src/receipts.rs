//! The results of the commands that may still be sent again. Each batch hands them on to the next.
//!
//! Whatever is forgotten is refused from then on: by its number while its sender is known, and by
//! its date afterwards. So a wrong clock can cost an answer, but lets no command run twice.

use std::collections::BTreeMap;

use tidings_proto::wire::record::{Bytes, Wire, record};

use crate::limits::{RECEIPT_BYTES_MAX, RECEIPTS_BYTES_MAX};
use crate::transaction::Verdict;

/// It is the same in all sends of a command that may run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandId {
    /// Each process draws one.
    pub(crate) sender: u64,
    pub(crate) number: u64,
    pub(crate) date_ms: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Receipts {
    senders: BTreeMap<u64, Sender>,
    /// The latest date of a sender that was forgotten.
    horizon_ms: u64,
}

#[derive(Clone, Default)]
struct Sender {
    latest_ms: u64,
    first_open: u64,
    /// The encoded verdicts, or no bytes for one that is too large or in doubt.
    verdicts: BTreeMap<u64, Bytes>,
}

pub(crate) enum Seen {
    Never,
    Ran(Verdict),
    /// With a date that would do for a new command.
    Unknown {
        date_ms: u64,
    },
}

/// Longer than a request and the difference of clocks that goes without an alarm.
const LIFE_MS: u64 = 10_000;
/// About what a receipt takes besides its verdict.
const OVERHEAD_BYTES: usize = 16;

impl Receipts {
    pub(crate) fn look(&self, id: CommandId, wall_ms: u64) -> Seen {
        let unknown = Seen::Unknown { date_ms: wall_ms.max(self.horizon_ms.saturating_add(1)) };
        let sender = self.senders.get(&id.sender);
        if let Some(verdict) = sender.and_then(|it| it.verdicts.get(&id.number)) {
            return Verdict::decode(verdict).map_or(unknown, Seen::Ran);
        }
        // A date far ahead would become a horizon that refuses everybody else.
        let is_ahead = id.date_ms > wall_ms.max(self.horizon_ms).saturating_add(LIFE_MS);
        let has_ended = sender.is_some_and(|it| id.number < it.first_open);
        if id.date_ms <= self.horizon_ms || is_ahead || has_ended { unknown } else { Seen::Never }
    }

    pub(crate) fn add(&mut self, id: CommandId, first_open: u64, verdict: &Verdict) {
        let sender = self.senders.entry(id.sender).or_default();
        sender.latest_ms = sender.latest_ms.max(id.date_ms);
        sender.first_open = sender.first_open.max(first_open);
        let bytes = Some(verdict.encode()).filter(|it| it.len() <= RECEIPT_BYTES_MAX);
        sender.verdicts.insert(id.number, bytes.unwrap_or_default().into());
    }

    /// The commands still do not run again.
    pub(crate) fn forget_verdicts(&mut self) {
        let verdicts = self.senders.values_mut().flat_map(|it| it.verdicts.values_mut());
        verdicts.for_each(|verdict| *verdict = Bytes::default());
    }

    /// Forgets the commands that have ended, and old senders. Near the limit, verdicts go first.
    pub(crate) fn trim(&mut self, wall_ms: u64) {
        let mut bytes = 0;
        self.senders.retain(|_, sender| {
            sender.verdicts.retain(|&number, _| number >= sender.first_open);
            let mut with_it = bytes + OVERHEAD_BYTES;
            for verdict in sender.verdicts.values_mut() {
                if with_it > RECEIPTS_BYTES_MAX / 2 {
                    *verdict = Bytes::default();
                }
                with_it += verdict.len() + OVERHEAD_BYTES;
            }
            let stays =
                sender.latest_ms.saturating_add(LIFE_MS) > wall_ms && with_it <= RECEIPTS_BYTES_MAX;
            match stays {
                true => bytes = with_it,
                false => self.horizon_ms = self.horizon_ms.max(sender.latest_ms),
            }
            stays
        });
    }
}

record!(CommandId { sender, number, date_ms });
record!(Receipts { senders, horizon_ms });
record!(Sender { latest_ms, first_open, verdicts });
