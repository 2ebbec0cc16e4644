//! The keys or sessions that a read has found. All who read the same ones share one list.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::ops::{Deref, Range};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use tidings_proto::wire::record::{Decoded, Reader, Wire};

use super::{Entry, Session};

/// A clone costs nothing. It is encoded as a `Vec` is.
#[derive(Clone)]
pub struct List<T>(Arc<Content<T>>);

pub trait Listed: Wire + Clone + Send + Sync + 'static {
    /// The length of its names and its value.
    fn text_bytes(&self) -> usize;
}

/// A list of either kind, as a stream sends it. Its encoding is never in memory as a whole.
pub(crate) trait Pieces: Send + Sync {
    fn id(&self) -> u64;
    fn weight(&self) -> usize;
    fn encoded_bytes(&self) -> usize;
    /// The encoding from `offset` on: a piece, and where in it that is. `None` at the end.
    fn piece_at(&self, offset: usize) -> Option<(Arc<Vec<u8>>, usize)>;
}

struct Content<T> {
    id: u64,
    items: Vec<Arc<T>>,
    weight: usize,
    pieces: OnceLock<Vec<Piece>>,
    /// The latest results of [`List::only`].
    subsets: Mutex<VecDeque<(Vec<bool>, List<T>)>>,
    annex: OnceLock<Box<dyn Any + Send + Sync>>,
}

struct Piece {
    items: Range<usize>,
    bytes: Range<usize>,
    /// Streams that are at the same piece share it, because one value can have 512 KiB.
    encoded: Mutex<Weak<Vec<u8>>>,
}

impl<T: Listed> List<T> {
    /// Only clones have the same id within a process.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// About the bytes that its items take in memory.
    pub fn weight(&self) -> usize {
        self.0.weight
    }

    /// A shorter list costs less to make again than to keep track of.
    pub fn is_long(&self) -> bool {
        self.0.weight >= PIECE_BYTES
    }

    /// Readers who may see the same items get the same list, whichever tokens they have.
    pub fn only(&self, is_visible: impl Fn(&T) -> bool) -> List<T> {
        let visible: Vec<bool> = self.iter().map(|item| is_visible(item)).collect();
        if !visible.contains(&false) {
            return self.clone();
        }

        let mut subsets = self.0.subsets.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, subset)) = subsets.iter().find(|(chosen, _)| *chosen == visible) {
            return subset.clone();
        }

        let chosen = self.iter().zip(&visible).filter(|(_, is_visible)| **is_visible);
        let subset = List::from(Vec::from_iter(chosen.map(|(item, _)| item.clone())));
        subsets.truncate(SUBSETS_MAX - 1);
        subsets.push_front((visible, subset.clone()));
        subset
    }

    /// A place for what readers make of this list, which lasts as long as the list does.
    pub fn annex<A: Any + Default + Send + Sync>(&self) -> &A {
        let annex = self.0.annex.get_or_init(|| Box::new(A::default()));
        annex.downcast_ref().expect("all readers of a list use the same type of annex")
    }

    pub(crate) fn pieces(&self) -> Arc<dyn Pieces> {
        self.0.clone()
    }
}

impl<T: Listed> Content<T> {
    fn pieces(&self) -> &[Piece] {
        self.pieces.get_or_init(|| self.divide())
    }

    fn divide(&self) -> Vec<Piece> {
        let mut pieces = Vec::new();
        let mut scratch = self.items.len().encode();
        let mut items = 0..0;
        let mut bytes = 0..scratch.len();

        for item in &self.items {
            scratch.clear();
            item.put(&mut scratch);
            if bytes.len() + scratch.len() > PIECE_BYTES && !items.is_empty() {
                let encoded = Mutex::default();
                pieces.push(Piece { items: items.clone(), bytes: bytes.clone(), encoded });
                items.start = items.end;
                bytes.start = bytes.end;
            }
            items.end += 1;
            bytes.end += scratch.len();
        }

        pieces.push(Piece { items, bytes, encoded: Mutex::default() });
        pieces
    }

    fn encode_piece(&self, piece: &Piece) -> Vec<u8> {
        let mut out = Vec::with_capacity(piece.bytes.len());
        if piece.bytes.start == 0 {
            self.items.len().put(&mut out);
        }
        self.items[piece.items.clone()].iter().for_each(|item| item.put(&mut out));

        assert_eq!(out.len(), piece.bytes.len(), "items do not change");
        out
    }
}

impl<T: Listed> Pieces for Content<T> {
    fn id(&self) -> u64 {
        self.id
    }

    fn weight(&self) -> usize {
        self.weight
    }

    fn encoded_bytes(&self) -> usize {
        self.pieces().last().expect("even an empty list has a piece").bytes.end
    }

    fn piece_at(&self, offset: usize) -> Option<(Arc<Vec<u8>>, usize)> {
        let pieces = self.pieces();
        let piece = pieces.get(pieces.partition_point(|piece| piece.bytes.end <= offset))?;

        let mut in_use = piece.encoded.lock().unwrap_or_else(PoisonError::into_inner);
        let encoded = in_use.upgrade().unwrap_or_else(|| Arc::new(self.encode_piece(piece)));
        *in_use = Arc::downgrade(&encoded);
        Some((encoded, offset - piece.bytes.start))
    }
}

impl<T: Listed> From<Vec<Arc<T>>> for List<T> {
    fn from(items: Vec<Arc<T>>) -> List<T> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        List(Arc::new(Content {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            weight: items.iter().map(|item| size_of::<T>() + item.text_bytes()).sum(),
            items,
            pieces: OnceLock::new(),
            subsets: Mutex::default(),
            annex: OnceLock::new(),
        }))
    }
}

impl<T: Listed> Default for List<T> {
    fn default() -> List<T> {
        Vec::new().into()
    }
}

impl<T> Deref for List<T> {
    type Target = [Arc<T>];

    fn deref(&self) -> &[Arc<T>] {
        &self.0.items
    }
}

impl<T: Eq> PartialEq for List<T> {
    fn eq(&self, other: &List<T>) -> bool {
        self.0.id == other.0.id || self.0.items == other.0.items
    }
}

impl<T: Eq> Eq for List<T> {}

impl<T: fmt::Debug> fmt::Debug for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.items.fmt(f)
    }
}

impl<T: Listed> Wire for List<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.items.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<List<T>> {
        Vec::read(from).map(List::from)
    }
}

impl Listed for Entry {
    fn text_bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

impl Listed for Session {
    fn text_bytes(&self) -> usize {
        let spec = &self.spec;
        let texts = [&spec.name, &spec.node].into_iter().chain(&spec.node_checks);
        texts.chain(&spec.service_checks).map(String::len).sum()
    }
}

/// Only a piece with a single item is longer.
pub(crate) const PIECE_BYTES: usize = 16 * 1024;
/// With more kinds of rights at once, some readers get a list of their own.
const SUBSETS_MAX: usize = 32;
