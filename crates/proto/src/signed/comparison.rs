//! Finds the signed things that a peer has and this node lacks, at a cost that follows their number.
//!
//! The asker describes spans of its inventory. If a span has few things, it lists their prints, and
//! the peer sends its other ones. Otherwise it gives their sum. If that differs, the peer *splits* the
//! span and sends the sums of the parts, and the asker goes on with those that differ.

use std::collections::BTreeSet;

use super::inventory::{Extent, Inventory, Span, Thing};
use crate::limits::PAGE_BYTES;
use crate::trust::certificate::AuthorityId;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_u64};
use crate::wire::frame::{kind, put_frame};

/// A peer checks the signatures of this many within one input.
pub const PAGE_ITEMS_MAX: usize = 256;

/// The asker's side.
pub struct SignedComparison {
    extent: Extent,
    /// The peer leaves out the statements of all others, which this node would only refuse.
    authorities: Vec<[u8; 8]>,
    unasked: BTreeSet<Span>,
    /// The spans of the last request that were not split.
    asked: Vec<(Span, Description)>,
    has_split: bool,
}

/// How a response has ended.
pub struct SignedPage {
    /// The first place that it has not dealt with, or 0 if it has dealt with all.
    pub next: u64,
    /// About how many things were read for it.
    pub examined: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Description {
    Prints = 0,
    Sum = 1,
}

impl SignedComparison {
    pub fn new(extent: Extent, authorities: &[AuthorityId]) -> SignedComparison {
        let authorities = authorities.iter().map(|authority| authority.0).collect();
        let unasked = BTreeSet::from([Span::STATEMENTS, Span::DOCUMENTS]);
        SignedComparison { extent, authorities, unasked, asked: Vec::new(), has_split: false }
    }

    pub fn is_done(&self) -> bool {
        self.unasked.is_empty() && self.asked.is_empty()
    }

    pub fn put_request(&mut self, own: &Inventory, out: &mut Vec<u8>) {
        assert!(self.asked.is_empty(), "a comparison has one request under way");
        let mut body = vec![u8::from(self.extent == Extent::All)];
        put_bytes(&mut body, self.authorities.as_flattened());
        while body.len() < REQUEST_BYTES
            && let Some(span) = self.unasked.pop_first()
        {
            put_u64(&mut body, span.first);
            body.push(span.depth);

            let things = own.things(span, self.extent).take(PRINTS_MAX + 1);
            let mut prints = Vec::from_iter(things.map(|(_, print, _)| print.to_le_bytes()));
            if prints.len() > PRINTS_MAX && span.depth < Span::DEPTH_MAX {
                body.push(Description::Sum as u8);
                put_u64(&mut body, own.sum_of(span, self.extent));
                self.asked.push((span, Description::Sum));
            } else {
                prints.truncate(PRINTS_MAX);
                body.push(Description::Prints as u8);
                put_bytes(&mut body, prints.as_flattened());
                self.asked.push((span, Description::Prints));
            }
        }
        put_frame(out, kind::SIGNED_SPANS, |out| out.extend_from_slice(&body));
    }

    pub fn on_split(&mut self, own: &Inventory, body: &[u8]) -> Decoded<()> {
        let mut r = Reader::new(body);
        let first = r.u64("place")?;

        // A peer that could split any span would keep the comparison going without end.
        let is_meant = |&(span, by): &(Span, _)| span.first == first && by == Description::Sum;
        let position = self.asked.iter().position(is_meant).ok_or(DecodeError::Invalid("span"))?;
        for part in self.asked.remove(position).0.split() {
            if r.u64("sum")? != own.sum_of(part, self.extent) {
                self.unasked.insert(part);
            }
        }
        self.has_split = true;
        Ok(())
    }

    /// Ends a response. It may leave a rest only if it has made progress.
    pub fn on_end(&mut self, next: u64, is_full: bool) -> Decoded<()> {
        let asked = std::mem::take(&mut self.asked);
        let has_split = std::mem::take(&mut self.has_split);
        if next == 0 {
            return Ok(());
        }

        let has_advanced = is_full && asked.first().is_some_and(|(span, _)| span.first < next);
        if !has_split && !has_advanced {
            return Err(DecodeError::Invalid("page"));
        }

        let open = asked.into_iter().map(|(span, _)| span).filter(|span| span.last() >= next);
        self.unasked.extend(open.map(|span| Span { first: span.first.max(next), ..span }));
        Ok(())
    }
}

/// Appends the splits for a request, and has `put_thing` append what the asker lacks.
pub fn answer_spans(
    own: &Inventory,
    request: &[u8],
    out: &mut Vec<u8>,
    mut put_thing: impl FnMut(&Thing, &mut Vec<u8>),
) -> Decoded<SignedPage> {
    if request.len() > 2 * REQUEST_BYTES {
        return Err(DecodeError::TooLong("spans"));
    }

    let mut r = Reader::new(request);
    let extent = if r.u8("extent")? == 0 { Extent::Live } else { Extent::All };
    let authorities = BTreeSet::from_iter(r.bytes(REQUEST_BYTES, "authorities")?.as_chunks().0);
    let is_foreign = |thing: &Thing| match thing {
        Thing::Statement(statement) => !authorities.contains(&statement.authority.0),
        Thing::Document(_) => false,
    };

    let mut previous = None::<Span>;
    let mut has_open_statements = false;
    let mut examined = 0;
    let mut sent = 0;
    while !r.is_empty() {
        let span = Span { first: r.u64("place")?, depth: r.u8("depth")? };
        let is_summed = r.u8("description")? == Description::Sum as u8;
        let overlaps = previous.replace(span).is_some_and(|before| span.first <= before.last());
        if overlaps || span.depth > Span::DEPTH_MAX - u8::from(is_summed) {
            return Err(DecodeError::Invalid("span"));
        }

        // The asker would otherwise judge documents without all revocations and delegations.
        if has_open_statements && span >= Span::DOCUMENTS {
            return Ok(SignedPage { next: span.first, examined });
        }

        if is_summed {
            examined += own.count() >> (6 * span.depth.clamp(1, 4));
            if r.u64("sum")? != own.sum_of(span, extent) {
                put_split(own, span, extent, out);
                has_open_statements = span < Span::DOCUMENTS;
            }
            continue;
        }

        let known = r.bytes(8 * PRINTS_MAX, "prints")?.as_chunks().0;
        for (place, print, thing) in own.things(span, extent) {
            examined += 1;
            if is_foreign(thing) || known.contains(&print.to_le_bytes()) {
                continue;
            }
            if sent == PAGE_ITEMS_MAX || out.len() >= PAGE_BYTES {
                return Ok(SignedPage { next: place, examined });
            }
            put_thing(thing, out);
            sent += 1;
        }
    }
    Ok(SignedPage { next: 0, examined })
}

fn put_split(own: &Inventory, span: Span, extent: Extent, out: &mut Vec<u8>) {
    put_frame(out, kind::SIGNED_SPLIT, |out| {
        put_u64(out, span.first);
        span.split().for_each(|part| put_u64(out, own.sum_of(part, extent)));
    });
}

/// So many prints cost less than the connection for a further request.
const PRINTS_MAX: usize = 128;
/// Further spans wait for the next request.
const REQUEST_BYTES: usize = 8 * 1024;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::signed::inventory::Statement;
    use crate::wire::frame::Frames;

    const AUTHORITY: AuthorityId = AuthorityId([1; 8]);

    #[derive(Debug, Default)]
    struct Cost {
        requests: usize,
        bytes: usize,
        things: usize,
    }

    fn statement(bytes: &[u8]) -> Statement {
        Statement {
            kind: kind::REVOCATION,
            bytes: bytes.into(),
            authority: AUTHORITY,
            name_hash: 0,
        }
    }

    fn inventory(numbers: impl Iterator<Item = usize>) -> Inventory {
        let mut inventory = Inventory::default();
        numbers.for_each(|number| inventory.add_statement(statement(&number.to_le_bytes())));
        inventory
    }

    fn put_thing(thing: &Thing, out: &mut Vec<u8>) {
        let Thing::Statement(statement) = thing else { panic!("there are no documents") };
        put_frame(out, statement.kind, |out| out.extend_from_slice(&statement.bytes));
    }

    fn compare(own: &mut Inventory, peer: &Inventory) -> Cost {
        let mut comparison = SignedComparison::new(Extent::All, &[AUTHORITY]);
        let mut cost = Cost::default();
        while !comparison.is_done() {
            let mut request = Vec::new();
            comparison.put_request(own, &mut request);
            let body = Frames::new(&request).next().unwrap().unwrap().1;
            let mut response = Vec::new();
            let page = answer_spans(peer, body, &mut response, put_thing).unwrap();

            let before = cost.things;
            for (frame, body) in Frames::new(&response).flatten() {
                if frame == kind::SIGNED_SPLIT {
                    comparison.on_split(own, body).unwrap();
                } else {
                    own.add_statement(statement(body));
                    cost.things += 1;
                }
            }
            comparison.on_end(page.next, cost.things - before == PAGE_ITEMS_MAX).unwrap();

            cost.requests += 1;
            cost.bytes += request.len() + response.len();
            assert!(cost.requests < 100);
        }
        cost
    }

    #[test]
    fn one_missing_thing_costs_little_however_many_there_are() {
        for (count, requests) in [(100, 1), (3000, 2), (50_000, 3)] {
            let cost = compare(&mut inventory(1..count), &inventory(0..count));
            assert!(cost.things == 1 && cost.requests == requests && cost.bytes < 1500, "{cost:?}");
        }
    }

    #[test]
    fn the_statements_of_a_foreign_authority_are_not_sent() {
        let mut peer = inventory(0..3);
        peer.add_statement(Statement { authority: AuthorityId([2; 8]), ..statement(b"foreign") });
        assert_eq!(compare(&mut inventory(0..0), &peer).things, 3);
    }

    #[test]
    fn a_peer_cannot_prolong_a_comparison_without_sending_anything() {
        let own = inventory(0..10);
        let mut comparison = SignedComparison::new(Extent::All, &[AUTHORITY]);
        comparison.put_request(&own, &mut Vec::new());
        assert!(comparison.on_split(&own, &[0; 8 * 65]).is_err());
        assert!(comparison.on_end(1, false).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(75),
            failure_persistence: None,
            cases: 32,
            ..ProptestConfig::default()
        })]

        #[test]
        fn exactly_the_missing_things_arrive(own in 0..2000usize, peer in 0..2000usize) {
            let mut asker = inventory((0..own).step_by(3));
            let before = asker.count();
            let cost = compare(&mut asker, &inventory(0..peer));

            prop_assert_eq!(asker.sums(), inventory((0..own).step_by(3).chain(0..peer)).sums());
            prop_assert_eq!(cost.things, asker.count() - before);
        }

        #[test]
        fn a_random_span_is_refused_or_gets_a_short_answer(
            first in any::<u64>(),
            depth in 0..14u8,
            rest in vec(0..2u8, 0..20),
        ) {
            let request = [&[1, 8][..], &AUTHORITY.0, &first.to_le_bytes(), &[depth], &rest].concat();
            let mut out = Vec::new();
            let page = answer_spans(&inventory(0..50), &request, &mut out, put_thing);
            prop_assert!(page.is_err() || depth <= Span::DEPTH_MAX && out.len() < 1100);
        }
    }
}
