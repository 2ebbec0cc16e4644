//! Finds out which of a host's issuers are revoked.
//!
//! A host knows its issuers by address, but a revocation names a member, and leaves its certificate
//! for TLS valid. So the host notes which member gossip shows at each address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use tidings::Member;
use tidings_proto::View;
use tidings_proto::trust::Flaw;
use tidings_proto::trust::certificate::NodeCertificate;

#[derive(Clone, Default)]
pub(super) struct RevokedIssuers {
    pub(super) addrs: BTreeSet<String>,
    /// They stay when a member moves or is forgotten, or else it could escape its revocation.
    certificates: BTreeMap<String, Arc<NodeCertificate>>,
}

impl RevokedIssuers {
    pub(super) fn review(&mut self, view: &View<'_>, known: &BTreeSet<String>, wall_ms: u64) {
        let Some(verifier) = view.verifier() else { return };
        self.certificates.retain(|addr, _| known.contains(addr));

        for member in view.members() {
            let proof = view.facts(member.id).and_then(|facts| facts.proof.clone());
            let Some(certificate) = proof.map(|proof| proof.certificate.clone()) else { continue };
            // A revoked voter has the keys of the issuers, and could vouch for its own address.
            if verifier.authorities().all(|id| id != certificate.authority) {
                continue;
            }

            let is_valid =
                view.is_live(member.id) && verifier.screen(&certificate, wall_ms).is_ok();
            for addr in known.iter().filter(|addr| is_at(&member, addr)) {
                if is_valid {
                    self.addrs.remove(addr);
                    self.certificates.remove(addr);
                }
                self.certificates.entry(addr.clone()).or_insert_with(|| certificate.clone());
            }
        }

        for (addr, certificate) in &self.certificates {
            let is_revoked = verifier.screen(certificate, wall_ms) == Err(Flaw::Revoked);
            if is_revoked && self.addrs.insert(addr.clone()) {
                tracing::warn!("no longer asking the issuer at {addr}, which is revoked");
            }
        }
    }
}

/// Whether `HOST:PORT` has the member's IP address, or its name with any domain.
fn is_at(member: &Member, addr: &str) -> bool {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => ip == member.addr.ip().to_canonical(),
        Err(_) => {
            let domain = host.strip_prefix(&member.name);
            domain.is_some_and(|domain| domain.is_empty() || domain.starts_with('.'))
        }
    }
}
