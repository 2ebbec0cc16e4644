//! The author of a member's keys, and the format of their root.
//!
//! Each run has a document of its own, so the keys of two runs never mix, and no clock has to say
//! which run is the later one. The root has no certificate, because the member's record has it.

use super::Subject;
use super::content::BlobHash;
use crate::base::id::NodeId;
use crate::base::policy::MEMBER_KEYS;
use crate::membership::facts::Facts;
use crate::trust::certificate::{read_time, split_signed};
use crate::trust::verifier::Verifier;
use crate::trust::{PublicKey, Signature, Trust};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_id, put_u64, put_varint};

/// One run of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberRun {
    pub id: NodeId,
    pub boot: u64,
    /// The key with which it signs. A renewed certificate may have another one.
    pub key: Option<PublicKey>,
}

impl MemberRun {
    pub fn of(facts: &Facts) -> MemberRun {
        let key = facts.proof.as_ref().map(|proof| proof.certificate.key);
        MemberRun { id: facts.id, boot: facts.boot, key }
    }

    /// Whether the two differ at most in their key.
    pub fn is_same_run(&self, other: &MemberRun) -> bool {
        self.id == other.id && self.boot == other.boot
    }

    pub fn subject(&self) -> Subject {
        let author = format!("{}/{:016x}", self.id, self.boot);
        Subject { keyspace: MEMBER_KEYS.into(), author: author.into() }
    }

    /// The bytes of a root of this run.
    pub fn root(
        &self,
        version: u64,
        hash: &BlobHash,
        signing: Option<(&Trust, &Verifier)>,
    ) -> Vec<u8> {
        let mut out = vec![FORMAT];
        put_id(&mut out, self.id);
        put_u64(&mut out, self.boot);
        put_varint(&mut out, version);
        out.extend_from_slice(hash);

        if let Some((trust, verifier)) = signing {
            out.extend_from_slice(&trust.certificate.key);
            let signature = trust.signer.sign(&verifier.message(PURPOSE, &out));
            out.extend_from_slice(&signature);
        }
        out
    }

    /// The run, the version and the hash in a root. Does not check the signature.
    pub(super) fn read_root(bytes: &[u8]) -> Decoded<(MemberRun, u64, BlobHash)> {
        let mut r = Reader::new(bytes);
        if r.u8("root format")? != FORMAT {
            return Err(DecodeError::Invalid("root format"));
        }

        let id = r.id("author")?;
        let boot = r.u64("run")?;
        let version = read_time(&mut r)?;
        let hash = r.array("root")?;

        let key = if r.is_empty() { None } else { Some(r.array("key")?) };
        if key.is_some() && r.rest().len() != size_of::<Signature>() {
            return Err(DecodeError::Invalid("signature"));
        }
        Ok((MemberRun { id, boot, key }, version, hash))
    }

    pub fn has_signed(&self, root: &[u8], verifier: &Verifier) -> bool {
        let (Some(key), Ok((body, signature))) = (&self.key, split_signed(root)) else {
            return false;
        };
        verifier.is_signed(key, PURPOSE, body, signature)
    }
}

/// A root with a certificate has the format 1.
const FORMAT: u8 = 2;
const PURPOSE: &str = "member keys";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::trust::certificate::Grant;
    use crate::trust::pretend::{PretendKey, verify};

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(79),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_root_is_read_as_written_and_no_changed_one_is_signed(
            boot: u64,
            version in 0..1u64 << 40,
            hash: BlobHash,
            place: Index,
        ) {
            let unsigned = MemberRun { id: NodeId([7; 16]), boot, key: None };
            let root = unsigned.root(version, &hash, None);
            prop_assert_eq!(MemberRun::read_root(&root), Ok((unsigned, version, hash)));

            let (roles, services) = Default::default();
            let grant = Grant { name: "a".into(), issued_ms: 0, expires_ms: 9, roles, services };
            let trust = PretendKey::of("authority").trust(grant);
            let verifier = Verifier::new("c", verify);
            let is_signed = |root: &[u8]| {
                MemberRun::read_root(root).is_ok_and(|(run, ..)| run.has_signed(root, &verifier))
            };

            let mut root = unsigned.root(version, &hash, Some((&trust, &verifier)));
            let place = place.index(root.len());
            prop_assert!(is_signed(&root) && !is_signed(&root[..place]));

            root[place] ^= 1;
            prop_assert!(!is_signed(&root));
        }
    }
}
