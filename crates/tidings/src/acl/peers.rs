//! What members ask each other about access control. Every node answers, also if it checks no
//! tokens itself.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::policy::{ACL, BOOTSTRAPPED};
use tidings_proto::io::Status;
use tidings_proto::trust::certificate::Role;
use tidings_proto::{NodeId, View};
use tokio::time::{sleep, timeout};

use super::{AclReplica, POLL};
use crate::driver::{DriverRequest, WeakHandle};
use crate::errors::{Error, Stopped};
use crate::questions;

/// A question whose answer is yes or no.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inquiry {
    /// Is this key on your disk? The member waits a moment for it.
    HasStored(Vec<u8>),
    /// The same for certain values.
    HasValues(Values),
    /// Have you signed these values yourself, and is that on your disk?
    HasSigned(Values),
    /// Do you know that a management token has existed? A member that is not synced cannot say no.
    IsBootstrapped,
    /// Has your clock passed this time?
    HasPassed(u64),
}

/// Keys, each with the hash of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Values(Vec<(Vec<u8>, [u8; 32])>);

/// Another member that is alive.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its identity.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Whether signatures are required, and it can sign the keyspace.
    pub is_administrator: bool,
}

impl AclReplica {
    /// Administrators come first, by name. The order of the others changes from call to call.
    pub async fn peers(&self) -> Result<Vec<Peer>, Stopped> {
        let (members, me) = (self.0.members(), self.0.id());
        let list = move |view: &View<'_>, _: &_| {
            let signs = |id| {
                let facts = view.facts(id).filter(|_| view.is_signed(ACL))?;
                let proof = facts.proof.as_ref()?;
                Some(proof.certificate.has(Role::Administrator))
            };
            let others = members.iter().filter(|it| it.id != me && it.status == Status::Alive);
            Vec::from_iter(others.map(|it| Peer {
                id: it.id,
                name: it.name.clone(),
                is_administrator: signs(it.id) == Some(true),
            }))
        };
        let (mut first, mut others): (Vec<Peer>, Vec<Peer>) =
            self.0.query(list).await?.into_iter().partition(|it| it.is_administrator);
        let turn = me.short().wrapping_add(self.now_ms()) as usize % others.len().max(1);
        others.rotate_left(turn);
        first.append(&mut others);
        Ok(first)
    }

    /// Asks a member, which may be this node. `None` if it gives no answer.
    pub async fn inquire(&self, member: NodeId, inquiry: Inquiry) -> Option<bool> {
        if member == self.0.id() {
            return inquiry.answer(&self.0.shared().downgrade()).await;
        }
        let text = [PREFIX, &inquiry.encode()].concat();
        match questions::ask_subsystem(&self.0, member, text, ANSWER_TIME)
            .await
            .ok()?
            .strip_prefix(PREFIX)?
        {
            [0] => Some(false),
            [1] => Some(true),
            _ => None,
        }
    }

    /// Sends a message to the reader on another member. Under `require`, nobody else can read it.
    pub async fn forward(
        &self,
        to: NodeId,
        text: &[u8],
        limit: Duration,
    ) -> Result<Vec<u8>, Error> {
        questions::ask_subsystem(&self.0, to, [PREFIX, &[FORWARDED], text].concat(), limit).await
    }
}

impl Inquiry {
    fn encode(&self) -> Vec<u8> {
        match self {
            Inquiry::HasStored(key) => [&b"s"[..], key].concat(),
            Inquiry::HasValues(values) => values.encode(b'v'),
            Inquiry::HasSigned(values) => values.encode(b'g'),
            Inquiry::IsBootstrapped => b"b".to_vec(),
            Inquiry::HasPassed(ms) => [&b"t"[..], &ms.to_le_bytes()].concat(),
        }
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Inquiry> {
        match bytes {
            [b's', key @ ..] if key.len() <= tidings_proto::limits::KEY_BYTES_MAX => {
                Some(Inquiry::HasStored(key.to_vec()))
            }
            [b'v', values @ ..] => Values::decode(values).map(Inquiry::HasValues),
            [b'g', values @ ..] => Values::decode(values).map(Inquiry::HasSigned),
            [b'b'] => Some(Inquiry::IsBootstrapped),
            [b't', ms @ ..] => Some(Inquiry::HasPassed(u64::from_le_bytes(ms.try_into().ok()?))),
            _ => None,
        }
    }

    pub(super) async fn answer(self, node: &WeakHandle) -> Option<bool> {
        match self {
            Inquiry::HasStored(key) => store(node, move |view| has_key(view, &key)).await,
            Inquiry::HasValues(values) => store(node, move |view| values.are_shown(view)).await,
            Inquiry::HasSigned(values) => store(node, move |view| values.are_signed(view)).await,
            Inquiry::IsBootstrapped => node.query(is_bootstrapped).await.ok()?,
            Inquiry::HasPassed(ms) => node.query(move |view| view.now().wall_ms > ms).await.ok(),
        }
    }
}

impl Values {
    /// Adds a key.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.0.push((key.to_vec(), blake3::hash(value).into()));
    }

    fn encode(&self, tag: u8) -> Vec<u8> {
        let mut bytes = vec![tag];
        for (key, hash) in &self.0 {
            bytes.extend([&hash[..], &(key.len() as u32).to_le_bytes(), key].concat());
        }
        bytes
    }

    fn decode(mut bytes: &[u8]) -> Option<Values> {
        let mut values = Vec::new();
        while !bytes.is_empty() && values.len() < VALUES_MAX {
            let (hash, rest) = bytes.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            values.push((key.to_vec(), *hash));
            bytes = rest;
        }
        // A repeated key would make the node hash one large value many times.
        values.sort();
        values.dedup();
        bytes.is_empty().then_some(Values(values))
    }

    fn are_in(&self, get: impl Fn(&[u8]) -> Option<Arc<[u8]>>) -> bool {
        self.0.iter().all(|(key, hash)| get(key).is_some_and(|value| blake3::hash(&value) == *hash))
    }

    fn are_shown(&self, view: &View<'_>) -> bool {
        self.are_in(|key| view.entry(ACL, key)?.value)
    }

    fn are_signed(&self, view: &View<'_>) -> bool {
        let Some(trust) = view.trust() else { return false };
        let own = view.document(ACL, trust.certificate.name());
        self.are_in(|key| own?.content.get(key)?.value.clone())
    }
}

pub(super) fn is_marked(view: &View<'_>) -> bool {
    view.unsigned_entries(ACL, BOOTSTRAPPED).next().is_some()
}

/// Only a management token can have made the first record.
fn is_bootstrapped(view: &View<'_>) -> Option<bool> {
    let is_so = is_marked(view) || view.entries(ACL, b"").next().is_some();
    (is_so || view.synced()).then_some(is_so)
}

fn has_key(view: &View<'_>, key: &[u8]) -> bool {
    match key {
        BOOTSTRAPPED => is_marked(view),
        key => view.entry(ACL, key).is_some_and(|entry| entry.value.is_some()),
    }
}

/// Waits a moment for a condition, and then for the disk.
async fn store(
    node: &WeakHandle,
    has: impl Fn(&View<'_>) -> bool + Clone + Send + Sync + 'static,
) -> Option<bool> {
    let stored = async {
        let mut pause = POLL;
        while !node.query(has.clone()).await? {
            sleep(pause).await;
            pause += POLL;
        }
        commit(node).await
    };
    timeout(ANSWER_TIME, stored).await.ok()?.ok()
}

/// Returns false if the node has no working disk.
async fn commit(node: &WeakHandle) -> Result<bool, Stopped> {
    node.send_request(DriverRequest::Commit).await?;
    let mut needed = None;
    while let Some((begun, stored)) = node.query(|view| view.transactions()).await? {
        if stored >= *needed.get_or_insert(begun) {
            return Ok(true);
        }
        sleep(POLL).await;
    }
    Ok(false)
}

/// Sets these questions apart from those of programs. It ends with the version of their format.
pub(super) const PREFIX: &[u8] = b"\0.acl\x01";
pub(super) const FORWARDED: u8 = b'f';
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The most keys in one inquiry.
pub const VALUES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use tidings_proto::base::rng::Rng;

    use super::*;

    #[test]
    fn an_inquiry_is_read_back_and_no_damage_reads_as_the_same() {
        let mut rng = Rng::from_u64(1);
        for _ in 0..1000 {
            let mut values = Values::default();
            for _ in 0..rng.index(4) {
                values.push(&rng.bytes32()[..rng.index(33)], &rng.bytes16());
            }
            values.0.sort();
            for inquiry in [
                Inquiry::HasStored(rng.bytes16().to_vec()),
                Inquiry::HasValues(values.clone()),
                Inquiry::HasSigned(values),
                Inquiry::IsBootstrapped,
                Inquiry::HasPassed(rng.u64()),
            ] {
                let (mut bytes, whole) = (inquiry.encode(), Some(inquiry));
                assert_eq!(Inquiry::decode(&bytes), whole);
                let at = rng.index(bytes.len());
                assert_ne!(Inquiry::decode(&bytes[..at]), whole);
                bytes[at] ^= 1 << rng.index(8);
                assert_ne!(Inquiry::decode(&bytes), whole);
            }
        }
    }
}
