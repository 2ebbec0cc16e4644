//! The texts of scripts by their SHA-1, for this agent and for others that ask.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use parking_lot::{Mutex, MutexGuard};
use tidings::relay::{Answer, Request};
use tidings_server::memory;
use tidings_store::Bytes;

/// Beyond either, the text that was unused for longest is forgotten.
const TEXTS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Texts(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    /// Each with the number of its last use.
    texts: BTreeMap<Vec<u8>, (Bytes, u64)>,
    uses: u64,
    bytes: usize,
}

pub(super) fn hash(text: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, text).as_ref())
}

impl Texts {
    pub(super) fn answer(&self, request: &Request) -> Answer {
        match request {
            Request::FindScript { hash } => return Answer::Names(Vec::from_iter(self.find(hash))),
            Request::KeepScript { text } => self.keep(text),
            Request::ForgetScripts => *self.kept() = Kept::default(),
            _ => {}
        }
        Answer::Names(Vec::new())
    }

    pub(super) fn find(&self, hash: &[u8]) -> Option<Bytes> {
        let Kept { texts, uses, .. } = &mut *self.kept();
        let (text, last_use) = texts.get_mut(hash)?;
        *uses += 1;
        *last_use = *uses;
        Some(text.clone())
    }

    pub(super) fn keep(&self, text: &Bytes) {
        let Kept { texts, uses, bytes } = &mut *self.kept();
        *uses += 1;
        let (_, last_use) = texts.entry(hash(text).into()).or_insert_with(|| {
            *bytes += text.len();
            (text.clone(), 0)
        });
        *last_use = *uses;
        while (texts.len() > TEXTS_MAX || *bytes > memory::SCRIPT_TEXTS.bytes())
            && let Some((hash, (text, _))) = texts.iter().min_by_key(|(_, (_, last))| *last)
        {
            *bytes -= text.len();
            texts.remove(&hash.clone());
        }
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock()
    }
}
