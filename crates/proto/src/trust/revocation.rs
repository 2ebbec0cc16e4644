//! A revocation: an authority takes back all certificates that it has issued for a name up to a
//! time. A later one is valid, so a rebuilt host can have its name again.

use std::sync::Arc;

use super::certificate::{AuthorityId, read_time, split_signed};
use super::{PublicKey, Signer, Verify, message};
use crate::limits::NAME_BYTES_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    pub authority: AuthorityId,
    pub name: String,
    /// Certificates that were issued at this time or before are revoked.
    pub until_ms: u64,
    bytes: Arc<[u8]>,
}

impl Revocation {
    pub fn issue(authority: &dyn Signer, name: &str, until_ms: u64) -> Decoded<Revocation> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&AuthorityId::of(&authority.public_key()).0);
        put_varint(&mut out, until_ms);
        put_bytes(&mut out, name.as_bytes());
        let signature = authority.sign(&message(PURPOSE, &[&out]));
        Revocation::decode(&[&out[..], &signature].concat())
    }

    /// Does not check the signature.
    pub fn decode(bytes: &[u8]) -> Decoded<Revocation> {
        let mut r = Reader::new(split_signed(bytes)?.0);
        if r.u8("revocation version")? != VERSION {
            return Err(DecodeError::Invalid("revocation version"));
        }
        let (authority, until_ms) = (AuthorityId(r.array("authority")?), read_time(&mut r)?);
        let name = r.text(NAME_BYTES_MAX, "name")?.to_owned();
        if name.is_empty() || !r.is_empty() {
            return Err(DecodeError::Invalid("name"));
        }
        Ok(Revocation { authority, name, until_ms, bytes: bytes.into() })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn shared_bytes(&self) -> Arc<[u8]> {
        Arc::clone(&self.bytes)
    }

    pub fn is_signed_by(&self, authority: &PublicKey, verify: Verify) -> bool {
        split_signed(&self.bytes)
            .is_ok_and(|(body, signature)| verify(authority, &message(PURPOSE, &[body]), signature))
    }
}

const VERSION: u8 = 1;
const PURPOSE: &str = "revocation";
