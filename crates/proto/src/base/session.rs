//! A client's consistency session: for each writer, its last write that the client has read or
//! made.
//!
//! A replica that has applied all of them may answer the client (Terry et al. 1994).

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::clocks::{Dot, VersionVector};
use super::id::NodeId;

/// The writes that one client has read and made, on whichever nodes. The number of a writer stands
/// for all of its writes up to that one.
///
/// The text form is `ORIGIN:SEQ,ORIGIN:SEQ@MS`, at most [`SESSION_TEXT_MAX`] bytes long.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Session {
    pairs: BTreeMap<NodeId, u64>,
    /// Wall time of the last use in milliseconds since 1970; 0 if it was never used.
    used_ms: u64,
}

/// Writers that a session can hold. A read or write that would add another is refused.
pub const SESSION_WRITERS_MAX: usize = 32;
/// A session expires when it has not been used for a day, because the cluster may no longer know
/// its writers.
pub const SESSION_AGE_MS_MAX: u64 = 86_400_000;
/// The longest text form of a session, in bytes.
pub const SESSION_TEXT_MAX: usize = 2048;

impl Session {
    /// A session that has seen nothing yet.
    pub fn new() -> Session {
        Session::default()
    }

    /// Adds a write that was read or made. Returns false, and changes nothing, if the session has
    /// too many writers already.
    pub fn add(&mut self, dot: Dot) -> bool {
        if !self.has_room(dot.origin) {
            return false;
        }
        let known = self.pairs.entry(dot.origin).or_default();
        *known = dot.seq.max(*known);
        true
    }

    /// Whether it can hold a write of this writer.
    #[doc(hidden)]
    pub fn has_room(&self, origin: NodeId) -> bool {
        self.pairs.len() < SESSION_WRITERS_MAX || self.pairs.contains_key(&origin)
    }

    pub(crate) fn remove(&mut self, mut unneeded: impl FnMut(Dot) -> bool) {
        self.pairs.retain(|&origin, &mut seq| !unneeded(Dot { origin, seq }));
    }

    /// Records a use at this time.
    #[doc(hidden)]
    pub fn used(&mut self, wall_ms: u64) {
        self.used_ms = self.used_ms.max(wall_ms);
    }

    /// Whether the last use was so long ago that the cluster may no longer know its writers.
    #[doc(hidden)]
    pub fn is_expired(&self, wall_ms: u64) -> bool {
        self.used_ms > 0 && wall_ms.saturating_sub(self.used_ms) > SESSION_AGE_MS_MAX
    }

    /// The writes that a replica with this version vector has not applied.
    #[doc(hidden)]
    pub fn missing(&self, vector: &VersionVector) -> Vec<Dot> {
        self.dots().filter(|dot| vector.upto(dot.origin) < dot.seq).collect()
    }

    #[doc(hidden)]
    pub fn is_covered(&self, vector: &VersionVector) -> bool {
        self.pairs.iter().all(|(&origin, &seq)| vector.upto(origin) >= seq)
    }

    /// The last write of each writer.
    pub fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.pairs.iter().map(|(&origin, &seq)| Dot { origin, seq })
    }

    /// Whether the session has seen no write yet.
    pub fn is_empty(&self) -> bool {
        self.pairs.is_empty()
    }
}

impl fmt::Display for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, (origin, seq)) in self.pairs.iter().enumerate() {
            write!(f, "{}{origin}:{seq}", if n > 0 { "," } else { "" })?;
        }
        write!(f, "@{}", self.used_ms)
    }
}

impl FromStr for Session {
    type Err = InvalidSession;

    fn from_str(text: &str) -> Result<Session, InvalidSession> {
        read(text).ok_or_else(|| InvalidSession { text: text.chars().take(SHOWN).collect() })
    }
}

fn read(text: &str) -> Option<Session> {
    let (pairs, used_ms) = text.rsplit_once('@').filter(|_| text.len() <= SESSION_TEXT_MAX)?;
    let mut session = Session { pairs: BTreeMap::new(), used_ms: number(used_ms)? };
    for pair in pairs.split(',').filter(|pair| !pair.is_empty()) {
        let (origin, seq) = pair.split_once(':')?;
        let dot = Dot { origin: NodeId::parse(origin)?, seq: number(seq).filter(|&n| n > 0)? };
        if !session.add(dot) {
            return None;
        }
    }
    Some(session)
}

fn number(text: &str) -> Option<u64> {
    text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse().ok())?
}

/// Characters of an invalid session that the error shows.
const SHOWN: usize = 64;

/// The text is not a session.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct InvalidSession {
    /// The beginning of the text.
    pub text: String,
}

impl fmt::Display for InvalidSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "session {:?}: expected ORIGIN:SEQ,ORIGIN:SEQ@MS with at most {SESSION_WRITERS_MAX} \
             writers, as returned by a read or write",
            self.text
        )
    }
}

impl std::error::Error for InvalidSession {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn dot(origin: u128, seq: u64) -> Dot {
        Dot { origin: NodeId::from_u128(origin), seq }
    }

    proptest! {
        #[test]
        fn sessions_round_trip(pairs in proptest::collection::vec((any::<u128>(), 1u64..), 0..40), ms: u64) {
            let mut session = Session::new();
            for (origin, seq) in pairs {
                session.add(dot(origin, seq));
            }
            session.used(ms);
            let text = session.to_string();
            prop_assert!(text.len() <= SESSION_TEXT_MAX);
            prop_assert_eq!(text.parse(), Ok(session));
        }

        #[test]
        fn any_text_is_a_session_or_an_error(text: String) {
            if let Ok(session) = text.parse::<Session>() {
                prop_assert_eq!(session.to_string().parse(), Ok(session));
            }
        }
    }

    /// The session's number stands for all earlier writes, so a replica with a hole below it does
    /// not cover it.
    #[test]
    fn a_replica_with_a_hole_does_not_cover_what_lies_above_it() {
        let mut session = Session::new();
        session.add(dot(1, 3));
        session.add(dot(1, 2));
        let mut vector = VersionVector::default();
        vector.add_range(NodeId::from_u128(1), 1, 1);
        vector.add(dot(1, 3));
        assert_eq!(session.missing(&vector), [dot(1, 3)]);
        vector.add(dot(1, 2));
        assert!(session.is_covered(&vector));
    }

    #[test]
    fn writers_and_age_are_bounded() {
        let mut session = Session::new();
        let all = (0..SESSION_WRITERS_MAX as u128).all(|n| session.add(dot(n, u64::MAX)));
        assert!(all && !session.add(dot(1 << 100, 1)) && session.add(dot(3, 9)));
        assert!(!session.is_expired(u64::MAX), "never used");
        session.used(5);
        assert!(!session.is_expired(5 + SESSION_AGE_MS_MAX));
        assert!(session.is_expired(6 + SESSION_AGE_MS_MAX));
    }
}
