//! Reads the files of an agent before it starts.

use std::path::PathBuf;
use std::sync::Arc;

use tidings::services::last_known::CutPolicy;
use tokio::runtime::Handle;

use crate::acl;
use crate::audit::Audit;
use crate::checks::{self, Defined, Saved};
use crate::config::Loaded;
use crate::config::mirror::MirrorSettings;
use crate::enrolment::Enrolment;
use crate::failure::Failure;
use crate::last_run::LastRun;
use crate::tags::Tags;
use crate::tls::Tls;
use crate::verdict::setup::has_setup;

/// What an agent needs from files. It is read first, so that a bad file starts no node.
pub struct Setup {
    pub(super) acl: Option<acl::Options>,
    pub(super) audit: Audit,
    pub tls: Tls,
    pub(super) enrolment: Arc<Enrolment>,
    pub(super) services: Defined,
    pub(super) mirror: MirrorSettings,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) saved: Saved,
    pub tags: Tags,
    pub(super) runners: Option<Handle>,
    pub(super) last_run: Option<LastRun>,
    pub(super) cut_policy: CutPolicy,
    pub(super) has_setup: bool,
}

impl Setup {
    pub fn read(loaded: &Loaded) -> Result<Setup, Failure> {
        let settings = &loaded.settings;
        let services = Defined::of(settings, checks::read_files)?;
        checks::check_services(&settings.signatures, services.services())?;
        checks::check_mirror_files(&settings.mirror)?;
        let data_dir = settings.data_dir.clone();
        let saved = Saved::read(data_dir.as_deref()).map_err(Failure::Failed)?;
        let (tls, enrolment) = (Tls::load(loaded)?, Enrolment::read(settings)?);
        let (acl, audit) = (acl::Options::of(settings), Audit::open(loaded)?);
        Ok(Setup {
            acl,
            audit,
            tls,
            enrolment,
            services,
            mirror: settings.mirror.clone(),
            data_dir,
            saved,
            tags: Tags::read(settings)?,
            runners: None,
            last_run: LastRun::read(settings.data_dir.as_deref()),
            cut_policy: CutPolicy {
                offers_last_known: settings.last_known_instances,
                grace: settings.last_known_limit,
            },
            has_setup: has_setup(&settings.signatures),
        })
    }

    /// The memory of the services and checks with which the agent starts.
    pub fn registered_memory(&self) -> usize {
        checks::memory_at_start(&self.saved, &self.services)
    }

    /// Runs the checks on this runtime and not on a thread of their own, so that they follow its
    /// clock if a test has paused it.
    pub fn with_checks_on(self, runtime: Handle) -> Setup {
        Setup { runners: Some(runtime), ..self }
    }
}
