//! Feature flags: how they are stored, which members are in a stage, and which value a member has.
//!
//! A flag is a mergeable map with two fields: the register `document`, which holds the whole flag,
//! and the set `stops`, which holds stopped stages. Stops are kept apart so that a concurrent
//! change of the document cannot undo one.

use std::sync::Arc;

use super::crdt::Merged;
use crate::base::context::ShortDot;
use crate::base::flag::{FlagRefused, Share, ValueType};
use crate::base::hash::{HashKey, domain};
use crate::base::operation::{Kind, Operation};
use crate::limits::{FLAG_REASON_BYTES_MAX, FLAG_VALUE_BYTES_MAX};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_u16, put_u64, put_varint};

/// The keyspace of flags. Only the flag commands write to it.
pub const KEYSPACE: &str = crate::base::policy::FLAGS;

const DOCUMENT: &[u8] = b"document";
const STOPS: &[u8] = b"stops";
/// The tags of the fields that may follow the stage in a document, in this order.
const TOLERANCE: u8 = 1;
const SERVICE: u8 = 2;
const SERVICE_BYTES_MAX: usize = 1024;

/// Everything about a flag except its stops.
#[derive(Clone, Debug, PartialEq)]
pub struct Document {
    /// One more than the highest revision known to the writer. Of concurrent documents the one with
    /// the higher revision is used, then the one with the higher bytes.
    pub revision: u64,
    pub kind: ValueType,
    pub value: Arc<str>,
    pub stage: Option<Stage>,
    /// Fields of later versions, which every change preserves.
    pub extra: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Stage {
    /// The write that started the stage.
    pub id: ShortDot,
    pub value: Arc<str>,
    pub share: Share,
}

/// The present state of a flag.
#[derive(Clone, Debug, PartialEq)]
pub struct Flag {
    pub document: Document,
    /// Number of concurrent documents that are not used.
    pub rivals: usize,
    /// The reasons for which the present stage was stopped, sorted; empty if it was not.
    pub stops: Vec<Arc<str>>,
    /// Whether any stops are stored, including those of earlier stages, which can be removed.
    pub keeps_stops: bool,
}

impl Flag {
    /// Reads a flag; `None` if there is none that this version can read.
    pub fn of(merged: &Merged) -> Option<Flag> {
        let field = |kind: Kind, name: &[u8]| {
            merged.fields().find(|(k, n, _)| *k == kind && *n == name).map(|(_, _, value)| value)
        };
        let documents = field(Kind::Register, DOCUMENT)?;
        let read = |bytes: &Arc<[u8]>| Some((Document::decode(bytes).ok()?, bytes.clone()));
        let mut documents: Vec<_> = documents.siblings().filter_map(read).collect();
        documents.sort_by(|a, b| (a.0.revision, &a.1).cmp(&(b.0.revision, &b.1)));
        let rivals = documents.len().checked_sub(1)?;
        let document = documents.pop()?.0;
        let stored = field(Kind::Set, STOPS);
        let keeps_stops = stored.as_ref().is_some_and(|stops| stops.elements().next().is_some());
        let stops = match (&document.stage, stored) {
            (Some(stage), Some(stops)) => {
                stops.elements().filter_map(|element| reason_for(stage.id, element)).collect()
            }
            _ => Vec::new(),
        };
        Some(Flag { document, rivals, stops, keeps_stops })
    }

    /// Whether this member has the staged value.
    pub fn is_staged_at(&self, key: &HashKey, flag: &[u8], name: &str, zone: Option<&str>) -> bool {
        let Some(stage) = &self.document.stage else { return false };
        self.stops.is_empty() && stage.share.includes(key, flag, name, zone)
    }

    pub fn value_at(
        &self,
        key: &HashKey,
        flag: &[u8],
        name: &str,
        zone: Option<&str>,
    ) -> &Arc<str> {
        match &self.document.stage {
            Some(stage) if self.is_staged_at(key, flag, name, zone) => &stage.value,
            _ => &self.document.value,
        }
    }
}

impl Share {
    /// Whether a member is in the share. The names of flag and member decide, so a member stays in
    /// when the share grows, and different flags start with different members.
    #[doc(hidden)]
    pub fn includes(&self, key: &HashKey, flag: &[u8], name: &str, zone: Option<&str>) -> bool {
        let drawn =
            key.wide(domain::FLAG, &[flag, name.as_bytes()]) % u128::from(Share::ALL_POINTS);
        let in_zone = self.zone.is_none() || self.zone.as_deref() == zone;
        in_zone && drawn < u128::from(self.basis_points)
    }

    pub(crate) fn check(&self) -> Result<(), FlagRefused> {
        if self.tolerated_points > Share::TOLERATED_POINTS_MAX {
            return Err(FlagRefused::Tolerance);
        }

        let fits = (1..=Share::ALL_POINTS).contains(&self.basis_points);
        let zone_fits = self.zone.as_ref().is_none_or(|z| (1..=128).contains(&z.len()));
        let service = self.service.as_ref();
        let service_fits = service.is_none_or(|it| (1..=SERVICE_BYTES_MAX).contains(&it.len()));
        if fits && zone_fits && service_fits { Ok(()) } else { Err(FlagRefused::Share) }
    }
}

impl Document {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.revision);
        out.push(self.kind.code());
        put_bytes(out, self.value.as_bytes());
        out.push(u8::from(self.stage.is_some()));
        if let Some(stage) = &self.stage {
            put_u64(out, stage.id.writer);
            put_varint(out, stage.id.seq);
            put_bytes(out, stage.value.as_bytes());
            put_u16(out, stage.share.basis_points);
            put_bytes(out, stage.share.zone.as_deref().unwrap_or_default().as_bytes());
            if stage.share.tolerated_points > 0 {
                out.push(TOLERANCE);
                put_u64(out, stage.id.writer);
                put_varint(out, stage.id.seq);
                put_u16(out, stage.share.tolerated_points);
            }
            if let Some(service) = &stage.share.service {
                out.push(SERVICE);
                put_u64(out, stage.id.writer);
                put_varint(out, stage.id.seq);
                put_bytes(out, service.as_bytes());
            }
        }
        out.extend_from_slice(&self.extra);
    }

    pub fn decode(bytes: &[u8]) -> Decoded<Document> {
        let mut r = Reader::new(bytes);
        let revision = r.seq("flag revision")?;
        let kind = r.u8("flag type")?;
        let kind = ValueType::from_code(kind).ok_or(DecodeError::Invalid("flag type"))?;
        let value = r.text(FLAG_VALUE_BYTES_MAX, "flag value")?.into();
        let mut stage = match r.u8("stage mark")? {
            0 => None,
            1 => Some(read_stage(&mut r)?),
            _ => return Err(DecodeError::Invalid("stage mark")),
        };
        if r.rest().first() == Some(&TOLERANCE) {
            let (share, points) = (share_of_field(&mut r, &mut stage)?, r.u16("tolerance")?);
            if let Some(share) = share {
                share.tolerated_points = points.min(Share::TOLERATED_POINTS_MAX);
            }
        }
        if r.rest().first() == Some(&SERVICE) {
            let share = share_of_field(&mut r, &mut stage)?;
            let service = r.text(SERVICE_BYTES_MAX, "service")?;
            if let Some(share) = share {
                share.service = (!service.is_empty()).then(|| service.to_owned());
            }
        }
        Ok(Document { revision, kind, value, stage, extra: r.rest().to_vec() })
    }

    /// The operation that replaces all known documents of the flag with this one.
    pub fn assign(&self) -> Operation {
        let mut value = Vec::new();
        self.put(&mut value);
        in_field(DOCUMENT, Kind::Register, Operation::Assign { value, read: None })
    }
}

/// The operation that stops a stage.
pub fn stop(stage: ShortDot, reason: &str) -> Operation {
    let mut element = Vec::new();
    put_u64(&mut element, stage.writer);
    put_varint(&mut element, stage.seq);
    element.extend_from_slice(reason.as_bytes());
    in_field(STOPS, Kind::Set, Operation::Insert(element))
}

/// The operation that removes all known stops, after their stages have ended.
pub fn remove_stops() -> Operation {
    Operation::RemoveField { name: STOPS.to_vec(), kind: Kind::Set }
}

fn in_field(name: &[u8], kind: Kind, operation: Operation) -> Operation {
    Operation::Field { name: name.to_vec(), kind, operation: Box::new(operation) }
}

fn read_stage(r: &mut Reader<'_>) -> Decoded<Stage> {
    let id = ShortDot { writer: r.u64("stage writer")?, seq: r.seq("stage number")? };
    let value = r.text(FLAG_VALUE_BYTES_MAX, "staged value")?.into();
    let basis_points = r.u16("share")?;
    let zone = r.text(128, "zone")?;
    let zone = (!zone.is_empty()).then(|| zone.to_owned());
    let share = Share { basis_points, zone, tolerated_points: 0, service: None };
    share.check().map_err(|_| DecodeError::Invalid("share"))?;
    Ok(Stage { id, value, share })
}

/// Reads the head of a field. It names its stage, because a stored one can belong to an earlier one.
fn share_of_field<'a>(
    r: &mut Reader<'_>,
    stage: &'a mut Option<Stage>,
) -> Decoded<Option<&'a mut Share>> {
    r.u8("field tag")?;
    let id = ShortDot { writer: r.u64("stage writer")?, seq: r.seq("stage number")? };
    Ok(stage.as_mut().filter(|stage| stage.id == id).map(|stage| &mut stage.share))
}

fn reason_for(stage: ShortDot, element: &[u8]) -> Option<Arc<str>> {
    let mut r = Reader::new(element);
    let id = ShortDot { writer: r.u64("stage writer").ok()?, seq: r.seq("stage number").ok()? };
    let reason = std::str::from_utf8(r.rest()).ok()?;
    (id == stage && reason.len() <= FLAG_REASON_BYTES_MAX).then(|| reason.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(points: u16) -> Document {
        let share = Share {
            basis_points: points,
            zone: Some("eu".to_owned()),
            tolerated_points: 0,
            service: None,
        };
        let id = ShortDot { writer: 7, seq: 9 };
        Document {
            revision: 3,
            kind: ValueType::Integer,
            value: "1".into(),
            stage: Some(Stage { id, value: "2".into(), share }),
            extra: vec![9, 9],
        }
    }

    #[test]
    fn documents_round_trip_with_fields_of_later_versions_and_noise_is_refused() {
        let mut bytes = Vec::new();
        document(100).put(&mut bytes);
        assert_eq!(Document::decode(&bytes), Ok(document(100)));
        for end in 0..bytes.len() - 2 {
            assert!(Document::decode(&bytes[..end]).is_err(), "{end}");
        }
        let mut wrong = Vec::new();
        document(10_001).put(&mut wrong);
        assert_eq!(Document::decode(&wrong), Err(DecodeError::Invalid("share")));
    }

    #[test]
    fn a_tolerance_and_a_service_apply_only_to_their_stage() {
        let encoded = |document: &Document| {
            let mut bytes = Vec::new();
            document.put(&mut bytes);
            bytes
        };
        let strict = Document { extra: Vec::new(), ..document(100) };
        let mut tolerant = strict.clone();
        tolerant.stage.as_mut().unwrap().share.tolerated_points = 500;
        tolerant.stage.as_mut().unwrap().share.service = Some("web".to_owned());
        assert_eq!(Document::decode(&encoded(&tolerant)).as_ref(), Ok(&tolerant));

        let field = encoded(&tolerant).strip_prefix(&*encoded(&strict)).unwrap().to_vec();
        let mut next = strict;
        next.stage.as_mut().unwrap().id.seq += 1;
        assert_eq!(Document::decode(&[encoded(&next), field].concat()), Ok(next));
    }

    #[test]
    fn a_share_grows_by_adding_members_and_has_about_its_size() {
        let key = HashKey::for_cluster("c");
        let share =
            |basis_points| Share { basis_points, zone: None, tolerated_points: 0, service: None };
        let names: Vec<String> = (0..10_000).map(|i| format!("n{i}")).collect();
        let members = |points: u16, flag: &[u8]| -> Vec<bool> {
            names.iter().map(|n| share(points).includes(&key, flag, n, None)).collect()
        };
        let (few, more) = (members(1000, b"f"), members(2500, b"f"));
        let count = few.iter().filter(|&&m| m).count();
        assert!((900..1100).contains(&count), "{count} of 10,000 for 10 %");
        assert!(few.iter().zip(&more).all(|(few, more)| !few || *more));
        assert!(members(Share::ALL_POINTS, b"f").iter().all(|&m| m));
        assert_ne!(few, members(1000, b"g"), "each flag chooses other members");
    }

    #[test]
    fn a_stop_holds_against_a_concurrent_change_of_the_share() {
        let event = |writer, seq| ShortDot { writer, seq };
        let mut base = Merged::new(Kind::Map);
        base.apply(event(1, 1), &document(100).assign()).unwrap();
        let (mut wider, mut stopped) = (base.clone(), base);
        let more = Document { revision: 4, ..document(5000) };
        wider.apply(event(1, 2), &more.assign()).unwrap();
        stopped.apply(event(2, 1), &stop(event(7, 9), "errors")).unwrap();
        wider.join(&stopped);
        let flag = Flag::of(&wider).unwrap();
        assert_eq!(flag.document, more);
        assert_eq!(flag.stops, vec![Arc::from("errors")]);
        let next = Stage { id: event(1, 3), ..more.stage.clone().unwrap() };
        let next = Document { revision: 5, stage: Some(next), ..more };
        wider.apply(event(1, 3), &next.assign()).unwrap();
        assert!(Flag::of(&wider).unwrap().stops.is_empty(), "a stop applies only to its stage");
    }

    #[test]
    fn all_members_use_the_same_of_concurrent_documents() {
        let event = |writer, seq| ShortDot { writer, seq };
        let value = |text: &str| Document { value: text.into(), stage: None, ..document(1) };
        let (mut a, mut b) = (Merged::new(Kind::Map), Merged::new(Kind::Map));
        a.apply(event(1, 1), &value("5").assign()).unwrap();
        b.apply(event(2, 1), &value("6").assign()).unwrap();
        let (mut ab, mut ba) = (a.clone(), b.clone());
        ab.join(&b);
        ba.join(&a);
        let flag = Flag::of(&ab).unwrap();
        assert_eq!(Some(&flag), Flag::of(&ba).as_ref());
        assert_eq!((&*flag.document.value, flag.rivals), ("6", 1));
    }
}
