//! Brings a host of a group up to date: its authorities, then its issuer, and then its secrets.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tidings::signatures::enrolment::Applicant;

use super::asking::{Clock, Issuers, Refusal, Transport};
use super::groups::{Edition, Handout, Notice};
use super::kept::Kept;
use crate::config::Settings;
use crate::config::following::Following;

pub(super) struct Follower {
    place: Following,
    cluster: String,
    gets_secrets: bool,
    kept: Kept,
    /// Whether the files have changed since the agent has read them.
    pub(super) needs_reload: bool,
}

/// Why a host turns to its issuers.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Occasion {
    /// It needs a new certificate.
    Renewal,
    /// An issuer announces an edition that it lacks.
    News(Edition),
    /// Gossip shows no issuer, perhaps because the keyring has changed.
    Silence,
}

impl Follower {
    /// `None` if this host does not follow.
    pub(super) fn open(settings: &Settings) -> Result<Option<Follower>, String> {
        let enrolment = &settings.signatures.enrolment;
        let Some(place) = enrolment.following.clone() else { return Ok(None) };
        Ok(Some(Follower {
            kept: Kept::restore(&place)?,
            place,
            cluster: settings.gossip.cluster.clone(),
            gets_secrets: enrolment.gets_secrets,
            needs_reload: false,
        }))
    }

    pub(super) fn lacks_secrets(&self) -> bool {
        self.gets_secrets && self.kept.handout.secrets.is_none()
    }

    pub(super) fn edition(&self) -> Edition {
        if self.lacks_secrets() { Edition::default() } else { self.kept.handout.edition }
    }

    /// The addresses of the issuers that it has learnt.
    pub(super) fn issuers(&self) -> &[String] {
        &self.kept.handout.issuers
    }

    pub(super) fn revoked(&self) -> &BTreeSet<String> {
        &self.kept.revoked
    }

    pub(super) async fn keep_revoked(&mut self, addrs: &BTreeSet<String>) -> Result<(), Refusal> {
        if self.kept.revoked == *addrs {
            return Ok(());
        }

        let mut kept = Kept { revoked: addrs.clone(), ..self.kept.clone() };
        // With a false serial, that voter would keep this host from the real files for good.
        if kept.source.take_if(|source| addrs.contains(source)).is_some() {
            kept.handout.edition.serial = 0;
        }
        self.keep(kept).await
    }

    pub(super) async fn ask<T: Transport>(
        &mut self,
        issuers: &Issuers<T>,
        applicant: &mut Applicant,
        clock: Clock<'_>,
        occasion: Occasion,
    ) -> Result<(), Refusal> {
        let wanted = match occasion {
            Occasion::News(announced) => announced,
            Occasion::Renewal | Occasion::Silence => Edition::default(),
        };
        let (mut notices, mut refusals) = issuers.notices(self.issuers(), wanted).await;
        fastrand::shuffle(&mut notices);
        notices.sort_by_key(|(_, notice)| Reverse(notice.edition));

        let mut link = self.kept.link.clone();
        for (_, notice) in &notices {
            link = link.follow(&notice.succession, &self.cluster);
        }
        // A full disk must not keep a host from renewing its certificate.
        let saved = self.keep(Kept { link, ..self.kept.clone() }).await;
        applicant.trust(&self.kept.link);

        let mut is_due = occasion == Occasion::Renewal;
        for (addr, notice) in &notices {
            let is_news = notice.edition > self.edition();
            let is_current = applicant.issuer().is_some_and(|id| notice.ids.contains(&id));
            let taken = async {
                let followed = self.check_order(addr, notice.edition);
                if is_due && is_current {
                    issuers.ask_at(std::slice::from_ref(addr), applicant, clock).await?;
                    is_due = false;
                } else if (is_due || is_news) && !is_current && followed.is_ok() {
                    issuers.enrol(addr, applicant, clock).await?;
                    is_due = false;
                }

                followed?;
                if is_news { self.fetch(issuers, addr, applicant, clock).await } else { Ok(()) }
            };
            refusals.extend(taken.await.err());
        }

        saved?;
        if is_due || self.is_behind(occasion, &notices) {
            return Err(with_remedy(&refusals));
        }
        Ok(())
    }

    /// Without its state, a reload would go back to the authorities of the image.
    pub(super) async fn mend_files(&mut self) -> Result<(), Refusal> {
        let place = self.place.clone();
        let is_intact = tidings::threads::run(move || Kept::is_intact(&place)).await;
        if is_intact { Ok(()) } else { self.keep(self.kept.clone()).await }
    }

    fn is_behind(&self, occasion: Occasion, notices: &[(String, Notice)]) -> bool {
        matches!(occasion, Occasion::News(announced) if announced > self.edition())
            || notices.iter().any(|(_, notice)| notice.edition > self.edition())
    }

    fn check_order(&self, addr: &str, edition: Edition) -> Result<(), Refusal> {
        if edition < self.edition() {
            return Err(Refusal::passing(format!("{addr} has older files: deploy them there")));
        }
        if edition.succession > self.kept.link.serial {
            let text = format!("no authority that this host trusts has signed those of {addr}");
            return Err(Refusal { text, is_final: true });
        }
        Ok(())
    }

    async fn fetch<T: Transport>(
        &mut self,
        issuers: &Issuers<T>,
        addr: &str,
        applicant: &Applicant,
        clock: Clock<'_>,
    ) -> Result<(), Refusal> {
        let handout = if self.gets_secrets {
            issuers.secrets(addr, applicant, clock).await?
        } else {
            Handout { secrets: None, ..issuers.verified_notice(addr).await? }
        };

        // Anybody could have written the notice that has led here.
        self.check_order(addr, handout.edition)?;
        self.keep(Kept { handout, source: Some(addr.to_owned()), ..self.kept.clone() }).await
    }

    /// After an error it still counts as behind, and so tries again.
    async fn keep(&mut self, kept: Kept) -> Result<(), Refusal> {
        let place = self.place.clone();
        let copy = kept.clone();
        let saved = tidings::threads::run(move || copy.save(&place)).await;

        self.needs_reload |= saved.map_err(Refusal::passing)?;
        self.kept = kept;
        Ok(())
    }
}

fn with_remedy(refusals: &[Refusal]) -> Refusal {
    if refusals.is_empty() {
        let text = "no issuer that this host knows has the latest files: deploy them to all";
        return Refusal::passing(text.to_owned());
    }

    let mut all = Refusal::of_all(refusals);
    if refusals.iter().any(|refusal| refusal.is_final) {
        all.text += "; unless its name is at fault, replace this host by one from the present image of its group";
    }
    all
}
