//! Answers a peer that compares its live entries with those of this node: with sums, coded symbols, hashes, and
//! the entries that the peer lacks.

use std::collections::BTreeSet;

use crate::anti_entropy::compare::{
    Compare, Compared, Exchanged, Filtered, Hint, SymbolRequest, Symbols,
};
use crate::anti_entropy::difference::{FIRST_SYMBOLS_MAX, first_symbols};
use crate::anti_entropy::estimate::Estimate;
use crate::anti_entropy::live::Shard;
use crate::anti_entropy::merkle::{self, Page};
use crate::anti_entropy::sketch::SYMBOL_BYTES;
use crate::base::id::NodeId;
use crate::config::Reconciliation;
use crate::limits::{CODED_ELEMENTS_MAX, PAGE_BYTES};
use crate::node::Phase;
use crate::node::replica::reconciling::EntryOutcome;
use crate::node::replica::{Replica, ReplicaCx};
use crate::state::entry::Entry;
use crate::wire::codec::{DecodeError, Reader};
use crate::wire::frame::{kind, put_frame};

impl Replica {
    fn estimate_from(&self, hint: &Hint) -> Option<Estimate> {
        let estimator = self.live.estimator();
        match hint {
            Hint::None | Hint::Symbols(_) => None,
            Hint::Sketch(theirs) => estimator.all().difference(theirs),
            Hint::Samples(theirs) => Some(estimator.difference(theirs)),
        }
    }
}

impl ReplicaCx<'_> {
    /// Answers a comparison by sums, hash tree or filter.
    pub(crate) fn serve_comparison(
        &mut self,
        kind: u8,
        body: &[u8],
        sender: NodeId,
        response: &mut Vec<u8>,
    ) -> Result<(), DecodeError> {
        self.update_live_set();
        match kind {
            kind::TREE => {
                let page = Page::read(&mut Reader::new(body))?;
                self.put_tree(&page, sender, response);
            }
            kind::FILTER => self.put_filtered(&Filtered::decode(body)?, sender, response),
            _ => self.put_compared(&Compare::decode(body)?, sender, response),
        }
        Ok(())
    }

    /// Answers that all is equal, or with the one entry that the peer lacks, the first symbols, or a sketch.
    fn put_compared(&mut self, compare: &Compare, sender: NodeId, response: &mut Vec<u8>) {
        let (ours, theirs) = (self.sums(), compare.sums);
        if ours == theirs {
            return Compared::Equal.put(response);
        }
        // Entries travel in both directions, so one comparison is enough.
        let both = self.comparing() == Some(sender) && ours.entries != theirs.entries;
        if self.env.phase != Phase::Running || both && self.env.id < sender || self.has_refusals() {
            return Compared::Busy.put(response);
        }
        if let Some(slot) = self.replica.live.get(ours.entries.wrapping_sub(theirs.entries)) {
            self.env.stats.sync_entries_sent += 1;
            return self.replica.store.kept(slot).entry.put(
                response,
                &self.env.key,
                self.env.now.mono,
            );
        }
        let estimate = self.replica.estimate_from(&compare.hint);
        let symbols = match (&compare.hint, estimate) {
            _ if ours.entries == theirs.entries => None,
            (&Hint::Symbols(count), _) => Some(count),
            (_, estimate) => estimate.map(first_symbols),
        };
        if let Some(count) = symbols.filter(|&count| self.may_send(count)) {
            // The peer's comparison repairs both nodes.
            self.served(sender);
            let symbols =
                self.replica.live.symbols(Shard::ALL, 0, count, &mut { CODED_ELEMENTS_MAX });
            return Symbols { part: Shard::ALL, from: 0, symbols }.put(response);
        }
        let count = self.replica.live.len() as u64;
        match estimate.map(|estimate| estimate.differing as u64).or(symbols) {
            Some(differing) => Compared::Differs { sums: ours, count, differing }.put(response),
            None => {
                let sketch = self.replica.live.estimator().all().folded();
                Compared::Unclear { sums: ours, sketch }.put(response);
            }
        }
    }

    /// Whether the first symbols are ready, and shorter than the version vector of this node.
    fn may_send(&self, symbols: u64) -> bool {
        let forced = self.env.config.reconciliation == Reconciliation::Sketch;
        let vector = self.replica.store.vector().len() * 38;
        let cheaper = (symbols as usize) * SYMBOL_BYTES < vector.max(600);
        // With a gap in the vector, the peer would receive entries again that it already has.
        let holes =
            self.replica.store.vector().has_holes() && symbols < self.replica.live.len() as u64 / 2;
        let at_hand = symbols <= self.replica.live.ready() as u64
            || self.replica.live.len() <= CODED_ELEMENTS_MAX;
        (forced || cheaper || holes) && at_hand && symbols <= FIRST_SYMBOLS_MAX
    }

    /// Answers with a page of the entries that are not in the peer's filter.
    fn put_filtered(&mut self, asked: &Filtered, sender: NodeId, response: &mut Vec<u8>) {
        self.served(sender);
        for (fingerprint, slot) in self.replica.live.part(asked.part).take(CODED_ELEMENTS_MAX) {
            if response.len() >= PAGE_BYTES {
                break;
            }
            if asked.filter.may_hold(fingerprint, &self.env.key) {
                self.env.stats.entries_looked_at += 1;
            } else {
                self.replica.store.kept(slot).entry.put(response, &self.env.key, self.env.now.mono);
                self.env.stats.sync_entries_sent += 1;
            }
        }
        Exchanged { sums: self.sums(), served: 0 }.put(response);
    }

    /// Answers with a page of the hash tree, or an empty one while the tree is being built.
    fn put_tree(&mut self, request: &Page, sender: NodeId, response: &mut Vec<u8>) {
        self.served(sender);
        let ready = self.build_tree();
        let tree = self.replica.live.tree();
        let page = if ready { merkle::answer(tree, request, PAGE_BYTES) } else { Page::default() };
        put_frame(response, kind::TREE, |out| page.put(out));
    }

    /// Applies the entries that the peer sends. Answers with symbols, the entries that it wants, and those that
    /// win over the ones it sent.
    pub(crate) fn put_exchanged(
        &mut self,
        exchange: &SymbolRequest,
        given: Vec<Entry>,
        sender: NodeId,
        response: &mut Vec<u8>,
    ) {
        let now = self.env.now;
        self.served(sender);
        let mut sent = BTreeSet::new();
        let mut groups = BTreeSet::new();
        self.env.stats.sync_entries_received += given.len() as u64;
        for entry in given {
            // The peer sends entries before it can know that it has missed a garbage collection.
            let outdated = self.replica.store.without_collected(&entry).is_some();
            if outdated || entry.timestamp.is_too_far_ahead(now.wall_ms) {
                self.env.stats.entries_ignored += 1;
                continue;
            }
            let fingerprint = entry.fingerprint(&self.env.key) as u64;
            if let EntryOutcome::Replaced(slot) = self.take_entry(entry, fingerprint, &mut groups) {
                sent.insert(slot);
            }
        }
        self.update_live_set();
        let mut budget = CODED_ELEMENTS_MAX;
        for wanted in &exchange.symbols {
            let symbols =
                self.replica.live.symbols(wanted.part, wanted.from, wanted.to, &mut budget);
            if response.len() >= PAGE_BYTES {
                break;
            }
            Symbols { part: wanted.part, from: wanted.from, symbols }.put(response);
        }
        self.env.stats.entries_looked_at += (CODED_ELEMENTS_MAX - budget) as u64;
        for &slot in &sent {
            self.replica.store.kept(slot).entry.put(response, &self.env.key, now.mono);
        }
        let mut served = 0;
        for &want in &exchange.wants {
            if response.len() >= PAGE_BYTES {
                break;
            }
            served += 1;
            for (_, slot) in self.replica.live.with_short(want) {
                if sent.insert(slot) {
                    self.replica.store.kept(slot).entry.put(response, &self.env.key, now.mono);
                }
            }
        }
        self.env.stats.sync_entries_sent += sent.len() as u64;
        Exchanged { sums: self.sums(), served }.put(response);
    }
}
