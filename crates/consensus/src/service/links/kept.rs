//! The long lists that a stream has brought. Its other end says when to forget them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidings_proto::wire::record::{Appended, DecodeError, Decoded, Wire};

use crate::limits::STATE_BYTES_MAX;
use crate::machine::locked;
use crate::model::{Entry, List, Listing, Session, Sessions};
use crate::service::messages::{Answer, Envelope, Found, ListKind, Reply};

#[derive(Default)]
pub(super) struct KeptLists {
    /// Each with the bytes that count for it.
    by_number: BTreeMap<u64, (KeptList, u64)>,
    bytes: u64,
}

/// The first reader decodes it for all, and so the thread of the node does not have to.
#[derive(Clone)]
pub(super) struct KeptList(Arc<Mutex<Form>>);

enum Form {
    Encoded(Vec<u8>),
    Keys(List<Entry>),
    Sessions(List<Session>),
}

impl KeptLists {
    pub(super) fn append(&mut self, number: u64, part: &[u8]) -> Decoded<()> {
        let cost = part.len() as u64 + PART_COST_BYTES;
        self.bytes += cost;
        if self.bytes > BYTES_MAX {
            return Err(DecodeError::TooLong("the lists of a stream"));
        }

        let empty = || (KeptList(Arc::new(Mutex::new(Form::Encoded(Vec::new())))), 0);
        let (list, counted) = self.by_number.entry(number).or_insert_with(empty);
        *counted += cost;
        match &mut *locked(&list.0) {
            Form::Encoded(bytes) => bytes.extend_from_slice(part),
            _ => return Err(DecodeError::Invalid("a part of a complete list")),
        }
        Ok(())
    }

    pub(super) fn get(&self, number: u64) -> Decoded<KeptList> {
        let list = self.by_number.get(&number).map(|(list, _)| list.clone());
        list.ok_or(DecodeError::Invalid("the number of a list"))
    }

    /// The list is unknown if all its calls were cancelled before its first part.
    pub(super) fn forget(&mut self, number: u64) {
        self.bytes -= self.by_number.remove(&number).map_or(0, |(_, counted)| counted);
    }
}

impl KeptList {
    pub(super) fn reply(&self, Envelope { kind, index, changed, age }: Envelope) -> Decoded<Reply> {
        let mut form = locked(&self.0);
        if let Form::Encoded(bytes) = &*form {
            *form = match kind {
                ListKind::Keys => Form::Keys(List::decode(bytes)?),
                ListKind::Sessions => Form::Sessions(List::decode(bytes)?),
            };
        }

        let age = Appended(age);
        let found = match (&*form, kind) {
            (Form::Keys(list), ListKind::Keys) => {
                Found::Keys(Listing { index, entries: list.clone(), age })
            }
            (Form::Sessions(list), ListKind::Sessions) => {
                Found::Sessions(Sessions { index, sessions: list.clone(), age })
            }
            _ => return Err(DecodeError::Invalid("the kind of a list")),
        };
        Ok(Ok(Answer::Found { found, changed }))
    }
}

/// A voter lets a node keep at most four lists of the whole state. More end the stream.
const BYTES_MAX: u64 = 5 * STATE_BYTES_MAX;
/// So that the number of empty lists has a limit too.
const PART_COST_BYTES: u64 = 256;
