//! When an agent asks for a certificate: before its node starts, and whenever a renewal is due.

use std::sync::Arc;
use std::time::Duration;

use tidings::Node;
use tidings::signatures::enrolment::Applicant;
use tokio::time::sleep;

use super::Enrolment;
use super::asking::{Https, Issuers, Refusal, Transport, read_token};
use crate::checks::Registrar;
use crate::config::Settings;
use crate::failure::Failure;
use crate::os;

/// An agent that has a certificate from an issuer in its file.
pub struct Enrolled<T> {
    applicant: Applicant,
    issuers: Issuers<T>,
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
        let Some(mut applicant) = applicant(settings)? else { return Ok(None) };
        let (issuers, mut pause) = (Issuers::new(settings, transport), PAUSE_MIN);
        let can_start = || {
            let signing = settings.signatures.signing();
            signing
                .is_some_and(|it| it.check_for(&settings.name, &settings.gossip, clock()).is_ok())
        };
        let outcome = loop {
            match issuers.ask(&mut applicant, clock).await {
                Ok(()) => break applicant.save().map_err(|error| error.to_string()),
                Err(Refusal { text, is_final }) if is_final || can_start() => break Err(text),
                Err(Refusal { text, .. }) => tracing::warn!("waiting for a certificate: {text}"),
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        };
        match outcome {
            Ok(()) => tracing::info!("got a certificate from an issuer"),
            Err(text) if can_start() => tracing::warn!("keeping the earlier certificate: {text}"),
            Err(text) => return Err(Failure::Failed(format!("cannot enrol: {text}"))),
        }
        Ok(Some(Enrolled { applicant, issuers }))
    }

    /// Renews the certificate until the node stops.
    pub async fn keep(mut self, node: Node, registrar: Arc<Registrar>, shown: Arc<Enrolment>) {
        loop {
            let lifetime = self.applicant.lifetime().unwrap_or_default();
            sleep((lifetime / LOOKS).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            let Ok(is_due) = self.applicant.is_due(node.for_enrolment()).await else { return };
            let trouble = self.look(is_due, &node, &registrar).await.err();
            let before = shown.trouble.send_replace(trouble.clone());
            if let Some(text) = trouble.filter(|text| before.as_ref() != Some(text)) {
                tracing::error!("cannot renew the certificate: {text}");
            }
        }
    }

    /// Each step runs although another has failed, so that a full disk ends no membership.
    async fn look(
        &mut self,
        is_due: bool,
        node: &Node,
        registrar: &Registrar,
    ) -> Result<(), String> {
        let running = node.for_enrolment();
        let asked = match is_due {
            true => self.issuers.ask(&mut self.applicant, &|| running.wall_ms()).await,
            false => Ok(()),
        };
        let installed = self.applicant.install(running).await;
        if matches!(installed, Ok(true)) {
            registrar.publish_again();
            tracing::info!("renewed the certificate");
        }
        let applicant = self.applicant.clone();
        let saved = tidings::threads::run(move || applicant.save()).await;
        asked.map_err(|refusal| refusal.text)?;
        installed.map_err(|error| error.to_string())?;
        saved.map_err(|error| error.to_string())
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
