//! All signed things that a node passes on, in an order that all members share, and their sums.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::SignedDocument;
use super::fingerprint::SignedSums;
use super::root::SignedRoot;
use crate::base::hash::content_address;
use crate::membership::table::name_hash;
use crate::trust::certificate::AuthorityId;
use crate::trust::delegation::Delegation;
use crate::trust::revocation::Revocation;
use crate::wire::frame::kind;

pub struct Inventory {
    /// By place and print. Statements come first, because they decide which documents count.
    things: BTreeMap<(u64, u64), (Thing, Extent)>,
    /// Those of each span of depth 1.
    sums: [SignedSums; 2 << SPLIT_BITS],
}

#[derive(Clone)]
pub enum Thing {
    Statement(Statement),
    Document(SignedDocument),
}

/// A revocation or a delegation, as it travels.
#[derive(Clone)]
pub struct Statement {
    /// The kind of its frame.
    pub kind: u8,
    pub bytes: Arc<[u8]>,
    pub authority: AuthorityId,
    pub name_hash: u64,
}

/// How much a sum or a comparison covers. A thing is filed under the smallest extent that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// All except the services of members that are not live.
    Live,
    All,
}

/// The places from `first` to the end of its block. The blocks of depth 0 are the statements and the
/// documents, and each block splits into 64 of the next depth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub first: u64,
    pub depth: u8,
}

impl Statement {
    pub fn revoking(revocation: &Revocation) -> Statement {
        let name_hash = name_hash(&revocation.name);
        Statement {
            kind: kind::REVOCATION,
            bytes: revocation.shared_bytes(),
            authority: revocation.authority,
            name_hash,
        }
    }

    pub fn delegating(delegation: &Delegation) -> Statement {
        let name_hash = name_hash(&delegation.scope.issuer);
        Statement {
            kind: kind::DELEGATION,
            bytes: delegation.bytes().into(),
            authority: delegation.authority,
            name_hash,
        }
    }

    fn key(&self) -> (u64, u64) {
        let print = content_address(&self.bytes) as u64;
        (print >> 1, print)
    }
}

impl Span {
    pub const STATEMENTS: Span = Span { first: 0, depth: 0 };
    pub const DOCUMENTS: Span = Span { first: 1 << 63, depth: 0 };
    pub const DEPTH_MAX: u8 = 10;

    pub fn last(self) -> u64 {
        self.first | self.mask()
    }

    /// The spans of the next depth that make this one.
    pub fn split(self) -> impl Iterator<Item = Span> {
        assert!(self.depth < Span::DEPTH_MAX, "the deepest spans are not split");
        let depth = self.depth + 1;
        let next = move |part: &Span| {
            (part.last() < self.last()).then(|| Span { first: part.last() + 1, depth })
        };
        std::iter::successors(Some(Span { first: self.first, depth }), next)
    }

    fn mask(self) -> u64 {
        u64::MAX >> (1 + SPLIT_BITS * self.depth)
    }
}

impl Default for Inventory {
    fn default() -> Inventory {
        Inventory { things: BTreeMap::new(), sums: [SignedSums::default(); _] }
    }
}

impl Inventory {
    pub fn add_statement(&mut self, statement: Statement) {
        self.add(statement.key(), Thing::Statement(statement), Extent::Live);
    }

    pub fn remove_statement(&mut self, statement: &Statement) {
        self.remove(statement.key());
    }

    pub fn remove_all_statements(&mut self) {
        self.things = self.things.split_off(&(Span::DOCUMENTS.first, 0));
        self.sums[..block_of(Span::DOCUMENTS.first)].fill(SignedSums::default());
    }

    /// Adds a version, or files it under another extent.
    pub fn add_document(&mut self, document: &SignedDocument, extent: Extent) {
        self.add(key_of(&document.root), Thing::Document(document.clone()), extent);
    }

    pub fn remove_document(&mut self, root: &SignedRoot) {
        self.remove(key_of(root));
    }

    pub fn sums(&self) -> SignedSums {
        let add = |total: SignedSums, part: &SignedSums| SignedSums {
            all: total.all.wrapping_add(part.all),
            live: total.live.wrapping_add(part.live),
        };
        self.sums.iter().fold(SignedSums::default(), add)
    }

    /// The things in a span, each after its place and its print.
    pub fn things(&self, span: Span, extent: Extent) -> impl Iterator<Item = (u64, u64, &Thing)> {
        let within = self.things.range((span.first, 0)..=(span.last(), u64::MAX));
        let covered = within.filter(move |(_, (_, filed))| *filed <= extent);
        covered.map(|(&(place, print), (thing, _))| (place, print, thing))
    }

    pub fn count(&self) -> usize {
        self.things.len()
    }

    pub fn sum_of(&self, span: Span, extent: Extent) -> u64 {
        let is_whole_block = span.first & span.mask() == 0;
        match (span.depth, extent) {
            (0, _) => span.split().map(|part| self.sum_of(part, extent)).fold(0, u64::wrapping_add),
            (1, Extent::All) if is_whole_block => self.sums[block_of(span.first)].all,
            (1, Extent::Live) if is_whole_block => self.sums[block_of(span.first)].live,
            _ => self.things(span, extent).map(|(_, print, _)| print).fold(0, u64::wrapping_add),
        }
    }

    fn add(&mut self, (place, print): (u64, u64), thing: Thing, extent: Extent) {
        if let Some((_, before)) = self.things.insert((place, print), (thing, extent)) {
            self.add_to_sums(place, print.wrapping_neg(), before);
        }
        self.add_to_sums(place, print, extent);
    }

    fn remove(&mut self, (place, print): (u64, u64)) {
        if let Some((_, extent)) = self.things.remove(&(place, print)) {
            self.add_to_sums(place, print.wrapping_neg(), extent);
        }
    }

    fn add_to_sums(&mut self, place: u64, print: u64, extent: Extent) {
        let sums = &mut self.sums[block_of(place)];
        sums.all = sums.all.wrapping_add(print);
        if extent == Extent::Live {
            sums.live = sums.live.wrapping_add(print);
        }
    }
}

/// All versions of a document have the same place, so a change makes only one span differ.
fn key_of(root: &SignedRoot) -> (u64, u64) {
    let place = xxh3_64_with_seed(root.subject.author.as_bytes(), name_hash(root.keyspace()));
    (Span::DOCUMENTS.first | place, root.print as u64)
}

fn block_of(place: u64) -> usize {
    (place >> (63 - SPLIT_BITS)) as usize
}

const SPLIT_BITS: u8 = 6;
