//! Judges a certificate of our own as clients will: together with the authorities above it.

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{CertificateError, Error};

use super::{Ending, Expiry, SKEW_MS};
use crate::os;
use crate::outbound::anchors::{Anchors, unix_time};
use crate::outbound::causes::{in_words, of_certificate};
use crate::outbound::x509::{Certificate, Purpose};

/// A certificate, followed by its authorities as far as they are known.
pub(super) struct Chain(pub(super) Vec<Link>);

pub(super) struct Link {
    pub(super) parsed: Certificate,
    pub(super) der: CertificateDer<'static>,
}

impl Chain {
    /// `shown` is what a peer gets, and begins with the certificate itself.
    pub(super) fn of(
        shown: &[CertificateDer<'static>],
        trusted: &[CertificateDer<'static>],
    ) -> Result<Chain, String> {
        let mut others = Link::parse_all(shown)?;
        let own = others.remove(0);

        // A bundle may have odd certificates of others, and no client builds a path from those.
        others.extend(trusted.iter().filter_map(|der| Link::parse(der).ok()));
        Ok(Chain::above(own, others))
    }

    pub(super) fn above(own: Link, mut others: Vec<Link>) -> Chain {
        let mut links = vec![own];
        while let Some(Link { parsed: child, .. }) = links.last()
            && !child.is_issued_by(child)
            && let Some(parent) = Link::take_best(&mut others, |other| child.is_issued_by(other))
        {
            links.push(parent);
        }
        Chain(links)
    }

    pub(super) fn own(&self) -> &Certificate {
        &self.0[0].parsed
    }

    pub(super) fn expiry(&self) -> Expiry {
        let own_ms = self.0[0].expires_ms();
        match self.0[1..].iter().map(Link::expires_ms).min() {
            // A life that was cut to that of the authority may have been rounded down.
            Some(ms) if ms <= own_ms + SKEW_MS => {
                Expiry { at_ms: ms.min(own_ms), of: Ending::Authority }
            }
            _ => Expiry { at_ms: own_ms, of: Ending::Certificate },
        }
    }

    /// What the chain itself forbids, for a peer that trusts only its root. Other errors prove
    /// nothing here, because the root may be missing, or have a form that only rustls refuses.
    pub(super) fn objection(&self, purpose: Purpose, now_ms: u64) -> Option<String> {
        use webpki::Error::{
            EndEntityUsedAsCa, NameConstraintViolation, PathLenConstraintViolated,
        };

        let all = Vec::from_iter(self.0.iter().map(|link| link.der.clone()));
        let root = Anchors::new(vec![all.last()?.clone()]);
        let between = all.get(1..all.len() - 1).unwrap_or_default();
        let error = root.verify(&all[0], between, purpose, unix_time(now_ms)).err()?;

        let is_forbidden = error == Error::InvalidCertificate(CertificateError::InvalidPurpose)
            || matches!(
                of_certificate(&error),
                Some(EndEntityUsedAsCa | NameConstraintViolation | PathLenConstraintViolated)
            );
        is_forbidden.then(|| in_words(&error))
    }
}

impl Link {
    pub(super) fn parse_all(all: &[CertificateDer<'static>]) -> Result<Vec<Link>, String> {
        all.iter().map(Link::parse).collect()
    }

    /// A file may have an authority before and after its renewal. This takes the one that has
    /// begun and lasts longest.
    pub(super) fn take_best(
        links: &mut Vec<Link>,
        fits: impl Fn(&Certificate) -> bool,
    ) -> Option<Link> {
        let now_ms = os::unix_ms();
        let fitting = links.iter().enumerate().filter(|(_, link)| fits(&link.parsed));
        let (place, _) = fitting
            .max_by_key(|(_, link)| (link.parsed.dates_ms().0 <= now_ms, link.expires_ms()))?;
        Some(links.remove(place))
    }

    fn parse(der: &CertificateDer<'static>) -> Result<Link, String> {
        Ok(Link { parsed: Certificate::parse(der)?, der: der.clone() })
    }

    fn expires_ms(&self) -> u64 {
        self.parsed.dates_ms().1
    }
}
