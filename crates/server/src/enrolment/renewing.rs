//! When an agent asks its issuers: before its node starts, when a renewal is due, and after news.

use std::sync::Arc;
use std::time::Duration;

use tidings::signatures::enrolment::Applicant;
use tidings::{Node, Stopped};
use tokio::time::sleep;

use super::Enrolment;
use super::asking::{Clock, Https, Issuers, Refusal, Transport, read_token};
use super::following::{Follower, Occasion};
use super::listening::Listener;
use crate::checks::Registrar;
use crate::config::Settings;
use crate::failure::Failure;
use crate::os;

/// An agent that has a certificate from an issuer in its file.
pub struct Enrolled<T> {
    applicant: Applicant,
    issuers: Issuers<T>,
    follower: Option<Follower>,
}

impl Enrolled<Https> {
    /// Waits until the node can start. `None` if this agent does not enrol.
    pub async fn begin(settings: &Settings) -> Result<Option<Self>, Failure> {
        Enrolled::begin_with(settings, Https(settings.tls.clone()), &os::unix_ms).await
    }
}

impl<T: Transport> Enrolled<T> {
    /// It asks even if the certificate looks valid, because the files may lack a revocation.
    pub async fn begin_with(
        settings: &Settings,
        transport: T,
        clock: &(dyn Fn() -> u64 + Sync),
    ) -> Result<Option<Self>, Failure> {
        let follower = Follower::open(settings).map_err(Failure::Misuse)?;
        let Some(applicant) = applicant(settings)? else { return Ok(None) };
        let mut issuers = Issuers::new(settings, transport);
        issuers.revoked.addrs.extend(follower.iter().flat_map(Follower::revoked).cloned());
        let mut enrolled = Enrolled { applicant, issuers, follower };

        let mut pause = PAUSE_MIN;
        loop {
            let asked = enrolled.ask(Occasion::Renewal, clock).await;
            let saved = enrolled.applicant.save();
            let saved = saved.map_err(|error| Refusal { text: error.to_string(), is_final: true });
            let Err(Refusal { text, is_final }) = saved.and(asked) else {
                tracing::info!("got a certificate from an issuer");
                break;
            };
            if enrolled.can_start(settings, clock()) {
                tracing::warn!("keeping the earlier certificate: {text}");
                break;
            }
            if is_final {
                return Err(Failure::Failed(format!("cannot enrol: {text}")));
            }

            tracing::warn!("waiting for a certificate: {text}");
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }

        if let Some(follower) = &mut enrolled.follower {
            follower.needs_reload = false;
        }
        Ok(Some(enrolled))
    }

    /// Renews the certificate until the node stops. It awaits `reload` only after it has changed other
    /// files.
    pub async fn keep<F: Future<Output = Result<(), String>>>(
        mut self,
        node: Node,
        registrar: Arc<Registrar>,
        shown: Arc<Enrolment>,
        reload: impl Fn() -> F,
    ) {
        let running = node.for_enrolment();
        let mut listener = Listener::default();
        let mut refusal = None;

        while let Ok(occasion) = self.wait(&node, &mut listener).await {
            match occasion {
                Some(occasion) => {
                    let asked = self.ask(occasion, &|| running.wall_ms()).await;
                    refusal = asked.err().map(|refusal| refusal.text);
                }
                // Otherwise the problem would vanish between two attempts.
                None if listener.is_waiting() => {}
                None => refusal = None,
            }

            let applied = self.apply(&node, &registrar, reload()).await;
            let trouble = refusal.clone().or(applied.err());
            let before = shown.trouble.send_replace(trouble.clone());
            if let Some(text) = trouble.filter(|text| before.as_ref() != Some(text)) {
                tracing::error!("cannot renew the certificate or the secrets: {text}");
            }
        }
    }

    fn can_start(&self, settings: &Settings, wall_ms: u64) -> bool {
        let is_certified = settings.signatures.signing().is_some_and(|signing| {
            signing.check_for(&settings.name, &settings.gossip, wall_ms).is_ok()
        });
        is_certified && !self.follower.as_ref().is_some_and(Follower::lacks_secrets)
    }

    /// `None` if it is only time to look at the files.
    async fn wait(
        &mut self,
        node: &Node,
        listener: &mut Listener,
    ) -> Result<Option<Occasion>, Stopped> {
        let lifetime = self.applicant.lifetime().unwrap_or_default();
        let pause = (lifetime / LOOKS).clamp(PAUSE_MIN, PAUSE_MAX);
        let heard = if let Some(follower) = &self.follower {
            listener.next(node, follower.edition(), pause).await?
        } else {
            sleep(pause).await;
            None
        };

        let learnt = self.follower.as_ref().map(Follower::issuers).unwrap_or_default();
        self.issuers.review(node, learnt).await?;

        let is_due = self.applicant.is_due(node.for_enrolment()).await?;
        Ok(if is_due { Some(Occasion::Renewal) } else { heard })
    }

    async fn ask(&mut self, occasion: Occasion, clock: Clock<'_>) -> Result<(), Refusal> {
        let Enrolled { applicant, issuers, follower } = self;
        match follower {
            Some(follower) => follower.ask(issuers, applicant, clock, occasion).await,
            None => issuers.ask(applicant, clock).await,
        }
    }

    /// The node gets the certificate before the file does, so that a full disk ends no membership.
    async fn apply(
        &mut self,
        node: &Node,
        registrar: &Registrar,
        reload: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let installed = self.applicant.install(node.for_enrolment()).await;
        if matches!(installed, Ok(true)) {
            registrar.publish_again();
            tracing::info!("renewed the certificate");
            registrar.hidden().iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        let applicant = self.applicant.clone();
        let saved = tidings::threads::run(move || applicant.save()).await;
        saved.map_err(|error| error.to_string())?;

        if let Some(follower) = &mut self.follower {
            let kept = follower.keep_revoked(&self.issuers.revoked.addrs).await;
            kept.map_err(|refusal| refusal.text)?;
            follower.mend_files().await.map_err(|refusal| refusal.text)?;
        }

        // The node refuses a certificate of a new authority, until the reload brings it both.
        if let Some(follower) = self.follower.as_mut().filter(|follower| follower.needs_reload) {
            reload.await?;
            follower.needs_reload = false;
            return Ok(());
        }
        installed.map(drop).map_err(|error| error.to_string())
    }
}

/// `None` if this agent does not enrol.
pub(super) fn applicant(settings: &Settings) -> Result<Option<Applicant>, Failure> {
    let enrolment = &settings.signatures.enrolment;
    let signing = settings.signatures.signing().filter(|_| !enrolment.issuers.is_empty());
    let Some(signing) = signing else { return Ok(None) };
    let opened = Applicant::open(&signing, &settings.gossip.cluster, &settings.name);
    let applicant = opened
        .map_err(|e| Failure::Misuse(format!("{e}; without that file, this host enrols again")))?;
    if applicant.as_ref().is_some_and(|it| it.lifetime().is_none()) {
        read_token(enrolment.token_file.as_deref()).map_err(Failure::Misuse)?;
    }
    Ok(applicant)
}

/// How often the agent looks at its certificate during one lifetime, within these pauses.
const LOOKS: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(15);
